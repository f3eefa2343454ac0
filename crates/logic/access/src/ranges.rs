//! A set of keys as ranges, in which a look-up is a binary search.

use base::KeyRange;
use bytes::Bytes;

/// Ranges in key order that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges(Vec<KeyRange>);

impl Ranges {
    /// The union of ranges that are not empty.
    pub(crate) fn union(mut ranges: Vec<KeyRange>) -> Self {
        ranges.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        let mut joined: Vec<KeyRange> = Vec::new();
        for range in ranges {
            match joined.last_mut() {
                Some(last) if last.end.is_empty() => break,
                Some(last) if range.start <= last.end => {
                    if range.end.is_empty() || range.end > last.end {
                        last.end = range.end;
                    }
                }
                _ => joined.push(range),
            }
        }
        Self(joined)
    }

    pub(crate) fn all(&self) -> &[KeyRange] {
        &self.0
    }

    pub(crate) fn has_all(&self) -> bool {
        self.covers(&[], &[])
    }

    /// The range that holds the key.
    pub(crate) fn around(&self, key: &[u8]) -> Option<&KeyRange> {
        let behind = self.0.partition_point(|range| range.start[..] <= *key);
        self.0[..behind].last().filter(|range| range.contains(key))
    }

    /// The range that holds the keys just below `end`.
    pub(crate) fn below(&self, end: &[u8]) -> Option<&KeyRange> {
        let behind = self.0.partition_point(|range| range.start[..] < *end);
        self.0[..behind].last().filter(|range| range.end.is_empty() || *end <= range.end[..])
    }

    /// Whether `start` and all keys up to `end` are in the set. An empty end is open.
    pub(crate) fn covers(&self, start: &[u8], end: &[u8]) -> bool {
        self.around(start)
            .is_some_and(|range| range.end.is_empty() || (!end.is_empty() && *end <= range.end[..]))
    }
}

/// The keys that `key` and `range_end` mean in etcd's messages. No key is empty, so a range that
/// begins at the zero byte begins where TiKV's clients begin a scan of all keys.
pub(crate) fn of_etcd(key: &Bytes, range_end: &Bytes) -> KeyRange {
    let start = if key[..] == [0] { Bytes::new() } else { key.clone() };
    match range_end[..] {
        [] => KeyRange::new(start, [key, &[0][..]].concat()),
        [0] => KeyRange::new(start, Bytes::new()),
        _ => KeyRange::new(start, range_end.clone()),
    }
}
