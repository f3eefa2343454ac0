//! The stored records of a key, byte for byte in TiKV's format. Their placement in the families is
//! described in [`mvcc`](crate::mvcc).

mod key;
mod lock;
mod record;
mod shared;
mod write;

use base::TimeStamp;
use bytes::Bytes;

pub use key::{Key, split_versioned};
pub use lock::{Lock, LockKind};
pub use record::BadRecord;
pub use shared::Shares;
pub use write::{LastChange, Write, WriteKind};

/// Longest value that is kept inside a lock or write record.
pub const SHORT_VALUE_MAX: usize = 255;

/// Everything that is stored of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MvccInfo {
    /// Its lock.
    pub lock: Option<Lock>,
    /// Its records, newest first.
    pub writes: Vec<(TimeStamp, Write)>,
    /// Its long values by start timestamp, newest first.
    pub values: Vec<(TimeStamp, Bytes)>,
}
