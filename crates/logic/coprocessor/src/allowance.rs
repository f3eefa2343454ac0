//! The memory and the time that a request may use.
//!
//! Evaluation tells the [`Allowance`] of memory before allocating it, and of its steps as it goes.
//! The allowance asks the host's [`Limits`] now and then. Steps are coarse: a row, or a byte that
//! is looked at.

use std::cell::Cell;

use crate::error::Result;

/// The host is asked for the time after so many steps: about a tenth of a millisecond.
const STEPS_A_QUESTION: usize = 64 << 10;

/// The host is asked for memory in pieces of so many bytes.
const BYTES_A_QUESTION: usize = 16 << 10;

/// The limits that a host sets for a request. The host remembers why it refuses: the request then
/// ends with [`crate::Error::Stopped`].
pub trait Limits {
    /// Checks that the request may take `bytes` in all, its answer included.
    fn memory(&self, bytes: usize) -> Result<()>;

    /// Checks that the request may go on. The host may let other work go first.
    fn time(&self) -> Result<()>;
}

/// No limits.
#[derive(Clone, Copy, Debug)]
pub struct Unlimited;

impl Limits for Unlimited {
    fn memory(&self, _bytes: usize) -> Result<()> {
        Ok(())
    }

    fn time(&self) -> Result<()> {
        Ok(())
    }
}

/// The memory and the steps that a request has used.
pub struct Allowance<'a> {
    limits: &'a dyn Limits,
    /// Bytes that stay until the end: the plan, patterns, warnings.
    kept: Cell<usize>,
    answer: Cell<usize>,
    /// Bytes of the columns of the current batch that are alive.
    held: Cell<usize>,
    granted: Cell<usize>,
    steps: Cell<usize>,
}

impl std::fmt::Debug for Allowance<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Allowance").field("granted", &self.granted).finish_non_exhaustive()
    }
}

impl<'a> Allowance<'a> {
    /// Nothing is used yet.
    pub fn new(limits: &'a dyn Limits) -> Self {
        let [kept, answer, held, granted, steps] = [0; 5].map(Cell::new);
        Self { limits, kept, answer, held, granted, steps }
    }

    /// Checks that `bytes` more fit for a moment.
    #[inline]
    pub fn need(&self, bytes: usize) -> Result<()> {
        let all = (self.kept.get() + self.answer.get() + self.held.get()).saturating_add(bytes);
        if all <= self.granted.get() { Ok(()) } else { self.ask(all) }
    }

    #[cold]
    fn ask(&self, bytes: usize) -> Result<()> {
        let bytes = bytes.saturating_add(BYTES_A_QUESTION);
        self.limits.memory(bytes)?;
        self.granted.set(bytes);
        Ok(())
    }

    /// Takes `bytes` until the request ends.
    pub fn keep(&self, bytes: usize) -> Result<()> {
        self.kept.set(self.kept.get() + bytes);
        self.need(0)
    }

    /// Takes `bytes` until the end of the batch, or of the enclosing [`scope`](Self::scope).
    pub fn hold(&self, bytes: usize) -> Result<()> {
        self.need(bytes)?;
        self.held.set(self.held.get() + bytes);
        Ok(())
    }

    /// Runs `work`, and gives back what the work has held.
    pub fn scope<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = self.held.get();
        let result = work();
        self.held.set(before);
        result
    }

    /// Gives back what the last batch has held, and takes the `bytes` of the next batch.
    pub fn begin_batch(&self, bytes: usize) -> Result<()> {
        self.held.set(0);
        self.hold(bytes)?;
        self.spend(bytes)
    }

    /// Checks that the answer may have `bytes` in all.
    pub fn answer_grows(&self, bytes: usize) -> Result<()> {
        self.answer.set(bytes);
        self.need(0)
    }

    /// Counts `steps` of work.
    #[inline]
    pub fn spend(&self, steps: usize) -> Result<()> {
        let steps = self.steps.get().saturating_add(steps);
        self.steps.set(if steps < STEPS_A_QUESTION { steps } else { 0 });
        if steps < STEPS_A_QUESTION { Ok(()) } else { self.limits.time() }
    }
}
