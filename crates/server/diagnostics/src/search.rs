//! A search through the [kept lines](crate::log) of the log.

use std::ops::{Range, RangeInclusive};

use proto::diagnosticspb::search_log_request::Target;
use proto::diagnosticspb::{LogLevel, LogMessage, SearchLogRequest};
use regex::{Regex, RegexBuilder};
use tracing::Level;

use crate::log::{self, Line};

/// Lines of a response, as in TiKV.
const PAGE_LINES: u64 = 256;

/// TiDB sends a pattern for each condition on `message`.
const PATTERNS_MAX: usize = 16;

/// The longest pattern, and the most memory of a compiled pattern and of its cache. A `\w` takes
/// about 50 KiB, and an id may have 64.
const PATTERN_BYTES_MAX: usize = 4 << 10;
const COMPILED_BYTES_MAX: usize = 4 << 20;

pub(crate) struct Search {
    times: RangeInclusive<i64>,
    /// An empty list stands for every level.
    levels: Vec<LogLevel>,
    /// A line must match every pattern.
    patterns: Vec<Regex>,
    only_slow: bool,
    /// The numbers of the lines that are still to be looked at. Later lines are not waited for.
    rest: Range<u64>,
}

impl Search {
    /// An error is a text for the client.
    pub(crate) fn new(request: SearchLogRequest) -> Result<Self, String> {
        if request.patterns.len() > PATTERNS_MAX {
            return Err(format!("a search has at most {PATTERNS_MAX} patterns"));
        }
        let patterns = request.patterns.iter().map(|it| compile(it)).collect::<Result<_, _>>()?;
        let mut levels: Vec<_> =
            request.levels.iter().map(|it| (*it).try_into().unwrap_or_default()).collect();
        levels.sort();
        levels.dedup();
        let end = if request.end_time == 0 { i64::MAX } else { request.end_time };
        let only_slow = request.target() == Target::Slow;
        Ok(Self { times: request.start_time..=end, levels, patterns, only_slow, rest: log::kept() })
    }

    /// The next lines that match, oldest first; `None` at the end.
    pub(crate) fn next_page(&mut self) -> Option<Vec<LogMessage>> {
        while !self.rest.is_empty() {
            let end = self.rest.end.min(self.rest.start + PAGE_LINES);
            let lines = log::lines(std::mem::replace(&mut self.rest.start, end)..end);
            let page: Vec<_> = lines.iter().filter_map(|line| self.message(line)).collect();
            if !page.is_empty() {
                return Some(page);
            }
        }
        None
    }

    fn message(&self, line: &Line) -> Option<LogMessage> {
        let level = match line.level {
            Level::TRACE => LogLevel::Trace,
            Level::DEBUG => LogLevel::Debug,
            Level::INFO => LogLevel::Info,
            Level::WARN => LogLevel::Warn,
            Level::ERROR => LogLevel::Error,
        };
        let matches = self.times.contains(&line.unix_ms)
            && (self.levels.is_empty() || self.levels.contains(&level))
            && (line.is_slow || !self.only_slow)
            && self.patterns.iter().all(|pattern| pattern.is_match(&line.text));
        let (time, level) = (line.unix_ms, level.into());
        matches.then(|| LogMessage { time, level, message: line.text.to_string() })
    }
}

fn compile(pattern: &str) -> Result<Regex, String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("a pattern has at most {PATTERN_BYTES_MAX} bytes"));
    }
    let mut builder = RegexBuilder::new(pattern);
    let built = builder.size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX).build();
    // The library draws the pattern over several lines, and ends with the cause.
    built.map_err(|error| {
        format!("pattern {pattern:?}: {}", error.to_string().lines().last().unwrap_or_default())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(request: SearchLogRequest) -> Vec<i64> {
        let lines = [
            Line::new(10, Level::INFO, "pontoon_store", "became leader region=2"),
            Line::new(20, Level::WARN, "pontoon_node::metrics::slow", "slow request region=2"),
            Line::new(30, Level::WARN, "pontoon_store", "Leader lost region=3"),
        ];
        let search = Search::new(request).expect("valid");
        lines.iter().filter_map(|line| search.message(line)).map(|found| found.time).collect()
    }

    fn patterns(patterns: &[&str]) -> SearchLogRequest {
        let patterns = patterns.iter().map(|pattern| (*pattern).to_owned()).collect();
        SearchLogRequest { patterns, ..Default::default() }
    }

    #[test]
    fn a_line_must_meet_every_condition() {
        let all = SearchLogRequest::default;
        assert_eq!(found(all()), [10, 20, 30]);
        assert_eq!(found(SearchLogRequest { start_time: 20, ..all() }), [20, 30]);
        assert_eq!(found(SearchLogRequest { start_time: 10, end_time: 20, ..all() }), [10, 20]);
        let levels = vec![LogLevel::Warn.into(), LogLevel::Critical.into(), 99];
        assert_eq!(found(SearchLogRequest { levels, ..all() }), [20, 30]);
        assert_eq!(found(SearchLogRequest { target: Target::Slow.into(), ..all() }), [20]);
        assert_eq!(found(patterns(&["(?i)leader"])), [10, 30]);
        assert_eq!(found(patterns(&["(?i)leader", "region=2$"])), [10]);
        assert_eq!(found(patterns(&[r"(?i)\w{64}|lost"])), [30]);
    }

    #[test]
    fn a_bad_or_huge_pattern_is_refused_in_one_line() {
        let long = "a".repeat(PATTERN_BYTES_MAX + 1);
        for (given, cause) in [
            (&["(a"][..], "unclosed group"),
            (&["(a{1000}){1000}"], "size limit"),
            (&[&long[..]], "at most 4096 bytes"),
            (&["a"; PATTERNS_MAX + 1], "at most 16 patterns"),
        ] {
            let error = Search::new(patterns(given)).err().expect("it is refused");
            assert!(error.contains(cause) && !error.contains('\n'), "{error}");
        }
    }
}
