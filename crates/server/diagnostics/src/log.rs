//! The log of the process, as far as nodes know it: its level and form, and its latest lines.
//!
//! The log goes to standard error, which no node can read back. So the program that writes the log
//! hands each line over, and a search looks through the lines that are still kept. A node within
//! another program keeps no lines.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use config::Setup;
use runtime::clock::utc_time;
use tracing::{Level, Metadata};

/// The kept lines take so much memory once so much was logged: about 15,000 lines.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// A longer line is cut.
const LINE_BYTES_MAX: usize = 4 << 10;

/// The memory of a line beside its text.
const LINE_OVERHEAD: usize = 96;

/// The module that writes the lines of slow requests.
const SLOW_TARGET: &str = "pontoon_node::metrics::slow";

static LEVEL: Mutex<Option<String>> = Mutex::new(None);
static FORMAT: Mutex<Option<&'static str>> = Mutex::new(None);
static KEPT: Mutex<Kept> = Mutex::new(Kept::new());

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Tells the nodes of this process that the log was set up as `setup` says.
pub fn log_begins(setup: &Setup) {
    *lock(&LEVEL) = Some(level_of(setup).to_owned());
    *lock(&FORMAT) = Some(if setup.logs_json() { "json" } else { "text" });
}

/// Keeps a line of the log for searches. `fields` are its message and its values.
pub fn keep_log_line(about: &Metadata<'_>, fields: &str) {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let unix_ms = i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX);
    let line = Line::new(unix_ms, *about.level(), about.target(), fields);
    lock(&KEPT).push(line);
}

/// The level or filter that `setup` asks for; `info` by default.
pub fn level_of(setup: &Setup) -> &str {
    setup.log_level().unwrap_or("info")
}

/// The level or filter in force.
pub fn level() -> Option<String> {
    lock(&LEVEL).clone()
}

/// `json` or `text`; `None` before [`log_begins`].
pub fn format() -> Option<&'static str> {
    *lock(&FORMAT)
}

/// Puts a level or filter in force for the whole process.
pub fn set_level(level: &str) -> Result<(), String> {
    web::set_log_level(level)?;
    *lock(&LEVEL) = Some(level.to_owned());
    Ok(())
}

/// The numbers of the lines that are kept now.
pub(crate) fn kept() -> Range<u64> {
    lock(&KEPT).numbers()
}

/// The lines with these numbers, as far as they are still kept.
pub(crate) fn lines(numbers: Range<u64>) -> Vec<Arc<Line>> {
    lock(&KEPT).get(numbers)
}

/// The kept lines, as on standard error.
pub fn text() -> String {
    let written = |line: &Arc<Line>| {
        format!("{} {:>5} {}\n", utc_time(line.unix_ms.unsigned_abs()), line.level, line.text)
    };
    lines(kept()).iter().map(written).collect()
}

#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) unix_ms: i64,
    pub(crate) level: Level,
    /// It tells of a slow request.
    pub(crate) is_slow: bool,
    /// As on standard error, after the level.
    pub(crate) text: Box<str>,
}

impl Line {
    pub(crate) fn new(unix_ms: i64, level: Level, target: &str, fields: &str) -> Self {
        let fields = &fields[..fields.floor_char_boundary(LINE_BYTES_MAX)];
        let text = format!("{target}: {fields}").into();
        Self { unix_ms, level, is_slow: target == SLOW_TARGET, text }
    }

    fn bytes(&self) -> usize {
        self.text.len() + LINE_OVERHEAD
    }
}

/// The latest lines, numbered from the first line of the process.
struct Kept {
    lines: VecDeque<Arc<Line>>,
    first: u64,
    bytes: usize,
}

impl Kept {
    const fn new() -> Self {
        Self { lines: VecDeque::new(), first: 0, bytes: 0 }
    }

    fn push(&mut self, line: Line) {
        self.bytes += line.bytes();
        self.lines.push_back(Arc::new(line));
        while self.bytes > KEPT_BYTES_MAX {
            self.bytes -= self.lines.pop_front().expect("the bytes are those of lines").bytes();
            self.first += 1;
        }
    }

    fn numbers(&self) -> Range<u64> {
        self.first..self.first + self.lines.len() as u64
    }

    fn get(&self, numbers: Range<u64>) -> Vec<Arc<Line>> {
        let at = |number: u64| usize::try_from(number.checked_sub(self.first)?).ok();
        numbers.filter_map(|number| self.lines.get(at(number)?).cloned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_lines_make_room_and_long_lines_are_cut() {
        let mut kept = Kept::new();
        let long = "€".repeat(LINE_BYTES_MAX);
        (0..3_000).for_each(|number| kept.push(Line::new(number, Level::INFO, "t", &long)));
        let Range { start, end } = kept.numbers();
        assert!(kept.bytes <= KEPT_BYTES_MAX && end == 3_000 && end - start >= 990, "{start}");
        let found = kept.get(start - 5..start + 2);
        let times: Vec<_> = found.iter().map(|line| line.unix_ms as u64).collect();
        assert_eq!(times, [start, start + 1]);
    }
}
