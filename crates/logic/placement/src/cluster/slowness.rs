//! Disks that do not keep up: each store tells a score from 1 (well) to 100.
//!
//! A slow store is relieved of its leaders; its replicas stay. It leads again once it was well for
//! a while, so that nothing goes to and fro.

use std::time::Duration;

use base::Instant;

/// A score from here on is bad, as in PD.
const BAD: u64 = 80;
/// ... and up to here it is good.
const GOOD: u64 = 20;

/// A store is slow when its scores were bad for so long: until then all stores have told theirs.
const SLOW_AFTER: Duration = Duration::from_secs(20);
/// ... and well again when they were good for so long.
const WELL_AFTER: Duration = Duration::from_secs(600);

/// Whether a store's disk keeps up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Slowness {
    is_slow: bool,
    /// Since when all scores have spoken for the opposite.
    turning: Option<Instant>,
}

impl Slowness {
    pub(super) fn is_slow(self) -> bool {
        self.is_slow
    }

    pub(super) fn is_bad(score: u64) -> bool {
        score >= BAD
    }

    /// The store told a score. Where `others` are not well, either, it does not become slow.
    pub(super) fn hear(&mut self, score: u64, others: bool, now: Instant) {
        let (turns, after) = match self.is_slow {
            true => (score <= GOOD, WELL_AFTER),
            false => (Self::is_bad(score) && others, SLOW_AFTER),
        };
        if !turns {
            self.turning = None;
            return;
        }
        let since = *self.turning.get_or_insert(now);
        if now.since(since) >= after {
            *self = Self { is_slow: !self.is_slow, turning: None };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_slow_soon_and_well_late() {
        let mut slowness = Slowness::default();
        let mut now = Instant::ZERO;
        let mut hear = |score: u64, others: bool, seconds: u64| {
            for _ in 0..seconds / 10 {
                slowness.hear(score, others, now);
                now = now + Duration::from_secs(10);
            }
            slowness.is_slow()
        };
        assert!(!hear(100, true, 20), "it may be a moment");
        assert!(!hear(1, true, 10) && !hear(100, true, 20));
        assert!(hear(100, true, 10));
        assert!(hear(1, true, 500) && hear(90, true, 10) && hear(1, true, 600));
        assert!(!hear(1, true, 10));
        assert!(!hear(100, false, 600), "all are slow: it is the load");
    }
}
