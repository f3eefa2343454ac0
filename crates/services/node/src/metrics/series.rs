//! Values with labels, and histograms: what one name stands for on a page of Prometheus.

use std::fmt::{Error, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

/// Names and values.
pub type Labels = Vec<(&'static str, String)>;

/// The values of a metric name.
#[derive(Debug)]
pub struct Series {
    name: &'static str,
    help: &'static str,
    values: Values,
}

#[derive(Debug)]
enum Values {
    Counts(Vec<(Labels, f64)>),
    Counters(Vec<(Labels, f64)>),
    Gauges(Vec<(Labels, f64)>),
    Histograms(Vec<(Labels, Spread)>),
}

impl Series {
    /// Numbers that only grow. The page adds `_total` to the name.
    pub fn counter(
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, f64)>,
    ) -> Self {
        Self { name, help, values: Values::Counters(values.into_iter().collect()) }
    }

    /// Numbers that only grow, under a name that boards know without `_total`.
    pub fn count(
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, f64)>,
    ) -> Self {
        Self { name, help, values: Values::Counts(values.into_iter().collect()) }
    }

    /// Numbers as they are now.
    pub fn gauge(
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, f64)>,
    ) -> Self {
        Self { name, help, values: Values::Gauges(values.into_iter().collect()) }
    }

    /// How long things took, in seconds.
    pub fn histogram<'a>(
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, &'a Durations)>,
    ) -> Self {
        Self::amounts(name, help, values.into_iter().map(|(labels, took)| (labels, &took.0)))
    }

    /// How large things were.
    pub fn amounts<'a>(
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, &'a Amounts)>,
    ) -> Self {
        let spread = |(labels, amounts): (Labels, &Amounts)| (labels, amounts.spread());
        Self { name, help, values: Values::Histograms(values.into_iter().map(spread).collect()) }
    }
}

/// Writes series to a page that is not ended.
pub fn write(page: &mut impl Write, series: Vec<Series>) {
    let mut registry = Registry::default();
    for series in series {
        registry.register_collector(Box::new(series));
    }
    encode_registry(page, &registry).expect("a page takes all that is written to it");
}

/// Ends a page.
pub fn end(page: &mut impl Write) {
    encode_eof(page).expect("a page takes all that is written to it");
}

impl Collector for Series {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), Error> {
        let kind = match &self.values {
            Values::Counts(_) => MetricType::Unknown,
            Values::Counters(_) => MetricType::Counter,
            Values::Gauges(_) => MetricType::Gauge,
            Values::Histograms(_) => MetricType::Histogram,
        };
        let help = format!("{}.", self.help);
        let mut all = encoder.encode_descriptor(self.name, &help, None, kind)?;
        match &self.values {
            Values::Counters(values) => each(&mut all, values, |one, value| {
                one.encode_counter::<NoLabelSet, _, f64>(value, None)
            }),
            Values::Gauges(values) | Values::Counts(values) => {
                each(&mut all, values, |one, value| one.encode_gauge(value))
            }
            Values::Histograms(values) => each(&mut all, values, |one, spread| {
                let Spread { sum, count, buckets } = spread;
                one.encode_histogram::<NoLabelSet>(*sum, *count, buckets, None)
            }),
        }
    }
}

/// Writes the values, with their labels if present.
fn each<V>(
    all: &mut MetricEncoder<'_>,
    values: &[(Labels, V)],
    write: impl Fn(&mut MetricEncoder<'_>, &V) -> Result<(), Error>,
) -> Result<(), Error> {
    values.iter().try_for_each(|(labels, value)| match labels.is_empty() {
        true => write(all, value),
        false => write(&mut all.encode_family(labels)?, value),
    })
}

/// Bounds of buckets: this, and each time the double. TiKV's boards compare stores, so the bounds
/// are those of TiKV.
const FIRST_NS: u64 = 50_000;

/// The last bound of durations is 105 s; what takes longer is in a bucket without an end.
const BUCKETS: usize = 22;

/// How large things were. Counting is one addition in two places, without a lock.
#[derive(Debug)]
pub struct Amounts {
    /// The first bound.
    first: u64,
    /// The page shows amounts divided by this unit.
    unit: f64,
    buckets: [AtomicU64; BUCKETS + 1],
    sum: AtomicU64,
}

/// How long things took.
#[derive(Debug)]
pub struct Durations(Amounts);

/// A histogram at one moment.
#[derive(Debug, PartialEq)]
struct Spread {
    sum: f64,
    count: u64,
    /// Upper bounds in seconds, and how many lie between each and the one before.
    buckets: Vec<(f64, u64)>,
}

impl Default for Durations {
    fn default() -> Self {
        Self(Amounts { unit: 1e9, ..Amounts::from(FIRST_NS) })
    }
}

impl Durations {
    /// One more.
    pub fn add(&self, took: Duration) {
        self.0.add(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    }

    /// The sum of the durations.
    pub fn sum(&self) -> Duration {
        Duration::from_nanos(self.0.sum.load(Ordering::Relaxed))
    }

    /// How many there were.
    pub fn count(&self) -> u64 {
        self.0.count()
    }

    /// The counts of the buckets at this moment.
    pub fn tally(&self) -> Tally {
        Tally(self.0.buckets.each_ref().map(|bucket| bucket.load(Ordering::Relaxed)))
    }
}

/// A copy of the buckets of [`Durations`], to calculate with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally([u64; BUCKETS + 1]);

impl Tally {
    /// The durations of both.
    pub fn plus(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at] + other.0[at]))
    }

    /// The durations that were added after `earlier`.
    pub fn since(self, earlier: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at].saturating_sub(earlier.0[at])))
    }

    /// How many there were.
    pub fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    /// The duration that this `share` of all did not exceed; `None` if there were none. Durations
    /// count as spread evenly within their bucket, as in Prometheus.
    pub fn quantile(&self, share: f64) -> Option<Duration> {
        let mut rank = share * self.count() as f64;
        for (at, count) in self.0.iter().enumerate().filter(|(_, count)| **count > 0) {
            if rank <= *count as f64 {
                let upper = (FIRST_NS << at) as f64;
                let lower = if at == 0 { 0.0 } else { upper / 2.0 };
                let ns = lower + (upper - lower) * rank / *count as f64;
                return Some(Duration::from_nanos(ns as u64));
            }
            rank -= *count as f64;
        }
        None
    }
}

impl Amounts {
    /// The first bucket ends here, and each other one at twice the end of the one before.
    pub fn from(first: u64) -> Self {
        assert!(first > 0, "twice nothing is nothing");
        Self { first, unit: 1.0, buckets: Default::default(), sum: AtomicU64::new(0) }
    }

    /// One more.
    pub fn add(&self, amount: u64) {
        // The bounds are doubled, so the number of bits says between which two it lies.
        let bits = u64::BITS - (amount.saturating_sub(1) / self.first).leading_zeros();
        let bucket = (bits as usize).min(BUCKETS);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(amount, Ordering::Relaxed);
    }

    /// How many there were.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|bucket| bucket.load(Ordering::Relaxed)).sum()
    }

    fn spread(&self) -> Spread {
        let bound = |at: usize| match at {
            BUCKETS => f64::INFINITY,
            _ => (self.first << at) as f64 / self.unit,
        };
        let buckets = self.buckets.iter().map(|bucket| bucket.load(Ordering::Relaxed));
        let buckets: Vec<_> = buckets.enumerate().map(|(at, count)| (bound(at), count)).collect();
        Spread {
            sum: self.sum.load(Ordering::Relaxed) as f64 / self.unit,
            count: buckets.iter().map(|(_, count)| count).sum(),
            buckets,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_lies_in_the_first_bucket_that_is_large_enough() {
        for (ns, bucket) in [
            (0, 0),
            (1, 0),
            (FIRST_NS, 0),
            (FIRST_NS + 1, 1),
            (2 * FIRST_NS, 1),
            (2 * FIRST_NS + 1, 2),
            (FIRST_NS << 21, 21),
            ((FIRST_NS << 21) + 1, 22),
            (u64::MAX, 22),
        ] {
            let durations = Durations::default();
            durations.add(Duration::from_nanos(ns));
            let spread = durations.0.spread();
            let found = spread.buckets.iter().position(|(_, count)| *count == 1);
            assert_eq!((found, spread.count), (Some(bucket), 1), "{ns} ns");
            assert!(spread.buckets[bucket].0 >= ns as f64 / 1e9);
        }
    }

    #[test]
    fn quantiles_are_those_of_the_durations_between_two_tallies() {
        let durations = Durations::default();
        durations.add(Duration::from_secs(9));
        let before = durations.tally();
        assert_eq!(before.since(before).quantile(0.5), None);
        (0..98).for_each(|_| durations.add(Duration::from_micros(150)));
        (0..2).for_each(|_| durations.add(Duration::from_millis(1)));
        let between = durations.tally().since(before);
        let micros = [0.49, 0.99, 1.0].map(|share| between.quantile(share).unwrap().as_micros());
        assert_eq!((between.count(), micros), (100, [150, 1_200, 1_600]));
    }

    #[test]
    fn a_page_has_names_and_labels_as_boards_ask_for_them() {
        let labels = || vec![("type", "kv_get".to_owned())];
        let durations = Durations::default();
        durations.add(Duration::from_micros(70));
        let mut page = String::new();
        write(
            &mut page,
            vec![
                Series::gauge("up", "Up", [(vec![], 1.0)]),
                Series::counter("calls", "Calls", [(labels(), 2.0)]),
                Series::count("old_calls", "Calls", [(labels(), 3.0)]),
                Series::histogram("took_seconds", "Time", [(labels(), &durations)]),
            ],
        );
        for line in [
            "# TYPE took_seconds histogram",
            "up 1.0",
            "calls_total{type=\"kv_get\"} 2.0",
            "old_calls{type=\"kv_get\"} 3.0",
            "took_seconds_count{type=\"kv_get\"} 1",
            "took_seconds_bucket{le=\"0.00005\",type=\"kv_get\"} 0",
            "took_seconds_bucket{le=\"0.0001\",type=\"kv_get\"} 1",
            "took_seconds_bucket{le=\"+Inf\",type=\"kv_get\"} 1",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in {page}");
        }
    }
}
