//! A node starts: from the first turn of its replicas to the moment at which it is ready.
//!
//! ```text
//!   first region, if there is none ─ announce ─ heartbeat taken ─ own regions served ─ leaders
//!                                                                    ─ borders of keyspaces cut
//! ```
//!
//! The timeout after which a node is ready in spite of regions without a leader is set here.

use std::time::Duration;

use base::{RegionId, StoreId};
use placement::DEFAULT_KEYSPACE_ID;
use proto::{metapb, pdpb};
use runtime::Runtime;
use store::{LocalState, Recovered, ReplicaStart};
use tokio::sync::watch;
use txn::ApiVersion;

use crate::lifecycle::bootstrap::{Bootstrap, ClusterBootstrapError};
use crate::lifecycle::keyspace_boundaries::split_at_borders;
use crate::pd::link::{LinkError, PlacementLink};

/// A node that starts waits so long for leaders that are elected with other nodes, and is ready
/// then even so: these nodes may be down.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a node that starts looks at its regions.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// One try to ask placement for a region.
const ASK_BUDGET: Duration = Duration::from_secs(1);

/// Why a node does not get ready.
#[derive(Debug, thiserror::Error)]
pub enum StartupError {
    /// The cluster has no first region, and this node cannot make it.
    #[error(transparent)]
    Bootstrap(#[from] ClusterBootstrapError),
    /// The placement driver refuses the store, or did not answer in time.
    #[error(transparent)]
    Placement(#[from] LinkError),
}

/// The start-up steps that remain once the store's actors run.
pub struct Startup {
    /// The way to the placement driver.
    pub link: PlacementLink,
    /// The store's record, as announced to the placement driver.
    pub record: metapb::Store,
    /// The store has just joined.
    pub joins: bool,
    /// Whether the placement driver took a heartbeat of the store.
    pub accepted: watch::Receiver<bool>,
    /// The placement driver may take so long to answer a store that joins.
    pub timeout: Duration,
}

impl Startup {
    /// Returns when the cluster knows the store, every region that lies here alone can be written
    /// to, and every other one has a leader or is not likely to get one soon.
    pub async fn run(mut self, recovered: &Recovered) -> Result<(), StartupError> {
        let live = |start: &&ReplicaStart| {
            start.local != LocalState::Tombstone && !start.region.id.is_system()
        };
        let starts = recovered.starts.iter().filter(live);
        let (mut sole, shared): (Vec<_>, Vec<_>) =
            starts.partition(|start| start.region.peers.len() == 1);
        // One that was becoming a part of its neighbour may be gone at any moment.
        let stays = |start: &ReplicaStart| start.merge.is_none();
        sole.retain(|start| start.region.peer_on(self.store_id()).is_some() && stays(start));
        let mut sole: Vec<RegionId> = sole.iter().map(|start| start.region.id).collect();
        if self.may_found(recovered) {
            let link = &self.link;
            let store = self.record.clone();
            let founding = Bootstrap { link, mailbox: link.host().store().mailbox(), store };
            let founded = founding.run(recovered).await?;
            sole.extend(founded.filter(|id| !sole.contains(id)));
        }
        self.announce().await?;
        let taken = self.accepted.wait_for(|accepted| *accepted).await;
        taken.map_err(|_| ClusterBootstrapError::Stopped)?;
        self.wait_until_served(&sole).await;
        let shared: Vec<_> = shared.iter().map(|start| start.region.id).collect();
        self.wait_for_leaders(&shared).await;
        match self.link.host().store().api_version() {
            ApiVersion::V2 => self.cut_at_borders().await,
            _ => Ok(()),
        }
    }

    /// Cuts what is led here at the borders of the default keyspace. Other stores may join
    /// meanwhile: a cut that was begun before a change of members comes to nothing, and is begun
    /// again.
    async fn cut_at_borders(&self) -> Result<(), StartupError> {
        let began = self.runtime().now();
        loop {
            match split_at_borders(&self.link, DEFAULT_KEYSPACE_ID).await {
                Ok(new) => {
                    self.wait_until_served(&new).await;
                    return Ok(());
                }
                Err(LinkError::Region(error))
                    if self.runtime().now().since(began) > LEADERS_TIMEOUT =>
                {
                    tracing::warn!(%error, "borders not split");
                    return Ok(());
                }
                Err(LinkError::Region(error)) => tracing::debug!(%error, "borders not split yet"),
                Err(error) => return Err(error.into()),
            }
            self.runtime().sleep(LOOK_INTERVAL).await;
        }
    }

    /// A cluster has its first region before it has a second store.
    fn may_found(&self, recovered: &Recovered) -> bool {
        let mut system = recovered.starts.iter().filter(|start| start.region.id.is_system());
        let alone = system.any(|start| start.region.peers.len() == 1);
        self.store_id() == StoreId::FOUNDER && (alone || recovered.prepared.is_some())
    }

    /// Tells placement where this store is now.
    async fn announce(&self) -> Result<(), LinkError> {
        let header = self.link.header();
        let store = Some(self.record.clone());
        let request = pdpb::PutStoreRequest { header, store };
        if self.joins {
            self.link.put_store(&request, self.timeout).await
        } else {
            self.link.patiently(|budget| self.link.put_store(&request, budget)).await
        }
    }

    /// Waits until each of `regions` is led here, serves, and is known to the placement driver, so
    /// that clients find all of them; or until another store leads it.
    async fn wait_until_served(&self, regions: &[RegionId]) {
        let mut reports = self.link.host().reports();
        for &id in regions {
            while !self.is_served(id).await {
                let _ = self.runtime().timeout(LOOK_INTERVAL, reports.changed()).await;
            }
        }
    }

    async fn is_served(&self, id: RegionId) -> bool {
        let view = self.link.host().store().views().get(id);
        let is_here = view.is_some();
        if let Some(view) = view {
            if view.leader.is_some() && !view.is_leader() {
                return true;
            }
            if !view.serves_reads {
                return false;
            }
        }
        let Ok(known) = self.link.region(id, ASK_BUDGET).await else { return false };
        match known.leader {
            Some(leader) => (leader.store_id == self.record.id) == is_here,
            // A region that became a part of its neighbour meanwhile is not waited for.
            None => known.region.is_none(),
        }
    }

    async fn wait_for_leaders(&self, regions: &[RegionId]) {
        let views = self.link.host().store().views();
        let led = |id: &RegionId| views.get(*id).is_some_and(|view| view.leader.is_some());
        let all = async {
            while !regions.iter().all(led) {
                self.runtime().sleep(LOOK_INTERVAL).await;
            }
        };
        if self.runtime().timeout(LEADERS_TIMEOUT, all).await.is_none() {
            let without = regions.iter().filter(|id| !led(id)).count();
            tracing::warn!(regions = without, "ready, but for regions without a leader");
        }
    }

    fn runtime(&self) -> &Runtime {
        self.link.host().store().runtime()
    }

    fn store_id(&self) -> StoreId {
        StoreId(self.record.id)
    }
}
