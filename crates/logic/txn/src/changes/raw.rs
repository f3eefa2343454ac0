//! The changes of raw keys in API V2. A raw value has no timestamp, so the feed gives each change
//! one, and a subscription begins with *all* keys of its range: the present keys, and the keys
//! whose deletion has left a [mark].
//!
//! Invariant: the timestamps of a key's changes rise, and none lies above a timestamp that the
//! placement driver has given out. So a later subscription, at any store, goes on above them.

use std::collections::BTreeMap;

use base::{KeyRange, TimeStamp, codec};
use bytes::Bytes;
use storage::engine::{Cf, Snapshot};
use storage::keys;

use super::Commit;
use crate::mvcc::{Write, WriteKind, split_versioned};
use crate::raw::RawValue;
use crate::{ApiVersion, Mutation, TxnError};

/// A mark is dated so far ahead, so that a safe point passes the mark only after the deletion.
const MARK_AHEAD_S: u64 = 600;

/// The deletions of a key within this time share a mark.
const MARK_GRAIN_S: u64 = 60;

/// The memory of a change that waits, beside its key and value.
const CHANGE_BYTES: usize = 96;

/// The note that a key (region form) is deleted at about `now_s`. A mark is the record of a lock:
/// no read sees such a record, and the garbage collection of every release removes it.
pub fn mark(key: &[u8], now_s: u64) -> Mutation {
    let ts = TimeStamp::compose((now_s - now_s % MARK_GRAIN_S + MARK_AHEAD_S) * 1_000, 0);
    let record = Write::new(WriteKind::Lock, TimeStamp(ts.0 - 1), None);
    let key = [key, &(!ts.0).to_be_bytes()].concat();
    Mutation::Put { cf: Cf::Write, key: key.into(), value: record.encode().into() }
}

/// All raw keys, in region form.
pub fn all_keys() -> KeyRange {
    KeyRange::new(codec::encode_bytes(b"r"), codec::encode_bytes(b"s"))
}

/// A key in region form, and its stored value unless the key was deleted.
type RawChange = (Bytes, Option<Bytes>);

/// The raw changes of one subscription.
#[derive(Debug)]
pub struct RawChanges {
    /// The timestamp of the keys in the subscription's snapshot.
    scanned_at: TimeStamp,
    /// No change has a timestamp above this one.
    stamped: TimeStamp,
    /// The last key that a mark has named.
    marked: Vec<u8>,
    /// Live changes that wait for a timestamp.
    waiting: Vec<RawChange>,
    bytes: usize,
}

impl RawChanges {
    /// `fresh` was given out after the subscription was asked for, and lies above its checkpoint.
    pub fn new(fresh: TimeStamp) -> Self {
        Self { scanned_at: fresh, stamped: fresh, marked: vec![], waiting: vec![], bytes: 0 }
    }

    /// The change that a row of the subscription's snapshot stands for.
    pub fn of_row(
        &mut self,
        snapshot: &dyn Snapshot,
        cf: Cf,
        key: &[u8],
        value: &[u8],
    ) -> Result<Option<Commit>, TxnError> {
        if cf == Cf::Default {
            return Ok(commit(key, Some(Bytes::copy_from_slice(value)), self.scanned_at));
        }
        let Some((key, _)) = split_versioned(key).ok().filter(|(key, _)| *key != self.marked)
        else {
            return Ok(None);
        };
        self.marked = key.to_vec();
        let is_back = snapshot.get_aside(Cf::Default, &keys::data_key(key))?.is_some();
        Ok(commit(key, None, self.scanned_at).filter(|_| !is_back))
    }

    /// Takes a live change.
    pub fn push(&mut self, key: &[u8], stored: Option<&[u8]>) {
        self.bytes += CHANGE_BYTES + key.len() + stored.map_or(0, <[u8]>::len);
        self.waiting.push((Bytes::copy_from_slice(key), stored.map(Bytes::copy_from_slice)));
    }

    /// About the memory of the changes that wait.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The changes that wait, with timestamps up to `ts`. Where timestamps are too few, the earlier
    /// changes of a key are left out.
    pub fn stamp(&mut self, ts: TimeStamp) -> Vec<Commit> {
        if ts <= self.stamped {
            return Vec::new();
        }
        let room = ts.0 - std::mem::replace(&mut self.stamped, ts).0;
        let mut later: BTreeMap<Bytes, u64> = BTreeMap::new();
        let stamp = |(key, stored): RawChange| {
            let later = *later.entry(key.clone()).and_modify(|count| *count += 1).or_default();
            (later < room).then(|| commit(&key, stored, TimeStamp(ts.0 - later)))?
        };
        self.bytes = 0;
        let mut commits: Vec<_> = self.waiting.drain(..).rev().filter_map(stamp).collect();
        commits.reverse();
        commits
    }
}

/// `None` for a row that no raw call of API V2 has written.
fn commit(key: &[u8], stored: Option<Bytes>, ts: TimeStamp) -> Option<Commit> {
    let key = Bytes::copy_from_slice(&ApiVersion::V2.user_key(key)?);
    let raw = stored.map(|stored| ApiVersion::V2.decode_raw_value(stored)).transpose().ok()?;
    let expiry_s = raw.as_ref().map_or(0, |raw| raw.expiry_s);
    let value = raw.map(|RawValue { value, .. }| value);
    Some(Commit { key, start_ts: ts, commit_ts: ts, value, old_value: None, source: 0, expiry_s })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_changes_of_a_key_get_rising_timestamps_and_the_last_is_never_left_out() {
        let mut changes = RawChanges::new(TimeStamp(10));
        for (key, stored) in [("a", Some("1\0")), ("b", None), ("a", Some("2\0")), ("a", None)] {
            changes.push(&codec::encode_bytes(key.as_bytes()), stored.map(str::as_bytes));
        }
        assert!(changes.stamp(TimeStamp(10)).is_empty() && changes.bytes() > 0);
        let stamped = changes.stamp(TimeStamp(12));
        let found: Vec<_> =
            stamped.iter().map(|it| (it.key[0], it.value.as_deref(), it.commit_ts.0)).collect();
        assert_eq!(found, [(b'b', None, 12), (b'a', Some(&b"2"[..]), 11), (b'a', None, 12)]);
        assert_eq!(changes.bytes(), 0);
    }
}
