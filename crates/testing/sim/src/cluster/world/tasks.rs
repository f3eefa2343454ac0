//! Tasks of nodes and clients are polled, and what they ask for is begun.

use std::time::Duration;

use base::RegionId;
use client::StoreRequest;

use super::World;
use super::event::Event;
use crate::cluster::platform::executor::{Ask, LeafId, Owner, Route, TaskId, Work};
use crate::cluster::platform::messages::{Caller, Purpose, Reply, Request, is_read, region_of};
use crate::cluster::platform::{Slot, ms};

/// Milliseconds after which the same request comes once more, if it does.
const ENCORE_MS: [u64; 4] = [3, 200, 2_000, 5_000];

impl World {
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
        let late = if is_read(&request) { Duration::ZERO } else { self.lateness() };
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

    /// After how many looks one is followed by another leader; never if zero.
    pub(crate) fn restless(&self) -> u64 {
        self.plan.txn.filter(|_| !self.healing).map_or(0, |plan| plan.restless)
    }

    /// How late a new leader asks the placement driver what anybody may have read.
    pub(crate) fn late_to_sync(&mut self) -> Duration {
        match self.restless() {
            0 => Duration::ZERO,
            _ => ms(self.prng.below(400)),
        }
    }

    /// Work that may wait for the disk takes a while: up to about a second, for which a client
    /// waits, and now and then much longer.
    pub(crate) fn work_later(&mut self, slot: Slot, work: Work) {
        let delay = self.interruption();
        let life = self.nodes[slot].life;
        self.queue.after(delay, Event::Work(slot, life, work));
    }

    /// Runs blocking work of a node, or postpones the work while the node is paused.
    pub(crate) fn work(&mut self, slot: Slot, work: Work) {
        let paused = self.nodes[slot].paused_until;
        if paused > self.now() {
            let life = self.nodes[slot].life;
            return self.queue.at(paused, Event::Work(slot, life, work));
        }
        work();
        self.take_requests(slot);
    }

    /// For how long a thread of a node may stand still.
    pub(crate) fn interruption(&mut self) -> Duration {
        let times = match self.prng.below(256) {
            0 => 400_000,
            1..4 => 60_000,
            4..16 => 10_000,
            _ => 1,
        };
        self.network.inside() * times
    }
}
