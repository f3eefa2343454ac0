//! How far a backup or a restore is: a line on a terminal, and the sum in the end.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

pub(super) const MEGABYTE: f64 = 1e6;

/// Counts for all tasks.
pub(super) struct Progress {
    bar: ProgressBar,
    began: Instant,
    rows: AtomicU64,
    bytes: AtomicU64,
}

/// Progress totals, formatted for people.
pub(super) struct Done {
    rows: u64,
    bytes: u64,
    took: Duration,
}

impl Progress {
    /// Of so many steps. Nothing is drawn where standard error is no terminal.
    pub(super) fn begin(what: &'static str, steps: usize) -> Self {
        let bar = ProgressBar::new(steps as u64).with_prefix(what);
        let template = "{prefix} {bar:30} {pos}/{len}  {msg}";
        bar.set_style(ProgressStyle::with_template(template).expect("the template is right"));
        let rows = AtomicU64::new(0);
        let bytes = AtomicU64::new(0);
        Self { bar, began: Instant::now(), rows, bytes }
    }

    /// Counts rows.
    pub(super) fn add(&self, rows: u64, bytes: u64) {
        self.rows.fetch_add(rows, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if !self.bar.is_hidden() {
            self.bar.set_message(self.done().to_string());
        }
    }

    /// Counts a step.
    pub(super) fn step(&self) {
        self.bar.inc(1);
    }

    /// The sum up to now.
    pub(super) fn done(&self) -> Done {
        let rows = &self.rows;
        let bytes = &self.bytes;
        let rows = rows.load(Ordering::Relaxed);
        let bytes = bytes.load(Ordering::Relaxed);
        Done { rows, bytes, took: self.began.elapsed() }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

impl fmt::Display for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let megabytes = self.bytes as f64 / MEGABYTE;
        let seconds = self.took.as_secs_f64();
        let speed = megabytes / seconds.max(1e-3);
        write!(f, "{} rows, {megabytes:.1} MB in {seconds:.1} s ({speed:.1} MB/s)", self.rows)
    }
}
