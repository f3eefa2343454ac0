//! The node's folder: its format, and the lock that keeps other processes out.
//!
//! ```text
//!   pontoon-data/
//!     PONTOON      "pontoon data format 1": what the folder is; locked while a node runs on it
//!     engine/      RocksDB
//!     log/         the raft log
//!     snap/        snapshots of regions, coming and going; files of imports, for a while
//!     members      addresses of the cluster's members as last heard, one a line
//!     other-cluster   why the node stopped for another cluster at its address; rare
//! ```
//!
//! A node in memory has the same folders on a disk in memory, and no marker and no members: it
//! begins and ends with its process.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use storage::disk::{Disk, RealDisk};

/// The format this program writes.
const FORMAT: u32 = 1;
const MARKER: &str = "PONTOON";
const ENGINE: &str = "engine";
/// The name of what is not on a disk of the machine.
const MEMORY: &str = "memory";
/// Some file systems make this folder at their root, which may be the data folder.
const RESCUED: &str = "lost+found";
const MARKER_TEXT: &str = "pontoon data format ";

/// The reason for which a folder cannot be used. Its files are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    /// The operating system refuses.
    #[error("data folder {path}: {cause}")]
    Io {
        /// The folder, or the file in it.
        path: PathBuf,
        /// Why.
        cause: std::io::Error,
    },
    /// Another process uses the folder.
    #[error("data folder {0}: in use by another process")]
    Locked(PathBuf),
    /// The folder holds files of another program.
    #[error("data folder {0}: holds files, but is not a Pontoon data folder (no {MARKER} file)")]
    Foreign(PathBuf),
    /// A newer program wrote it.
    #[error("data folder {path}: format {found} is newer than this program's {FORMAT}")]
    Newer {
        /// The folder.
        path: PathBuf,
        /// Its format.
        found: u32,
    },
    /// The marker file is damaged.
    #[error("data folder {path}: the {MARKER} file says {text:?}")]
    Marker {
        /// The folder.
        path: PathBuf,
        /// The text in the file.
        text: String,
    },
}

/// Whether nobody has put anything into the folder.
fn is_empty(path: &Path) -> io::Result<bool> {
    for item in fs::read_dir(path)? {
        if item?.file_name() != RESCUED {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Makes the names of the folder and of all folders above it durable, each in its parent: what is
/// synced in the folder is lost with its name.
///
/// A parent that cannot be synced was not made for this folder: it may not be read, or is of a file
/// system that nobody writes to.
fn sync_names(folder: &Path, sync: impl Fn(&Path) -> io::Result<()>) -> io::Result<()> {
    let cannot = [
        ErrorKind::PermissionDenied,
        ErrorKind::InvalidInput,
        ErrorKind::Unsupported,
        ErrorKind::ReadOnlyFilesystem,
    ];
    for parent in folder.ancestors().skip(1) {
        match sync(parent) {
            Err(error) if cannot.contains(&error.kind()) => {
                tracing::debug!(parent = %parent.display(), %error, "a folder is not synced");
            }
            result => result?,
        }
    }
    Ok(())
}

/// Makes a new folder private, and with the folder its files. The owner may have opened a folder
/// with data on purpose, and a mounted volume may belong to another user: both get a warning.
fn make_private(path: &Path, is_new: bool) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    let close = || fs::set_permissions(path, Permissions::from_mode(mode & !0o077));
    if mode & 0o007 != 0 && !(is_new && close().is_ok()) {
        let folder = path.display();
        tracing::warn!(%folder, "all users can read the data: chmod o-rwx closes the folder");
    }
    Ok(())
}

/// A folder that this process alone uses, until it is dropped.
#[derive(Debug)]
pub(crate) struct DataFolder {
    path: PathBuf,
    /// A folder in memory has no lock.
    lock: Option<File>,
}

impl DataFolder {
    /// Opens the folder, and creates it if it is not there.
    pub(crate) fn open(path: &Path) -> Result<Self, FolderError> {
        let at = |path: &Path| {
            let path = path.to_owned();
            move |cause| FolderError::Io { path, cause }
        };
        fs::create_dir_all(path).map_err(at(path))?;
        let marker = path.join(MARKER);
        let new = !marker.try_exists().map_err(at(&marker))?;
        if new {
            if !is_empty(path).map_err(at(path))? {
                return Err(FolderError::Foreign(path.to_owned()));
            }
            // Any of them may be new: made just now, or by a start that ended here.
            sync_names(path, |parent| RealDisk::new().sync_dir(parent)).map_err(at(path))?;
        }
        make_private(path, new).map_err(at(path))?;
        let options =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).clone();
        let mut lock = options.open(&marker).map_err(at(&marker))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|error| {
            match std::io::Error::from(error) {
                error if error.kind() == ErrorKind::WouldBlock => {
                    FolderError::Locked(path.to_owned())
                }
                cause => FolderError::Io { path: marker.clone(), cause },
            }
        })?;
        Self::check_format(path, &mut lock)?;
        File::open(path).and_then(|folder| folder.sync_all()).map_err(at(path))?;
        Ok(Self { path: path.to_owned(), lock: Some(lock) })
    }

    /// Whether a node has been started on this folder.
    pub(crate) fn holds_data(path: &Path) -> bool {
        path.join(ENGINE).exists()
    }

    /// A folder in memory, which no other process can see.
    pub(crate) fn in_memory() -> Self {
        Self { path: PathBuf::from(MEMORY), lock: None }
    }

    /// Whether the folder is in memory.
    pub(crate) fn is_in_memory(&self) -> bool {
        self.lock.is_none()
    }

    /// Under the lock: an empty marker is that of a folder whose first start ended right there.
    fn check_format(path: &Path, marker: &mut File) -> Result<(), FolderError> {
        let io = |cause| FolderError::Io { path: path.join(MARKER), cause };
        let mut text = String::new();
        marker.read_to_string(&mut text).map_err(io)?;
        if text.is_empty() {
            marker.rewind().map_err(io)?;
            marker.write_all(format!("{MARKER_TEXT}{FORMAT}\n").as_bytes()).map_err(io)?;
            return marker.sync_all().map_err(io);
        }
        let found = text.trim_end().strip_prefix(MARKER_TEXT).and_then(|n| n.parse::<u32>().ok());
        match found {
            Some(FORMAT) => Ok(()),
            Some(found) if found > FORMAT => {
                Err(FolderError::Newer { path: path.to_owned(), found })
            }
            _ => Err(FolderError::Marker { path: path.to_owned(), text }),
        }
    }

    /// Where the engine keeps its files.
    pub(crate) fn engine(&self) -> PathBuf {
        self.path.join(ENGINE)
    }

    /// Where the raft log keeps its files.
    pub(crate) fn log(&self) -> PathBuf {
        self.path.join("log")
    }

    /// Where the files of snapshots come and go.
    pub(crate) fn snapshots(&self) -> PathBuf {
        self.path.join("snap")
    }

    /// Where the members' addresses are kept for the next start, if there will be one.
    pub(crate) fn members(&self) -> Option<PathBuf> {
        self.lock.as_ref().map(|_| self.path.join("members"))
    }

    /// The path of the folder.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn the_name_of_a_new_folder_is_synced_in_its_parent() {
        let synced = RefCell::new(Vec::new());
        let sync = |parent: &Path| {
            synced.borrow_mut().push(parent.to_owned());
            match parent.ends_with("unreadable") {
                true => Err(ErrorKind::PermissionDenied.into()),
                false => Ok(()),
            }
        };
        sync_names(Path::new("/srv/unreadable/new/data"), sync).expect("the others are synced");
        let parents = ["/srv/unreadable/new", "/srv/unreadable", "/srv", "/"];
        assert_eq!(synced.take(), parents.map(PathBuf::from));
        sync_names(Path::new("data"), sync).expect("synced");
        assert_eq!(synced.take(), [PathBuf::new()]);
        let broken = |_: &Path| Err(io::Error::other("the disk is broken"));
        assert!(sync_names(Path::new("/srv/data"), broken).is_err());
    }
}
