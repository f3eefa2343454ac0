//! Safe timestamps: up to which time the replicas of this store know everything. How they become
//! known is on the page of `claims`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::{Index, RegionId, TimeStamp};

use super::view::RegionView;

/// Positions that wait until the replica here has applied that much; more are not kept.
const PENDING_MAX: usize = 4;

/// A replica that has applied the entry has all writes up to the timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SafePoint {
    /// The timestamp; zero if none is known.
    pub ts: TimeStamp,
    /// The entry.
    pub applied: Index,
}

/// The safe timestamp state of a replica.
#[derive(Debug)]
struct Progress {
    /// The data generation and range version that the safe points are valid for.
    generation: (u64, u32),
    version: u64,
    safe: SafePoint,
    pending: Vec<SafePoint>,
}

impl Progress {
    fn is_of(&self, view: &RegionView) -> bool {
        (self.generation, self.version) == (view.generation, view.region.epoch.version)
    }

    /// Adopts the pending safe points that the applied index has reached.
    fn advance(&mut self, applied: Index) {
        for point in self.pending.extract_if(.., |point| point.applied <= applied) {
            if point.ts > self.safe.ts {
                self.safe = point;
            }
        }
    }
}

/// The safe timestamps of a store's replicas.
#[derive(Debug, Default)]
pub struct SafeTimes {
    known: Mutex<BTreeMap<RegionId, Progress>>,
}

impl SafeTimes {
    /// The safe timestamp of the replica of `view`; zero if unknown. Safe points of another data
    /// generation or key range do not count.
    pub fn of(&self, view: &RegionView) -> TimeStamp {
        self.point_of(view).ts
    }

    pub(crate) fn point_of(&self, view: &RegionView) -> SafePoint {
        let mut known = self.known();
        let progress = known.get_mut(&view.region.id).filter(|progress| progress.is_of(view));
        let Some(progress) = progress.filter(|_| view.has_data) else {
            return SafePoint::default();
        };
        progress.advance(view.applied);
        progress.safe
    }

    /// A quorum confirmed `point` for the region of `view`.
    pub fn learn(&self, view: &RegionView, point: SafePoint) {
        if point.ts == TimeStamp::default() || !view.has_data {
            return;
        }
        let mut known = self.known();
        let progress = known.entry(view.region.id).or_insert_with(|| Progress::new(view));
        if !progress.is_of(view) {
            *progress = Progress::new(view);
        }
        progress.advance(view.applied);
        if progress.pending.len() == PENDING_MAX {
            // A replica that lags comes to the earlier ones first.
            progress.pending.pop();
        }
        progress.pending.push(point);
        progress.advance(view.applied);
    }

    pub(crate) fn forget(&self, region: RegionId) {
        self.known().remove(&region);
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<RegionId, Progress>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Progress {
    fn new(view: &RegionView) -> Self {
        let generation = view.generation;
        let version = view.region.epoch.version;
        Self { generation, version, safe: SafePoint::default(), pending: Vec::new() }
    }
}
