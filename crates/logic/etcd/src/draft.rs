//! A draft: what the keys and leases will be when the writes planned so far are applied.
//!
//! A view of the store with changes laid over it. Reads see all writes of the draft before them,
//! those of their own transaction too. An empty draft reads the store as it is.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::mvccpb::KeyValue;

use crate::rows::{Revision, RowKey};
use crate::space::{LEASES_ALWAYS, OWN_BYTES_MAX};
use crate::span::Span;
use crate::store::EtcdStore;
use crate::store::event::{Event, Values};
use crate::store::removal::Removal;
use crate::store::terms::Terms;
use crate::{DELETION_BYTES, EVENT_BYTES, EtcdError, EtcdKeys, RowChanges, WRITE_BYTES_MAX};

pub(crate) struct Draft<'a> {
    pub(crate) keys: &'a EtcdKeys,
    /// The index of `keys`, or a copy that has taken a removal and all events before it.
    store: Cow<'a, EtcdStore>,
    pub(crate) values: Values<'a>,
    /// Of the last write that is complete.
    revision: i64,
    compacted: i64,
    /// How many changes the write under way has made.
    sub: u32,
    /// Whether the write under way makes its deletions as removals.
    pub(crate) removes: bool,
    /// The events of each key that `store` lacks, the oldest first.
    events: BTreeMap<Bytes, Vec<Event>>,
    /// The owner's row for the first change that has one.
    noted: Option<(Bytes, Bytes)>,
    /// Leases that were granted (or written anew), and those that were taken away.
    leases: BTreeMap<i64, Option<Terms>>,
    pub(crate) last_lease: i64,
    rows: RowChanges,
    /// Size of the rows in bytes.
    bytes: usize,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(keys: &'a EtcdKeys) -> Self {
        Self {
            keys,
            store: Cow::Borrowed(&keys.store),
            values: keys.values(),
            revision: keys.store.revision,
            compacted: keys.store.compacted,
            sub: 0,
            removes: false,
            noted: None,
            events: BTreeMap::new(),
            leases: BTreeMap::new(),
            last_lease: keys.leader.last_lease,
            rows: RowChanges::default(),
            bytes: 0,
        }
    }

    /// The next write has a revision above this one.
    pub(crate) fn skip_to(&mut self, revision: i64) {
        assert!(self.sub == 0, "a write is under way");
        self.revision = self.revision.max(revision);
    }

    /// The revision that a read sees: with the changes of the write under way.
    pub(crate) fn revision(&self) -> i64 {
        if self.sub > 0 { self.revision + 1 } else { self.revision }
    }

    /// Size of the rows planned so far, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn into_rows(self) -> RowChanges {
        assert!(self.sub == 0, "a write is under way");
        self.rows
    }

    /// The rows of changes that clients or their leases caused, with the owner's note of them.
    pub(crate) fn into_client_rows(mut self) -> RowChanges {
        self.noted.take().into_iter().for_each(|(key, value)| self.rows.put(key, value));
        self.into_rows()
    }

    /// A revision that a request names: 0 or less is now.
    pub(crate) fn checked_revision(&self, revision: i64) -> Result<i64, EtcdError> {
        match revision {
            i64::MIN..=0 => Ok(self.revision()),
            revision if revision > self.revision() => Err(EtcdError::FutureRevision),
            revision if revision < self.compacted => Err(EtcdError::Compacted),
            revision => Ok(revision),
        }
    }

    /// The key as of the end of a revision.
    pub(crate) fn at(&self, key: &[u8], revision: i64) -> Option<&Event> {
        match self.events.get(key).and_then(|events| newest(events, revision)) {
            Some(event) => event.live(),
            None => self.store.at(key, revision),
        }
    }

    /// The key as it is now.
    pub(crate) fn now(&self, key: &[u8]) -> Option<&Event> {
        self.at(key, self.revision())
    }

    /// The keys of a span as of the end of a revision, in their order. Only those that are taken
    /// are looked at.
    pub(crate) fn in_span<'s>(
        &'s self,
        span: &'s Span,
        revision: i64,
    ) -> impl Iterator<Item = &'s Event> {
        let mut changed = self.events.range::<[u8], _>(span.bounds()).peekable();
        let mut stored = self.store.in_span(span, revision).peekable();
        std::iter::from_fn(move || {
            loop {
                let is_next =
                    |(key, _): &(&Bytes, _)| stored.peek().is_none_or(|s| **key <= s.kv.key);
                let Some((key, events)) = changed.next_if(is_next) else { return stored.next() };
                let Some(event) = newest(events, revision) else { continue };
                // The draft's event supersedes the stored value of the same key.
                stored.next_if(|stored| stored.kv.key == *key);
                if let Some(put) = event.live() {
                    return Some(put);
                }
            }
        })
    }

    /// How many keys a span had at the end of a revision.
    pub(crate) fn count(&self, span: &Span, revision: i64) -> usize {
        let changed = self.events.range::<[u8], _>(span.bounds()).flat_map(|(_, events)| events);
        let mut came = 0;
        let mut went = 0;
        for event in changed.filter(|event| event.kv.mod_revision <= revision) {
            came += usize::from(event.kv.version == 1);
            went += usize::from(event.is_deletion());
        }
        self.store.count(span, revision) + came - went
    }

    /// Puts a key. The lease must be there.
    pub(crate) fn put(&mut self, key: &Bytes, value: &Bytes, lease: i64) {
        assert!(lease == 0 || self.lease(lease).is_some(), "a key is attached to no lease");
        let before = self.now(key).map(|put| (put.kv.create_revision, put.kv.version));
        let revision = self.next();
        let (create_revision, version) = before.unwrap_or((revision.main, 0));
        let kv = KeyValue {
            key: key.clone(),
            value: value.clone(),
            create_revision,
            mod_revision: revision.main,
            version: version + 1,
            lease,
        };
        self.push(Event::put(kv, revision.sub));
    }

    /// Deletes a key that is there.
    pub(crate) fn delete(&mut self, key: &Bytes) {
        assert!(self.now(key).is_some(), "a deletion of nothing");
        self.push(Event::deletion(key.clone(), self.next()));
    }

    /// Deletes keys by one row, of which at least one is there.
    pub(crate) fn remove(&mut self, removal: &Removal) {
        let first = self.next();
        let store = self.store.to_mut();
        std::mem::take(&mut self.events).into_values().flatten().for_each(|e| store.put_event(e));
        let count = store.remove(removal, first);
        assert!(count > 0, "a removal of nothing");
        let mut gone = store.events.from(&first);
        let note = self.keys.note;
        self.noted = self.noted.take().or_else(|| gone.find_map(|(_, e)| note(&e.kv.key, true)));
        let row = removal.row();
        self.sub += count;
        self.bytes += row.len() + EVENT_BYTES;
        self.rows.put(RowKey::Removal(first), row);
    }

    /// The place of the next event.
    fn next(&self) -> Revision {
        Revision { main: self.revision + 1, sub: self.sub }
    }

    fn push(&mut self, event: Event) {
        self.sub += 1;
        self.bytes += event.row_bytes();
        self.rows.put(RowKey::Event(event.revision()), event.row());
        let note = || (self.keys.note)(&event.kv.key, event.kv.version <= 1);
        self.noted = self.noted.take().or_else(note);
        self.events.entry(event.kv.key.clone()).or_default().push(event);
    }

    /// The write under way is complete. Returns the revision as of now.
    pub(crate) fn end_write(&mut self) -> i64 {
        self.revision = self.revision();
        self.sub = 0;
        self.revision
    }

    /// Whether a put of the key has room.
    pub(crate) fn check_room(&self, key: &[u8]) -> Result<(), EtcdError> {
        let has_reserve = || self.store.size().own_bytes + self.bytes < OWN_BYTES_MAX;
        self.room_unless(|| (self.store.is_own)(key) && has_reserve())
    }

    /// Whether a further lease has room.
    pub(crate) fn check_room_for_lease(&self) -> Result<(), EtcdError> {
        self.room_unless(|| self.store.leases.weight() + self.leases.len() < LEASES_ALWAYS)
    }

    fn room_unless(&self, is_exempt: impl FnOnce() -> bool) -> Result<(), EtcdError> {
        // The index of the replica: a refusal must agree with the alarm.
        let is_full = self.keys.limits.are_reached(&self.keys.store);
        if is_full && !is_exempt() { Err(EtcdError::NoSpace) } else { Ok(()) }
    }

    /// Decides how a write makes deletions whose rows have `bytes`. Returns what they add to the
    /// proposal.
    pub(crate) fn admit_deletions(&mut self, bytes: usize) -> Result<usize, EtcdError> {
        self.removes = false;
        if bytes <= self.keys.limits.deletion_bytes {
            return Ok(bytes);
        }
        if !self.keys.may_wait {
            return Err(EtcdError::Deferred { bytes: 0 });
        }
        self.removes = self.keys.may_remove;
        Ok(if self.removes { 0 } else { bytes })
    }

    /// The bytes of the rows that delete `keys`. Stops counting when the answer to the request is
    /// clear.
    pub(crate) fn deletion_bytes<'k>(&self, keys: impl Iterator<Item = &'k Bytes>) -> usize {
        let is_judged_whole = self.keys.may_wait && !self.keys.may_remove;
        let enough =
            if is_judged_whole { WRITE_BYTES_MAX } else { self.keys.limits.deletion_bytes };
        let mut bytes = 0;
        for key in keys {
            bytes += key.len() + DELETION_BYTES;
            if bytes > enough {
                break;
            }
        }
        bytes
    }

    /// Gives up history before a revision; the caller has checked it.
    pub(crate) fn compact(&mut self, revision: i64) {
        assert!(self.compacted < revision && revision <= self.revision, "to {revision}");
        self.compacted = revision;
        self.rows.put_u64(RowKey::Compacted, revision.unsigned_abs());
    }

    pub(crate) fn compacted(&self) -> i64 {
        self.compacted
    }

    pub(crate) fn lease(&self, id: i64) -> Option<Terms> {
        match self.leases.get(&id) {
            Some(lease) => *lease,
            None => self.store.leases.get(&id).copied(),
        }
    }

    /// Writes the terms of a lease, new or not.
    pub(crate) fn put_lease(&mut self, id: i64, terms: Terms) {
        assert!(id != 0, "the lease of keys that have none");
        self.bytes += EVENT_BYTES;
        self.rows.put(RowKey::Lease(id), terms.row());
        self.leases.insert(id, Some(terms));
    }

    /// Takes a lease away that has no keys any more.
    pub(crate) fn delete_lease(&mut self, id: i64) {
        self.bytes += EVENT_BYTES;
        self.rows.delete(RowKey::Lease(id));
        self.leases.insert(id, None);
    }

    /// The keys attached to a lease, in their order.
    pub(crate) fn keys_of(&self, lease: i64) -> BTreeSet<Bytes> {
        let mut keys: BTreeSet<Bytes> = self.store.keys_of(lease).cloned().collect();
        for (key, events) in &self.events {
            match newest(events, i64::MAX).and_then(Event::live) {
                Some(put) if put.kv.lease == lease => drop(keys.insert(key.clone())),
                _ => drop(keys.remove(key)),
            }
        }
        keys
    }
}

fn newest(events: &[Event], revision: i64) -> Option<&Event> {
    events.iter().rev().find(|event| event.kv.mod_revision <= revision)
}
