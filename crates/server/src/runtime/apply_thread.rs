//! The apply thread: drives the applier.

use std::sync::Arc;

use store::{Applier, ApplyInput, ApplyOutbox, Effect, Host, Router, Stopped};

use super::job_threads::JobQueues;
use super::{OnFatal, StoreInput};
use crate::clock::Clock;
use crate::metrics::Metrics;
use service::mailbox::channel::{Sender, Sleep, Taker, Woken};

/// Tasks that one turn takes; more stay for the next.
const TURN_INPUTS_MAX: usize = 1_024;

pub(super) struct ApplyThread {
    pub(super) applier: Applier,
    pub(super) inbox: Taker<ApplyInput>,
    pub(super) store: Sender<StoreInput>,
    pub(super) jobs: JobQueues,
    pub(super) clock: Clock,
    pub(super) metrics: Arc<Metrics>,
    pub(super) on_fatal: OnFatal,
}

impl ApplyThread {
    /// Runs until every sender is gone and everything they sent is applied.
    pub(super) fn run(mut self) -> Result<(), Stopped> {
        let mut inputs = Vec::new();
        let mut out = ApplyOutbox::default();
        while self.inbox.wait(Sleep::Deeply, None) != Woken::Ended {
            self.inbox.take(TURN_INPUTS_MAX, &mut inputs);
            self.metrics.apply_turn_begins(self.clock.now());
            self.applier.turn(&mut inputs, &mut out);
            self.metrics.apply_turn_ends(self.clock.now());
            self.metrics.keys_written(self.applier.keys_written());
            Router::new(&mut self).after_applier(&mut out)?;
        }
        Ok(())
    }
}

impl Host for ApplyThread {
    fn deliver(&mut self, effect: Effect<'_>) {
        match effect {
            Effect::Fatal(fatal) => (self.on_fatal)(fatal.to_string()),
            // The store thread may have stopped; then the notice is not needed.
            Effect::Shard(input) => drop(self.store.push_without_wake(StoreInput::Shard(input))),
            Effect::Job(lane, job) => self.jobs.send(lane, job),
            _ => unreachable!("the applier has no other effects"),
        }
    }
}
