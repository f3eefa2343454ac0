//! The service as a client sees it: real messages over a connection in memory, a real store on a
//! memory engine and a memory disk.

mod calls;
mod disk;
mod errors;
mod streams;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, Peer, PeerId, Region, RegionId, StoreId};
use bytes::Bytes;
use hyper_util::rt::TokioIo;
use kv::txn::TxnService;
use membership::{Brake, KnownMembers, LocalMembers, PlacementLink, Remote};
use net::Dialer;
use node::local_store::{Gc, StoreParts};
use node::metrics::Metrics;
use node::{PlacementHost, StoreHandle};
use placement::Settings;
use proto::kvrpcpb::{self, Context};
use proto::metapb;
use proto::tikvpb::tikv_client::TikvClient;
use runtime::Runtime;
use runtime::clock::Clock;
use storage::disk::MemoryDisk;
use storage::engine::{Engine, MemoryEngine};
use storage::log::{LogBatch, LogOptions, RaftLog};
use store::snapshot::SnapshotDir;
use store::{
    LogWriter, RegionViews, Report, Shard, ShardConfig, ShardInput, StoreIdent, bootstrap,
};
use threads::{Mailbox, OnFatal, Parts, Peers, Threads};
use tokio::sync::{mpsc, watch};
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint, Server};
use transport::Resolver;
use txn::ApiVersion;

use crate::network::GrpcNetwork;

const MODES: [ApiVersion; 3] = [ApiVersion::V1, ApiVersion::V1Ttl, ApiVersion::V2];

const CLUSTER: ClusterId = ClusterId(77);
const STORE: StoreId = StoreId(1);
const REGION: RegionId = RegionId(2);
const PEER: PeerId = PeerId(3);

/// A store of one region, which it leads.
struct Node {
    store: StoreHandle,
    views: Arc<RegionViews>,
    threads: Option<Threads>,
    closing: watch::Sender<bool>,
    api: ApiVersion,
}

impl Node {
    /// Of all keys.
    async fn start(api: ApiVersion) -> Self {
        Self::start_with(api, |region| region).await
    }

    /// Of the region that `change` makes.
    async fn start_with(api: ApiVersion, change: impl FnOnce(Region) -> Region) -> Self {
        let region = change(Region::first(REGION, Peer::voter(PEER, STORE)));
        Self::start_on(Arc::new(MemoryEngine::new()), api, region).await
    }

    async fn start_on(engine: Arc<dyn Engine>, api: ApiVersion, region: Region) -> Self {
        let gc = Gc::new();
        let mut log = open_log();
        found(&*engine, &mut log, api, &region);
        let recovered = store::recover(&*engine, &log.reader(), STORE).expect("just founded");

        let clock = Clock::start();
        let metrics = Arc::new(Metrics::default());
        let views = Arc::new(RegionViews::new(STORE));
        let config = ShardConfig { tick: Duration::from_millis(10), ..ShardConfig::default() };
        let (leads, mut leading) = mpsc::unbounded_channel();
        let disk = Arc::new(MemoryDisk::new());
        let snapshots = SnapshotDir::open(disk, Path::new("snap"), &[]).expect("empty");
        let resolver: Resolver = Arc::new(|_| Box::pin(async { None }));
        let parts = Parts {
            queues: <_>::default(),
            shards: Shard::several(3, config, log.reader(), views.clone()),
            log_writer: LogWriter::new(log),
            feed: views.system_feed().clone(),
            taps: views.taps().clone(),
            engine: engine.clone(),
            snapshots: snapshots.clone(),
            gc: gc.clone(),
            peers: Peers {
                cluster_id: CLUSTER,
                store_id: STORE,
                advertise: String::new(),
                resolver,
            },
            clock,
            metrics: metrics.clone(),
            on_report: Box::new(move |report| drop(leads.send(report))),
            on_leading: Box::new(drop),
            on_fatal: Arc::new(|text| panic!("{text}")),
        };
        let threads = Threads::start(parts).expect("there are threads");
        for start in recovered.starts {
            let told = threads.mailbox().tell(ShardInput::Create(start));
            assert!(told.is_ok(), "the store runs");
        }
        assert!(matches!(leading.recv().await, Some(Report::Leads(_))));

        let mailbox = threads.mailbox().clone();
        let cluster_id = CLUSTER;
        let api_version = api;
        let store = StoreHandle::new(StoreParts {
            cluster_id,
            api_version,
            engine,
            gc,
            views: views.clone(),
            mailbox,
            snapshots,
            runtime: Runtime::tokio(clock),
            metrics,
        });
        let (closing, _) = watch::channel(false);
        Self { store, views, threads: Some(threads), closing, api }
    }

    /// The same store for reads; writes lie in a mailbox until they are taken out of it.
    fn without_writer(&self) -> (StoreHandle, impl FnMut() -> Option<ShardInput>) {
        let (mailbox, next) = Mailbox::with_taker();
        let store = StoreHandle::new(StoreParts {
            cluster_id: CLUSTER,
            api_version: self.api,
            engine: self.store.engine().clone(),
            gc: self.store.gc().clone(),
            views: self.views.clone(),
            mailbox,
            snapshots: self.store.snapshots().clone(),
            runtime: self.store.runtime().clone(),
            metrics: self.store.shared_metrics().clone(),
        });
        (store, next)
    }

    /// A client on a connection of its own.
    async fn client(&self) -> TikvClient<Channel> {
        TikvClient::new(self.channel().await).max_decoding_message_size(usize::MAX)
    }

    async fn channel(&self) -> Channel {
        self.channel_to(&self.store).await
    }

    /// A connection to the services of a store.
    async fn channel_to(&self, store: &StoreHandle) -> Channel {
        let (near, far) = tokio::io::duplex(1 << 20);
        let host = PlacementHost::new(store.clone(), Settings::default());
        let remote =
            Remote::new(store.cluster_id(), "127.0.0.1:1", &Dialer::default(), Box::new(Vec::new));
        let resolver: Resolver = Arc::new(|_| Box::pin(async { None }));
        let on_fatal: OnFatal = Arc::new(drop);
        let brake =
            Brake::open(&crate::Config::default(), false, &on_fatal).expect("no file is read");
        let members = LocalMembers::new(store.engine(), &self.views, &remote, "127.0.0.1:1", brake);
        let known = KnownMembers::open(None, &[]);
        let network = GrpcNetwork::new(&resolver, &remote, &members, &known, false);
        let link = PlacementLink::new(host, Arc::new(network));
        let txn = TxnService::new(store.clone(), link.clone());
        let closed = self.closing.subscribe();
        let raft = Arc::new(super::replication(store, &remote, <_>::default(), closed.clone()));
        let feed = Arc::new(feed::ChangeFeed::new(link.clone(), txn.clone(), closed.clone()));
        let calls = kv::KvService::new(store.clone(), link.clone(), txn, feed, raft, closed);
        let service = super::store_server(Arc::new(calls), &link, &Dialer::default());
        let router = Routes::new(service).into_axum_router();
        let server = Server::builder().add_routes(Routes::from(router));
        let incoming = tokio_stream::iter([Ok::<_, std::io::Error>(far)]);
        tokio::spawn(server.serve_with_incoming(incoming));
        let mut near = Some(near);
        let connector = tower::service_fn(move |_| {
            let near = near.take().map(TokioIo::new);
            async move { near.ok_or_else(|| std::io::Error::other("one connection only")) }
        });
        let endpoint = Endpoint::from_static("http://node");
        endpoint.connect_with_connector(connector).await.expect("in memory")
    }

    /// A context that is right in everything.
    fn context(&self) -> Option<Context> {
        let peer = metapb::Peer { id: PEER.0, store_id: STORE.0, ..Default::default() };
        Some(Context {
            region_id: REGION.0,
            region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version: 1 }),
            peer: Some(peer),
            api_version: if self.api == ApiVersion::V2 { 2 } else { 0 },
            ..Default::default()
        })
    }

    /// A key as a client of this mode spells it.
    fn key(&self, name: &str) -> Bytes {
        match self.api {
            ApiVersion::V2 => [b"r\0\0\x01", name.as_bytes()].concat().into(),
            ApiVersion::V1 | ApiVersion::V1Ttl => Bytes::copy_from_slice(name.as_bytes()),
        }
    }

    fn get(&self, name: &str) -> kvrpcpb::RawGetRequest {
        let context = self.context();
        let key = self.key(name);
        kvrpcpb::RawGetRequest { context, key, ..Default::default() }
    }

    fn put(&self, name: &str, value: impl Into<Bytes>) -> kvrpcpb::RawPutRequest {
        let context = self.context();
        let key = self.key(name);
        let value = value.into();
        kvrpcpb::RawPutRequest { context, key, value, ..Default::default() }
    }

    fn scan(&self, start: &str, end: &str, limit: u32) -> kvrpcpb::RawScanRequest {
        let start_key = self.key(start);
        let end_key = self.key(end);
        let context = self.context();
        kvrpcpb::RawScanRequest { context, start_key, end_key, limit, ..Default::default() }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(threads) = self.threads.take() {
            drop(threads);
        }
    }
}

fn open_log() -> RaftLog {
    let disk = Arc::new(MemoryDisk::new());
    RaftLog::open(disk, Path::new("log"), LogOptions::default()).expect("an empty disk")
}

/// Creates the state that the first start of a node leaves behind.
fn found(engine: &dyn Engine, log: &mut RaftLog, api: ApiVersion, region: &Region) {
    let api_version = i32::from(api.number());
    let ident = StoreIdent { cluster_id: CLUSTER, store_id: STORE, api_version };
    bootstrap::bootstrap_store(engine, &ident).expect("an empty engine");
    bootstrap::prepare_region(engine, region).expect("memory");
    let mut batch = LogBatch::new();
    bootstrap::initial_log(&mut batch, region.id);
    log.write(&batch).and_then(|()| log.sync()).expect("memory");
    bootstrap::clear_prepared(engine).expect("memory");
}
