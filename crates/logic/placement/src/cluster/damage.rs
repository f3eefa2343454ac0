//! The stores' reports of damaged files, failing disks and failing background jobs.
//!
//! Heartbeats name the damaged replicas and a failing disk, and schedulers go by these. Probes add
//! the details, which change explanations only.

use std::collections::BTreeSet;
use std::time::Duration;

use base::{Instant, RegionId, StoreId};
use proto::pdpb;

use super::{Cluster, StoreInfo};
use crate::regions::RegionInfo;

/// The entry of `StoreStats.op_latencies` by which a store reports a failing disk. The protocol has
/// no field for that, and TiFlash sets `is_busy` under ordinary load.
const DISK_FAILING: &str = "pontoon_disk_failing";

/// The details of an older probe may be out of date.
const DETAILS_LAST: Duration = Duration::from_secs(15);

/// Adds to a store's heartbeat that its disk keeps failing.
pub fn report_failing_disk(stats: &mut pdpb::StoreStats) {
    stats.op_latencies.push(pdpb::RecordPair { key: DISK_FAILING.to_owned(), value: 1 });
}

/// The details that a store gives in answer to a probe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreTroubles {
    /// The error of each damaged file, with the file's name.
    pub files: Vec<String>,
    /// For each SST file that is to be dropped, its regions: they are repaired together.
    pub covered: Vec<BTreeSet<RegionId>>,
    /// Replicas that have given up their data, and wait for a snapshot.
    pub lost: BTreeSet<RegionId>,
    /// Whether a damaged file cannot be removed from the store.
    pub needs_new_store: bool,
    /// For each background job that keeps failing: its name, since when, and the last error.
    pub jobs: Vec<String>,
}

impl StoreInfo {
    /// Whether the store's last heartbeat said that its disk keeps failing.
    pub fn is_disk_failing(&self) -> bool {
        let mut pairs = self.stats.iter().flat_map(|stats| &stats.op_latencies);
        pairs.any(|pair| pair.key == DISK_FAILING && pair.value > 0)
    }

    /// The regions whose replicas here are damaged or lost, in ascending order.
    pub(crate) fn damaged_regions(&self) -> &[u64] {
        self.stats.as_ref().map_or(&[], |stats| &stats.damaged_regions_id)
    }

    /// The details of a recent probe.
    pub(crate) fn troubles(&self, now: Instant) -> Option<&StoreTroubles> {
        let recent = self.troubles.as_ref().filter(|(at, _)| now.since(*at) < DETAILS_LAST);
        recent.map(|(_, troubles)| troubles)
    }
}

impl Cluster {
    /// Whether the store has reported its replica of the region as damaged or lost.
    pub(crate) fn is_damaged(&self, region: RegionId, store: StoreId) -> bool {
        let store = self.stores.get(&store);
        store.is_some_and(|store| store.damaged_regions().binary_search(&region.0).is_ok())
    }

    /// The store of one of the region's damaged or lost replicas.
    pub(crate) fn damage_in(&self, region: &RegionInfo) -> Option<StoreId> {
        let mut stores = region.meta.peers.iter().map(|peer| StoreId(peer.store_id));
        stores.find(|store| self.is_damaged(region.id(), *store))
    }

    pub(crate) fn is_disk_failing(&self, store: StoreId) -> bool {
        self.stores.get(&store).is_some_and(StoreInfo::is_disk_failing)
    }

    pub(crate) fn note_troubles(&mut self, id: StoreId, troubles: StoreTroubles, now: Instant) {
        if let Some(store) = self.stores.get_mut(&id) {
            store.troubles = Some((now, troubles));
        }
    }
}
