//! Client traffic by key range over the last hour, for display.
//!
//! ```text
//!   a leader's heartbeat ── tells of the minute before it ──> two rounds, each gets its part
//!   rounds of a minute      │ a..c  40 │ a..b  25 │        the latest two take part in all detail,
//!                           │ c..   10 │ b..c  12 │ ...    older ones are coarser
//!                                │           │
//!   bands, when somebody looks   └───────────┴──> sums over bands of about as many regions each
//! ```
//!
//! A heartbeat without traffic costs a comparison. Rounds and their ranges are bounded whatever the
//! number of regions: neighbours are added up when there are too many, so all of it takes a few MiB
//! at most. It is memory, and begins anew under another leader.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use base::{Instant, RegionId, StoreId};
use bytes::Bytes;

use crate::{Flow, RegionInfo, RegionMap};

/// Leaders report once in a round at least.
const ROUND: Duration = Duration::from_secs(60);
const ROUND_NS: u64 = ROUND.as_nanos() as u64;

/// Rounds that are kept.
const ROUNDS_MAX: u64 = 60;

/// Ranges of a round of which heartbeats still tell.
const OPEN_RANGES_MAX: usize = 2_048;
/// Ranges of an older round.
const CLOSED_RANGES_MAX: usize = 256;

/// Borders are cut off here, between two groups of an encoded key: they are to be looked at.
const BORDER_BYTES_MAX: usize = 252;

/// Into so many bands the keys are divided.
const BANDS_MAX: usize = 128;

/// So many regions are looked at to find the bands' borders.
const LOOKS_MAX: usize = 2_048;

/// The traffic of ranges, which may overlap: regions are split and merged within a round.
type Ranges = BTreeMap<(Bytes, Bytes), Flow>;

/// The traffic that heartbeats told.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    /// By how many went before them.
    rounds: BTreeMap<u64, Arc<Ranges>>,
    /// Heartbeats of each store's regions.
    heartbeats: BTreeMap<StoreId, u64>,
}

/// Where the keys were busy, and when. Taken out in a moment; what costs time is done after that.
#[derive(Clone, Debug, Default)]
pub struct HeatMap {
    /// Where each band begins.
    pub borders: Vec<Bytes>,
    rounds: BTreeMap<u64, Arc<Ranges>>,
}

/// A round as it is shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeatRound {
    /// The round's beginning.
    pub began: Instant,
    /// The traffic of each band. Heartbeats may add to the latest two rounds.
    pub bands: Vec<Flow>,
}

impl Traffic {
    /// A leader told this, now.
    pub(crate) fn add(&mut self, region: &RegionInfo, now: Instant) {
        if let Some(store) = region.leader_store() {
            *self.heartbeats.entry(store).or_default() += 1;
        }
        if region.flow == Flow::default() {
            return;
        }
        let round = now.0 / ROUND_NS;
        let passed = now.0 % ROUND_NS;
        if !self.rounds.contains_key(&round) {
            self.begin(round);
        }
        let border = |key: &Bytes| Bytes::copy_from_slice(&key[..key.len().min(BORDER_BYTES_MAX)]);
        let range = (border(&region.meta.start_key), border(&region.meta.end_key));
        let share = |all: u64, _| part(all, passed, ROUND_NS);
        let late = region.flow.combine(Flow::default(), share);
        self.put(round.saturating_sub(1), &range, region.flow.combine(late, u64::saturating_sub));
        self.put(round, &range, late);
    }

    /// Heartbeats of the regions led on each store.
    pub(crate) fn heartbeats(&self) -> &BTreeMap<StoreId, u64> {
        &self.heartbeats
    }

    /// The traffic of the last hour, in bands of `regions`.
    pub(crate) fn heat_map(&self, regions: &RegionMap) -> HeatMap {
        HeatMap { borders: borders(regions), rounds: self.rounds.clone() }
    }

    /// Older rounds take part no more, and the oldest go.
    fn begin(&mut self, round: u64) {
        self.rounds.retain(|known, _| known + ROUNDS_MAX > round);
        for ranges in self.rounds.range_mut(..round.saturating_sub(1)).map(|(_, ranges)| ranges) {
            if ranges.len() > CLOSED_RANGES_MAX {
                coarsen(Arc::make_mut(ranges), CLOSED_RANGES_MAX);
            }
        }
    }

    fn put(&mut self, round: u64, range: &(Bytes, Bytes), flow: Flow) {
        let ranges = Arc::make_mut(self.rounds.entry(round).or_default());
        let known = ranges.entry(range.clone()).or_default();
        *known = known.combine(flow, u64::saturating_add);
        if ranges.len() > OPEN_RANGES_MAX {
            coarsen(ranges, OPEN_RANGES_MAX / 2);
        }
        assert!(ranges.len() <= OPEN_RANGES_MAX, "the traffic of a round is bounded");
    }
}

/// So many of `count` equal parts of an amount.
fn part(amount: u64, parts: u64, count: u64) -> u64 {
    assert!(parts <= count, "more than there is");
    (u128::from(amount) * u128::from(parts) / u128::from(count)) as u64
}

/// Adds up ranges that lie beside each other, until there are `count` at most.
fn coarsen(ranges: &mut Ranges, count: usize) {
    let all: Vec<_> = std::mem::take(ranges).into_iter().collect();
    for group in all.chunks(all.len().div_ceil(count).max(1)) {
        let ends = group.iter().map(|((_, end), _)| end);
        let end = ends.max_by_key(|end| (end.is_empty(), *end)).expect("a group has a range");
        let known = ranges.entry((group[0].0.0.clone(), end.clone())).or_default();
        for (_, flow) in group {
            *known = known.combine(*flow, u64::saturating_add);
        }
    }
}

/// Where bands of about as many regions each begin. Of many regions only some are looked at.
fn borders(regions: &RegionMap) -> Vec<Bytes> {
    let start = |region: &Arc<RegionInfo>| region.meta.start_key.clone();
    let mut starts: Vec<Bytes> = if regions.len() <= LOOKS_MAX {
        regions.iter().map(start).collect()
    } else {
        let last = regions.last_id().0;
        let from = |look| Bound::Included(RegionId(part(last, look, LOOKS_MAX as u64)));
        let next = |look| regions.ids((from(look), Bound::Unbounded)).next();
        let looked_at = (0..LOOKS_MAX as u64).filter_map(|look| regions.get(next(look)?));
        looked_at.map(start).collect()
    };
    starts.sort_unstable();
    starts.dedup();
    let each = starts.len().div_ceil(BANDS_MAX).max(1);
    starts.into_iter().step_by(each).collect()
}

impl HeatMap {
    /// How long a round is.
    pub const ROUND: Duration = ROUND;

    /// The beginning of the round in which `now` lies.
    pub fn round_of(now: Instant) -> Instant {
        Instant(now.0 / ROUND_NS * ROUND_NS)
    }

    /// The rounds in which something was done, the earliest first.
    pub fn rounds(&self) -> Vec<HeatRound> {
        let round = |(number, ranges): (&u64, &Arc<Ranges>)| HeatRound {
            began: Instant(number * ROUND_NS),
            bands: self.bands(ranges),
        };
        self.rounds.iter().map(round).collect()
    }

    /// Where a range lies in several bands, each gets as much.
    pub(crate) fn bands(&self, ranges: &Ranges) -> Vec<Flow> {
        let mut bands = vec![Flow::default(); self.borders.len()];
        let band_of = |is_before: &dyn Fn(&Bytes) -> bool| {
            self.borders.partition_point(is_before).saturating_sub(1)
        };
        for ((start, end), flow) in ranges.iter().filter(|_| !self.borders.is_empty()) {
            let first = band_of(&|border| border <= start);
            let last = band_of(&|border| end.is_empty() || border < end).max(first);
            let count = (last - first + 1) as u64;
            for (at, band) in (0..count).zip(&mut bands[first..=last]) {
                let share = |all| part(all, at + 1, count) - part(all, at, count);
                *band = band.combine(*flow, |sum, all| sum.saturating_add(share(all)));
            }
        }
        bands
    }
}

#[cfg(test)]
mod tests {
    use proto::metapb;

    use super::*;

    fn region(id: u64, start: String, end: String, written_keys: u64) -> RegionInfo {
        let region_epoch = Some(metapb::RegionEpoch { conf_ver: 1, version: 1 });
        let start_key = start.into();
        let end_key = end.into();
        let meta = metapb::Region { id, start_key, end_key, region_epoch, ..Default::default() };
        let flow = Flow { written_keys, ..Flow::default() };
        RegionInfo { flow, ..RegionInfo::new(meta).expect("a region") }
    }

    fn written(round: &HeatRound) -> Vec<u64> {
        round.bands.iter().map(|flow| flow.written_keys).collect()
    }

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn traffic_lies_where_and_when_it_was() {
        let mut traffic = Traffic::default();
        traffic.add(&region(1, String::new(), String::new(), 90), at(60));
        traffic.add(&region(1, String::new(), "k".into(), 100), at(135));
        traffic.add(&region(2, "k".into(), String::new(), 0), at(136));
        let borders = vec![Bytes::new(), "b".into(), "k".into()];
        let map = HeatMap { borders, rounds: traffic.rounds.clone() };
        let rounds = map.rounds();
        // All in the minute before the first report; the second tells of 45 s of the one after it.
        assert_eq!(rounds.iter().map(|r| r.began).collect::<Vec<_>>(), [at(0), at(60), at(120)]);
        assert_eq!(written(&rounds[0]), [30, 30, 30]);
        assert_eq!(written(&rounds[1]), [37, 38, 0]);
        assert_eq!(written(&rounds[2]), [12, 13, 0]);
    }

    #[test]
    fn nothing_is_lost_and_nothing_grows_when_there_are_many_regions() {
        let mut traffic = Traffic::default();
        let mut regions = RegionMap::default();
        let key = |number: u64| if number == 0 { String::new() } else { format!("{number:06}") };
        for number in 0..10_000 {
            let region = region(number * 4 + 2, key(number), key((number + 1) % 10_000), 60);
            traffic.add(&region, at(90));
            regions.put(region);
        }
        let map = HeatMap { borders: borders(&regions), rounds: traffic.rounds.clone() };
        assert!((100..=BANDS_MAX).contains(&map.borders.len()), "{}", map.borders.len());
        let rounds = map.rounds();
        assert_eq!(rounds.len(), 2);
        for round in &rounds {
            let written = written(round);
            assert_eq!(written.iter().sum::<u64>(), 300_000);
            // About as many regions in each band.
            assert!(written.iter().all(|keys| (500..6_000).contains(keys)), "{written:?}");
        }
        for minute in 2..200 {
            traffic.add(&region(2, String::new(), key(1), 60), at(minute * 60 + 30));
        }
        assert_eq!(traffic.rounds.len() as u64, ROUNDS_MAX);
        assert!(map.rounds[&0].len() > CLOSED_RANGES_MAX, "it was open");
    }

    #[test]
    fn idle_regions_leave_no_trace() {
        let mut traffic = Traffic::default();
        traffic.add(&region(1, String::new(), String::new(), 0), at(60));
        assert!(traffic.rounds.is_empty());
        assert!(HeatMap::default().rounds().is_empty());
    }
}
