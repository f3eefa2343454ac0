//! Work on regions that took long, remembered for a while: answers to raw requests have no place
//! for where their time went, and what is told of a slow request can say it all the same.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use base::{Instant, RegionId};

use super::Metrics;
use super::slow::Spent;

/// Threshold below which a duration is not remembered.
const SLOW: Duration = Duration::from_millis(5);

/// How much is remembered.
const REMEMBERED: usize = 64;

/// Slow work, with the times at which it began and ended; the latest last.
#[derive(Debug, Default)]
pub(super) struct Remembered(Mutex<VecDeque<(RegionId, Instant, Instant, Spent)>>);

impl Remembered {
    pub(super) fn add(&self, region: RegionId, began: Instant, ended: Instant, spent: Spent) {
        if ended.since(began) < SLOW {
            return;
        }
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() == REMEMBERED {
            all.pop_front();
        }
        all.push_back((region, began, ended, spent));
    }

    /// The longest work on a region between two times: what a request waited for that did nothing
    /// else meanwhile.
    pub(super) fn within(&self, region: u64, began: Instant, ended: Instant) -> Option<Spent> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fitting = all
            .iter()
            .filter(|(of, at, until, _)| of.0 == region && *at >= began && *until <= ended);
        let longest = fitting.max_by_key(|(_, at, until, _)| until.since(*at));
        longest.map(|(.., spent)| *spent)
    }
}

impl Metrics {
    /// A read of a region came, had its permission, a thread, and its data at these times.
    pub fn read(&self, region: RegionId, [came, permitted, began, ended]: [Instant; 4]) {
        let spent = Spent {
            raft: permitted.since(came),
            queue: began.since(permitted),
            engine: ended.since(began),
            ..Spent::default()
        };
        self.slow_reads.add(region, came, ended, spent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_read_is_found_by_its_region_and_its_time() {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let metrics = Metrics::default();
        metrics.read(RegionId(7), [at(10), at(11), at(41), at(50)]);
        metrics.read(RegionId(7), [at(20), at(21), at(22), at(23)]);
        let found = metrics.slow_reads.within(7, at(5), at(60)).expect("it took 40 ms");
        let parts = [found.raft, found.queue, found.engine].map(|part| part.as_millis());
        assert_eq!(parts, [1, 30, 9]);
        assert_eq!(metrics.slow_reads.within(7, at(15), at(60)), None, "one took 3 ms only");
        assert_eq!(metrics.slow_reads.within(8, at(5), at(60)), None, "another region");
    }
}
