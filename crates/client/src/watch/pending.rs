//! Changes that wait until the whole range is complete up to their timestamps.
//!
//! If they outgrow their memory, the later half goes, and the pass gets an end: the watch then
//! reads the range once more, from that end on.

use std::collections::{BTreeMap, BTreeSet};

use base::TimeStamp;
use bytes::Bytes;
use proto::pontoonpb::{Committed, Rewrite};

use super::{Change, Commit, WatchEvent};
use crate::keys::Keys;

/// The memory of a change, beside its key and values.
const CHANGE_BYTES: usize = 200;

/// The commit timestamp, the start timestamp and the key.
type Place = (u64, u64, Bytes);

/// The new value and the old value.
type Values = [Option<Bytes>; 2];

pub(super) struct Pending {
    changes: BTreeMap<Place, Values>,
    /// The timestamp, the bounds, and whether the range was deleted.
    rewrites: BTreeSet<(u64, Bytes, Bytes, bool)>,
    bytes: usize,
    bytes_max: usize,
    /// Nothing more comes up to this timestamp.
    complete: u64,
    /// The end of the current pass. Later changes are dropped.
    until: Option<u64>,
}

fn bytes_of((.., key): &Place, values: &Values) -> usize {
    CHANGE_BYTES + key.len() + values.iter().flatten().map(Bytes::len).sum::<usize>()
}

impl Pending {
    pub(super) fn new(from: TimeStamp, bytes_max: usize) -> Self {
        let (changes, rewrites) = Default::default();
        Self { changes, rewrites, bytes: 0, bytes_max, complete: from.0, until: None }
    }

    pub(super) fn complete(&self) -> TimeStamp {
        TimeStamp(self.complete)
    }

    pub(super) fn until(&self) -> Option<u64> {
        self.until
    }

    fn wants(&self, ts: u64) -> bool {
        ts > self.complete && self.until.is_none_or(|until| ts <= until)
    }

    pub(super) fn add(&mut self, changes: Vec<Committed>, rewrites: Vec<Rewrite>) {
        for Committed { key, start_ts, commit_ts, value, old_value } in changes {
            if self.wants(commit_ts) {
                // Copies: a slice would keep the whole answer.
                let copy = |bytes: Bytes| Bytes::copy_from_slice(&bytes);
                let place = (commit_ts, start_ts, copy(key));
                let values = [value, old_value].map(|value| value.map(copy));
                let bytes = bytes_of(&place, &values);
                self.bytes += if self.changes.insert(place, values).is_none() { bytes } else { 0 };
            }
        }
        for Rewrite { start, end, timestamp, is_deletion } in rewrites {
            if self.wants(timestamp) {
                self.rewrites.insert((timestamp, start, end, is_deletion));
            }
        }
        if self.bytes > self.bytes_max {
            self.shorten_pass();
        }
    }

    fn shorten_pass(&mut self) {
        let (mut kept, mut until) = (0, self.complete);
        for (place, values) in &self.changes {
            if kept > self.bytes_max / 2 && place.0 > until && until > self.complete {
                break;
            }
            (kept, until) = (kept + bytes_of(place, values), until.max(place.0));
        }
        self.changes.split_off(&(until.saturating_add(1), 0, Bytes::new()));
        self.rewrites.retain(|(ts, ..)| *ts <= until);
        (self.bytes, self.until) = (kept, Some(until));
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
        let first =
            self.changes.keys().next().map(|(commit_ts, start_ts, _)| (*commit_ts, *start_ts));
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
        while let Some(next) =
            self.changes.first_entry().filter(|it| (it.key().0, it.key().1) == txn)
        {
            let (place, values) = next.remove_entry();
            self.bytes = self.bytes.saturating_sub(bytes_of(&place, &values));
            let [value, old_value] = values;
            changes.push(Change { key: keys.user_key(&place.2), value, old_value });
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
}
