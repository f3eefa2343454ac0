//! The world: nodes, network and time, and what happens next. It runs the checks of each step, and
//! knows neither faults nor workloads: their events it hands back, and it tells of [`Moment`]s.
//!
//! | subject | modules |
//! | --- | --- |
//! | events and time | `event`, `queue`, `tasks` |
//! | a node's start and end | `boot`, `crash` |
//! | its actors' turns, and its disk | `turns`, `gc`, `encryption`, `unlogged`, `damage` |
//! | calls | `serve`, `placement`, `admin`, `reads`, `observe` |
//! | who leads what | `leaders` |

pub(crate) mod admin;
mod boot;
pub(crate) mod crash;
pub(crate) mod damage;
mod encryption;
pub(crate) mod event;
mod gc;
mod leaders;
mod observe;
mod placement;
mod queue;
mod reads;
mod serve;
mod tasks;
mod turns;
mod unlogged;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::{Instant, Prng, RegionId, StoreId};
use store::{Outbox, RaftMessage, ReplyTo, ShardInput, SnapshotCredit, StoreAlive, WriteResult};

use self::crash::Faults;
use self::damage::FileDamage;
use self::event::{ClientEvent, Event, External, Moment, OnMoment, Timer};
use self::queue::Queue;
use self::serve::Served;
use super::checks::Checks;
use super::checks::fates::Fates;
use super::checks::floors::Floors;
use super::checks::seen::Seen;
use super::nodes::{Actor, Node};
use super::plan::Plan;
use super::plan::kinds::AdminKind;
use super::plan::totals::Totals;
use super::platform::executor::Executor;
use super::platform::messages::{CallId, Caller, Purpose, Reply, Request, region_of};
use super::platform::network::{Kind, Network};
use super::platform::trace::Trace;
use super::platform::{Slot, ms};

/// Events that may wait. Far more than a run ever has.
const EVENTS_MAX: usize = 200_000;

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

/// The generators of a world, one for each purpose, so that one purpose does not disturb another.
pub(crate) struct Seeds {
    pub(crate) clocks: Prng,
    pub(crate) network: Prng,
    pub(crate) faults: Prng,
    pub(crate) rest: Prng,
}

pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) prng: Prng,
    pub(crate) queue: Queue,
    pub(crate) nodes: Vec<Node>,
    /// Where each store lives.
    pub(crate) stores: BTreeMap<StoreId, Slot>,
    pub(crate) network: Network,
    /// `None`: the disks are plain.
    pub(crate) key_prng: Option<Prng>,
    /// `None`: the engines' write-ahead logs stay on.
    pub(crate) unlogged_prng: Option<Prng>,
    pub(crate) checks: Checks,
    pub(crate) faults: Faults,
    on_moment: OnMoment,
    pub(crate) damage: FileDamage,
    pub(crate) trace: Trace,
    pub(crate) totals: Totals,
    pub(crate) results: Results,
    pub(crate) executor: Executor,
    pub(crate) served: Served,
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
    pub(crate) fn new(seed: u64, plan: Plan, seeds: Seeds, on_moment: OnMoment) -> Self {
        let Seeds { mut clocks, network, faults, rest } = seeds;
        let mut drift = || match plan.drift_ppm {
            0 => 0,
            most => most - clocks.below(2 * most as u64 + 1) as i64,
        };
        let options = &plan.options;
        Self {
            nodes: (0..plan.nodes).map(|_| Node::new(drift())).collect(),
            network: Network::new(network, plan.message_delay),
            key_prng: encryption::draw(seed, options),
            unlogged_prng: unlogged::draw(seed, options),
            checks: Checks::new(options.thorough, plan.collects()),
            faults: Faults::new(faults),
            on_moment,
            damage: FileDamage::default(),
            trace: Trace::new(options.trace.clone()),
            queue: Queue::default(),
            stores: BTreeMap::new(),
            totals: Totals::default(),
            results: Results::default(),
            executor: Executor::default(),
            served: Served::default(),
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
            prng: rest,
            plan,
        }
    }

    pub(crate) fn now(&self) -> Instant {
        self.queue.now()
    }

    /// The reading of a node's monotonic clock.
    pub(crate) fn local(&self, slot: Slot) -> Instant {
        self.nodes[slot].clock.local(self.now())
    }

    /// The nodes start, one after the other.
    pub(crate) fn begin(&mut self) {
        self.network.loss = self.plan.options.loss;
        for slot in 0..self.nodes.len() {
            self.queue.after(ms(30 * slot as u64), Event::Start(slot, 0));
        }
    }

    /// The next event up to `end`; time goes on to it.
    pub(crate) fn next_event(&mut self, end: Instant) -> Option<Event> {
        let event = self.queue.next(end)?;
        self.totals.events += 1;
        assert!(self.queue.len() < EVENTS_MAX, "bounded queues: too many events wait");
        self.executor.set_time(self.queue.now());
        Some(event)
    }

    /// What an event has left to do goes on its way.
    pub(crate) fn finish_event(&mut self) {
        self.settle();
        self.send_served();
        self.tasks_go_on();
    }

    fn moment(&mut self, slot: Slot, moment: Moment<'_>) {
        (self.on_moment)(self, slot, moment);
    }

    /// Lets an event happen, or returns it if it is for the faults or the workloads.
    pub(crate) fn happen(&mut self, event: Event) -> Option<External> {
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
            Event::Reply(id, reply) => return self.replied(id, Some(reply)).map(External::Client),
            Event::Timeout(id) => return self.replied(id, None).map(External::Client),
            Event::Timer(slot, life, timer) => {
                if self.nodes[slot].life == life && self.nodes[slot].process.is_some() {
                    self.timer(slot, timer);
                }
            }
            Event::Start(slot, life) => {
                if self.nodes[slot].life == life && self.nodes[slot].process.is_none() {
                    self.start(slot);
                }
            }
            Event::Serve(slot, life) if self.nodes[slot].life == life => self.serve_waiting(slot),
            Event::Work(slot, life, work) if self.nodes[slot].life == life => self.work(slot, work),
            Event::LookAgain(slot, life, first) if self.nodes[slot].life == life => {
                self.looks_again(slot, &first);
            }
            Event::Serve(..) | Event::Work(..) | Event::LookAgain(..) => {}
            Event::Task(task) => self.poll_task(task),
            Event::Slept(leaf) => self.executor.answer(leaf, None),
            Event::Fault(event) => return Some(External::Fault(event)),
            Event::Client(event) => return Some(External::Client(event)),
        }
        None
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
            Request::Store(request) => region_of(request),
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

    /// A call ends. The reply to a raw client is returned.
    fn replied(&mut self, id: CallId, reply: Option<Box<Reply>>) -> Option<ClientEvent> {
        let Pending { caller, to, purpose, .. } = self.calls.remove(&id)?;
        match (caller, purpose) {
            (Caller::Client(client), Purpose::Client(step)) => {
                return Some(ClientEvent::Reply { client, step, from: to, reply });
            }
            (Caller::Task(_) | Caller::NodeTask(_), Purpose::Leaf(leaf)) => {
                self.executor.answer(leaf, reply.map(|reply| *reply));
            }
            (Caller::NodeTask(slot), Purpose::Placement(leaf)) => {
                self.found_placement(slot, to, reply.as_deref());
                self.executor.answer(leaf, reply.map(|reply| *reply));
            }
            (Caller::Node(slot, life), Purpose::Boot) => {
                if self.nodes[slot].life == life && self.nodes[slot].process.is_some() {
                    self.found_placement(slot, to, reply.as_deref());
                    self.boot_reply(slot, reply.map(|reply| *reply));
                }
            }
            (caller, purpose) => unreachable!("{caller:?} does not call for {purpose:?}"),
        }
        None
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
            slot == to && Kind::of(&message.message.body) == Some(kind)
        });
        let (first, second) = match filtered {
            true => (None, None),
            false => self.network.between(from, to),
        };
        self.totals.messages += 1;
        self.checks.promises.sent(life, &message);
        if matches!(message.message.body, raft::Body::VoteResponse { granted: true }) {
            self.moment(from, Moment::Voted);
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
            self.moment(from, Moment::AsksForSpace(credit.region_id));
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

/// Answers of the store that somebody waits for, by number.
#[derive(Clone, Default)]
pub(crate) struct Results(Arc<Mutex<Vec<(u64, WriteResult)>>>);

impl Results {
    pub(crate) fn push(&self, number: u64, result: WriteResult) {
        self.0.lock().expect("one thread").push((number, result));
    }

    /// All that came since the last time.
    pub(crate) fn take(&self) -> Vec<(u64, WriteResult)> {
        std::mem::take(&mut *self.0.lock().expect("one thread"))
    }
}
