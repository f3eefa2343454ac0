//! Removals of stores that go on, and how fast they are.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Instant, StoreId};

use crate::RegionMap;

/// The speed is measured over spans of this length.
const SPAN: Duration = Duration::from_secs(60);

/// The observed progress of a removal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Removal {
    /// Bytes and copies when it was seen first.
    pub(crate) all: (u64, u64),
    /// Bytes at the beginning of the span, and when that was.
    pub(crate) before: (u64, Instant),
    pub(crate) speed: f64,
}

/// The removals that go on.
#[derive(Debug, Default)]
pub(crate) struct Removals(pub(crate) BTreeMap<StoreId, Removal>);

impl Removals {
    /// Looks at the stores that are being removed.
    pub(crate) fn look(
        &mut self,
        leaving: impl Iterator<Item = StoreId>,
        regions: &RegionMap,
        now: Instant,
    ) {
        let leaving: Vec<StoreId> = leaving.collect();
        self.0.retain(|id, _| leaving.contains(id));
        for id in leaving {
            let load = regions.by_store().load(id);
            let bytes = load.region_size;
            let copies = load.regions;
            let new = Removal { all: (bytes, copies), before: (bytes, now), speed: 0.0 };
            let removal = self.0.entry(id).or_insert(new);
            // Leaders may have told of more since.
            removal.all = (removal.all.0.max(bytes), removal.all.1.max(copies));
            let passed = now.since(removal.before.1);
            if passed >= SPAN {
                let gone = removal.before.0.saturating_sub(bytes);
                removal.speed = gone as f64 / passed.as_secs_f64();
                removal.before = (bytes, now);
            }
        }
    }
}
