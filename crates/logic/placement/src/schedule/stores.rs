//! Stores as schedulers see them.
//!
//! Decides whether a store may get replicas: the free space that it needs, how many it may receive
//! at once, and the delay of balancing after its start.

use std::sync::Arc;
use std::time::Duration;

use base::{Instant, StoreId};
use proto::pdpb;

use super::view::counts_empty_regions;
use super::{Facts, Scheduling};
use crate::cluster::{Liveness, StoreInfo};
use crate::config::StoreSettings;
use crate::config::schedulers::EVICT_SLOW;
use crate::labels::{Location, is_exclusive, only_learns};

/// New replicas that a store may be catching up with at once.
pub(super) const ADDS_PER_STORE_MAX: u64 = 8;

/// A store takes part in balancing once it has been up for so long.
const STEADY_AFTER: Duration = Duration::from_secs(10);

/// As in PD, a large disk with few regions may be fuller: other data fill it, and there is room.
const FEW_REGIONS: u64 = 100;

const MUCH_SPACE: u64 = 8 << 30;

/// But not fuller than this.
const LEAST_SPACE_PARTS: u64 = 20;

/// Unless too few stores have more room: a replica on a full disk is better than none.
const LITTLE_SPACE: u64 = 1 << 30;

/// A store's fitness for holding replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fitness {
    /// The store may get new replicas.
    Takes,
    /// The store's replicas count, but the store gets no more: it is silent, new, or short of
    /// space.
    Keeps,
    /// The store's replicas do not count and are replaced: it is down, is being removed, or has a
    /// failing disk.
    Lost,
}

/// A store, as far as schedulers care.
#[derive(Clone, Debug)]
pub(super) struct StoreView {
    pub(super) fitness: Fitness,
    /// The store is reporting.
    pub(super) up: bool,
    /// A user has said that the store's disk is gone.
    pub(super) destroyed: bool,
    /// The store has been up for a while, and takes part in balancing.
    pub(super) steady: bool,
    /// The store must not lead: a user said so, the store is about to stop, or its disk is slow
    /// or failing.
    pub(super) evicted: bool,
    /// A label reserves the store for rules that name the label.
    pub(super) exclusive: bool,
    /// The store holds only learners (TiFlash).
    pub(super) learns: bool,
    /// Number of replicas, including incoming replicas.
    pub(super) replicas: u64,
    /// Number of replicas that are catching up or incoming.
    pub(super) adding: u64,
    /// Number of leaders, including incoming leaders.
    pub(super) leaders: u64,
    /// Size of the replicas in bytes, including incoming replicas.
    pub(super) bytes: u64,
    /// Client load per second, in requests, keys and KiB.
    pub(super) work: u64,
    /// Bytes available to regions: their current size plus the free space.
    pub(super) room: u64,
    /// Whether its limits let it get, or give away, another replica now.
    pub(super) may_add: bool,
    pub(super) may_remove: bool,
    pub(super) settings: StoreSettings,
    pub(super) location: Arc<Location>,
}

impl StoreView {
    pub(super) fn of(
        store: &StoreInfo,
        scheduling: &Scheduling,
        facts: Facts<'_>,
        now: Instant,
    ) -> Self {
        let id = StoreId(store.meta.id);
        let index = facts.regions.by_store();
        let load = index.load(id);
        let Facts { config, regions, rules, .. } = facts;
        let padding = match counts_empty_regions(regions) {
            true => index.padding(id),
            false => 0,
        };
        let stats = store.stats.as_ref();
        let is_up = store.liveness(now) == Liveness::Up;
        let (may_add, may_remove) = scheduling.limits.allow(config, id, now);
        let is_slow = store.is_slow() && config.runs(EVICT_SLOW, now);
        let labels = &store.meta.labels;
        Self {
            fitness: facts.fitness(store, now),
            up: is_up,
            destroyed: store.meta.physically_destroyed,
            steady: stats.is_some() && is_up && now.since(store.up_since) >= STEADY_AFTER,
            evicted: config.evicted().contains_key(&id)
                || stats.is_some_and(|stats| stats.is_stopping)
                || is_slow
                || store.is_disk_failing(),
            exclusive: labels.iter().any(is_exclusive),
            learns: only_learns(labels),
            replicas: load.regions,
            adding: load.pending,
            leaders: load.leaders,
            bytes: load.region_size + padding,
            work: load.work,
            room: stats.map_or(0, |stats| stats.available.saturating_add(stats.used_size)),
            may_add,
            may_remove,
            settings: config.store(id),
            location: rules.location(id),
        }
    }
}

impl Facts<'_> {
    pub(super) fn fitness(&self, store: &StoreInfo, now: Instant) -> Fitness {
        let regions = self.regions.by_store().load(StoreId(store.meta.id)).regions;
        let silent = now.since(store.heard_at);
        let settings = self.config.settings();
        if !store.is_serving() || store.is_disk_failing() || silent >= settings.max_store_down {
            return Fitness::Lost;
        }
        let Some(stats) = &store.stats else { return Fitness::Keeps };
        let is_up = store.liveness(now) == Liveness::Up && !stats.is_stopping;
        let has_space = has_space(stats, regions, settings.low_space_ratio);
        match is_up && (has_space || self.makes_do(stats, regions, now)) {
            true => Fitness::Takes,
            false => Fitness::Keeps,
        }
    }

    /// Whether a store with few regions takes replicas although it has little room: the stores with
    /// more are too few for all replicas of a region.
    fn makes_do(&self, stats: &pdpb::StoreStats, regions: u64, now: Instant) -> bool {
        if regions >= FEW_REGIONS || stats.available < LITTLE_SPACE {
            return false;
        }
        let full = self.config.settings().low_space_ratio;
        let has_more = |store: &&StoreInfo| {
            let regions = self.regions.by_store().load(StoreId(store.meta.id)).regions;
            let has_space = |stats: &pdpb::StoreStats| has_space(stats, regions, full);
            store.liveness(now) == Liveness::Up && store.stats.as_ref().is_some_and(has_space)
        };
        let wanted = self.cluster.replicas();
        self.cluster.stores().filter(has_more).take(wanted).count() < wanted
    }
}

/// Whether there is room for another replica on a store that has replicas of so many regions:
/// compactions need some as well.
fn has_space(stats: &pdpb::StoreStats, regions: u64, full: f64) -> bool {
    if regions < FEW_REGIONS && stats.available > MUCH_SPACE {
        return stats.available >= stats.capacity / LEAST_SPACE_PARTS;
    }
    // Rounded: 0.8 has no exact form.
    let least = (stats.capacity as f64 * (1.0 - full)).round();
    stats.available as f64 >= least
}
