//! Numbers that stand for many values: how many different ones there are, how often each comes,
//! and how they are spread. Clients compute the same for constants, so every step is given.

use std::collections::BTreeSet;

use crate::error::{Error, Result};
use crate::tipb;

/// MurmurHash3 for 64-bit machines, 128 bits, seed 0.
pub(super) fn hash(data: &[u8]) -> (u64, u64) {
    const C1: u64 = 0x87c3_7b91_1142_53d5;
    const C2: u64 = 0x4cf5_ad43_2745_937f;
    let first = |k: u64| k.wrapping_mul(C1).rotate_left(31).wrapping_mul(C2);
    let second = |k: u64| k.wrapping_mul(C2).rotate_left(33).wrapping_mul(C1);
    let mut h1 = 0u64;
    let mut h2 = 0u64;
    let (blocks, tail) = data.as_chunks::<16>();
    for block in blocks {
        let block = u128::from_le_bytes(*block);
        h1 ^= first(block as u64);
        h1 = h1.rotate_left(27).wrapping_add(h2).wrapping_mul(5).wrapping_add(0x52dc_e729);
        h2 ^= second((block >> 64) as u64);
        h2 = h2.rotate_left(31).wrapping_add(h1).wrapping_mul(5).wrapping_add(0x3849_5ab5);
    }
    let mut last = [0; 16];
    last[..tail.len()].copy_from_slice(tail);
    let last = u128::from_le_bytes(last);
    h1 ^= first(last as u64);
    h2 ^= second((last >> 64) as u64);
    h1 ^= data.len() as u64;
    h2 ^= data.len() as u64;
    h1 = h1.wrapping_add(h2);
    h2 = h2.wrapping_add(h1);
    let h1 = mix(h1);
    let h2 = mix(h2);
    let h1 = h1.wrapping_add(h2);
    (h1, h2.wrapping_add(h1))
}

fn mix(mut k: u64) -> u64 {
    k = (k ^ k >> 33).wrapping_mul(0xff51_afd7_ed55_8ccd);
    k = (k ^ k >> 33).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    k ^ k >> 33
}

/// How many different values there are: a set of hashes that halves when it is full.
#[derive(Clone, Debug, Default)]
pub(super) struct Distinct {
    mask: u64,
    most: usize,
    hashes: BTreeSet<u64>,
}

impl Distinct {
    /// A set of at most so many hashes.
    pub fn new(most: i64) -> Self {
        Self { most: usize::try_from(most).unwrap_or_default(), ..Self::default() }
    }

    pub fn add(&mut self, value: &[u8]) {
        let (hash, _) = hash(value);
        if hash & self.mask != 0 {
            return;
        }
        self.hashes.insert(hash);
        if self.hashes.len() > self.most {
            self.mask = self.mask << 1 | 1;
            let mask = self.mask;
            self.hashes.retain(|hash| hash & mask == 0);
        }
    }

    /// Bytes of the set, about: the nodes of a tree are half full.
    pub fn memory(&self) -> usize {
        self.hashes.len() * 2 * size_of::<u64>()
    }

    pub fn into_message(self) -> tipb::FmSketch {
        tipb::FmSketch { mask: self.mask, hashset: self.hashes.into_iter().collect() }
    }
}

/// How often values come: each counts in one place of every row.
#[derive(Clone, Debug)]
pub(super) struct Counts {
    rows: Vec<Vec<u32>>,
}

impl Counts {
    /// The memory of a sketch; 0 without rows or places. Refuses a sketch above the limit.
    pub fn bytes(depth: i32, width: i32) -> Result<usize> {
        /// TiDB accepts sketches of up to 5 MiB.
        const BYTES_MAX: i128 = 8 << 20;
        if depth <= 0 || width <= 0 {
            return Ok(0);
        }
        let bytes = i128::from(depth) * (i128::from(width) * 4 + size_of::<Vec<u32>>() as i128);
        if bytes > BYTES_MAX {
            let most = BYTES_MAX >> 20;
            let text = format!("a sketch of {depth} by {width} counters, more than {most} MiB");
            return Err(Error::plan(text));
        }
        Ok(bytes as usize)
    }

    /// `None` without rows or places.
    pub fn new(depth: i32, width: i32) -> Result<Option<Self>> {
        let has_places = Self::bytes(depth, width)? > 0;
        Ok(has_places.then(|| Self { rows: vec![vec![0; width as usize]; depth as usize] }))
    }

    fn each(&mut self, value: &[u8], change: impl Fn(u32) -> u32) {
        let (h1, h2) = hash(value);
        for (i, row) in self.rows.iter_mut().enumerate() {
            let place = h1.wrapping_add(h2.wrapping_mul(i as u64)) % row.len() as u64;
            row[place as usize] = change(row[place as usize]);
        }
    }

    pub fn add(&mut self, value: &[u8]) {
        self.each(value, |count| count.saturating_add(1));
    }

    /// Takes a value out that came so often.
    pub fn remove(&mut self, value: &[u8], times: u32) {
        self.each(value, |count| count.saturating_sub(times));
    }

    pub fn into_message(self) -> tipb::CmSketch {
        let rows = self.rows.into_iter().map(|counters| tipb::CmSketchRow { counters }).collect();
        tipb::CmSketch { rows, ..tipb::CmSketch::default() }
    }
}

/// How sorted values are spread: buckets that hold about as many each.
#[derive(Clone, Debug)]
pub(super) struct Spread {
    buckets_max: usize,
    /// Values of a bucket; doubles when there are too many buckets.
    bucket_size: i64,
    /// Buckets know how many different values they hold.
    counts_distinct: bool,
    histogram: tipb::Histogram,
}

impl Spread {
    pub fn new(buckets: i64, counts_distinct: bool) -> Self {
        let buckets_max = usize::try_from(buckets).unwrap_or_default().max(1);
        let histogram = tipb::Histogram::default();
        Self { buckets_max, bucket_size: 1, counts_distinct, histogram }
    }

    /// Adds a value that is not below the one before.
    pub fn add(&mut self, value: &[u8]) {
        let buckets = &mut self.histogram.buckets;
        if let Some(last) = buckets.last_mut()
            && last.upper_bound == value
        {
            last.count += 1;
            last.repeats += 1;
            return;
        }
        self.histogram.ndv += 1;
        let held = |buckets: &[tipb::Bucket]| match buckets {
            [.., before, last] => last.count - before.count,
            [last] => last.count,
            [] => 0,
        };
        if buckets.len() >= self.buckets_max && held(buckets) >= self.bucket_size {
            merge_pairs(buckets);
            self.bucket_size *= 2;
        }
        let distinct = i64::from(self.counts_distinct);
        let value = bytes::Bytes::copy_from_slice(value);
        let is_full = buckets.is_empty() || held(buckets) >= self.bucket_size;
        let count = buckets.last().map_or(0, |last| last.count) + 1;
        if is_full {
            let lower_bound = value.clone();
            let upper_bound = value;
            let bucket =
                tipb::Bucket { count, lower_bound, upper_bound, repeats: 1, ndv: distinct };
            buckets.push(bucket);
            return;
        }
        let last = buckets.last_mut().expect("there is a bucket with room");
        (last.count, last.upper_bound, last.repeats) = (count, value, 1);
        last.ndv += distinct;
    }

    pub fn into_message(self) -> tipb::Histogram {
        self.histogram
    }
}

/// Merges each pair of adjacent buckets. Counts are cumulative, so the merged bucket takes the
/// count of the later bucket.
fn merge_pairs(buckets: &mut Vec<tipb::Bucket>) {
    let merged = buckets.chunks(2).map(|pair| match pair {
        [a, b] => {
            tipb::Bucket { lower_bound: a.lower_bound.clone(), ndv: a.ndv + b.ndv, ..b.clone() }
        }
        other => other[0].clone(),
    });
    *buckets = merged.collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_the_public_one() {
        assert_eq!(hash(b""), (0, 0));
        assert_eq!(hash(b"hello"), (0xcbd8_a7b3_41bd_9b02, 0x5b1e_906a_48ae_1d19));
    }

    #[test]
    fn buckets_merge_when_there_are_too_many() {
        let mut spread = Spread::new(2, true);
        for value in [1u8, 1, 2, 3, 4, 5] {
            spread.add(&[value]);
        }
        let histogram = spread.into_message();
        assert_eq!(histogram.ndv, 5);
        let counts: Vec<_> =
            histogram.buckets.iter().map(|b| (b.count, b.repeats, b.ndv)).collect();
        assert_eq!(counts, [(5, 1, 4), (6, 1, 1)]);
    }
}
