//! Rows in key order, in one piece of memory, and their sums. A key that was deleted since the
//! backup before is a row that expired in 1970.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::AddAssign;

use base::{DELETED_S, KeyRange, RawRow};
use bytes::{Buf, Bytes};
use proto::pontoonpb;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Bytes of a row beside its key and value.
pub const ROW_HEAD: usize = 16;

/// A key and its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row<'a> {
    /// In API V2 with its mode and keyspace.
    pub key: &'a [u8],
    /// Without an expiry time or flags.
    pub value: &'a [u8],
    /// Seconds since 1970; 0 is never.
    pub expiry_s: u64,
}

impl<'a> Row<'a> {
    /// The row that marks a key as deleted since the earlier backup.
    pub fn deleted(key: &'a [u8]) -> Self {
        Self { key, value: &[], expiry_s: DELETED_S }
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.expiry_s == DELETED_S
    }

    /// Whether the row is still there after this second.
    pub fn outlasts(&self, horizon_s: u64) -> bool {
        self.expiry_s == 0 || self.expiry_s > horizon_s.max(DELETED_S)
    }

    /// Adds the row to a page.
    pub fn append_to(&self, bytes: &mut Vec<u8>) {
        RawRow::encode(self.key, self.value, self.expiry_s, bytes);
    }

    /// Takes the first row from `bytes`.
    pub fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        let key = bytes.try_get_u32_le().ok()? as usize;
        let value = bytes.try_get_u32_le().ok()? as usize;
        let expiry_s = bytes.try_get_u64_le().ok()?;
        Some(Self { key: bytes.split_off(..key)?, value: bytes.split_off(..value)?, expiry_s })
    }
}

/// Whole rows with ascending keys, as [`RawRow`] encodes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rows(Bytes);

impl Rows {
    /// Rows that this program has appended in key order.
    pub fn appended(bytes: impl Into<Bytes>) -> Self {
        Self(bytes.into())
    }

    /// `None` if the bytes are not whole rows in key order.
    pub fn checked(bytes: Bytes) -> Option<Self> {
        let mut rest = &bytes[..];
        let mut last = None;
        while !rest.is_empty() {
            let key = Some(Row::take(&mut rest)?.key);
            if key <= last {
                return None;
            }
            last = key;
        }
        Some(Self(bytes))
    }

    /// The encoded rows.
    pub fn bytes(&self) -> &Bytes {
        &self.0
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.0
    }

    /// The rows in key order, without a copy.
    pub fn iter(&self) -> impl Iterator<Item = Row<'_>> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || Row::take(&mut rest))
    }

    pub(crate) fn first_key(&self) -> Option<Bytes> {
        self.iter().next().map(|row| Bytes::copy_from_slice(row.key))
    }

    /// The rows behind `front`, with which these rows begin.
    pub(crate) fn after(&self, front: &Self) -> Self {
        Self(self.0.slice(front.0.len()..))
    }

    /// The offset of the first row for which `is_it`, given the row and its offset, is true.
    fn find(&self, is_it: impl Fn(&Row<'_>, usize) -> bool) -> usize {
        let mut rest = &self.0[..];
        loop {
            let offset = self.0.len() - rest.len();
            if Row::take(&mut rest).is_none_or(|row| is_it(&row, offset)) {
                return offset;
            }
        }
    }

    /// The rows with keys in `range`, without a copy.
    pub fn within(&self, range: &KeyRange) -> Self {
        let rest = Self(self.0.slice(self.find(|row, _| row.key >= &range.start[..])..));
        if range.end.is_empty() {
            return rest;
        }
        Self(rest.0.slice(..rest.find(|row, _| row.key >= &range.end[..])))
    }

    /// Drops the rows that begin behind `bytes_max`. Returns the first key that was dropped.
    pub(crate) fn truncate(&mut self, bytes_max: usize) -> Option<Bytes> {
        if self.0.len() <= bytes_max {
            return None;
        }
        let dropped = Self(self.0.split_off(self.find(|_, offset| offset > bytes_max)));
        dropped.first_key()
    }

    /// Takes the first rows that fit into `bytes_max`, and at least one.
    pub fn take_front(&mut self, bytes_max: usize) -> Self {
        let is_beyond = |row: &Row<'_>, offset| {
            offset > 0 && offset + row.key.len() + row.value.len() > bytes_max
        };
        Self(self.0.split_to(self.find(is_beyond)))
    }

    /// The rows of both; a row of `newer` takes the place of the row with its key.
    pub fn under(self, newer: Self) -> Self {
        if self.0.is_empty() || newer.0.is_empty() {
            return if newer.0.is_empty() { self } else { newer };
        }
        let mut merged = Vec::with_capacity(self.0.len() + newer.0.len());
        for (old, new) in side_by_side(&self, &newer) {
            new.or(old).into_iter().for_each(|row| row.append_to(&mut merged));
        }
        Self::appended(merged)
    }

    /// The rows that turn these rows into `found`.
    pub(crate) fn changes_to(&self, found: &Self) -> Self {
        let mut changes = Vec::new();
        for (known, found) in side_by_side(self, found) {
            match (known.filter(|row| !row.is_deleted()), found) {
                (known, Some(found)) if known != Some(found) => found.append_to(&mut changes),
                (Some(known), None) => Row::deleted(known.key).append_to(&mut changes),
                _ => {}
            }
        }
        Self::appended(changes)
    }

    /// The rows with `prefix` before each key.
    pub(crate) fn behind(self, prefix: &[u8]) -> Self {
        let mut moved = Vec::with_capacity(self.0.len() + self.0.len() / 4);
        let mut key = prefix.to_vec();
        for row in self.iter() {
            key.truncate(prefix.len());
            key.extend_from_slice(row.key);
            Row { key: &key, ..row }.append_to(&mut moved);
        }
        Self::appended(moved)
    }

    pub(crate) fn tally(&self, horizon_s: u64) -> Tally {
        let mut tally = Tally::default();
        self.iter().filter(|row| !row.is_deleted()).for_each(|row| _ = tally.add(&row, horizon_s));
        tally
    }
}

/// For each key of either side, in order, the row of the left and the row of the right.
fn side_by_side<'a>(
    left: &'a Rows,
    right: &'a Rows,
) -> impl Iterator<Item = (Option<Row<'a>>, Option<Row<'a>>)> {
    let (mut left, mut right) = (left.iter().peekable(), right.iter().peekable());
    std::iter::from_fn(move || {
        let order = match (left.peek(), right.peek()) {
            (Some(left), Some(right)) => left.key.cmp(right.key),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => return None,
        };
        Some((left.next_if(|_| order.is_le()), right.next_if(|_| order.is_ge())))
    })
}

/// The checksum of a set of rows. Sums add up, so a range has the same sum however it is cut.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sum {
    pub(crate) rows: u64,
    /// Of keys and values.
    pub(crate) bytes: u64,
    /// The XXH3 of each row's key, seeded by the XXH3 of the value xor the expiry; added up.
    xxh3: u64,
}

impl Sum {
    /// The sum of one row: covers its key, value and expiry.
    pub fn of(row: &Row<'_>) -> Self {
        let xxh3 = xxh3_64_with_seed(row.key, xxh3_64(row.value) ^ row.expiry_s);
        Self { rows: 1, bytes: (row.key.len() + row.value.len()) as u64, xxh3 }
    }

    /// A sum that is shown and not compared.
    pub(crate) fn counted(rows: u64, bytes: u64) -> Self {
        Self { rows, bytes, xxh3: 0 }
    }

    pub(crate) fn from_wire(sum: Option<pontoonpb::Sum>) -> Self {
        let pontoonpb::Sum { rows, bytes, hash } = sum.unwrap_or_default();
        Self { rows, bytes, xxh3: hash }
    }

    pub(crate) fn to_wire(self) -> Option<pontoonpb::Sum> {
        Some(pontoonpb::Sum { rows: self.rows, bytes: self.bytes, hash: self.xxh3 })
    }
}

impl AddAssign for Sum {
    fn add_assign(&mut self, other: Self) {
        self.rows = self.rows.wrapping_add(other.rows);
        self.bytes = self.bytes.wrapping_add(other.bytes);
        self.xxh3 = self.xxh3.wrapping_add(other.xxh3);
    }
}

impl std::iter::Sum for Sum {
    fn sum<I: Iterator<Item = Self>>(sums: I) -> Self {
        let mut total = Self::default();
        sums.for_each(|sum| total += sum);
        total
    }
}

/// The sums of a range's rows. Rows that expire up to a horizon are summed apart: two looks at
/// different times agree only on the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub(crate) lasting: Sum,
    pub(crate) fleeting: Sum,
    /// The key of the first row that was added.
    pub first_key: Option<Bytes>,
    /// Filled by a check of files alone.
    pub(crate) keyspaces: BTreeSet<u32>,
}

impl Tally {
    /// Counts a row, by whether it outlasts `horizon_s`, and returns its sum.
    pub fn add(&mut self, row: &Row<'_>, horizon_s: u64) -> Sum {
        let sum = Sum::of(row);
        *(if row.outlasts(horizon_s) { &mut self.lasting } else { &mut self.fleeting }) += sum;
        self.first_key.get_or_insert_with(|| Bytes::copy_from_slice(row.key));
        sum
    }

    /// Counts a row without hashing it, for a tally that is shown and not compared.
    pub fn count(&mut self, row: &Row<'_>) {
        self.lasting += Sum::counted(1, (row.key.len() + row.value.len()) as u64);
        self.first_key.get_or_insert_with(|| Bytes::copy_from_slice(row.key));
    }

    pub(crate) fn whole(&self) -> Sum {
        [self.lasting, self.fleeting].into_iter().sum()
    }

    /// Adds the tally of the next range.
    pub(crate) fn extend(&mut self, next: Self) {
        self.lasting += next.lasting;
        self.fleeting += next.fleeting;
        self.first_key = self.first_key.take().or(next.first_key);
        self.keyspaces.extend(next.keyspaces);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use base::Prng;

    use super::*;

    fn drawn(prng: &mut Prng) -> Rows {
        let mut draw =
            || ([prng.below(12) as u8], (vec![7; prng.below(3) as usize], 9 * prng.below(2)));
        let model: BTreeMap<_, _> = (0..8).map(|_| draw()).collect();
        let mut bytes = Vec::new();
        for (key, (value, expiry_s)) in &model {
            Row { key, value, expiry_s: *expiry_s }.append_to(&mut bytes);
        }
        Rows::checked(bytes.into()).expect("a map is in order")
    }

    #[test]
    fn changes_on_top_of_a_chain_give_the_newest_rows() {
        for seed in 0..300 {
            let mut prng = Prng::new(seed);
            let mut chain = Rows::default();
            for _ in 0..4 {
                let found = drawn(&mut prng);
                chain = chain.clone().under(chain.changes_to(&found));
                assert!(chain.iter().filter(|row| !row.is_deleted()).eq(found.iter()), "{seed}");
                assert_eq!(chain.tally(0), found.tally(0), "{seed}");
                assert_eq!(chain.changes_to(&found), Rows::default(), "{seed}");
            }
        }
    }

    #[test]
    fn a_range_has_one_sum_however_it_is_cut() {
        for seed in 0..100 {
            let rows = drawn(&mut Prng::new(seed));
            let mut head = rows.clone();
            let Some(next) = head.truncate(seed as usize) else { continue };
            let mut tally = head.tally(10);
            tally.extend(rows.within(&KeyRange::new(next, "")).tally(10));
            assert_eq!(tally, rows.tally(10), "{seed}");
        }
    }

    #[test]
    fn every_part_of_a_row_is_in_its_sum() {
        let row = Row { key: b"ab", value: b"c", expiry_s: 0 };
        let others = [
            Row { key: b"a", value: b"bc", ..row },
            Row { value: b"d", ..row },
            Row { key: b"ac", ..row },
            Row { expiry_s: 5, ..row },
        ];
        assert!(others.iter().all(|other| Sum::of(other) != Sum::of(&row)));
    }

    #[test]
    fn rows_that_are_cut_off_or_out_of_order_are_refused() {
        let mut bytes = Vec::new();
        [b"b", b"a"].iter().for_each(|key| Row::deleted(*key).append_to(&mut bytes));
        let bytes = Bytes::from(bytes);
        let is_whole = |length| Rows::checked(bytes.slice(..length)).is_some();
        assert_eq!((0..=bytes.len()).filter(|at| is_whole(*at)).collect::<Vec<_>>(), [0, 17]);
    }
}
