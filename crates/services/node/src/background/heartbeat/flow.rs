//! The store's reads and writes between two of its heartbeats, from the counters of its replicas.
//! Reports of regions would not do: they come once a minute, and from leaders alone.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::PeerId;
use proto::pdpb;

use crate::local_store::handle::StoreHandle;

/// Requests, keys and bytes that were read, then keys and bytes that were written.
type Sums = [u64; 5];

/// The counters of the replicas of clients' regions, and their growth since the last heartbeat.
#[derive(Debug, Default)]
pub(super) struct Flow {
    counters: BTreeMap<PeerId, Sums>,
    grown: Sums,
}

impl Flow {
    /// Adds it to a heartbeat about the time from `start` to `end`, in seconds since 1970.
    pub(super) fn tell(&self, stats: &mut pdpb::StoreStats, start: u64, end: u64) {
        let [requests, keys_read, bytes_read, keys_written, bytes_written] = self.grown;
        (stats.keys_read, stats.bytes_read) = (keys_read, bytes_read);
        (stats.keys_written, stats.bytes_written) = (keys_written, bytes_written);
        stats.query_stats = Some(store::query_stats(requests, keys_written));
        let interval = pdpb::TimeInterval { start_timestamp: start, end_timestamp: end };
        stats.interval = Some(interval);
    }
}

#[derive(Default)]
struct Followed {
    store: Option<StoreHandle>,
    told: Flow,
}

/// Bytes and keys that no heartbeat has reported yet. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Unreported(Arc<Mutex<Followed>>);

impl Unreported {
    /// Counts the replicas of this store from now on.
    pub(super) fn follow(&self, store: &StoreHandle) {
        self.followed().store = Some(store.clone());
    }

    /// A replica that has left meanwhile takes its last seconds with it.
    pub(super) fn so_far(&self) -> Flow {
        let (followed, mut flow) = (self.followed(), Flow::default());
        let views = followed.store.iter().flat_map(|store| store.views().all());
        for view in views.filter(|view| !view.region.id.is_system()) {
            let now = view.traffic.totals();
            let before = followed.told.counters.get(&view.peer.id).copied().unwrap_or_default();
            for ((sum, now), before) in flow.grown.iter_mut().zip(now).zip(before) {
                *sum += now.saturating_sub(before);
            }
            flow.counters.insert(view.peer.id, now);
        }
        flow
    }

    /// A heartbeat with this was taken.
    pub(super) fn told(&self, flow: Flow) {
        self.followed().told = flow;
    }

    fn followed(&self) -> MutexGuard<'_, Followed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
