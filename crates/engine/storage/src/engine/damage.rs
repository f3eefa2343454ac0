//! A damaged file of an engine: its keys, and the way to get rid of it.

use base::KeyRange;

use super::{Cf, EngineError};

/// A file that [`examine`](super::Engine::examine) has found damaged. Keys are the engine's, and
/// ranges are sorted and have an end.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DamagedFile {
    /// The first error that a read has met. Its path is the file.
    pub error: EngineError,
    /// The column family of the file.
    pub cf: Cf,
    /// The keys that must be replaced for the file's sake.
    pub covers: Vec<KeyRange>,
    /// The part of them that cannot be read.
    pub unreadable: Vec<KeyRange>,
    /// How the file can go.
    pub removal: Removal,
}

/// How a damaged file can leave the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Removal {
    /// An SST file below level 0 can be dropped. That uncovers older values of its keys.
    Drop,
    /// The damage of a blob file ends once its unreadable keys are replaced or deleted. An
    /// open engine writes its MANIFEST anew.
    Overwrite,
    /// RocksDB drops no file of level 0, and nothing replaces the store's own records.
    Impossible,
}
