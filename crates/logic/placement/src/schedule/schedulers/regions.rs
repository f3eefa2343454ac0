//! The balance of regions: each store holds its share of the data.
//!
//! Stores are compared by the fraction of their room that regions fill. The room is the regions'
//! current size plus the free space: large disks get more data, and foreign files make a disk
//! smaller. The room does not change while a removed replica still waits for compaction.
//!
//! Oversized regions move first, and once: one such move does the work of a hundred others.
//!
//! Stores that have a label of their own are evened among themselves.
//!
//! The free space that a store needs to get replicas is in `schedule/stores.rs`.

use std::collections::BTreeSet;

use base::{RegionId, StoreId};

use crate::RegionInfo;
use crate::config::schedulers::BALANCE_REGION;
use crate::schedule::level::Levels;
use crate::schedule::operator::Operator;
use crate::schedule::site::Site;
use crate::schedule::stores::{ADDS_PER_STORE_MAX, Fitness, StoreView};
use crate::schedule::view::View;

/// Regions that are looked at for each store.
const TRIES: usize = 64;
/// Maximum number of regions led by the store that are tried after its followed regions.
const LED_TRIES: usize = 16;
/// Stores that give and take, of each so many are looked at: the others have their turn later.
const STORES: usize = 64;

/// The data of the stores, relative to their room. `exclusive` selects the stores with an exclusive
/// label, or else the stores without.
pub(in crate::schedule) fn levels(view: &View<'_>, exclusive: bool) -> Levels {
    let is_one = |store: &StoreView| takes_part(store) && store.exclusive == exclusive;
    let stores = || view.stores.iter().filter(|(_, store)| is_one(store));
    let unit = piece(view);
    let weight = |store: &StoreView| store.room as f64 * store.settings.region_weight;
    let levels = stores().map(|(id, store)| (*id, store.bytes as f64 / unit, weight(store)));
    let levels = Levels::new(levels);
    if view.is_balancing { levels.ongoing() } else { levels }
}

/// Bytes of a replica on average.
pub(in crate::schedule) fn piece(view: &View<'_>) -> f64 {
    let stores = view.stores.values().filter(|store| takes_part(store));
    let sum = |(replicas, bytes): (u64, u64), store: &StoreView| {
        (replicas + store.replicas, bytes + store.bytes)
    };
    let (replicas, bytes) = stores.fold((0, 0), sum);
    (bytes as f64 / replicas.max(1) as f64).max(1.0)
}

fn takes_part(store: &StoreView) -> bool {
    store.steady && store.fitness != Fitness::Lost
}

/// Moves replicas from stores that hold more than their share.
pub(in crate::schedule) fn balance(view: &View<'_>) -> Vec<(RegionId, Operator)> {
    let mut view = view.clone();
    let mut planned = Vec::new();
    let kinds: BTreeSet<bool> = view.stores.values().map(|store| store.exclusive).collect();
    for exclusive in kinds {
        planned.extend(balance_among(&mut view, exclusive));
    }
    planned
}

fn balance_among(view: &mut View<'_>, exclusive: bool) -> Vec<(RegionId, Operator)> {
    let unit = piece(view);
    let mut levels = levels(view, exclusive);
    let mut planned = Vec::new();
    while view.moves.regions > 0 {
        let Some((region, from, to)) = next(view, &levels, unit) else { break };
        let info = view.regions.get(region).expect("it was just chosen");
        levels.shift(from, to, view.size(info) as f64 / unit);
        let operator = Site::of(view, info).transfer(from, to);
        view.take(region, &operator, BALANCE_REGION);
        planned.push((region, operator));
    }
    planned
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
        let search = Search { view, levels, unit, from: *from, targets: &targets };
        if let Some((id, to)) = search.oversized().or_else(|| search.ordinary()) {
            return Some((id, *from, to));
        }
    }
    None
}

/// The search for a replica that may leave one store.
struct Search<'a> {
    view: &'a View<'a>,
    levels: &'a Levels,
    /// Bytes of an average replica.
    unit: f64,
    from: StoreId,
    /// The stores that take a replica now, the lowest first.
    targets: &'a [StoreId],
}

/// Whether the levels allow a move of an amount from the first store to the second.
type Allows = fn(&Levels, StoreId, StoreId, f64) -> bool;

impl Search<'_> {
    fn oversized(&self) -> Option<(RegionId, StoreId)> {
        let regions = self.view.regions.by_store().oversized(self.from).take(TRIES);
        let mut unmoved = regions.filter(|id| !self.view.recent.moved.contains_key(id));
        unmoved.find_map(|id| Some((id, self.target(id, Levels::allow_oversized)?)))
    }

    fn ordinary(&self) -> Option<(RegionId, StoreId)> {
        let Self { view, from, .. } = *self;
        let mut second_best: Option<((bool, bool), _)> = None;
        let index = view.regions.by_store();
        let first = view.first(from);
        let followed = index.followed(from, first).take(TRIES).map(|id| (id, false));
        let led = index.led(from, first).take(LED_TRIES).map(|id| (id, true));
        for (id, leads) in followed.chain(led) {
            let Some(to) = self.target(id, Levels::allow) else { continue };
            // One that moved lately would move in vain then. If it leads, its leader moves, too.
            let faults = (view.recent.moved.contains_key(&id), leads);
            if faults == (false, false) {
                return Some((id, to));
            }
            if second_best.is_none_or(|(least, _)| faults < least) {
                second_best = Some((faults, (id, to)));
            }
        }
        second_best.map(|(_, found)| found)
    }

    /// The lowest store to which the region's replica may move.
    fn target(&self, id: RegionId, allows: Allows) -> Option<StoreId> {
        let Self { view, from, .. } = *self;
        let may_move =
            |region: &&RegionInfo| view.is_worth_moving(region) && !view.is_pinned(region);
        let region = view.movable(id).filter(may_move)?;
        let site = Site::of(view, region);
        // It moves to a better place first, and perhaps to that one.
        let moves_anyway = view.settings.location_replacement && view.moves.locations > 0;
        if moves_anyway && site.isolation() < view.reachable(region) {
            return None;
        }
        let amount = view.size(region) as f64 / self.unit;
        let work = region.work_on(from);
        let lower = self.targets.iter().take_while(|to| allows(self.levels, from, **to, amount));
        let mut lower = lower.copied().filter(|to| !view.recent.left.contains_key(&(id, *to)));
        lower.find(|to| !view.overheats(from, *to, work) && site.may_move(from, *to))
    }
}
