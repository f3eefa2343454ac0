//! The services of production on a simulated node: their calls are tasks on virtual time, what
//! they ask of the store goes to the shard, and what may wait for the disk takes a while.

use std::sync::Arc;
use std::time::Duration;

use backup_api::{BackupService, log};
use base::StoreId;
use client::StoreRequest;
use etcd_api::{Etcd, EtcdQueue};
use feed::ChangeFeed;
use kv::txn::{LockWaits, TxnService};
use kv::{KvService, safe_ts};
use node::background::heartbeat::Reporter;
use node::background::{repair, user_sync};
use node::lifecycle::startup::Startup;
use node::local_store::{Gc, Mailbox, StoreParts};
use node::testing::NoMembers;
use node::{PlacementHost, PlacementLink, StoreHandle};
use pd_api::PdService;
use placement::Settings;
use proto::metapb;
use proto::tikvpb::tikv_server::Tikv;
use runtime::{OnFatal, Runtime, Task};
use store::snapshot::SnapshotDir;
use store::{LeaderEvent, RegionViews, Report, ShardInput};
use tokio::sync::{mpsc, watch};
use txn::ApiVersion;
use txn::scheduler::Limits;

use super::network::NodeNetwork;
use super::runtime::NodeMachine;
use crate::cluster::plan::backups::BackupPlan;
use crate::cluster::plan::txn::TxnPlan;
use crate::cluster::platform::cold_engine::ColdEngine;
use crate::cluster::platform::errand::Services;
use crate::cluster::platform::executor::{News, Port};
use crate::cluster::platform::machine::Machine;
use crate::cluster::platform::messages::{CLUSTER, CallId, Caller};

/// Takes the next request out of a store's mailbox.
pub(crate) type NextRequest = Box<dyn FnMut() -> Option<ShardInput> + Send>;

/// Calls that come within a moment, with their requests.
pub(crate) type Waiting = Vec<((CallId, Caller), StoreRequest)>;

/// Between two rounds in which followers learn more of the past.
const PAST_INTERVAL: Duration = Duration::from_millis(500);

/// Between two questions for the safe point: no request may take as long.
const SAFE_POINT_INTERVAL: Duration = Duration::from_secs(5);

/// The services of a running store.
pub(crate) struct Calls {
    pub(crate) service: Arc<KvService>,
    backups: BackupService,
    etcd: (EtcdQueue, Etcd),
    pub(crate) txn: TxnService,
    store: StoreHandle,
    link: PlacementLink,
    /// Where the service hears which regions are led here.
    pub(crate) leading: mpsc::UnboundedSender<LeaderEvent>,
    /// The placement driver's service for clients, in case the driver runs here.
    pd: Arc<PdService>,
    /// The queue of reports for the reporter.
    reports: mpsc::UnboundedSender<Report>,
    /// Whether the placement driver took the last heartbeat of the store.
    accepted: watch::Receiver<bool>,
    pub(crate) next: NextRequest,
    /// Client requests that have not begun yet and may travel in one message.
    pub(crate) waiting: Waiting,
    /// Streams end when this sender is dropped.
    open: watch::Sender<bool>,
    _lock_waits: LockWaits,
}

/// The settings of a node's service that the seed decides.
pub(crate) struct ServicePlan {
    pub(crate) txn: Option<TxnPlan>,
    pub(crate) backups: Option<BackupPlan>,
    pub(crate) settings: Settings,
}

impl Calls {
    /// The service of a store, and the tasks that it needs.
    pub(crate) fn start(
        machine: &Machine,
        record: metapb::Store,
        snapshots: &SnapshotDir,
        gc: Gc,
        node: NodeMachine,
        ServicePlan { txn: plan, backups, settings }: ServicePlan,
    ) -> (Self, Vec<Task>) {
        let (mailbox, next) = Mailbox::with_taker();
        let (port, broken) = (node.port.clone(), node.port.clone());
        let store = StoreHandle::new(StoreParts {
            cluster_id: CLUSTER,
            api_version: backups.as_ref().map_or(ApiVersion::V1, |plan| plan.api),
            engine: Arc::new(ColdEngine::new(machine.engine.clone())),
            gc,
            views: Arc::new(RegionViews::new(StoreId(record.id))),
            mailbox,
            snapshots: snapshots.clone(),
            runtime: Runtime::simulated(Arc::new(node)),
            metrics: Arc::default(),
        });
        let host = PlacementHost::new(store.clone(), settings);
        let bucket = backups.as_ref().map(|plan| plan.bucket.clone());
        let link = PlacementLink::new(host.clone(), Arc::new(NodeNetwork { port, bucket }));
        let region_locks_bytes = plan.map_or(0, |plan| plan.memory_bytes);
        let limits = Limits { region_locks_bytes, ..Limits::default() };
        let txn = TxnService::with_limits(store.clone(), link.clone(), limits);
        let (leading, events) = mpsc::unbounded_channel();
        let (tasks, lock_waits) = txn.start(events);
        let mut tasks = Vec::from(tasks);
        let on_fatal: OnFatal = Arc::new(move |reason| broken.tell(News::Broken(reason)));
        let (open, closed) = watch::channel(false);
        let (reports, accepted, reporting) = start_reports(&link, record, on_fatal.clone());
        let (pd, etcd, clerk) = start_pd(&host, &closed);
        let repairs = repair::task(store.clone());
        tasks.extend(reporting.into_iter().chain([host.scheduler(), clerk, repairs]));
        tasks.extend(chores(&link, &txn, plan, backups.is_some(), on_fatal));
        let feed = Arc::new(ChangeFeed::new(link.clone(), txn.clone(), closed.clone()));
        let peers = Arc::new(Nobody);
        let service = KvService::new(store.clone(), link.clone(), txn.clone(), feed, peers, closed);
        let calls = Self {
            service: Arc::new(service),
            backups: BackupService::new(&txn, &link),
            etcd,
            txn,
            store,
            link,
            next: Box::new(next),
            waiting: Vec::new(),
            leading,
            pd,
            reports,
            accepted,
            open,
            _lock_waits: lock_waits,
        };
        tasks.extend(backups.and_then(|plan| plan.pace()).map(|pace| calls.keep_backups(pace)));
        (calls, tasks)
    }

    /// The task that takes the cluster's own backups.
    fn keep_backups(&self, pace: log::Intervals) -> Task {
        let Services { kv, pd, api: etcd, backups, .. } = self.services();
        log::task(
            log::Node { link: self.link.clone(), kv, pd, backups, etcd },
            pace,
            self.open.subscribe(),
        )
    }

    /// The task that keeps the copy of the users, unless the engine fails.
    pub(crate) fn follow_users(&self, port: Port) -> Option<Task> {
        let on_fatal: OnFatal = Arc::new(move |reason| port.tell(News::Broken(reason)));
        let link = self.link.clone();
        let task = user_sync::start(link, false, Arc::new(|_| ()), on_fatal.clone());
        task.map_err(|reason| on_fatal(reason)).ok()
    }

    /// The store, as its services see it.
    pub(crate) fn store(&self) -> &StoreHandle {
        &self.store
    }

    /// The views of all regions.
    pub(crate) fn views(&self) -> &Arc<RegionViews> {
        self.store.shared_views()
    }

    /// The steps of the start that remain once the replicas run.
    pub(crate) fn start_up(&self, record: metapb::Store) -> Startup {
        let link = self.link.clone();
        let accepted = self.accepted.clone();
        Startup { link, record, joins: false, accepted, timeout: Duration::ZERO }
    }

    /// The placement driver, should it run here.
    pub(crate) fn placement(&self) -> &PlacementHost {
        self.link.host()
    }

    /// The placement driver's service for clients.
    pub(crate) fn pd(&self) -> &Arc<PdService> {
        &self.pd
    }

    /// The services, for an errand.
    pub(crate) fn services(&self) -> Services {
        let (kv, pd) = (self.service.clone(), self.pd.clone());
        let (etcd, api) = self.etcd.clone();
        Services { kv, pd, etcd, api, backups: self.backups.clone() }
    }

    /// Whether the placement driver knows that the store lives.
    pub(crate) fn is_accepted(&self) -> bool {
        *self.accepted.borrow()
    }

    /// Told when the service ends.
    pub(crate) fn closed(&self) -> watch::Receiver<bool> {
        self.open.subscribe()
    }

    /// Something is to be told to the placement driver.
    pub(crate) fn report(&self, report: Report) {
        // A service that has ended tells nothing more.
        let _ = self.reports.send(report);
    }

    /// The garbage collection state, with the known safe points.
    pub(crate) fn gc(&self) -> &Gc {
        self.store.gc()
    }
}

/// The tasks that only some runs need.
fn chores(
    link: &PlacementLink,
    txn: &TxnService,
    plan: Option<TxnPlan>,
    has_rounds: bool,
    on_fatal: OnFatal,
) -> Vec<Task> {
    let mut tasks =
        Vec::from_iter(plan.map(|_| safe_ts::task(link.clone(), txn.clone(), PAST_INTERVAL)));
    if has_rounds || plan.is_some_and(|plan| plan.collects()) {
        tasks.push(gc::poll(link.clone(), SAFE_POINT_INTERVAL, on_fatal));
    }
    tasks.extend(has_rounds.then(|| gc::rounds(link.clone(), txn.clone())));
    tasks
}

/// A store's reports to the placement driver: where they go in, whether a heartbeat was taken, and
/// the tasks that pass them on.
fn start_reports(
    link: &PlacementLink,
    record: metapb::Store,
    on_fatal: OnFatal,
) -> (mpsc::UnboundedSender<Report>, watch::Receiver<bool>, [Task; 4]) {
    let (reports, heard) = mpsc::unbounded_channel();
    let reporter = Reporter::new(link.clone(), record, Arc::new(|| (1 << 30, 1 << 29)));
    let (tasks, accepted) = reporter.start(heard, on_fatal);
    (reports, accepted, tasks)
}

/// Creates the placement driver's service for clients, and the task that writes etcd's keys.
fn start_pd(
    host: &PlacementHost,
    closed: &watch::Receiver<bool>,
) -> (Arc<PdService>, (EtcdQueue, Etcd), Task) {
    let (desk, clerk) = EtcdQueue::open(host.clone());
    let etcd = Etcd::new(desk.clone(), Arc::new(NoMembers), closed.clone());
    (Arc::new(pd_api::service(host.clone(), etcd.clone(), closed.clone())), (desk, etcd), clerk)
}

/// Raft messages and snapshots travel otherwise.
struct Nobody;

impl Tikv for Nobody {}
