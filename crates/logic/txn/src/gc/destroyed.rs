//! The ranges that UnsafeDestroyRange has emptied on a store, and their part in comparing replicas.
//!
//! The call reaches each store at another point of a region's log, and may miss a store. So
//! replicas may differ in such a range for ever. The leader's horizon lists its recent ranges, and
//! all replicas leave those out. A range that the horizon does not list is compared, but a
//! difference there is no proof of damage ([`Doubt`]).

use std::collections::VecDeque;

use base::KeyRange;
use bytes::{Buf, Bytes};
use storage::engine::{Doubt, Removed};

/// So many of the newest ranges are left out of comparisons, if their keys have at most so many
/// bytes: an entry of the log carries them.
const RECENT_MAX: usize = 1_024;
const RECENT_BYTES_MAX: usize = 256 << 10;

/// Older ranges are remembered one by one up to this number, then as the span of all.
const OLDER_MAX: usize = 64;

/// A horizon with ranges begins with this word, where safe points begin with a timestamp.
const MARK: u64 = u64::MAX;

/// Safe points have 8 bytes and 12 for each keyspace. A horizon with ranges has an odd length, so
/// that a store of an earlier release cannot read it, and skips the comparison.
const PADDING: u8 = 0;

/// The destroyed ranges of a store, engine form.
#[derive(Debug, Default)]
pub(super) struct Destroyed {
    /// Oldest first.
    recent: VecDeque<KeyRange>,
    older: Vec<KeyRange>,
}

/// The parts of a horizon.
pub(super) struct Horizon<'a> {
    pub(super) points: &'a [u8],
    left_out: Vec<KeyRange>,
    has_older: bool,
}

impl Destroyed {
    /// From the two [rows](Self::rows). With a damaged row any difference is in doubt.
    pub(super) fn recall(recent: &[u8], older: &[u8]) -> Self {
        match (decode_ranges(recent), decode_ranges(older)) {
            (Some(recent), Some(older)) => Self { recent: recent.into(), older },
            _ => Self { recent: VecDeque::new(), older: vec![KeyRange::all()] },
        }
    }

    /// The recent and the older ranges, for the next start.
    pub(super) fn rows(&self) -> [Vec<u8>; 2] {
        [encode_ranges(&self.recent), encode_ranges(&self.older)]
    }

    pub(super) fn add(&mut self, range: &KeyRange) {
        if self.recent.iter().any(|known| known.covers(range)) {
            return;
        }
        self.recent.retain(|known| !range.covers(known));
        self.recent.push_back(range.clone());
        let bytes = |range: &KeyRange| range.start.len() + range.end.len();
        while self.recent.len() > RECENT_MAX
            || self.recent.iter().map(bytes).sum::<usize>() > RECENT_BYTES_MAX
        {
            self.older.extend(self.recent.pop_front());
        }
        if self.older.len() > OLDER_MAX {
            let start = self.older.iter().map(|range| &range.start).min().expect("there are many");
            let ends = self.older.iter().map(|range| &range.end);
            let end = ends.max_by_key(|end| (end.is_empty(), *end)).expect("there are many");
            self.older = vec![KeyRange::new(start.clone(), end.clone())];
        }
        assert!(self.recent.len() + self.older.len() > 0, "the range is remembered");
    }

    pub(super) fn has_recent(&self, range: &KeyRange) -> bool {
        self.recent.iter().any(|gone| gone.overlaps(range))
    }

    /// The horizon of a leader with the encoded safe points `points`, for a region's `range`.
    pub(super) fn horizon(&self, points: Bytes, range: &KeyRange) -> Bytes {
        let left_out = encode_ranges(self.recent.iter().filter(|gone| gone.overlaps(range)));
        let has_older = self.older.iter().any(|gone| gone.overlaps(range));
        if left_out.is_empty() && !has_older {
            return points;
        }
        let mut horizon = MARK.to_be_bytes().to_vec();
        horizon.push(has_older.into());
        put_part(&mut horizon, &points);
        put_part(&mut horizon, &left_out);
        if horizon.len().is_multiple_of(2) {
            horizon.push(PADDING);
        }
        horizon.into()
    }

    /// The part of this store's replica of `range` in a comparison up to `horizon`.
    pub(super) fn removed(&self, horizon: Horizon<'_>, range: &KeyRange) -> Removed {
        let Horizon { left_out, has_older, .. } = horizon;
        let mut own = self.recent.iter().chain(&self.older).filter(|gone| gone.overlaps(range));
        let doubt = if has_older {
            Doubt::Shared
        } else if own.any(|gone| !left_out.iter().any(|listed| listed.covers(gone))) {
            Doubt::Own
        } else {
            Doubt::None
        };
        Removed { left_out, doubt }
    }
}

impl<'a> Horizon<'a> {
    pub(super) fn decode(encoded: &'a [u8]) -> Option<Self> {
        let Some(mut rest) = encoded.strip_prefix(&MARK.to_be_bytes()) else {
            return Some(Self { points: encoded, left_out: Vec::new(), has_older: false });
        };
        let has_older = rest.try_get_u8().ok()? != 0;
        let points = take_part(&mut rest)?;
        Some(Self { points, left_out: decode_ranges(take_part(&mut rest)?)?, has_older })
    }
}

fn put_part(out: &mut Vec<u8>, part: &[u8]) {
    out.extend_from_slice(&(part.len() as u64).to_be_bytes());
    out.extend_from_slice(part);
}

fn take_part<'a>(encoded: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(encoded.try_get_u64().ok()?).ok()?;
    encoded.split_off(..len)
}

fn encode_ranges<'a>(ranges: impl IntoIterator<Item = &'a KeyRange>) -> Vec<u8> {
    let mut out = Vec::new();
    for range in ranges {
        put_part(&mut out, &range.start);
        put_part(&mut out, &range.end);
    }
    out
}

fn decode_ranges(mut encoded: &[u8]) -> Option<Vec<KeyRange>> {
    let mut ranges = Vec::new();
    while !encoded.is_empty() {
        let (start, end) = (take_part(&mut encoded)?, take_part(&mut encoded)?);
        ranges.push(KeyRange::new(start.to_vec(), end.to_vec()));
    }
    Some(ranges)
}
