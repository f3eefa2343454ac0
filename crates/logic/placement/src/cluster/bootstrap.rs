//! Bootstrap: a cluster begins when one store has made the first region and says so here.
//!
//! ```text
//!    store                                      placement
//!      ├── IsBootstrapped ──────────────────────> no
//!      ├── AllocID, AllocID ────────────────────> region id, peer id
//!      │   writes the first region to its disk
//!      ├── Bootstrap(store, region) ────────────> rows: cluster, region, store
//!      │                                          everyone after it: ALREADY_BOOTSTRAPPED
//!      └── PutStore, heartbeats
//! ```
//!
//! Any number of stores may try at once. Plans run one at a time, so exactly one finds the row
//! `cluster` absent; the others ask for the region of the smallest key, see that it is not theirs,
//! and remove their own.

use prost::Message;
use proto::{metapb, pdpb, replication_modepb};

use super::Cluster;
use crate::config::settings::{REPLICAS_DEFAULT, Settings};
use crate::labels::usable_labels;
use crate::regions::RegionInfo;
use crate::rows::RowKey;
use crate::{PlacementError, RowChanges};

/// Follows the cluster's description in its first row. Each later write of the row, by any release,
/// leaves the tail out.
#[derive(Message)]
pub(super) struct FirstTail {
    #[prost(bool, tag = "1001")]
    pub(super) has_default_replicas: bool,
}

impl Cluster {
    /// Plans the rows of the cluster and of its first store.
    pub(crate) fn plan_bootstrap(
        &self,
        store: &metapb::Store,
        settings: &Settings,
        wall_ms: u64,
        rows: &mut RowChanges,
    ) -> Result<(), PlacementError> {
        assert!(self.stores.is_empty(), "stores before the first");
        // A founder repeats a refused call silently, so a malformed label only gets a warning.
        let store = metapb::Store { labels: usable_labels(&[], store), ..store.clone() };
        self.plan_store(&store, settings, rows)?;
        let meta = metapb::Cluster { id: self.id.0, max_peer_count: REPLICAS_DEFAULT };
        let tail = FirstTail { has_default_replicas: true };
        rows.put(&RowKey::Cluster, [meta.encode_to_vec(), tail.encode_to_vec()].concat());
        rows.put_u64(&RowKey::BootstrappedAt, wall_ms);
        Ok(())
    }
}

/// How replicas are spread over places: by majority, always.
pub(crate) fn replication_status() -> replication_modepb::ReplicationStatus {
    replication_modepb::ReplicationStatus {
        mode: replication_modepb::ReplicationMode::Majority.into(),
        dr_auto_sync: None,
    }
}

/// Checks what a first store and region must look like.
pub(crate) fn check_first(
    request: &pdpb::BootstrapRequest,
) -> Result<(&metapb::Store, &metapb::Region), PlacementError> {
    let invalid = |what: &str| Err(PlacementError::invalid(format!("invalid bootstrap: {what}")));
    let Some(store) = &request.store else {
        return invalid("no store");
    };
    let Some(region) = &request.region else {
        return invalid("no region");
    };
    if store.id == 0 {
        return invalid("the store's id is zero");
    }
    let [peer] = &region.peers[..] else {
        return invalid("the first region needs exactly one peer");
    };
    if let Err(what) = RegionInfo::new(region.clone()) {
        return invalid(what);
    }
    if peer.id == 0 || peer.store_id != store.id {
        return invalid("the region's peer has no id or is not on the store");
    }
    if !region.start_key.is_empty() || !region.end_key.is_empty() {
        return invalid("the first region must hold all keys");
    }
    Ok((store, region))
}
