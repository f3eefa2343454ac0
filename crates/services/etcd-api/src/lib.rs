//! The services of etcd, version 3, on the placement driver's address.
//!
//! ```text
//!   KV.Range, Watch, Maintenance          each node with a replica; others pass them on
//!   the rest of KV, Lease                 where the placement driver runs; others pass them on
//!   Lease.LeaseKeepAlive                  each node, which passes on message by message
//!   Cluster, Maintenance                  each node for itself
//!   meta_storagepb.MetaStorage            the same keys, where the placement driver runs
//!   pontoonpb.EtcdBundles                 small writes of KV, as others pass them on
//!
//!   call ──> the host ──┬─ it runs here ──> queue ──> rows of the system region, or memory
//!                       └─ it does not ──> the node where it does, and back
//! ```
//!
//! Unlike the calls of crate `pd-api`, these are passed on: a client of etcd takes any member for
//! as good as any other, and never looks for the leader.
//!
//! | module | subject |
//! | --- | --- |
//! | `kv`, `range_stream`, `read` | KV, and reads at any replica |
//! | `queue`, `bundles` | the write queue; writes that another node passes on together |
//! | `watch`, `lease`, `cluster`, `meta_storage` | the services of these names |
//! | `maintenance`, `alarms`, `move_leader`, `snapshot` | Maintenance |
//! | `authorization`, `status` | users that may not use all keys; etcd's error codes and texts |
//!
//! The size limit of a gRPC message is in this file; the timeout of a call that waits for a leader
//! is in `lease`.
//!
//! Layer `services`: may use `common`, `client`, `engine`, `logic`, `backup` and other services,
//! but nothing of `server`. Of the services it uses `node` alone. Crate `etcd` has the rules, and
//! [`node::pd::etcd_replica`] the index; this crate adds threads, headers and gRPC status codes.
//!
//! Where to start: [`add`], then `kv`, `read` and `queue`.

mod alarms;
mod authorization;
mod bundles;
mod cluster;
mod kv;
mod lease;
mod maintenance;
mod meta_storage;
mod move_leader;
mod queue;
mod range_stream;
mod read;
pub mod snapshot;
mod status;
mod watch;

use std::sync::Arc;

use base::RegionId;
use node::pd::members::Membership;
use proto::Routes;
use proto::etcdserverpb::ResponseHeader;
use proto::etcdserverpb::cluster_server::ClusterServer;
use proto::etcdserverpb::kv_server::KvServer;
use proto::etcdserverpb::lease_server::LeaseServer;
use proto::etcdserverpb::maintenance_server::MaintenanceServer;
use proto::etcdserverpb::watch_server::WatchServer;
use proto::meta_storagepb::meta_storage_server::MetaStorageServer;
use proto::pontoonpb::etcd_bundles_server::EtcdBundlesServer;
use runtime::Runtime;
use tokio::sync::{Semaphore, watch as channel};
use tonic::codec::CompressionEncoding;

pub use self::bundles::{BUNDLE_WRITES_MAX, fits_bundle, refused_outcome};
pub use self::lease::{LEADER_TIMEOUT, LOOK_INTERVAL};
pub use self::queue::{EtcdQueue, QueueError};
pub use self::status::{
    denied, for_clients_of_pd, leader_changed, lost_with_leader, no_leader, of_host,
    requires_leader, status_of, stopped, unled,
};

/// The release of etcd whose API this is, as `endpoint status` shows it. Kubernetes reads from its
/// own cache only from 3.5.13 on, and kubeadm 1.34 refuses an etcd below 3.5.24.
pub const COMPATIBLE_ETCD: &str = "3.5.24";

/// Maximum size of a received message. The etcd rules set a smaller limit, and a request above that
/// limit gets etcd's error text.
pub const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// Long reads at a time. Each holds a list of its keys until its answer has memory.
const LONG_READS_MAX: usize = 2;

/// State shared by the etcd services.
#[derive(Clone)]
pub struct Etcd {
    queue: EtcdQueue,
    members: Arc<dyn Membership>,
    closed: channel::Receiver<bool>,
    long_reads: Arc<Semaphore>,
    snapshots: Arc<Semaphore>,
}

impl Etcd {
    /// The services at a node. Their streams end when `closed` turns true.
    pub fn new(
        queue: EtcdQueue,
        members: Arc<dyn Membership>,
        closed: channel::Receiver<bool>,
    ) -> Self {
        let long_reads = Arc::new(Semaphore::new(LONG_READS_MAX));
        let snapshots = Arc::new(Semaphore::new(snapshot::SNAPSHOTS_MAX));
        Self { queue, members, closed, long_reads, snapshots }
    }

    /// The members.
    pub fn members(&self) -> &Arc<dyn Membership> {
        &self.members
    }

    fn runtime(&self) -> &Runtime {
        self.queue.host().store().runtime()
    }

    /// Where keys are read and written.
    pub fn queue(&self) -> &EtcdQueue {
        &self.queue
    }

    /// Adds who answers to a header.
    fn complete(&self, header: &mut Option<ResponseHeader>) {
        let store = self.queue.host().store();
        let header = header.get_or_insert_default();
        header.cluster_id = store.cluster_id().0;
        header.member_id = store.store_id().0;
        header.raft_term = self.term();
    }

    /// A header that tells no revision.
    pub fn header(&self) -> Option<ResponseHeader> {
        let mut header = None;
        self.complete(&mut header);
        header
    }

    /// The term of the system region as its replica here knows it; 0 if there is none.
    fn term(&self) -> u64 {
        let views = self.queue.host().store().views();
        views.get(RegionId::SYSTEM).map_or(0, |view| view.term)
    }
}

/// Adds the services.
pub fn add(routes: Routes, etcd: &Etcd) -> Routes {
    // Each is a type of its own, so there is no loop.
    routes
        .add_service(
            KvServer::new(etcd.clone())
                .accept_compressed(CompressionEncoding::Gzip)
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .add_service(EtcdBundlesServer::new(etcd.clone()))
        .add_service(WatchServer::new(etcd.clone()).accept_compressed(CompressionEncoding::Gzip))
        .add_service(LeaseServer::new(etcd.clone()).accept_compressed(CompressionEncoding::Gzip))
        .add_service(ClusterServer::new(etcd.clone()).accept_compressed(CompressionEncoding::Gzip))
        .add_service(
            MaintenanceServer::new(etcd.clone()).accept_compressed(CompressionEncoding::Gzip),
        )
        .add_service(
            MetaStorageServer::new(etcd.clone())
                .accept_compressed(CompressionEncoding::Gzip)
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
}
