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
use std::time::Duration;

use base::{Instant, RegionId};

use crate::Placement;
use crate::rounds::Ground;
use crate::schedule::{Outlook, outlook};

/// With many stores reports are gathered for so long for each of them: a look begins with all.
const GATHER: Duration = Duration::from_micros(100);
/// With fewer there is a look after each report.
const MANY_STORES: usize = 100;

/// The isolation of so many demands is found at once, to see whether a new ground changes it. With
/// more demands each new ground begins a round through all regions.
const DEMANDS_COMPARED: usize = 32;

impl Placement {
    /// Whether enough time has passed for another look.
    pub(crate) fn may_look(&mut self, now: Instant) -> bool {
        let stores = self.cluster.stores.len();
        let pause = GATHER.saturating_mul(u32::try_from(stores).unwrap_or(u32::MAX));
        let may = stores < MANY_STORES || now.since(self.operators.last_look) >= pause;
        if may {
            self.operators.last_look = now;
        }
        may
    }

    /// Those of the regions of which schedulers may want something now. The others are looked at
    /// when something has changed.
    pub(crate) fn unsettled(
        &mut self,
        mut regions: BTreeSet<RegionId>,
        may_merge: bool,
        now: Instant,
    ) -> BTreeSet<RegionId> {
        if regions.is_empty() {
            return regions;
        }
        let view = self.view(now);
        let outlook = |id: &RegionId| {
            let region = self.known_region(*id);
            (*id, region.map_or(Outlook::Settled, |region| outlook(&view, region)))
        };
        let outlooks: Vec<(RegionId, Outlook)> = regions.iter().map(outlook).collect();
        regions.clear();
        let patrol = &mut self.operators.patrol;
        let asked = outlooks.into_iter().filter(|(id, how)| patrol.sort(*id, *how, may_merge));
        regions.extend(asked.map(|(id, _)| id));
        regions
    }

    /// Looks at what is common to all regions.
    pub(crate) fn look_around(&mut self, now: Instant) {
        let index = self.regions.by_store();
        let stores = self.cluster.stores.iter();
        let stores =
            stores.map(|(id, store)| (*id, self.fitness(store, index.load(*id).regions, now)));
        let ground = Ground {
            stores: stores.collect(),
            wanted: self.wanted_copies(),
            settings: self.settings().clone(),
            rules: self.rules.changes,
        };
        if self.operators.patrol.ground.as_ref() == Some(&ground) {
            return;
        }
        let view = self.view(now);
        let demands = self.rules.ranges.demands().iter().enumerate();
        let reachable = demands.map(|(at, demand)| match at < DEMANDS_COMPARED {
            true => OnceCell::from(view.isolation_for(demand)),
            false => OnceCell::new(),
        });
        let reachable: Vec<OnceCell<u64>> = reachable.collect();
        let before = self.operators.patrol.ground.take().unwrap_or_default();
        for store in ground.lost().filter(|id| before.lost().all(|lost| lost != *id)) {
            self.operators.news.extend(index.regions(store, 0));
        }
        let patrol = &mut self.operators.patrol;
        let may_differ = reachable.len() > DEMANDS_COMPARED || reachable != patrol.reachable;
        if may_differ || !ground.is_like(&before) {
            patrol.round = self.regions.len();
        }
        (patrol.reachable, patrol.ground) = (reachable, Some(ground));
        patrol.hurry(now);
        self.operators.hurry_turn();
    }
}
