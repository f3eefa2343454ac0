//! Engine errors, classified by the action they require.

use std::path::{Path, PathBuf};

/// A failed operation of an engine. Prints as one line that names the operation, the path and the
/// cause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot {operation} {}: {cause}", path.display())]
pub struct EngineError {
    /// The kind, which determines the required action.
    pub kind: EngineErrorKind,
    /// The attempted operation, as a verb phrase: "open the engine in".
    pub operation: &'static str,
    /// The affected file or folder.
    pub path: PathBuf,
    /// The cause, as reported by the engine or the operating system.
    pub cause: String,
}

/// The kind of an [`EngineError`], by the action it requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineErrorKind {
    /// The disk is full: the operator frees space. Earlier writes are intact.
    Full,
    /// The disk or the file system failed: the node stops.
    Io,
    /// Data on disk are damaged, missing or unreadable. They come back from other replicas or a
    /// backup.
    Corrupt,
    /// Another process has the folder open: the operator finds out which.
    Locked,
    /// The folder holds something that this program did not write: the operator checks the path.
    Foreign,
    /// The caller asked for something impossible. Nothing changed.
    Refused,
    /// Memory alone cannot tell, and the caller did not want a file to be read: it asks again where
    /// it may wait.
    Uncached,
    /// The snapshot is of a process that is gone: whoever holds it is gone too. Simulated crashes
    /// only.
    Gone,
}

impl EngineError {
    pub(super) fn new(
        kind: EngineErrorKind,
        operation: &'static str,
        path: &Path,
        cause: impl Into<String>,
    ) -> Self {
        Self { kind, operation, path: path.to_path_buf(), cause: cause.into() }
    }

    /// An error of the operating system.
    pub fn from_io(operation: &'static str, path: &Path, error: &std::io::Error) -> Self {
        let kind = match error.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => {
                EngineErrorKind::Full
            }
            std::io::ErrorKind::AlreadyExists => EngineErrorKind::Refused,
            _ => EngineErrorKind::Io,
        };
        Self::new(kind, operation, path, error.to_string())
    }

    /// An error of RocksDB.
    pub(super) fn from_rocksdb(
        operation: &'static str,
        path: &Path,
        error: rocksdb::Error,
    ) -> Self {
        let kind = EngineErrorKind::of_rocksdb(error.kind(), error.as_ref());
        Self::with_file(kind, operation, path, error.into_string())
    }

    /// An error in RocksDB's words about the database in `dir`. Damage gets the path of its file.
    pub(super) fn with_file(
        kind: EngineErrorKind,
        operation: &'static str,
        dir: &Path,
        text: String,
    ) -> Self {
        let last_blob = || shim::last_blob_file().map(|file| dir.join(format!("{file:06}.blob")));
        let file = match kind {
            EngineErrorKind::Corrupt if is_of_blob_file(&text) => last_blob(),
            EngineErrorKind::Corrupt => file_named(dir, &text),
            EngineErrorKind::Io if is_unreadable(&text) => file_named(dir, &text),
            _ => None,
        };
        match file {
            Some(file) => Self::new(EngineErrorKind::Corrupt, operation, &file, text),
            None => Self::new(kind, operation, dir, text),
        }
    }

    /// A table of the database in `dir` that could not be read.
    pub(super) fn of_table(dir: &Path, failure: shim::blobs::Failure) -> Self {
        let kind = if failure.is_damage { EngineErrorKind::Corrupt } else { EngineErrorKind::Io };
        Self::with_file(kind, "read", dir, failure.text)
    }
}

/// The first numbered file of `dir` that the text names.
fn file_named(dir: &Path, text: &str) -> Option<PathBuf> {
    let prefix = dir.to_string_lossy();
    let is_of_name = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    text.split(&*prefix).skip(1).find_map(|rest| {
        let name = rest.strip_prefix('/')?.trim_start_matches('/');
        let name = name.split(|c| !is_of_name(c)).next()?.trim_end_matches('.');
        // RocksDB also looks for a missing SST file under LevelDB's name.
        let name = name.replace(".ldb", ".sst");
        let kinds = [".sst", ".blob", ".log"];
        (kinds.iter().any(|kind| name.ends_with(kind)) || name.starts_with("MANIFEST-"))
            .then(|| dir.join(name))
    })
}

/// Whether a file that should be there is missing, or the disk cannot read it (`env/fs_posix.cc`,
/// `env/io_posix.cc`). A lack of memory or of descriptors is no damage.
fn is_unreadable(text: &str) -> bool {
    let says = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
    says(&["for random read", "for sequentially reading", "reading file", "While stat a file"])
        && says(&["No such file", "Input/output error", "Structure needs cleaning", "Bad message"])
}

/// Whether these are RocksDB's words for a damaged blob file (`db/blob/blob_file_reader.cc`,
/// `blob_log_format.cc`). Words for other damage name their file, in a folder of any name.
fn is_of_blob_file(text: &str) -> bool {
    let says = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
    says(&["blob", "Blob", "Column family ID mismatch"]) && !says(&[".sst", ".blob", "MANIFEST"])
}

impl EngineErrorKind {
    /// RocksDB's error kind says little about the required action, so the message is checked too.
    /// The message contains paths with arbitrary folder names, so only whole phrases are matched.
    fn of_rocksdb(kind: rocksdb::ErrorKind, text: &str) -> Self {
        let says = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
        match kind {
            rocksdb::ErrorKind::Corruption => Self::Corrupt,
            rocksdb::ErrorKind::Incomplete => Self::Uncached,
            rocksdb::ErrorKind::InvalidArgument if says(&["families"]) => Self::Foreign,
            rocksdb::ErrorKind::InvalidArgument | rocksdb::ErrorKind::NotFound => Self::Refused,
            _ if says(&["While lock file", "lock hold by current process"]) => Self::Locked,
            _ if says(&["No space left", "Disk quota exceeded"]) => Self::Full,
            _ => Self::Io,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_has_the_path_of_its_file() {
        use EngineErrorKind::{Corrupt, Io};
        let open = "IO error: While open a file for random read: /d/e/000007.sst: ";
        for (kind, text, expected) in [
            (Corrupt, "mismatch in /d/e/000007.sst offset 0".to_owned(), (Corrupt, "000007.sst")),
            (Corrupt, "The file /d/e/MANIFEST-000005.".to_owned(), (Corrupt, "MANIFEST-000005")),
            (Corrupt, "mismatch in /d/e2/000007.sst".to_owned(), (Corrupt, "")),
            (Io, format!("{open}Input/output error"), (Corrupt, "000007.sst")),
            (Io, format!("{open}No such file or directory"), (Corrupt, "000007.sst")),
            (Io, format!("{open}Too many open files"), (Io, "")),
            (Io, "While fdatasync: /d/e/000009.log: Input/output error".to_owned(), (Io, "")),
        ] {
            let error = EngineError::with_file(kind, "read", Path::new("/d/e"), text);
            assert_eq!((error.kind, error.path), (expected.0, Path::new("/d/e").join(expected.1)));
        }
    }

    #[test]
    fn a_folder_name_does_not_change_the_error_kind() {
        let kind = |text: &str| EngineErrorKind::of_rocksdb(rocksdb::ErrorKind::IOError, text);
        for folder in ["/data", "/mnt/block-storage"] {
            let text = |what: &str, file: &str, why: &str| {
                format!("IO error: {what}: {folder}/engine/{file}: {why}")
            };
            let failed = text("While fdatasync", "000009.log", "Input/output error");
            assert_eq!(kind(&failed), EngineErrorKind::Io, "{failed}");
            let full = text(
                "No space left on device: While appending to file",
                "000009.log",
                "No space left on device",
            );
            assert_eq!(kind(&full), EngineErrorKind::Full, "{full}");
            let locked = text("While lock file", "LOCK", "Resource temporarily unavailable");
            assert_eq!(kind(&locked), EngineErrorKind::Locked, "{locked}");
        }
    }
}
