//! Heartbeats: stores tell how they are, leaders tell what their regions look like.
//!
//! They change memory only. A new placement driver has heard of nothing but the first region and
//! learns the rest within one round of heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{Instant, StoreId};
use proto::{metapb, pdpb};

use crate::bootstrap::replication_status;
use crate::region_info::Stale;
use crate::traffic::borders;
use crate::{HeatMap, Liveness, Placement, PlacementError, RegionInfo};

impl Placement {
    /// StoreHeartbeat: takes down the store's statistics, and tells it how the cluster sees it.
    pub fn store_heartbeat(
        &mut self,
        request: &pdpb::StoreHeartbeatRequest,
        now: Instant,
        wall_ms: u64,
    ) -> Result<pdpb::StoreHeartbeatResponse, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let Some(stats) = &request.stats else {
            return Err(PlacementError::invalid("no statistics in the store's heartbeat"));
        };
        self.live_store(stats.store_id)?;
        let cluster_version = self.cluster.version_text();
        let header = self.header();

        let id = StoreId(stats.store_id);
        let are_others_well = self.cluster.are_others_well(id, now);
        self.operators.now = self.operators.now.max(now);
        let store = self.cluster.stores.get_mut(&id).expect("found above");
        let known = store.stats.as_ref().filter(|_| store.liveness(now) == Liveness::Up);
        if known.is_none_or(|known| known.start_time != stats.start_time) {
            store.up_since = now;
        }
        let before = (store.slowness.is_slow(), known.is_some_and(|known| known.is_stopping));
        store.slowness.hear(stats.slow_score, are_others_well, now);
        if before != (store.slowness.is_slow(), stats.is_stopping) {
            self.operators.hurry_turn();
        }
        store.stats = Some(stats.clone());
        store.heard_at = store.heard_at.max(now);
        store.meta.last_heartbeat = nanos(wall_ms);
        assert_eq!(store.meta.id, stats.store_id, "stores are kept under their ids");
        let state = store.meta.node_state;
        Ok(pdpb::StoreHeartbeatResponse {
            header: Some(header),
            replication_status: Some(replication_status()),
            cluster_version,
            recovery_plan: self.rescue_with(stats, request.store_report.as_ref(), now),
            state,
            ..Default::default()
        })
    }

    /// RegionHeartbeat: takes in what a leader tells about its region.
    ///
    /// `Ok` needs no answer. `Refused` (a stale or malformed report) goes back in a header and the
    /// stream goes on; `NotBootstrapped` goes back in a header and ends the stream; anything else
    /// fails it, such as a leader on a store that nobody knows.
    pub fn region_heartbeat(
        &mut self,
        request: &pdpb::RegionHeartbeatRequest,
    ) -> Result<(), PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let store_id = request.leader.as_ref().map_or(0, |leader| leader.store_id);
        if self.store(StoreId(store_id)).is_none() {
            let text = format!("invalid store ID {store_id}, not found");
            return Err(PlacementError::invalid(text));
        }
        let region = RegionInfo::reported(request)
            .map_err(|what| PlacementError::refused(format!("invalid region: {what}")))?;
        let id = region.id();
        let before = self.regions.get(id).map(|known| known.range());
        let is_cut = before.is_none_or(|before| !region.range().covers(&before));
        let is_news =
            self.take_in(region).map_err(|stale| PlacementError::refused(stale.to_string()))?;
        let known =
            if id.is_system() { &self.system_region } else { &self.regions.get(id).cloned() };
        // The split time of regions that predate this placement driver is unknown.
        if is_cut && self.operators.knows_all && !id.is_system() {
            self.operators.cut.insert(id);
        }
        let known = known.as_ref().expect("it was just taken in");
        if !id.is_system() {
            self.traffic.add(known, self.operators.now);
        }
        self.operators.heard(known, is_news);
        Ok(())
    }

    /// Adds regions as the replicas on this node know them. Until a region's leader reports,
    /// clients get this information and retry: some clients treat a key without a region as a
    /// failure or, worse, as having no work to do.
    pub fn recall(&mut self, regions: impl IntoIterator<Item = metapb::Region>) {
        if !self.is_bootstrapped() {
            return;
        }
        let now = self.operators.now;
        for region in regions {
            // Another one may be newer, and hold the keys.
            let _ = RegionInfo::new(region).map(|region| self.regions.report(region, now));
        }
    }

    /// The system region is no part of the map: clients have no business with it.
    fn take_in(&mut self, region: RegionInfo) -> Result<bool, Stale> {
        if !region.id().is_system() {
            return self.regions.report(region, self.operators.now);
        }
        if let Some(known) = &self.system_region {
            region.check_after(known)?;
        }
        self.system_region = Some(Arc::new(region));
        Ok(true)
    }
}

/// Milliseconds as the nanoseconds of `metapb.Store.last_heartbeat`.
fn nanos(wall_ms: u64) -> i64 {
    i64::try_from(wall_ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX)
}

impl Placement {
    /// Heartbeats of the regions led on each store, since this placement driver began.
    pub fn region_heartbeats(&self) -> &BTreeMap<StoreId, u64> {
        &self.traffic.heartbeats
    }

    /// Client traffic of the last hour, by key range.
    pub fn heat_map(&self) -> HeatMap {
        HeatMap { borders: borders(&self.regions), rounds: self.traffic.rounds.clone() }
    }
}
