//! Timestamps: strictly growing, over restarts and whatever the wall clock does.
//!
//! The physical part follows the placement driver's time (`time`), which is the wall clock's as
//! long as that is not set back. Timestamps are handed out from memory, below a bound that was
//! saved before:
//!
//! ```text
//!    ────────── given out ──────────┤ last          free          ├ bound (saved)
//!                                   └── the next batch begins here or at the time's millisecond
//! ```
//!
//! A new leader knows the bound alone and starts at it: above everything the old one gave out, and
//! at most [`WINDOW_MS`] ahead of the time. The physical part stands still until the time is there.
//!
//! A batch does not straddle a millisecond, since clients compute `logical - count + 1`; only one
//! that is larger than a millisecond's supply has to. When the present millisecond has too few
//! left, the batch waits for the next. While the time is behind, the physical part moves on for
//! such a batch, by one for each millisecond of the time: it never runs away.
//!
//! Layer `logic`: may use `common` and `engine`, and needs only `base`. Touches no clock, disk or
//! network. The tests are those of crate `placement`, which saves the bound.
//!
//! Where to start: [`Tso::take`].

mod time;

use base::TimeStamp;
use base::rule::{Rule, keep};

pub use self::time::Time;

/// How far ahead of use the bound is saved, in milliseconds, and so how far a new leader's first
/// timestamp may lie ahead of the time.
pub const WINDOW_MS: u64 = 3_000;

/// With less than this left below the bound, in milliseconds, the next one is saved while
/// timestamps are still given out: under load nobody waits for a disk.
const LOW_MS: u64 = WINDOW_MS / 3;

/// The number of timestamps in a millisecond. A batch up to this size fits in one millisecond.
pub const BATCH_MAX: u32 = 1 << TimeStamp::LOGICAL_BITS;

const _: () = assert!(BATCH_MAX as u64 == TimeStamp::LOGICAL_MAX + 1);

/// The physical part has 46 bits (the year 4199); a clock beyond that is broken.
const PHYSICAL_END: u64 = 1 << (64 - TimeStamp::LOGICAL_BITS);

/// Why no timestamp can be given out right now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TsoWait {
    /// The saved bound is reached: run `plan_tso_window` as a write, then ask again.
    Window,
    /// This millisecond is used up: ask again in the next.
    NextMillisecond,
}

/// The timestamp oracle of one leader.
#[derive(Debug, Default)]
pub struct Tso {
    /// The largest that was given out, or might have been by an earlier leader.
    last: TimeStamp,
    /// Saved; all physical parts stay below it.
    bound_ms: u64,
    /// The time at which the physical part last grew.
    moved_at_ms: Option<u64>,
    /// The bound of which [`runs_low`](Self::runs_low) has told.
    told_of_ms: u64,
}

impl Tso {
    /// The bound was saved, or read when a leader starts.
    pub fn save(&mut self, bound_ms: u64) -> Result<(), &'static str> {
        if bound_ms < self.bound_ms {
            return Err("goes back");
        }
        if bound_ms >= PHYSICAL_END {
            return Err("is not a time");
        }
        self.bound_ms = bound_ms;
        Ok(())
    }

    /// The rows were read: whatever lies below the bound may have been given out.
    pub fn start(&mut self) {
        assert!(self.last.0 == 0, "timestamps were given out before the rows were read");
        if keep(Rule::StampsAboveBound) {
            self.last = TimeStamp::compose(self.bound_ms, 0);
        }
    }

    /// The largest of a batch of `count`.
    pub fn take(&mut self, time_ms: u64, count: u32) -> Result<TimeStamp, TsoWait> {
        assert!(count > 0, "a batch of no timestamps");
        let (first, moves) = self.first(time_ms, count).ok_or(TsoWait::NextMillisecond)?;
        let last = TimeStamp(first.0 + u64::from(count) - 1);
        assert!(first > self.last, "{first} was given out: the last is {}", self.last);
        if last.physical_ms() >= self.bound_ms {
            return Err(TsoWait::Window);
        }
        if moves {
            self.moved_at_ms = Some(time_ms);
        }
        assert!(self.moved_at_ms.is_some() || !moves, "a move leaves its time");
        assert!(last.0 - first.0 + 1 == u64::from(count), "the batch is whole");
        self.last = last;
        Ok(last)
    }

    /// Nothing up to `last` is given out any more. The bound above it is saved.
    pub fn skip_to(&mut self, last: TimeStamp) {
        assert!(last.physical_ms() < self.bound_ms, "{last} lies beyond the saved bound");
        self.last = self.last.max(last);
    }

    /// Whether a bound can be saved there.
    pub fn is_time(&self, bound_ms: u64) -> bool {
        bound_ms < PHYSICAL_END
    }

    /// The saved bound.
    pub fn bound_ms(&self) -> u64 {
        self.bound_ms
    }

    /// Whether the bound is near; told once for each bound.
    pub fn runs_low(&mut self) -> bool {
        if self.told_of_ms == self.bound_ms || !self.is_low_at(self.last.physical_ms()) {
            return false;
        }
        self.told_of_ms = self.bound_ms;
        true
    }

    fn is_low_at(&self, physical_ms: u64) -> bool {
        physical_ms + LOW_MS > self.bound_ms
    }

    /// An upper bound on the timestamps issued so far, and at least the start of `time_ms`.
    pub fn present(&self, time_ms: u64) -> TimeStamp {
        self.last.max(TimeStamp::compose(time_ms, 0))
    }

    /// Where a batch of `count` would begin, and whether the physical part grows for it.
    fn first(&self, time_ms: u64, count: u32) -> Option<(TimeStamp, bool)> {
        assert!(time_ms < PHYSICAL_END, "the clock shows {time_ms} ms");
        let physical_ms = self.last.physical_ms();
        assert!(physical_ms <= self.bound_ms, "timestamps beyond the saved bound");
        if time_ms > physical_ms {
            return Some((TimeStamp::compose(time_ms, 0), true));
        }
        if self.last.logical() + u64::from(count) <= TimeStamp::LOGICAL_MAX {
            return Some((TimeStamp(self.last.0 + 1), false));
        }
        let may_move = count <= BATCH_MAX && self.moved_at_ms != Some(time_ms);
        may_move.then(|| (TimeStamp::compose(physical_ms + 1, 0), true))
    }

    /// The bound to save for a batch of `count`; `None` if the saved one will do for a while.
    pub fn next_bound(&self, time_ms: u64, count: u32) -> Option<u64> {
        let in_next_ms = || TimeStamp::compose(self.last.physical_ms() + 1, 0);
        let first = self.first(time_ms, count).map_or_else(in_next_ms, |(first, _)| first);
        let needed_ms = TimeStamp(first.0 + u64::from(count) - 1).physical_ms();
        assert!(needed_ms >= self.last.physical_ms(), "time goes back");
        self.is_low_at(needed_ms).then_some(needed_ms + WINDOW_MS)
    }
}
