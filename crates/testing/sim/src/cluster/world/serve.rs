//! The service of production (crate `service`) on a simulated node: its calls are tasks on virtual
//! time, what it asks of the store goes to the shard, and what may wait for the disk takes a while.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use backup_api::{BackupService, log};
use base::{StoreId, TimeStamp};
use client::{StoreReply, StoreRequest};
use etcd_api::{Etcd, EtcdQueue};
use feed::ChangeFeed;
use futures_util::future::ready;
use futures_util::{StreamExt, stream};
use kv::txn::{LockWaits, TxnService};
use kv::{KvService, safe_ts};
use node::background::heartbeat::Reporter;
use node::background::{repair, user_sync};
use node::lifecycle::startup::Startup;
use node::local_store::{Gc, Mailbox, StoreParts};
use node::network::PlacementCall;
use node::testing::NoMembers;
use node::{PlacementHost, PlacementLink, StoreHandle};
use pd_api::PdService;
use placement::Settings;
use proto::deadlock::DeadlockRequest;
use proto::tikvpb::batch_commands_request::Request as Command;
use proto::tikvpb::batch_commands_response::Response;
use proto::tikvpb::tikv_server::Tikv;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use proto::{kvrpcpb, metapb};
use runtime::{Cores, OnFatal, Runtime, Task};
use store::snapshot::SnapshotDir;
use store::{
    LeaderEvent, Proposal, ReadFrom, RegionViews, Report, RequestHeader, ShardInput, Write,
};
use tokio::sync::{mpsc, watch};
use txn::ApiVersion;
use txn::scheduler::Limits;

use super::backups::{BackupPlan, Services};
use super::boot::CLUSTER;
use super::cold::ColdEngine;
use super::event::{CallId, Caller, Event, Purpose, Reply, Request, Slot};
use super::node_machine::NodeMachine;
use super::node_network::NodeNetwork;
use super::process::Machine;
use super::txn::{Ask, LeafId, News, Owner, Port, TxnPlan, ask_for_commit_ts};
use super::world::World;

/// Work for a thread that may wait for the disk.
pub(crate) type Work = Box<dyn FnOnce() + Send>;

/// Takes the next request out of a store's mailbox.
type NextRequest = Box<dyn FnMut() -> Option<ShardInput> + Send>;

/// Calls that come within a moment, with their requests.
type Waiting = Vec<((CallId, Caller), StoreRequest)>;

/// Between two rounds in which followers learn more of the past.
const PAST_INTERVAL: Duration = Duration::from_millis(500);

/// Between two questions for the safe point: no request may take as long.
const SAFE_POINT_INTERVAL: Duration = Duration::from_secs(5);

/// The services of a running store.
pub(crate) struct Calls {
    service: Arc<KvService>,
    backups: BackupService,
    etcd: (EtcdQueue, Etcd),
    txn: TxnService,
    store: StoreHandle,
    link: PlacementLink,
    /// Where the service hears which regions are led here.
    leading: mpsc::UnboundedSender<LeaderEvent>,
    /// The placement driver's service for clients, in case the driver runs here.
    pd: Arc<PdService>,
    /// The queue of reports for the reporter.
    reports: mpsc::UnboundedSender<Report>,
    /// Whether the placement driver took the last heartbeat of the store.
    accepted: watch::Receiver<bool>,
    next: NextRequest,
    /// Client requests that have not begun yet and may travel in one message.
    waiting: Waiting,
    /// Streams end when this sender is dropped.
    open: watch::Sender<bool>,
    _lock_waits: LockWaits,
}

/// Replies that are about to leave, each with its node and the node's life.
#[derive(Clone, Default)]
pub(crate) struct Served(Arc<Mutex<Vec<Answer>>>);

/// With the request, if the answer is noted for the checks.
type Answer = (Slot, u64, (CallId, Caller), Option<Box<StoreRequest>>, StoreReply);

impl Served {
    fn push(&self, answer: Answer) {
        self.0.lock().expect("one thread").push(answer);
    }

    fn take(&self) -> Vec<Answer> {
        std::mem::take(&mut *self.0.lock().expect("one thread"))
    }
}

/// The settings of a node's service that the seed decides.
struct ServicePlan {
    txn: Option<TxnPlan>,
    backups: Option<BackupPlan>,
    settings: Settings,
}

impl Calls {
    /// The service of a store, and the tasks that it needs.
    fn start(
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
        let link = PlacementLink::new(
            host.clone(),
            Arc::new(NodeNetwork { port, shelf: backups.as_ref().map(|plan| plan.shelf.clone()) }),
        );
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
        let service = KvService::new(
            store.clone(),
            link.clone(),
            txn.clone(),
            feed,
            Arc::new(Nobody),
            closed,
        );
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
    fn follow_users(&self, port: Port) -> Option<Task> {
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

impl World {
    /// The service of a store begins.
    pub(crate) fn start_calls(
        &mut self,
        slot: Slot,
        machine: &Machine,
        snapshots: &SnapshotDir,
        gc: Gc,
    ) -> Calls {
        let port = self.executor.port(Owner::Node(slot));
        let txn = self.plan.txn;
        let max_store_down = self.plan.max_store_down;
        let stamp_step_ms = txn.map_or(1, |plan| plan.stamp_step_ms);
        // As many schedulers of transactions as shards.
        let cores = Cores::new(2 * self.plan.shards).expect("a plan has few shards");
        let node =
            NodeMachine { clock: self.nodes[slot].clock.clone(), port, stamp_step_ms, cores };
        let settings = Settings { max_store_down, ..Settings::default() };
        let plan = ServicePlan { txn, backups: self.plan.backups.clone(), settings };
        let record = self.store_record(slot);
        let (calls, mut tasks) = Calls::start(machine, record, snapshots, gc, node, plan);
        if let Some(etcd) = &self.etcd {
            calls.placement().limit_etcd(etcd.limits);
            tasks.extend(calls.follow_users(self.executor.port(Owner::Node(slot))));
        }
        tasks.into_iter().for_each(|task| self.executor.spawn(Owner::Node(slot), task));
        calls
    }

    /// The service hears which regions are led by its store.
    pub(crate) fn leading(&mut self, slot: Slot, event: LeaderEvent) {
        let now = self.now();
        let region = Some(event.region_id());
        self.trace.line(now, Some(slot), region, "leading", || format!("{event:?}"));
        if let Some(core) = self.nodes[slot].core() {
            // A service that has ended needs to know nothing more.
            let _ = core.calls.leading.send(event);
        }
    }

    /// A client's call.
    pub(crate) fn serve(&mut self, slot: Slot, call: (CallId, Caller), mut request: StoreRequest) {
        ask_for_commit_ts(&mut request);
        if let (id, Caller::Task(_)) = call {
            let now = self.now();
            let region = self.region_asked(id);
            let asked = || format!("call {id}: {request:?}");
            self.trace.line(now, Some(slot), region, "txn", asked);
        }
        let context = request.context_mut();
        let from = ReadFrom::of(context, TimeStamp::default());
        let header = RequestHeader::of(context);
        if matches!(request, StoreRequest::RawGet(_) | StoreRequest::RawScan(_)) {
            self.totals.raw_reads += 1;
            self.totals.replica_reads += u64::from(from == ReadFrom::Replica);
            self.look_twice(slot, &header, from);
        }
        let Some(core) = self.nodes[slot].core() else { return };
        core.calls.waiting.push((call, request));
        if core.calls.waiting.len() == 1 {
            // Fast clients join what they ask within about a millisecond.
            let joined = if self.prng.one_in(2) { 1 } else { 100 };
            let delay = self.network.inside() * joined;
            let life = self.nodes[slot].life;
            self.queue.after(delay, Event::Serve(slot, life));
        }
    }

    /// Tasks of the node answer what clients asked within a moment: what can be a command comes in
    /// one message.
    pub(crate) fn serve_waiting(&mut self, slot: Slot) {
        let paused = self.nodes[slot].paused_until;
        let life = self.nodes[slot].life;
        if paused > self.now() {
            return self.queue.at(paused, Event::Serve(slot, life));
        }
        let Some(core) = self.nodes[slot].core() else { return };
        let waiting = std::mem::take(&mut core.calls.waiting);
        let is_message = waiting.len() > 1;
        let (commands, single): (Vec<_>, Vec<_>) =
            waiting.into_iter().partition(|(_, request)| is_message && is_command(request));
        for (call, request) in single {
            self.serve_single(slot, call, request);
        }
        if !commands.is_empty() {
            self.serve_message(slot, commands);
        }
    }

    fn serve_single(&mut self, slot: Slot, call: (CallId, Caller), request: StoreRequest) {
        let served = self.served.clone();
        let life = self.nodes[slot].life;
        let Some(core) = self.nodes[slot].core() else { return };
        let service = core.calls.service.clone();
        let noted = noted(call.1, &request);
        let answer = async move {
            let reply = request.call(&*service).await;
            let reply = reply.unwrap_or_else(|status| panic!("calls are answered: {status}"));
            served.push((slot, life, call, noted, reply));
        };
        self.executor.spawn(Owner::Node(slot), Box::pin(answer));
    }

    fn serve_message(&mut self, slot: Slot, commands: Waiting) {
        let served = self.served.clone();
        let life = self.nodes[slot].life;
        self.totals.joined += commands.len() as u64;
        let Some(core) = self.nodes[slot].core() else { return };
        let noted = |(call, request): ((CallId, Caller), StoreRequest)| {
            ((call, noted(call.1, &request)), request)
        };
        let (mut calls, requests): (Vec<_>, Vec<_>) = commands.into_iter().map(noted).unzip();
        let command = |request: StoreRequest| Command { cmd: request.into_command().ok() };
        let requests = requests.into_iter().map(command).collect();
        let request_ids = (0..calls.len() as u64).collect();
        let message = BatchCommandsRequest { requests, request_ids, ..Default::default() };
        let answers =
            core.calls.service.answer_commands(stream::iter([Ok(message)]), <_>::default(), None);
        let answered = answers.for_each(move |answer| {
            let answer = answer.unwrap_or_else(|status| panic!("calls are answered: {status}"));
            for (id, reply) in replies(answer) {
                let (call, noted) = &mut calls[id as usize];
                served.push((slot, life, *call, noted.take(), reply));
            }
            ready(())
        });
        self.executor.spawn(Owner::Node(slot), Box::pin(answered));
    }

    /// Replies of the service leave their nodes.
    pub(crate) fn send_served(&mut self) {
        for (slot, life, (id, caller), request, mut reply) in self.served.take() {
            if self.nodes[slot].life == life {
                let has_failed = self.fails_for_damage(slot, id, &mut reply);
                if let Some(request) = request {
                    let now = self.now();
                    let region = self.region_asked(id);
                    let answer = || format!("answer {id}: {reply:?}");
                    self.trace.line(now, Some(slot), region, "txn", answer);
                    if !has_failed {
                        self.observe(slot, *request, &mut reply);
                    }
                }
                self.answer(slot, caller, id, Reply::Store(Box::new(reply)));
            }
        }
    }

    /// A task of a node asks something of the world.
    pub(crate) fn begin_ask(&mut self, slot: Slot, leaf: LeafId, ask: Ask) {
        let (to, request, patience) = match ask {
            Ask::Sleep(time) => return self.queue.after(time, Event::Slept(leaf)),
            Ask::Travel(to) => return self.travel(slot, leaf, to),
            Ask::Knock(at) => return self.knock(slot, leaf, at),
            Ask::Node { to, request, patience } => (to, request, patience),
            Ask::Call { .. } | Ask::Store { .. } | Ask::At { .. } => {
                unreachable!("a node is no client")
            }
        };
        let (to, purpose) = match to {
            Some(store) => (self.slot_of(store), Purpose::Leaf(leaf)),
            None => (Some(self.placement_driver(slot)), Purpose::Placement(leaf)),
        };
        let Some(to) = to else { return self.executor.answer(leaf, Some(Reply::NotLeader)) };
        self.totals.txn_replica_reads += u64::from(matches!(*request, Request::Store(_)));
        let late = match &*request {
            Request::Placement(call) if matches!(**call, PlacementCall::GetMinTs(_)) => {
                self.late_to_sync()
            }
            _ => Duration::ZERO,
        };
        self.call_late(Caller::NodeTask(slot), to, *request, purpose, late, patience);
    }

    /// A message of a stream is on its way to another store.
    fn travel(&mut self, from: Slot, leaf: LeafId, to: StoreId) {
        let to = self.slot_of(to);
        match to.and_then(|to| self.network.between(from, to).0) {
            Some(delay) => self.queue.after(delay, Event::Slept(leaf)),
            None => self.executor.answer(leaf, Some(Reply::NotLeader)),
        }
    }

    /// A process that stands still is there, and its machine takes connections for it.
    fn knock(&mut self, from: Slot, leaf: LeafId, at: StoreId) {
        let is_there =
            |at: &Slot| self.nodes[*at].process.is_some() && !self.network.is_cut(from, *at);
        let found = self.slot_of(at).filter(is_there);
        self.executor.answer(leaf, found.map(|_| Reply::Done));
    }

    /// Checks the claims of another store's leaders and answers the call.
    pub(crate) fn check_claims(
        &mut self,
        slot: Slot,
        id: CallId,
        caller: Caller,
        claims: &kvrpcpb::CheckLeaderRequest,
    ) {
        let Some(core) = self.nodes[slot].core() else { return };
        let agreed = Box::new(core.calls.service.feed().check_leaders(claims));
        self.answer(slot, caller, id, Reply::Agreed(agreed));
    }

    /// Another store reports waits for locks.
    pub(crate) fn detect(
        &mut self,
        slot: Slot,
        id: CallId,
        caller: Caller,
        waits: DeadlockRequest,
    ) {
        let Some(core) = self.nodes[slot].core() else { return };
        let found = core.calls.txn.detect_all(waits);
        self.totals.deadlocks += found.as_ref().map_or(0, |found| found.len() as u64);
        self.answer(slot, caller, id, Reply::Detected(found));
    }

    /// Passes the store requests of the node's tasks to the shard.
    pub(crate) fn take_requests(&mut self, slot: Slot) {
        while let Some(request) = self.nodes[slot].core().and_then(|core| (core.calls.next)()) {
            self.totals.read_indexes += u64::from(matches!(request, ShardInput::ReadIndex(_)));
            self.totals.hand_overs += u64::from(matches!(request, ShardInput::HandedOver { .. }));
            let request = match request {
                ShardInput::Propose(proposal) if proposal.only_in_term.is_some() => {
                    ShardInput::Propose(self.note_computed(slot, proposal))
                }
                ShardInput::Split(split) => ShardInput::Split(self.note_split(slot, split)),
                other => other,
            };
            self.totals.orders += u64::from(matches!(
                request,
                ShardInput::ChangePeers(_) | ShardInput::TransferLeader(_) | ShardInput::Merge(_)
            ));
            self.tell(slot, request);
        }
    }

    /// Records a proposal that the service computed from reads in one term.
    fn note_computed(&mut self, slot: Slot, proposal: Proposal) -> Proposal {
        let term = proposal.only_in_term.unwrap_or_default();
        for write in proposal.writes.iter() {
            if let Write::Put { cf, key, value } = write {
                self.checks.promises.computed_put(cf, key, value, term);
            }
        }
        match self.plan.txn {
            Some(_) if !proposal.header.region_id.is_system() => {
                self.observe_proposal(slot, proposal)
            }
            _ => proposal,
        }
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

/// The request, if the answer is noted for the checks.
fn noted(caller: Caller, request: &StoreRequest) -> Option<Box<StoreRequest>> {
    matches!(caller, Caller::Task(_)).then(|| Box::new(request.clone()))
}

/// Whether the request can travel in a message with others.
fn is_command(request: &StoreRequest) -> bool {
    request.clone().into_command().is_ok()
}

/// The replies in a message, each with the number of its request.
fn replies(answer: BatchCommandsResponse) -> impl Iterator<Item = (u64, StoreReply)> {
    let reply = |(id, response): (u64, Response)| {
        let answer = response.cmd.expect("each command has its answer");
        (id, StoreReply::from_answer(answer).expect("commands go to regions"))
    };
    answer.request_ids.into_iter().zip(answer.responses).map(reply)
}

/// Raft messages and snapshots travel otherwise.
struct Nobody;

impl Tikv for Nobody {}
