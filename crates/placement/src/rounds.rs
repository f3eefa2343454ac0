//! Rounds through the regions: where they are, and which regions are next.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use base::{Instant, RegionId, StoreId};

use crate::schedule::Outlook;
use crate::schedule::view::Fitness;
use crate::{RegionMap, Settings};

/// Regions of one look at least.
const BATCH_MIN: usize = 1_024;

/// Small ones of one look at least: few merges may begin at once.
const SMALL_BATCH_MIN: usize = 256;

/// A look takes in one region in so many.
const PARTS: usize = 600;

/// So long after something moved regions that lack something are looked at in turn.
const BUSY: Duration = Duration::from_secs(60);

/// The same region is not looked at again in turn so soon.
const PAUSE: Duration = Duration::from_millis(250);

/// When nothing has changed there is a look so often.
const CALM_INTERVAL: Duration = Duration::from_secs(1);

/// The cluster-wide state on which the needs of all regions depend.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Ground {
    pub(crate) stores: Vec<(StoreId, Fitness)>,
    pub(crate) wanted: usize,
    pub(crate) settings: Settings,
    /// Counts the changes of rules, labels and places.
    pub(crate) rules: u64,
}

impl Ground {
    pub(crate) fn lost(&self) -> impl Iterator<Item = StoreId> {
        let lost = self.stores.iter().filter(|(_, fitness)| *fitness == Fitness::Lost);
        lost.map(|(id, _)| *id)
    }

    /// Whether at most some stores take copies or not that did otherwise before, or are lost.
    pub(crate) fn is_like(&self, before: &Ground) -> bool {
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
pub(crate) struct Patrol {
    /// The last region visited in the round through all regions.
    last: RegionId,
    /// Regions that are left of a round through all.
    pub(crate) round: usize,
    pub(crate) looked_at: Instant,
    pub(crate) busy_until: Instant,
    /// Regions with an unmet need.
    lacking: Turns,
    /// Regions that may be merged into a neighbour.
    small: Turns,
    pub(crate) ground: Option<Ground>,
    /// How far apart copies can be on this ground, for each demand of the rules.
    pub(crate) reachable: Vec<OnceCell<u64>>,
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
    pub(crate) fn hurry(&mut self, now: Instant) {
        self.busy_until = now + BUSY;
    }

    /// The next regions in turn; small ones only if they may merge.
    pub(crate) fn next(
        &mut self,
        regions: &RegionMap,
        may_merge: bool,
        now: Instant,
    ) -> BTreeSet<RegionId> {
        let is_due = now.since(self.looked_at) >= CALM_INTERVAL;
        let mut found = BTreeSet::new();
        if is_due {
            self.looked_at = now;
        }
        if is_due || self.round > 0 {
            let part = if self.round > 0 { regions.len() / PARTS } else { 0 };
            let batch = BATCH_MIN.max(part);
            self.round = self.round.saturating_sub(batch);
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
    pub(crate) fn sort(&mut self, id: RegionId, outlook: Outlook, may_merge: bool) -> bool {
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
