//! How far the removal of a store is, and how long it will take.

use std::time::Duration;

use base::{Instant, StoreId};
use proto::metapb;

use crate::Placement;
use crate::removals::Removal;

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

impl Placement {
    /// The stores that are being removed, and how far that is.
    pub fn removals(&self) -> Vec<Progress> {
        let progress = |(id, removal): (&StoreId, &Removal)| {
            let load = self.regions.by_store().load(*id);
            let part = |left: u64, all: u64| left as f64 / all.max(1) as f64;
            // Small regions count, too: the store goes with the last of them.
            let left = part(load.region_size, removal.all.0).max(part(load.regions, removal.all.1));
            let time = load.region_size as f64 / removal.speed;
            let time = Some(time).filter(|time| removal.speed > 0.0 && *time < 1e9);
            let left_time = time.map(Duration::from_secs_f64);
            // Regions may have grown or split since the last look took down `all`.
            let left = left.min(1.0);
            Progress { store: *id, done: 1.0 - left, speed: removal.speed, left: left_time }
        };
        self.operators.removals.0.iter().map(progress).collect()
    }

    /// Takes down how far removals are.
    pub(crate) fn follow_removals(&mut self, now: Instant) {
        let is_leaving = |meta: &metapb::Store| meta.state() == metapb::StoreState::Offline;
        let leaving = self.cluster.stores.iter().filter(|(_, store)| is_leaving(&store.meta));
        let leaving = leaving.map(|(id, _)| *id);
        self.operators.removals.look(leaving, &self.regions, now);
    }
}
