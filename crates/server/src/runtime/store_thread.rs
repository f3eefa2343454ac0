//! The store thread: drives the shard, and the log writer behind it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base::Instant;
use store::{
    ApplyInput, Effect, Host, LogOutbox, LogWrite, LogWriter, Outbox, Router, Shard, ShardInput,
    Stopped,
};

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
    pub(super) jobs: JobQueues,
    /// The transport's tasks end with the store thread.
    pub(super) transport: Transport,
    pub(super) on_report: OnReport,
    pub(super) on_leading: OnLeading,
    pub(super) on_fatal: OnFatal,
    pub(super) pending: Pending,
}

/// The work that waits for the next turns. The buffers are reused.
#[derive(Default)]
pub(super) struct Pending {
    /// Inputs taken from the mailbox that did not fit into the last turn.
    taken: Vec<StoreInput>,
    inputs: Vec<ShardInput>,
    log_writes: Vec<LogWrite>,
    /// Number of inputs queued for the apply thread since the thread was last woken.
    left: usize,
    stop: bool,
}

impl Pending {
    fn has_inputs(&self) -> bool {
        !self.inputs.is_empty() || !self.taken.is_empty()
    }
}

impl StoreThread {
    pub(super) fn run(mut self) -> Result<(), Stopped> {
        let mut out = Outbox::default();
        let mut log_out = LogOutbox::default();
        let mut wake = Instant::ZERO;
        loop {
            if !self.pending.has_inputs() {
                self.wait(wake, &mut log_out)?;
            }
            self.collect();
            let began = self.clock.now();
            self.metrics.store_takes(began);
            let next = self.shard.turn(began, &mut self.pending.inputs, &mut out);
            let ticked = std::mem::replace(&mut wake, next) != next;
            if !out.apply.is_empty() {
                self.metrics.applier_awaited(self.clock.now());
            }
            Router::new(&mut self).after_shard(&mut out)?;
            if !self.pending.log_writes.is_empty() {
                self.write_log(&mut log_out)?;
            }
            self.metrics.store_turn(self.clock.now().since(began));
            if ticked || self.pending.left > LEFT_MAX || self.shard.awaits_applied() {
                self.wake_applier();
            }
            if self.pending.stop && !self.pending.has_inputs() {
                self.log_writer.idle(&mut log_out);
                return Ok(());
            }
        }
    }

    /// Sleeps until there is work. An apply result wakes the thread only if the shard waits for it.
    fn wait(&mut self, wake: Instant, log_out: &mut LogOutbox) -> Result<(), Stopped> {
        let timeout = wake.since(self.clock.now());
        if timeout == Duration::ZERO {
            return Ok(());
        }
        let sleep = if self.shard.awaits_applied() { Sleep::Lightly } else { Sleep::Deeply };
        match self.inbox.wait(sleep, Some(timeout)) {
            Woken::Filled => {}
            Woken::Timeout => {
                self.log_writer.idle(log_out);
                Router::new(self).after_log_writer(log_out)?;
            }
            Woken::Ended => self.pending.stop = true,
        }
        Ok(())
    }

    fn collect(&mut self) {
        let Pending { taken, inputs, stop, .. } = &mut self.pending;
        if taken.is_empty() {
            self.inbox.take(TURN_INPUTS_MAX, taken);
        }
        for input in taken.drain(..fitting(taken)) {
            match input {
                StoreInput::Shard(input) => {
                    if input.is_request() {
                        self.requests.fetch_sub(1, Ordering::Relaxed);
                    }
                    inputs.push(input);
                }
                StoreInput::Messages(messages, _credit) => {
                    inputs.extend(messages.into_iter().map(ShardInput::Message));
                }
                StoreInput::Stop => *stop = true,
            }
        }
    }

    /// Followers apply their share of the writes some milliseconds later, many at once: with a
    /// wake-up and a batch for each message it costs them a tenth more.
    fn wake_applier(&mut self) {
        if std::mem::take(&mut self.pending.left) > 0 {
            self.apply.wake();
        }
    }

    fn write_log(&mut self, out: &mut LogOutbox) -> Result<(), Stopped> {
        self.metrics.log_write_begins(self.clock.now());
        self.log_writer.turn(&mut self.pending.log_writes, out);
        self.metrics.log_write_ends(self.clock.now());
        Router::new(self).after_log_writer(out)?;
        self.metrics.log(&self.log_writer.stats());
        self.jobs.prepare_segment();
        Ok(())
    }
}

impl Host for StoreThread {
    fn deliver(&mut self, effect: Effect<'_>) {
        match effect {
            Effect::Fatal(fatal) => (self.on_fatal)(fatal.to_string()),
            Effect::Shard(input) => self.pending.inputs.push(input),
            Effect::Job(lane, job) => self.jobs.send(lane, job),
            Effect::Applier(input) => {
                // The applier outlives this thread, unless the applier has failed and told why.
                let _ = match input.can_wait() {
                    true => self.apply.push_without_wake(input).map(|()| self.pending.left += 1),
                    false => self.apply.send(input).map(|()| self.pending.left = 0),
                };
            }
            Effect::LogWriter(write) => self.pending.log_writes.push(write),
            Effect::Send(messages) => self.transport.send(messages),
            Effect::Alive(alive) => self.transport.send_alive(alive),
            Effect::Credit(credit) => self.transport.send_credit(credit),
            Effect::Report(report) => (self.on_report)(report),
            Effect::Leading(event) => (self.on_leading)(event),
        }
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
