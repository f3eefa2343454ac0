//! A node, assembled: the page of start-up. Also shutdown, with the grace period for calls in
//! progress.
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

mod addresses;
mod core;
mod disk;
mod identity;
mod start_error;

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use backup_api::import;
use base::{ClusterId, StoreId};
use config::{Config, Cores, EtcdQuota, Queues, Setup};
use data_dir::DataDir;
use etcd_api::{Etcd, EtcdQueue};
use kv::safe_ts;
use kv::txn::{LockWaits, TxnService};
use membership::rejoin::{self, Damage, Watch};
use membership::{KnownMembers, LocalMembers, PlacementLink, greet_the_silent};
use node::background::heartbeat::Reporter;
use node::background::{idle_flush, scrub, user_sync};
use node::lifecycle::startup::Startup;
use node::lifecycle::transfer_leaders::hand_over;
use node::{COMPATIBLE_VERSION, StoreHandle};
use placement::{API_VERSION_LABEL, GC_LIFE_TIME_LABEL, GC_PAUSED_LABEL};
use proto::metapb;
use proxy::Forwarder;
use resources::disk_space::{DiskMonitor, DiskThreads};
use resources::memory::{self, MemoryWatch};
use runtime::Task;
use runtime::clock::Clock;
use storage::engine::{BlockCache, Cf};
use storage::keys::ACCESS_TABLE;
use store::{Recovered, ReplicaStart, ShardInput, StoreIdent};
use threads::{OnFatal, SweeperThread, Threads};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::addresses::{NodeAddresses, Port};
use self::core::Core;
use self::disk::Disk;
use self::identity::{damaged, identify};
pub use self::start_error::StartError;
use crate::listener::{self, Services};
use crate::services::Calls;
use crate::settings::LiveSettings;
use crate::status_port::{Shown, StatusPort};

/// Calls in progress have so long to end when the node stops.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(300);

/// A running node. Stop it with [`Node::stop`]; when it is dropped it ends at once and in order,
/// but hands nothing over.
pub struct Node {
    address: SocketAddr,
    calls: Calls,
    pub(crate) pages: axum::Router,
    /// This start has founded the cluster, or finished its founding.
    pub(crate) has_founded: bool,
    pub(crate) settings: LiveSettings,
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
    rejoin: Watch,
    /// Locked until the node is gone.
    folder: DataDir,
}

/// A node that is on its way to serve.
type Starting = Pin<Box<dyn Future<Output = Result<Node, StartError>> + Send>>;

impl Node {
    /// Opens the folder and serves. Returns when the cluster knows the store, every region that
    /// lies here alone can be written to, and every other one has a leader (or is not likely to
    /// get one soon).
    pub async fn open(config: Config) -> Result<Self, StartError> {
        Self::open_on(config.clone(), &config.into()).await
    }

    /// `config` is the settled configuration of `setup`.
    pub(crate) async fn open_on(mut config: Config, setup: &Setup) -> Result<Self, StartError> {
        config.check()?;
        memory::size_caches(&mut config);
        let socket = connection::bind(config.listen);
        let socket = socket.map_err(|cause| listen_error(config.listen, cause))?;
        rejoin::resume(&config).await;
        let folder = DataDir::open(&config).await?;
        let takes_recorded_version = setup.takes_recorded_version();
        let port = Port {
            socket,
            gathers: setup.may_found_together(),
            takes_recorded_version,
            etcd_quota: setup.etcd_quota(),
            etcd_progress: setup.etcd_progress,
        };
        let node = Self::start(config, setup.cores(), Some(port), folder).await?;
        Ok(node.scrubbed_within(setup.scrub_interval()))
    }

    /// Opens a node without a port, which only this process can call, through its [`Calls`]. The
    /// node forms a cluster of its own. With `in_memory` nothing is written to disk, and the
    /// configured data folder is ignored.
    pub async fn embed(mut config: Config, in_memory: bool) -> Result<Self, StartError> {
        config.check()?;
        memory::size_caches_embedded(&mut config.storage);
        let folder = match in_memory {
            true => DataDir::in_memory(),
            false => DataDir::open(&config).await?,
        };
        let node = Self::start(config, Cores::of_machine(), None, folder).await?;
        Ok(node.scrubbed_within(scrub::INTERVAL_DEFAULT))
    }

    fn scrubbed_within(mut self, interval: Duration) -> Self {
        self.tasks.spawn(scrub::task(self.store.clone(), interval));
        self
    }

    /// A box, so that the threads' work is compiled in this crate, not in each program that starts
    /// a node.
    fn start(config: Config, cores: Cores, port: Option<Port>, folder: DataDir) -> Starting {
        Box::pin(async move {
            let node = Self::assemble(config, cores, port, folder).await?;
            // Not earlier: a refused start prints nothing but its cause.
            tracing::info!(%cores, shards = cores.places(), "the node is sized");
            Ok(node)
        })
    }

    async fn assemble(
        mut config: Config,
        cores: Cores,
        port: Option<Port>,
        folder: DataDir,
    ) -> Result<Self, StartError> {
        let (clock, reach) = (Clock::start(), NodeAddresses::open(&config, port.as_ref())?);
        let disk = Disk::open(&config, cores, &folder, &clock)?;
        let (ident, joins) = identify(&disk, &mut config, &folder, (&clock, &reach)).await?;
        let (rocks, cache) = (disk.rocks.clone(), disk.cache());
        let opened = disk.recover(&folder, &ident)?.reachable(port.is_some())?;
        let of_etcd = port.as_ref().map(|it| (it.etcd_quota, it.etcd_progress)).unwrap_or_default();
        let listener = port.map(|port| listen(port.socket, &config)).transpose()?;
        let known = KnownMembers::open(folder.members(), &config.join);
        let core = Core::start((&config, cores), clock, &ident, opened, known, &reach)?;
        let Core { store, threads, sweeper, link, members, .. } = core;
        let record = store_record(&store, &reach.advertise, &folder, clock.unix_seconds(), &config);
        let (disk, (closing, closed)) = (DiskMonitor::of(&config, &folder), watch::channel(false));
        let reporter = reporter(&link, &record, &disk);
        let stopping = reporter.stopping();
        let (reporting, accepted) = reporter.start(core.reports, core.on_fatal.clone());
        let txn = TxnService::new(store.clone(), link.clone());
        let (txn_tasks, lock_waits) = txn.start(core.leading);
        configure_etcd(&link, &config, of_etcd);
        let (desk, clerk) = EtcdQueue::open(link.host().clone());
        let rejoin = Watch::new(&folder, &store, members.remote());
        let own = own_tasks((&link, joins), &txn, &config, (&members, &rejoin), core.on_fatal)?;
        let mut tasks = reporting.into_iter().chain(txn_tasks).chain(own).chain([clerk]).collect();
        let settings = live_settings((&config, &folder), &link, cache, &listener, &mut tasks);
        let forwarder = Forwarder::new(link.host().clone(), members.clone(), &config);
        let etcd = Etcd::new(desk, Arc::new(forwarder.clone()), closed.clone());
        let calls = Calls::new(&link, &txn, members.remote(), &etcd, Queues::of(&config), &closed);
        let backups = calls.keep_backups(&link, &etcd, &closed);
        let setup = (&config, cores, &settings, &disk);
        let services = Services::new(&calls, &link, forwarder, &etcd, setup, closed);
        let node = Self {
            address: reach.listen,
            calls,
            settings,
            pages: services.pages(),
            has_founded: is_founding(&ident, &core.recovered),
            room: disk.start(rocks, &store, &folder).map_err(StartError::Threads)?,
            store,
            threads,
            sweeper,
            tasks,
            lock_waits,
            stopping,
            closing,
            fatal: core.fatal,
            rejoin,
            folder,
        };
        let later = [gc::rounds(link.clone(), txn), backups];
        let start = Startup { link, record, joins, accepted, timeout: join_timeout(&config) };
        let mut node = node.begin_or_stop(start, listener, services, &core.recovered).await?;
        node.tasks.extend(later);
        Ok(node)
    }

    /// Damage that fails the store meanwhile is the cause of a failed start.
    async fn begin_or_stop(
        mut self,
        start: Startup,
        listener: Option<TcpListener>,
        services: Services,
        recovered: &Recovered,
    ) -> Result<Self, StartError> {
        let Err(error) = self.begin(start, listener, services, recovered).await else {
            return Ok(self);
        };
        let (fatal, path) = (self.fatal.clone(), self.folder.path().to_owned());
        self.stop().await;
        let failure = fatal.borrow().clone().filter(|text| text.contains(store::DAMAGED));
        Err(failure.map_or(error, |text| damaged(&path, text)))
    }

    /// From the replicas' first turn on until the node is ready.
    async fn begin(
        &mut self,
        start: Startup,
        listener: Option<TcpListener>,
        services: Services,
        recovered: &Recovered,
    ) -> Result<(), StartError> {
        for start in recovered.starts.clone() {
            let told = self.threads.mailbox().tell(ShardInput::Create(start));
            told.map_err(|_| StartError::Stopped)?;
        }
        self.tasks.spawn(import::sweep(self.store.clone(), self.closing.subscribe()));
        if let Some(listener) = listener {
            self.tasks.spawn(listener::serve(listener, services));
        }
        if start.joins {
            // The store gets no data before it knows whom to refuse.
            start.link.host().access().settled().await;
        }
        let mut fatal = self.fatal.clone();
        tokio::select! {
            result = start.run(recovered) => result.map_err(StartError::from),
            _ = fatal.wait_for(Option::is_some) => Err(StartError::Stopped),
        }
    }

    /// Shows the node on the port for as long as the node runs.
    pub(crate) fn show_on(&mut self, port: StatusPort) {
        let (pages, store) = (self.pages.clone(), self.store.clone());
        self.tasks.spawn(port.show(Shown { pages, store, stopping: self.stopping.subscribe() }));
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

    /// Waits until the store has a damaged file that it cannot drop, and the cluster can do without
    /// the store. The node serves meanwhile. To replace the store, stop the node and call
    /// [`Damage::leave`].
    pub async fn replaceable(&self) -> Damage {
        Box::pin(self.rejoin.until_replaceable()).await
    }

    /// The damage behind a text of [`failed`](Self::failed), if a new store is the remedy.
    pub fn damage_in(&self, failure: &str) -> Option<Damage> {
        self.rejoin.damage_in(failure)
    }

    /// Hands over what is led here, then [halts](Self::halt).
    pub async fn stop(self) {
        self.stopping.send_replace(true);
        if self.fatal.borrow().is_none() {
            hand_over(&self.store, self.threads.returns.found_in()).await;
        }
        self.halt().await;
    }

    /// Takes no more calls, gives those in progress a moment, writes and applies what was taken,
    /// syncs.
    pub async fn halt(mut self) {
        drop((self.calls, self.pages, self.settings, self.rejoin));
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

/// Whether the store is the founder, and has not got as far as the cluster's first region.
fn is_founding(ident: &StoreIdent, recovered: &Recovered) -> bool {
    let is_alone =
        |start: &ReplicaStart| start.region.id.is_system() && start.region.peers.len() == 1;
    ident.store_id == StoreId::FOUNDER && recovered.starts.iter().all(is_alone)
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
    folder: &DataDir,
    unix_seconds: u64,
    config: &Config,
) -> metapb::Store {
    metapb::Store {
        id: store.store_id().0,
        address: advertise.to_owned(),
        status_address: advertise.to_owned(),
        peer_address: advertise.to_owned(),
        version: COMPATIBLE_VERSION.to_owned(),
        git_hash: placement::release(),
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

fn reporter(link: &PlacementLink, record: &metapb::Store, disk: &DiskMonitor) -> Reporter {
    let disk = disk.clone();
    Reporter::new(link.clone(), record.clone(), Arc::new(move || disk.space()))
}

/// The node's background tasks, apart from reporting and transactions.
fn own_tasks(
    (link, joins): (&PlacementLink, bool),
    txn: &TxnService,
    config: &Config,
    (members, rejoin): (&LocalMembers, &Watch),
    on_fatal: OnFatal,
) -> Result<Vec<Task>, StartError> {
    // The follower's error does not tell a damaged file from other failures of the read.
    link.host().store().engine().get(Cf::Raft, &ACCESS_TABLE)?;
    let credential = members.dialer().credential().clone();
    let on_table = Arc::new(move |table: &_| auth::show_proof(&credential, table));
    let follower = user_sync::start(link.clone(), joins, on_table, on_fatal.clone());
    let unreadable = |why| damaged(&config.data_dir, why);
    Ok(vec![
        follower.map_err(unreadable)?,
        link.host().scheduler(),
        Box::pin(greet_the_silent(link.host().clone(), members.clone())),
        safe_ts::task(link.clone(), txn.clone(), config.raft.safe_ts_interval.0),
        gc::poll(link.clone(), config.gc.poll_interval.0, on_fatal),
        idle_flush::task(link.host().store().clone()),
        node::background::repair::task(link.host().store().clone()),
        Box::pin(rejoin.start()),
    ])
}

/// The settings that can change, and the tasks for memory and keys that obey them. The memory of
/// a program that has the store within it is not for the store to watch.
fn live_settings(
    (config, folder): (&Config, &DataDir),
    link: &PlacementLink,
    cache: Option<BlockCache>,
    port: &Option<TcpListener>,
    tasks: &mut JoinSet<()>,
) -> LiveSettings {
    let memory = link.host().store().memory();
    let watch = port.is_some().then(|| MemoryWatch::new(config, cache, memory.clone()));
    let cache = watch.as_ref().map(MemoryWatch::cache_size);
    let settings = LiveSettings::new(config, link, cache, folder.encryption.clone());
    tasks.spawn(folder.encryption.clone().look_after(link.host().store().clone()));
    tasks.extend(watch.map(MemoryWatch::run));
    settings
}

fn configure_etcd(link: &PlacementLink, config: &Config, of_etcd: (EtcdQuota, Option<Duration>)) {
    let (quota, progress) = of_etcd;
    link.host().limit_etcd(quota.limits(config));
    if let Some(interval) = progress {
        link.host().etcd().set_progress_interval(interval);
    }
}

fn join_timeout(config: &Config) -> Duration {
    Duration::from_secs(config.join_timeout_s.into())
}
