//! How new the records of transactions are that a store holds.

use crate::TimeStamp;

/// A bound on the timestamps of the records (commits, rollbacks) in all regions of a store.
///
/// A new leader knows only its own proposals, and the earlier leaders are gone. But each replica
/// applies all records of its region, so its store knows how new the records are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HeldRecords {
    /// Records that were applied since the store was started are at most as new as this.
    pub newest: TimeStamp,
    /// How often other records came, whose age the store does not know: those of an earlier process
    /// and those of snapshots.
    pub undated: u64,
}
