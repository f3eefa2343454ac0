//! The client load of a region: traffic per second, measured over the reports of its leaders.
//!
//! Schedulers compare *work*: a key or a KiB read or written costs the leader one unit, and so does
//! a read request. A write costs each replica one more unit. The measure is rough, but uniform
//! across regions.

use std::time::Duration;

use base::Instant;

/// Reports that arrive within this window are measured together.
const WINDOW_MIN: Duration = Duration::from_secs(10);

/// A region with traffic is reported at least this often. Any longer silence before a report was
/// without traffic: see [`Repeats`](crate::Repeats).
const WINDOW_MAX: Duration = Duration::from_secs(120);

/// A measurement over so many seconds counts as much as all before it.
const MEMORY: u32 = 60;

/// A region's traffic, either since the previous heartbeat or per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flow {
    /// Bytes written by clients.
    pub written_bytes: u64,
    /// Keys written by clients.
    pub written_keys: u64,
    /// Bytes read by clients.
    pub read_bytes: u64,
    /// Keys read by clients.
    pub read_keys: u64,
    /// Read requests. For writes, each key counts as a request.
    pub read_requests: u64,
}

impl Flow {
    pub(crate) fn combine(self, other: Self, with: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            written_bytes: with(self.written_bytes, other.written_bytes),
            written_keys: with(self.written_keys, other.written_keys),
            read_bytes: with(self.read_bytes, other.read_bytes),
            read_keys: with(self.read_keys, other.read_keys),
            read_requests: with(self.read_requests, other.read_requests),
        }
    }
}

/// The traffic of a region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// In a second.
    pub rate: Flow,
    /// Seconds over which `rate` was measured, up to [`MEMORY`]. The first measurement counts
    /// whole: a region that was just split is as busy as it is.
    measured: u32,
    /// Since `since`, not yet a part of `rate`.
    sum: Flow,
    since: Instant,
}

impl Load {
    /// Nothing is known before `now`.
    pub(crate) fn new(now: Instant) -> Self {
        Self { since: now, ..Default::default() }
    }

    /// Estimates the load of one part when the region is split into `parts`; the result is
    /// unmeasured. A load that is already an estimate is not divided again.
    pub(crate) fn part(self, parts: u64, now: Instant) -> Self {
        let parts = if self.is_guess() { 1 } else { parts.max(1) };
        let rate = self.rate.combine(self.rate, |rate, _| rate / parts);
        Self { rate, since: now, ..Default::default() }
    }

    /// Whether the load is an estimate that includes no report yet.
    pub(crate) fn is_guess(&self) -> bool {
        self.measured == 0
    }

    /// The load after another report.
    pub(crate) fn after(self, flow: Flow, now: Instant) -> Self {
        let sum = self.sum.combine(flow, u64::saturating_add);
        let passed = now.since(self.since);
        if passed < WINDOW_MIN {
            return Self { sum, ..self };
        }
        let seconds = passed.as_secs_f64();
        let weight = seconds / (seconds + f64::from(self.measured));
        let mixed = |old: u64, sum: u64| {
            let old = old as f64;
            let new = sum as f64 / passed.min(WINDOW_MAX).as_secs_f64();
            let mean = old + (new - old) * weight;
            // Towards the new one: the last steps are smaller than one.
            (if new > old { mean.ceil() } else { mean.floor() }) as u64
        };
        let measured = MEMORY.min(self.measured.saturating_add(seconds as u32));
        Self { rate: self.rate.combine(sum, mixed), measured, sum: Flow::default(), since: now }
    }

    fn writes(&self) -> u64 {
        self.rate.written_keys + self.rate.written_bytes / 1_024
    }

    /// The work of each replica.
    pub(crate) fn following(&self) -> u64 {
        self.writes()
    }

    /// The additional work of the leader.
    pub(crate) fn leading(&self) -> u64 {
        let Flow { read_requests, read_keys, read_bytes, .. } = self.rate;
        self.writes() + read_requests + read_keys + read_bytes / 1_024
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_follow_the_reported_traffic_and_not_the_report_frequency() {
        for step in [1, 5, 60] {
            let mut load = Load::new(Instant::ZERO);
            let mut now = Instant::ZERO;
            for _ in 0..600 / step {
                now = now + Duration::from_secs(step);
                let flow = Flow { read_keys: 100 * step, written_keys: step, ..Flow::default() };
                load = load.after(flow, now);
            }
            assert!((99..=100).contains(&load.rate.read_keys), "{step}: {load:?}");
            assert_eq!((load.following(), load.leading()), (1, load.rate.read_keys + 1));
            load = load.after(Flow::default(), now + Duration::from_secs(600));
            assert!(load.rate.read_keys < 10, "{step}: {load:?}");
        }
    }

    #[test]
    fn many_small_reads_are_more_work_than_few_scans_of_the_same_keys() {
        let work = |read_requests| {
            let flow = Flow { read_keys: 60_000, read_requests, ..Flow::default() };
            Load::new(Instant::ZERO).after(flow, Instant::ZERO + Duration::from_secs(60)).leading()
        };
        assert_eq!([work(60), work(60_000)], [1_001, 2_000]);
    }

    #[test]
    fn traffic_after_a_long_silence_is_not_spread_over_the_silence() {
        let flow = Flow { read_keys: 120_000, ..Flow::default() };
        let load = Load::new(Instant::ZERO).after(flow, Instant::ZERO + Duration::from_secs(3_600));
        assert_eq!(load.rate.read_keys, 1_000);
    }

    #[test]
    fn the_first_measurement_counts_whole() {
        let after = |load: Load, read_keys: u64, seconds: u64| {
            let flow = Flow { read_keys, ..Flow::default() };
            load.after(flow, load.since + Duration::from_secs(seconds))
        };
        let load = after(Load::new(Instant::ZERO), 6_000, 60);
        assert_eq!(load.rate.read_keys, 100);
        assert_eq!(after(load, 12_000, 60).rate.read_keys, 150, "the second as much as the first");
    }
}
