//! The gRPC services of the node, all on its one port.
//!
//! ```text
//!   tikvpb.Tikv            service::kv         data: single calls and the BatchCommands stream
//!   pdpb.PD                service::pd         the placement driver
//!   pontoonpb.Backups      service::backup     Pontoon's own backups and restores
//!   backup.Backup          service::backup     regions as files of BR, written by stores
//!   debugpb.Debug          debug               metrics, for Lightning
//!   deadlock.Deadlock      service::deadlock   waits for locks, told by other stores
//!   import_sstpb.ImportSST  service::backup    many sorted rows at once, past the log
//!   keyspacepb.Keyspace    service::keyspace   names of keyspaces
//!   etcdserverpb.*         service::etcd       etcd's keys, leases and watches, as rows of the
//!   meta_storagepb.*                           placement driver; the same in other messages
//!   resource_manager.*     service::resource_manager   what groups of requests may spend
//!   grpc.health.v1.Health            serving, as long as the node answers at all
//! ```
//!
//! Calls are handled in crate `service`. This module receives messages from other stores (`raft`),
//! and forwards calls: to the store that a client names (`forward`), and to the leader of the
//! placement driver (`to_leader`). All services read compressed requests and answer uncompressed.
//!
//! Where to start: [`router`].

mod calls;
mod debug;
mod forward;
pub(crate) mod raft;
#[cfg(test)]
mod tests;
mod to_leader;

pub use calls::Calls;
pub(crate) use to_leader::{Forwarder, Route};

use std::sync::Arc;

use axum::Router;
use net::Dialer;
use proto::tikvpb::tikv_server::TikvServer;
use service::backup::BackupService;
use service::{KvService, deadlock, etcd, keyspace, pd, resource_manager};
use tokio::sync::watch;
use tonic::codec::CompressionEncoding;
use tonic::service::Routes;

use self::forward::Forwarding;
use self::raft::{RaftLimits, RaftParts, RaftService};
use crate::placement_link::{PlacementLink, Remote};
use crate::store_handle::StoreHandle;

/// The largest request that a store reads, unpacked. Far more than is taken.
const REQUEST_BYTES_MAX: usize = 256 << 20;

/// Takes the messages of other stores. Streams end when `closed` turns true.
fn replication(store: &StoreHandle, remote: &Remote, closed: watch::Receiver<bool>) -> RaftService {
    RaftService::new(RaftParts {
        cluster_id: store.cluster_id(),
        store_id: store.store_id(),
        inbox: Arc::new(store.mailbox().clone()),
        snapshots: store.snapshots().clone(),
        metrics: store.shared_metrics().clone(),
        memory: store.memory().clone(),
        callers: remote.callers().clone(),
        closed,
        limits: RaftLimits::default(),
    })
}

/// The calls of a store on a port. Requests that are too large are read, up to a point, so that
/// they get the answer that clients understand.
fn store_server(
    calls: Arc<KvService>,
    link: &PlacementLink,
    dialer: &Dialer,
) -> Forwarding<TikvServer<KvService>> {
    let service = TikvServer::from_arc(calls)
        .accept_compressed(CompressionEncoding::Gzip)
        .max_decoding_message_size(REQUEST_BYTES_MAX);
    Forwarding::new(service, link.clone(), dialer.clone())
}

/// Routes calls to the services. Streams end when `closed` turns true. An unknown call or service
/// is answered with UNIMPLEMENTED and its name.
pub(crate) fn router(
    calls: &Calls,
    link: &PlacementLink,
    dialer: &Dialer,
    etcd: &etcd::Etcd,
    closed: &watch::Receiver<bool>,
) -> Router {
    // It says "serving" for the empty name, which means the whole server, from the start.
    let (_, health) = tonic_health::server::health_reporter();
    let health = health.accept_compressed(CompressionEncoding::Gzip);
    let backups = BackupService::new(&calls.txn, link);
    let routes = Routes::new(store_server(calls.kv.clone(), link, dialer))
        .add_service(deadlock::server(calls.txn.clone(), link.cluster_id(), closed.clone()))
        .add_service(pd::server(calls.pd.clone()))
        .add_service(keyspace::server(calls.pd.clone(), closed.clone()))
        .add_service(backups.import().server())
        .add_service(backups.export_server())
        .add_service(backups.server())
        .add_service(debug::server(link.host().store(), backups.import()))
        .add_service(resource_manager::server(calls.pd.clone(), closed.clone()))
        .add_service(health);
    etcd::add(routes, etcd).into_axum_router()
}
