//! The curves: a point every ten seconds for an hour, and one every minute for a day. The time of a
//! point decides its slot, so that all points take 127 KiB on disk.
//!
//! The file is a sequence of tables. Each has a row for every slot: the time and some of the
//! measures, each in four bytes, little endian. New measures get a new table at the end, so all
//! releases can use the same file.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use node::metrics::series::Tally;
use node::metrics::totals::Totals;
use serde::Serialize;

/// The values of a point, in their order on disk.
const MEASURES: [&str; 16] = [
    "reads_per_s",
    "writes_per_s",
    "read_p50_ms",
    "read_p99_ms",
    "write_p50_ms",
    "write_p99_ms",
    "log_p99_ms",
    "errors_per_s",
    "retries_per_s",
    "cores",
    "memory_bytes",
    "data_bytes",
    "disk_share",
    "unavailable_regions",
    "under_replicated_regions",
    "conflicts_per_s",
];

/// The measures of each table.
const TABLES: [Range<usize>; 2] = [0..15, 15..MEASURES.len()];

/// The slots of both spans.
const SLOTS: usize = 360 + 1_440;

pub(super) const FILE_BYTES: usize = 4 * SLOTS * (TABLES.len() + MEASURES.len());

/// A slot's row in each table: its bytes in the file, and its measures.
fn rows(slot: usize) -> impl Iterator<Item = (Range<usize>, Range<usize>)> {
    TABLES.into_iter().enumerate().map(move |(table, measures)| {
        let row_bytes = 4 * (1 + measures.len());
        let offset = 4 * SLOTS * (table + measures.start) + slot * row_bytes;
        (offset..offset + row_bytes, measures)
    })
}

/// How far back a curve reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Span {
    Hour,
    Day,
}

impl Span {
    /// Seconds between two points.
    pub(super) fn step_s(self) -> u64 {
        match self {
            Self::Hour => 10,
            Self::Day => 60,
        }
    }

    fn slots(self) -> Range<usize> {
        match self {
            Self::Hour => 0..360,
            Self::Day => 360..SLOTS,
        }
    }

    fn slot(self, at_s: u64) -> usize {
        self.slots().start + (at_s / self.step_s()) as usize % self.slots().len()
    }
}

/// The node's counters and levels at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reading {
    pub(super) uptime: Duration,
    pub(super) processor_s: f64,
    pub(super) totals: Totals,
    pub(super) levels: Levels,
}

/// Values of which a point keeps the highest. NaN where the node does not know.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Levels {
    pub(super) memory: f32,
    pub(super) data: f32,
    pub(super) disk_share: f32,
    pub(super) unavailable: f32,
    pub(super) under_replicated: f32,
}

/// The step of time that ended at `at_s`, in seconds since 1970. An empty slot has time 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct Point {
    at_s: u32,
    values: [f32; MEASURES.len()],
}

impl Point {
    /// The point's rows, each with its offset in the file.
    pub(super) fn encode(self, slot: usize) -> impl Iterator<Item = (usize, Vec<u8>)> {
        rows(slot).map(move |(bytes, measures)| {
            let values = self.values[measures].iter().flat_map(|value| value.to_le_bytes());
            (bytes.start, self.at_s.to_le_bytes().into_iter().chain(values).collect())
        })
    }

    /// An older release writes only the tables that it knows, so a row counts only if it has the
    /// time of the first row.
    fn decode(file: &[u8], slot: usize) -> Self {
        let mut at_s = None;
        let mut values = [f32::NAN; MEASURES.len()];
        for (bytes, measures) in rows(slot) {
            let Some(row) = file.get(bytes) else { break };
            let (words, _) = row.as_chunks::<4>();
            let time = u32::from_le_bytes(words[0]);
            if *at_s.get_or_insert(time) == time {
                for (value, word) in values[measures].iter_mut().zip(&words[1..]) {
                    *value = f32::from_le_bytes(*word);
                }
            }
        }
        Self { at_s: at_s.unwrap_or(0), values }
    }
}

/// A step that has not ended.
struct Step {
    number: u64,
    first: Reading,
    peaks: [f32; 5],
}

impl Step {
    fn values(&self, last: &Reading) -> [f32; MEASURES.len()] {
        let (from, to) = (&self.first.totals, &last.totals);
        let seconds = last.uptime.saturating_sub(self.first.uptime).as_secs_f32();
        let rate = |count: u64| count as f32 / seconds;
        let ms = |tally: Tally, share| {
            tally.quantile(share).map_or(f32::NAN, |took| 1e3 * took.as_secs_f32())
        };
        let (reads, writes) = (to.reads.since(from.reads), to.writes.since(from.writes));
        let [memory, data, disk_share, unavailable, under_replicated] = self.peaks;
        let values = [
            rate(reads.count()),
            rate(writes.count()),
            ms(reads, 0.5),
            ms(reads, 0.99),
            ms(writes, 0.5),
            ms(writes, 0.99),
            ms(to.log_writes.since(from.log_writes), 0.99),
            rate(to.errors.saturating_sub(from.errors)),
            rate(to.retries.saturating_sub(from.retries)),
            (last.processor_s - self.first.processor_s) as f32 / seconds,
            memory,
            data,
            disk_share,
            unavailable,
            under_replicated,
            rate(to.conflicts.saturating_sub(from.conflicts)),
        ];
        // Five digits are short in JSON.
        values.map(|value| format!("{value:.4e}").parse().unwrap_or(f32::NAN))
    }
}

/// The points of both spans.
pub(super) struct Charts {
    points: Vec<Point>,
    steps: [Option<Step>; 2],
}

/// A span's points, the oldest first. A value that is not known is null.
#[derive(Serialize)]
pub(super) struct ChartsPage {
    now_s: u64,
    step_s: u64,
    times_s: Vec<u32>,
    curves: BTreeMap<&'static str, Vec<f32>>,
}

impl Default for Charts {
    fn default() -> Self {
        Self::decode(&[])
    }
}

impl Charts {
    /// Reads slots as [`Point::encode`] wrote them. Missing slots are empty.
    pub(super) fn decode(bytes: &[u8]) -> Self {
        let points = (0..SLOTS).map(|slot| Point::decode(bytes, slot)).collect();
        Self { points, steps: [None, None] }
    }

    /// Takes a reading, and returns the points of the steps that have ended, each with its slot.
    pub(super) fn add(&mut self, now_s: u64, reading: &Reading) -> Vec<(usize, Point)> {
        let Levels { memory, data, disk_share, unavailable, under_replicated } = reading.levels;
        let levels = [memory, data, disk_share, unavailable, under_replicated];
        let mut ended = Vec::new();
        for (span, step) in [Span::Hour, Span::Day].into_iter().zip(&mut self.steps) {
            let number = now_s / span.step_s();
            let next = || Step { number, first: *reading, peaks: [f32::NAN; 5] };
            let step = step.get_or_insert_with(next);
            step.peaks = std::array::from_fn(|at| step.peaks[at].max(levels[at]));
            // The first step of a run may be too short for rates; it then joins the next.
            let is_long = reading.uptime >= step.first.uptime + Duration::from_secs(1);
            if step.number != number && is_long {
                let at_s = u32::try_from(number * span.step_s()).unwrap_or(0);
                let point = Point { at_s, values: step.values(reading) };
                self.points[span.slot(now_s)] = point;
                ended.push((span.slot(now_s), point));
                *step = next();
            }
        }
        ended
    }

    /// The time of the latest point.
    pub(super) fn latest_s(&self) -> Option<u64> {
        self.points.iter().map(|point| u64::from(point.at_s)).max().filter(|at_s| *at_s > 0)
    }

    /// A slot may hold a point of an earlier day, of a clock that was set back, or damage: only a
    /// point with just the slot's time counts.
    pub(super) fn page(&self, span: Span, now_s: u64) -> ChartsPage {
        let (step_s, count) = (span.step_s(), span.slots().len() as u64);
        let times = (0..count).rev().filter_map(|age| (now_s / step_s).checked_sub(age));
        let point = |number: u64| {
            let point = &self.points[span.slot(number * step_s)];
            (number > 0 && u64::from(point.at_s) == number * step_s).then_some(point)
        };
        let points: Vec<&Point> = times.filter_map(point).collect();
        let curve = |at: usize| points.iter().map(|point| point.values[at]).collect();
        ChartsPage {
            now_s,
            step_s,
            times_s: points.iter().map(|point| point.at_s).collect(),
            curves: MEASURES.iter().enumerate().map(|(at, name)| (*name, curve(at))).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: u64 = 1_800_000_000 / 60 * 60;

    /// A node that uses half a core and has three errors a second, with a peak of memory at 20 s.
    fn run(curves: &mut Charts, from_s: u64, seconds: u64) -> Vec<(usize, Point)> {
        let look = |uptime: u64| {
            let memory = if uptime == 20 { 900.0 } else { 100.0 };
            let reading = Reading {
                uptime: Duration::from_secs(uptime),
                processor_s: uptime as f64 / 2.0,
                totals: Totals { errors: 3 * uptime, conflicts: uptime, ..Totals::default() },
                levels: Levels { memory, ..Levels::default() },
            };
            curves.add(from_s + uptime, &reading)
        };
        (0..=seconds).step_by(10).flat_map(look).collect()
    }

    fn file_of_run(from_s: u64, seconds: u64) -> Vec<u8> {
        let mut file = vec![0; FILE_BYTES];
        let points = run(&mut Charts::default(), from_s, seconds);
        for (offset, row) in points.into_iter().flat_map(|(slot, point)| point.encode(slot)) {
            file[offset..][..row.len()].copy_from_slice(&row);
        }
        file
    }

    #[test]
    fn points_of_an_older_release_lack_only_the_conflicts() {
        const OLD_BYTES: usize = 115_200;
        let shown = |file: &[u8]| {
            let curves = Charts::decode(file).page(Span::Day, NOON + 60).curves;
            serde_json::to_string(&[&curves["errors_per_s"], &curves["conflicts_per_s"]]).unwrap()
        };
        let (today, yesterday) = (file_of_run(NOON, 60), file_of_run(NOON - 86_400, 60));
        assert_eq!(shown(&today), "[[3.0],[1.0]]");
        assert_eq!(shown(&today[..OLD_BYTES]), "[[3.0],[null]]");
        let downgraded = [&today[..OLD_BYTES], &yesterday[OLD_BYTES..]].concat();
        assert_eq!(shown(&downgraded), "[[3.0],[null]]");
    }

    #[test]
    fn a_point_has_the_rates_and_the_peaks_of_its_step() {
        let mut curves = Charts::default();
        run(&mut curves, NOON, 120);
        let day = curves.page(Span::Day, NOON + 125);
        assert_eq!(day.times_s, [NOON + 60, NOON + 120].map(|at| at as u32));
        assert_eq!(day.curves["errors_per_s"], [3.0, 3.0]);
        assert_eq!(day.curves["cores"], [0.5, 0.5]);
        assert_eq!(day.curves["memory_bytes"], [900.0, 100.0]);
        assert!(serde_json::to_string(&day).unwrap().contains(r#""read_p99_ms":[null,null]"#));
        assert_eq!(curves.page(Span::Hour, NOON + 125).times_s.len(), 12);
    }

    #[test]
    fn only_the_points_of_the_span_are_shown_also_after_a_restart() {
        let file = file_of_run(NOON, 90_000);
        let (curves, end) = (Charts::decode(&file), NOON + 90_000);
        let count = |span, now_s| curves.page(span, now_s).times_s.len();
        assert_eq!((count(Span::Hour, end), count(Span::Day, end)), (360, 1_440));
        assert_eq!((count(Span::Hour, end + 3_600), count(Span::Day, end + 3_600)), (0, 1_380));
        assert_eq!(count(Span::Day, end - 600), 1_430, "the clock was set back");
        assert_eq!(curves.latest_s(), Some(end));
        for damaged in [&file[..100], &[0xff; 200_000][..]] {
            assert!(Charts::decode(damaged).page(Span::Day, end).times_s.is_empty());
        }
    }
}
