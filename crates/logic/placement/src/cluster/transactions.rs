//! Signs that a cluster has clients of transactions, which cannot read raw keys as borders.
//!
//! Such a client may never reach a store, so the placement driver tells it by its own calls: the
//! client takes timestamps, and looks regions up by encoded keys. Clients of raw keys do neither.
//! Our own client reads every border, and is no sign.

use std::time::Duration;

use base::Instant;

/// A client that has looked nothing up for so long is gone, or has left data on the stores.
const CLIENT_LASTS: Duration = Duration::from_secs(600);

/// The log warns at most so often.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Looking for raw borders passes all regions.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Signs {
    /// Whether the stores held transactions when they were last asked.
    pub(crate) are_held: bool,
    pub(crate) gave_timestamps: bool,
    looked_up_at: Option<Instant>,
    next_look: Instant,
}

impl Signs {
    /// Returns whether a warning may be due.
    pub(crate) fn looked_up(&mut self, now: Instant) -> bool {
        if !self.gave_timestamps {
            return false;
        }
        self.looked_up_at = Some(now);
        let is_due = now >= self.next_look;
        if is_due {
            self.next_look = now + LOOK_INTERVAL;
        }
        is_due
    }

    pub(crate) fn warned(&mut self, now: Instant) {
        self.next_look = now + WARNING_INTERVAL;
    }

    pub(crate) fn has_client(&self, now: Instant) -> bool {
        self.looked_up_at.is_some_and(|at| now.since(at) < CLIENT_LASTS)
    }
}
