//! RocksDB's warnings and errors in the node's log.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use storage::engine::{LogSink, Severity};

/// At most so many lines of each level are logged in a minute. RocksDB repeats a warning with each
/// flush, and an error every second.
const LINES_MAX: u32 = 20;
const PERIOD: Duration = Duration::from_secs(60);

/// Counts the lines of one level.
#[derive(Default)]
struct Lines {
    since: Option<Instant>,
    logged: u32,
    left_out: u64,
}

impl Lines {
    /// `None` if a line at `now` is left out; else how many lines were left out before it.
    fn admit(&mut self, now: Instant) -> Option<u64> {
        if self.since.is_none_or(|since| now - since >= PERIOD) {
            (self.since, self.logged) = (Some(now), 0);
        }
        if self.logged == LINES_MAX {
            self.left_out += 1;
            return None;
        }
        self.logged += 1;
        Some(std::mem::take(&mut self.left_out))
    }
}

/// The sink for one engine.
pub(super) fn sink() -> LogSink {
    let levels: [Mutex<Lines>; 2] = Default::default();
    Arc::new(move |severity, line| {
        let lines = &levels[usize::from(severity == Severity::Error)];
        let admitted = lines.lock().unwrap_or_else(PoisonError::into_inner).admit(Instant::now());
        let Some(left_out) = admitted else { return };
        let left_out = (left_out > 0).then_some(left_out);
        match severity {
            Severity::Warning => tracing::warn!(left_out, line, "RocksDB warns"),
            Severity::Error => tracing::error!(left_out, line, "RocksDB reports an error"),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_lines_is_counted_and_not_logged() {
        let (mut lines, now) = (Lines::default(), Instant::now());
        assert_eq!((0..50).filter_map(|_| lines.admit(now)).count(), 20);
        assert_eq!([lines.admit(now + PERIOD), lines.admit(now + PERIOD)], [Some(30), Some(0)]);
    }
}
