//! How far the removal of a store is, and how long it will take.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Instant, StoreId};
use proto::metapb;

use crate::RegionMap;
use crate::cluster::Cluster;

/// A store that is being removed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Progress {
    /// The store.
    pub store: StoreId,
    /// The part that is done, from 0 to 1.
    pub done: f64,
    /// Bytes that left in a second, lately.
    pub speed: f64,
    /// How long the rest will take at that speed; `None`: nothing moves.
    pub left: Option<Duration>,
}

/// The speed is measured over spans of this length.
const SPAN: Duration = Duration::from_secs(60);

/// The observed progress of a removal.
#[derive(Clone, Copy, Debug)]
struct Removal {
    /// Bytes and replicas when it was seen first.
    all: (u64, u64),
    /// Bytes at the beginning of the span, and when that was.
    before: (u64, Instant),
    speed: f64,
}

/// The removals that go on.
#[derive(Debug, Default)]
pub(super) struct Removals(BTreeMap<StoreId, Removal>);

impl Removals {
    /// The stores that are being removed, and how far that is.
    pub(super) fn progress(&self, regions: &RegionMap) -> Vec<Progress> {
        let progress = |(id, removal): (&StoreId, &Removal)| {
            let load = regions.by_store().load(*id);
            let part = |left: u64, all: u64| left as f64 / all.max(1) as f64;
            // Small regions count, too: the store goes with the last of them.
            let left = part(load.region_size, removal.all.0).max(part(load.regions, removal.all.1));
            let time = load.region_size as f64 / removal.speed;
            let time = Some(time).filter(|time| removal.speed > 0.0 && *time < 1e9);
            let left_time = time.map(Duration::from_secs_f64);
            // Regions may have grown or split since the last round took down `all`.
            let left = left.min(1.0);
            Progress { store: *id, done: 1.0 - left, speed: removal.speed, left: left_time }
        };
        self.0.iter().map(progress).collect()
    }

    /// Takes down how far the removals are.
    pub(super) fn follow(&mut self, cluster: &Cluster, regions: &RegionMap, now: Instant) {
        let leaving = cluster.stores().filter(|it| it.meta.state() == metapb::StoreState::Offline);
        let leaving: Vec<StoreId> = leaving.map(|store| StoreId(store.meta.id)).collect();
        self.0.retain(|id, _| leaving.contains(id));
        for id in leaving {
            let load = regions.by_store().load(id);
            let bytes = load.region_size;
            let replicas = load.regions;
            let new = Removal { all: (bytes, replicas), before: (bytes, now), speed: 0.0 };
            let removal = self.0.entry(id).or_insert(new);
            // Leaders may have told of more since.
            removal.all = (removal.all.0.max(bytes), removal.all.1.max(replicas));
            let passed = now.since(removal.before.1);
            if passed >= SPAN {
                let gone = removal.before.0.saturating_sub(bytes);
                removal.speed = gone as f64 / passed.as_secs_f64();
                removal.before = (bytes, now);
            }
        }
    }
}
