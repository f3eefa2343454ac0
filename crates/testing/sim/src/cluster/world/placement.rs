//! The placement driver in a simulated cluster. Its home, the reports to it and its orders are
//! those of production: tasks of each node, in crate `node`.
//!
//! ```text
//!   shard ── Report ──> the node's reporter ──┬─ the placement driver runs here
//!                                             └─ elsewhere: calls and a stream, over the network
//!   clients ── Request::Driver ──> its service on the node that they ask
//! ```
//!
//! Here stands what surrounds it: where nodes look for it, and what a story or a seed wants of it.

use std::collections::BTreeSet;
use std::time::Duration;

use base::{KeyRange, RegionId, StoreId};
use client::PlacementReply;
use futures_util::StreamExt;
use futures_util::future::ready;
use node::network::{Failure, PlacementCall};
use node::pd::host::rows;
use placement::{Checker, Placement, known_stores};
use proto::pdpb;
use store::Report;

use super::World;
use crate::cluster::nodes::network::{carry, received};
use crate::cluster::platform::executor::{News, Owner};
use crate::cluster::platform::messages::{
    CallId, Caller, Purpose, Reply, Reports, Request, header, known_region,
};
use crate::cluster::platform::{Slot, ms};

/// Longer than any story.
const STORY: Duration = Duration::from_secs(3_600);

impl World {
    /// The shard has something to tell: the node's reporter passes it on.
    pub(crate) fn report(&mut self, slot: Slot, report: Report) {
        let report = match report {
            Report::Differs(region) => {
                panic!("replicas agree: region {region} differs from its leader's")
            }
            Report::LeftPlacement(members) => return self.has_left_placement(slot, &members),
            Report::WantsSplit(wanted) => match self.may_split(slot, wanted) {
                Some(wanted) => Report::WantsSplit(wanted),
                None => return,
            },
            other => other,
        };
        if let Some(core) = self.nodes[slot].core() {
            core.calls.report(report);
        }
    }

    /// The rows of the placement driver go from here: where the others are is written down before.
    pub(super) fn has_left_placement(&mut self, slot: Slot, members: &[StoreId]) {
        let node = &mut self.nodes[slot];
        let Ok(rows) = rows(&node.machine.engine, &KeyRange::all()) else {
            // The rows are damaged.
            return node.known.extend(members);
        };
        let stores = known_stores(rows.iter().map(|(key, value)| (key, value)));
        let mut known: Vec<_> = stores.iter().map(|store| StoreId(store.id)).collect();
        known.retain(|store| Some(*store) != node.store_id);
        known.sort_by_key(|store| !members.contains(store));
        // A replica that never got the rows knows nobody, and what was known before is true.
        if !known.is_empty() {
            node.known = known;
        }
    }

    /// Something is asked of the placement driver: a task of the node answers.
    pub(crate) fn placement_call(&mut self, slot: Slot, call: (CallId, Caller), request: Request) {
        if let Request::MoveSafePoint(ts) = request {
            self.fates.may_be_collected(ts);
        }
        let port = self.executor.port(Owner::Node(slot));
        let Some(core) = self.nodes[slot].core() else { return };
        let pd = core.calls.pd().clone();
        let host = core.calls.placement().clone();
        let answer = async move {
            let reply = match request {
                Request::Driver(request) => match pd.answer(*request).await {
                    Ok(reply) => Reply::Driver(Box::new(reply)),
                    Err(_) => Reply::NotLeader,
                },
                Request::Placement(request) => {
                    let answer = host.answer(&request).await;
                    Reply::Placement(Box::new(answer.map_err(Failure::from)))
                }
                Request::MoveSafePoint(ts) => {
                    let time_ms = host.time_ms().await;
                    let request =
                        pdpb::UpdateGcSafePointRequest { header: header(), safe_point: ts.0 };
                    let plan = |p: &Placement| p.update_gc_safe_point(&request, time_ms);
                    host.write(plan).await.map_or(Reply::NotLeader, |_| Reply::Done)
                }
                other => unreachable!("{other:?} goes elsewhere"),
            };
            port.tell(News::Answer(call, Box::new(reply)));
        };
        self.executor.spawn(Owner::Node(slot), Box::pin(answer));
    }

    /// An answer of a node's task leaves.
    pub(crate) fn answered(&mut self, slot: Slot, id: CallId, caller: Caller, reply: Reply) {
        if let Reply::Driver(told) = &reply
            && let PlacementReply::GetRegion(region) = &**told
            && let Some(core) = self.nodes[slot].core()
            && let Some(term) = core.calls.placement().term()
        {
            let known = known_region(region);
            let region = known.as_ref().map(|(region, _)| region);
            self.checks.promises.told_of_region(term, region);
        }
        self.answer(slot, caller, id, reply);
    }

    /// Another node reports its regions from now on, and gets the orders for them.
    pub(crate) fn take_reports(&mut self, slot: Slot, id: CallId, caller: Caller, of: Reports) {
        let from = match caller {
            Caller::NodeTask(from) => self.nodes[from].store_id,
            _ => None,
        };
        let port = self.executor.port(Owner::Node(slot));
        let here = self.nodes[slot].store_id;
        let (Some(from), Some(here)) = (from, here) else { return };
        let Some(core) = self.nodes[slot].core() else { return };
        if core.calls.placement().term().is_none() {
            return self.answer(slot, caller, id, Reply::NotLeader);
        }
        let Reports { heartbeats, orders } = of;
        let heartbeats = received(heartbeats).map(Ok).boxed();
        let answers =
            pd_api::region_heartbeats(core.calls.placement(), heartbeats, &core.calls.closed());
        // After an error nothing follows.
        let answers = answers.scan((), |(), answer| ready(answer.ok())).boxed();
        self.executor.spawn(Owner::Node(slot), Box::pin(carry(port, from, answers, orders)));
        self.answer(slot, caller, id, Reply::Connected(here));
    }

    /// A task of the node has gone on: perhaps the placement driver runs here now, or another one.
    pub(crate) fn follow_placement(&mut self, slot: Slot) {
        let now = self.now();
        let Some(core) = self.nodes[slot].core() else { return };
        let term = core.calls.placement().term();
        if core.placement_term == term {
            return;
        }
        core.placement_term = term;
        if let Some(term) = term {
            self.totals.placement_terms += 1;
            let place = || format!("runs here, term {term}");
            self.trace.line(now, Some(slot), None, "placement", place);
            self.pause_checker(slot);
        }
    }

    /// The placement driver, if it runs here, leaves members to a story or looks after them again.
    pub(crate) fn pause_checker(&mut self, slot: Slot) {
        let local = self.local(slot);
        let stay = self.plan.members_stay;
        let rests = stay || !self.plan.balances;
        let Some(core) = self.nodes[slot].core() else { return };
        let time = |is_paused| if is_paused { STORY } else { Duration::ZERO };
        let pause = |placement: &mut Placement| {
            placement.pause_checker(Checker::Replica, time(stay), local);
            let paused = placement.pause_scheduler("all", time(rests), local);
            paused.expect("the two that balance are always there");
        };
        // Where it does not run there is nothing to pause.
        let _ = core.calls.placement().update(pause);
    }

    /// The start of a node asks the placement driver, where it is thought to be.
    pub(crate) fn ask_placement(&mut self, slot: Slot, call: PlacementCall) {
        let to = self.placement_driver(slot);
        let caller = Caller::Node(slot, self.nodes[slot].life);
        let request = Request::Placement(Box::new(call));
        self.call(caller, to, request, Purpose::Boot, ms(1_500));
    }

    /// Where the node thinks that the placement driver is.
    pub(crate) fn placement_driver(&mut self, slot: Slot) -> Slot {
        let known = self.nodes[slot].process.as_ref().and_then(|process| process.driver);
        known.unwrap_or_else(|| self.next_to_ask(slot))
    }

    /// A node has asked there: whether the placement driver runs there is known now.
    pub(crate) fn found_placement(&mut self, slot: Slot, at: Slot, reply: Option<&Reply>) {
        let Some(process) = &mut self.nodes[slot].process else { return };
        match reply {
            Some(Reply::Placement(answer)) if !matches!(**answer, Err(Failure::Passing(_))) => {
                process.driver = Some(at);
            }
            _ if process.driver == Some(at) => process.driver = None,
            _ => {}
        }
    }

    /// The next node to ask, round robin over the known nodes. Every node but the founder was given
    /// the nodes to join.
    fn next_to_ask(&mut self, slot: Slot) -> Slot {
        let count = self.nodes.len();
        let is_founder = self.nodes[slot].store_id == Some(StoreId::FOUNDER);
        let known = self.known_to(slot);
        let Some(process) = &mut self.nodes[slot].process else { return slot };
        process.ask += 1;
        match is_founder {
            true => known.get(process.ask % known.len().max(1)).copied().unwrap_or(slot),
            false => process.ask % count,
        }
    }

    /// Nodes that the store here has heard of: by its replica of the system region, from
    /// themselves, and those that it wrote down.
    fn known_to(&self, slot: Slot) -> Vec<Slot> {
        let node = &self.nodes[slot];
        let system = node.views().and_then(|views| views.get(RegionId::SYSTEM));
        let members = system.iter().flat_map(|view| &view.region.peers).map(|peer| peer.store_id);
        let callers = node.process.iter().flat_map(|process| &process.callers).copied();
        let known = members.chain(callers).chain(node.known.iter().copied());
        let slots: BTreeSet<Slot> = known.filter_map(|store| self.slot_of(store)).collect();
        slots.into_iter().collect()
    }

    /// The store that lives at a place, for messages.
    pub(crate) fn slot_of(&self, store: StoreId) -> Option<Slot> {
        self.stores.get(&store).copied()
    }
}
