//! The coordinator's part in keeping logs short: compactions for the store's budget and for full
//! disks, and the truncations that follow a sync of the engine.

use std::collections::BTreeSet;

use base::{Instant, RegionId, StoreId};

use super::Coordinator;
use crate::job::Job;
use crate::outbox::Outbox;
use crate::replica::{Leave, Replica};
use crate::store_wide::{LogBudget, LogCut};

impl Coordinator {
    /// Compacts the logs of the regions that have a member on one of the `short` stores.
    pub(super) fn shorten_logs(&mut self, short: &BTreeSet<StoreId>, out: &mut Outbox) {
        let logs = self.led_logs(|replica| {
            replica.region().peers.iter().any(|peer| short.contains(&peer.store_id))
        });
        self.shrink(&logs, LogBudget::excess_on_full_disk(&logs), Leave::Everybody, out);
    }

    pub(super) fn keep_log_budget(&mut self, out: &mut Outbox) {
        let excess = self.wide.log_budget.excess();
        if excess == 0 {
            return;
        }
        let logs = self.led_logs(|_| true);
        let gentle =
            logs.iter().map(|(bytes, id)| self.replicas[id].forgettable(Leave::Living, *bytes));
        let is_exceeded = self.wide.log_budget.is_exceeded_without(gentle.sum());
        self.shrink(&logs, excess, if is_exceeded { Leave::Nobody } else { Leave::Living }, out);
    }

    fn led_logs(&self, counts: impl Fn(&Replica) -> bool) -> Vec<(u64, RegionId)> {
        let led =
            self.replicas.iter().filter(|(_, replica)| replica.is_leader() && counts(replica));
        self.wide.log_budget.largest(led.map(|(id, _)| *id))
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

    /// Asks for a sync of the engine if one is due, and records how far each log may then go.
    pub(super) fn sync_engine(&mut self, now: Instant, out: &mut Outbox) {
        if !self.wide.engine_sync.is_due(now, self.awake.wants_cuts()) {
            return;
        }
        let cut = |region: RegionId| {
            let replica = self.replicas.get_mut(&region)?;
            replica.sorted = None;
            Some(LogCut { region, life: replica.life(), to: replica.wants_cut()? })
        };
        let cuts = self.awake.take_cuts().into_iter().filter_map(cut).collect();
        self.wide.engine_sync.begin(now, cuts);
        out.jobs.push(Job::TrySyncEngine(None));
    }

    /// Goes on with a sync that was put off. It may cost a flush if the logs' room is needed.
    pub(super) fn sync_again(&mut self, now: Instant, out: &mut Outbox) {
        let is_urgent = self.wide.disks.is_short() || self.wide.log_budget.is_exceeded_without(0);
        out.jobs.extend(self.wide.engine_sync.again(now, is_urgent));
    }

    pub(super) fn engine_synced(&mut self, out: &mut Outbox) {
        for LogCut { region, life, to: (index, term) } in self.wide.engine_sync.end() {
            let replica = self.replicas.get_mut(&region).filter(|replica| replica.life() == life);
            if replica.is_some_and(|replica| replica.cut(index)) {
                out.log.batch.truncate(region, index, term);
                out.log.purge = true;
            }
        }
    }
}
