//! The one seam to the disk: how a node reads its own log. Writes leave through
//! [`Persist`](crate::Persist).

use std::sync::Arc;

use base::{Entry, Index, PeerId, Term};

use crate::log_pos::LogPos;
use crate::quorum::ConfState;

/// The state that must survive a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term that the node has seen.
    pub term: Term,
    /// The candidate that got the node's vote in that term; [`PeerId::NONE`] if no vote was cast.
    pub vote: PeerId,
    /// Up to here the log is known to be committed. Written lazily, so it may lag behind what was
    /// applied.
    pub commit: Index,
}

/// The durable log of one group, read only.
///
/// Promises that the node relies on:
/// 1. An entry reported by `persisted` can be read, until it is replaced by a later write or
///    compacted.
/// 2. Only entries that were reported as applied are compacted, or that a snapshot covers which was
///    installed. `first_index` never goes back.
/// 3. `term` answers exactly: below `first_index - 1` [`StorageError::Compacted`], at `first_index
///    - 1` the term of the last compacted entry, above `last_index` [`StorageError::Unavailable`].
///
/// Only entries that left the node's memory are asked for: those of a slow follower, and those
/// above `applied` at a start.
pub trait Storage {
    /// The state from which the node starts.
    fn initial_state(&self) -> Result<InitialState, StorageError>;

    /// Index of the first entry that is still there, or would be: one above the last compacted
    /// entry.
    fn first_index(&self) -> Result<Index, StorageError>;

    /// Index of the last entry; `first_index - 1` if there is none.
    fn last_index(&self) -> Result<Index, StorageError>;

    /// Term of the entry at `index`.
    fn term(&self, index: Index) -> Result<Term, StorageError>;

    /// The entries of `low..high`, but no more than fit into `bytes_max` after the first one. Never
    /// empty if `low < high`.
    fn entries(
        &self,
        low: Index,
        high: Index,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StorageError>;
}

/// The state from which a node starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InitialState {
    /// The hard state; the default if none was ever written.
    pub hard_state: HardState,
    /// The members as of the applied index.
    pub conf: ConfState,
}

/// Why an entry or a term cannot be had.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StorageError {
    /// The index is before the log's first entry. A member that needs the entry gets a snapshot.
    #[error("compacted")]
    Compacted,
    /// The index is past the log's last entry.
    #[error("not there yet")]
    Unavailable,
    /// Storage returned an entry that differs from the entry written at that index.
    #[error("it answered with entry {0}")]
    Wrong(LogPos),
    /// The read failed.
    #[error("read failed: {0}")]
    Io(Arc<dyn std::error::Error + Send + Sync>),
}

/// Storage did not keep a promise; the group cannot go on. The operator must act.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "storage broke its promise that {promise} (index {index}, log ends in term {term}): {cause}"
)]
pub struct Failure {
    /// The promise that was broken.
    pub promise: &'static str,
    /// The index that was asked for.
    pub index: Index,
    /// The term of the log's last entry, as far as it is known; else zero.
    pub term: Term,
    /// The answer of the storage.
    pub cause: StorageError,
}
