//! The transactional commands: from a request to its response, for single calls and for streams.
//!
//! ```text
//!   request ── requests ──► Command ──► run_command ──► Reply ── replies ──► response
//!                                          │ ▲
//!      latches, locks, timestamps: the     │ │   snapshot under the lease, or asked of the group;
//!      store's txn::scheduler::Scheduler ──┘ └── the action, on the caller's thread; the proposal
//!
//!   reads:  max_ts raised, locks in memory looked at ── lease ── data ── lease again ── response
//! ```
//!
//! A scheduler makes all decisions that need no read or write, behind a mutex that is never held
//! during a read, a command's run or a proposal. A node with many cores divides its regions among
//! several schedulers. That is as safe as leaders on different stores: every write holds only under
//! its region's term and version. Crate `txn` defines the meaning of the commands.
//!
//! - [`txn::wire`]: the wire.
//! - `run_command`: the way of a command.
//! - `steps`: commands that go through a region in steps.
//! - `gets`, `reads`: at a timestamp. `inspect`: calls for people and for those who resolve locks.
//! - `details`: what clients are told of how a request went.
//! - `source`: the data that a read gets, and its thread. `coprocessor`: coprocessor requests.
//! - `ranges`, `changes`: reads for backups. `imports`: what comes into regions past this service.
//! - `leadership`: what follows from regions being led here or no longer. `single_flight`: one
//!   question for many of them. `timing`: what happens because time passes. `deadlocks`: waits are
//!   reported to the detector.
//!
//! Where to start: `run_command`.

mod changes;
mod coprocessor;
pub(crate) mod deadlocks;
mod details;
mod gets;
mod imports;
mod inspect;
mod leadership;
mod ranges;
mod reads;
mod run_command;
mod single_flight;
mod source;
mod steps;
mod timing;
mod validate;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use base::lock::{Lock, Locked};
use base::{Instant, RegionId, TimeStamp};
use node::errors::{self, Refusal, to_response};
use node::{PlacementLink, StoreHandle};
use proto::calls::ReplyFields;
use proto::kvrpcpb::{self, Context};
use runtime::{Runtime, Task};
use store::{LeaderEvent, Purpose, ReadFrom, RegionError, RequestHeader, place_of};
use tokio::sync::{Notify, mpsc, oneshot};
use tonic::Status;
use txn::latches::CommandId;
use txn::scheduler::{Command, Limits, Reply, Scheduler, Ticket};
use txn::wire::replies::{self, Shape};
use txn::wire::requests::Requests;

pub(crate) use self::coprocessor::Asked;
use self::coprocessor::Turns;
use self::deadlocks::{Graph, Report};
use self::details::Spent;
pub(crate) use self::gets::{Missed, Unanswered};
use self::single_flight::Joined;
use crate::request::Target;

/// Called once, with what a command came to, what it took, and the time.
type Done = Box<dyn FnOnce(Result<Reply, Refusal>, &Spent, Instant) + Send>;

/// The transactional commands of one store. Cheap to clone.
#[derive(Clone)]
pub struct TxnService {
    shared: Arc<Shared>,
}

struct Shared {
    store: StoreHandle,
    link: PlacementLink,
    /// One for each [place](store::place_of) of regions.
    states: Vec<Lock<State>>,
    /// The wait-for graph of the cluster, if the detector is here.
    graph: Mutex<Graph>,
    reports: mpsc::UnboundedSender<Report>,
    /// The other end, until it is taken.
    reported: Mutex<Option<mpsc::UnboundedReceiver<Report>>>,
    /// There is an earlier timer than before.
    timer: Notify,
    /// Some region's `max_ts` is synced.
    synced: Notify,
    /// Asks for timestamps above all reads before.
    min_ts: Joined<TimeStamp>,
    /// Of plans that compute for long.
    turns: Turns,
}

struct State {
    scheduler: Scheduler,
    /// Commands that wait for latches or for a lock.
    jobs: BTreeMap<CommandId, (Job, Ticket)>,
    /// How many of `jobs` the metrics count.
    counted: usize,
    /// The node stops: `jobs` is empty from then on.
    has_ended: bool,
    /// The last timestamp that placement was heard to give out, and when.
    heard: Option<(TimeStamp, Instant)>,
}

/// A command with its context.
pub(crate) struct Job {
    target: Target,
    command: Command,
    /// The command has already waited for a sync of `max_ts`.
    waited_for_sync: bool,
    /// The command's timestamp was from the future, and placement was asked already.
    asked_for_ts: bool,
    /// The reason why it waits, and since when.
    waits: Option<(WaitsFor, Instant)>,
    spent: Spent,
    done: Done,
}

/// Reasons for a command to wait.
#[derive(Clone, Copy, Debug)]
enum WaitsFor {
    /// Commands on the same keys.
    Latches,
    /// The lock of another transaction.
    Lock,
}

impl Job {
    fn region(&self) -> RegionId {
        self.target.header.region_id
    }

    fn new(target: Target, command: Command, done: Done) -> Self {
        let waits = None;
        let spent = Spent::default();
        Self { target, command, waited_for_sync: false, asked_for_ts: false, waits, spent, done }
    }

    fn waits_for(self, what: WaitsFor, now: Instant) -> Self {
        Self { waits: Some((what, now)), ..self }
    }

    /// Ends a wait, if there was one.
    fn stop_waiting(&mut self, now: Instant) {
        match self.waits.take() {
            Some((WaitsFor::Latches, since)) => self.spent.latches += now.since(since),
            Some((WaitsFor::Lock, since)) => self.spent.locks += now.since(since),
            None => {}
        }
    }

    /// Answers.
    fn end(self, outcome: Result<Reply, Refusal>, now: Instant) {
        (self.done)(outcome, &self.spent, now);
    }

    /// Whether a full disk takes what it writes.
    fn allowed_on_full_disk(&self) -> bool {
        self.target.allowed_on_full_disk || self.command.ends_work()
    }
}

/// Ends all waits for locks when it is dropped, after the tasks that would end them.
pub struct LockWaits(TxnService);

impl Drop for LockWaits {
    fn drop(&mut self) {
        self.0.end_waits();
    }
}

/// A command of a request, and how its reply becomes a response.
pub(crate) struct Prepared<R> {
    target: Target,
    command: Command,
    shape: Shape,
    response: fn(Reply, Shape) -> R,
}

impl<R> Prepared<R> {
    fn new(target: Target, command: Command, response: fn(Reply, Shape) -> R) -> Self {
        Self { target, command, shape: Shape::default(), response }
    }
}

impl TxnService {
    /// The commands on this store.
    pub fn new(store: StoreHandle, link: PlacementLink) -> Self {
        Self::with_limits(store, link, timing::limits())
    }

    /// The same with other bounds than a server's.
    pub fn with_limits(store: StoreHandle, link: PlacementLink, limits: Limits) -> Self {
        let cores = store.runtime().cores();
        let state = |_| {
            let scheduler = Scheduler::new(limits);
            Lock::new(
                "scheduler",
                State {
                    scheduler,
                    jobs: BTreeMap::new(),
                    counted: 0,
                    has_ended: false,
                    heard: None,
                },
            )
        };
        let (reports, reported) = mpsc::unbounded_channel();
        let turns = Turns::new(cores.count() - 1);
        let shared = Shared {
            store,
            link,
            states: (0..cores.places()).map(state).collect(),
            graph: Mutex::default(),
            reports,
            reported: Mutex::new(Some(reported)),
            timer: Notify::new(),
            synced: Notify::new(),
            min_ts: Joined::default(),
            turns,
        };
        Self { shared: Arc::new(shared) }
    }

    /// Its tasks. To be asked for once, and started. The other value that is returned is to be
    /// dropped when they, and the store, have ended.
    pub fn start(&self, leading: mpsc::UnboundedReceiver<LeaderEvent>) -> ([Task; 4], LockWaits) {
        let reported = self.shared.reported.lock().unwrap_or_else(PoisonError::into_inner).take();
        let tasks: [Task; 4] = [
            Box::pin(self.clone().report_waits(reported.expect("it is started once"))),
            Box::pin(self.clone().follow_leadership(leading)),
            Box::pin(self.clone().watch_timestamps()),
            Box::pin(self.clone().run_timers()),
        ];
        (tasks, LockWaits(self.clone()))
    }

    /// Drops the waiting commands, which answers them. This breaks the reference cycle between the
    /// commands and the service.
    fn end_waits(&self) {
        for mut state in self.states() {
            state.has_ended = true;
            let waiting = std::mem::take(&mut state.jobs);
            drop(state);
            drop(waiting);
        }
    }

    /// The store whose regions this service reads and writes.
    pub fn store(&self) -> &StoreHandle {
        &self.shared.store
    }

    /// The clock and the tasks of this node.
    pub fn runtime(&self) -> &Runtime {
        self.store().runtime()
    }

    fn now(&self) -> Instant {
        self.runtime().now()
    }

    /// The scheduler of a region.
    fn state(&self, region: RegionId) -> Locked<'_, State> {
        let states = &self.shared.states;
        states[place_of(region, states.len())].lock()
    }

    /// Locks the schedulers in turn.
    fn states(&self) -> impl Iterator<Item = Locked<'_, State>> {
        self.shared.states.iter().map(Lock::lock)
    }

    fn requests(&self) -> Requests {
        Requests { api: self.store().api_version() }
    }

    /// Whether the request is for this cluster, and what its context asks for.
    fn target(&self, context: &Context) -> Result<Target, Refusal> {
        errors::check_cluster(context, self.store().cluster_id())?;
        let account = self.store().metering().account(&context.resource_group_tag);
        Ok(Target { account, ..Target::new(context, ReadFrom::Leader, self.now()) })
    }

    /// The same, for a read at `ts`.
    fn read_target(&self, context: &Context, ts: TimeStamp) -> Result<Target, Refusal> {
        let target = self.target(context)?;
        // While the region is flashed back, older reads go on.
        let header = RequestHeader { purpose: Purpose::ReadAt(ts), ..target.header };
        Ok(Target { header, from: ReadFrom::of(context, ts), ..target })
    }

    /// Runs a command to its response.
    pub(crate) async fn answer<R: ReplyFields + Default + Send + 'static>(
        &self,
        prepared: Result<Prepared<R>, Refusal>,
    ) -> Result<R, Status> {
        let (send, receive) = oneshot::channel();
        // The client may have gone away; the command goes to its end all the same.
        self.run(prepared, move |response| drop(send.send(response)));
        let lost = Err(Status::internal("the request was not finished"));
        receive.await.unwrap_or(lost)
    }

    /// The same for callers that do not wait: `done` is called once, possibly before this returns.
    fn run<R: ReplyFields + Default + 'static>(
        &self,
        prepared: Result<Prepared<R>, Refusal>,
        done: impl FnOnce(Result<R, Status>) + Send + 'static,
    ) {
        self.job(prepared, done).into_iter().for_each(|job| self.take(job));
    }

    /// A command that is to be begun. `done` is called once, in here if the request is refused.
    pub(crate) fn job<R: ReplyFields + Default + 'static>(
        &self,
        prepared: Result<Prepared<R>, Refusal>,
        done: impl FnOnce(Result<R, Status>) + Send + 'static,
    ) -> Option<Job> {
        self.store().metrics().txn_commands(1);
        let Prepared { target, command, shape, response } = match prepared {
            Ok(prepared) => prepared,
            Err(refusal) => {
                done(errors::refuse(refusal));
                return None;
            }
        };
        let began = target.began;
        let done = move |outcome: Result<Reply, Refusal>, spent: &Spent, now: Instant| {
            // Clients read details in answers alone, not beside a region error.
            let tells = !matches!(outcome, Err(Refusal::Region(_)));
            let answer = to_response(outcome.map(|reply| response(reply, shape)));
            done(answer.map(|mut response: R| {
                if tells && let Some(details) = response.exec_details() {
                    *details = Some(details::of_command(began, now, spent));
                }
                response
            }));
        };
        Some(Job::new(target, command, Box::new(done)))
    }

    /// Runs a command, as a step of a request, and returns the reply. Adds the cost to `spent`.
    async fn execute(
        &self,
        target: Target,
        command: Command,
        spent: &mut Spent,
    ) -> Result<Reply, Refusal> {
        let (send, receive) = oneshot::channel();
        // The client may have gone away; the command goes to its end all the same.
        let done: Done = Box::new(move |outcome, spent, _| drop(send.send((outcome, *spent))));
        self.begin(target, command, done);
        let stale = RegionError::StaleCommand(target.header.region_id);
        let lost = |_| (Err(stale.into()), Spent::default());
        let (outcome, step) = receive.await.unwrap_or_else(lost);
        spent.add(&step);
        outcome
    }
}

/// Takes the context out of a request.
fn context_of(context: &mut Option<Context>) -> Context {
    context.take().unwrap_or_default()
}

/// Requests that map to a single command.
impl TxnService {
    pub(crate) fn prewrite(
        &self,
        mut request: kvrpcpb::PrewriteRequest,
    ) -> Result<Prepared<kvrpcpb::PrewriteResponse>, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let command = self.requests().prewrite(&context, request)?;
        Ok(Prepared::new(target, command, replies::prewrite))
    }

    pub(crate) fn pessimistic_lock(
        &self,
        mut request: kvrpcpb::PessimisticLockRequest,
    ) -> Result<Prepared<kvrpcpb::PessimisticLockResponse>, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let lock = self.requests().lock(&context, request, self.now())?;
        let shape = Shape { read: lock.action.read, force: lock.action.allow_conflict };
        let prepared = Prepared::new(target, Command::Lock(lock), replies::lock);
        Ok(Prepared { shape, ..prepared })
    }

    pub(crate) fn heart_beat(
        &self,
        mut request: kvrpcpb::TxnHeartBeatRequest,
    ) -> Result<Prepared<kvrpcpb::TxnHeartBeatResponse>, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let command = self.requests().heart_beat(&context, request)?;
        Ok(Prepared::new(target, command, replies::heart_beat))
    }

    pub(crate) fn check_txn_status(
        &self,
        mut request: kvrpcpb::CheckTxnStatusRequest,
    ) -> Result<Prepared<kvrpcpb::CheckTxnStatusResponse>, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let command = self.requests().check_txn_status(&context, request)?;
        Ok(Prepared::new(target, command, replies::status))
    }

    pub(crate) fn check_secondary_locks(
        &self,
        mut request: kvrpcpb::CheckSecondaryLocksRequest,
    ) -> Result<Prepared<kvrpcpb::CheckSecondaryLocksResponse>, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let command = self.requests().check_secondary_locks(&context, request)?;
        Ok(Prepared::new(target, command, replies::secondaries))
    }

    pub(crate) fn commit(
        &self,
        mut request: kvrpcpb::CommitRequest,
    ) -> Result<Prepared<kvrpcpb::CommitResponse>, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let command = self.requests().commit(&context, request)?;
        Ok(Prepared::new(target, command, replies::commit))
    }

    pub(crate) fn batch_rollback(
        &self,
        mut request: kvrpcpb::BatchRollbackRequest,
    ) -> Result<Prepared<kvrpcpb::BatchRollbackResponse>, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let command = self.requests().rollback(&context, request)?;
        Ok(Prepared::new(target, command, replies::done))
    }

    pub(crate) fn cleanup(
        &self,
        mut request: kvrpcpb::CleanupRequest,
    ) -> Result<Prepared<kvrpcpb::CleanupResponse>, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let command = self.requests().cleanup(&context, request)?;
        Ok(Prepared::new(target, command, replies::cleanup))
    }

    pub(crate) fn flush(
        &self,
        mut request: kvrpcpb::FlushRequest,
    ) -> Result<Prepared<kvrpcpb::FlushResponse>, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let command = self.requests().flush(&context, request)?;
        Ok(Prepared::new(target, command, replies::flush))
    }

    fn range_deletion(
        &self,
        mut request: kvrpcpb::DeleteRangeRequest,
    ) -> Result<Prepared<kvrpcpb::DeleteRangeResponse>, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let command = self.requests().delete_range(&context, request)?;
        Ok(Prepared::new(target, command, replies::done))
    }
}
