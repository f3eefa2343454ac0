//! The whole: nodes, network, clients and time, and what happens next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Instant, Prng, RegionId, StoreId};
use store::{Outbox, RaftMessage, ReplyTo, ShardInput, SnapshotCredit, StoreAlive};

use super::admin::AdminKind;
use super::calls::Served;
use super::checks::Checks;
use super::client::Client;
use super::damage::FileDamage;
use super::etcd::EtcdClients;
use super::event::{Actor, CallId, Caller, Event, Purpose, Reply, Request, Slot, Timer};
use super::faults::Faults;
use super::history::History;
use super::network::Network;
use super::plan::{Options, Plan};
use super::process::{Node, Results};
use super::queue::Queue;
use super::totals::Totals;
use super::trace::Trace;
use super::txn::{Executor, Fates, Floors, Recorder, Seen};

pub(crate) fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// Events that may wait. Far more than a run ever has.
const EVENTS_MAX: usize = 200_000;

/// Of so many promised votes one is followed by an end of the process, where there may be one.
const PROMISES: u64 = 24;

/// Something was asked of a store, in a life of its node.
struct Waiting {
    slot: Slot,
    life: u64,
    /// The region that the request concerns.
    region: Option<RegionId>,
    kind: AdminKind,
}

/// A call on its way.
pub(crate) struct Pending {
    caller: Caller,
    to: Slot,
    purpose: Purpose,
    /// The region that a transactional client asks about.
    region: Option<RegionId>,
}

pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) prng: Prng,
    pub(crate) queue: Queue,
    pub(crate) nodes: Vec<Node>,
    /// Where each store lives.
    pub(crate) stores: BTreeMap<StoreId, Slot>,
    pub(crate) network: Network,
    pub(crate) clients: Vec<Client>,
    pub(crate) etcd: Option<EtcdClients>,
    /// `None`: the disks are plain.
    pub(crate) key_prng: Option<Prng>,
    /// `None`: the engines' write-ahead logs stay on.
    pub(crate) unlogged_prng: Option<Prng>,
    pub(crate) history: History,
    pub(crate) checks: Checks,
    pub(crate) faults: Faults,
    pub(crate) damage: FileDamage,
    pub(crate) trace: Trace,
    pub(crate) totals: Totals,
    pub(crate) results: Results,
    pub(crate) executor: Executor,
    pub(crate) served: Served,
    pub(crate) recorder: Recorder,
    pub(crate) fates: Fates,
    pub(crate) floors: Floors,
    pub(crate) seen: Seen,
    /// When the last request comes a second time.
    pub(crate) last_encore: Instant,
    /// One for all shards, empty between their turns: its vectors are filled again and again.
    pub(crate) outbox: Option<Box<Outbox>>,
    waits: BTreeMap<u64, Waiting>,
    calls: BTreeMap<CallId, Pending>,
    numbers: u64,
    /// The cluster was founded: nobody does that again.
    pub(crate) founded: bool,
    /// Stores that were lost with their machine.
    pub(crate) lost_stores: BTreeSet<StoreId>,
    /// Clients and faults have ended.
    pub(crate) healing: bool,
}

impl World {
    pub(crate) fn new(seed: u64, options: &Options) -> Self {
        let mut prng = Prng::new(seed);
        let plan = Plan::new(options, &mut prng.fork()).for_seed(seed);
        let mut clocks = prng.fork();
        let mut drift = || match plan.drift_ppm {
            0 => 0,
            most => most - clocks.below(2 * most as u64 + 1) as i64,
        };
        let nodes = (0..plan.nodes).map(|_| Node::new(drift())).collect();
        let network = Network::new(prng.fork(), plan.message_delay);
        let mut seeds = prng.fork();
        let clients = (0..plan.clients).map(|id| Client::new(id, &plan, seeds.fork())).collect();
        Self {
            nodes,
            network,
            clients,
            etcd: EtcdClients::draw(seed, options),
            key_prng: super::drive::keys::draw(seed, options),
            unlogged_prng: super::drive::unlogged::draw(seed, options),
            history: History::default(),
            checks: Checks::new(options.thorough, plan.collects()),
            faults: Faults::new(prng.fork()),
            damage: FileDamage::default(),
            trace: Trace::new(options.trace.clone()),
            queue: Queue::default(),
            stores: BTreeMap::new(),
            totals: Totals::default(),
            results: Results::default(),
            executor: Executor::default(),
            served: Served::default(),
            recorder: Recorder::default(),
            fates: Fates::default(),
            floors: Floors::default(),
            seen: Seen::default(),
            last_encore: Instant::ZERO,
            outbox: None,
            waits: BTreeMap::new(),
            calls: BTreeMap::new(),
            numbers: 0,
            founded: false,
            lost_stores: BTreeSet::new(),
            healing: false,
            prng: prng.fork(),
            plan,
        }
    }

    /// Adds a client that only runs scripted operations.
    pub(crate) fn add_client(&mut self) {
        let id = self.clients.len();
        let prng = self.prng.fork();
        let mut client = Client::new(id, &self.plan, prng);
        client.rest_until_told();
        self.clients.push(client);
    }

    pub(crate) fn now(&self) -> Instant {
        self.queue.now()
    }

    /// The reading of a node's monotonic clock.
    pub(crate) fn local(&self, slot: Slot) -> Instant {
        self.nodes[slot].clock.local(self.now())
    }

    /// Runs the events up to `end`.
    pub(crate) fn run_until(&mut self, end: Instant) {
        while let Some(event) = self.queue.next(end) {
            self.totals.events += 1;
            assert!(self.queue.len() < EVENTS_MAX, "bounded queues: too many events wait");
            self.executor.set_time(self.queue.now());
            self.happen(event);
            self.settle();
            self.send_served();
            self.tasks_go_on();
        }
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Wake(slot, life, actor) => {
                if self.nodes[slot].life == life {
                    self.turn(slot, actor);
                }
            }
            Event::Raft(slot, message, files) => self.arrive(slot, *message, files),
            Event::Alive(slot, alive) => {
                if self.nodes[slot].store_id == Some(alive.to) && !self.is_flooded(slot) {
                    self.tell(slot, ShardInput::Alive(alive));
                }
            }
            Event::Credit(slot, credit) => {
                if self.nodes[slot].store_id == Some(credit.to.store_id) && !self.is_flooded(slot) {
                    self.tell(slot, ShardInput::Credit(credit));
                }
            }
            Event::SnapshotSent { slot, life, message, arrived } => {
                if self.nodes[slot].life == life {
                    let region_id = message.region_id;
                    let to = message.to.id;
                    self.tell(slot, ShardInput::SnapshotSent { region_id, to, arrived });
                }
            }
            Event::Unreachable(slot, life, store) => {
                if self.nodes[slot].life == life {
                    self.tell(slot, ShardInput::Unreachable(store));
                }
            }
            Event::Call(slot, id, caller, request) => self.called(slot, id, caller, request),
            Event::Reply(id, reply) => self.replied(id, Some(*reply)),
            Event::Timeout(id) => self.replied(id, None),
            Event::Timer(slot, life, timer) => {
                if self.nodes[slot].life == life && self.nodes[slot].process.is_some() {
                    self.timer(slot, timer);
                }
            }
            Event::Client(client) => self.client_step(client),
            Event::Start(slot, life) => {
                if self.nodes[slot].life == life && self.nodes[slot].process.is_none() {
                    self.start(slot);
                }
            }
            Event::Fault => self.fault(),
            Event::Mend(mend) => self.mend(mend),
            Event::Serve(slot, life) if self.nodes[slot].life == life => self.serve_waiting(slot),
            Event::Work(slot, life, work) if self.nodes[slot].life == life => self.work(slot, work),
            Event::LookAgain(slot, life, first) if self.nodes[slot].life == life => {
                self.looks_again(slot, &first);
            }
            Event::Serve(..) | Event::Work(..) | Event::LookAgain(..) => {}
            Event::Admin => self.admin(),
            Event::AdminOn(slot) => self.something_on(slot),
            Event::AdminOf(region) => self.admin_of(region),
            Event::MergeAgain(region, tries) => self.merge_again(region, tries),
            Event::CutRegion(region) => self.cut_region(region),
            Event::Withdraw(whole, range, store) => self.withdraw(whole, &range, store),
            Event::CutOff(slot) => self.cut_off(slot),
            Event::HandOver(region, to) => self.hand_over(region, to),
            Event::Task(task) => self.poll_task(task),
            Event::Slept(leaf) => self.executor.answer(leaf, None),
            Event::KillClient => self.kill_client(),
        }
    }

    fn timer(&mut self, slot: Slot, timer: Timer) {
        let paused = self.nodes[slot].paused_until;
        if paused > self.now() {
            let life = self.nodes[slot].life;
            return self.queue.at(paused, Event::Timer(slot, life, timer));
        }
        match timer {
            Timer::Boot => self.boot_call(slot),
            Timer::DiskMonitor => self.disk_watch(slot),
            Timer::Garbage => self.look_for_garbage(slot),
            Timer::Sweep => self.sweep_on(slot),
        }
    }

    /// Answers of the store go to those who wait for them.
    fn settle(&mut self) {
        loop {
            let results = self.results.take();
            if results.is_empty() {
                return;
            }
            for (number, result) in results {
                let Some(waiting) = self.waits.remove(&number) else { continue };
                let Waiting { slot, life, region, kind } = waiting;
                if self.nodes[slot].life == life && self.nodes[slot].process.is_some() {
                    let now = self.now();
                    self.trace.show(now, Some(slot), region, "reply", || format!("{result:?}"));
                    self.totals.admin(kind, result.is_ok());
                }
            }
        }
    }

    pub(crate) fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// The way back for an answer of a node's store, which is counted.
    pub(crate) fn reply_to(
        &mut self,
        slot: Slot,
        region: Option<RegionId>,
        kind: AdminKind,
    ) -> ReplyTo {
        let number = self.next_number();
        let life = self.nodes[slot].life;
        self.waits.insert(number, Waiting { slot, life, region, kind });
        let results = self.results.clone();
        ReplyTo::new(move |result| results.push(number, result))
    }

    /// The shards of a node are told.
    pub(crate) fn tell(&mut self, slot: Slot, input: ShardInput) {
        if let Some(core) = self.nodes[slot].core() {
            core.shards.tell(input);
            self.wake(slot, Actor::Shard);
        }
    }

    /// Somebody calls a node. It is answered, or the time runs out.
    pub(crate) fn call(
        &mut self,
        caller: Caller,
        to: Slot,
        request: Request,
        purpose: Purpose,
        patience: Duration,
    ) -> CallId {
        self.call_late(caller, to, request, purpose, Duration::ZERO, patience)
    }

    /// Like [`World::call`], and what is sent arrives so much later.
    pub(crate) fn call_late(
        &mut self,
        caller: Caller,
        to: Slot,
        mut request: Request,
        purpose: Purpose,
        late: Duration,
        patience: Duration,
    ) -> CallId {
        let id = self.next_number();
        let region = match &mut request {
            Request::Store(request) => super::txn::region_of(request),
            _ => None,
        };
        self.calls.insert(id, Pending { caller, to, purpose, region });
        self.queue.after(patience, Event::Timeout(id));
        let arrivals = match caller {
            Caller::Node(from, _) | Caller::NodeTask(from) => self.network.between(from, to),
            Caller::Client(_) | Caller::Task(_) => self.network.anywhere(),
        };
        // A call travels on one connection: it comes once or not at all.
        if let Some(delay) = arrivals.0 {
            self.queue.after(delay + late, Event::Call(to, id, caller, Box::new(request)));
        }
        id
    }

    fn called(&mut self, slot: Slot, id: CallId, caller: Caller, request: Box<Request>) {
        let paused = self.nodes[slot].paused_until;
        if paused > self.now() {
            return self.queue.at(paused, Event::Call(slot, id, caller, request));
        }
        if self.nodes[slot].core().is_none() {
            // No store runs on the node: the connection is refused.
            return self.answer(slot, caller, id, Reply::NotLeader);
        }
        match *request {
            Request::Raw(request) | Request::Store(request) => {
                self.serve(slot, (id, caller), *request);
            }
            Request::Errand(errand) => self.run_errand(slot, (id, caller), errand),
            Request::Claims(claims) => self.check_claims(slot, id, caller, &claims),
            Request::Detect(waits) => self.detect(slot, id, caller, *waits),
            Request::Reports(reports) => self.take_reports(slot, id, caller, reports),
            request @ (Request::Placement(_) | Request::MoveSafePoint(_) | Request::Driver(_)) => {
                self.placement_call(slot, (id, caller), request)
            }
        }
    }

    /// The region that a transactional client asks about, while he waits for the answer.
    pub(crate) fn region_asked(&self, id: CallId) -> Option<RegionId> {
        self.calls.get(&id)?.region
    }

    /// An answer travels back.
    pub(crate) fn answer(&mut self, from: Slot, caller: Caller, id: CallId, reply: Reply) {
        let arrivals = match caller {
            Caller::Node(to, _) | Caller::NodeTask(to) => self.network.between(from, to),
            Caller::Client(_) | Caller::Task(_) => self.network.anywhere(),
        };
        if let Some(delay) = arrivals.0 {
            self.queue.after(delay, Event::Reply(id, Box::new(reply)));
        }
    }

    fn replied(&mut self, id: CallId, reply: Option<Reply>) {
        let Some(call) = self.calls.remove(&id) else { return };
        let Pending { caller, to, purpose, .. } = call;
        let (slot, life) = match caller {
            Caller::Client(client) => {
                let Purpose::Client(step) = purpose else { unreachable!("clients have one") };
                return self.client_reply(client, step, to, reply);
            }
            Caller::Task(_) | Caller::NodeTask(_) => {
                let leaf = match (purpose, caller) {
                    (Purpose::Leaf(leaf), _) => leaf,
                    (Purpose::Placement(leaf), Caller::NodeTask(slot)) => {
                        self.found_placement(slot, to, reply.as_ref());
                        leaf
                    }
                    _ => unreachable!("tasks have one"),
                };
                return self.executor.answer(leaf, reply);
            }
            Caller::Node(slot, life) => (slot, life),
        };
        if self.nodes[slot].life != life || self.nodes[slot].process.is_none() {
            return;
        }
        self.found_placement(slot, to, reply.as_ref());
        self.boot_reply(slot, reply);
    }

    /// A raft message leaves a store.
    pub(crate) fn send(&mut self, from: Slot, message: RaftMessage) {
        let now = self.now();
        let life = self.nodes[from].life;
        let files = match &message.message.body {
            raft::Body::Snapshot { snapshot, .. } => {
                let Some(core) = self.nodes[from].core() else { return };
                let region = message.region_id;
                let to = message.to.id;
                let Ok(reader) = core.folder.reader(region, to, snapshot) else {
                    return self.snapshot_sent(from, life, message, false);
                };
                Some(Box::new(reader))
            }
            _ => None,
        };
        let to = self.slot_of(message.to.store_id);
        self.trace.sent(now, from, to, &message);
        let Some(to) = to else { return };
        let filtered = self.network.filter.is_some_and(|(slot, kind)| {
            slot == to && super::network::Kind::of(&message.message.body) == Some(kind)
        });
        let (first, second) = match filtered {
            true => (None, None),
            false => self.network.between(from, to),
        };
        self.totals.messages += 1;
        self.checks.promises.sent(life, &message);
        if matches!(message.message.body, raft::Body::VoteResponse { granted: true }) {
            self.tempted(from, PROMISES);
        }
        let Some(first) = first else {
            if files.is_some() {
                return self.snapshot_sent(from, life, message, false);
            }
            if self.network.is_cut(from, to) && self.prng.one_in(4) {
                let unreachable = Event::Unreachable(from, life, message.to.store_id);
                self.queue.after(ms(1), unreachable);
            }
            return;
        };
        if let Some(second) = second.filter(|_| files.is_none()) {
            self.totals.duplicates += 1;
            self.queue.after(second, Event::Raft(to, Box::new(message.clone()), None));
        }
        let slow = match files.is_some() {
            true if !self.healing => self.prng.below(self.plan.snapshot_delay.as_micros() as u64),
            _ => 0,
        };
        let delay = first + Duration::from_micros(slow);
        self.queue.after(delay, Event::Raft(to, Box::new(message), files));
    }

    /// Sends a sign of life between two stores.
    pub(crate) fn send_alive(&mut self, from: Slot, alive: StoreAlive) {
        let Some(to) = self.slot_of(alive.to) else { return };
        self.totals.alive += 1;
        let (first, second) = self.network.between(from, to);
        for delay in [first, second].into_iter().flatten() {
            self.queue.after(delay, Event::Alive(to, alive));
        }
    }

    /// A word about room for a snapshot leaves a store.
    pub(crate) fn send_credit(&mut self, from: Slot, credit: SnapshotCredit) {
        let Some(to) = self.slot_of(credit.to.store_id) else { return };
        self.totals.messages += 1;
        let now = self.now();
        self.trace.line(now, Some(from), Some(credit.region_id), "room", || format!("{credit:?}"));
        if credit.asks {
            self.merge_meanwhile(from, credit.region_id);
        }
        let (first, second) = self.network.between(from, to);
        for delay in [first, second].into_iter().flatten() {
            self.queue.after(delay, Event::Credit(to, credit));
        }
    }

    /// The transport is done with a snapshot.
    pub(crate) fn snapshot_sent(
        &mut self,
        slot: Slot,
        life: u64,
        message: RaftMessage,
        arrived: bool,
    ) {
        let delay = self.network.inside();
        let message = Box::new(message);
        self.queue.after(delay, Event::SnapshotSent { slot, life, message, arrived });
    }

    /// One more thing that a node does takes effect. False: it has just ended, before that.
    pub(crate) fn effect(&mut self, slot: Slot) -> bool {
        self.totals.effects += 1;
        match self.nodes[slot].doomed {
            Some((0, power)) => {
                self.crash(slot, power);
                false
            }
            Some((left, power)) => {
                self.nodes[slot].doomed = Some((left - 1, power));
                true
            }
            None => true,
        }
    }
}
