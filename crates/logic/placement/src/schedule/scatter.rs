//! Scattering regions over stores.
//!
//! New tables are split in advance, and data that are about to be imported too: their regions lie
//! where the first of them was, still empty, and all at once have much to do. Clients that know ask
//! for them to be scattered, in groups. Of each group every store gets as many replicas, and leads
//! as many, as the others.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Instant, RegionId, StoreId};

use super::operator::Operator;
use super::site::{Replica, Site};
use super::stores::Fitness;
use super::view::View;
use super::{Facts, Scheduling, level};
use crate::config::schedulers::SCATTER;

/// Operators that may run at once beside a scatter. Each round of the schedulers passes over them.
const RUNNING_MAX: usize = 10_000;

/// A scattered group is forgotten after this time.
const MEMORY: Duration = Duration::from_secs(180);

/// Groups that are remembered.
const GROUPS_MAX: usize = 1_024;

/// A group's counts of replicas and leaders on each store.
#[derive(Clone, Debug, Default)]
struct Group {
    used_at: Instant,
    replicas: BTreeMap<StoreId, u64>,
    leaders: BTreeMap<StoreId, u64>,
}

/// The groups of regions that were scattered lately.
#[derive(Debug, Default)]
pub(super) struct Scattered(BTreeMap<String, Group>);

impl Scattered {
    /// Takes a group out, to be put back.
    fn take(&mut self, name: &str, now: Instant) -> Group {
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
    /// Where the replicas of a region go: from stores that have many of the group to those that
    /// have few.
    fn places(&self, view: &View<'_>, site: &Site<'_>) -> Vec<Replica> {
        let mut replicas = site.replicas.clone();
        for at in 0..replicas.len() {
            let from = replicas[at].store;
            let takes = view.stores.iter().filter(|(_, store)| store.fitness == Fitness::Takes);
            let fewer = takes.filter(|(to, store)| {
                let leads = !replicas[at].votes || !store.evicted;
                leads && count(&self.replicas, **to) < count(&self.replicas, from)
            });
            let fits = fewer.filter(|(to, _)| {
                site.swapped(&replicas, from, **to).is_some_and(|then| then >= site.now())
            });
            let least = fits
                .min_by_key(|(to, _)| (count(&self.replicas, **to), level::fullness(view, **to)));
            if let Some((to, _)) = least {
                replicas[at].store = *to;
            }
        }
        replicas
    }

    /// Takes down where a region will be. Returns the store that will lead it.
    fn add(&mut self, view: &View<'_>, site: &Site<'_>, replicas: &[Replica]) -> Option<StoreId> {
        for replica in replicas {
            *self.replicas.entry(replica.store).or_default() += 1;
        }
        let may_lead = |replica: &&Replica| {
            let is_here = site.replicas.iter().any(|now| now.store == replica.store);
            let store = view.stores.get(&replica.store);
            let is_fit = store.is_some_and(|store| store.up && !store.evicted);
            replica.votes && is_fit && (!is_here || site.may_lead(replica.store))
        };
        let voters = replicas.iter().filter(may_lead).map(|replica| replica.store);
        let leader = voters.min_by_key(|store| (count(&self.leaders, *store), *store))?;
        *self.leaders.entry(leader).or_default() += 1;
        Some(leader)
    }
}

impl Scheduling {
    /// Spreads regions over the stores, evenly within the group. Returns those that cannot move
    /// now, and why.
    pub(crate) fn scatter(
        &mut self,
        facts: Facts<'_>,
        regions: &[RegionId],
        group: &str,
        now: Instant,
    ) -> Vec<(RegionId, String)> {
        let mut of_group = self.scattered.take(group, now);
        let mut begun = Vec::new();
        let mut failed = Vec::new();
        let mut view = View::new(self, facts, now);
        let room = RUNNING_MAX.saturating_sub(self.controller.running().len());
        for id in regions {
            if begun.len() >= room {
                failed.push((*id, format!("{RUNNING_MAX} operators are running already")));
                continue;
            }
            match scattered(&view, &mut of_group, *id) {
                Ok(Some(operator)) => {
                    view.take(*id, &operator, SCATTER);
                    begun.push((*id, operator));
                }
                Ok(None) => {}
                Err(why) => failed.push((*id, why)),
            }
        }
        assert!(begun.len() + failed.len() <= regions.len(), "one operator each");
        self.scattered.0.insert(group.to_owned(), of_group);
        for (id, operator) in begun {
            let region = facts.regions.get(id).expect("found above");
            self.begin(facts.config, region, operator, SCATTER, now);
        }
        failed
    }
}

/// Where a region goes; `None`: it is well where it is. Fails, and says why, if it cannot move.
fn scattered(view: &View<'_>, group: &mut Group, id: RegionId) -> Result<Option<Operator>, String> {
    let region = view.regions.get(id).ok_or_else(|| format!("region {id} is not known"))?;
    let live = view.cluster.stores().filter(|store| !store.is_tombstone()).count();
    if live <= view.wanted && region.meta.peers.len() <= live {
        // It is on all stores, or about to be.
        return Ok(None);
    }
    if view.busy.contains(&id) {
        return Err(format!("region {id} is on its way already"));
    }
    if view.movable(id).is_none() {
        return Err(format!("region {id} is not fully replicated"));
    }
    let site = Site::of(view, region);
    let learns = site.replicas.iter().any(|replica| !replica.votes);
    // The replicas of TiFlash and the like stay, and so do those beside them.
    let replicas = if learns { site.replicas.clone() } else { group.places(view, &site) };
    let leader = group.add(view, &site, &replicas);
    let now = region.leader_store();
    let leads = leader.or(region.leader_store());
    let Some(leader) = leads else { return Err(format!("region {id} has no leader")) };
    if replicas == site.replicas {
        return Ok((now != Some(leader)).then_some(Operator::TransferLeader(leader)));
    }
    Ok(Some(Operator::Scatter(replicas.iter().map(|replica| replica.store).collect(), leader)))
}
