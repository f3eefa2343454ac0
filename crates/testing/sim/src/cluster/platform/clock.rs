//! A node's two clocks. The monotonic one starts with the process and may run a little fast or
//! slow, and may jump ahead (the machine was asleep). The wall clock may do anything.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base::Instant;

/// The wall clock time at the start of a run, in milliseconds since 1970.
const WALL_START_MS: u64 = 1_700_000_000_000;

const MILLION: u64 = 1_000_000;

/// `time * by / of`, rounded down. `by` and `of` are about a million, so no step overflows.
fn scale(time: u64, by: u64, of: u64) -> u64 {
    // Most clocks are right, and divisions are slow.
    if by == of { time } else { time / of * by + time % of * by / of }
}

/// The clocks of a node. Clones show the same time.
#[derive(Clone, Debug)]
pub(crate) struct Clock(Arc<Mutex<Clocks>>);

#[derive(Debug)]
struct Clocks {
    /// The process began at this true time.
    began: Instant,
    /// The sum of the forward jumps since then.
    ahead: Duration,
    /// How much faster than true time the clock runs, in millionths.
    drift_ppm: i64,
    wall_offset_ms: i64,
    /// Where the wall clock stands still.
    wall_stopped: Option<u64>,
}

impl Clock {
    pub(crate) fn new(drift_ppm: i64) -> Self {
        let began = Instant::ZERO;
        let ahead = Duration::ZERO;
        let clocks = Clocks { began, ahead, drift_ppm, wall_offset_ms: 0, wall_stopped: None };
        Self(Arc::new(Mutex::new(clocks)))
    }

    fn clocks(&self) -> MutexGuard<'_, Clocks> {
        self.0.lock().expect("one thread")
    }

    /// A process begins.
    pub(crate) fn restart(&self, now: Instant) {
        let mut clocks = self.clocks();
        (clocks.began, clocks.ahead) = (now, Duration::ZERO);
    }

    /// The reading of the monotonic clock at the true time `now`.
    pub(crate) fn local(&self, now: Instant) -> Instant {
        let clocks = self.clocks();
        let passed = now.0 - clocks.began.0;
        Instant(scale(passed, clocks.speed(), MILLION)) + clocks.ahead
    }

    /// The true time at which the monotonic clock will show `local`.
    pub(crate) fn true_time(&self, local: Instant) -> Instant {
        let clocks = self.clocks();
        let passed = local.since(Instant::ZERO + clocks.ahead).as_nanos() as u64;
        Instant(clocks.began.0 + scale(passed, MILLION, clocks.speed()) + 1)
    }

    /// The monotonic clock jumps ahead.
    pub(crate) fn jump(&self, by: Duration) {
        self.clocks().ahead += by;
    }

    /// Milliseconds since 1970, as the wall clock believes.
    pub(crate) fn wall_ms(&self, now: Instant) -> u64 {
        let clocks = self.clocks();
        clocks.wall_stopped.unwrap_or_else(|| {
            (WALL_START_MS + now.0 / 1_000_000).saturating_add_signed(clocks.wall_offset_ms)
        })
    }

    pub(crate) fn set_wall(&self, offset_ms: i64) {
        let mut clocks = self.clocks();
        (clocks.wall_offset_ms, clocks.wall_stopped) = (offset_ms, None);
    }

    pub(crate) fn stop_wall(&self, now: Instant) {
        let shown = self.wall_ms(now);
        self.clocks().wall_stopped = Some(shown);
    }
}

impl Clocks {
    /// The nanoseconds that the monotonic clock advances in a million true nanoseconds.
    fn speed(&self) -> u64 {
        MILLION.checked_add_signed(self.drift_ppm).expect("no clock runs backwards")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn true_time_is_when_the_clock_shows_it() {
        for drift in [-30_000, 0, 1, 30_000] {
            let clock = Clock::new(drift);
            clock.restart(Instant(5_000));
            for shown in [0, 1, 999, 123_456_789] {
                let at = clock.true_time(Instant(shown));
                assert!(clock.local(at) >= Instant(shown), "{drift} {shown}");
                assert!(clock.local(at).0 <= shown + 2, "{drift} {shown}");
            }
        }
    }
}
