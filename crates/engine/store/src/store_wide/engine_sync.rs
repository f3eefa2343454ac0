//! Syncs of the engine, one at a time. No entry leaves a log before the engine is synced past the
//! entry (rule W1), and regular syncs keep a restart short (rule W5).
//!
//! Under heavy writes only a flush makes the engine's writes durable. A sync then waits for the
//! flush that a full memtable brings, because flushes of its own would make many small files.

use std::time::Duration;

use base::{Index, Instant, RegionId, Term};

use crate::job::Job;

/// A sync waits for a flush for at most so many intervals.
const PATIENCE_INTERVALS: u32 = 6;

/// A pending log truncation: the entries of this life of the region, up to `to`.
pub(crate) struct LogCut {
    pub(crate) region: RegionId,
    pub(crate) life: u64,
    pub(crate) to: (Index, Term),
}

pub(crate) struct EngineSync {
    interval: Duration,
    /// The truncations that wait for the running sync.
    running: Option<Vec<LogCut>>,
    /// The write whose flush the running sync waits for, while no job is under way.
    put_off: Option<u64>,
    began: Instant,
    /// Entries were applied since the last sync began.
    is_dirty: bool,
}

impl EngineSync {
    pub(crate) fn new(interval: Duration) -> Self {
        Self { interval, running: None, put_off: None, began: Instant::ZERO, is_dirty: false }
    }

    /// The applier has written to the engine.
    pub(crate) fn applied(&mut self) {
        self.is_dirty = true;
    }

    /// Whether a sync should begin: a log waits to be truncated, or the last sync is long ago.
    pub(crate) fn is_due(&self, now: Instant, logs_wait: bool) -> bool {
        let is_wanted = logs_wait || now.since(self.began) >= self.interval;
        self.running.is_none() && self.is_dirty && is_wanted
    }

    /// Begins a sync. The `cuts` cover only entries that are applied by now.
    pub(crate) fn begin(&mut self, now: Instant, cuts: Vec<LogCut>) {
        assert!(self.running.replace(cuts).is_none(), "one sync runs at a time");
        (self.began, self.is_dirty) = (now, false);
    }

    /// The running sync waits for the flush of this write.
    pub(crate) fn put_off(&mut self, write: u64) {
        assert!(self.running.is_some(), "a sync that is put off was asked for");
        self.put_off = Some(write);
    }

    /// The next job of a sync that was put off.
    pub(crate) fn again(&mut self, now: Instant, is_urgent: bool) -> Option<Job> {
        let write = self.put_off.take()?;
        let is_overdue = now.since(self.began) >= self.interval * PATIENCE_INTERVALS;
        Some(if is_urgent || is_overdue {
            Job::SyncEngine
        } else {
            Job::TrySyncEngine(Some(write))
        })
    }

    /// Ends the sync, and returns the truncations that are safe now.
    pub(crate) fn end(&mut self) -> Vec<LogCut> {
        self.running.take().expect("a sync ends once and was asked for")
    }
}
