//! The keys and ranges that a serializable transaction has read.

use std::collections::BTreeSet;

use base::KeyRange;
use base::rule::{Rule, keep};
use bytes::Bytes;

use crate::keys::Keys;
use crate::pages::successor;

/// Holds the user's keys.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadSet {
    keys: BTreeSet<Bytes>,
    ranges: BTreeSet<KeyRange>,
}

impl ReadSet {
    pub(super) fn add_key(&mut self, key: &[u8]) {
        self.keys.insert(Bytes::copy_from_slice(key));
    }

    pub(super) fn add_range(&mut self, start: &[u8], end: &[u8]) {
        let range = KeyRange::new(start.to_vec(), end.to_vec());
        if !range.is_empty() && keep(Rule::ValidateRanges) {
            self.ranges.insert(range);
        }
    }

    /// What a commit must validate, as ascending and disjoint ranges of data keys. The prewrite
    /// finds the conflicts on the `written` data keys, which ascend.
    pub(super) fn to_validate(&self, keys: Keys, written: &[Bytes]) -> Vec<KeyRange> {
        let read = self.keys.iter().map(|key| keys.data_key(key));
        let points = read.filter(|key| written.binary_search(key).is_err()).map(only);
        let ranges = self.ranges.iter().map(|range| keys.data_range(&range.start, &range.end));
        let mut all: Vec<_> = points.chain(ranges).collect();
        all.sort();
        all.dedup_by(|next, kept| {
            let overlaps = kept.overlaps(next);
            if overlaps && !kept.covers(next) {
                kept.end = next.end.clone();
            }
            overlaps
        });
        all
    }
}

/// The range that holds this key alone.
pub(super) fn only(key: Bytes) -> KeyRange {
    KeyRange { end: successor(&key), start: key }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ApiVersion;

    #[test]
    fn overlapping_reads_are_joined_and_written_keys_left_out() {
        let mut reads = ReadSet::default();
        [b"a", b"b", b"d", b"z"].iter().for_each(|key| reads.add_key(*key));
        for (start, end) in [("c", "f"), ("e", "g"), ("k", "k"), ("x", ""), ("x", "y")] {
            reads.add_range(start.as_bytes(), end.as_bytes());
        }
        assert_eq!(
            reads.to_validate(Keys::of_transactions(ApiVersion::V1), &["b".into()]),
            [KeyRange::new("a", "a\0"), KeyRange::new("c", "g"), KeyRange::new("x", "")]
        );
    }
}
