//! The time that deciding code is told: the core crates read no clock.

use std::time::{SystemTime, UNIX_EPOCH};

use base::Instant;

/// Monotonic time since the node started, and wall time. Cheap to copy.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: std::time::Instant,
}

impl Clock {
    /// Starts counting.
    pub fn start() -> Self {
        Self { start: std::time::Instant::now() }
    }

    /// Monotonic time since the start.
    #[inline]
    pub fn now(&self) -> Instant {
        let nanos = self.start.elapsed().as_nanos();
        Instant(u64::try_from(nanos).expect("no process runs 584 years"))
    }

    /// Milliseconds since 1970. May jump, also backwards.
    pub fn wall_ms(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).expect("the year is below 500,000,000")
    }

    /// Seconds since 1970. May jump, also backwards.
    pub fn unix_seconds(&self) -> u64 {
        self.wall_ms() / 1000
    }
}

/// Nanoseconds since 1970. May jump, also backwards.
pub(crate) fn nanos_since_1970() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}
