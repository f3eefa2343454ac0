//! The calls of a node without its port: the same services, called in the same process.

use std::sync::Arc;

use backup_api::{BackupService, log};
use base::{ClusterId, StoreId};
use config::Queues;
use etcd_api::Etcd;
use feed::ChangeFeed;
use kv::KvService;
use kv::txn::TxnService;
use membership::{PlacementLink, Remote};
use node::PlacementHost;
use pd_api::PdService;
use proto::tikvpb::tikv_server::Tikv;
use runtime::Task;
use tokio::sync::watch;
use transport::service::RaftService;

/// The services that clients call. Cheap to clone. They answer for as long as the node runs; a
/// clone that is kept longer keeps the engine open.
#[derive(Clone)]
pub struct Calls {
    pub(crate) kv: Arc<KvService>,
    pub(crate) pd: Arc<PdService>,
    pub(super) txn: TxnService,
    pub(super) feed: ChangeFeed,
    pub(super) backups: BackupService,
    pub(crate) raft: RaftService,
    host: PlacementHost,
    store_id: StoreId,
}

impl Calls {
    /// The services of a node. Their streams end when `closed` turns true.
    pub(crate) fn new(
        link: &PlacementLink,
        txn: &TxnService,
        remote: &Remote,
        etcd: &Etcd,
        queues: Queues,
        closed: &watch::Receiver<bool>,
    ) -> Self {
        let (store, txn) = (link.host().store(), txn.clone());
        let raft = super::replication(store, remote, queues, closed.clone());
        let replication = Arc::new(raft.clone());
        let feed = ChangeFeed::new(link.clone(), txn.clone(), closed.clone());
        let polls = Arc::new(feed.clone());
        let kv = KvService::new(
            store.clone(),
            link.clone(),
            txn.clone(),
            polls,
            replication,
            closed.clone(),
        );
        let pd = pd_api::service(link.host().clone(), etcd.clone(), closed.clone());
        let host = link.host().clone();
        let store_id = store.store_id();
        let backups = BackupService::new(&txn, link);
        Self { kv: Arc::new(kv), pd: Arc::new(pd), txn, feed, backups, raft, host, store_id }
    }

    /// The task that takes the continuous backups while the placement driver runs here.
    pub(crate) fn keep_backups(
        &self,
        link: &PlacementLink,
        etcd: &Etcd,
        closed: &watch::Receiver<bool>,
    ) -> Task {
        let (kv, pd, backups) = (self.kv.clone(), self.pd.clone(), self.backups.clone());
        let node = log::Node { link: link.clone(), kv, pd, backups, etcd: etcd.clone() };
        log::task(node, log::Intervals::default(), closed.clone())
    }

    /// The cluster.
    pub fn cluster_id(&self) -> ClusterId {
        self.host.cluster_id()
    }

    /// The id of the store that serves the calls.
    pub fn store_id(&self) -> StoreId {
        self.store_id
    }

    pub(crate) fn host(&self) -> &PlacementHost {
        &self.host
    }

    /// The store's client API.
    pub fn tikv(&self) -> &impl Tikv {
        &*self.kv
    }

    /// The placement driver's client API. Works if the placement driver runs here, as it does on a
    /// single node.
    pub fn pd(&self) -> &PdService {
        &self.pd
    }
}
