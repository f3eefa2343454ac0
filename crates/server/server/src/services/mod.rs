//! The gRPC services of the node, all on its one port.
//!
//! | service | implemented in | for |
//! | --- | --- | --- |
//! | `tikvpb.Tikv` | `kv` | data: single calls and the BatchCommands stream |
//! | its Raft calls | `transport::service` | messages and snapshots of other stores |
//! | `deadlock.Deadlock` | `kv::deadlock` | waits for locks, told by other stores |
//! | `pdpb.PD` | `pd_api` | the placement driver |
//! | `keyspacepb.Keyspace` | `pd_api::keyspace` | names of keyspaces |
//! | `resource_manager.*` | `pd_api::resource_manager` | what groups of requests may spend |
//! | `pontoonpb.Backups` | `backup_api` | Pontoon's own backups and restores |
//! | `backup.Backup` | `backup_api` | regions as files of BR, written by stores |
//! | `logbackup.LogBackup` | `backup_api` | how far the log of BR's task has come |
//! | `import_sstpb.ImportSST` | `backup_api` | many sorted rows at once, past the log |
//! | `cdcpb.ChangeData` | `feed` | committed changes, for TiCDC |
//! | `etcdserverpb.*`, `meta_storagepb.*` | `etcd_api` | etcd's keys, leases and watches |
//! | `pontoonpb.EtcdBundles` | `etcd_api` | writes to those keys, from other nodes |
//! | `etcdserverpb.Auth`, `pontoonpb.Access` | `auth::service` | users and roles |
//! | `v3lockpb.*`, `v3electionpb.*` | `etcd_gateway::lock_service` | etcd's locks and elections |
//! | `diagnosticspb.*` | `diagnostics` | the machine and the log, for TiDB's tables |
//! | `debugpb.Debug` | `diagnostics::debug` | metrics, for Lightning |
//! | `resource_usage_agent.*` | `diagnostics::top_sql` | what SQL statements cost |
//! | `grpc.health.v1.Health` | here | serving, as long as the node answers at all |
//!
//! Crate `proxy` forwards calls: to the store that a client names, and to the leader of the
//! placement driver. All services read compressed requests and answer uncompressed.
//!
//! Where to start: [`router`].

mod calls;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use auth::Authenticator;
use auth::restricted::StoreServer;
use config::{Config, Queues};
use kv::{KvService, deadlock};
use membership::{PlacementLink, Remote};
use net::Dialer;
use node::StoreHandle;
use pd_api::{keyspace, resource_manager};
use proto::Routes;
use proxy::Forwarding;
use tokio::sync::watch;
use tonic::codec::CompressionEncoding;
use transport::service::{RaftLimits, RaftParts, RaftService};

pub use self::calls::Calls;

/// Takes the messages of other stores. Streams end when `closed` turns true.
fn replication(
    store: &StoreHandle,
    remote: &Remote,
    queues: Queues,
    closed: watch::Receiver<bool>,
) -> RaftService {
    RaftService::new(RaftParts {
        cluster_id: store.cluster_id(),
        store_id: store.store_id(),
        inbox: Arc::new(store.mailbox().clone()),
        snapshots: store.snapshots().clone(),
        metrics: store.shared_metrics().clone(),
        memory: store.memory().clone(),
        callers: remote.callers().clone(),
        closed,
        limits: RaftLimits {
            waiting_kib_max: (queues.received >> 10) as u32,
            ..RaftLimits::default()
        },
    })
}

/// The calls of a store on a port.
fn store_server(
    calls: Arc<KvService>,
    link: &PlacementLink,
    dialer: &Dialer,
) -> Forwarding<StoreServer> {
    Forwarding::new(StoreServer::new(calls), link.clone(), dialer.clone())
}

/// Routes calls to the services. Streams end when `closed` turns true. An unknown call or service
/// is answered with UNIMPLEMENTED and its name.
pub(crate) fn router(
    calls: &Calls,
    link: &PlacementLink,
    dialer: &Dialer,
    etcd: &etcd_api::Etcd,
    gate: &Authenticator,
    config: &Config,
    closed: &watch::Receiver<bool>,
) -> Routes {
    // It says "serving" for the empty name, which means the whole server, from the start.
    let (_, health) = tonic_health::server::health_reporter();
    let health = health.accept_compressed(CompressionEncoding::Gzip);
    let backups = &calls.backups;
    let routes = Routes::default()
        .add_service(store_server(calls.kv.clone(), link, dialer))
        .add_service(deadlock::server(calls.txn.clone(), link.cluster_id(), closed.clone()))
        .add_service(pd_api::server(calls.pd.clone()))
        .add_service(keyspace::server(calls.pd.clone(), closed.clone()))
        .add_service(backups.import().server())
        .add_service(backups.export_server())
        .add_service(backups.server())
        .add_service(diagnostics::debug::server(link.host().store(), backups.import()))
        .add_service(resource_manager::server(calls.pd.clone(), closed.clone()))
        .add_service(diagnostics::server(&config.data_dir))
        .add_service(diagnostics::top_sql::server(link.host().store(), closed.clone()))
        .add_service(feed::cdc::server(calls.feed.clone()))
        .add_service(backup_api::log::server(link.clone(), closed.clone()))
        .add_service(health);
    let routes = auth::service::add(etcd_api::add(routes, etcd), link.host(), etcd, gate);
    etcd_gateway::lock_service::add(routes, closed)
}
