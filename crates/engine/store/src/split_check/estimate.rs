//! Approximate: the engine's samples of a region, which have uncompressed bytes and user keys, and
//! the borders between them.

use base::{KeyRange, Region, border_between, is_border, user_key};
use bytes::Bytes;
use storage::engine::{Cf, Engine, EngineError};
use storage::keys;

use super::rows::Rows;
use super::{Found, Measure, SplitConfig};

/// How the data of a region spread over its keys.
pub(super) struct Estimate {
    /// Distinct user keys in ascending order, each with the total up to and including it.
    totals: Vec<(Bytes, Measure)>,
    old_bytes: u64,
    entry_bytes_max: u64,
}

impl Estimate {
    pub(super) fn of(engine: &dyn Engine, region: &Region) -> Result<Self, EngineError> {
        let (start, end) = keys::data_range(region.id, &region.range);
        let range = KeyRange::new(start, end);
        let (mut samples, mut old_bytes, mut entry_bytes_max) = (Vec::new(), 0, 0);
        for cf in Cf::DATA {
            let sizes = engine.logical_sizes(cf, &range)?;
            old_bytes += sizes.old_bytes;
            samples.extend(sizes.samples.iter().map(|sample| {
                entry_bytes_max = sample.entry_bytes.max(entry_bytes_max);
                let key = keys::origin_key(&sample.key).expect("the range has the prefix");
                (Bytes::copy_from_slice(user_key(key)), sample.bytes, sample.keys)
            }));
        }
        samples.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let (mut bytes, mut keys) = (0, 0.0);
        let total = |same: &[(Bytes, u64, f64)]| {
            bytes += same.iter().map(|sample| sample.1).sum::<u64>();
            keys += same.iter().map(|sample| sample.2).sum::<f64>();
            (same[0].0.clone(), Measure { bytes, keys: f64::round(keys) as u64 })
        };
        let totals = samples.chunk_by(|a, b| a.0 == b.0).map(total).collect();
        Ok(Self { totals, old_bytes, entry_bytes_max })
    }

    pub(super) fn measure(&self) -> Measure {
        self.totals.last().map(|(_, total)| *total).unwrap_or_default()
    }

    /// The region's size, and its cuts by whichever limit asks for more pieces.
    pub(super) fn look(
        &self,
        engine: &dyn Engine,
        region: &Region,
        config: &SplitConfig,
        any_key: bool,
    ) -> Result<Found, EngineError> {
        let measure = self.measure();
        let by_bytes =
            Limit { of: |it| it.bytes, max: config.max_bytes, piece: config.piece_bytes };
        let by_keys = Limit { of: |it| it.keys, max: config.max_keys, piece: config.piece_keys };
        let exceeded = [by_keys, by_bytes].into_iter().filter(|it| (it.of)(&measure) >= it.max);
        let keys = match exceeded.max_by_key(|it| (it.of)(&measure) / it.piece) {
            Some(limit) => self.cut(engine, region, &limit, config.batch, any_key)?,
            None => Vec::new(),
        };
        let is_in_old_files = 2 * self.old_bytes > measure.bytes;
        let entry_bytes_max = self.entry_bytes_max;
        Ok(Found { measure, keys, entry_bytes_max, is_in_old_files, ..Found::default() })
    }

    /// The keys at which pieces begin. A short rest stays with the last piece.
    fn cut(
        &self,
        engine: &dyn Engine,
        region: &Region,
        limit: &Limit,
        batch: usize,
        may_be_raw: bool,
    ) -> Result<Vec<Bytes>, EngineError> {
        let snapshot = engine.snapshot();
        let mut rows = Rows::open(&*snapshot, region, &region.range)?;
        let Some(first) = rows.key_from(&region.range.start)? else { return Ok(Vec::new()) };
        // Each place to cut, with the amount below it.
        let places = |between: fn(&[u8], &[u8]) -> Option<Bytes>| -> Vec<(u64, Bytes)> {
            let place = |pair: &[(Bytes, Measure)]| {
                let key = between(&pair[0].0, &pair[1].0)?;
                (key > first && key > region.range.start).then(|| ((limit.of)(&pair[0].1), key))
            };
            self.totals.windows(2).filter_map(place).collect()
        };
        let borders = places(border_between);
        let raw = places(|_, upper| Some(Bytes::copy_from_slice(upper)));
        let (total, piece) = ((limit.of)(&self.measure()), limit.piece);
        let mut keys: Vec<Bytes> = Vec::new();
        // If there are more pieces than keys may be named, the last one holds the rest.
        for number in 1..(total / piece).clamp(2, batch as u64 + 1) {
            let wanted = if total / piece < 2 { total / 2 } else { number * piece };
            let border = nearest(&borders, wanted);
            let is_raw = may_be_raw && border.is_none_or(|(off, _)| off > piece / 2);
            let Some((_, key)) = (if is_raw { nearest(&raw, wanted) } else { border }) else {
                continue;
            };
            // The region begins with its first key, where that can be a border.
            let Some(next) = rows.key_from(key)? else { break };
            let key = if next >= key && (is_raw || is_border(&next)) { next } else { key.clone() };
            if keys.last().is_none_or(|last| *last < key) {
                keys.push(key);
            }
        }
        Ok(keys)
    }
}

/// The limit of bytes, or that of keys.
struct Limit {
    of: fn(&Measure) -> u64,
    max: u64,
    piece: u64,
}

/// The place with about `wanted` below it, and by how much that is off.
fn nearest(places: &[(u64, Bytes)], wanted: u64) -> Option<(u64, &Bytes)> {
    places.iter().map(|(below, key)| (below.abs_diff(wanted), key)).min()
}
