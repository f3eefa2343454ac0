//! The memory of reads: an answer is charged while it grows, and again until it is sent.
//!
//! A read does not know its size beforehand, and never waits on its thread. A read that finds no
//! room drops what it has, waits in its old place for a larger claim, and begins again.
//!
//! The timeout of that wait is in `read_pool.rs` of crate `kv`.

use std::cell::{Cell, OnceCell};
use std::sync::atomic::Ordering;

use txn::NoRoom;

use super::queue::Claim;
use super::{ANSWER_PARTS, COUNTED_BYTES, LARGE_BYTES, MemoryBudget};
use crate::priority::Priority;

/// An answer is in memory twice: as values, and encoded for the connection.
const COPIES: u64 = 2;

/// A read that begins again may be so many times as large as before without a further wait. The
/// work that is thrown away is then at most a third of the last try that failed.
const NEXT_TRY: u64 = 4;

impl MemoryBudget {
    /// Begins to count one answer.
    pub fn answer(&self) -> AnswerMeter {
        let (budget, priority) = (self.clone(), Priority::default());
        AnswerMeter {
            budget,
            priority,
            claim: OnceCell::new(),
            allowed: Cell::new(0),
            missed: Cell::new(0),
        }
    }

    /// Waits until an answer of `bytes` may be made, and keeps its place with the returned meter.
    /// An answer above the limit of reads is not refused, but waits until it is alone.
    pub async fn await_turn(&self, bytes: usize) -> AnswerMeter {
        let meter = self.answer();
        let most = usize::try_from(self.answer_max()).unwrap_or(usize::MAX);
        if meter.reach(bytes.min(most)).is_err() { meter.wait().await } else { meter }
    }

    /// Whether a single value that is read already may go out at once. Otherwise its read takes a
    /// place in the line.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        // Twice what closes the line, so that small answers pass beside large answers that wait.
        bytes < COUNTED_BYTES || self.0.unsent.load(Ordering::Relaxed) <= 2 * self.answer_max()
    }

    /// Counts `bytes` of a finished answer, until the returned value is dropped.
    pub fn unsent(&self, bytes: usize) -> Unsent {
        let before = self.0.unsent.fetch_add(bytes as u64, Ordering::Relaxed);
        self.unsent_moved(before, before + bytes as u64);
        self.make_room(bytes as u64);
        Unsent { budget: self.clone(), bytes: bytes as u64 }
    }

    /// The most bytes of an answer, and of the unsent answers beside which a large read begins.
    pub fn answer_max(&self) -> u64 {
        self.limit() / ANSWER_PARTS
    }

    fn unsent_moved(&self, low: u64, high: u64) {
        if (low..high).contains(&self.answer_max()) {
            self.look_at_unsent();
        }
    }

    /// Whether large reads wait until clients take their answers.
    pub fn waits_for_clients(&self) -> bool {
        self.0.unsent.load(Ordering::Relaxed) > self.answer_max()
    }

    pub(super) fn look_at_unsent(&self) {
        self.0.reads.close_if(|| self.waits_for_clients());
    }

    /// The capacity of the line of reads: the largest answer fits alone.
    pub(super) fn reads_capacity(&self) -> u64 {
        COPIES * self.answer_max()
    }
}

/// Bytes of an answer that its client has not taken yet.
#[derive(Debug)]
pub struct Unsent {
    budget: MemoryBudget,
    bytes: u64,
}

impl Drop for Unsent {
    fn drop(&mut self) {
        let before = self.budget.0.unsent.fetch_sub(self.bytes, Ordering::Relaxed);
        self.budget.unsent_moved(before - self.bytes, before);
    }
}

/// Charges one growing answer to the budget.
pub struct AnswerMeter {
    budget: MemoryBudget,
    priority: Priority,
    /// Only a large answer joins the line.
    claim: OnceCell<Claim>,
    /// The size up to which the answer may grow without asking.
    allowed: Cell<u64>,
    /// The size for which there was no room; 0 if there always was.
    missed: Cell<u64>,
}

impl AnswerMeter {
    /// The meter of a read that stands in line with this priority.
    pub fn with_priority(self, priority: Priority) -> Self {
        Self { priority, ..self }
    }

    /// Checks that the answer may have `bytes` in all.
    #[inline]
    pub fn reach(&self, bytes: usize) -> Result<(), NoRoom> {
        if bytes < COUNTED_BYTES || bytes as u64 <= self.allowed.get() {
            return Ok(());
        }
        self.grow(bytes as u64)
    }

    fn grow(&self, bytes: u64) -> Result<(), NoRoom> {
        if bytes < LARGE_BYTES as u64 && self.budget.has_room_for(bytes as usize) {
            self.allowed.set(LARGE_BYTES as u64 - 1);
            return Ok(());
        }
        let bytes_max = self.budget.answer_max();
        if bytes > bytes_max {
            return Err(NoRoom::TooLarge { bytes_max });
        }
        let allowed = (bytes + LARGE_BYTES as u64).min(bytes_max);
        if !self.claim().try_reach(COPIES * allowed) {
            self.missed.set(allowed);
            return Err(NoRoom::Busy);
        }
        self.allow(allowed);
        Ok(())
    }

    /// Whether the read found no room, and has to begin again after [`wait`](Self::wait).
    pub fn must_wait(&self) -> bool {
        self.missed.get() > 0
    }

    /// Waits until the read may begin again. The read has dropped what it had found.
    pub async fn wait(self) -> Self {
        let allowed = self.missed.take().saturating_mul(NEXT_TRY).min(self.budget.answer_max());
        let claim = self.claim();
        claim.release();
        self.allowed.set(0);
        claim.reach(COPIES * allowed).await;
        self.allow(allowed);
        self
    }

    fn claim(&self) -> &Claim {
        self.claim.get_or_init(|| self.budget.0.reads.join_with(self.priority))
    }

    fn allow(&self, bytes: u64) {
        self.budget.make_room(COPIES * bytes.saturating_sub(self.allowed.replace(bytes)));
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    fn budget(limit_mib: u64) -> MemoryBudget {
        let budget = MemoryBudget::default();
        budget.set(limit_mib << 20, limit_mib << 20);
        budget
    }

    #[test]
    fn a_read_without_room_waits_for_the_older_read_and_then_has_more() {
        let budget = budget(800);
        let (first, second) = (budget.answer(), budget.answer());
        assert_eq!([10, 80].map(|mib| first.reach(mib * MIB)), [Ok(()); 2]);
        assert_eq!([10, 20].map(|mib| second.reach(mib * MIB)), [Ok(()), Err(NoRoom::Busy)]);
        assert!(second.must_wait() && !first.must_wait());
        let mut wait = Box::pin(second.wait());
        assert!((&mut wait).now_or_never().is_none());
        assert_eq!(budget.answer().reach(MIB), Err(NoRoom::Busy), "a younger read");
        assert_eq!(budget.answer().reach(LARGE_BYTES - 1), Ok(()), "small answers pass");
        assert_eq!(first.reach(100 * MIB), Ok(()));
        drop(first);
        let second = wait.now_or_never().expect("the line is free");
        assert_eq!(second.reach(80 * MIB), Ok(()));
        assert!(!second.must_wait() && !budget.refuses());
    }

    #[test]
    fn an_answer_above_an_eighth_of_the_limit_never_fits() {
        let too_large = NoRoom::TooLarge { bytes_max: 100 << 20 };
        assert_eq!(budget(800).answer().reach(101 * MIB), Err(too_large));
        assert_eq!(MemoryBudget::default().answer().reach(4_000 * MIB), Ok(()));
    }

    #[test]
    fn answers_that_no_client_takes_hold_up_large_reads_first() {
        let budget = budget(800);
        let passes = |bytes| budget.answer().reach(bytes).is_ok();
        let sizes = [COUNTED_BYTES - 1, LARGE_BYTES - 1, MIB];
        let first = budget.unsent(100 * MIB);
        assert_eq!(sizes.map(passes), [true; 3]);
        let second = budget.unsent(100 * MIB);
        assert_eq!(sizes.map(passes), [true, true, false]);
        let _third = budget.unsent(MIB);
        assert_eq!(sizes.map(passes), [true, false, false]);
        drop((first, second));
        assert_eq!(sizes.map(passes), [true; 3]);
    }
}
