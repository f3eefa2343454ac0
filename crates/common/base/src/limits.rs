//! Bounds and starting points that more than one crate must agree on.

use bytes::Bytes;

use crate::{Index, Term};

/// A region that is bootstrapped or born of a split starts its log at this index, so that a replica
/// with an empty log is always behind the log's start and asks for a snapshot first.
pub const RAFT_INIT_LOG_INDEX: Index = 5;

/// Term of the (absent) entry at [`RAFT_INIT_LOG_INDEX`].
pub const RAFT_INIT_LOG_TERM: Term = 5;

/// Longest key a client may write: 8 KiB.
pub const KEY_SIZE_MAX: usize = 8 << 10;

/// Longest border of a region that a request may name: room for any key in its encoded form.
pub const BORDER_SIZE_MAX: usize = 2 * KEY_SIZE_MAX;

/// Largest proposal of one client request: 8 MiB.
pub const RAFT_ENTRY_SIZE_MAX: usize = 8 << 20;

/// Refuses borders that are too long. A border stands in every heartbeat and look-up of its region.
pub fn check_borders<'a>(borders: impl IntoIterator<Item = &'a Bytes>) -> Result<(), String> {
    match borders.into_iter().map(Bytes::len).find(|size| *size > BORDER_SIZE_MAX) {
        Some(size) => Err(format!("a border of {size} bytes: the limit is {BORDER_SIZE_MAX}")),
        None => Ok(()),
    }
}
