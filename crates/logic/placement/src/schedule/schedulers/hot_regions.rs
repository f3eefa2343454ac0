//! Hot regions: no store does much more than others for clients.
//!
//! Where many regions share the load it is even once leaders and data are. This is about single
//! regions that have much to do. From a store that works more than the others the leader of such a
//! region moves to a follower's store; if that does not help, the replica moves itself. A region
//! that would only take the trouble with it stays: its leader's store splits it, and the parts
//! move.
//!
//! A move is made if the other store does clearly less afterwards than the one did before. So none
//! is taken back while the load stays what it is.
//!
//! The delay after a change of PD's leader is in `schedule/view.rs`.

use base::{RegionId, StoreId};

use super::leaders::is_well;
use crate::RegionInfo;
use crate::config::schedulers::BALANCE_HOT;
use crate::schedule::operator::Operator;
use crate::schedule::site::{Site, are_free};
use crate::schedule::stores::{Fitness, StoreView};
use crate::schedule::view::View;

/// Busy regions that are looked at for each store.
const TRIES: usize = 32;

/// Stores are even if they differ by less than this part of the mean.
const UNEVEN: f64 = 0.2;

/// A replica with less than this part of the mean of a store is not worth a move.
const WORTH: f64 = 0.04;

/// Work of a store that is no trouble: requests, keys and KiB in a second.
const LITTLE: f64 = 1_000.0;

/// The mean work of the stores that take part in balancing.
pub(in crate::schedule) fn mean(view: &View<'_>) -> f64 {
    let stores = || view.stores.values().filter(|store| takes_part(store));
    stores().map(|store| store.work as f64).sum::<f64>() / stores().count().max(1) as f64
}

fn takes_part(store: &StoreView) -> bool {
    store.steady && !store.evicted && !store.learns && store.fitness != Fitness::Lost
}

impl View<'_> {
    /// Whether a move for another reason would bring so much work that the one store would do more
    /// than the other did.
    pub(in crate::schedule) fn overheats(&self, from: StoreId, to: StoreId, work: u64) -> bool {
        if work == 0 {
            return false;
        }
        let (Some(from), Some(to)) = (self.stores.get(&from), self.stores.get(&to)) else {
            return false;
        };
        let is_much = work as f64 > WORTH * (from.work + to.work) as f64 / 2.0;
        is_much && from.work as f64 > LITTLE && to.work + work > from.work.saturating_sub(work)
    }
}

/// Moves what is busy away from stores that work more than others.
pub(in crate::schedule) fn balance(view: &View<'_>) -> Vec<(RegionId, Operator)> {
    let mut view = view.clone();
    let mut planned = Vec::new();
    while view.moves.hot > 0 {
        let Some((region, operator)) = next(&view) else { break };
        view.take(region, &operator, BALANCE_HOT);
        planned.push((region, operator));
    }
    planned
}

fn next(view: &View<'_>) -> Option<(RegionId, Operator)> {
    let mean = mean(view);
    let stores = view.stores.iter().filter(|(_, store)| takes_part(store));
    let mut order: Vec<(u64, StoreId)> = stores.map(|(id, store)| (store.work, *id)).collect();
    order.sort_unstable();
    let (lowest, _) = *order.first()?;
    let is_high = |work: u64| work as f64 > LITTLE && (work - lowest) as f64 > UNEVEN * mean;
    let high = || order.iter().rev().take_while(|(work, _)| is_high(*work));
    let find = |of: Search| {
        let tries = high().flat_map(|(_, from)| {
            let busy = view.regions.by_store().busy(*from).take(TRIES);
            busy.map(move |(work, id)| (*from, work, id))
        });
        let mut worth = tries.filter(|(_, work, _)| *work as f64 > WORTH * mean);
        worth.find_map(|(from, _, id)| of(view, &order, from, id))
    };
    find(leader).or_else(|| find(replica))
}

/// Describes a store's excess load for users; `None` if the store has no excess.
pub(in crate::schedule) fn excess(view: &View<'_>, id: StoreId) -> Option<String> {
    let mean = mean(view);
    let work = view.stores.get(&id)?.work as f64;
    if work < LITTLE || work < mean * (1.0 + UNEVEN) {
        return None;
    }
    let busiest = view.regions.by_store().busy(id).next();
    let region = busiest
        .filter(|(work, _)| *work as f64 > WORTH * mean)
        .map(|(work, region)| format!("; region {region} alone has {work}"));
    let region = region.unwrap_or_default();
    Some(format!(
        "it has more to do than others: {work:.0} requests, keys and KiB a second, on average \
         stores have {mean:.0}{region}"
    ))
}

/// Finds a better store for the region.
type Search = fn(&View<'_>, &[(u64, StoreId)], StoreId, RegionId) -> Option<(RegionId, Operator)>;

/// Whether the other store does clearly less with so much more than the one does now: then the move
/// back would not help.
fn helps(view: &View<'_>, from: StoreId, to: StoreId, work: u64) -> bool {
    let from = view.stores[&from].work;
    let to = view.stores[&to].work;
    to + work + work / 4 <= from
}

fn movable<'v>(view: &'v View<'_>, id: RegionId) -> Option<&'v RegionInfo> {
    view.movable(id).filter(|region| !view.is_pinned(region))
}

/// To the followers' stores, the one that does least first.
fn leader(
    view: &View<'_>,
    order: &[(u64, StoreId)],
    from: StoreId,
    id: RegionId,
) -> Option<(RegionId, Operator)> {
    let region = movable(view, id).filter(|region| region.leader_store() == Some(from))?;
    view.stores.get(&from).filter(|store| !store.settings.is_granted)?;
    let site = Site::of(view, region);
    let follows = |to: &StoreId| {
        let mut peers = region.meta.peers.iter();
        peers.any(|peer| peer.store_id == to.0 && is_well(region, peer)) && site.may_lead(*to)
    };
    let helps = |to: &StoreId| helps(view, from, *to, region.load.leading());
    let mut stores = order.iter().map(|(_, to)| *to).take_while(helps);
    let to = stores.find(follows)?;
    Some((id, Operator::TransferLeader(to)))
}

/// To any store that takes a replica.
fn replica(
    view: &View<'_>,
    order: &[(u64, StoreId)],
    from: StoreId,
    id: RegionId,
) -> Option<(RegionId, Operator)> {
    let region = movable(view, id)?;
    let site = Site::of(view, region);
    let helps = |to: &StoreId| helps(view, from, *to, region.work_on(from));
    let mut stores = order.iter().map(|(_, to)| *to).take_while(helps);
    let to = stores.find(|to| are_free(view, from, *to) && site.may_move(from, *to))?;
    Some((id, site.transfer(from, to)))
}
