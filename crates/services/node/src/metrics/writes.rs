//! The way of a write from its proposal into the engine, and where its time went.

use std::time::Duration;

use base::{Instant, RegionId};
use store::WriteResult;

use super::Metrics;

/// A write that was handed over.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    region: RegionId,
    at: Instant,
    /// How long the raft log had been written by then.
    log_time: Duration,
}

/// Where the time of a write went.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Steps {
    /// Until it was committed.
    pub committing: Duration,
    /// Of this: while this store wrote and synced its raft log.
    pub syncing: Duration,
    /// From then on, until it was in the engine.
    pub applying: Duration,
}

impl Metrics {
    /// A write is about to be proposed.
    pub fn propose(&self, region: RegionId, at: Instant) -> Write {
        self.rounds.proposal_waits(at);
        Write { region, at, log_time: self.log_time() }
    }

    /// Records the outcome of a write. To be called right after the write was applied.
    pub fn proposed(&self, write: Write, now: Instant, result: &WriteResult) -> Steps {
        let taken = self.apply_turn().clamp(write.at, now.max(write.at));
        let committing = taken.since(write.at);
        let steps = Steps {
            committing,
            syncing: self.log_time().saturating_sub(write.log_time).min(committing),
            applying: now.since(taken),
        };
        let took = now.since(write.at);
        self.work.written(took, &steps, result);
        if result.is_ok() {
            self.rounds.committed(&steps);
        }
        self.slow_writes.add(write.region, write.at, now, steps.into());
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_write_is_found_by_its_region_and_its_time() {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let metrics = Metrics::default();
        for (region, began, applied, ended) in [(7, 10, 40, 50), (7, 20, 21, 22), (8, 10, 80, 90)] {
            let write = metrics.propose(RegionId(region), at(began));
            metrics.apply_turn_begins(at(applied));
            metrics.proposed(write, at(ended), &Ok(()));
        }
        let found = metrics.slow_writes.within(7, at(5), at(60)).expect("it took 40 ms");
        assert_eq!((found.raft.as_millis(), found.apply.as_millis()), (30, 10));
        assert_eq!(metrics.slow_writes.within(7, at(15), at(60)), None, "one took 2 ms only");
        assert_eq!(metrics.slow_writes.within(8, at(5), at(60)), None, "it was not over");
    }
}
