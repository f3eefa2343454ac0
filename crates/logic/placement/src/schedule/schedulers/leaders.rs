//! Leaders: each store leads its share of the regions, and a store that is to lead nothing gives
//! its leaders away.
//!
//! The eviction of leaders from a restarted store ends in `schedule/round.rs`.

use std::collections::BTreeSet;

use base::{RegionId, StoreId};
use proto::metapb;

use crate::RegionInfo;
use crate::config::schedulers::BALANCE_LEADER;
use crate::schedule::level::Levels;
use crate::schedule::operator::Operator;
use crate::schedule::recent::Rest;
use crate::schedule::site::Site;
use crate::schedule::stores::{Fitness, StoreView};
use crate::schedule::view::View;

/// Regions that are looked at for each store.
const TRIES: usize = 64;
/// ... and of those, so many that are busy.
const BUSY_TRIES: usize = 16;
/// Regions among which those are found that a store has and does not lead, for all stores.
const LOOKS: usize = 2_048;

/// The leader counts of the stores, relative to their weights. A store that is granted all its
/// leaders takes no part in balancing.
pub(in crate::schedule) fn levels(view: &View<'_>) -> Levels {
    let stores = view.stores.iter().filter(|(_, it)| takes_part(it) && !it.settings.is_granted);
    Levels::new(stores.map(|(id, store)| (*id, store.leaders as f64, store.settings.leader_weight)))
}

fn takes_part(store: &StoreView) -> bool {
    store.steady && !store.evicted && !store.learns && store.fitness != Fitness::Lost
}

/// Moves leaders from stores that lead more than their share.
pub(in crate::schedule) fn balance(view: &View<'_>) -> Vec<(RegionId, Operator)> {
    let mut levels = levels(view);
    let mut view = view.clone();
    let mut planned = Vec::new();
    while view.moves.leaders > 0 {
        let Some((region, from, to)) = next(&view, &levels) else { break };
        assert!(from != to, "region {region} is led there");
        levels.shift(from, to, 1.0);
        let operator = Operator::TransferLeader(to);
        view.take(region, &operator, BALANCE_LEADER);
        planned.push((region, operator));
    }
    planned
}

/// A move from a store that leads much to one that leads little.
type Move = (RegionId, StoreId, StoreId);

/// Busy regions first: that evens out the load, too. Then straight to the lowest stores; and where
/// these follow in no region that the highest lead, by way of others.
fn next(view: &View<'_>, levels: &Levels) -> Option<Move> {
    let index = view.regions.by_store();
    let leads = |id: RegionId, from| {
        view.regions.get(id).is_some_and(|region| region.leader_store() == Some(from))
    };
    let busy = |from: StoreId| {
        let busy = index.busy(from).map(|(_, id)| id).take(BUSY_TRIES);
        busy.filter(move |id| leads(*id, from))
    };
    let led = |from: StoreId| index.led(from, view.first(from)).take(TRIES);
    push(view, levels, busy).or_else(|| pull(view, levels)).or_else(|| push(view, levels, led))
}

/// From the highest stores away, of the regions that are named for each.
fn push<I: Iterator<Item = RegionId>>(
    view: &View<'_>,
    levels: &Levels,
    regions: impl Fn(StoreId) -> I,
) -> Option<Move> {
    let order = levels.high_first();
    let lowest = *order.last()?;
    for from in order.iter().take_while(|from| levels.are_uneven(**from, lowest)) {
        for id in regions(*from) {
            let fits = |to: StoreId| levels.allow(*from, to, 1.0) && may_go(view, id, *from, to);
            if let Some(to) = heir(view, id, fits, levels) {
                return Some((id, *from, to));
            }
        }
    }
    None
}

/// To the lowest stores, which may be followers of few regions. The highest store gives: a store
/// that gave more than its surplus would have to be filled again.
fn pull(view: &View<'_>, levels: &Levels) -> Option<Move> {
    let order = levels.high_first();
    let highest = *order.first()?;
    let mut looks = 0;
    let leader = |id| view.regions.get(id).and_then(|region| region.leader_store());
    for to in order.iter().rev().take_while(|to| levels.are_uneven(highest, **to)) {
        let regions = view.regions.by_store().followed(*to, view.first(*to)).take(LOOKS - looks);
        let found = regions.filter_map(|id| {
            looks += 1;
            Some((id, leader(id).filter(|from| levels.allow(*from, *to, 1.0))?))
        });
        let mut found: Vec<(RegionId, StoreId)> = found.take(TRIES).collect();
        found.sort_by(|(_, a), (_, b)| levels.compare(*b, *a));
        for (id, from) in found {
            let fits = |heir: StoreId| heir == *to && may_go(view, id, from, heir);
            if heir(view, id, fits, levels).is_some() {
                return Some((id, from, *to));
            }
        }
    }
    None
}

/// Whether the region's leader may move for balance's sake.
fn may_go(view: &View<'_>, id: RegionId, from: StoreId, to: StoreId) -> bool {
    let Some(region) = view.regions.get(id) else { return false };
    let is_free = !view.recent.resting.contains_key(&id) && !view.is_pinned(region);
    let is_sound = view.cluster.damage_in(region).is_none();
    is_free && is_sound && !view.overheats(from, to, region.load.leading())
}

/// The store of the lowest level that may lead the region next, if nothing is being done to that.
fn heir(
    view: &View<'_>,
    id: RegionId,
    fits: impl Fn(StoreId) -> bool,
    levels: &Levels,
) -> Option<StoreId> {
    let region = view.regions.known(id)?;
    if view.busy.contains(&id) || region.peers().iter().any(|peer| peer.role.is_joint()) {
        return None;
    }
    let heirs = region.meta.peers.iter().filter(|peer| is_well(region, peer));
    let heirs = heirs.map(|peer| StoreId(peer.store_id));
    let heirs = heirs.filter(|to| view.stores.get(to).is_some_and(takes_part) && fits(*to));
    let heirs: Vec<StoreId> = heirs.filter(|to| !view.cluster.is_damaged(id, *to)).collect();
    if heirs.is_empty() {
        return None;
    }
    let site = Site::of(view, region);
    heirs.into_iter().filter(|to| site.may_lead(*to)).min_by(|a, b| levels.compare(*a, *b))
}

/// Whether the follower could lead at once.
pub(in crate::schedule) fn is_well(region: &RegionInfo, peer: &metapb::Peer) -> bool {
    let is_behind = region.pending_peers.iter().any(|other| other.id == peer.id);
    let mut silent = region.down_peers.iter().filter_map(|down| down.peer.as_ref());
    let leads = region.leader.as_ref().is_some_and(|leader| leader.id == peer.id);
    let votes = peer.role() == metapb::PeerRole::Voter;
    votes && !leads && !is_behind && !silent.any(|other| other.id == peer.id)
}

/// Moves all leaders from the stores that shall have none; the placement driver itself comes last.
pub(in crate::schedule) fn evict(view: &View<'_>) -> Vec<(RegionId, Operator)> {
    let mut levels = levels(view);
    let mut planned = Vec::new();
    let evicted = view.stores.iter().filter(|(_, store)| store.evicted).map(|(id, _)| *id);
    for from in evicted {
        let led = view.regions.by_store().led(from, 0);
        for id in led {
            if planned.len() >= view.moves.leaders {
                return planned;
            }
            // Eviction overrides the rest after a manual operator: the store is about to stop.
            let has_failed = matches!(view.recent.resting.get(&id), Some(Rest::Failed(_)));
            let fits = |to: StoreId| to != from && !has_failed;
            let Some(to) = heir(view, id, fits, &levels) else { continue };
            levels.shift(from, to, 1.0);
            planned.push((id, Operator::TransferLeader(to)));
        }
        let is_here = view.regions.system().and_then(RegionInfo::leader_store) == Some(from);
        if planned.is_empty() && is_here {
            let to = heir(view, RegionId::SYSTEM, |to| to != from, &levels);
            planned.extend(to.map(|to| (RegionId::SYSTEM, Operator::TransferLeader(to))));
        }
    }
    planned
}

/// Moves leaders to the stores that are granted them, from stores that are not.
pub(in crate::schedule) fn grant(view: &View<'_>) -> Vec<(RegionId, Operator)> {
    let levels = levels(view);
    let is_granted = |id: &StoreId| view.stores.get(id).is_some_and(|it| it.settings.is_granted);
    let is_free = |id: &RegionId| {
        let region = view.regions.get(*id).filter(|_| !view.recent.resting.contains_key(id));
        region.is_some_and(|it| !view.is_pinned(it) && !it.leader_store().iter().any(is_granted))
    };
    let granted = view.stores.keys().filter(|id| is_granted(id));
    let followed =
        |to: &StoreId| view.regions.by_store().followed(*to, view.first(*to)).take(LOOKS);
    let regions: BTreeSet<RegionId> = granted.flat_map(followed).filter(is_free).collect();
    let planned = regions.into_iter().filter_map(|region| {
        let to = heir(view, region, |to| is_granted(&to), &levels)?;
        Some((region, Operator::TransferLeader(to)))
    });
    planned.take(view.moves.leaders).collect()
}

/// Moves the placement driver to the member with the highest priority.
pub(in crate::schedule) fn prefer(view: &View<'_>) -> Vec<(RegionId, Operator)> {
    let id = RegionId::SYSTEM;
    let priority = |store: &StoreId| {
        view.stores.get(store).map_or(0.0, |store| store.settings.driver_priority)
    };
    let is_free = !view.busy.contains(&id) && !view.recent.resting.contains_key(&id);
    let Some(region) = view.regions.system().filter(|_| is_free) else { return Vec::new() };
    let heirs = region.meta.peers.iter().filter(|peer| is_well(region, peer));
    let heirs = heirs.map(|peer| StoreId(peer.store_id));
    let heirs = heirs.filter(|to| view.stores.get(to).is_some_and(takes_part));
    let heirs = heirs.filter(|to| !view.cluster.is_damaged(id, *to));
    let best = heirs.max_by(|a, b| priority(a).total_cmp(&priority(b)));
    let now = region.leader_store().map_or(f64::INFINITY, |store| priority(&store));
    let to = best.filter(|to| priority(to) > now);
    to.map(|to| (id, Operator::TransferLeader(to))).into_iter().collect()
}
