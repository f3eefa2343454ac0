//! Whether the store's disk keeps up: a `stall` refuses writes, and a high `slow_score` sends
//! readers and leaders to other stores. The threads that write tell when each write begins and
//! ends.
//!
//! `ServerIsBusy` also comes from `memory`, from a full `local_store/mailbox`, and from
//! `replica/proposals.rs` of crate `store`.

mod slow_score;
mod stall;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Instant;
use runtime::Cores;

use self::slow_score::SlowScore;
use self::stall::Stall;

/// The writers of the disk, as the log calls them.
const RAFT_LOG: &str = "raft log";
const ENGINE: &str = "engine";

/// The writes under way.
#[derive(Debug, Default)]
pub(crate) struct WriteWatch {
    /// Of the raft log's writes.
    slow_score: Mutex<SlowScore>,
    log: Stall,
    engine: Appliers,
}

/// A write for each applier.
#[derive(Debug)]
struct Appliers {
    writes: [Stall; Cores::PLACES_MAX],
    /// Those behind have never written.
    count: AtomicUsize,
}

impl Default for Appliers {
    fn default() -> Self {
        Self { writes: std::array::from_fn(|_| Stall::default()), count: AtomicUsize::new(1) }
    }
}

impl WriteWatch {
    pub(crate) fn log_begins(&self, now: Instant) {
        self.pace().begin(now);
        self.log.begin(now);
    }

    /// Returns how long the write took.
    pub(crate) fn log_ends(&self, now: Instant) -> Duration {
        self.pace().end(now);
        self.log.end(RAFT_LOG, now)
    }

    pub(crate) fn engine_begins(&self, applier: usize, now: Instant) {
        if applier >= self.engine.count.load(Ordering::Relaxed) {
            self.engine.count.fetch_max(applier + 1, Ordering::Relaxed);
        }
        self.engine.writes[applier].begin(now);
    }

    /// Returns how long the write took.
    pub(crate) fn engine_ends(&self, applier: usize, now: Instant) -> Duration {
        self.engine.writes[applier].end(ENGINE, now)
    }

    /// The reason to refuse writes, while the raft log or the engine does not finish a write.
    pub(crate) fn refusal(&self, now: Instant) -> Option<&'static str> {
        let writes = &self.engine.writes[..self.engine.count.load(Ordering::Relaxed)];
        let is_stalled =
            self.log.lasts(RAFT_LOG, now) || writes.iter().any(|write| write.lasts(ENGINE, now));
        is_stalled.then_some("the store's disk does not keep up")
    }

    /// From 1 (healthy) to 100.
    pub(crate) fn slow_score(&self, now: Instant) -> u8 {
        self.pace().at(now)
    }

    fn pace(&self) -> MutexGuard<'_, SlowScore> {
        self.slow_score.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
