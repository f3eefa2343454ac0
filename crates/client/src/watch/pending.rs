//! Changes that wait until the whole range is complete up to their timestamps. The default memory
//! limit is in `mod.rs`.
//!
//! If they outgrow their memory, the latest go, and the pass gets an end: the watch then
//! reads the range once more, from that end on.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use base::TimeStamp;
use bytes::Bytes;
use proto::pontoonpb::{Committed, Rewrite};

use super::{Change, Commit, WatchEvent};
use crate::keys::Keys;

/// The memory of a change, beside its key and values.
const CHANGE_BYTES: usize = 100;

/// A change that waits. Changes with one place are equal.
struct Held {
    commit_ts: u64,
    start_ts: u64,
    /// The key, the value and the old value. A copy: slices would keep the whole answer.
    bytes: Box<[u8]>,
    key_end: u32,
    value_end: u32,
    has_value: bool,
    has_old_value: bool,
}

impl Held {
    fn new(Committed { key, start_ts, commit_ts, value, old_value }: Committed) -> Self {
        let (has_value, has_old_value) = (value.is_some(), old_value.is_some());
        let [value, old_value] = [&value, &old_value].map(|it| it.as_deref().unwrap_or_default());
        let [key_end, value_end] = [key.len(), key.len() + value.len()]
            .map(|end| u32::try_from(end).expect("a message is below 4 GiB"));
        let bytes = [&key, value, old_value].concat().into();
        Self { commit_ts, start_ts, bytes, key_end, value_end, has_value, has_old_value }
    }

    fn place(&self) -> (u64, u64, &[u8]) {
        (self.commit_ts, self.start_ts, &self.bytes[..self.key_end as usize])
    }

    fn memory(&self) -> usize {
        CHANGE_BYTES + self.bytes.len()
    }

    fn into_change(self, keys: Keys) -> Change {
        let mut bytes = Bytes::from(self.bytes);
        let old_value = bytes.split_off(self.value_end as usize);
        let value = bytes.split_off(self.key_end as usize);
        Change {
            key: keys.user_key(&bytes),
            value: self.has_value.then_some(value),
            old_value: self.has_old_value.then_some(old_value),
        }
    }
}

impl Ord for Held {
    fn cmp(&self, other: &Self) -> Ordering {
        self.place().cmp(&other.place())
    }
}

impl PartialOrd for Held {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Held {
    fn eq(&self, other: &Self) -> bool {
        self.place() == other.place()
    }
}

impl Eq for Held {}

pub(super) struct Pending {
    changes: BTreeSet<Held>,
    /// The timestamp, the bounds, and whether the range was deleted.
    rewrites: BTreeSet<(u64, Bytes, Bytes, bool)>,
    bytes: usize,
    bytes_max: usize,
    /// Nothing more comes up to this timestamp.
    complete: u64,
    /// The end of the current pass. Later changes are dropped.
    until: Option<u64>,
    last_deletion: Option<TimeStamp>,
}

impl Pending {
    pub(super) fn new(from: TimeStamp, bytes_max: usize) -> Self {
        let (changes, rewrites, until, last_deletion) = Default::default();
        Self { changes, rewrites, bytes: 0, bytes_max, complete: from.0, until, last_deletion }
    }

    pub(super) fn complete(&self) -> TimeStamp {
        TimeStamp(self.complete)
    }

    pub(super) fn until(&self) -> Option<u64> {
        self.until
    }

    pub(super) fn last_deletion(&self) -> Option<TimeStamp> {
        self.last_deletion
    }

    fn wants(&self, ts: u64) -> bool {
        ts > self.complete && self.until.is_none_or(|until| ts <= until)
    }

    pub(super) fn add(&mut self, changes: Vec<Committed>, rewrites: Vec<Rewrite>) {
        for change in changes {
            if self.wants(change.commit_ts) {
                let held = Held::new(change);
                let bytes = held.memory();
                self.bytes += if self.changes.insert(held) { bytes } else { 0 };
            }
        }
        for Rewrite { start, end, timestamp, is_deletion } in rewrites {
            let deleted_at = is_deletion.then_some(TimeStamp(timestamp));
            self.last_deletion = self.last_deletion.max(deleted_at);
            if self.wants(timestamp) {
                self.rewrites.insert((timestamp, start, end, is_deletion));
            }
        }
        if self.bytes > self.bytes_max {
            self.shorten_pass();
        }
    }

    /// Keeps the first open timestamp however large its changes are, so that each pass gets on.
    fn shorten_pass(&mut self) {
        let mut open = self.changes.iter().map(|it| it.commit_ts).filter(|ts| *ts > self.complete);
        let Some(first) = open.next() else { return };
        while let Some(last) = self.changes.last().map(|it| it.commit_ts)
            && (!self.wants(last) || self.bytes > self.bytes_max)
            && last > first
        {
            self.bytes -= self.changes.pop_last().map_or(0, |held| held.memory());
            self.until = Some(last - 1);
        }
        self.rewrites.retain(|(ts, ..)| self.until.is_none_or(|until| *ts <= until));
    }

    /// All pieces of the range are complete up to `ts`.
    pub(super) fn resolve(&mut self, ts: TimeStamp) {
        self.complete = self.complete.max(ts.0.min(self.until.unwrap_or(u64::MAX)));
    }

    /// Whether the pass has reached its end. The next pass has no end yet.
    pub(super) fn end_pass(&mut self) -> bool {
        self.until.take_if(|until| *until <= self.complete).is_some()
    }

    /// The next event that is complete.
    pub(super) fn pop(&mut self, keys: Keys) -> Option<WatchEvent> {
        let first = self.changes.first().map(|it| (it.commit_ts, it.start_ts));
        let first = first.filter(|(commit_ts, _)| *commit_ts <= self.complete);
        let limit = first.map_or(self.complete, |(commit_ts, _)| commit_ts - 1);
        if self.rewrites.first().is_some_and(|(ts, ..)| *ts <= limit) {
            let (ts, start, end, is_deletion) = self.rewrites.pop_first()?;
            let (start, end, ts) =
                (user_bound(keys, &start), user_bound(keys, &end), TimeStamp(ts));
            return Some(match is_deletion {
                true => WatchEvent::RangeDeleted { start, end, ts },
                false => WatchEvent::RangeImported { start, end, ts },
            });
        }
        let (txn, mut changes) = (first?, Vec::new());
        while self.changes.first().is_some_and(|it| (it.commit_ts, it.start_ts) == txn) {
            let held = self.changes.pop_first()?;
            self.bytes -= held.memory();
            changes.push(held.into_change(keys));
        }
        let (commit_ts, start_ts) = (TimeStamp(txn.0), TimeStamp(txn.1));
        Some(WatchEvent::Commit(Commit { start_ts, commit_ts, changes }))
    }
}

/// The user's key for a border within the keyspace; empty for the keyspace's own borders.
fn user_bound(keys: Keys, border: &Bytes) -> Bytes {
    let data = keys.data_bound(border);
    if data == keys.data_range(b"", b"").end { Bytes::new() } else { keys.user_key(&data) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::ApiVersion;

    fn change(key: &'static str, commit_ts: u64) -> Committed {
        Committed { key: key.into(), start_ts: 1, commit_ts, ..Committed::default() }
    }

    fn events(pending: &mut Pending) -> Vec<(u64, usize)> {
        let events = std::iter::from_fn(|| pending.pop(Keys::of_transactions(ApiVersion::V1)));
        let shown = |event| match event {
            WatchEvent::Commit(commit) => (commit.commit_ts.0, commit.changes.len()),
            WatchEvent::RangeDeleted { ts, .. } => (ts.0, 0),
            other => panic!("{other:?}"),
        };
        events.map(shown).collect()
    }

    #[test]
    fn events_come_once_in_order_and_only_when_they_are_complete() {
        let mut pending = Pending::new(TimeStamp(2), 1 << 20);
        let deletion = Rewrite { timestamp: 6, is_deletion: true, ..Rewrite::default() };
        let changes = vec![change("b", 9), change("a", 2), change("a", 5), change("b", 5)];
        pending.add(changes.clone(), vec![deletion.clone()]);
        assert_eq!(events(&mut pending), []);
        pending.resolve(TimeStamp(8));
        assert_eq!(events(&mut pending), [(5, 2), (6, 0)]);
        pending.add(changes, vec![deletion]);
        pending.resolve(TimeStamp(9));
        assert_eq!((events(&mut pending), pending.bytes), (vec![(9, 1)], 0));
    }

    #[test]
    fn a_pass_ends_early_when_its_changes_outgrow_their_memory() {
        let mut pending = Pending::new(TimeStamp(0), 3 * CHANGE_BYTES);
        pending.add(vec![change("a", 9), change("a", 7), change("b", 7), change("a", 5)], vec![]);
        pending.add(vec![change("c", 8), change("c", 6)], vec![]);
        assert!(!pending.end_pass());
        pending.resolve(TimeStamp(20));
        let handed_out = events(&mut pending);
        assert_eq!((handed_out, pending.complete().0), (vec![(5, 1), (6, 1)], 6));
        assert!(pending.end_pass());
    }

    #[test]
    fn a_pass_ends_between_two_timestamps_and_has_one_at_least() {
        for (changes_max, wanted) in [(0, &[(5, 2)][..]), (3, &[(5, 2)]), (4, &[(5, 2), (7, 2)])] {
            let mut pending = Pending::new(TimeStamp(0), changes_max * (CHANGE_BYTES + 1));
            let changes = [("a", 9), ("a", 7), ("b", 7), ("a", 5), ("b", 5)];
            pending.add(changes.map(|(key, ts)| change(key, ts)).into(), vec![]);
            pending.resolve(TimeStamp(20));
            assert_eq!(events(&mut pending), wanted, "with room for {changes_max}");
        }
    }
}
