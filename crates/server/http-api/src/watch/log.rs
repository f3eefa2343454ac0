//! A feed's recent events, and for each watcher the events that it has yet to take.
//!
//! Invariants:
//! 1. The log has every event above `start`, up to `checkpoint`.
//! 2. A watcher takes the events of a timestamp together, or is told that it has fallen behind.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use foldhash::HashMap;
use tokio::sync::Notify;

use super::event::{Batch, Event, Kind};

/// Events are kept so long for watchers that resume, or that begin at a snapshot.
pub(super) const RETENTION_MS: u64 = 30_000;

/// A watcher takes about so much at a time.
const CHUNK_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Log {
    start: TimeStamp,
    checkpoint: TimeStamp,
    events: VecDeque<Event>,
    /// The index of the first event. Indexes count all events that the log has had.
    first: usize,
    bytes: usize,
    watchers: HashMap<u64, Watcher>,
    /// Watchers by the length of their prefix, and the prefix: a key costs a lookup per length.
    prefixes: BTreeMap<usize, HashMap<Bytes, BTreeSet<u64>>>,
    last_id: u64,
}

struct Watcher {
    /// The keys of a prefix.
    range: KeyRange,
    from: TimeStamp,
    /// Indexes of events.
    unread: VecDeque<usize>,
    wake: Arc<Notify>,
}

impl Watcher {
    fn offer(&mut self, index: usize, ts: TimeStamp) {
        if ts > self.from && self.unread.back() != Some(&index) {
            self.unread.push_back(index);
            self.wake.notify_one();
        }
    }
}

impl Log {
    pub(super) fn new(start: TimeStamp) -> Self {
        Self { start, checkpoint: start, ..Self::default() }
    }

    /// Whether a watcher at `from` would miss nothing.
    pub(super) fn reaches_back_to(&self, from: TimeStamp) -> bool {
        self.start <= from
    }

    /// Adds a watcher of the events above `from`. `None`: some of those are gone.
    pub(super) fn join(
        &mut self,
        range: KeyRange,
        from: TimeStamp,
        wake: Arc<Notify>,
    ) -> Option<u64> {
        if !self.reaches_back_to(from) {
            return None;
        }
        let later = self.events.partition_point(|event| event.ts <= from)..self.events.len();
        let wanted = later.filter(|at| self.events[*at].within(&range).is_some());
        let unread = wanted.map(|at| self.first + at).collect();
        self.last_id += 1;
        let of_length = self.prefixes.entry(range.start.len()).or_default();
        of_length.entry(range.start.clone()).or_default().insert(self.last_id);
        self.watchers.insert(self.last_id, Watcher { range, from, unread, wake });
        Some(self.last_id)
    }

    pub(super) fn leave(&mut self, id: u64) {
        let prefix = self.watchers.remove(&id).expect("a watcher leaves once").range.start;
        let of_length = self.prefixes.get_mut(&prefix.len()).expect("each watcher is indexed");
        let ids = of_length.get_mut(&prefix).expect("each watcher is indexed");
        ids.remove(&id);
        if ids.is_empty() {
            of_length.remove(&prefix);
        }
        if of_length.is_empty() {
            self.prefixes.remove(&prefix.len());
        }
    }

    /// Keeps the whole batch, and at most `bytes_max` of earlier events.
    pub(super) fn append(&mut self, batch: Batch, bytes_max: usize) {
        self.checkpoint = batch.checkpoint;
        let oldest_ms = batch.checkpoint.physical_ms().saturating_sub(RETENTION_MS);
        while let Some(event) =
            self.events.pop_front_if(|it| self.bytes > bytes_max || it.ts.physical_ms() < oldest_ms)
        {
            (self.start, self.first) = (event.ts, self.first + 1);
            self.bytes -= event.bytes();
        }
        for event in batch.events {
            self.offer(&event);
            self.bytes += event.bytes();
            self.events.push_back(event);
        }
    }

    fn offer(&mut self, event: &Event) {
        let index = self.first + self.events.len();
        match &event.kind {
            Kind::Commit(changes) => {
                for key in changes.iter().map(|change| &change.key) {
                    let lengths = self.prefixes.range(..=key.len());
                    for id in lengths.filter_map(|(length, ids)| ids.get(&key[..*length])).flatten()
                    {
                        let watcher = self.watchers.get_mut(id).expect("the index is current");
                        watcher.offer(index, event.ts);
                    }
                }
            }
            Kind::Reset(range) => {
                let concerned = self.watchers.values_mut().filter(|it| it.range.overlaps(range));
                concerned.for_each(|watcher| watcher.offer(index, event.ts));
            }
        }
    }

    /// The watcher's next events. `None`: it has fallen behind the log.
    pub(super) fn take(&mut self, id: u64) -> Option<Batch> {
        let watcher = self.watchers.get_mut(&id).expect("the watcher has not left");
        let (mut events, mut bytes, mut last) = (Vec::new(), 0, watcher.from);
        while let Some(index) = watcher.unread.front() {
            let event = &self.events[index.checked_sub(self.first)?];
            if bytes >= CHUNK_BYTES && event.ts > last {
                return Some(Batch { events, checkpoint: last });
            }
            let own = event.within(&watcher.range).expect("only its own events are offered");
            (bytes, last) = (bytes + own.bytes(), own.ts);
            events.push(own);
            watcher.unread.pop_front();
        }
        watcher.unread.shrink_to_fit();
        Some(Batch { events, checkpoint: self.checkpoint.max(watcher.from) })
    }

    pub(super) fn wake_all(&self) {
        self.watchers.values().for_each(|watcher| watcher.wake.notify_one());
    }
}

#[cfg(test)]
mod tests {
    use client::Change;

    use super::*;
    use crate::ranges::of_prefix;

    fn commit(ts: u64, keys: &[&'static str], value_bytes: usize) -> Event {
        let value = Some(Bytes::from(vec![0; value_bytes]));
        let change = |key: &&'static str| Change {
            key: (*key).into(),
            value: value.clone(),
            old_value: None,
        };
        Event { ts: TimeStamp(ts), kind: Kind::Commit(keys.iter().map(change).collect()) }
    }

    fn batch(events: &[Event], checkpoint: u64) -> Batch {
        Batch { events: events.to_vec(), checkpoint: TimeStamp(checkpoint) }
    }

    fn join(log: &mut Log, prefix: &'static str, from: u64) -> Option<u64> {
        log.join(of_prefix(prefix.into()), TimeStamp(from), Arc::default())
    }

    #[test]
    fn a_watcher_gets_its_keys_above_its_start_whenever_it_joins() {
        let mut log = Log::new(TimeStamp(1));
        let (early, ahead) = (join(&mut log, "b", 2).unwrap(), join(&mut log, "", 9).unwrap());
        let events = [commit(2, &["b"], 1), commit(3, &["a", "b", "bb", "c"], 1)];
        log.append(batch(&events, 5), usize::MAX);
        let late = join(&mut log, "b", 2).unwrap();
        for id in [early, late] {
            assert_eq!(log.take(id), Some(batch(&[commit(3, &["b", "bb"], 1)], 5)));
            log.leave(id);
        }
        assert_eq!(log.take(ahead), Some(batch(&[], 9)));
        log.leave(ahead);
        assert!(log.prefixes.is_empty());
    }

    #[test]
    fn a_timestamp_is_never_cut() {
        let mut log = Log::new(TimeStamp(1));
        let id = join(&mut log, "", 1).unwrap();
        let events = [commit(2, &["a"], CHUNK_BYTES), commit(2, &["b"], 1), commit(3, &["c"], 1)];
        log.append(batch(&events, 5), usize::MAX);
        assert_eq!(log.take(id), Some(batch(&events[..2], 2)));
        assert_eq!(log.take(id), Some(batch(&events[2..], 5)));
    }

    #[test]
    fn only_a_watcher_that_has_missed_an_event_falls_behind() {
        let mut log = Log::new(TimeStamp(1));
        let (slow, idle) = (join(&mut log, "a", 1).unwrap(), join(&mut log, "z", 1).unwrap());
        for ts in 2..100 {
            log.append(batch(&[commit(ts, &["a"], 1_000)], ts), 2_000);
        }
        assert_eq!(log.events.len(), 2);
        assert_eq!((log.take(slow), log.take(idle)), (None, Some(batch(&[], 99))));
        assert!(join(&mut log, "a", 96).is_none() && join(&mut log, "a", 97).is_some());
    }
}
