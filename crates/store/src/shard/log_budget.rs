//! The store's log budget: a limit on the logs of all regions together.
//!
//! A region's own limits do not bound a store of ten thousand regions. So the store watches the
//! sum, and while the sum is too large, the regions led here with the largest logs are asked to
//! compact: first the entries that every living member has, and if the sum is over the budget
//! itself, the entries applied here. Regions led elsewhere are left to the leader's store, whose
//! log holds the same entries.
//!
//! How much goes is known when the engine is synced past it (rule W1); until then a compaction that
//! was proposed counts as done.

use std::collections::BTreeSet;

use base::{RegionId, StoreId};

use super::Shard;
use crate::outbox::Outbox;
use crate::replica::{Leave, Replica};

/// Logs below this are not worth a compaction, unless nothing else helps.
const WORTH_BYTES: u64 = 4 << 10;

/// The logs led here that have a member on a full disk are kept to about so many bytes together.
const FULL_DISK_BYTES: u64 = 2 << 20;

impl Shard {
    /// Compacts the logs of the regions that have a member on one of the `short` stores.
    pub(super) fn shorten_logs(&mut self, short: &BTreeSet<StoreId>, out: &mut Outbox) {
        let size = |(id, replica): (&RegionId, &Replica)| {
            let is_short = replica.region().peers.iter().any(|peer| short.contains(&peer.store_id));
            (replica.is_leader() && is_short).then(|| (self.log.live_bytes_of(*id), *id))
        };
        let logs = self.replicas.iter().filter_map(size);
        let mut logs: Vec<_> = logs.filter(|(bytes, _)| *bytes >= WORTH_BYTES).collect();
        logs.sort_unstable_by(|a, b| b.cmp(a));
        let live: u64 = logs.iter().map(|(bytes, _)| bytes).sum();
        self.shrink(&logs, live.saturating_sub(FULL_DISK_BYTES), Leave::Everybody, out);
    }

    /// Keeps the log within its budget.
    pub(super) fn keep_log_budget(&mut self, out: &mut Outbox) {
        let live = self.log.live_bytes();
        let budget = self.config.log_store_bytes_max;
        let goal = budget / 2;
        if live <= goal {
            return;
        }
        let size = |(id, replica): (&RegionId, &Replica)| {
            let bytes = self.log.live_bytes_of(*id);
            (replica.is_leader() && bytes >= WORTH_BYTES).then_some((bytes, *id))
        };
        let mut logs: Vec<(u64, RegionId)> = self.replicas.iter().filter_map(size).collect();
        logs.sort_unstable_by(|a, b| b.cmp(a));
        let gentle =
            |(bytes, id): &(u64, RegionId)| self.replicas[id].forgettable(Leave::Living, *bytes);
        let gentle: u64 = logs.iter().map(gentle).sum();
        let leave = if live - gentle.min(live) > budget { Leave::Nobody } else { Leave::Living };
        self.shrink(&logs, live - goal, leave, out);
    }

    /// Compacts the largest logs until about `excess` bytes will go.
    fn shrink(
        &mut self,
        logs: &[(u64, RegionId)],
        mut excess: u64,
        leave: Leave,
        out: &mut Outbox,
    ) {
        for (bytes, id) in logs {
            if excess == 0 {
                return;
            }
            let replica = self.replicas.get_mut(id).expect("it was listed from here");
            let freed = replica.forgettable(leave, *bytes);
            if freed > 0 {
                replica.compact_for_store(leave, out);
                self.touched.push(*id);
                excess = excess.saturating_sub(freed);
            }
        }
    }
}
