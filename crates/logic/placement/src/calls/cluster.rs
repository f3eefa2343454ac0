//! Calls about stores, and about the cluster as a whole.

use std::collections::BTreeMap;

use base::{Instant, RegionId, StoreId};
use prost::Message;
use proto::pdpb;
use proto::pdpb::ErrorType;

use super::{Answer, Plan};
use crate::cluster::{Probe, StoreInfo, check_first, replication_status};
use crate::rows::RowKey;
use crate::{Change, Placement, PlacementError, RowChanges, gc};

impl Placement {
    /// Whether a store has bootstrapped the cluster.
    pub fn is_bootstrapped(&self) -> bool {
        self.cluster.meta().is_some()
    }

    /// When the cluster was bootstrapped, in ms since 1970; `None` before.
    pub fn bootstrapped_at_ms(&self) -> Option<u64> {
        self.is_bootstrapped().then_some(self.cluster.bootstrapped_at_ms())
    }

    /// IsBootstrapped.
    pub fn get_is_bootstrapped(
        &self,
        request: &pdpb::IsBootstrappedRequest,
    ) -> Answer<pdpb::IsBootstrappedResponse> {
        self.check_cluster(request.header.as_ref())?;
        Ok(pdpb::IsBootstrappedResponse {
            header: Some(self.header()),
            bootstrapped: self.is_bootstrapped(),
        })
    }

    /// Bootstrap: the store and its first region begin the cluster. Refused with
    /// ALREADY_BOOTSTRAPPED for all but the first.
    pub fn bootstrap(
        &self,
        request: &pdpb::BootstrapRequest,
        wall_ms: u64,
    ) -> Plan<pdpb::BootstrapResponse> {
        self.check_cluster(request.header.as_ref())?;
        if self.is_bootstrapped() {
            let kind = ErrorType::AlreadyBootstrapped;
            return Err(PlacementError::refused_as(kind, "cluster is already bootstrapped"));
        }
        let (store, region) = check_first(request)?;
        let region_id = RegionId(region.id);
        assert!(self.regions.is_empty(), "regions before the first");

        let mut rows = RowChanges::default();
        self.ids.plan_used(&[store.id, region.id, region.peers[0].id], &mut rows)?;
        self.cluster.plan_bootstrap(store, self.settings(), wall_ms, &mut rows)?;
        rows.put(&RowKey::Region(region_id), region.encode_to_vec());
        self.keyspaces.plan_default(&mut rows);
        gc::plan_founded(&mut rows);
        assert!(!rows.is_empty(), "a cluster begins with rows");
        let reply = pdpb::BootstrapResponse {
            header: Some(self.header()),
            replication_status: Some(replication_status()),
        };
        Ok(Change { rows, reply })
    }

    /// The stores by id, including tombstones but excluding forgotten stores.
    pub fn stores(&self) -> impl Iterator<Item = &StoreInfo> {
        self.cluster.stores()
    }

    /// The store with this id, even a tombstone, unless the store was forgotten.
    pub fn store(&self, id: StoreId) -> Option<&StoreInfo> {
        self.cluster.store(id)
    }

    /// GetStore.
    pub fn get_store(&self, request: &pdpb::GetStoreRequest) -> Answer<pdpb::GetStoreResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let store = self.cluster.known_store(request.store_id)?;
        Ok(pdpb::GetStoreResponse {
            header: Some(self.header()),
            store: Some(store.meta.clone()),
            stats: store.stats.clone(),
        })
    }

    /// GetAllStores.
    pub fn get_all_stores(
        &self,
        request: &pdpb::GetAllStoresRequest,
    ) -> Answer<pdpb::GetAllStoresResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let wanted =
            |store: &&StoreInfo| !(request.exclude_tombstone_stores && store.is_tombstone());
        let stores = self.stores().filter(wanted).map(|store| store.meta.clone()).collect();
        Ok(pdpb::GetAllStoresResponse { header: Some(self.header()), stores })
    }

    /// GetClusterConfig.
    pub fn get_cluster_config(
        &self,
        request: &pdpb::GetClusterConfigRequest,
    ) -> Answer<pdpb::GetClusterConfigResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let cluster = self.cluster.meta();
        assert!(
            cluster.is_some_and(|cluster| cluster.id == self.cluster.id().0),
            "checked at load"
        );
        Ok(pdpb::GetClusterConfigResponse { header: Some(self.header()), cluster })
    }

    /// PutClusterConfig. A number that is not filled in stays what it is.
    pub fn put_cluster_config(
        &self,
        request: &pdpb::PutClusterConfigRequest,
    ) -> Plan<pdpb::PutClusterConfigResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let Some(meta) = &request.cluster else {
            return Err(PlacementError::invalid("no cluster config in the request"));
        };
        if meta.id != self.cluster.id().0 {
            let text = format!("invalid cluster {}, this one is {}", meta.id, self.cluster.id());
            return Err(PlacementError::refused(text));
        }
        let mut meta = *meta;
        if meta.max_peer_count == 0 {
            meta.max_peer_count = u32::try_from(self.cluster.replicas()).expect("it was one");
        }
        let mut rows = RowChanges::default();
        rows.put(&RowKey::Cluster, meta.encode_to_vec());
        let reply = pdpb::PutClusterConfigResponse { header: Some(self.header()) };
        Ok(Change { rows, reply })
    }

    /// PutStore: a store joins, or tells what changed about it.
    pub fn put_store(&self, request: &pdpb::PutStoreRequest) -> Plan<pdpb::PutStoreResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let Some(store) = &request.store else {
            return Err(PlacementError::invalid("no store in the request"));
        };
        self.check_knows_users(store)?;
        let mut rows = RowChanges::default();
        let merged = self.cluster.plan_store(store, self.settings(), &mut rows)?;
        self.gc().plan_told_life_time(&merged, &mut rows);
        self.ids.plan_used(&[store.id], &mut rows)?;
        let reply = pdpb::PutStoreResponse {
            header: Some(self.header()),
            replication_status: Some(replication_status()),
        };
        Ok(Change { rows, reply })
    }

    /// Sets labels of a store for a user; an empty value removes a label. With `replace`, unnamed
    /// labels are removed, except for the labels that the store reports itself.
    pub fn set_labels(
        &self,
        id: StoreId,
        labels: &BTreeMap<String, String>,
        replace: bool,
    ) -> Plan<()> {
        self.cluster.plan_labels(id, labels, replace, self.settings())
    }

    /// StoreHeartbeat: takes down the store's statistics, and tells it how the cluster sees it.
    pub fn store_heartbeat(
        &mut self,
        request: &pdpb::StoreHeartbeatRequest,
        now: Instant,
        wall_ms: u64,
    ) -> Answer<pdpb::StoreHeartbeatResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let Some(stats) = &request.stats else {
            return Err(PlacementError::invalid("no statistics in the store's heartbeat"));
        };
        let state = self.cluster.live_store(stats.store_id)?.meta.node_state;
        self.scheduling.tick(now);
        if self.cluster.heartbeat(stats, now, wall_ms) {
            self.scheduling.hurry_turn();
        }
        Ok(pdpb::StoreHeartbeatResponse {
            header: Some(self.header()),
            replication_status: Some(replication_status()),
            cluster_version: self.cluster.version_text(),
            recovery_plan: self.recovery_plan(StoreId(stats.store_id), request, now),
            state,
            ..Default::default()
        })
    }

    /// Records the result of a probe that was sent to the store's address at `sent_at`.
    pub fn probed(&mut self, id: StoreId, probe: Probe, sent_at: Instant) {
        self.cluster.probed(id, probe, sent_at);
    }

    /// Records the `fact` that another cluster, which has a node at `caller`, expects a store here.
    pub fn claimed(&mut self, fact: &str, caller: &str, now: Instant) {
        let problem = format!("{fact}: pontoon ctl --addr {caller} health names the remedy");
        self.cluster.claimed(problem, now);
    }

    /// ReportMinResolvedTS: below this timestamp a store has no unresolved locks.
    pub fn report_min_resolved_ts(
        &mut self,
        request: &pdpb::ReportMinResolvedTsRequest,
    ) -> Answer<pdpb::ReportMinResolvedTsResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        self.cluster.live_store(request.store_id)?;
        self.cluster.resolved(StoreId(request.store_id), request.min_resolved_ts);
        Ok(pdpb::ReportMinResolvedTsResponse { header: Some(self.header()) })
    }

    /// Begins to remove a store; does nothing if that has begun. With `destroyed` its disk is gone:
    /// its address is free at once, as for a machine that comes back with an empty disk.
    ///
    /// Refused if the store is unknown or a tombstone, or if fewer stores would be left than
    /// replicas are wanted, unless the disk is gone anyway.
    pub fn remove_store(&self, id: StoreId, destroyed: bool) -> Plan<()> {
        self.require_bootstrap()?;
        self.cluster.plan_removal(id, destroyed)
    }

    /// Takes a removal back that has not come to its end.
    pub fn restore_store(&self, id: StoreId) -> Plan<()> {
        self.cluster.plan_return(id)
    }

    /// Buries the stores that are being removed and hold nothing any more. The reply names them.
    pub fn bury_stores(&self, now: Instant) -> Change<Vec<StoreId>> {
        self.cluster.plan_burials(&self.regions, now)
    }

    /// Strikes the tombstones off the lists. The reply says how many.
    pub fn forget_tombstones(&self) -> Plan<usize> {
        self.require_bootstrap()?;
        Ok(self.cluster.plan_forgetting())
    }
}
