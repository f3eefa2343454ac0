//! Why a snapshot could not be made, sent, received or installed.

use std::io;
use std::path::{Path, PathBuf};

use storage::engine::{EngineError, EngineErrorKind};

use super::SnapshotKey;

/// A failure. [`is_damage`](Self::is_damage) says whether the files are to blame (throw them away,
/// another snapshot may be good) or this store (disk or engine).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The engine failed. Ingesting may have been done in part: the install can be run again.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The disk under the folder of snapshots failed or is full.
    #[error("cannot {operation} {}: {cause}", path.display())]
    Disk {
        /// The failed operation, as a verb.
        operation: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// Whether there is no room: the operator, or time, makes some.
        full: bool,
        /// In the words of the operating system.
        cause: String,
    },
    /// A file that must be there is not.
    #[error("{} is missing", .0.display())]
    Missing(PathBuf),
    /// A file, or what came of it, is shorter or longer than promised.
    #[error("{} has {actual} bytes instead of {expected}", path.display())]
    Size {
        /// The file.
        path: PathBuf,
        /// Bytes as promised.
        expected: u64,
        /// Bytes found.
        actual: u64,
    },
    /// A file's bytes are not those that were written.
    #[error("{} has checksum {actual:08x} instead of {expected:08x}", path.display())]
    Checksum {
        /// The file.
        path: PathBuf,
        /// As promised.
        expected: u32,
        /// As found.
        actual: u32,
    },
    /// The snapshot is of another region, or of another state of it, than the one it is for.
    #[error("the snapshot for {key} does not fit: {cause}")]
    OtherRegion {
        /// The expected snapshot.
        key: SnapshotKey,
        /// How the actual snapshot differs.
        cause: String,
    },
    /// The data of a raft snapshot, or the file that keeps it, does not decode.
    #[error("{what} is damaged: {cause}")]
    Data {
        /// Which record.
        what: String,
        /// A description of the damage.
        cause: String,
    },
    /// The same snapshot is being received, or was.
    #[error(
        "the snapshot of {key} {}",
        if *.complete { "is here already" } else { "is being received already" }
    )]
    Taken {
        /// Which.
        key: SnapshotKey,
        /// Whether it is here as a whole, to be installed.
        complete: bool,
    },
    /// The snapshot was cancelled by its requester.
    #[error("nobody wants the snapshot of {0} any more")]
    Unwanted(SnapshotKey),
}

impl SnapshotError {
    pub(crate) fn disk(operation: &'static str, path: &Path, error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::NotFound {
            return Self::Missing(path.to_owned());
        }
        let is_unreadable = operation == "read" && storage::disk::is_damage(error);
        if error.kind() == io::ErrorKind::InvalidData || is_unreadable {
            return Self::Data { what: path.display().to_string(), cause: error.to_string() };
        }
        let full = matches!(
            error.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
        );
        Self::Disk { operation, path: path.to_owned(), full, cause: error.to_string() }
    }

    /// Whether the files are damaged, incomplete or not the right ones: they are of no use any
    /// more, and the store is fine.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Missing(_)
            | Self::Size { .. }
            | Self::Checksum { .. }
            | Self::OtherRegion { .. }
            | Self::Data { .. } => true,
            Self::Engine(_) | Self::Disk { .. } | Self::Taken { .. } | Self::Unwanted(_) => false,
        }
    }

    /// Whether the engine has met a damaged file.
    pub(crate) fn is_of_damaged_engine(&self) -> bool {
        matches!(self, Self::Engine(error) if error.kind == EngineErrorKind::Corrupt)
    }

    /// Whether there was no room on the disk: the same may work later.
    pub fn is_full(&self) -> bool {
        match self {
            Self::Disk { full, .. } => *full,
            Self::Engine(error) => error.kind == EngineErrorKind::Full,
            _ => false,
        }
    }
}
