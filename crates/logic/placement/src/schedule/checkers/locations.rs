//! Locations: zones, racks, hosts. Replicas of a region are kept apart as far as the labels go.
//!
//! ```text
//!   location-labels = zone,host     zone a: store 1 (host x), store 2 (host y)    zone b: store 3
//!
//!   replicas on 1, 2: they differ in the second of two labels    1
//!   replicas on 1, 3: they differ in the first                   100
//!   replicas on 1, 2, 3: the sum over the pairs                  201
//! ```
//!
//! The sum is the region's *isolation*. No step for balance's sake may lower it; a region that
//! could have more moves a replica. A label that a store lacks counts as the same place as all
//! others: a store without labels gets replicas only while no better store takes them.

use std::cmp::Reverse;

use base::StoreId;

use crate::RegionInfo;
use crate::labels::Location;
use crate::rules::Demand;
use crate::rules::fit::{Held, filled, fit, isolation};
use crate::schedule::level;
use crate::schedule::operator::Operator;
use crate::schedule::site::{Site, are_free};
use crate::schedule::stores::{Fitness, StoreView};
use crate::schedule::view::{View, stores_of};

impl View<'_> {
    /// How far apart replicas on these stores are.
    pub(in crate::schedule) fn isolation(&self, stores: &[StoreId]) -> u64 {
        if self.settings.location_labels.is_empty() {
            return 0;
        }
        let places: Vec<&Location> = stores.iter().filter_map(|id| self.location(*id)).collect();
        let pairs = places.iter().enumerate().flat_map(|(at, place)| {
            places[at + 1..].iter().map(move |other| place.distance(other))
        });
        pairs.sum()
    }

    fn location(&self, store: StoreId) -> Option<&Location> {
        self.stores.get(&store).map(|store| &*store.location)
    }

    /// Whether the isolation level lets a replica be on `store` beside replicas on `others`.
    pub(in crate::schedule) fn may_join(&self, store: StoreId, others: &[StoreId]) -> bool {
        let labels = &self.settings.location_labels;
        let level = &self.settings.isolation_level;
        let Some(level) = labels.iter().position(|label| label.eq_ignore_ascii_case(level)) else {
            return true;
        };
        let parted = |other: &StoreId| {
            let places = (self.location(store), self.location(*other));
            let (Some(ours), Some(theirs)) = places else { return true };
            ours.parted_at(theirs).is_some_and(|at| at <= level)
        };
        others.iter().all(parted)
    }

    /// The isolation that regions with this demand can have.
    pub(in crate::schedule) fn isolation_for(&self, demand: &Demand) -> u64 {
        if demand.asks.is_empty() {
            return self.plain_isolation();
        }
        let has_places = demand.asks.iter().any(|ask| !ask.location_labels.is_empty());
        if has_places { ruled_isolation(self, demand) } else { 0 }
    }

    /// The isolation that a region can have here: replicas go one by one where they are farthest
    /// from the ones before.
    pub(in crate::schedule) fn plain_isolation(&self) -> u64 {
        if self.settings.location_labels.is_empty() {
            return 0;
        }
        let takes = |(id, store): (&StoreId, &StoreView)| {
            (store.fitness == Fitness::Takes && !store.exclusive).then_some(*id)
        };
        let stores: Vec<StoreId> = self.stores.iter().filter_map(takes).collect();
        let mut chosen: Vec<StoreId> = Vec::new();
        for _ in 0..self.wanted {
            let others = stores.iter().filter(|id| !chosen.contains(id));
            let with = |id: StoreId| self.isolation(&[&chosen[..], &[id]].concat());
            let Some(next) = others.max_by_key(|id| (with(**id), Reverse(**id))).copied() else {
                break;
            };
            chosen.push(next);
        }
        self.isolation(&chosen)
    }
}

/// The stores of a region's replicas but `store`.
pub(in crate::schedule) fn others_of(region: &RegionInfo, store: StoreId) -> Vec<StoreId> {
    stores_of(region).into_iter().filter(|other| *other != store).collect()
}

/// The isolation that regions with these rules can have, found in the same way.
fn ruled_isolation(view: &View<'_>, demand: &Demand) -> u64 {
    let takes = view.stores.iter().filter(|(_, store)| store.fitness == Fitness::Takes);
    let takes = takes.filter_map(|(id, store)| {
        let labels = &view.cluster.records().get(id)?.meta.labels[..];
        Some(Held { labels, votes: !store.learns })
    });
    let stores = takes.collect::<Vec<_>>();
    let mut chosen = Vec::new();
    let worth = |chosen: &[usize]| {
        let held: Vec<Held<'_>> = chosen.iter().map(|at| stores[*at]).collect();
        let slots = fit(&demand.asks, &held, None);
        (filled(&slots), isolation(&demand.asks, &held, &slots))
    };
    for _ in 0..demand.replicas() {
        let others = (0..stores.len()).filter(|at| !chosen.contains(at));
        let with = |at: usize| worth(&[&chosen[..], &[at]].concat());
        let Some(next) = others.max_by_key(|at| (with(*at), Reverse(*at))) else { break };
        chosen.push(next);
    }
    worth(&chosen).1
}

/// Whether the region's replicas are as far apart as they can be.
pub(in crate::schedule) fn is_apart(view: &View<'_>, region: &RegionInfo) -> bool {
    let best = view.reachable(region);
    best == 0 || Site::of(view, region).isolation() >= best
}

/// A move of one replica that parts the region's replicas more than they are.
pub(in crate::schedule) fn better_location(
    view: &View<'_>,
    region: &RegionInfo,
) -> Option<Operator> {
    let may_move = view.settings.location_replacement && view.moves.locations > 0;
    let best = view.reachable(region);
    if !may_move || best == 0 || view.movable(region.id()).is_none() {
        return None;
    }
    let site = Site::of(view, region);
    if site.isolation() >= best {
        return None;
    }
    let mut moves = Vec::new();
    for from in stores_of(region) {
        for (to, _) in view.stores.iter().filter(|(_, store)| store.fitness == Fitness::Takes) {
            if let Some(then) = site.gains(from, *to) {
                let fullest = Reverse(level::fullness(view, from));
                moves.push(((Reverse(then), level::fullness(view, *to), fullest), from, *to));
            }
        }
    }
    let (_, from, to) = moves.into_iter().min()?;
    // The best place may be busy: that passes, and a worse place would be a move in vain.
    are_free(view, from, to).then(|| site.transfer(from, to))
}
