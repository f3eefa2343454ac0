//! Transactions in simulated clusters: the real client of crate `client` on one side, the real
//! service of crate `service` on the other.
//!
//! ```text
//!   clients: futures of the real client ── executor ── link ──┐  calls: late, lost, twice
//!   recorder: what they did and saw                           ▼
//!   a node:  the service (`calls`) ── proposals ── the replicas of `store`
//! ```
//!
//! | subject | module |
//! | --- | --- |
//! | futures on virtual time, their calls | `executor`, `link` |
//! | the workload of clients and their observations | `clients`, `recorder` |
//! | recording answers and proposals of stores for the checks | `observe` |
//! | leaders come and go at the worst moment | `moments` |
//! | old versions go | `gc` |
//! | a transaction has one fate; no lock stays | `fates`, `locks` |
//! | computed timestamps are above earlier reads; reads stay valid | `floors`, `seen` |

mod clients;
mod executor;
mod fates;
mod floors;
mod gc;
mod link;
mod locks;
mod moments;
mod observe;
mod recorder;
mod seen;

use std::time::Duration;

use base::{Prng, RegionId, TimeStamp};
use client::{Db, DbOptions, StoreRequest};
use proto::kvrpcpb::{self as kv, Context};
use store::ReadFrom;
use txn::ApiVersion;
use txn::scheduler::Command;
use txn::wire::requests::{BadRequest, Requests};

use self::clients::Worker;
pub(crate) use self::clients::some_key;
use self::executor::Route;
pub(crate) use self::executor::{Ask, Executor, LeafId, News, Owner, Port, TaskId};
pub(crate) use self::fates::Fates;
pub(crate) use self::floors::Floors;
pub(crate) use self::gc::{Collecting, hash_live};
use self::link::SimLink;
pub(crate) use self::link::region_of;
use self::observe::ReadKeys;
pub(crate) use self::observe::ask_for_commit_ts;
pub(crate) use self::recorder::Recorder;
pub(crate) use self::seen::Seen;
use super::event::{Caller, Event, Purpose, Reply, Request, Slot};
use super::world::{World, ms};

const REQUESTS: Requests = Requests { api: ApiVersion::V1 };

/// How long the client goes on with a call.
const PATIENCE: Duration = Duration::from_secs(8);

/// The parameters of transactions that the seed decides.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TxnPlan {
    pub(crate) clients: usize,
    /// Clients pause no longer than raw clients, and no longer than this limit.
    pub(crate) think_max: Duration,
    /// The lifetime of a lock without a heartbeat.
    pub(crate) lock_ttl: Duration,
    /// Bytes of pessimistic locks that a region may have in memory.
    pub(crate) memory_bytes: usize,
    /// A client is killed about this often; never if zero.
    pub(crate) kill_interval: Duration,
    /// Versions live so long; for ever if zero.
    pub(crate) version_life: Duration,
    /// One request to a store in so many, reads aside, is late, beside what the network does; none
    /// if zero.
    pub(crate) late: u64,
    /// At most by so much: others may have seen to it meanwhile that it comes too late.
    pub(crate) late_by: Duration,
    /// Timestamps follow the clock in steps of so many milliseconds. Within one they are numbers
    /// without a gap, so that a commit timestamp that a store computes is often somebody's start.
    pub(crate) stamp_step_ms: u64,
    /// One transaction in so many reads at any replica; as often as other clients do if zero.
    pub(crate) anywhere: u64,
    /// One read or status check in so many is followed by a new leader of its region, who hears
    /// late from the placement driver; none if zero.
    pub(crate) restless: u64,
    /// Accounts of the bank, and places for notes.
    pub(crate) places: u64,
    /// The relative frequencies of client operations.
    pub(crate) mix: WorkMix,
}

/// The weights of a client's kinds of operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkMix {
    lists: u64,
    transfers: u64,
    notes: u64,
    looks: u64,
}

impl World {
    /// Transactional clients begin.
    pub(crate) fn begin_txns(&mut self) {
        let Some(plan) = self.plan.txn else { return };
        self.recorder = Recorder::new(clients::PLACES, plan.places);
        for client in 0..plan.clients {
            self.begin_worker(client);
        }
        if plan.collects()
            && let Some(worker) = self.worker(plan.collector())
        {
            self.executor.spawn(Owner::Client(plan.collector()), Box::pin(worker.collect()));
        }
        if !plan.kill_interval.is_zero() {
            self.queue.after(plan.kill_interval, Event::KillClient);
        }
    }

    fn worker(&mut self, client: usize) -> Option<Worker> {
        let plan = self.plan.txn?;
        let nodes = self.nodes.len();
        let seed = self.prng.next_u64();
        let link = SimLink::new(self.executor.port(Owner::Client(client)), nodes, seed);
        let patience = if self.healing { Duration::from_secs(60) } else { PATIENCE };
        let options = DbOptions { patience, ..DbOptions::default() };
        Some(Worker {
            db: Db::new(link, options),
            recorder: self.recorder.clone(),
            prng: self.prng.fork(),
            think: self.plan.think.min(plan.think_max),
            lock_ttl: plan.lock_ttl,
            version_life: plan.version_life,
            anywhere: if plan.anywhere > 0 { plan.anywhere } else { self.plan.replica_reads },
            mix: plan.mix,
        })
    }

    fn begin_worker(&mut self, client: usize) {
        if let Some(worker) = self.worker(client) {
            self.executor.spawn(Owner::Client(client), Box::pin(worker.live()));
        }
    }

    /// Kills a client in the middle of its work and starts a replacement.
    pub(crate) fn kill_client(&mut self) {
        let Some(plan) = self.plan.txn.filter(|_| !self.healing) else { return };
        let client = self.prng.below(plan.clients as u64) as usize;
        self.executor.kill(Owner::Client(client));
        self.totals.clients_killed += 1;
        let now = self.now();
        self.trace.line(now, None, None, "client", || format!("transactional {client} killed"));
        self.begin_worker(client);
        let mean = plan.kill_interval.as_micros() as u64;
        let next = Duration::from_micros(mean / 2 + self.prng.below(mean));
        self.queue.after(next, Event::KillClient);
    }

    /// A transactional client that has anything left to do. The last one is who looks at everything
    /// in the end.
    pub(crate) fn busy_txn_client(&self) -> Option<usize> {
        let last = self.plan.txn.map_or(0, |plan| plan.collector());
        (0..=last).find(|client| !self.executor.is_idle(*client))
    }

    /// The last look at everything begins.
    pub(crate) fn begin_audit(&mut self) {
        let auditor = self.plan.txn.map_or(0, |plan| plan.auditor());
        if let Some(worker) = self.worker(auditor) {
            self.executor.spawn(Owner::Client(auditor), Box::pin(worker.end()));
        }
    }

    /// Tasks that were woken will be polled.
    pub(crate) fn tasks_go_on(&mut self) {
        for task in self.executor.take_woken() {
            let delay = self.network.inside();
            self.queue.after(delay, Event::Task(task));
        }
    }

    /// A task is polled, and what it wants is begun.
    pub(crate) fn poll_task(&mut self, task: TaskId) {
        let Some(owner) = self.executor.owner(task) else { return };
        if let Owner::Node(slot) = owner {
            let paused = self.nodes[slot].paused_until;
            if paused > self.now() {
                return self.queue.at(paused, Event::Task(task));
            }
            if !self.effect(slot) {
                return;
            }
        }
        self.executor.poll(task);
        if let Owner::Node(slot) = owner {
            self.follow_placement(slot);
            self.take_requests(slot);
        }
        for (slot, work) in self.executor.take_works() {
            self.work_later(slot, work);
        }
        for (slot, news) in self.executor.take_news() {
            self.hear_of(slot, news);
        }
        for (leaf, owner, ask) in self.executor.take_asks() {
            let client = match owner {
                Owner::Client(client) => client,
                Owner::Node(slot) => {
                    self.begin_ask(slot, leaf, ask);
                    continue;
                }
            };
            self.begin_clients_ask(client, leaf, ask);
        }
    }

    fn begin_clients_ask(&mut self, client: usize, leaf: LeafId, ask: Ask) {
        self.totals.txn_asks += 1;
        let caller = Caller::Task(client);
        match ask {
            Ask::Sleep(time) => self.queue.after(time, Event::Slept(leaf)),
            Ask::Node { .. } | Ask::Travel(_) | Ask::Knock(_) => {
                unreachable!("a client is no node")
            }
            Ask::Call { to, request, patience } => {
                self.call(caller, to, *request, Purpose::Leaf(leaf), patience);
            }
            Ask::At { store, request, patience } => match self.slot_of(store) {
                Some(to) => _ = self.call(caller, to, *request, Purpose::Leaf(leaf), patience),
                None => self.executor.answer(leaf, Some(Reply::NotLeader)),
            },
            Ask::Store { store, mut request, route, patience } => {
                match self.slot_of(store) {
                    Some(to) => {
                        let to = self.elsewhere(&mut request, route).unwrap_or(to);
                        let now = self.now();
                        let region = region_of(&mut request);
                        self.trace.line(now, Some(to), region, "txn", || {
                            format!("client {client}: {request:?}")
                        });
                        self.call_twice(caller, to, request, Purpose::Leaf(leaf), patience);
                    }
                    // No address is known.
                    None => self.executor.answer(leaf, Some(Reply::NotLeader)),
                }
            }
        }
    }

    /// A read goes to any replica of its region, as far as somebody leads it.
    fn elsewhere(&mut self, request: &mut StoreRequest, route: Route) -> Option<Slot> {
        // A stale read that a lagging replica refuses reaches the leader after a few tries.
        if route == Route::Leader || (route == Route::Past && self.prng.one_in(4)) {
            return None;
        }
        let context = request.context_mut();
        let region = RegionId(context.region_id);
        let views = self.nodes.iter().filter_map(|node| node.views()?.get(region));
        let region = views.max_by_key(|view| view.term)?.region.clone();
        let peer = region.peers[self.prng.below(region.peers.len() as u64) as usize];
        context.peer = Some(proto::peer_to_proto(&peer));
        (context.replica_read, context.stale_read) =
            (route == Route::Replica, route == Route::Past);
        self.slot_of(peer.store_id)
    }
}

/// A parsed request.
enum Parsed {
    Command(Command),
    Read(ReadFrom, txn::mvcc::ReadOptions, ReadKeys),
}

fn parse(
    context: &Context,
    request: StoreRequest,
    now: base::Instant,
) -> Result<Parsed, BadRequest> {
    let command = match request {
        StoreRequest::KvPrewrite(request) => REQUESTS.prewrite(context, request)?,
        StoreRequest::KvPessimisticLock(request) => {
            Command::Lock(REQUESTS.lock(context, request, now)?)
        }
        StoreRequest::KvPessimisticRollback(request) => {
            Command::Unlock(REQUESTS.unlock(context, request)?)
        }
        StoreRequest::KvTxnHeartBeat(request) => REQUESTS.heart_beat(context, request)?,
        StoreRequest::KvCheckTxnStatus(request) => REQUESTS.check_txn_status(context, request)?,
        StoreRequest::KvCheckSecondaryLocks(request) => {
            REQUESTS.check_secondary_locks(context, request)?
        }
        StoreRequest::KvCommit(request) => REQUESTS.commit(context, request)?,
        StoreRequest::KvBatchRollback(request) => REQUESTS.rollback(context, request)?,
        StoreRequest::KvResolveLock(request) => {
            Command::Resolve(REQUESTS.resolve(context, request)?)
        }
        request => return parse_read(context, request),
    };
    Ok(Parsed::Command(command))
}

fn parse_read(context: &Context, request: StoreRequest) -> Result<Parsed, BadRequest> {
    let (ts, wanted) = match request {
        StoreRequest::KvGet(kv::GetRequest { key, version, .. }) => {
            (version, ReadKeys::Key(REQUESTS.key(context, key)?))
        }
        StoreRequest::KvBatchGet(kv::BatchGetRequest { keys, version, .. }) => {
            (version, ReadKeys::Keys(REQUESTS.keys(context, keys)?))
        }
        StoreRequest::KvScan(request) => {
            let version = request.version;
            let (_, range) = REQUESTS.scan(context, request)?;
            (version, ReadKeys::Range(range))
        }
        StoreRequest::Coprocessor(request) => {
            let [range] = &request.ranges[..] else { unreachable!("clients ask for one range") };
            let range = REQUESTS.range(context, &range.start, &range.end)?;
            (request.start_ts, ReadKeys::Range(range))
        }
        StoreRequest::KvScanLock(request) => {
            let start = request.start_key;
            let end = request.end_key;
            let max_ts = TimeStamp(request.max_version);
            (request.max_version, ReadKeys::Locks { start, end, max_ts })
        }
        other => unreachable!("{} is not served here", other.name()),
    };
    let read = REQUESTS.read_options(context, ts);
    Ok(Parsed::Read(ReadFrom::of(context, TimeStamp(ts)), read, wanted))
}

/// The last look at everything takes no longer.
const AUDIT_LIMIT: Duration = Duration::from_secs(60);

/// Milliseconds after which the same request comes once more, if it does.
const ENCORE_MS: [u64; 4] = [3, 200, 2_000, 5_000];

impl World {
    /// Like [`World::call`], but what is sent may be late, and arrive a second time, and much
    /// later.
    fn call_twice(
        &mut self,
        caller: Caller,
        to: Slot,
        request: Box<StoreRequest>,
        purpose: Purpose,
        patience: Duration,
    ) {
        let again = self.network.duplicates.is_some_and(|n| self.prng.one_in(n));
        let copy = again.then(|| request.clone());
        let late = if link::is_read(&request) { Duration::ZERO } else { self.lateness() };
        self.last_encore = self.last_encore.max(self.now() + late);
        let request = Request::Store(request);
        let id = self.call_late(caller, to, request, purpose, late, patience);
        if let Some(copy) = copy {
            self.totals.encores += 1;
            let after = ENCORE_MS[self.prng.below(ENCORE_MS.len() as u64) as usize];
            let delay = ms(after) + ms(self.prng.below(after));
            self.last_encore = self.last_encore.max(self.now() + delay);
            self.queue.after(delay, Event::Call(to, id, caller, Box::new(Request::Store(copy))));
        }
    }

    /// How late a request to a store is.
    fn lateness(&mut self) -> Duration {
        let Some(plan) = self.plan.txn.filter(|plan| plan.late > 0 && !self.healing) else {
            return Duration::ZERO;
        };
        match self.prng.one_in(plan.late) {
            true => Duration::from_micros(self.prng.below(plan.late_by.as_micros() as u64)),
            false => Duration::ZERO,
        }
    }
}

impl TxnPlan {
    /// Draws the plan for a run with transactions.
    pub(crate) fn draw(prng: &mut Prng) -> Self {
        let pick = |prng: &mut Prng, of: &[u64]| of[prng.below(of.len() as u64) as usize];
        let drawn = Self {
            clients: 2 + prng.below(4) as usize,
            think_max: Duration::MAX,
            lock_ttl: ms(pick(prng, &[400, 1_000, 3_000])),
            memory_bytes: pick(prng, &[0, 1_000, 1 << 20]) as usize,
            kill_interval: ms(pick(prng, &[0, 500, 2_000])),
            version_life: gc::draw_life(prng),
            late: pick(prng, &[0, 0, 16]),
            late_by: ms(pick(prng, &[30, 300, 3_000])),
            stamp_step_ms: pick(prng, &[1, 50]),
            anywhere: 0,
            restless: 0,
            places: 6,
            mix: WorkMix { lists: 5, transfers: 3, notes: 2, looks: 2 },
        };
        if prng.one_in(2) { drawn.rough(prng) } else { drawn }
    }

    /// A variant of the plan with high contention: few keys, short-lived locks, late requests,
    /// timestamps without gaps. Each condition alone is harmless.
    fn rough(self, prng: &mut Prng) -> Self {
        let pick = |prng: &mut Prng, of: &[u64]| of[prng.below(of.len() as u64) as usize];
        let all = [
            WorkMix { lists: 5, transfers: 3, notes: 2, looks: 2 },
            WorkMix { lists: 0, transfers: 10, notes: 0, looks: 1 },
            WorkMix { lists: 0, transfers: 1, notes: 20, looks: 1 },
        ];
        Self {
            clients: 4 + prng.below(4) as usize,
            think_max: ms(pick(prng, &[5, 30])),
            lock_ttl: ms(pick(prng, &[4, 30, 100])),
            late: pick(prng, &[3, 6]),
            late_by: ms(pick(prng, &[100, 300, 1_000])),
            stamp_step_ms: pick(prng, &[5, 50]),
            anywhere: pick(prng, &[0, 2]),
            restless: pick(prng, &[0, 12]),
            places: 3,
            mix: all[prng.below(all.len() as u64) as usize],
            ..self
        }
    }

    /// Whether old versions go.
    pub(crate) fn collects(&self) -> bool {
        !self.version_life.is_zero()
    }

    /// The id of the client that makes the final audit.
    fn auditor(&self) -> usize {
        self.clients
    }

    /// The id of the client that advances the safe point.
    fn collector(&self) -> usize {
        self.clients + 1
    }
}

impl World {
    /// The histories of transactions are judged.
    pub(crate) fn check_txns(&mut self) {
        if self.plan.txn.is_none() {
            return;
        }
        let figures = self.recorder.check();
        let totals = &mut self.totals;
        totals.txns_committed = figures.committed;
        totals.txns_failed = figures.failed;
        totals.txns_unknown = figures.unknown;
        totals.sums = figures.sums;
        totals.txns_late = figures.late;
    }

    /// All clients have ended. Their locks can be resolved, and what is there is what they were
    /// told.
    pub(crate) fn heal_txns(&mut self) {
        if self.plan.txn.is_none() {
            return;
        }
        // Let the requests still in flight arrive.
        let last = self.last_encore.max(self.now());
        self.run_until(last + ms(1_000));
        self.begin_audit();
        let limit = self.now() + AUDIT_LIMIT;
        self.until_well(limit);
        self.check_no_locks();
    }
}
