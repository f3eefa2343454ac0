//! A node's data directory: its format, the lock that keeps other processes out, and its keys.
//! Warns if all users can read the directory.
//!
//! ```text
//!   pontoon-data/
//!     PONTOON      "pontoon data format 1": the format; locked while a node runs on it
//!     KEYS         the data keys, under the master key; only where files are encrypted
//!     engine/      RocksDB
//!     log/         the raft log
//!     snap/        snapshots of regions, coming and going; files of imports, for a while
//!     members      addresses of the cluster's members as last heard, one a line
//!     history/     charts and events for the console; may be deleted
//!     audit/       administrative acts and refusals
//!     other-cluster   why the node stopped for another cluster at its address; rare
//!     identity     cluster, store and API version, for a start that cannot read the engine
//!     disk-history the repairs and rejoins of the last day; rare
//!     rejoin       the damage, while the node replaces its store; rare
//!     damaged-4/   the data of store 4, set aside; may be deleted
//! ```
//!
//! A node in memory has the same directories on a disk in memory, and no marker and no members: it
//! begins and ends with its process.
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `config`.
//!
//! Where to start: [`DataDir::open`]; [`key_manager`] for encryption at rest, [`aside`] for the
//! data of a damaged store.

pub mod aside;
pub mod key_manager;

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};

use config::Config;
use config::data_files::{ENGINE, LOG, MEMBERS, SNAPSHOTS, holds_data};
use rustix::fs::{FlockOperation, flock};
use storage::disk::{Disk, RealDisk};
use storage::encrypted::Census;

use crate::key_manager::{Encryption, Unlocked};

/// The format this program writes.
const FORMAT: u32 = 1;
const MARKER: &str = "PONTOON";
/// The name of what is not on a disk of the machine.
const MEMORY: &str = "memory";
/// Some file systems make this folder at their root, which may be the data folder.
const RESCUED: &str = "lost+found";
const MARKER_TEXT: &str = "pontoon data format ";
/// A second line of the marker. Releases without encryption refuse such a marker, and quote it.
const ENCRYPTED: &str = "encrypted";
/// More is not read of the marker: a damaged file may have grown to any size.
const MARKER_BYTES_MAX: u64 = 128;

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
    #[error(
        "data folder {path}: the {MARKER} file is damaged, and says {text:?}: if no later release \
         has used the directory, make the file empty and start again"
    )]
    Marker {
        /// The folder.
        path: PathBuf,
        /// The text in the file.
        text: String,
    },
}

/// Whether nobody has put anything into the folder.
fn is_empty(path: &Path) -> io::Result<bool> {
    base::may_wait();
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
    base::may_wait();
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
pub struct DataDir {
    path: PathBuf,
    /// A folder in memory has no lock.
    lock: Option<File>,
    /// The keys of this directory's files, if they are encrypted.
    pub encryption: Encryption,
}

/// The error for keys that cannot be had, or users that cannot be read.
pub fn unusable(path: &Path, why: String) -> FolderError {
    FolderError::Io { path: path.to_owned(), cause: io::Error::other(why) }
}

impl DataDir {
    /// Opens the folder with its keys, and creates it if it is not there.
    pub async fn open(config: &Config) -> Result<Self, FolderError> {
        let path = &config.data_dir;
        let unlocked = Box::pin(Unlocked::get(&config.security.encryption, path)).await;
        let unlocked = unlocked.map_err(|why| unusable(path, why))?;
        let (lock, is_marked) = Self::lock(path)?;
        let moved = aside::finish(path);
        moved.map_err(|why| unusable(path, format!("damaged data cannot be set aside: {why}")))?;
        let census = Census::new([SNAPSHOTS, ENGINE, LOG].map(|name| path.join(name)));
        let encryption = Encryption::open(unlocked, path, is_marked, census);
        let encryption = encryption.map_err(|why| unusable(path, why))?;
        // Before any file is encrypted.
        if is_marked != encryption.keyring().is_some() {
            let marked = Self::mark(&lock, !is_marked);
            marked.map_err(|cause| FolderError::Io { path: path.join(MARKER), cause })?;
        }
        Ok(Self { path: path.to_owned(), lock: Some(lock), encryption })
    }

    /// Adds or cuts off the marker's second line, so that a crash leaves the first line whole.
    fn mark(marker: &File, is_encrypted: bool) -> io::Result<()> {
        let first = format!("{MARKER_TEXT}{FORMAT}\n");
        let text = if is_encrypted { format!("{first}{ENCRYPTED}\n") } else { first };
        marker.write_all_at(text.as_bytes(), 0)?;
        marker.set_len(text.len() as u64)?;
        marker.sync_all()
    }

    /// Returns the locked marker, and whether it says that the folder is encrypted.
    fn lock(path: &Path) -> Result<(File, bool), FolderError> {
        base::may_wait();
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
        let is_marked = Self::check_format(path, &mut lock)?;
        File::open(path).and_then(|folder| folder.sync_all()).map_err(at(path))?;
        Ok((lock, is_marked))
    }

    /// A folder in memory, which no other process can see.
    pub fn in_memory() -> Self {
        Self {
            path: PathBuf::from(MEMORY),
            lock: None,
            encryption: Encryption::off(Census::new([])),
        }
    }

    /// Whether the folder is in memory.
    pub fn is_in_memory(&self) -> bool {
        self.lock.is_none()
    }

    /// Under the lock: an empty marker is that of a folder whose first start ended right there.
    /// Returns whether the marker has its second line.
    fn check_format(path: &Path, marker: &mut File) -> Result<bool, FolderError> {
        let io = |cause| FolderError::Io { path: path.join(MARKER), cause };
        let unreadable = |cause: io::Error| {
            let remedy = "replace the file by an empty file, and start again";
            io(io::Error::new(cause.kind(), format!("{cause}: {remedy}")))
        };
        let mut bytes = Vec::new();
        Read::take(&*marker, MARKER_BYTES_MAX).read_to_end(&mut bytes).map_err(unreadable)?;
        // A power loss may leave zeros in the place of either line.
        let text = String::from_utf8_lossy(&bytes).trim_end_matches('\0').to_owned();
        if bytes.is_empty() || text.is_empty() && !holds_data(path) {
            return Self::mark(marker, false).map(|()| false).map_err(io);
        }
        let lines = text.trim_end();
        let first = lines.strip_suffix(ENCRYPTED).map_or(lines, str::trim_end);
        let found = first.strip_prefix(MARKER_TEXT).and_then(|n| n.parse::<u32>().ok());
        match found {
            Some(FORMAT) => Ok(first != lines),
            Some(found) if found > FORMAT => {
                Err(FolderError::Newer { path: path.to_owned(), found })
            }
            _ => Err(FolderError::Marker { path: path.to_owned(), text }),
        }
    }

    /// Where the engine keeps its files.
    pub fn engine(&self) -> PathBuf {
        self.path.join(ENGINE)
    }

    /// Where the raft log keeps its files.
    pub fn log(&self) -> PathBuf {
        self.path.join(LOG)
    }

    /// Where the files of snapshots come and go.
    pub fn snapshots(&self) -> PathBuf {
        self.path.join(SNAPSHOTS)
    }

    /// Where the members' addresses are kept for the next start, if there will be one.
    pub fn members(&self) -> Option<PathBuf> {
        self.lock.as_ref().map(|_| self.path.join(MEMBERS))
    }

    /// The path of the folder.
    pub fn path(&self) -> &Path {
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
