//! Which regions are looked at besides those that were just heard of.
//!
//! | regions | looked at |
//! | --- | --- |
//! | reported with changes | at once |
//! | on a store that counts as lost from now on | at once |
//! | with an unmet need | in turn while replicas or leaders move, else slowly |
//! | small | likewise, as far as merges may begin |
//! | all | once in a minute or so after settings, rules or places changed, else slowly |
//!
//! A region's need depends on the region and on what is common to all. So what has not changed
//! costs next to nothing, whatever the number of regions.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use base::{Instant, RegionId, StoreId};

use super::checkers::{Outlook, outlook};
use super::stores::Fitness;
use super::view::{Moves, View};
use super::{Facts, Scheduling};
use crate::{RegionMap, Settings};

/// The isolation of so many demands is found at once, to see whether a new ground changes it. With
/// more demands each new ground begins a pass through all regions.
const DEMANDS_COMPARED: usize = 32;

/// Regions of one round at least.
const BATCH_MIN: usize = 1_024;

/// Small ones of one round at least: few merges may begin at once.
const SMALL_BATCH_MIN: usize = 256;

/// A round takes in one region in so many.
const PARTS: usize = 600;

/// So long after something moved regions that lack something are looked at in turn.
const BUSY: Duration = Duration::from_secs(60);

/// The same region is not looked at again in turn so soon.
const PAUSE: Duration = Duration::from_millis(250);

/// When nothing has changed there is a round so often.
const CALM_INTERVAL: Duration = Duration::from_secs(1);

/// The cluster-wide state on which the needs of all regions depend.
#[derive(Clone, Debug, Default, PartialEq)]
struct Ground {
    stores: Vec<(StoreId, Fitness)>,
    wanted: usize,
    settings: Settings,
    /// Counts the changes of rules, labels and places.
    rules: u64,
}

impl Ground {
    fn lost(&self) -> impl Iterator<Item = StoreId> {
        let lost = self.stores.iter().filter(|(_, fitness)| *fitness == Fitness::Lost);
        lost.map(|(id, _)| *id)
    }

    /// Whether at most some stores take replicas or not that did otherwise before, or are lost.
    fn is_like(&self, before: &Ground) -> bool {
        let is_lost = |id: &StoreId| self.lost().any(|lost| lost == *id);
        let is_known = |id: &StoreId| self.stores.iter().any(|(known, _)| known == id);
        let mut back = before.lost().filter(|id| is_known(id) && !is_lost(id));
        (self.wanted, self.rules) == (before.wanted, before.rules)
            && self.settings == before.settings
            && back.next().is_none()
    }
}

/// Regions that are looked at in turn.
#[derive(Debug, Default)]
struct Turns {
    regions: BTreeSet<RegionId>,
    /// The last one that was looked at.
    last: RegionId,
    /// When the turn began.
    began: Instant,
}

impl Turns {
    /// The next ones, unless a turn has just ended.
    fn next(&mut self, batch_min: usize, now: Instant) -> Vec<RegionId> {
        if self.last == RegionId::default() {
            if now.since(self.began) < PAUSE {
                return Vec::new();
            }
            self.began = now;
        }
        let batch = batch_min.max(self.regions.len() / PARTS);
        next(self.regions.range(behind(self.last)).copied(), &mut self.last, batch)
    }
}

/// Where the patrol is.
#[derive(Debug, Default)]
pub(super) struct Patrol {
    /// Regions that changed, or whose order or rest ended, since the last round.
    news: BTreeSet<RegionId>,
    /// The last region visited in the pass through all regions.
    last: RegionId,
    /// Regions that are left of a pass through all.
    pass: usize,
    looked_at: Instant,
    busy_until: Instant,
    /// Regions with an unmet need.
    lacking: Turns,
    /// Regions that may be merged into a neighbour.
    small: Turns,
    ground: Option<Ground>,
    /// How far apart replicas can be on this ground, for each demand of the rules.
    reachable: Vec<OnceCell<u64>>,
}

/// The next of the ids behind `last`; from the first one on again when there are no more.
fn next(ids: impl Iterator<Item = RegionId>, last: &mut RegionId, batch: usize) -> Vec<RegionId> {
    let next: Vec<RegionId> = ids.take(batch).collect();
    let is_end = next.len() < batch;
    *last = next.last().copied().filter(|_| !is_end).unwrap_or_default();
    next
}

fn behind(last: RegionId) -> (Bound<RegionId>, Bound<RegionId>) {
    (Bound::Excluded(last), Bound::Unbounded)
}

impl Patrol {
    /// Keeps the patrol fast after a move: regions that waited for the move may be next.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.busy_until = now + BUSY;
    }

    /// These regions are examined in the next round.
    pub(super) fn note(&mut self, regions: impl IntoIterator<Item = RegionId>) {
        self.news.extend(regions);
    }

    pub(super) fn reachable(&self) -> &[OnceCell<u64>] {
        &self.reachable
    }

    /// The noted regions, and the next regions in turn; small ones only if they may merge.
    fn next(&mut self, regions: &RegionMap, may_merge: bool, now: Instant) -> BTreeSet<RegionId> {
        let is_due = now.since(self.looked_at) >= CALM_INTERVAL;
        let mut found = std::mem::take(&mut self.news);
        if is_due {
            self.looked_at = now;
        }
        if is_due || self.pass > 0 {
            let part = if self.pass > 0 { regions.len() / PARTS } else { 0 };
            let batch = BATCH_MIN.max(part);
            self.pass = self.pass.saturating_sub(batch);
            let ids = regions.ids(behind(self.last));
            found.extend(next(ids, &mut self.last, batch));
        }
        if is_due || now < self.busy_until {
            found.extend(self.lacking.next(BATCH_MIN, now));
            if may_merge {
                found.extend(self.small.next(SMALL_BATCH_MIN, now));
            }
        }
        found
    }

    /// Takes down how a region is. Returns whether to look at it now.
    fn sort(&mut self, id: RegionId, outlook: Outlook, may_merge: bool) -> bool {
        for (turns, of) in [(&mut self.lacking, Outlook::Lacks), (&mut self.small, Outlook::Small)]
        {
            match outlook == of {
                true => turns.regions.insert(id),
                false => turns.regions.remove(&id),
            };
        }
        outlook == Outlook::Lacks || may_merge && outlook == Outlook::Small
    }
}

impl Scheduling {
    /// The regions of the patrol's next stretch of which checkers may want something now.
    pub(super) fn unsettled(&mut self, facts: Facts<'_>, now: Instant) -> BTreeSet<RegionId> {
        let may_merge = Moves::new(self, facts, now).merges > 0;
        let regions = self.patrol.next(facts.regions, may_merge, now);
        if regions.is_empty() {
            return regions;
        }
        let view = View::new(self, facts, now);
        let outlook =
            |id| facts.regions.known(id).map_or(Outlook::Settled, |it| outlook(&view, it));
        let outlooks: Vec<_> = regions.into_iter().map(|id| (id, outlook(id))).collect();
        let asked = outlooks.into_iter().filter(|(id, how)| self.patrol.sort(*id, *how, may_merge));
        asked.map(|(id, _)| id).collect()
    }

    /// Sends the patrol out if something has changed that is common to all regions.
    pub(super) fn follow_ground(&mut self, facts: Facts<'_>, now: Instant) {
        let index = facts.regions.by_store();
        let stores = facts.cluster.records().iter();
        let stores = stores.map(|(id, store)| (*id, facts.fitness(store, now)));
        let ground = Ground {
            stores: stores.collect(),
            wanted: facts.cluster.replicas(),
            settings: facts.config.settings().clone(),
            rules: facts.rules.changes(),
        };
        if self.patrol.ground.as_ref() == Some(&ground) {
            return;
        }
        let view = View::new(self, facts, now);
        let demands = facts.rules.ranges().demands().iter().enumerate();
        let reachable = demands.map(|(at, demand)| match at < DEMANDS_COMPARED {
            true => OnceCell::from(view.isolation_for(demand)),
            false => OnceCell::new(),
        });
        let reachable: Vec<OnceCell<u64>> = reachable.collect();
        let before = self.patrol.ground.take().unwrap_or_default();
        for store in ground.lost().filter(|id| before.lost().all(|lost| lost != *id)) {
            self.patrol.news.extend(index.regions(store, 0));
        }
        let patrol = &mut self.patrol;
        let may_differ = reachable.len() > DEMANDS_COMPARED || reachable != patrol.reachable;
        if may_differ || !ground.is_like(&before) {
            patrol.pass = facts.regions.len();
        }
        (patrol.reachable, patrol.ground) = (reachable, Some(ground));
        patrol.hurry(now);
        self.hurry_turn();
    }
}
