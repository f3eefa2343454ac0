//! Raw clients: they ask the placement driver where a key is, remember it, try again when they are
//! refused, and give up when nobody answers, not knowing what became of a write.

mod calls;
pub(crate) mod operations;

use std::collections::BTreeMap;
use std::ops::Bound;

use base::{KeyRange, Peer, Prng, Region, TimeStamp};
use bytes::Bytes;
use client::{PlacementReply, PlacementRequest, StoreReply};
use proto::{errorpb, pdpb};
use store::{ReadFrom, RequestHeader};

use self::calls::KvAnswer;
use self::operations::{Task, Workload};
use crate::cluster::checks::damage::failure;
use crate::cluster::checks::history::{Done, History, Op, OpId};
use crate::cluster::plan::Plan;
use crate::cluster::platform::messages::{Caller, Purpose, Reply, Request, header, known_region};
use crate::cluster::platform::{Slot, ms};
use crate::cluster::world::World;
use crate::cluster::world::event::{ClientEvent, Event};

/// Tries of one operation.
pub(crate) const TRIES_MAX: u32 = 40;

/// The state of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// Between two operations.
    Idle,
    /// About to look for the region, or to send.
    Trying,
    /// Asks the placement driver.
    Asking,
    /// Asked a store.
    Sent,
    Finished,
}

struct Client {
    prng: Prng,
    state: State,
    /// Incremented for every wait, so that a late reply is recognised by its number.
    step: u64,
    cache: BTreeMap<Bytes, (Region, Peer)>,
    ask: usize,
    workload: Workload,
    current: Option<Current>,
}

/// The operation in progress.
struct Current {
    task: Task,
    op: OpId,
    tries: u32,
    /// A write was sent and may have taken effect.
    unsure: bool,
    /// Whether the read may go to any replica.
    anywhere: bool,
    /// The largest timestamp that any client had received when this operation began.
    floor: TimeStamp,
    /// The pairs that a scan has found so far.
    pairs: Vec<(Bytes, Bytes)>,
    /// Where a scan, or the deletion of a range, goes on.
    from: Bytes,
    /// The last request sent, and the key range of the target region.
    sent: Option<(Op, KeyRange)>,
}

impl Current {
    /// Records that the last try had no effect. Earlier parts of the operation stay in effect.
    fn had_no_effect(&mut self) {
        let key = match &self.task.op {
            Op::DeleteRange { start, .. } => start,
            _ => &self.from,
        };
        self.unsure = *key != self.from;
    }

    /// The key by which the request is routed.
    fn key(&self) -> &Bytes {
        match &self.task.op {
            Op::Scan { .. } | Op::DeleteRange { .. } => &self.from,
            op => op.key(),
        }
    }
}

impl Client {
    fn new(id: usize, plan: &Plan, mut prng: Prng) -> Self {
        let workload = Workload::new(id, plan, prng.fork());
        let cache = BTreeMap::new();
        let state = State::Idle;
        Self { prng, state, step: 0, cache, ask: id % plan.nodes, workload, current: None }
    }

    fn is_done(&self) -> bool {
        self.state == State::Finished
    }

    /// Makes the client run only the operations that a script gives.
    fn rest_until_told(&mut self) {
        self.workload.be_told();
        self.state = State::Finished;
    }

    /// Sets the client's next operation.
    fn say(&mut self, op: Op) {
        assert!(self.current.is_none(), "one thing after the other");
        self.workload.say(op);
        self.state = State::Idle;
    }

    fn region_of(&self, key: &[u8]) -> Option<&(Region, Peer)> {
        let (_, found) =
            self.cache.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        found.0.range.contains(key).then_some(found)
    }

    fn learn(&mut self, region: Region, leader: Peer) {
        let range = region.range.clone();
        self.cache.retain(|_, (known, _)| !known.range.overlaps(&range));
        self.cache.insert(range.start, (region, leader));
    }

    fn forget(&mut self, range: &KeyRange) {
        self.cache.retain(|_, (known, _)| !known.range.overlaps(range));
    }
}

/// The raw clients of a run, and what they have seen.
pub(crate) struct RawClients {
    clients: Vec<Client>,
    pub(crate) history: History,
}

impl RawClients {
    pub(crate) fn new(plan: &Plan, mut seeds: Prng) -> Self {
        let clients = (0..plan.clients).map(|id| Client::new(id, plan, seeds.fork())).collect();
        Self { clients, history: History::default() }
    }

    /// Adds clients that only run scripted operations, until there is one with this id.
    pub(crate) fn add_up_to(&mut self, world: &mut World, id: usize) {
        for id in self.clients.len()..=id {
            let mut client = Client::new(id, &world.plan, world.prng.fork());
            client.rest_until_told();
            self.clients.push(client);
        }
    }

    /// Each client takes a step after the delay that its id gives.
    pub(crate) fn wake(&self, world: &mut World, delay_ms: impl Fn(u64) -> u64) {
        for id in 0..self.clients.len() {
            world.queue.after(ms(delay_ms(id as u64)), Event::Client(ClientEvent::Step(id)));
        }
    }

    /// A scripted client begins this operation.
    pub(crate) fn say(&mut self, world: &mut World, id: usize, op: Op) {
        self.clients[id].say(op);
        self.step(world, id);
    }

    /// A client that has anything left to do.
    pub(crate) fn busy(&self) -> Option<usize> {
        self.clients.iter().position(|client| !client.is_done())
    }

    /// A client does the next thing.
    pub(crate) fn step(&mut self, world: &mut World, id: usize) {
        match self.clients[id].state {
            State::Idle => self.begin_task(world, id),
            State::Trying => self.try_now(world, id),
            _ => {}
        }
    }

    fn begin_task(&mut self, world: &mut World, id: usize) {
        let now = world.now();
        let healing = world.healing;
        let client = &mut self.clients[id];
        let Some(task) = client.workload.next(healing) else {
            client.state = State::Finished;
            return;
        };
        let one_in = world.plan.replica_reads;
        let reads = matches!(task.op, Op::Get(_) | Op::Scan { .. });
        let anywhere = reads && one_in > 0 && client.prng.one_in(one_in);
        let op = self.history.begin(now, id, &task.op, anywhere);
        let floor = self.history.timestamp_floor;
        let from = match &task.op {
            Op::Scan { start, .. } | Op::DeleteRange { start, .. } => start.clone(),
            _ => Bytes::new(),
        };
        let tries = 0;
        let unsure = false;
        let pairs = Vec::new();
        let sent = None;
        client.current =
            Some(Current { task, op, tries, unsure, anywhere, floor, pairs, from, sent });
        client.state = State::Trying;
        self.try_now(world, id);
    }

    fn again(&mut self, world: &mut World, id: usize, delay_ms: u64) {
        let client = &mut self.clients[id];
        client.state = State::Trying;
        client.step += 1;
        let jitter = client.prng.below(20);
        world.queue.after(ms(delay_ms + jitter), Event::Client(ClientEvent::Step(id)));
    }

    /// Sends the operation, or asks where to.
    fn try_now(&mut self, world: &mut World, id: usize) {
        let count = world.nodes.len();
        let client = &mut self.clients[id];
        let Some(current) = &mut client.current else { return };
        current.tries += 1;
        if current.tries > TRIES_MAX && !world.healing {
            return self.give_up(world, id);
        }
        client.step += 1;
        let purpose = Purpose::Client(client.step);
        let caller = Caller::Client(id);
        if let Op::Timestamps(count) = current.task.op {
            client.state = State::Sent;
            let to = client.ask;
            let request = pdpb::TsoRequest { count, ..Default::default() };
            let request = Request::Driver(Box::new(PlacementRequest::Tso(request)));
            world.call(caller, to, request, purpose, world.plan.call_timeout);
            return;
        }
        let key = current.key().clone();
        let found = client.region_of(&key).cloned();
        let place = found.map(|(region, leader)| (world.slot_of(leader.store_id), region, leader));
        let client = &mut self.clients[id];
        let Some((Some(slot), region, leader)) = place else {
            client.state = State::Asking;
            let to = client.ask % count;
            let request =
                pdpb::GetRegionRequest { header: header(), region_key: key, ..Default::default() };
            let request = Request::Driver(Box::new(PlacementRequest::GetRegion(request)));
            world.call(caller, to, request, purpose, world.plan.call_timeout);
            return;
        };
        let current = client.current.as_mut().expect("seen above");
        let header = RequestHeader::new(region.id, leader, region.epoch);
        let op = current.task.op.part(&current.from, &region.range);
        let (slot, header, from) = match current.anywhere {
            true => {
                let at = client.prng.below(region.peers.len() as u64) as usize;
                let peer = region.peers[at];
                let slot = world.stores.get(&peer.store_id).copied().unwrap_or(slot);
                (slot, RequestHeader { peer, ..header }, ReadFrom::Replica)
            }
            false => (slot, header, ReadFrom::Leader),
        };
        let current = client.current.as_mut().expect("seen above");
        current.unsure |= current.task.op.writes();
        current.sent = Some((op.clone(), region.range));
        client.state = State::Sent;
        let request = Request::Raw(Box::new(calls::request(&header, from, op)));
        world.call(caller, slot, request, purpose, world.plan.call_timeout);
    }

    /// An answer, or none.
    pub(crate) fn reply(
        &mut self,
        world: &mut World,
        id: usize,
        step: u64,
        from: Slot,
        reply: Option<Reply>,
    ) {
        let client = &mut self.clients[id];
        if client.step != step {
            return;
        }
        match (client.state.clone(), reply) {
            (State::Asking | State::Sent, Some(Reply::Driver(told))) => self.told(world, id, *told),
            (State::Asking, _) => self.ask_another(world, id),
            (State::Sent, Some(Reply::Store(reply))) => self.raw_reply(world, id, *reply),
            (State::Sent, Some(Reply::NotLeader)) => {
                // No placement driver, or nobody, runs there: nothing happened.
                let client = &mut self.clients[id];
                client.ask = (client.ask + 1) % world.nodes.len();
                self.refused(world, id, 30);
            }
            (State::Sent, _) => {
                self.clients[id].ask = (from + 1) % world.nodes.len();
                self.failed(world, id);
            }
            _ => {}
        }
    }

    /// The last try may have had an effect. A read is repeated, and a write is not.
    fn failed(&mut self, world: &mut World, id: usize) {
        let client = &mut self.clients[id];
        let current = client.current.as_ref().expect("it was sent");
        let unsure = current.unsure;
        if !matches!(current.task.op, Op::Timestamps(_)) {
            client.forget(&KeyRange::all());
        }
        if unsure { self.give_up(world, id) } else { self.again(world, id, 30) }
    }

    /// The placement driver answered.
    fn told(&mut self, world: &mut World, id: usize, told: PlacementReply) {
        match told {
            PlacementReply::GetRegion(region) => match known_region(&region) {
                Some((region, Some(leader))) => {
                    self.clients[id].learn(region, leader);
                    self.try_now(world, id);
                }
                Some((_, None)) => self.again(world, id, 50),
                None => self.ask_another(world, id),
            },
            PlacementReply::Tso(answer) => {
                let last = answer.timestamp.expect("timestamps are in the answer");
                let last = TimeStamp::compose(last.physical as u64, last.logical as u64);
                self.stamped(world, id, last);
            }
            other => unreachable!("{other:?} was not asked for"),
        }
    }

    /// The next question goes to the next node.
    fn ask_another(&mut self, world: &mut World, id: usize) {
        self.clients[id].ask = (self.clients[id].ask + 1) % world.nodes.len();
        self.again(world, id, 30);
    }

    /// The last try certainly had no effect.
    fn refused(&mut self, world: &mut World, id: usize, delay_ms: u64) {
        let client = &mut self.clients[id];
        if let Some(current) = &mut client.current {
            current.had_no_effect();
            if !matches!(current.task.op, Op::Timestamps(_)) {
                client.forget(&KeyRange::all());
            }
        }
        self.again(world, id, delay_ms);
    }

    /// The region did not take the last try.
    fn region_refused(&mut self, world: &mut World, id: usize, error: errorpb::Error) {
        let client = &mut self.clients[id];
        let current = client.current.as_mut().expect("it was sent");
        if error.undetermined_result.is_some() {
            return if current.unsure {
                self.give_up(world, id)
            } else {
                self.refused(world, id, 20)
            };
        }
        if let Some(changed) = error.epoch_not_match {
            for region in changed.current_regions.iter().map(proto::region_from_proto) {
                client.forget(&region.range);
            }
            return self.refused(world, id, 5);
        }
        if let Some(leader) = error.not_leader.and_then(|refusal| refusal.leader) {
            current.had_no_effect();
            let key = current.key().clone();
            if let Some((region, _)) = client.region_of(&key).cloned() {
                client.learn(region, proto::peer_from_proto(&leader));
            }
            return self.again(world, id, 10);
        }
        let waits = error.server_is_busy.is_some() || error.disk_full.is_some();
        self.refused(world, id, if waits { 60 } else { 20 });
    }

    fn raw_reply(&mut self, world: &mut World, id: usize, mut reply: StoreReply) {
        let sent = self.clients[id].current.as_mut().and_then(|current| current.sent.take());
        let (op, region) = sent.expect("it was sent");
        if failure(&mut reply).is_some() {
            return self.failed(world, id);
        }
        let answer = match calls::answer(reply, &op, &region) {
            Ok(answer) => answer,
            Err(error) => return self.region_refused(world, id, *error),
        };
        let client = &mut self.clients[id];
        let current = client.current.as_mut().expect("it was sent");
        if let KvAnswer::Pairs(pairs, _) = &answer {
            current.pairs.extend(pairs.iter().cloned());
        }
        if let KvAnswer::Pairs(_, up_to) | KvAnswer::Deleted(up_to) = &answer
            && let Op::Scan { end, .. } | Op::DeleteRange { end, .. } = &current.task.op
        {
            let whole = up_to.is_empty() || (!end.is_empty() && up_to >= end);
            if !whole {
                current.from = up_to.clone();
                return self.again(world, id, 0);
            }
        }
        self.finish(world, id, answer);
    }

    fn stamped(&mut self, world: &mut World, id: usize, timestamp: TimeStamp) {
        let current = self.clients[id].current.as_ref().expect("it was sent");
        let Op::Timestamps(count) = current.task.op else { unreachable!("nobody else gets them") };
        let first = timestamp.0 + 1 - u64::from(count);
        let floor = current.floor;
        self.history.stamped(first, timestamp, floor);
        self.finish(world, id, KvAnswer::Done);
    }

    /// The operation is done.
    fn finish(&mut self, world: &mut World, id: usize, answer: KvAnswer) {
        let now = world.now();
        let client = &mut self.clients[id];
        let Current { task, op, pairs, .. } = client.current.take().expect("it was sent");
        let done = match answer {
            KvAnswer::Value(value) => Done::Value(value),
            KvAnswer::Pairs(..) => Done::Pairs(pairs),
            KvAnswer::Done | KvAnswer::Deleted(_) => Done::Written,
            KvAnswer::Swapped { previous, succeeded } => Done::Swapped { previous, succeeded },
        };
        client.workload.done(&task, &done);
        world.totals.ranges_deleted += u64::from(matches!(task.op, Op::DeleteRange { .. }));
        world.trace.line(now, None, None, "client", || format!("{id} {:?} -> {done:?}", task.op));
        self.history.end(now, op, done);
        world.totals.operations += 1;
        self.rest(world, id);
    }

    /// Abandons the operation with an unknown outcome.
    fn give_up(&mut self, world: &mut World, id: usize) {
        let now = world.now();
        let client = &mut self.clients[id];
        let Current { task, op, unsure, .. } = client.current.take().expect("one is in progress");
        client.workload.lost(&task, unsure);
        world.trace.line(now, None, None, "client", || format!("{id} {:?} unknown", task.op));
        self.history.give_up(op, unsure);
        world.totals.unknown += 1;
        self.rest(world, id);
    }

    fn rest(&mut self, world: &mut World, id: usize) {
        let think = world.plan.think.as_micros() as u64;
        let client = &mut self.clients[id];
        client.state = State::Idle;
        client.step += 1;
        let pause = think / 2 + client.prng.below(think + 1);
        let pause = if world.healing { 1_000 } else { pause };
        world
            .queue
            .after(std::time::Duration::from_micros(pause), Event::Client(ClientEvent::Step(id)));
    }
}

impl Op {
    /// The part of the operation that remains from `from` on, for a region with the range `keys`.
    fn part(&self, from: &Bytes, keys: &KeyRange) -> Self {
        match self {
            Self::Scan { end, .. } => Self::Scan { start: from.clone(), end: end.clone() },
            Self::DeleteRange { end, .. } => {
                let KeyRange { start, end } =
                    KeyRange::new(from.clone(), end.clone()).intersect(keys);
                Self::DeleteRange { start, end }
            }
            of_one_region => of_one_region.clone(),
        }
    }
}
