//! Space: each store holds its share of the data.
//!
//! Stores are compared by the fraction of their room that regions fill. The room is the regions'
//! current size plus the free space: large disks get more data, and foreign files make a disk
//! smaller. The room does not change while a removed replica still waits for compaction.
//!
//! Stores that have a label of their own are evened among themselves.

use std::collections::BTreeSet;

use base::{RegionId, StoreId};

use super::level::Levels;
use super::site::Site;
use super::view::{ADDS_PER_STORE_MAX, Fitness, StoreView, View};
use super::wish::{Act, BALANCE_REGION, Wish};
use crate::RegionInfo;

/// Regions that are looked at for each store.
const TRIES: usize = 64;
/// Maximum number of regions led by the store that are tried after its followed regions.
const LED_TRIES: usize = 16;
/// Stores that give and take, of each so many are looked at: the others have their turn later.
const STORES: usize = 64;

/// The data of the stores, relative to their room. `exclusive` selects the stores with an exclusive
/// label, or else the stores without.
pub(crate) fn levels(view: &View<'_>, exclusive: bool) -> Levels {
    let is_one = |store: &StoreView| takes_part(store) && store.exclusive == exclusive;
    let stores = || view.stores.iter().filter(|(_, store)| is_one(store));
    let unit = piece(view);
    let weight = |store: &StoreView| store.room as f64 * store.settings.region_weight;
    Levels::new(stores().map(|(id, store)| (*id, store.bytes as f64 / unit, weight(store))))
}

/// Bytes of a copy on average.
pub(crate) fn piece(view: &View<'_>) -> f64 {
    let stores = view.stores.values().filter(|store| takes_part(store));
    let sum = |(copies, bytes): (u64, u64), store: &StoreView| {
        (copies + store.copies, bytes + store.bytes)
    };
    let (copies, bytes) = stores.fold((0, 0), sum);
    (bytes as f64 / copies.max(1) as f64).max(1.0)
}

fn takes_part(store: &StoreView) -> bool {
    store.steady && store.fitness != Fitness::Lost
}

/// Moves copies from stores that hold more than their share.
pub(crate) fn balance(view: &View<'_>) -> Vec<Wish> {
    let mut view = view.clone();
    let mut wishes = Vec::new();
    let kinds: BTreeSet<bool> = view.stores.values().map(|store| store.exclusive).collect();
    for exclusive in kinds {
        wishes.extend(balance_among(&mut view, exclusive));
    }
    wishes
}

fn balance_among(view: &mut View<'_>, exclusive: bool) -> Vec<Wish> {
    let unit = piece(view);
    let mut levels = levels(view, exclusive);
    let mut wishes = Vec::new();
    while view.moves.regions > 0 {
        let Some((region, from, to)) = next(view, &levels, unit) else { break };
        let info = view.regions.get(region).expect("it was just chosen");
        levels.shift(from, to, view.size(info) as f64 / unit);
        let wish = Wish { region, act: Act::Goal(Site::of(view, info).transfer(from, to)) };
        view.take(&wish, BALANCE_REGION);
        wishes.push(wish);
    }
    wishes
}

fn next(view: &View<'_>, levels: &Levels, unit: f64) -> Option<(RegionId, StoreId, StoreId)> {
    let order = levels.high_first();
    let lowest = *order.last()?;
    let gives = |from: &StoreId| view.stores.get(from).is_some_and(|store| store.may_remove);
    let takes = |to: &StoreId| {
        let store = &view.stores[to];
        store.fitness == Fitness::Takes && store.may_add && store.adding < ADDS_PER_STORE_MAX
    };
    let targets: Vec<StoreId> = order.iter().rev().copied().filter(takes).take(STORES).collect();
    let sources = order.iter().take_while(|from| levels.are_uneven(**from, lowest));
    for from in sources.filter(|from| gives(from) && !targets.is_empty()).take(STORES) {
        let mut second_best: Option<((bool, bool), _)> = None;
        let index = view.regions.by_store();
        let first = view.first(*from);
        let led = index.led(*from, first).take(LED_TRIES);
        for id in index.followed(*from, first).take(TRIES).chain(led) {
            let worth = |region: &&RegionInfo| view.is_worth_moving(region);
            let Some(region) = view.movable(id).filter(worth) else { continue };
            if view.is_pinned(region) {
                continue;
            }
            let site = Site::of(view, region);
            let amount = view.size(region) as f64 / unit;
            // It moves to a better place first, and perhaps to that one.
            let moves_anyway = view.settings.location_replacement && view.moves.places > 0;
            if moves_anyway && site.isolation() < view.reachable(region) {
                continue;
            }
            let work = region.work_on(*from);
            let fits =
                |to: &StoreId| !view.overheats(*from, *to, work) && site.may_move(*from, *to);
            let lower = targets.iter().take_while(|to| levels.allow(*from, **to, amount));
            let Some(to) = lower.copied().find(|to| fits(to)) else { continue };
            // One that moved lately would move in vain then. If it leads, its leader moves, too.
            let faults = (view.moved.contains_key(&id), region.leader_store() == Some(*from));
            if faults == (false, false) {
                return Some((id, *from, to));
            }
            if second_best.is_none_or(|(least, _)| faults < least) {
                second_best = Some((faults, (id, *from, to)));
            }
        }
        if let Some((_, found)) = second_best {
            return Some(found);
        }
    }
    None
}
