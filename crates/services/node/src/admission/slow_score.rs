//! How slow a store is, as one number for clients and for the placement driver: 1 is healthy, 100
//! the worst.
//!
//! The score follows the time that the raft log takes to write and sync, as every write of a client
//! waits for that. After a round with slow writes the score grows, at most to the double; after a
//! round without any it falls a little. Clients in Go read at other replicas from 80 on: one slow
//! write does not drive them away, twenty seconds of slow writes do.

use std::time::Duration;

use base::Instant;

const SCORE_MIN: f64 = 1.0;
const SCORE_MAX: f64 = 100.0;

/// A write that takes so long is slow.
const SLOW_WRITE: Duration = Duration::from_millis(500);

const ROUND: Duration = Duration::from_secs(3);

/// If this part of a round's writes is slow, or more, the score doubles.
const SLOW_SHARE_MAX: f64 = 0.1;

/// Rounds without a slow write that bring the score from 100 down to 1: five minutes.
const ROUNDS_TO_RECOVER: u32 = 100;

/// Measures a writer's slowness. The caller passes in the time.
#[derive(Debug)]
pub(super) struct SlowScore {
    score: f64,
    /// When the round at hand began.
    round: Instant,
    /// Writes that ended in this round, and how many of them were slow.
    writes: u32,
    slow: u32,
    /// When the write began that is under way.
    writing: Option<Instant>,
}

impl Default for SlowScore {
    fn default() -> Self {
        let round = Instant::ZERO;
        let writing = None;
        Self { score: SCORE_MIN, round, writes: 0, slow: 0, writing }
    }
}

impl SlowScore {
    /// A write begins.
    pub(super) fn begin(&mut self, now: Instant) {
        self.go_on(now);
        self.writing = Some(now);
    }

    /// The write that began last has ended.
    pub(super) fn end(&mut self, now: Instant) {
        self.go_on(now);
        let took = self.writing.take().map_or(Duration::ZERO, |began| now.since(began));
        self.count(took);
    }

    /// The score, from 1 to 100.
    pub(super) fn at(&mut self, now: Instant) -> u8 {
        self.go_on(now);
        self.score.round() as u8
    }

    fn count(&mut self, took: Duration) {
        self.writes += 1;
        self.slow += u32::from(took >= SLOW_WRITE);
    }

    /// Ends the rounds that are over by now.
    fn go_on(&mut self, now: Instant) {
        // After so many rounds in which nothing began or ended the score does not move any more.
        self.round = self.round.max(now - ROUND * (ROUNDS_TO_RECOVER + 1));
        while now.since(self.round) >= ROUND {
            self.round = self.round + ROUND;
            // A hanging write counts as slow in every round until it ends.
            if let Some(began) = self.writing.filter(|began| *began < self.round) {
                let so_far = self.round.since(began);
                if so_far >= SLOW_WRITE {
                    self.count(so_far);
                }
            }
            self.end_round();
        }
    }

    fn end_round(&mut self) {
        let writes = std::mem::take(&mut self.writes);
        let slow = std::mem::take(&mut self.slow);
        let score = if slow == 0 {
            self.score - SCORE_MAX / f64::from(ROUNDS_TO_RECOVER)
        } else {
            let share = f64::from(slow) / f64::from(writes);
            self.score * (1.0 + (share / SLOW_SHARE_MAX).min(1.0))
        };
        self.score = score.clamp(SCORE_MIN, SCORE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    /// Writes that take so long, one a second, in this time.
    fn write(score: &mut SlowScore, seconds: std::ops::Range<u64>, takes_ms: u64) {
        for second in seconds {
            score.begin(at(second * 1_000));
            score.end(at(second * 1_000 + takes_ms));
        }
    }

    #[test]
    fn a_store_that_writes_fast_or_not_at_all_is_healthy() {
        let mut score = SlowScore::default();
        assert_eq!(score.at(at(0)), 1);
        write(&mut score, 0..600, 100);
        assert_eq!(score.at(at(600_000)), 1);
        assert_eq!(score.at(at(3_600_000)), 1);
    }

    #[test]
    fn slow_writes_drive_clients_away_after_twenty_seconds_and_for_a_minute() {
        let mut score = SlowScore::default();
        write(&mut score, 0..18, 600);
        assert!(score.at(at(18_000)) < 80, "{score:?}");
        write(&mut score, 18..21, 600);
        assert_eq!(score.at(at(21_000)), 100);
        write(&mut score, 21..75, 1);
        assert!(score.at(at(75_000)) >= 80, "{score:?}");
        write(&mut score, 75..90, 1);
        assert!(score.at(at(90_000)) < 80, "{score:?}");
        write(&mut score, 90..330, 1);
        assert_eq!(score.at(at(330_000)), 1);
    }

    #[test]
    fn a_write_that_hangs_counts_before_it_ends() {
        let mut score = SlowScore::default();
        score.begin(at(2_900));
        assert_eq!(score.at(at(3_000)), 1, "it has just begun");
        assert!(score.at(at(12_000)) >= 8, "{score:?}");
        assert_eq!(score.at(at(3_600_000)), 100);
        score.end(at(3_600_100));
        assert_eq!(score.at(at(7_200_000)), 1, "it is long over");
    }

    #[test]
    fn one_slow_write_among_many_moves_little() {
        let mut score = SlowScore::default();
        for number in 0..1_000 {
            score.begin(at(number));
            score.end(at(number));
        }
        score.begin(at(1_000));
        score.end(at(2_000));
        assert_eq!(score.at(at(3_000)), 1);
    }
}
