//! The store's log budget: a limit on the logs of all regions together.
//!
//! A region's own limits do not bound a store of ten thousand regions. So the store watches the
//! sum, and while the sum is too large, the regions led here with the largest logs are asked to
//! compact: first the entries that every living member has, and if the sum is over the budget
//! itself, the entries applied here. Regions led elsewhere are left to the leader's store, whose
//! log holds the same entries.
//!
//! Entries leave a log only after the next sync of the engine (rule W1); until then a proposed
//! compaction counts as done.

use base::RegionId;
use storage::log::LogReader;

/// Smaller logs are not worth a compaction.
const WORTH_BYTES: u64 = 4 << 10;

/// The logs led here that have a member on a full disk are kept to about so many bytes together.
const FULL_DISK_BYTES: u64 = 2 << 20;

pub(crate) struct LogBudget {
    log: LogReader,
    bytes_max: u64,
}

impl LogBudget {
    pub(crate) fn new(log: LogReader, bytes_max: u64) -> Self {
        Self { log, bytes_max }
    }

    /// The bytes by which all logs exceed half of the budget.
    pub(crate) fn excess(&self) -> u64 {
        self.log.live_bytes().saturating_sub(self.bytes_max / 2)
    }

    /// The bytes by which these `logs`, which have a member on a full disk, are too long.
    pub(crate) fn excess_on_full_disk(logs: &[(u64, RegionId)]) -> u64 {
        logs.iter().map(|(bytes, _)| bytes).sum::<u64>().saturating_sub(FULL_DISK_BYTES)
    }

    /// Whether all logs exceed the whole budget even when `freed` bytes are gone.
    pub(crate) fn is_exceeded_without(&self, freed: u64) -> bool {
        self.log.live_bytes().saturating_sub(freed) > self.bytes_max
    }

    /// The logs of `regions` that are worth a compaction, with their bytes, the largest first.
    pub(crate) fn largest(&self, regions: impl Iterator<Item = RegionId>) -> Vec<(u64, RegionId)> {
        let logs = regions.map(|id| (self.log.live_bytes_of(id), id));
        let mut logs: Vec<_> = logs.filter(|(bytes, _)| *bytes >= WORTH_BYTES).collect();
        logs.sort_unstable_by(|a, b| b.cmp(a));
        logs
    }
}
