//! The record of a run: its steps, its counts and its findings.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Characters of a line on the terminal. The file has the whole line.
const SHOWN_MAX: usize = 600;

/// The reason why a run cannot go on.
#[derive(Debug)]
pub struct Stuck(pub String);

impl<E: std::error::Error> From<E> for Stuck {
    fn from(error: E) -> Self {
        Self(error.to_string())
    }
}

/// The record, and the clock of all histories. Clones share the record.
#[derive(Clone)]
pub struct Journal {
    began: Instant,
    record: Rc<RefCell<Record>>,
}

struct Record {
    file: File,
    counts: BTreeMap<String, u64>,
    findings: BTreeMap<&'static str, u64>,
    peak_mib: u64,
}

impl Journal {
    pub fn create(path: &Path) -> io::Result<Self> {
        let file = File::create(path)?;
        let record = Record { file, counts: <_>::default(), findings: <_>::default(), peak_mib: 0 };
        Ok(Self { began: Instant::now(), record: Rc::new(RefCell::new(record)) })
    }

    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    pub fn now(&self) -> base::Instant {
        base::Instant(self.elapsed().as_nanos() as u64)
    }

    /// Writes a line into the file alone.
    pub fn detail(&self, text: impl Display) {
        let seconds = self.elapsed().as_secs_f64();
        // A full disk under the journal is no reason to end the run.
        let _ = writeln!(self.record.borrow_mut().file, "{seconds:7.1} {text}");
    }

    /// Writes a line into the file and to the terminal.
    pub fn note(&self, text: impl Display) {
        let text = text.to_string();
        self.detail(&text);
        tools::say(format_args!("{:7.1} {text:.SHOWN_MAX$}", self.elapsed().as_secs_f64()));
    }

    /// Records a broken promise. The run goes on, and fails at its end.
    pub fn find(&self, kind: &'static str, text: impl Display) {
        *self.record.borrow_mut().findings.entry(kind).or_default() += 1;
        self.note(format_args!("FINDING {kind}: {text}"));
    }

    pub fn count(&self, name: &str) {
        *self.record.borrow_mut().counts.entry(name.to_owned()).or_default() += 1;
    }

    pub fn counted(&self, name: &str) -> u64 {
        self.record.borrow().counts.get(name).copied().unwrap_or(0)
    }

    pub fn saw_memory(&self, mib: u64) {
        let peak = &mut self.record.borrow_mut().peak_mib;
        *peak = mib.max(*peak);
    }

    /// Prints the last lines, and returns whether the run found nothing.
    pub fn sum_up(&self, seed: u64) -> bool {
        let record = self.record.borrow();
        let counts: Vec<_> = record.counts.iter().map(|(name, n)| format!("{n} {name}")).collect();
        let found: Vec<_> = record.findings.iter().map(|(kind, n)| format!("{n} {kind}")).collect();
        let verdict = if found.is_empty() { "nothing".to_owned() } else { found.join(", ") };
        let minutes = self.elapsed().as_secs_f64() / 60.0;
        tools::say(counts.join(", "));
        tools::say(format_args!(
            "soak: seed {seed}, {minutes:.1} minutes, at most {} MiB resident, found {verdict}",
            record.peak_mib
        ));
        found.is_empty()
    }
}
