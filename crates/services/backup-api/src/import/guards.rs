//! Operator settings for a store's imports: a speed limit and a pause.
//!
//! The wait of imports for level 0 is in `ingest`, the limit on concurrent downloads in `mod.rs`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Instant;

/// Imports stand still no longer.
const PAUSE_MAX: Duration = Duration::from_secs(6 * 3_600);

/// Longer than any job, and short enough to be added to a time.
const WAIT_MAX: Duration = Duration::from_secs(365 * 86_400);

/// A download is counted in parts of the bytes of a twentieth of a second. So a cancelled download
/// leaves no debt to speak of, and a new limit holds for the downloads that wait already.
const PARTS_A_SECOND: u64 = 20;

fn time_for(bytes: u64, bytes_a_second: u64) -> Duration {
    let time = Duration::try_from_secs_f64(bytes as f64 / bytes_a_second as f64);
    time.map_or(WAIT_MAX, |time| time.min(WAIT_MAX))
}

/// Limits and the pause. All times are told by the caller.
#[derive(Debug, Default)]
pub(super) struct Guards(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Bytes a second and the end of each task's limit; the name of a limit for all is empty.
    limits: BTreeMap<String, (u64, Option<Instant>)>,
    /// When the bytes that were counted so far are due.
    due: Instant,
    paused_until: Instant,
}

impl State {
    /// The smallest limit that lasts.
    fn speed(&mut self, now: Instant) -> Option<u64> {
        self.limits.retain(|_, (_, until)| until.is_none_or(|until| until > now));
        self.limits.values().map(|(speed, _)| *speed).min()
    }
}

impl Guards {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets a task's limit, or ends it if `speed` is 0. An error is a text for the client.
    pub(super) fn limit(
        &self,
        task: String,
        speed: u64,
        lasts_s: u64,
        now: Instant,
    ) -> Result<(), String> {
        let mut state = self.state();
        if speed == 0 {
            state.limits.remove(&task);
            return Ok(());
        }
        if !task.is_empty() && lasts_s == 0 {
            return Err("the limit of a task needs ttl_seconds".to_owned());
        }
        let until = (lasts_s > 0).then(|| now + Duration::from_secs(lasts_s).min(WAIT_MAX));
        state.limits.insert(task, (speed, until));
        Ok(())
    }

    /// How many of these bytes are to be counted next.
    pub(super) fn next_part(&self, bytes: u64, now: Instant) -> u64 {
        self.state().speed(now).map_or(bytes, |speed| bytes.min(speed.div_ceil(PARTS_A_SECOND)))
    }

    /// Counts bytes that come in. Returns until when the caller waits, by the smallest limit.
    pub(super) fn spend(&self, bytes: u64, now: Instant) -> Option<Instant> {
        let mut state = self.state();
        let speed = state.speed(now)?;
        state.due = state.due.max(now) + time_for(bytes, speed);
        Some(state.due)
    }

    /// Begins a pause, or ends it if `lasts` is zero. Returns whether there was one.
    pub(super) fn pause(&self, lasts: Duration, now: Instant) -> bool {
        let mut state = self.state();
        let was_paused = state.paused_until > now;
        state.paused_until = now + lasts.min(PAUSE_MAX);
        was_paused
    }

    /// How long imports stand still yet, if they do.
    pub(super) fn paused(&self, now: Instant) -> Option<Duration> {
        Some(self.state().paused_until.since(now)).filter(|rest| !rest.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn the_smallest_limit_that_lasts_counts() {
        let guards = Guards::default();
        assert_eq!(guards.spend(1 << 30, at(1)), None, "there is no limit");
        guards.limit(String::new(), 100, 0, at(1)).expect("it may last");
        guards.limit("a".to_owned(), 10, 5, at(1)).expect("it has an end");
        assert!(guards.limit("b".to_owned(), 10, 0, at(1)).is_err());
        assert_eq!(guards.spend(20, at(1)), Some(at(3)));
        assert_eq!(guards.spend(10, at(1)), Some(at(4)), "behind the others");
        assert_eq!(guards.spend(100, at(6)), Some(at(7)), "the task's limit is over");
        guards.limit(String::new(), 0, 0, at(7)).expect("it ends");
        assert_eq!(guards.spend(100, at(7)), None);
    }

    #[test]
    fn a_pause_ends_by_itself() {
        let guards = Guards::default();
        assert!(!guards.pause(Duration::from_secs(100_000), at(1)));
        assert_eq!(guards.paused(at(1)), Some(PAUSE_MAX));
        assert!(guards.pause(Duration::ZERO, at(2)), "there was one");
        assert_eq!(guards.paused(at(2)), None);
        guards.pause(Duration::from_secs(5), at(2));
        assert_eq!((guards.paused(at(6)), guards.paused(at(7))), (Some(at(1).since(at(0))), None));
    }
}
