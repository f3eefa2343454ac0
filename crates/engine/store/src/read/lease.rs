//! The leader's lease: until when it may answer reads without asking anyone.
//!
//! A heartbeat round that a quorum has echoed proves that nobody else can have won an election
//! before `begin of the round + election timeout`: whoever echoed refuses its vote that long, and
//! so does a voter that has just restarted (crate `raft`). So the lease runs from the *begin* of
//! the round, and is a little shorter than the timeout, because clocks drift. (Raft thesis, section
//! 6.4.1.)

use std::collections::VecDeque;
use std::time::Duration;

use base::Instant;

/// Limit on rounds that wait for their quorum. The start of further rounds is not recorded, which
/// only shortens the lease. Dropping the oldest rounds instead would leave no round to confirm if
/// more than this many began before the first answer.
const ROUNDS_MAX: usize = 64;

/// When each round began and how far the lease reaches. Owned by the shard, one for each peer.
#[derive(Debug)]
pub(crate) struct Lease {
    duration: Duration,
    begun: VecDeque<(u64, Instant)>,
    /// The last round whose begin was noted. A round is noted once, when it is first seen: later
    /// would make the lease too long.
    latest: u64,
    until: Instant,
}

impl Lease {
    /// No lease yet; each confirmed round will grant `duration` from its begin.
    pub(crate) fn new(duration: Duration) -> Self {
        Self { duration, begun: VecDeque::new(), latest: 0, until: Instant::ZERO }
    }

    /// The leader's current round is `round`, seen at `now` (not after the round's messages leave).
    /// To be told of every round, whether or not there is a lease.
    pub(crate) fn begin(&mut self, round: u64, now: Instant) {
        if round <= self.latest {
            return;
        }
        self.latest = round;
        if self.begun.len() < ROUNDS_MAX {
            self.begun.push_back((round, now));
        }
    }

    /// A quorum has echoed `round` and all before it.
    pub(crate) fn confirm(&mut self, round: u64) {
        while let Some(&(begun, at)) = self.begun.front() {
            if begun > round {
                break;
            }
            self.until = self.until.max(at + self.duration);
            self.begun.pop_front();
        }
    }

    /// Leadership ended, or is being handed over. Rounds confirmed later extend the lease again.
    pub(crate) fn expire(&mut self) {
        self.until = Instant::ZERO;
    }

    /// The lease holds before this instant.
    pub(crate) fn until(&self) -> Instant {
        self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lease_runs_from_the_begin_of_a_confirmed_round() {
        let mut lease = Lease::new(Duration::from_nanos(100));
        lease.begin(1, Instant(10));
        lease.begin(2, Instant(50));
        lease.begin(2, Instant(60));
        assert_eq!(lease.until(), Instant::ZERO);
        lease.confirm(1);
        assert_eq!(lease.until(), Instant(110));
        lease.confirm(2);
        assert_eq!(lease.until(), Instant(150));
        lease.expire();
        assert_eq!(lease.until(), Instant::ZERO);
        lease.confirm(2);
        assert_eq!(lease.until(), Instant::ZERO, "what was confirmed before grants nothing");
    }

    #[test]
    fn many_rounds_under_way_do_not_keep_the_lease_away() {
        let mut lease = Lease::new(Duration::from_nanos(100));
        (1..=200).for_each(|round| lease.begin(round, Instant(round)));
        lease.confirm(30);
        assert_eq!(lease.until(), Instant(130));
        lease.confirm(200);
        assert!(lease.until() > Instant(130) && lease.until() <= Instant(300));
    }

    /// Turns that come after a round was confirmed, or while nothing is, must not pass for its
    /// begin.
    #[test]
    fn a_round_begins_once() {
        let mut lease = Lease::new(Duration::from_nanos(100));
        lease.begin(1, Instant(10));
        lease.confirm(1);
        lease.begin(1, Instant(80));
        lease.confirm(1);
        assert_eq!(lease.until(), Instant(110));
        lease.expire();
        lease.begin(2, Instant(200));
        lease.expire();
        lease.begin(2, Instant(290));
        lease.confirm(2);
        assert_eq!(lease.until(), Instant(300), "counted from when the round was first seen");
    }
}
