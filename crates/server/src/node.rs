//! A node, assembled: the page of start-up.
//!
//! ```text
//!   bind ─ folder ─ engine ─ log ─ identity: found, or join ─ recover ─ listen ─ threads
//!        ─ transport ─ serve ─ placement ─ first region ─ announce ─ heartbeats ─ ready
//! ```
//!
//! All checks that can fail the start (a port in use, a folder of another program, a lost entry,
//! another cluster) come before anything runs. The port is served before the node is ready, because
//! its groups need the other stores to elect their leaders. An early client is told the leader, or
//! that there is no leader yet.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, StoreId};
use placement::{API_VERSION_LABEL, GC_LIFE_TIME_LABEL, GC_PAUSED_LABEL};
use proto::metapb;
use service::etcd::Etcd;
use service::hand_over::hand_over;
use service::reporter::Reporter;
use service::runtime::Task;
use service::start_up::StartUp;
use service::txn::{LockWaits, TxnService};
use service::{import, quiet, safe_ts};
use store::{Recovered, ShardInput};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::clock::Clock;
use crate::config::{Config, Cores};
use crate::data_folder::DataFolder;
use crate::disk_watch::{DiskThreads, DiskWatch};
use crate::listener::{self, Services};
use crate::memory::{self, MemoryWatch};
use crate::placement_host::EtcdQueue;
use crate::placement_link::{KnownMembers, LocalMembers, PlacementLink, greet_the_silent};
use crate::runtime::{OnFatal, SweeperThread, Threads};
use crate::services::{Calls, Forwarder};
use crate::store_handle::StoreHandle;
use crate::{COMPATIBLE_VERSION, gc};

mod core;
mod disk;
mod reach;
mod start_error;

use self::core::Core;
use self::disk::Disk;
use self::reach::Reach;
pub use self::start_error::StartError;

/// Calls in progress have so long to end when the node stops.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(300);

/// A running node. Stop it with [`Node::stop`]; when it is dropped it ends at once and in order,
/// but hands nothing over.
pub struct Node {
    address: SocketAddr,
    calls: Calls,
    store: StoreHandle,
    threads: Threads,
    sweeper: SweeperThread,
    /// None for data in memory.
    room: Option<DiskThreads>,
    tasks: JoinSet<()>,
    lock_waits: LockWaits,
    stopping: watch::Sender<bool>,
    closing: watch::Sender<bool>,
    fatal: watch::Receiver<Option<String>>,
    /// Locked until the node is gone.
    _folder: DataFolder,
}

/// A node that is on its way to serve.
type Starting = Pin<Box<dyn Future<Output = Result<Node, StartError>> + Send>>;

impl Node {
    /// Opens the folder and serves. Returns when the cluster knows the store, every region that
    /// lies here alone can be written to, and every other one has a leader (or is not likely to
    /// get one soon).
    pub async fn open(config: Config) -> Result<Self, StartError> {
        Self::open_on(config, Cores::of_machine()).await
    }

    pub(crate) async fn open_on(mut config: Config, cores: Cores) -> Result<Self, StartError> {
        config.check()?;
        memory::size_caches(&mut config);
        let socket = listener::bind(config.listen);
        let socket = socket.map_err(|cause| listen_error(config.listen, cause))?;
        let folder = DataFolder::open(&config.data_dir)?;
        Self::start(config, cores, Some(socket), folder).await
    }

    /// Opens a node without a port, which only this process can call, through its [`Calls`]. The
    /// node forms a cluster of its own. With `in_memory` nothing is written to disk, and the
    /// configured data folder is ignored.
    pub async fn embed(mut config: Config, in_memory: bool) -> Result<Self, StartError> {
        config.check()?;
        memory::size_caches_embedded(&mut config.storage);
        let folder = match in_memory {
            true => DataFolder::in_memory(),
            false => DataFolder::open(&config.data_dir)?,
        };
        Self::start(config, Cores::of_machine(), None, folder).await
    }

    /// A box, so that the threads' work is compiled in this crate, not in each program that starts
    /// a node.
    fn start(
        config: Config,
        cores: Cores,
        socket: Option<TcpSocket>,
        folder: DataFolder,
    ) -> Starting {
        Box::pin(async move {
            let node = Self::assemble(config, cores, socket, folder).await?;
            // Not earlier: a refused start prints nothing but its cause.
            tracing::info!(%cores, shards = cores.places(), "the node is sized");
            Ok(node)
        })
    }

    async fn assemble(
        config: Config,
        cores: Cores,
        socket: Option<TcpSocket>,
        folder: DataFolder,
    ) -> Result<Self, StartError> {
        let clock = Clock::start();
        let reach = Reach::open(&config, socket.as_ref())?;
        let disk = Disk::open(&config, cores, &folder, &clock)?;
        let (ident, joins) = disk.identity(&config, &folder, &clock, &reach).await?;
        let (rocks, cache) = (disk.rocks.clone(), disk.cache());
        let opened = disk.recover(&folder, &ident)?.reachable(socket.is_some())?;
        let listener = socket.map(|socket| listen(socket, &config)).transpose()?;
        let known = KnownMembers::open(folder.members(), &config.join);
        let core = Core::start((&config, cores), clock, &ident, opened, known, &reach)?;
        let Core { store, threads, sweeper, link, members, .. } = core;
        let record = store_record(&store, &reach.advertise, &folder, clock.unix_seconds(), &config);
        let disk = DiskWatch::of(&config, &folder);
        let (closing, closed) = watch::channel(false);
        let reporter = reporter(&link, &record, &disk);
        let stopping = reporter.stopping();
        let (reporting, accepted) = reporter.start(core.reports, core.on_fatal.clone());
        let txn = TxnService::new(store.clone(), link.clone());
        let (txn_tasks, lock_waits) = txn.start(core.leading);
        let (desk, clerk) = EtcdQueue::open(link.host().clone());
        let own = own_tasks(&link, &txn, &config, &members, core.on_fatal);
        let all = reporting.into_iter().chain(txn_tasks).chain(own).chain([clerk]);
        let mut tasks: JoinSet<()> = all.collect();
        let rounds = gc::rounds(link.clone(), txn.clone());
        if listener.is_some() {
            // The memory of a program that has the store within it is not for the store to watch.
            tasks.spawn(MemoryWatch::new(&config, cache, store.memory().clone()).run());
        }
        let forwarder = Forwarder::new(link.host().clone(), members.clone());
        let etcd = Etcd::new(desk, Arc::new(forwarder.clone()), closed.clone());
        let calls = Calls::new(&store, &link, &txn, members.remote(), &etcd, &closed);
        let services = Services::new(&calls, &link, forwarder, &etcd, (&config, cores), closed);
        let serving = listener.map(|listener| listener::serve(listener, services));
        let mut node = Self {
            address: reach.listen,
            calls,
            room: disk.start(rocks, &store).map_err(StartError::Threads)?,
            store,
            threads,
            sweeper,
            tasks,
            lock_waits,
            stopping,
            closing,
            fatal: core.fatal,
            _folder: folder,
        };
        let start = StartUp { link, record, joins, accepted, timeout: join_timeout(&config) };
        if let Err(error) = node.begin(start, serving, &core.recovered).await {
            node.stop().await;
            return Err(error);
        }
        node.tasks.spawn(rounds);
        Ok(node)
    }

    /// From the replicas' first turn on until the node is ready.
    async fn begin(
        &mut self,
        start: StartUp,
        serving: Option<impl Future<Output = ()> + Send + 'static>,
        recovered: &Recovered,
    ) -> Result<(), StartError> {
        for start in recovered.starts.clone() {
            let told = self.threads.mailbox().tell(ShardInput::Create(start));
            told.map_err(|_| StartError::Stopped)?;
        }
        self.tasks.spawn(import::sweep(self.store.clone(), self.closing.subscribe()));
        if let Some(serving) = serving {
            self.tasks.spawn(serving);
        }
        let mut fatal = self.fatal.clone();
        tokio::select! {
            result = start.run(recovered) => result.map_err(StartError::from),
            _ = fatal.wait_for(Option::is_some) => Err(StartError::Stopped),
        }
    }

    /// The node's in-process calls. Calls fail once the node is stopped.
    pub fn calls(&self) -> Calls {
        self.calls.clone()
    }

    /// Where it serves; port 0 if it does not.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Its store.
    pub fn store_id(&self) -> StoreId {
        self.store.store_id()
    }

    /// Its cluster.
    pub fn cluster_id(&self) -> ClusterId {
        self.store.cluster_id()
    }

    /// Waits until the store fails, and says why: the node cannot go on and should be stopped.
    pub async fn failed(&self) -> String {
        let mut fatal = self.fatal.clone();
        match fatal.wait_for(Option::is_some).await {
            Ok(text) => text.clone().expect("waited for"),
            Err(_) => "the store stopped".to_owned(),
        }
    }

    /// Hands over what is led here, then [halts](Self::halt).
    pub async fn stop(self) {
        self.stopping.send_replace(true);
        if self.fatal.borrow().is_none() {
            hand_over(&self.store).await;
        }
        self.halt().await;
    }

    /// Takes no more calls, gives those in progress a moment, writes and applies what was taken,
    /// syncs.
    pub async fn halt(mut self) {
        drop(self.calls);
        self.closing.send_replace(true);
        let drain = async {
            while self.closing.receiver_count() > 0 {
                self.closing.closed().await;
            }
        };
        if tokio::time::timeout(DRAIN_TIMEOUT, drain).await.is_err() {
            tracing::info!("calls still in progress are cut off");
        }
        self.tasks.shutdown().await;
        let threads = self.threads;
        let (sweeper, room) = (self.sweeper, self.room);
        let lock_waits = self.lock_waits;
        let engine = self.store.engine().clone();
        let ended = tokio::task::spawn_blocking(move || {
            drop((sweeper, room, threads));
            drop(lock_waits);
            engine.sync()
        });
        match ended.await {
            Ok(Ok(())) => tracing::info!("stopped"),
            Ok(Err(error)) => {
                tracing::error!(%error, "the last sync failed; the raft log has it all")
            }
            Err(error) => tracing::error!(%error, "the store did not stop in order"),
        }
    }
}

fn listen(socket: TcpSocket, config: &Config) -> Result<TcpListener, StartError> {
    listener::listen(socket, config).map_err(|cause| listen_error(config.listen, cause))
}

fn listen_error(address: SocketAddr, cause: std::io::Error) -> StartError {
    StartError::Listen { address, cause }
}

fn store_record(
    store: &StoreHandle,
    advertise: &str,
    folder: &DataFolder,
    unix_seconds: u64,
    config: &Config,
) -> metapb::Store {
    metapb::Store {
        id: store.store_id().0,
        address: advertise.to_owned(),
        status_address: advertise.to_owned(),
        peer_address: advertise.to_owned(),
        version: COMPATIBLE_VERSION.to_owned(),
        git_hash: env!("CARGO_PKG_VERSION").to_owned(),
        start_timestamp: i64::try_from(unix_seconds).unwrap_or(i64::MAX),
        deploy_path: folder.path().display().to_string(),
        node_state: metapb::NodeState::Serving.into(),
        labels: labels(config, store),
        ..Default::default()
    }
}

/// The store's labels: the configured labels, the API version (fixed once there are data), and the
/// store's settings of garbage collection. Without a life time the cluster keeps the last one told.
fn labels(config: &Config, store: &StoreHandle) -> Vec<metapb::StoreLabel> {
    let label =
        |key: &str, value: &str| metapb::StoreLabel { key: key.into(), value: value.into() };
    let own = [API_VERSION_LABEL, GC_LIFE_TIME_LABEL, GC_PAUSED_LABEL];
    let is_own = |key: &str| own.iter().any(|own| key.eq_ignore_ascii_case(own));
    let given = config.server.labels.iter().filter(|(key, _)| !is_own(key));
    let mut labels: Vec<_> = given.map(|(key, value)| label(key, value)).collect();
    labels.push(label(API_VERSION_LABEL, store.api_version().name()));
    let life_time = config.gc.life_time.map(|time| time.life_time().to_string());
    labels.extend(life_time.map(|time| label(GC_LIFE_TIME_LABEL, &time)));
    labels.push(gc::paused_label(store));
    labels
}

fn reporter(link: &PlacementLink, record: &metapb::Store, disk: &DiskWatch) -> Reporter {
    let disk = disk.clone();
    Reporter::new(link.clone(), record.clone(), Arc::new(move || disk.space()))
}

/// The node's background tasks, apart from reporting and transactions.
fn own_tasks(
    link: &PlacementLink,
    txn: &TxnService,
    config: &Config,
    members: &LocalMembers,
    on_fatal: OnFatal,
) -> [Task; 5] {
    [
        link.host().scheduler(),
        Box::pin(greet_the_silent(link.host().clone(), members.clone())),
        safe_ts::task(link.clone(), txn.clone(), config.raft.safe_ts_interval.0),
        gc::poll(link.clone(), config.gc.poll_interval.0, on_fatal),
        quiet::task(link.host().store().clone()),
    ]
}

fn join_timeout(config: &Config) -> Duration {
    Duration::from_secs(config.join_timeout_s.into())
}
