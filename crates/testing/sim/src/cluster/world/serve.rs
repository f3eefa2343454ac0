//! Calls arrive at a node's services, and their replies leave.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::{StoreId, TimeStamp};
use client::{StoreReply, StoreRequest};
use futures_util::future::ready;
use futures_util::{StreamExt, stream};
use node::local_store::Gc;
use node::network::PlacementCall;
use placement::Settings;
use proto::deadlock::DeadlockRequest;
use proto::kvrpcpb;
use proto::tikvpb::batch_commands_request::Request as Command;
use proto::tikvpb::batch_commands_response::Response;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use runtime::Cores;
use store::snapshot::SnapshotDir;
use store::{LeaderEvent, Proposal, ReadFrom, RequestHeader, ShardInput, Write};

use super::World;
use super::event::Event;
use super::observe::ask_for_commit_ts;
use crate::cluster::nodes::runtime::NodeMachine;
use crate::cluster::nodes::services::{Calls, ServicePlan, Waiting};
use crate::cluster::platform::Slot;
use crate::cluster::platform::errand::Errand;
use crate::cluster::platform::executor::{Ask, LeafId, News, Owner};
use crate::cluster::platform::machine::Machine;
use crate::cluster::platform::messages::{CallId, Caller, Purpose, Reply, Request};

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
        if let Some(limits) = self.plan.etcd {
            calls.placement().limit_etcd(limits);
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

    /// A task of the node runs an errand.
    pub(crate) fn run_errand(&mut self, slot: Slot, call: (CallId, Caller), errand: Errand) {
        let port = self.executor.port(Owner::Node(slot));
        let Some(core) = self.nodes[slot].core() else { return };
        let outcome = errand.0(core.calls.services());
        let answer =
            async move { port.tell(News::Answer(call, Box::new(Reply::Ran(outcome.await)))) };
        self.executor.spawn(Owner::Node(slot), Box::pin(answer));
    }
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
