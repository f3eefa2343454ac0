//! The bounds of the queues that other stores, a replay at the start and listeners fill.

use crate::{ByteSize, Config, MemoryLimit};

/// No queue is of more use with more bytes.
const BYTES_MAX: u64 = 64 << 20;

/// The bounds in bytes, as listed in `docs/resources.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queues {
    /// Messages of other stores that no shard has taken.
    pub received: usize,
    /// Unsent messages for a single store.
    pub unsent: usize,
    /// See [`store::ShardConfig::backlog_bytes_max`].
    pub backlog: usize,
    /// See [`store::ShardConfig::catch_up_bytes_max`].
    pub catch_up: usize,
    /// Applied entries that listeners to changes have not taken.
    pub tapped: usize,
}

impl Queues {
    /// For a settled configuration, in which only an embedded store has no size for its limit.
    pub fn of(config: &Config) -> Self {
        Self::within(match config.memory_limit {
            MemoryLimit::Size(ByteSize(bytes)) => bytes,
            MemoryLimit::Percent(_) => u64::MAX,
        })
    }

    fn within(limit: u64) -> Self {
        let part = |parts: u64| (limit / parts).min(BYTES_MAX) as usize;
        let unsent = part(8);
        // A share may be taken twice, and must still fit the send queue.
        Self {
            received: part(16),
            unsent,
            backlog: part(16),
            catch_up: unsent / 4,
            tapped: part(8),
        }
    }
}

impl Default for Queues {
    fn default() -> Self {
        Self::within(u64::MAX)
    }
}
