//! Groups of regions that were scattered lately.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Instant, StoreId};

use crate::schedule::level;
use crate::schedule::site::{Copy, Site};
use crate::schedule::view::{Fitness, View};

/// A scattered group is forgotten after this time.
const MEMORY: Duration = Duration::from_secs(180);

/// Groups that are remembered.
const GROUPS_MAX: usize = 1_024;

/// A group's counts of replicas and leaders on each store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    pub(crate) used_at: Instant,
    pub(crate) copies: BTreeMap<StoreId, u64>,
    pub(crate) leaders: BTreeMap<StoreId, u64>,
}

/// The groups of regions that were scattered lately.
#[derive(Debug, Default)]
pub(crate) struct Scattered(pub(crate) BTreeMap<String, Group>);

impl Scattered {
    /// Takes a group out, to be put back.
    pub(crate) fn take(&mut self, name: &str, now: Instant) -> Group {
        self.0.retain(|_, group| now.since(group.used_at) < MEMORY);
        if self.0.len() >= GROUPS_MAX {
            self.0.pop_first();
        }
        Group { used_at: now, ..self.0.remove(name).unwrap_or_default() }
    }
}

fn count(of: &BTreeMap<StoreId, u64>, store: StoreId) -> u64 {
    of.get(&store).copied().unwrap_or(0)
}

impl Group {
    /// Where the copies of a region go: from stores that have many of the group to those that have
    /// few.
    pub(crate) fn places(&self, view: &View<'_>, site: &Site<'_>) -> Vec<Copy> {
        let mut copies = site.copies.clone();
        for at in 0..copies.len() {
            let from = copies[at].store;
            let takes = view.stores.iter().filter(|(_, store)| store.fitness == Fitness::Takes);
            let fewer = takes.filter(|(to, store)| {
                let leads = !copies[at].votes || !store.evicted;
                leads && count(&self.copies, **to) < count(&self.copies, from)
            });
            let fits = fewer.filter(|(to, _)| {
                site.swapped(&copies, from, **to).is_some_and(|then| then >= site.now())
            });
            let least =
                fits.min_by_key(|(to, _)| (count(&self.copies, **to), level::fullness(view, **to)));
            if let Some((to, _)) = least {
                copies[at].store = *to;
            }
        }
        copies
    }

    /// Takes down where a region will be. Returns the store that will lead it.
    pub(crate) fn add(
        &mut self,
        view: &View<'_>,
        site: &Site<'_>,
        copies: &[Copy],
    ) -> Option<StoreId> {
        for copy in copies {
            *self.copies.entry(copy.store).or_default() += 1;
        }
        let may_lead = |copy: &&Copy| {
            let is_here = site.copies.iter().any(|now| now.store == copy.store);
            let store = view.stores.get(&copy.store);
            let is_fit = store.is_some_and(|store| store.up && !store.evicted);
            copy.votes && is_fit && (!is_here || site.may_lead(copy.store))
        };
        let voters = copies.iter().filter(may_lead).map(|copy| copy.store);
        let leader = voters.min_by_key(|store| (count(&self.leaders, *store), *store))?;
        *self.leaders.entry(leader).or_default() += 1;
        Some(leader)
    }
}
