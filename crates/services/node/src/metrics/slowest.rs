//! The slowest requests of the last minutes, for people to look at: also where none is slow enough
//! for the log.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Instant;

use super::slow::SlowRequest;

/// Requests of a minute that are kept.
const KEPT: usize = 8;

/// Minutes that are kept.
const MINUTES: usize = 10;
const MINUTE_NS: u64 = 60_000_000_000;

/// Faster calls are not recorded.
const LEAST: Duration = Duration::from_millis(5);

/// The slowest requests. Most requests are told apart by two numbers, without the lock.
#[derive(Debug)]
pub struct Slowest {
    /// Faster requests are not among the slowest until the minute is over.
    floor_ns: AtomicU64,
    /// The end of the minute.
    until: AtomicU64,
    /// By minute, and in it the slowest first.
    minutes: Mutex<VecDeque<(u64, Vec<SlowRequest>)>>,
}

impl Default for Slowest {
    fn default() -> Self {
        let floor_ns = AtomicU64::new(nanos(LEAST));
        Self { floor_ns, until: AtomicU64::new(0), minutes: Mutex::default() }
    }
}

impl Slowest {
    /// Whether a request that took so long until `now` is to be kept.
    pub(super) fn wants(&self, took: Duration, now: Instant) -> bool {
        let is_new = now.0 >= self.until.load(Ordering::Relaxed);
        nanos(took) > self.floor_ns.load(Ordering::Relaxed) || is_new && took > LEAST
    }

    pub(super) fn add(&self, request: SlowRequest) {
        if !self.wants(request.took, request.ended) {
            return;
        }
        let minute = request.ended.0 / MINUTE_NS;
        let mut minutes = self.minutes();
        if minutes.back().is_none_or(|(last, _)| *last < minute) {
            minutes.push_back((minute, Vec::with_capacity(KEPT + 1)));
            if minutes.len() > MINUTES {
                minutes.pop_front();
            }
            self.until.store((minute + 1) * MINUTE_NS, Ordering::Relaxed);
        }
        let (_, kept) = minutes.back_mut().expect("there is a minute");
        let at = kept.partition_point(|other| other.took >= request.took);
        kept.insert(at, request);
        kept.truncate(KEPT);
        let floor = kept.get(KEPT - 1).map_or(LEAST, |last| last.took);
        self.floor_ns.store(nanos(floor), Ordering::Relaxed);
    }

    /// Those of the last minutes, the slowest first.
    pub fn now(&self, now: Instant) -> Vec<SlowRequest> {
        let oldest = (now.0 / MINUTE_NS).saturating_sub(MINUTES as u64);
        let minutes = self.minutes();
        let recent = minutes.iter().filter(|(minute, _)| *minute >= oldest);
        let mut all: Vec<_> = recent.flat_map(|(_, kept)| kept).cloned().collect();
        all.sort_by_key(|request| std::cmp::Reverse(request.took));
        all
    }

    fn minutes(&self) -> MutexGuard<'_, VecDeque<(u64, Vec<SlowRequest>)>> {
        self.minutes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(slowest: &Slowest, took_ms: u64, second: u64) {
        let took = Duration::from_millis(took_ms);
        let ended = Instant(second * 1_000_000_000);
        slowest.add(SlowRequest { took, ended, ..SlowRequest::default() });
    }

    fn kept(slowest: &Slowest, second: u64) -> Vec<u128> {
        let now = Instant(second * 1_000_000_000);
        slowest.now(now).iter().map(|request| request.took.as_millis()).collect()
    }

    #[test]
    fn the_slowest_of_each_minute_stay_for_ten() {
        let slowest = Slowest::default();
        for took_ms in [3, 40, 10, 90, 20, 70, 30, 60, 50, 80, 6] {
            add(&slowest, took_ms, 1);
        }
        assert_eq!(kept(&slowest, 2), [90, 80, 70, 60, 50, 40, 30, 20]);
        assert!(!slowest.wants(Duration::from_millis(20), Instant(2_000_000_000)));
        // A call that is fast for one minute may be the slowest of the next minute.
        add(&slowest, 7, 61);
        assert_eq!(kept(&slowest, 62).last(), Some(&7));
        add(&slowest, 8, 62);
        assert_eq!(kept(&slowest, 659).len(), 10);
        assert_eq!(kept(&slowest, 661), [8, 7], "a request stays for ten minutes");
        for minute in 2..40 {
            add(&slowest, 100, minute * 60);
        }
        assert_eq!(kept(&slowest, 2_341), [100; MINUTES]);
    }
}
