//! The replicas that tick. Repeated work is done for these replicas alone, so that an idle region
//! costs only its memory.
//!
//! | set | members | left |
//! | --- | --- | --- |
//! | awake | ticking replicas | when the group sleeps (`replica/sleep.rs`) |
//! | awaiting | replicas that wait for the applier | when the wait ends |
//! | cuts | replicas whose log may be cut once the engine is synced | when that was asked for |
//! | installing | replicas with a snapshot on its way in | when it is in |
//!
//! A replica is sorted anew at the end of each turn in which it was touched, as nothing happens to
//! it otherwise. Leaders that sleep still repeat their reports to placement: once in a while a
//! few of them, so that each has its turn within an interval.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use base::{Instant, RegionId, StoreId};

use super::{LogCut, Shard, ShardConfig};
use crate::liveness::Liveness;
use crate::messages::StoreAlive;
use crate::outbox::Outbox;
use crate::replica::{Place, Replica};
use crate::report::Report;

/// Sleeping leaders repeat their reports with each tenth tick.
const REPORT_TICKS: u64 = 10;

/// Indexes of the replicas by state, so that the shard need not ask each replica.
pub(super) struct Awake {
    /// Ticks of this shard.
    ticks: u64,
    awake: BTreeSet<RegionId>,
    /// Sleeping replicas, each with the tick up to which its missed ticks have been accounted for.
    asleep: BTreeMap<RegionId, u64>,
    awaiting: BTreeSet<RegionId>,
    cuts: BTreeSet<RegionId>,
    installing: BTreeSet<RegionId>,
    liveness: Liveness,
    /// Signs of life that came in this turn.
    heard: Vec<StoreAlive>,
    /// The last sleeping region that was looked at for its report.
    cursor: RegionId,
}

impl Awake {
    pub(super) fn new(store_id: StoreId, incarnation: u64, config: &ShardConfig) -> Self {
        Self {
            ticks: 0,
            awake: BTreeSet::new(),
            asleep: BTreeMap::new(),
            awaiting: BTreeSet::new(),
            cuts: BTreeSet::new(),
            installing: BTreeSet::new(),
            liveness: Liveness::new(store_id, incarnation, config.election_ticks),
            heard: Vec::new(),
            cursor: RegionId::default(),
        }
    }

    /// A message of another store has arrived.
    pub(super) fn heard(&mut self, from: StoreId) {
        self.liveness.heard(from, self.ticks);
    }

    /// Records a sign of life from another store. The rest of the message is handled at the end of
    /// the turn, when the set of sleeping groups is known.
    pub(super) fn hear(&mut self, alive: StoreAlive) {
        self.heard(alive.from);
        self.heard.push(alive);
    }

    /// A sign of life beyond the regular ones. Unlike an answer, a question wakes no group.
    pub(super) fn ask(&self, to: StoreId) -> StoreAlive {
        self.liveness.say(to, true)
    }

    /// The process of a store that was [silent](Report::Silent) lives.
    pub(super) fn stands_still(&mut self, store: StoreId) {
        self.liveness.stands_still(store);
    }

    /// Messages to a store are lost.
    pub(super) fn unreachable(&mut self, store: StoreId) {
        self.liveness.unreachable(store);
    }

    /// The replicas that tick.
    pub(super) fn ids(&self) -> &BTreeSet<RegionId> {
        &self.awake
    }

    pub(super) fn awaits_applied(&self) -> bool {
        !self.awaiting.is_empty()
    }

    /// Ticks of the shard.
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

    /// Ticks that a sleeping replica has missed and was not told of yet.
    pub(super) fn slept(&mut self, id: RegionId) -> Option<u64> {
        let counted = self.asleep.get_mut(&id)?;
        let missed = self.ticks - std::mem::replace(counted, self.ticks);
        (missed > 0).then_some(missed)
    }

    /// Sorts a replica that was touched.
    pub(super) fn settle(&mut self, id: RegionId, replica: &mut Replica) {
        let place = replica.place();
        if replica.sorted == Some(place) {
            // As after most turns.
            return;
        }
        set(&mut self.awaiting, id, place.awaits_applied);
        set(&mut self.cuts, id, place.wants_cut);
        set(&mut self.installing, id, place.installs);
        let mut sleeps = place.sleeps;
        match self.asleep.contains_key(&id) {
            false if sleeps => match replica.sleeps_with() {
                Some(stores) => {
                    self.asleep.insert(id, self.ticks);
                    let leads = replica.is_leader();
                    self.liveness.sleeps(id, leads, stores.into_iter(), self.ticks);
                }
                None => {
                    replica.wake();
                    sleeps = false;
                }
            },
            true if !sleeps => {
                self.asleep.remove(&id);
                self.liveness.wakes(id);
            }
            _ => {}
        }
        assert_eq!(self.asleep.contains_key(&id), sleeps, "region {id} either sleeps or ticks");
        set(&mut self.awake, id, !sleeps);
        replica.sorted = Some(Place { sleeps, ..place });
    }

    /// The region has no replica here any more.
    pub(super) fn forget(&mut self, id: RegionId) {
        self.awake.remove(&id);
        self.awaiting.remove(&id);
        self.cuts.remove(&id);
        self.installing.remove(&id);
        if self.asleep.remove(&id).is_some() {
            self.liveness.wakes(id);
        }
    }
}

fn set(set: &mut BTreeSet<RegionId>, id: RegionId, belongs: bool) {
    match belongs {
        true => drop(set.insert(id)),
        false => drop(set.remove(&id)),
    }
}

impl Shard {
    /// How many replicas tick.
    pub fn awake(&self) -> usize {
        self.awake.awake.len()
    }

    /// A tick passed for those who are awake.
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
        let silent = self.awake.liveness.take_silent(self.awake.ticks).into_iter();
        out.reports.extend(silent.map(Report::Silent));
        // Wake groups only after the awake replicas have ticked: a woken replica counts this tick
        // among its missed ticks.
        for id in self.awake.liveness.tick(self.awake.ticks, &mut out.alive) {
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

    /// Takes in the signs of life of this turn, now that it is known which groups sleep.
    pub(super) fn answer_signs_of_life(&mut self, out: &mut Outbox) {
        let signs = self.awake.heard.drain(..);
        out.alive.extend(signs.filter_map(|alive| self.awake.liveness.hear(alive)));
    }

    fn report_sleepers(&mut self, now: Instant, out: &mut Outbox) {
        // Each time is a reason for placement to look at what was told.
        if !self.awake.ticks.is_multiple_of(REPORT_TICKS) {
            return;
        }
        let interval = self.config.report_interval;
        let tick = self.config.tick;
        let between = tick.as_nanos() * u128::from(REPORT_TICKS);
        let parts = (interval.as_nanos() / between.max(1)).max(1);
        let parts = usize::try_from(parts).unwrap_or(usize::MAX);
        let turn = self.awake.asleep.len().div_ceil(parts);
        let behind = (Bound::Excluded(self.awake.cursor), Bound::Unbounded);
        let mut last = None;
        for id in self.awake.asleep.range(behind).map(|(id, _)| *id).take(turn) {
            last = Some(id);
            // It may have left in this turn.
            let Some(replica) = self.replicas.get_mut(&id) else { continue };
            replica.report_again(now, &self.config, out);
            if !id.is_system() && replica.wants_look(now, &self.checks.config) {
                self.checks.waiting.insert(id);
            }
        }
        self.awake.cursor = last.unwrap_or_default();
    }

    /// The log truncations to perform once the engine is synced.
    pub(super) fn cuts(&mut self) -> Vec<LogCut> {
        let ids = std::mem::take(&mut self.awake.cuts).into_iter();
        let cut = |region: RegionId| {
            let replica = self.replicas.get_mut(&region)?;
            replica.sorted = None;
            Some(LogCut { region, life: replica.life(), to: replica.wants_cut()? })
        };
        ids.filter_map(cut).collect()
    }
}
