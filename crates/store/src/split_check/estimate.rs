//! Approximate: sizes as the engine knows them from its files, a few rows to see how large they
//! are, and keys that are found by halving.
//!
//! ```text
//!   range ── bytes in files and memory ──> too many? ── no ──> done; a few hundred rows were read
//!                                             │ yes
//!   for each piece: halve the space of keys between its bounds ── how much lies below? ── again,
//!   until what lies below is what is wanted; of the borders on the way the nearest is taken
//! ```
//!
//! Data in files counts with its compressed size. So a region whose data compress well grows beyond
//! the limit before it is split.

use base::{KeyRange, Region, border_from};
use bytes::Bytes;
use storage::engine::{Cf, Engine, EngineError, IterOptions, Snapshot};
use storage::keys;

use super::rows::{Rows, user_key};
use super::{Found, Measure, SplitConfig};

/// Rows that are read to learn how large rows are, and so how many there may be.
const SAMPLE_ROWS: u64 = 256;

/// Fewer are read if they have so many bytes: else a look at long values would cost as much as to
/// write them.
const SAMPLE_BYTES: u64 = 4 << 20;

/// Halvings on the way to one key. The bytes of a key that two others of the region begin with do
/// not count, so that this many bits tell any two keys apart that are worth it, markers between
/// groups of bytes included.
const HALVINGS_MAX: u32 = 64;

/// One part in so many of a piece is near enough.
const TOLERANCE_PARTS: u64 = 32;

/// Bytes that the region's data take up, about, in all families.
pub fn size(engine: &dyn Engine, region: &Region, range: &KeyRange) -> Result<u64, EngineError> {
    let (start, end) = keys::data_range(region.id, range);
    between(engine, start, end)
}

fn between(engine: &dyn Engine, start: Vec<u8>, end: Vec<u8>) -> Result<u64, EngineError> {
    let range = KeyRange::new(start, end);
    let mut sum = 0;
    for cf in Cf::DATA {
        sum += engine.approximate_size(cf, &range)?;
    }
    Ok(sum)
}

/// Estimates the region.
pub(super) fn look(
    engine: &dyn Engine,
    region: &Region,
    config: &SplitConfig,
    any_key: bool,
) -> Result<Found, EngineError> {
    let bytes = size(engine, region, &region.range)?;
    let row_bytes = row_bytes(engine, region)?;
    let keys = row_bytes.map_or(0, |row| bytes / row.max(1));
    let measure = Measure { bytes, keys };
    let too_large = bytes >= config.max_bytes || keys >= config.max_keys;
    let Some(row) = row_bytes.filter(|_| too_large) else {
        return Ok(Found { measure, ..Found::default() });
    };
    let piece = match bytes >= config.max_bytes {
        true => config.piece_bytes,
        false => config.piece_keys.saturating_mul(row),
    };
    let keys = cut(engine, region, bytes, piece.max(1), config, any_key)?;
    Ok(Found { measure, keys, ..Found::default() })
}

/// Bytes of a row, from the first few hundred; `None` if there is none.
fn row_bytes(engine: &dyn Engine, region: &Region) -> Result<Option<u64>, EngineError> {
    let snapshot = engine.snapshot();
    let mut rows = Rows::open(&*snapshot, region, &region.range)?;
    let mut count = 0;
    let mut bytes = 0;
    let mut last = Vec::new();
    rows.each(|key, size| {
        if count == 0 || last != key {
            count += 1;
            last.clear();
            last.extend_from_slice(key);
        }
        bytes += size;
        count <= SAMPLE_ROWS && bytes < SAMPLE_BYTES
    })?;
    Ok((count > 0).then(|| bytes / count))
}

/// The keys at which pieces of about `piece` bytes begin, if all is `total`. A short rest stays
/// with the last piece.
fn cut(
    engine: &dyn Engine,
    region: &Region,
    total: u64,
    piece: u64,
    config: &SplitConfig,
    may_be_raw: bool,
) -> Result<Vec<Bytes>, EngineError> {
    let pieces = (total / piece).clamp(2, config.batch as u64 + 1);
    // From where the first search finds no border near, any key will do: what follows is alike.
    let mut any_key = false;
    let mut keys: Vec<Bytes> = Vec::new();
    for number in 1..pieces {
        // If there are more pieces than keys may be named, the last one holds the rest.
        let below = if total / piece < 2 { total / 2 } else { number * piece };
        let tolerance = piece / TOLERANCE_PARTS;
        let mut found = None;
        if !any_key {
            found = find(engine, region, below, tolerance, border_from)?;
            any_key = may_be_raw && found.as_ref().is_none_or(|(off, _)| *off > piece / 2);
        }
        if any_key {
            found = find(engine, region, below, tolerance, Bytes::copy_from_slice)?;
        }
        let Some((_, key)) = found else { continue };
        if keys.last().is_none_or(|last| *last < key) {
            keys.push(key);
        }
    }
    Ok(keys)
}

/// The border with about `wanted` bytes below it, and how many bytes that is off; none if there can
/// be none with data on both sides of it. `border_at` makes a border from a key.
fn find(
    engine: &dyn Engine,
    region: &Region,
    wanted: u64,
    tolerance: u64,
    border_at: fn(&[u8]) -> Bytes,
) -> Result<Option<(u64, Bytes)>, EngineError> {
    let snapshot = engine.snapshot();
    let mut rows = Rows::open(&*snapshot, region, &region.range)?;
    let (start, _) = keys::data_range(region.id, &region.range);
    let Some((mut low, mut high)) = bounds(&*snapshot, region)? else { return Ok(None) };
    let origin = |key: &[u8]| keys::origin_key(key).expect("the range has the prefix").to_vec();
    let first = user_key(&origin(&low)).to_vec();
    let last = user_key(&origin(&high)).to_vec();
    let mut nearest: Option<(u64, Bytes)> = None;
    for _ in 0..HALVINGS_MAX {
        let middle = middle(&low, &high);
        if middle <= low {
            break;
        }
        let border = border_at(&origin(&middle));
        if border[..] > last[..] {
            high = middle;
            continue;
        }
        let at = keys::data_key(&border);
        let below = between(engine, start.clone(), at.clone())?;
        let off = below.abs_diff(wanted);
        if border[..] > first[..] && nearest.as_ref().is_none_or(|(least, _)| off < *least) {
            nearest = Some((off, border));
        }
        if off <= tolerance {
            break;
        }
        match below < wanted {
            true => low = at,
            false => high = middle,
        }
    }
    let Some((off, border)) = nearest else { return Ok(None) };
    rows.seek(&keys::data_key(&border))?;
    let mut next = None;
    rows.each(|key, _| {
        next = Some(Bytes::copy_from_slice(key));
        false
    })?;
    // The region begins with its first key, where that can be a border.
    let first_key = next.filter(|key| border_at(key) == *key);
    Ok(Some((off, first_key.unwrap_or(border))))
}

/// A first and a last key.
type Bounds = (Vec<u8>, Vec<u8>);

/// The first and the last key of the region in the engine.
fn bounds(snapshot: &dyn Snapshot, region: &Region) -> Result<Option<Bounds>, EngineError> {
    let (start, end) = keys::data_range(region.id, &region.range);
    let mut bounds: Option<Bounds> = None;
    for cf in Cf::DATA {
        let options = IterOptions {
            fill_cache: false,
            ..IterOptions::within(KeyRange::new(start.clone(), end.clone()))
        };
        let mut cursor = snapshot.iter(cf, options)?;
        if !cursor.seek_to_first()? {
            continue;
        }
        let first = cursor.key().to_vec();
        cursor.seek_to_last()?;
        let last = cursor.key().to_vec();
        bounds = Some(match bounds {
            None => (first, last),
            Some((low, high)) => (low.min(first), high.max(last)),
        });
    }
    Ok(bounds)
}

/// A key about half-way between two, taken as fractions; at most eight bytes longer than what they
/// have in common.
fn middle(low: &[u8], high: &[u8]) -> Vec<u8> {
    let same = low.iter().zip(high).take_while(|(a, b)| a == b).count();
    let number = |key: &[u8]| {
        let mut bytes = [0; 8];
        let rest = &key[same.min(key.len())..];
        let len = rest.len().min(bytes.len());
        bytes[..len].copy_from_slice(&rest[..len]);
        u64::from_be_bytes(bytes)
    };
    let a = number(low);
    let b = number(high);
    let half = a + b.saturating_sub(a) / 2;
    let mut key = low[..same].to_vec();
    key.extend_from_slice(&half.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_half_way_lies_between() {
        assert_eq!(&middle(b"a", b"c")[..1], b"b");
        assert_eq!(&middle(b"key-1000", b"key-3000")[..5], b"key-2");
        let half = middle(b"", b"\xff");
        assert!(half.as_slice() > &b"\x70"[..] && half.as_slice() < &b"\x80"[..]);
        let low = b"aaaaaaaaaaaa".to_vec();
        let high = b"aaaaaaaaaaab".to_vec();
        let half = middle(&low, &high);
        assert!(half > low && half < high);
    }
}
