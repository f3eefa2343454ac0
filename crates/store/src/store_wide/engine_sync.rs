//! Syncs of the engine, one at a time. No entry leaves a log before the engine is synced past the
//! entry (rule W1), and regular syncs keep a restart short (rule W5).

use std::time::Duration;

use base::{Index, Instant, RegionId, Term};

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
    began: Instant,
    /// Entries were applied since the last sync began.
    is_dirty: bool,
}

impl EngineSync {
    pub(crate) fn new(interval: Duration) -> Self {
        Self { interval, running: None, began: Instant::ZERO, is_dirty: false }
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

    /// Ends the sync, and returns the truncations that are safe now.
    pub(crate) fn end(&mut self) -> Vec<LogCut> {
        self.running.take().expect("a sync ends once and was asked for")
    }
}
