//! Statistics of an index, from its keys alone.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::sketches::{Counts, Distinct, Spread};
use crate::error::{Error, Result};
use crate::executors::Run;
use crate::rows::{split_key, take_datum};
use crate::source::Pair;
use crate::tipb;

/// From this version on, frequent values are kept by themselves.
const WITH_FREQUENT: i32 = 2;

/// Statistics collected from sorted values.
pub(super) struct IndexStatistics {
    spread: Spread,
    counts: Option<Counts>,
    distinct: Distinct,
    frequent: Option<Frequent>,
    columns: usize,
}

impl IndexStatistics {
    pub fn new(plan: &tipb::AnalyzeIndexReq) -> Result<Self> {
        let has_frequent = plan.version >= WITH_FREQUENT;
        Ok(Self {
            spread: Spread::new(plan.bucket_size, has_frequent),
            counts: Counts::new(plan.cmsketch_depth, plan.cmsketch_width)?,
            distinct: Distinct::new(plan.sketch_size),
            frequent: has_frequent.then(|| Frequent::new(plan.top_n_size)),
            columns: usize::try_from(plan.num_columns).unwrap_or_default(),
        })
    }

    /// Adds the first datums of a key.
    pub fn add(&mut self, mut datums: &[u8]) -> Result<()> {
        let mut value = Vec::new();
        for _ in 0..self.columns {
            value.extend_from_slice(take_datum(&mut datums)?);
            if let Some(counts) = &mut self.counts {
                counts.add(&value);
            }
        }
        self.distinct.add(&value);
        self.spread.add(&value);
        if let Some(frequent) = &mut self.frequent {
            frequent.add(value);
        }
        Ok(())
    }

    pub fn into_message(self) -> tipb::AnalyzeIndexResp {
        let mut counts = self.counts;
        let mut top_n = Vec::new();
        if let (Some(counts), Some(frequent)) = (&mut counts, self.frequent) {
            for (count, value) in frequent.finish() {
                counts.remove(&value, count);
                top_n.push(tipb::CmSketchTopN { data: value.into(), count: count.into() });
            }
        }
        let fm_sketch = Some(self.distinct.into_message());
        tipb::AnalyzeIndexResp {
            hist: Some(self.spread.into_message()),
            cms: counts.map(|counts| tipb::CmSketch { top_n, ..counts.into_message() }),
            collector: Some(tipb::SampleCollector { fm_sketch, ..Default::default() }),
        }
    }
}

/// Gathers statistics of keys that have `mark` behind the table's id.
pub(super) fn collect(
    plan: &tipb::AnalyzeIndexReq,
    mark: &[u8; 2],
    run: &mut Run<'_>,
) -> Result<tipb::AnalyzeIndexResp> {
    let mut statistics = IndexStatistics::new(plan)?;
    let mut take = |pair: Pair<'_>| {
        let rest = split_key(pair.key, mark).map(|(_, rest)| rest);
        // An index has an id there.
        let datums = rest.and_then(|rest| rest.get(if mark == b"_i" { 8 } else { 0 }..));
        let datums = datums.ok_or_else(|| Error::corrupt("a key that is no index entry"));
        datums.and_then(|datums| statistics.add(datums)).map_err(|error| error.at_key(pair.key))
    };
    while run.scanner.read(usize::MAX, &mut take)? {}
    Ok(statistics.into_message())
}

/// The values that come most often. Equal ones are neighbours.
struct Frequent {
    most: usize,
    best: BinaryHeap<Reverse<(u32, Vec<u8>)>>,
    current: (u32, Vec<u8>),
}

impl Frequent {
    fn new(most: i32) -> Self {
        let most = usize::try_from(most).unwrap_or_default();
        Self { most, best: BinaryHeap::new(), current: (0, Vec::new()) }
    }

    fn add(&mut self, value: Vec<u8>) {
        if self.current.1 != value {
            self.close();
            self.current.1 = value;
        }
        self.current.0 += 1;
    }

    fn close(&mut self) {
        let current = std::mem::take(&mut self.current);
        if current.0 > 0 {
            self.best.push(Reverse(current));
        }
        if self.best.len() > self.most {
            self.best.pop();
        }
    }

    fn finish(mut self) -> impl Iterator<Item = (u32, Vec<u8>)> {
        self.close();
        self.best.into_sorted_vec().into_iter().map(|Reverse(value)| value)
    }
}
