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
    /// Data on disk is damaged: a read fails, and a write stops the node. The data come back from
    /// other replicas or a backup.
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
        let text = error.into_string();
        let is_of_blob = kind == EngineErrorKind::Corrupt && is_of_blob_file(&text);
        match shim::last_blob_file().filter(|_| is_of_blob) {
            Some(file) => Self::new(kind, operation, &path.join(format!("{file:06}.blob")), text),
            None => Self::new(kind, operation, path, text),
        }
    }

    /// A table that could not be read for its blobs.
    pub(super) fn of_table(path: &Path, failure: shim::blobs::Failure) -> Self {
        let kind = if failure.is_damage { EngineErrorKind::Corrupt } else { EngineErrorKind::Io };
        Self::new(kind, "read a file of", path, failure.text)
    }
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
