//! The time that deciding code is told: the core crates read no clock.

use std::time::{SystemTime, UNIX_EPOCH};

use base::Instant;
use jiff::Timestamp;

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

/// Milliseconds since 1970 as a date and time in UTC: `2026-11-22T18:50:00.123Z`. The calendar ends
/// with the year 9999.
pub fn utc_time(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    format!("{:.3}", time.unwrap_or(Timestamp::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_of_the_calendar() {
        let texts = [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (951_868_799_999, "2000-02-29T23:59:59.999Z"),
            (951_868_800_000, "2000-03-01T00:00:00.000Z"),
            (1_234_567_890_123, "2009-02-13T23:31:30.123Z"),
            (1_735_689_599_000, "2024-12-31T23:59:59.000Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ];
        for (unix_ms, text) in texts {
            assert_eq!(utc_time(unix_ms), text, "{unix_ms}");
        }
        assert!(utc_time(u64::MAX).starts_with("9999-12-"));
    }
}
