//! The time by which the placement driver counts: that of the wall clock, which may be set back.
//!
//! Timestamps are compared to tell how old something is: a lock, a barrier of garbage collection.
//! They cannot follow a clock that is set back, and if their time stood still, nothing would
//! grow older until the clock has caught up. So the time goes on by the steady clock:
//!
//! ```text
//!    wall clock   ──────────┐ two hours ahead
//!                           └────────── is put right
//!    time         ───────────────────── goes on
//! ```

use base::Instant;

/// Behind the wall clock's latest time one millisecond in so many is left out: ages are right
/// within a hundredth, and the time meets the wall clock again. Without that each correction of a
/// clock that is a little fast would stay for ever.
const LEFT_OUT: u64 = 100;

/// The latest time that is known, and what the steady clock showed then.
#[derive(Debug)]
pub struct Time {
    known_ms: u64,
    known_at: Instant,
}

impl Time {
    /// It is `known_ms` (since 1970) or later when the steady clock shows `known_at`.
    pub fn new(known_ms: u64, known_at: Instant) -> Self {
        Self { known_ms, known_at }
    }

    /// The current time in ms since 1970.
    pub fn at(&self, now: Instant, wall_ms: u64) -> u64 {
        let passed = now.since(self.known_at).as_millis();
        let passed = u64::try_from(passed).expect("nanoseconds fit, so do milliseconds");
        wall_ms.max(self.known_ms + passed - passed / LEFT_OUT)
    }

    /// Like `at`, and remembers the wall clock's time so that later results never fall behind it.
    pub fn follow(&mut self, now: Instant, wall_ms: u64) -> u64 {
        let time_ms = self.at(now, wall_ms);
        if time_ms == wall_ms {
            *self = Self::new(wall_ms, now);
        }
        assert!(time_ms >= self.known_ms, "the time goes back");
        time_ms
    }
}
