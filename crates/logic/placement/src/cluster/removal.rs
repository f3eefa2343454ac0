//! Removing a store: it is emptied, then buried.
//!
//! ```text
//!   Up, Serving ── remove_store ──> Offline, Removing ── no replica left ──> Tombstone, Removed
//!        ^─────────── restore_store ─────────┘
//! ```
//!
//! While it is Offline the store works as before; the replica checker counts its replicas as lost
//! and moves them elsewhere. A Tombstone stays on record for ever, under an id that nobody gets
//! again; its address is free for another store, such as the same machine with an empty disk.
//! Somebody may strike it off the lists: then only the id is left, by which it is known if it comes
//! back.

use base::{Instant, StoreId};
use prost::Message;
use proto::metapb;

use super::{Cluster, StoreInfo};
use crate::regions::RegionMap;
use crate::rows::RowKey;
use crate::{Change, PlacementError, RowChanges};

impl Cluster {
    /// Plans the beginning of a removal. With `destroyed` the disk is gone.
    pub(crate) fn plan_removal(
        &self,
        id: StoreId,
        destroyed: bool,
    ) -> Result<Change<()>, PlacementError> {
        let store = self.live_store(id.0)?;
        let mut rows = RowChanges::default();
        let already = store.meta.node_state() == metapb::NodeState::Removing;
        if already && store.meta.physically_destroyed == destroyed {
            return Ok(Change { rows, reply: () });
        }
        if !destroyed && !already {
            self.check_enough_stores(id)?;
        }
        let mut meta = store.meta.clone();
        meta.set_state(metapb::StoreState::Offline);
        meta.set_node_state(metapb::NodeState::Removing);
        meta.physically_destroyed |= destroyed;
        rows.put(&RowKey::Store(id), meta.encode_to_vec());
        Ok(Change { rows, reply: () })
    }

    /// Plans to take a removal back that has not come to its end.
    pub(crate) fn plan_return(&self, id: StoreId) -> Result<Change<()>, PlacementError> {
        let store = self.live_store(id.0)?;
        if store.meta.physically_destroyed {
            let text =
                format!("[PD:core:ErrStoreDestroyed]store {id} has been physically destroyed");
            return Err(PlacementError::refused(text));
        }
        let mut meta = store.meta.clone();
        meta.set_state(metapb::StoreState::Up);
        meta.set_node_state(metapb::NodeState::Serving);
        let mut rows = RowChanges::default();
        rows.put(&RowKey::Store(id), meta.encode_to_vec());
        Ok(Change { rows, reply: () })
    }

    /// Plans to bury the stores that are being removed and hold nothing any more. The reply names
    /// them.
    pub(crate) fn plan_burials(&self, regions: &RegionMap, now: Instant) -> Change<Vec<StoreId>> {
        let mut rows = RowChanges::default();
        let leaving = |meta: &metapb::Store| {
            meta.node_state() == metapb::NodeState::Removing
                && meta.state() == metapb::StoreState::Offline
        };
        let is_empty = |store: &&StoreInfo| {
            leaving(&store.meta) && regions.replicas_on(StoreId(store.meta.id)) == 0
        };
        let empty: Vec<&StoreInfo> = self.stores().filter(is_empty).collect();
        if empty.is_empty() || !regions.is_complete() {
            return Change { rows, reply: Vec::new() };
        }
        let mut buried = Vec::new();
        for store in empty {
            let id = StoreId(store.meta.id);
            let mut meta = store.meta.clone();
            meta.set_state(metapb::StoreState::Tombstone);
            meta.set_node_state(metapb::NodeState::Removed);
            let silent = now.since(store.heard_at).as_secs();
            tracing::info!(store = %id, address = meta.address, silent, "a store is buried");
            rows.put(&RowKey::Store(id), meta.encode_to_vec());
            buried.push(id);
        }
        assert_eq!(buried.is_empty(), rows.is_empty(), "one row each");
        Change { rows, reply: buried }
    }

    /// Plans to strike the tombstones off the lists. The reply says how many.
    pub(crate) fn plan_forgetting(&self) -> Change<usize> {
        let mut rows = RowChanges::default();
        for store in self.stores().filter(|store| store.is_tombstone()) {
            let mut meta = metapb::Store { id: store.meta.id, ..Default::default() };
            meta.set_state(metapb::StoreState::Tombstone);
            meta.set_node_state(metapb::NodeState::Removed);
            rows.put(&RowKey::Store(StoreId(meta.id)), meta.encode_to_vec());
        }
        let reply = rows.len();
        Change { rows, reply }
    }

    fn check_enough_stores(&self, leaving: StoreId) -> Result<(), PlacementError> {
        let serves = |meta: &metapb::Store| meta.node_state() == metapb::NodeState::Serving;
        let others = self.stores().filter(|other| other.meta.id != leaving.0);
        let left = others.filter(|other| !other.is_tombstone() && serves(&other.meta)).count();
        let wanted = self.replicas();
        if left >= wanted {
            return Ok(());
        }
        Err(PlacementError::refused(format!(
            "[PD:core:ErrStoresNotEnough]can not remove store {leaving} since the number of up \
             stores would be {left} while need {wanted}"
        )))
    }
}
