//! A folder with the files of a backup, on a disk that this machine has.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Component, Path, PathBuf};

use bytes::Bytes;

use super::place::Unread;
use crate::CommandError;

/// How names end while a file is written.
const UNFINISHED: &str = ".part";

/// A folder, which need not be there.
#[derive(Clone, Debug)]
pub(super) struct Folder {
    path: PathBuf,
}

impl Folder {
    pub(super) fn new(path: &str) -> Self {
        Self { path: PathBuf::from(path) }
    }

    /// Resolves a folder name relative to this folder.
    pub(super) fn seen(&self, name: &str) -> Self {
        Self { path: self.path.join(name) }
    }

    /// How a file in `other` names this folder, also after both were moved together. Without
    /// another folder it is the whole path.
    pub(super) fn seen_from(&self, other: Option<&Self>) -> Result<String, CommandError> {
        let whole = |folder: &Self| {
            folder.path.canonicalize().map_err(|error| failed("find", &folder.path, &error))
        };
        let path = match other {
            Some(other) => {
                // Without a change there is no file yet, and no folder.
                fs::create_dir_all(&other.path).map_err(|why| failed("make", &other.path, &why))?;
                relative(&whole(self)?, &whole(other)?)
            }
            None => whole(self)?,
        };
        let text = path.to_str().map(str::to_owned);
        text.ok_or_else(|| CommandError::new(format!("{}: its name is no text", path.display())))
    }

    /// Whether the folder has an entry.
    pub(super) fn has_any(&self) -> Result<bool, CommandError> {
        match fs::read_dir(&self.path) {
            Ok(mut entries) => Ok(entries.next().is_some()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(failed("read", &self.path, &error)),
        }
    }

    /// Writes a file that is there as a whole or not at all, after a power loss too once
    /// [`sync`](Self::sync) returned.
    pub(super) fn write(&self, name: &str, bytes: &[u8]) -> Result<(), CommandError> {
        fs::create_dir_all(&self.path).map_err(|error| failed("make", &self.path, &error))?;
        let path = self.path.join(name);
        let part = self.path.join(format!("{name}{UNFINISHED}"));
        let write = || {
            let mut file = File::create_new(&part)?;
            file.write_all(bytes)?;
            file.sync_all()?;
            // A backup is not read soon: its pages would push a node's files out of the system's
            // cache. The advice may fail without harm.
            let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
            fs::rename(&part, &path)
        };
        write().map_err(|error| {
            // The partial file would only take up room.
            let _ = fs::remove_file(&part);
            failed("write", &path, &error)
        })
    }

    /// Makes the names in it durable.
    pub(super) fn sync(&self) -> Result<(), CommandError> {
        let synced = File::open(&self.path).and_then(|folder| folder.sync_all());
        synced.map_err(|error| failed("sync", &self.path, &error))
    }

    /// Removes a file, if it is there.
    pub(super) fn remove(&self, name: &str) {
        let _ = fs::remove_file(self.path.join(name));
    }

    /// A whole file.
    pub(super) fn read(&self, name: &str) -> Result<Bytes, Unread> {
        match fs::read(self.path.join(name)) {
            Ok(bytes) => Ok(bytes.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(Unread::Missing),
            Err(error) => Err(Unread::Other(error.to_string())),
        }
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path.display())
    }
}

/// The way from one folder to another; both are whole paths.
fn relative(to: &Path, from: &Path) -> PathBuf {
    let common = to.components().zip(from.components()).take_while(|(a, b)| a == b).count();
    let up = from.components().skip(common).map(|_| Component::ParentDir);
    up.chain(to.components().skip(common)).collect()
}

fn failed(what: &str, path: &Path, error: &io::Error) -> CommandError {
    CommandError::new(format!("cannot {what} {}: {error}", path.display()))
}
