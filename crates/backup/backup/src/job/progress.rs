//! How far a job is, for whoever shows that to people.

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::locked;
use crate::format::Sum;

/// Counts of the present phase of a job.
#[derive(Debug, Default)]
pub struct Progress {
    phase: Mutex<&'static str>,
    steps: AtomicU64,
    steps_done: AtomicU64,
    rows: AtomicU64,
    bytes: AtomicU64,
}

impl Progress {
    /// The name of the phase.
    pub fn phase(&self) -> &'static str {
        *locked(&self.phase)
    }

    /// The steps that are done, and all steps.
    pub fn steps(&self) -> (u64, u64) {
        (self.steps_done.load(Relaxed), self.steps.load(Relaxed))
    }

    /// The rows so far, and the bytes of their keys and values.
    pub fn rows(&self) -> (u64, u64) {
        (self.rows.load(Relaxed), self.bytes.load(Relaxed))
    }

    pub(super) fn begin(&self, phase: &'static str, steps: usize) {
        *locked(&self.phase) = phase;
        self.steps.store(steps as u64, Relaxed);
        [&self.steps_done, &self.rows, &self.bytes]
            .iter()
            .for_each(|count| count.store(0, Relaxed));
    }

    pub(super) fn add(&self, sum: Sum) {
        self.rows.fetch_add(sum.rows, Relaxed);
        self.bytes.fetch_add(sum.bytes, Relaxed);
    }

    pub(super) fn step(&self) {
        self.steps_done.fetch_add(1, Relaxed);
    }
}
