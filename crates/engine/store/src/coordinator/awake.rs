//! The replicas that tick. Repeated work is done for these replicas alone, so that an idle region
//! costs only its memory.
//!
//! | set | members | left |
//! | --- | --- | --- |
//! | awake | ticking replicas | when the group sleeps (`replica/sleep.rs`) |
//! | cuts | replicas whose log may be cut once the engine is synced | when that was asked for |
//! | installing | replicas with a snapshot on its way in | when it is in |
//!
//! A replica is sorted anew at the end of each turn in which it was touched, as nothing happens to
//! it otherwise. Leaders that sleep still repeat their reports to placement, and followers remind
//! their leaders: once in a while a few of them, so that each has its turn within an interval.

use std::collections::BTreeSet;
use std::ops::Bound;

use base::{Instant, RegionId};

use super::Coordinator;
use crate::outbox::Outbox;
use crate::replica::{Flags, Replica};
use crate::report::Report;
use crate::store_wide::{Liveness, StoreWide};

/// Sleeping leaders repeat their reports with each tenth tick.
const REPORT_TICKS: u64 = 10;

/// Indexes of the replicas by state, so that the coordinator need not ask each replica.
#[derive(Default)]
pub(super) struct Awake {
    /// Ticks of the store.
    ticks: u64,
    awake: BTreeSet<RegionId>,
    asleep: BTreeSet<RegionId>,
    cuts: BTreeSet<RegionId>,
    installing: BTreeSet<RegionId>,
    /// The last sleeping region that was looked at for its report.
    cursor: RegionId,
}

impl Awake {
    /// The replicas that tick.
    pub(super) fn ids(&self) -> &BTreeSet<RegionId> {
        &self.awake
    }

    /// Ticks of the store.
    pub(super) fn ticks(&self) -> u64 {
        self.ticks
    }

    /// Snapshots that came and are not installed yet.
    pub(super) fn installing(&self) -> usize {
        self.installing.len()
    }

    pub(super) fn wants_cuts(&self) -> bool {
        !self.cuts.is_empty()
    }

    pub(super) fn take_cuts(&mut self) -> BTreeSet<RegionId> {
        std::mem::take(&mut self.cuts)
    }

    /// Sorts a replica that was touched.
    pub(super) fn settle(&mut self, id: RegionId, replica: &mut Replica, liveness: &mut Liveness) {
        let flags = replica.flags();
        if replica.sorted == Some(flags) {
            // As after most turns.
            return;
        }
        // The replica has woken in an own turn, or has taken the place of a replica that slept.
        if replica.asleep_at.is_none() && self.asleep.remove(&id) {
            liveness.wakes(id);
        }
        set(&mut self.cuts, id, flags.wants_cut);
        set(&mut self.installing, id, flags.installs);
        let mut sleeps = flags.sleeps;
        match self.asleep.contains(&id) {
            false if sleeps => match replica.sleeps_with() {
                Some(stores) => {
                    self.asleep.insert(id);
                    replica.asleep_at = Some(self.ticks);
                    let leads = replica.is_leader();
                    liveness.sleeps(id, leads, stores.into_iter(), self.ticks);
                }
                None => {
                    replica.wake();
                    sleeps = false;
                }
            },
            true if !sleeps => {
                self.asleep.remove(&id);
                replica.asleep_at = None;
                liveness.wakes(id);
            }
            _ => {}
        }
        assert_eq!(self.asleep.contains(&id), sleeps, "region {id} either sleeps or ticks");
        set(&mut self.awake, id, !sleeps);
        replica.sorted = Some(Flags { sleeps, ..flags });
    }

    /// The region has no replica here any more.
    pub(super) fn forget(&mut self, id: RegionId, liveness: &mut Liveness) {
        self.awake.remove(&id);
        self.cuts.remove(&id);
        self.installing.remove(&id);
        if self.asleep.remove(&id) {
            liveness.wakes(id);
        }
    }
}

fn set(set: &mut BTreeSet<RegionId>, id: RegionId, belongs: bool) {
    match belongs {
        true => drop(set.insert(id)),
        false => drop(set.remove(&id)),
    }
}

impl Coordinator {
    /// How many replicas tick.
    pub(crate) fn awake(&self) -> usize {
        self.awake.awake.len()
    }

    /// Ticks the replicas that are awake, and wakes those whose stores are in doubt.
    pub(super) fn tick_replicas(&mut self, now: Instant, out: &mut Outbox) {
        self.awake.ticks += 1;
        for id in &self.awake.awake {
            // It may have left in this turn.
            let Some(replica) = self.replicas.get_mut(id) else { continue };
            replica.tick(&self.config, out);
            replica.compact_log(&self.config, out);
            replica.report_again(now, &self.config, out);
            self.touched.push(*id);
        }
        let silent = self.wide.liveness.take_silent(self.awake.ticks).into_iter();
        out.reports.extend(silent.map(Report::Silent));
        // Wake groups only after the awake replicas have ticked: a woken replica counts this tick
        // among its missed ticks.
        for id in self.wide.liveness.tick(self.awake.ticks, &mut out.alive) {
            self.rouse(id);
        }
        self.report_sleepers(now, out);
    }

    /// Wakes a replica that need not have noticed what others did.
    fn rouse(&mut self, id: RegionId) {
        if let Some(replica) = self.replica(id) {
            replica.rouse();
            replica.sorted = None;
            self.awake.awake.insert(id);
        }
    }

    /// Answers the signs of life of this turn, now that the sleeping groups are known, and tells
    /// of the disk if that is due. The turn's signs begin at `out.alive[first]`.
    pub(super) fn give_signs_of_life(&mut self, first: usize, out: &mut Outbox) {
        let StoreWide { liveness, disks, .. } = &mut self.wide;
        out.alive.extend(self.signs.drain(..).filter_map(|alive| liveness.hear(alive)));
        if disks.take_untold() {
            let peers = self.replicas.values().flat_map(|replica| &replica.region().peers);
            let stores: BTreeSet<_> = peers.map(|peer| peer.store_id).collect();
            let others = stores.into_iter().filter(|store| *store != self.store_id);
            out.alive.extend(others.map(|store| liveness.say(store, true)));
        }
        for alive in &mut out.alive[first..] {
            assert_eq!(alive.from, self.store_id, "a store speaks of its own disk");
            alive.is_disk_short = disks.is_short();
        }
    }

    fn report_sleepers(&mut self, now: Instant, out: &mut Outbox) {
        // Each time is a reason for placement to look at what was told.
        if !self.awake.ticks.is_multiple_of(REPORT_TICKS) {
            return;
        }
        let between = self.config.tick.as_nanos() * u128::from(REPORT_TICKS);
        let parts = (self.config.report_interval.as_nanos() / between.max(1)).max(1);
        let parts = usize::try_from(parts).unwrap_or(usize::MAX);
        let turn = self.awake.asleep.len().div_ceil(parts);
        let behind = (Bound::Excluded(self.awake.cursor), Bound::Unbounded);
        let mut last = None;
        for id in self.awake.asleep.range(behind).copied().take(turn) {
            last = Some(id);
            // It may have left in this turn.
            let Some(replica) = self.replicas.get_mut(&id) else { continue };
            replica.report_again(now, &self.config, out);
            out.send.extend(replica.reminder());
            if !id.is_system() && replica.wants_look(now, &self.checks.config) {
                self.checks.waiting.insert(id);
            }
        }
        self.awake.cursor = last.unwrap_or_default();
    }
}
