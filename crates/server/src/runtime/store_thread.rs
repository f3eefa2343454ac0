//! The store thread: drives the shard, and the log writer behind it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use base::Instant;
use storage::log::Preparer;
use store::{ApplyInput, LogOutbox, LogWrite, LogWriter, Outbox, Shard, ShardInput};

use super::disk_thread::DiskJob;
use super::job_threads::JobQueues;
use super::{OnFatal, OnLeading, OnReport, StoreInput};
use crate::clock::Clock;
use crate::metrics::Metrics;
use crate::transport::Transport;
use service::mailbox::channel::{Sender, Sleep, Taker, Woken};

/// So much is left to the apply thread for when it is awake, before it is woken.
const LEFT_MAX: usize = 16;

/// Inputs that one turn takes; more stay for the next.
const TURN_INPUTS_MAX: usize = 4_096;

/// Bytes of proposals in one turn, which the last of them may pass: a turn is one record of the
/// log.
const TURN_BYTES_MAX: usize = 64 << 20;

pub(super) struct StoreThread {
    pub(super) shard: Shard,
    pub(super) log_writer: LogWriter,
    pub(super) clock: Clock,
    pub(super) metrics: Arc<Metrics>,
    pub(super) inbox: Taker<StoreInput>,
    pub(super) requests: Arc<AtomicUsize>,
    pub(super) apply: Sender<ApplyInput>,
    /// Number of inputs queued for the apply thread since the thread was last woken.
    pub(super) left: usize,
    pub(super) jobs: JobQueues,
    /// The transport's tasks end with the store thread.
    pub(super) transport: Transport,
    pub(super) preparer: Preparer,
    /// Set while the disk thread is asked for a segment.
    pub(super) segment_asked: Arc<AtomicBool>,
    pub(super) on_report: OnReport,
    pub(super) on_leading: OnLeading,
    pub(super) on_fatal: OnFatal,
}

/// Buffers of a turn, reused from turn to turn.
#[derive(Default)]
struct Turn {
    /// Inputs taken from the mailbox; leftovers are handled in the next turn.
    taken: Vec<StoreInput>,
    inputs: Vec<ShardInput>,
    out: Outbox,
    log_writes: Vec<LogWrite>,
    log_out: LogOutbox,
    stop: bool,
}

impl StoreThread {
    pub(super) fn run(mut self) {
        let mut turn = Turn::default();
        let mut wake = Instant::ZERO;
        loop {
            if turn.inputs.is_empty() && turn.taken.is_empty() {
                self.wait(wake, &mut turn);
            }
            self.collect(&mut turn);
            let began = self.clock.now();
            self.metrics.store_takes(began);
            let next = self.shard.turn(began, &mut turn.inputs, &mut turn.out);
            let ticked = std::mem::replace(&mut wake, next) != next;
            if let Err(fatal) = self.drain(&mut turn) {
                return (self.on_fatal)(fatal.to_string());
            }
            self.metrics.store_turn(self.clock.now().since(began));
            if ticked || self.left > LEFT_MAX || self.shard.awaits_applied() {
                self.wake_applier();
            }
            if turn.stop && turn.inputs.is_empty() && turn.taken.is_empty() {
                return self.log_writer.idle(&mut turn.log_out);
            }
        }
    }

    /// Sleeps until there is work. An apply result wakes the thread only if the shard waits for it.
    fn wait(&mut self, wake: Instant, turn: &mut Turn) {
        let timeout = wake.since(self.clock.now());
        if timeout == Duration::ZERO {
            return;
        }
        let awaits_applied = self.shard.awaits_applied();
        let sleep = if awaits_applied { Sleep::Lightly } else { Sleep::Deeply };
        match self.inbox.wait(sleep, Some(timeout)) {
            Woken::Filled => {}
            Woken::Timeout => self.log_writer.idle(&mut turn.log_out),
            Woken::Ended => turn.stop = true,
        }
    }

    fn collect(&mut self, turn: &mut Turn) {
        let mut taken = std::mem::take(&mut turn.taken);
        if taken.is_empty() {
            self.inbox.take(TURN_INPUTS_MAX, &mut taken);
        }
        let count = fitting(&taken);
        taken.drain(..count).for_each(|input| self.take(input, turn));
        turn.taken = taken;
    }

    fn take(&mut self, input: StoreInput, turn: &mut Turn) {
        match input {
            StoreInput::Shard(input) => {
                if input.is_request() {
                    self.requests.fetch_sub(1, Ordering::Relaxed);
                }
                turn.inputs.push(input);
            }
            StoreInput::Messages(messages, _credit) => {
                turn.inputs.extend(messages.into_iter().map(ShardInput::Message));
            }
            StoreInput::Stop => turn.stop = true,
        }
    }

    /// Carries out what the shard wants. The applier gets its work before this thread goes to sleep
    /// in the log's sync.
    fn drain(&mut self, turn: &mut Turn) -> Result<(), store::Fatal> {
        let out = &mut turn.out;
        if let Some(fatal) = out.fatal.take().or(turn.log_out.fatal.take()) {
            return Err(fatal);
        }
        self.transport.send(&mut out.send);
        self.transport.send_alive(&mut out.alive);
        self.transport.send_credits(&mut out.credits);
        if !out.apply.is_empty() {
            self.metrics.applier_awaited(self.clock.now());
        }
        for input in out.apply.drain(..) {
            // The applier outlives this thread unless it failed, and then it has told why.
            let _ = match input.can_wait() {
                true => self.apply.push_without_wake(input).map(|()| self.left += 1),
                false => self.apply.send(input).map(|()| self.left = 0),
            };
        }
        for (reply, result) in out.replies.drain(..) {
            reply.answer(result);
        }
        for (reply, status) in out.inspected.drain(..) {
            reply.answer(status);
        }
        for report in out.reports.drain(..) {
            (self.on_report)(report);
        }
        out.leading.drain(..).for_each(|event| (self.on_leading)(event));
        for job in out.jobs.drain(..) {
            self.jobs.send(job);
        }
        if !out.log.is_empty() {
            self.write_log(turn)?;
        }
        Ok(())
    }

    /// Followers apply their share of the writes some milliseconds later, many at once: with a
    /// wake-up and a batch for each message it costs them a tenth more.
    fn wake_applier(&mut self) {
        if std::mem::take(&mut self.left) > 0 {
            self.apply.wake();
        }
    }

    fn write_log(&mut self, turn: &mut Turn) -> Result<(), store::Fatal> {
        turn.log_writes.push(std::mem::take(&mut turn.out.log));
        self.metrics.log_write_begins(self.clock.now());
        self.log_writer.turn(&mut turn.log_writes, &mut turn.log_out);
        self.metrics.log_write_ends(self.clock.now());
        let out = &mut turn.log_out;
        if let Some(fatal) = out.fatal.take() {
            return Err(fatal);
        }
        self.metrics.log(&self.log_writer.stats());
        if self.preparer.is_needed() && !self.segment_asked.swap(true, Ordering::AcqRel) {
            let _ = self.jobs.disk.send(DiskJob::PrepareSegment);
        }
        self.transport.send(&mut out.send);
        out.done.drain(..).for_each(|done| done());
        turn.inputs.extend(out.starts.drain(..).map(ShardInput::Create));
        if !out.persisted.is_empty() {
            turn.inputs.push(ShardInput::Persisted(std::mem::take(&mut out.persisted)));
        }
        Ok(())
    }
}

/// How many of these one turn takes.
fn fitting(taken: &[StoreInput]) -> usize {
    let mut bytes = 0;
    let fits = |input: &&StoreInput| {
        let fits = bytes < TURN_BYTES_MAX;
        if let StoreInput::Shard(ShardInput::Propose(proposal)) = input {
            bytes += proposal.writes.byte_size();
        }
        fits
    };
    taken.iter().take_while(fits).count()
}
