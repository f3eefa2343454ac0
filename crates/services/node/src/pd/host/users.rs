//! The table of users and roles at the leader: edits, and the answers to the nodes that follow.
//!
//! ```text
//!   edit ──> the row is applied ──> waiting followers get the table ──> they ask again ──> answer
//! ```
//!
//! So an edit that is answered holds at every node that the leader reaches.
//!
//! Invariant: logins go on only when *every* store has the secret on its disk. A store without the
//! secret could neither call the others nor fetch the table.

use std::collections::BTreeMap;
use std::time::Duration;

use access::{AccessError, Edit};
use base::StoreId;
use base::rule::{Rule, keep};
use bytes::Bytes;
use placement::{Change, Liveness, Placement, PlacementError, RowChanges, StoreInfo};
use proto::pontoonpb::{FollowRequest, FollowResponse};
use tokio::sync::watch;

use super::{HostError, PlacementHost};

/// A follower's question waits so long for an edit.
pub const FOLLOW_WAIT: Duration = Duration::from_secs(1);

/// An edit waits so long for stores that seem to be up.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(2);

/// Each step of switching logins on waits so long for all stores, which may have to find a new
/// leader first. Three steps fit into the five seconds of etcdctl, as only the first is slow.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Why the table was not edited.
#[derive(Debug, thiserror::Error)]
pub enum EditError {
    /// The table of users refuses the edit, and stays as it was.
    #[error(transparent)]
    Refused(#[from] AccessError),
    /// The edit may have been written.
    #[error(transparent)]
    Host(#[from] HostError),
}

/// The leader's knowledge of the nodes' copies.
#[derive(Default)]
pub(super) struct Followers {
    /// The version that each store told last.
    versions: watch::Sender<BTreeMap<StoreId, u64>>,
    edits: watch::Sender<()>,
}

impl PlacementHost {
    /// Edits the table, and waits until the stores that are up go by the edit.
    pub async fn edit_access(&self, edit: Edit) -> Result<(), EditError> {
        self.write_edit(edit).await?;
        Ok(self.spread_access().await?)
    }

    /// Switches logins on. `secret` must be random: the secret of before may be known to anybody
    /// who called while logins were off.
    pub async fn enable_logins(&self, secret: Bytes) -> Result<(), EditError> {
        self.wait_until_loaded().await;
        let (term, table) = self.read_in_term(|it| it.access().clone()).map_err(HostError::from)?;
        if table.is_on() {
            return Ok(self.confirm_term(term).await?);
        }
        table.check_root()?;
        // A store that has missed the last switching off would hold on to the old secret.
        self.await_all_stores(table.version()).await?;
        let prepared = self.write_edit(Edit::Prepare { secret: secret.clone() }).await?;
        self.await_all_stores(prepared).await?;
        self.edit_access(Edit::Enable { secret }).await
    }

    /// Gives the table to the waiting followers, and waits for the stores that are up.
    pub(crate) async fn spread_access(&self) -> Result<(), HostError> {
        self.0.followers.edits.send_replace(());
        let (version, now) = (self.read(|placement| placement.access().version())?, self.now());
        let is_up = |store: &StoreInfo| store.liveness(now) == Liveness::Up;
        if let Some(store) = self.laggard(version, is_up, SPREAD_TIMEOUT).await? {
            tracing::warn!(%store, "a store goes by the old users and roles until it is reached");
        }
        Ok(())
    }

    /// Answers a node's question for the table.
    pub async fn answer_follower(
        &self,
        request: FollowRequest,
    ) -> Result<FollowResponse, HostError> {
        let (need, got) = (self.cluster_id(), request.cluster_id);
        if need.0 != got {
            return Err(PlacementError::ClusterMismatch { need, got }.into());
        }
        self.wait_until_loaded().await;
        let Followers { versions, edits } = &self.0.followers;
        let (mut edits, mut leads, store) =
            (edits.subscribe(), self.leads(), StoreId(request.store_id));
        let look = |it: &Placement| (it.store(store).is_some(), it.access().version());
        let (is_known, version) = self.read(look)?;
        if is_known {
            let told = request.version;
            versions.send_if_modified(|versions| versions.insert(store, told) != Some(told));
        }
        if request.waits && version == request.version {
            tokio::select! {
                biased;
                _ = edits.changed() => {}
                _ = leads.wait_for(|leads| !*leads) => {}
                () = self.runtime().sleep(FOLLOW_WAIT) => {}
            }
        }
        let (term, table) = self.read_in_term(|placement| placement.access().clone())?;
        let is_news = table.version() != request.version;
        // A former leader must not take a copy back, nor end a node's doubt.
        if is_news || !request.waits {
            self.confirm_term(term).await?;
        }
        Ok(FollowResponse { table: is_news.then(|| table.to_message()) })
    }

    /// Whether the store is on record as removed.
    pub fn is_removed(&self, store: StoreId) -> Result<bool, HostError> {
        Ok(self.read(|placement| placement.store(store).is_some_and(StoreInfo::is_tombstone))?)
    }

    /// Returns the table's version afterwards.
    async fn write_edit(&self, edit: Edit) -> Result<u64, EditError> {
        let stamp = self.timestamps(1).await?.0;
        let plan = |placement: &Placement| {
            Ok(match placement.edit_access(edit, stamp) {
                Ok(Change { rows, reply }) => Change { rows, reply: Ok(reply) },
                Err(refusal) => Change { rows: RowChanges::default(), reply: Err(refusal) },
            })
        };
        Ok(self.write(plan).await??)
    }

    async fn await_all_stores(&self, version: u64) -> Result<(), EditError> {
        self.0.followers.edits.send_replace(());
        let counts = |_: &StoreInfo| keep(Rule::SecretBeforeLogins);
        let Some(store) = self.laggard(version, counts, SWITCH_TIMEOUT).await? else {
            return Ok(());
        };
        let text = format!("logins stay off, as store {store} does not answer");
        Err(AccessError::Other(text + ": start or remove the store first").into())
    }

    /// Waits until all stores that count have the version. Returns a store that has not, if the
    /// time is over.
    async fn laggard(
        &self,
        version: u64,
        counts: impl Fn(&StoreInfo) -> bool,
        patience: Duration,
    ) -> Result<Option<StoreId>, HostError> {
        let stores: Vec<StoreId> = self.read(|placement| {
            let stores = placement.stores().filter(|store| !store.is_tombstone() && counts(store));
            stores.map(|store| StoreId(store.meta.id)).collect()
        })?;
        let lagging = |told: &BTreeMap<StoreId, u64>| {
            stores.iter().copied().find(|store| told.get(store).is_none_or(|own| *own < version))
        };
        let mut told = self.0.followers.versions.subscribe();
        let all_have = async { drop(told.wait_for(|told| lagging(told).is_none()).await) };
        self.runtime().timeout(patience, all_have).await;
        Ok(lagging(&self.0.followers.versions.borrow()))
    }
}
