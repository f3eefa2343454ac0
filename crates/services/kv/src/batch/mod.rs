//! `BatchCommands`: many requests in one message, answers in any order. Fast clients use no other.
//!
//! ```text
//!   message ─┬─ gets, point plans ─── lease, cache, lease again ────────────► answers at once
//!            ├─ puts, deletes ─── joined by region ─── proposal ─── applied ──┐
//!            └─ others, and what the cache does not have ─── a task each ─────┤
//!                                                                             ▼
//!   stream ◄── messages of up to 128 answers ◄──────────────────── queue of the stream
//! ```
//!
//! A stream is a value that produces the next message when polled. The stream is polled only when
//! the client has room for a message, so a client that does not read is not read from either. The
//! stream also stops taking requests while too many are pending.
//!
//! Invariants:
//! 1. Each request id gets exactly one answer, of the kind of its request. A pending answer is
//!    represented by a value ([`Owed`]) that ends the stream if it is lost.
//! 2. No command waits for another: nothing here waits while it handles a message.
//! 3. A stream that is cut leaves nothing behind: its work ends by itself, and its answers go
//!    nowhere.
//!
//! The limit on the unanswered commands of a stream is set here.

mod gets;
mod health;
mod large;
mod misses;
mod ready;
mod restricted;
mod transactions;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use base::{Instant, RegionId};
use futures_util::{FutureExt, Stream, StreamExt, stream};
use node::errors::Refusal;
use node::memory::{AdmissionSlot, COUNTED_BYTES, MemoryBudget, Unsent};
use node::metrics::calls::Awaited;
use node::users::AuthInfo;
use proto::calls::{OtherCommand, StoreRequest};
use proto::kvrpcpb;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::tikvpb::tikv_server::Tikv;
use proto::tikvpb::{
    BatchCommandsEmptyRequest, BatchCommandsEmptyResponse, BatchCommandsRequest,
    BatchCommandsResponse,
};
use runtime::Runtime;
use store::WriteResult;
use tokio::sync::{mpsc, watch};
use tonic::{Code, Status};

use self::gets::RawGets;
pub(crate) use self::health::Health;
use self::large::LargeMessages;
use self::misses::{MISSED_TOGETHER, Misses};
use self::ready::Ready;
use crate::authorization::LockAuthorizer;
use crate::raw::{RawService, Write, WriteGroup, WriteKind};
use crate::txn::{Asked, Job, TxnService};

/// While so many requests of a stream wait for their answers, no more are taken.
const WAITING_MAX: usize = 16 << 10;

/// So often a message tells of the store's health as well, if there is one to send.
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);

/// Messages of a client.
pub trait Inbound: Stream<Item = Result<BatchCommandsRequest, Status>> + Send + Unpin {}

impl<S: Stream<Item = Result<BatchCommandsRequest, Status>> + Send + Unpin> Inbound for S {}

/// One stream.
pub(crate) struct Batch {
    raw: RawService,
    txn: TxnService,
    /// The service as a trait object, for dispatching calls by name.
    service: Arc<dyn Tikv>,
    /// `None`: the stream comes from this process.
    caller: Option<AuthInfo>,
    doubter: LockAuthorizer,
    health: Health,
    /// When a message told of the store's health last; `None`: the next one does.
    told: Option<Instant>,
    /// For answers that come later. The queue holds at most [`WAITING_MAX`] answers and those of
    /// one message.
    queue: Arc<Queue>,
    done: mpsc::UnboundedReceiver<Done>,
    /// Requests that owe their answer to the queue.
    waiting: usize,
    ready: Ready,
    /// The stream has reported an error: nothing follows.
    failed: bool,
    /// Transactional commands of the message at hand.
    jobs: Vec<Job>,
    /// Transactional gets of the current message.
    gets: Vec<(u64, kvrpcpb::GetRequest)>,
    /// Point plans of the current message.
    plans: Vec<Asked>,
    /// Pending requests, tracked for metrics.
    awaited: Awaited,
    large: LargeMessages,
    misses: Misses,
}

/// The way into the queue of a stream.
struct Queue {
    sender: mpsc::UnboundedSender<Done>,
    memory: MemoryBudget,
}

/// An item of the queue.
enum Done {
    /// One request is answered, or the stream cannot go on.
    One(u64, Result<Box<Finished>, Status>),
    /// A proposal is applied or refused.
    Writes(Vec<(u64, WriteKind)>, WriteResult),
}

/// An answer in the queue, where a client that does not read may leave it for long.
struct Finished {
    answer: Answer,
    bytes: usize,
    _charged: Option<Unsent>,
}

/// The raw commands of one message, sorted.
#[derive(Default)]
struct Sorted {
    reads: RawGets,
    writes: Vec<WriteGroup>,
}

impl Batch {
    /// A stream that hands commands which are not joined to `service`.
    pub(crate) fn new(
        raw: RawService,
        doubter: LockAuthorizer,
        service: Arc<dyn Tikv>,
        health: Health,
        admitted: AdmissionSlot,
        caller: Option<AuthInfo>,
    ) -> Self {
        let (sender, done) = mpsc::unbounded_channel();
        let queue = Arc::new(Queue { sender, memory: raw.store().memory().clone() });
        Self {
            raw,
            txn: doubter.txn.clone(),
            service,
            caller,
            doubter,
            health,
            told: None,
            queue,
            done,
            waiting: 0,
            ready: Ready::default(),
            failed: false,
            jobs: Vec::new(),
            gets: Vec::new(),
            plans: Vec::new(),
            awaited: Awaited::default(),
            large: LargeMessages::new(admitted),
            misses: Misses::default(),
        }
    }

    /// Answers `inbound` until it ends or `closed` turns true.
    pub(crate) fn serve<S: Inbound>(
        self,
        inbound: S,
        closed: watch::Receiver<bool>,
    ) -> impl Stream<Item = Result<BatchCommandsResponse, Status>> + Send {
        let state = (self, inbound, closed, true);
        stream::unfold(state, |(mut batch, mut inbound, mut closed, mut open)| async move {
            let message = batch.next(&mut inbound, &mut closed, &mut open).await?;
            Some((message, (batch, inbound, closed, open)))
        })
    }

    fn runtime(&self) -> &Runtime {
        self.raw.store().runtime()
    }

    /// The next message; `None` at the end.
    async fn next<S: Inbound>(
        &mut self,
        inbound: &mut S,
        closed: &mut watch::Receiver<bool>,
        open: &mut bool,
    ) -> Option<Result<BatchCommandsResponse, Status>> {
        if self.failed {
            return None;
        }
        let outcome = self.next_message(inbound, closed, open).await.transpose();
        self.failed = matches!(outcome, Some(Err(_)));
        outcome
    }

    async fn next_message<S: Inbound>(
        &mut self,
        inbound: &mut S,
        closed: &mut watch::Receiver<bool>,
        open: &mut bool,
    ) -> Result<Option<BatchCommandsResponse>, Status> {
        loop {
            while self.ready.has_room()
                && let Ok(done) = self.done.try_recv()
            {
                self.take_done(done)?;
            }
            if let Some(message) = self.ready.take_message() {
                self.large.answered(&message);
                return Ok(Some(self.with_health(message)));
            }
            if !*open && self.waiting == 0 {
                return Ok(None);
            }
            let takes_more = *open && self.waiting < WAITING_MAX;
            tokio::select! {
                biased;
                done = self.done.recv() => self.take_done(done.expect("the stream has a sender"))?,
                message = inbound.next(), if takes_more => {
                    *open = self.take_from(message, inbound)?;
                }
                _ = closed.wait_for(|closed| *closed), if *open => *open = false,
            }
        }
    }

    /// Takes the `first` message. While gets that missed the cache do not fill a group, a few more
    /// messages are taken if they have already arrived. Returns whether `inbound` goes on.
    fn take_from<S: Inbound>(
        &mut self,
        first: Option<Result<BatchCommandsRequest, Status>>,
        inbound: &mut S,
    ) -> Result<bool, Status> {
        let mut is_open = self.take_if_any(first)?;
        for _ in 1..MISSED_TOGETHER {
            let wants_more = is_open && self.misses.wants_more();
            let Some(next) = wants_more.then(|| inbound.next().now_or_never()).flatten() else {
                break;
            };
            is_open = self.take_if_any(next)?;
        }
        self.start_misses();
        Ok(is_open)
    }

    fn take_if_any(
        &mut self,
        message: Option<Result<BatchCommandsRequest, Status>>,
    ) -> Result<bool, Status> {
        let Some(message) = message.transpose()? else { return Ok(false) };
        self.take(message).map(|()| true)
    }

    /// Adds the store's health, if no message had it for a while or the client asked for it.
    /// Clients in Go read it from here alone, and not from the answer to `GetHealthFeedback`.
    fn with_health(&mut self, mut message: BatchCommandsResponse) -> BatchCommandsResponse {
        let now = self.runtime().now();
        self.awaited.end(&message, self.raw.store().metrics(), now);
        if self.told.is_none_or(|told| now.since(told) >= HEALTH_INTERVAL) {
            self.told = Some(now);
            message.health_feedback = Some(self.health.feedback());
        }
        message
    }

    /// Turns an item of the queue into answers.
    fn take_done(&mut self, done: Done) -> Result<(), Status> {
        match done {
            Done::One(id, finished) => {
                self.ready.expect(self.waiting);
                self.waiting -= 1;
                let Finished { answer, bytes, .. } = *finished?;
                self.ready.push_finished(id, answer, bytes);
            }
            Done::Writes(requests, result) => {
                self.waiting -= requests.len();
                self.ready.reserve(requests.len());
                for (id, kind) in requests {
                    let answer = kind.response(result.clone().map_err(Refusal::from))?;
                    self.ready.push(id, Some(answer));
                }
            }
        }
        Ok(())
    }

    /// Answers the commands that need not wait, and starts the others.
    fn take(&mut self, message: BatchCommandsRequest) -> Result<(), Status> {
        self.raw.store().metrics().batch_message();
        self.awaited.begin(&message, self.runtime().now());
        let mut left_out = self.large.arrived(&message).into_iter().peekable();
        let BatchCommandsRequest { requests, request_ids, .. } = message;
        if requests.len() != request_ids.len() {
            let requests = requests.len();
            let ids = request_ids.len();
            let text = format!("a batch of {requests} requests with {ids} request ids");
            return Err(Status::invalid_argument(text));
        }
        self.ready.reserve(requests.len());
        let mut sorted = Sorted::default();
        let restriction = self.caller.as_ref().and_then(AuthInfo::restriction);
        for (at, (id, request)) in request_ids.into_iter().zip(requests).enumerate() {
            match (request.cmd, left_out.next_if(|left_out| left_out.command == at)) {
                (Some(command), None) => match &restriction {
                    None => self.sort(id, command, &mut sorted)?,
                    Some(grant) => self.judge_and_sort(id, command, grant, &mut sorted)?,
                },
                (Some(command), Some(left_out)) => {
                    self.ready.push(id, large::refusal(command, left_out));
                }
                (None, _) => self.ready.push(id, None),
            }
        }
        for group in sorted.writes {
            self.propose(group);
        }
        self.answer_raw_gets(sorted.reads)?;
        self.txn.begin_all(std::mem::take(&mut self.jobs));
        self.answer_plans();
        self.answer_txn_gets()
    }

    fn sort(&mut self, id: u64, command: Command, sorted: &mut Sorted) -> Result<(), Status> {
        let raw = &self.raw;
        match command {
            command if self.must_wait_for_leader(&command) => self.start(id, command),
            Command::RawGet(request) => self.sort_get(id, request, &mut sorted.reads)?,
            Command::RawPut(request) if !request.for_cas => {
                self.join(id, WriteKind::Put, raw.put_write(request), sorted)?;
            }
            Command::RawBatchPut(request) if !request.for_cas => {
                self.join(id, WriteKind::BatchPut, raw.batch_put_write(request), sorted)?;
            }
            Command::RawDelete(request) if !request.for_cas => {
                self.join(id, WriteKind::Delete, raw.delete_write(request), sorted)?;
            }
            Command::RawBatchDelete(request)
                if !request.for_cas && raw.may_join(request.keys.len()) =>
            {
                self.join(id, WriteKind::BatchDelete, raw.batch_delete_write(request), sorted)?;
            }
            other => self.start(id, other),
        }
        Ok(())
    }

    /// Whether the command is for a region that was just cut off another one: it waits on a task
    /// of its own until that region has a leader.
    fn must_wait_for_leader(&self, command: &Command) -> bool {
        let context = match command {
            Command::RawGet(request) => &request.context,
            Command::RawPut(request) => &request.context,
            Command::RawBatchPut(request) => &request.context,
            Command::RawDelete(request) => &request.context,
            Command::RawBatchDelete(request) => &request.context,
            _ => return false,
        };
        let region = context.as_ref().map(|context| RegionId(context.region_id));
        region.is_some_and(|region| self.raw.store().views().is_awaiting_leader(region))
    }

    /// Starts a command that is not batched with raw commands. Most transactional commands are
    /// batched again in the scheduler, which runs them in one step; the remaining commands are
    /// separate calls.
    fn start(&mut self, id: u64, command: Command) {
        let txn = self.txn.clone();
        match command {
            Command::Get(r) => self.gets.push((id, r)),
            Command::Coprocessor(r) if TxnService::is_point_plan(&r) => self.plans.push((id, r)),
            Command::Prewrite(r) => self.run(id, txn.prewrite(r), Answer::Prewrite),
            Command::Commit(r) => self.run(id, txn.commit(r), Answer::Commit),
            Command::PessimisticLock(r) => {
                self.run(id, txn.pessimistic_lock(r), Answer::PessimisticLock);
            }
            Command::TxnHeartBeat(r) => self.run(id, txn.heart_beat(r), Answer::TxnHeartBeat),
            Command::CheckTxnStatus(r) => {
                self.run(id, txn.check_txn_status(r), Answer::CheckTxnStatus);
            }
            Command::CheckSecondaryLocks(r) => {
                self.run(id, txn.check_secondary_locks(r), Answer::CheckSecondaryLocks);
            }
            Command::Cleanup(r) => self.run(id, txn.cleanup(r), Answer::Cleanup),
            Command::BatchRollback(r) => {
                self.run(id, txn.batch_rollback(r), Answer::BatchRollback);
            }
            Command::Flush(r) => self.run(id, txn.flush(r), Answer::Flush),
            Command::GetHealthFeedback(_) => {
                self.told = None;
                self.ready.push(id, Some(Answer::GetHealthFeedback(self.health.answer())));
            }
            other => self.call(id, other),
        }
    }

    /// Calls the method for the command, on a task of its own. A new command that has no method
    /// needs an arm here.
    fn call(&mut self, id: u64, command: Command) {
        match StoreRequest::from_command(command) {
            Ok(request) => {
                let service = self.service.clone();
                self.later(id, async move { call(&*service, request).await });
            }
            Err(other) => self.answer_other(id, other),
        }
    }

    /// Answers a command that goes to no region, and names no key.
    fn answer_other(&mut self, id: u64, command: OtherCommand) {
        match command {
            OtherCommand::Empty(request) => self.answer_empty(id, request),
            OtherCommand::BroadcastTxnStatus(_) => {
                let answer = Answer::BroadcastTxnStatus(kvrpcpb::BroadcastTxnStatusResponse {});
                self.ready.push(id, Some(answer));
            }
            OtherCommand::Import(_) => {
                let error = "KvImport is not served".to_owned();
                let answer = kvrpcpb::ImportResponse { error, ..Default::default() };
                self.ready.push(id, Some(Answer::Import(answer)));
            }
        }
    }

    /// Echoes the id, after the time asked for.
    fn answer_empty(&mut self, id: u64, request: BatchCommandsEmptyRequest) {
        let answer = Answer::Empty(BatchCommandsEmptyResponse { test_id: request.test_id });
        if request.delay_time == 0 {
            self.ready.push(id, Some(answer));
            return;
        }
        let runtime = self.runtime().clone();
        self.later(id, async move {
            runtime.sleep(Duration::from_millis(request.delay_time)).await;
            Ok(answer)
        });
    }

    /// Joins a write with others to its region, or answers why not.
    fn join(
        &mut self,
        id: u64,
        kind: WriteKind,
        write: Result<Write, Refusal>,
        sorted: &mut Sorted,
    ) -> Result<(), Status> {
        self.raw.store().metrics().raw_writes(1);
        if let Err(refusal) = write.and_then(|write| self.try_join(id, kind, &write, sorted)) {
            self.ready.push(id, Some(kind.response(Err(refusal))?));
        }
        Ok(())
    }

    fn try_join(
        &self,
        id: u64,
        kind: WriteKind,
        write: &Write,
        sorted: &mut Sorted,
    ) -> Result<(), Refusal> {
        if let Some(group) = sorted.writes.iter_mut().find(|group| group.takes(write)) {
            return Ok(group.join(&self.raw, id, kind, write)?);
        }
        let mut group = WriteGroup::open(&self.raw, &write.target)?;
        group.join(&self.raw, id, kind, write)?;
        sorted.writes.push(group);
        Ok(())
    }

    fn propose(&mut self, group: WriteGroup) {
        self.waiting += group.len();
        let sender = self.queue.sender.clone();
        group.propose(&self.raw, move |requests, result| {
            // The stream may be gone; then nobody waits.
            let _ = sender.send(Done::Writes(requests, result));
        });
    }

    /// Counts request `id` as waiting for its answer.
    fn owe(&mut self, id: u64) -> Owed {
        self.waiting += 1;
        Owed { id, queue: Some(self.queue.clone()) }
    }

    /// Runs `work` on a task of its own, which answers request `id`.
    fn later(
        &mut self,
        id: u64,
        work: impl Future<Output = Result<Answer, Status>> + Send + 'static,
    ) {
        let owed = self.owe(id);
        self.runtime().spawn(async move { owed.answer(work.await) });
    }

    /// The same for several requests, which are answered in their order.
    fn all_later(
        &mut self,
        ids: Vec<u64>,
        work: impl Future<Output = Vec<Result<Answer, Status>>> + Send + 'static,
    ) {
        let owed: Vec<Owed> = ids.into_iter().map(|id| self.owe(id)).collect();
        self.runtime().spawn(async move {
            for (owed, answer) in owed.into_iter().zip(work.await) {
                owed.answer(answer);
            }
        });
    }
}

/// The answer of the request's own method. A call that is not served is told so in an answer of its
/// own kind: those of others go on.
async fn call(service: &dyn Tikv, request: StoreRequest) -> Result<Answer, Status> {
    let name = request.name();
    let mut refused = request.empty_reply();
    let reply = match request.call_for_the_wire(service).await {
        Err(status) if status.code() == Code::Unimplemented => {
            refused.fields().set_error_text(format!("{name} is not served"));
            refused
        }
        reply => reply?,
    };
    Ok(reply.into_answer().expect("the request was a command, so its reply is an answer"))
}

/// The duty to answer one request. Dropped unanswered (a bug), it ends the stream, which a client
/// notices at once; a lost id it would notice after its own timeout only.
struct Owed {
    id: u64,
    queue: Option<Arc<Queue>>,
}

impl Owed {
    fn answer(mut self, answer: Result<Answer, Status>) {
        let Some(queue) = self.queue.take() else { return };
        let finished = answer.map(|answer| {
            let bytes = answer.encoded_len();
            let charged = (bytes >= COUNTED_BYTES).then(|| queue.memory.unsent(bytes));
            Box::new(Finished { answer, bytes, _charged: charged })
        });
        // The stream may be gone; then nobody waits.
        let _ = queue.sender.send(Done::One(self.id, finished));
    }
}

impl Drop for Owed {
    fn drop(&mut self) {
        if let Some(queue) = self.queue.take() {
            let lost = Status::internal("a command of the batch was not finished");
            let _ = queue.sender.send(Done::One(self.id, Err(lost)));
        }
    }
}
