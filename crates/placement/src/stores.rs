//! Calls about stores and about the cluster as a whole.

use base::StoreId;
use prost::Message;
use proto::pdpb;
use proto::pdpb::ErrorType;

use crate::rows::RowKey;
use crate::{Change, Placement, PlacementError, RowChanges, StoreInfo};

impl Placement {
    /// The stores by id, including tombstones but excluding forgotten stores.
    pub fn stores(&self) -> impl Iterator<Item = &StoreInfo> {
        self.cluster.stores.values().filter(|store| !store.is_forgotten())
    }

    /// The store with this id, even a tombstone, unless the store was forgotten.
    pub fn store(&self, id: StoreId) -> Option<&StoreInfo> {
        self.cluster.stores.get(&id).filter(|store| !store.is_forgotten())
    }

    /// GetStore.
    pub fn get_store(
        &self,
        request: &pdpb::GetStoreRequest,
    ) -> Result<pdpb::GetStoreResponse, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let store = self.known_store(request.store_id)?;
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
    ) -> Result<pdpb::GetAllStoresResponse, PlacementError> {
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
    ) -> Result<pdpb::GetClusterConfigResponse, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let cluster = self.cluster.meta;
        assert!(cluster.is_some_and(|cluster| cluster.id == self.cluster_id.0), "checked at load");
        Ok(pdpb::GetClusterConfigResponse { header: Some(self.header()), cluster })
    }

    /// PutClusterConfig. A number that is not filled in stays what it is.
    pub fn put_cluster_config(
        &self,
        request: &pdpb::PutClusterConfigRequest,
    ) -> Result<Change<pdpb::PutClusterConfigResponse>, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let Some(meta) = &request.cluster else {
            return Err(PlacementError::invalid("no cluster config in the request"));
        };
        if meta.id != self.cluster_id.0 {
            let text = format!("invalid cluster {}, this one is {}", meta.id, self.cluster_id);
            return Err(PlacementError::refused(text));
        }
        let mut meta = *meta;
        if meta.max_peer_count == 0 {
            meta.max_peer_count = u32::try_from(self.wanted_copies()).expect("it was one");
        }
        let mut rows = RowChanges::default();
        rows.put(&RowKey::Cluster, meta.encode_to_vec());
        let reply = pdpb::PutClusterConfigResponse { header: Some(self.header()) };
        Ok(Change { rows, reply })
    }

    /// The store, or the refusal whose words clients look for.
    pub(crate) fn known_store(&self, id: u64) -> Result<&StoreInfo, PlacementError> {
        let missing = || PlacementError::refused(format!("invalid store ID {id}, not found"));
        self.store(StoreId(id)).ok_or_else(missing)
    }

    /// The store, unless it is unknown or was removed.
    pub(crate) fn live_store(&self, id: u64) -> Result<&StoreInfo, PlacementError> {
        if self.cluster.stores.get(&StoreId(id)).is_some_and(StoreInfo::is_tombstone) {
            return Err(tombstone(id));
        }
        let store = self.known_store(id)?;
        assert_eq!(store.meta.id, id, "stores are kept under their ids");
        Ok(store)
    }
}

/// The refusal for a store that was removed.
pub(crate) fn tombstone(id: u64) -> PlacementError {
    let text = format!("[PD:core:ErrStoreRemoved]store {id} is a tombstone");
    PlacementError::refused_as(ErrorType::StoreTombstone, text)
}
