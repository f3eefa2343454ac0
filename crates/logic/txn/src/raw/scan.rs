//! Scans: pairs in key order, forwards or backwards.
//!
//! ```text
//!   forward   start ├──────────►┤ end      first key `start`, up to but without `end`
//!   reverse     end ├◄──────────┤ start    first the key before `start`, down to and with `end`
//! ```
//!
//! The near bound is `start` in both cases: it must lie in the region or be the region's end. The
//! far bound is `end`; it may lie anywhere and is cut to the region. Empty means unbounded on
//! either side: a reverse scan from the empty `start` begins at the end of the region asked.

use base::{KeyRange, RawRow};
use bytes::Bytes;
use proto::PairWriter;
use storage::engine::{Cf, IterOptions};
use storage::keys;

use super::{Damaged, RawError, View};
use crate::mvcc::Owners;
use crate::{ApiVersion, RequestError};

/// How many keys a scan looks at before it asks again whether to go on. A value counts as one more
/// for each KiB.
const KEYS_PER_QUESTION: usize = 256;

/// The parameters of a raw scan.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The family.
    pub cf: Cf,
    /// Where to begin, user form: the first key, or in reverse the first key above.
    pub start: Bytes,
    /// Where to end, user form: the first key above, or in reverse the last key.
    pub end: Bytes,
    /// The most pairs to return; 0 gives none. Expired pairs do not count.
    pub limit: usize,
    /// Leave values out.
    pub key_only: bool,
    /// From high to low keys.
    pub reverse: bool,
}

/// How a read walks over a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// From low to high keys.
    Forward,
    /// From high to low keys.
    Reverse,
    /// Forward, leaving nothing in the cache: a backup or a checksum reads each row once, and would
    /// push out the blocks that clients need.
    Uncached,
}

impl View<'_> {
    /// The pairs of one range.
    pub fn scan(&self, scan: &Scan) -> Result<PairWriter, RawError> {
        let mut pairs = PairWriter::default();
        self.scan_behind(scan, &mut pairs)?;
        Ok(pairs)
    }

    /// Adds the pairs of one range behind others.
    fn scan_behind(&self, scan: &Scan, pairs: &mut PairWriter) -> Result<(), RawError> {
        let bounds = self.scan_bounds(&scan.start, &scan.end, scan.reverse)?;
        if scan.limit == 0 || bounds.is_empty() {
            return Ok(());
        }
        let enough = pairs.len() + scan.limit;
        let mut room = Ok(());
        let pass = if scan.reverse { Pass::Reverse } else { Pass::Forward };
        self.for_each_row(scan.cf, &bounds, pass, |key, value, _| {
            pairs.push(key, if scan.key_only { b"" } else { value });
            pairs.expect(enough);
            room = (self.room)(pairs.byte_size());
            room.is_ok() && pairs.len() < enough
        })?;
        Ok(room?)
    }

    /// The pairs of several scans, one after the other, each with its own limit. As in TiKV one
    /// without an end ends where the next one begins, the last one excepted, and all are refused if
    /// one has its bounds in the wrong order.
    pub fn batch_scan(&self, mut scans: Vec<Scan>) -> Result<PairWriter, RawError> {
        for at in 0..scans.len() {
            let next = scans.get(at + 1).map(|next| next.start.clone());
            let Scan { start, end, reverse, .. } = &mut scans[at];
            let (lower, upper) = if *reverse { (&*end, &*start) } else { (&*start, &*end) };
            self.api.check_raw_range(lower, upper)?;
            if end.is_empty() {
                *end = next.unwrap_or_default();
            }
            // A range that a client has cut at the border of a region may have nothing left.
            let is_in_order = if *reverse { *end <= *start } else { *start <= *end };
            if !end.is_empty() && !is_in_order {
                return Err(RequestError::RangeOrder { number: at + 1 }.into());
            }
        }
        let mut pairs = PairWriter::default();
        for scan in &scans {
            self.scan_behind(scan, &mut pairs)?;
        }
        Ok(pairs)
    }

    /// The keys of this region, in region form, that a scan from `start` to `end` covers.
    pub(super) fn scan_bounds(
        &self,
        start: &Bytes,
        end: &Bytes,
        reverse: bool,
    ) -> Result<KeyRange, RawError> {
        let (lower, upper) = if reverse { (end, start) } else { (start, end) };
        self.api.check_raw_range(lower, upper)?;
        let near = self.api.region_bound(start);
        let far = self.api.region_bound(end);
        let range = &self.region.range;
        // A client that found the region by the lower bound may mean its end by none.
        let from_the_top = reverse && near.is_empty();
        if !from_the_top && !range.contains_or_ends_at(&near) {
            return Err(RawError::KeyNotInRegion { key: near });
        }
        let asked = if reverse { KeyRange::new(far, near) } else { KeyRange::new(near, far) };
        Ok(range.intersect(&asked))
    }

    /// Encodes the stored pairs of a range as backup rows, from the start of the range until the
    /// rows take `bytes_max` bytes or a little more. Also returns whether the range has more rows.
    pub fn rows(
        &self,
        start: &Bytes,
        end: &Bytes,
        bytes_max: usize,
    ) -> Result<(Vec<u8>, bool), RawError> {
        let bounds = self.scan_bounds(start, end, false)?;
        let mut rows = Vec::with_capacity(bytes_max + bytes_max / 16);
        let mut has_more = false;
        if !bounds.is_empty() {
            self.for_each_row(Cf::Default, &bounds, Pass::Uncached, |key, value, expiry_s| {
                has_more = rows.len() >= bytes_max && !rows.is_empty();
                if !has_more {
                    RawRow::encode(key, value, expiry_s, &mut rows);
                }
                !has_more
            })?;
        }
        Ok((rows, has_more))
    }

    /// Shows `visit` the user key, the user value and the expiry time of each pair in `bounds`
    /// (region form) that is not expired, until `visit` returns false.
    pub fn for_each_row(
        &self,
        cf: Cf,
        bounds: &KeyRange,
        pass: Pass,
        mut visit: impl FnMut(&[u8], &[u8], u64) -> bool,
    ) -> Result<(), RawError> {
        let is_shared = self.api == ApiVersion::V1 && cf == Cf::Default;
        let mut owners = Owners::new(self.snapshot);
        self.try_each_entry(cf, bounds, pass, |region_key, stored| {
            if is_shared && owners.is_of_transaction(cf, region_key, stored)? {
                return Ok(true);
            }
            let damaged = || RawError::Damaged { key: Bytes::copy_from_slice(region_key) };
            let value = self.api.live_raw_slice(stored, self.now_s);
            let Some((value, expiry_s)) = value.map_err(|Damaged| damaged())? else {
                return Ok(true);
            };
            Ok(visit(&self.api.user_key(region_key).ok_or_else(damaged)?, value, expiry_s))
        })
    }

    /// The same for all entries as they are stored, with keys in region form.
    pub fn try_each_entry(
        &self,
        cf: Cf,
        bounds: &KeyRange,
        pass: Pass,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, RawError>,
    ) -> Result<(), RawError> {
        let (first, end) = keys::data_range(self.region.id, bounds);
        let reverse = pass == Pass::Reverse;
        let options = match pass {
            Pass::Uncached => IterOptions::sweep(KeyRange::new(first, end)),
            Pass::Forward | Pass::Reverse => IterOptions::within(KeyRange::new(first, end)),
        };
        let mut cursor = self.snapshot.iter(cf, options)?;
        let mut valid = if reverse { cursor.seek_to_last()? } else { cursor.seek_to_first()? };
        let mut seen = KEYS_PER_QUESTION;
        while valid {
            let region_key = keys::origin_key(cursor.key()).expect("the bounds have the prefix");
            let stored = cursor.value();
            if seen >= KEYS_PER_QUESTION {
                assert!(bounds.contains(region_key), "the cursor left its bounds");
                if (self.interrupted)() {
                    return Err(RawError::Interrupted);
                }
                seen = 0;
            }
            seen += 1 + stored.len() / 1024;
            if !visit(region_key, stored)? {
                return Ok(());
            }
            valid = if reverse { cursor.prev()? } else { cursor.next()? };
        }
        Ok(())
    }
}
