//! A draft: what the keys and leases will be when the writes planned so far are applied.
//!
//! A view of the store with changes laid over it. Reads see all writes of the draft before them,
//! those of their own transaction too. An empty draft reads the store as it is.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use proto::mvccpb::KeyValue;

use crate::lease::Terms;
use crate::rows::{Revision, RowKey};
use crate::span::Span;
use crate::store::{EtcdStore, Event};
use crate::{EVENT_BYTES, EtcdError, SPACE_BYTES_MAX};
use crate::{Note, RowChanges};

pub(crate) struct Draft<'a> {
    pub(crate) store: &'a EtcdStore,
    /// Of the last write that is complete.
    revision: i64,
    compacted: i64,
    /// How many changes the write under way has made.
    sub: u32,
    /// The events of each key, the oldest first.
    events: BTreeMap<Bytes, Vec<(Revision, Event)>>,
    /// Leases that were granted (or written anew), and those that were taken away.
    leases: BTreeMap<i64, Option<Terms>>,
    pub(crate) last_lease: i64,
    rows: RowChanges,
    /// Size of the rows in bytes.
    bytes: usize,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(store: &'a EtcdStore) -> Self {
        Self {
            store,
            revision: store.revision,
            compacted: store.compacted,
            sub: 0,
            events: BTreeMap::new(),
            leases: BTreeMap::new(),
            last_lease: store.last_lease,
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

    /// The rows of changes that clients or their leases caused, with the owner's `note` of them.
    pub(crate) fn into_client_rows(mut self, note: Note) -> RowChanges {
        let noted = self.events.iter().find_map(|(key, events)| {
            note(key, events.iter().any(|(_, event)| event.kv.version <= 1))
        });
        noted.into_iter().for_each(|(key, value)| self.rows.put(key, value));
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
    pub(crate) fn at(&self, key: &[u8], revision: i64) -> Option<&KeyValue> {
        match self.events.get(key).and_then(|events| newest(events, revision)) {
            Some(event) => event.live(),
            None => self.store.at(key, revision),
        }
    }

    /// The key as it is now.
    pub(crate) fn now(&self, key: &[u8]) -> Option<&KeyValue> {
        self.at(key, self.revision())
    }

    /// The keys of a span as of the end of a revision, in their order. Only those that are taken
    /// are looked at.
    pub(crate) fn in_span<'s>(
        &'s self,
        span: &'s Span,
        revision: i64,
    ) -> impl Iterator<Item = &'s KeyValue> {
        let mut changed = self.events.range::<[u8], _>(span.bounds()).peekable();
        let mut stored = self.store.in_span(span, revision).peekable();
        std::iter::from_fn(move || {
            loop {
                let is_next = |(key, _): &(&Bytes, _)| stored.peek().is_none_or(|s| **key <= s.key);
                let Some((key, events)) = changed.next_if(is_next) else { return stored.next() };
                let Some(event) = newest(events, revision) else { continue };
                // The draft's event supersedes the stored value of the same key.
                stored.next_if(|stored| stored.key == *key);
                if let Some(kv) = event.live() {
                    return Some(kv);
                }
            }
        })
    }

    /// How many keys a span had at the end of a revision.
    pub(crate) fn count(&self, span: &Span, revision: i64) -> usize {
        let changed = self.events.range::<[u8], _>(span.bounds()).flat_map(|(_, events)| events);
        let mut came = 0;
        let mut went = 0;
        for (_, event) in changed.filter(|(at, _)| at.main <= revision) {
            came += usize::from(!event.deleted && event.kv.version == 1);
            went += usize::from(event.deleted);
        }
        self.store.count(span, revision) + came - went
    }

    /// Puts a key. The lease must be there.
    pub(crate) fn put(&mut self, key: &Bytes, value: &Bytes, lease: i64) {
        assert!(lease == 0 || self.lease(lease).is_some(), "a key is attached to no lease");
        let before = self.now(key).map(|kv| (kv.create_revision, kv.version));
        let revision = self.revision + 1;
        let (create_revision, version) = before.unwrap_or((revision, 0));
        self.push(Event {
            deleted: false,
            kv: KeyValue {
                key: key.clone(),
                value: value.clone(),
                create_revision,
                mod_revision: revision,
                version: version + 1,
                lease,
            },
        });
    }

    /// Deletes a key that is there.
    pub(crate) fn delete(&mut self, key: &Bytes) {
        assert!(self.now(key).is_some(), "a deletion of nothing");
        let mod_revision = self.revision + 1;
        let kv = KeyValue { key: key.clone(), mod_revision, ..Default::default() };
        self.push(Event { deleted: true, kv });
    }

    fn push(&mut self, event: Event) {
        let revision = Revision { main: self.revision + 1, sub: self.sub };
        self.sub += 1;
        self.bytes += event.row_bytes();
        self.rows.put(RowKey::Event(revision), event.to_wire().encode_to_vec());
        self.events.entry(event.kv.key.clone()).or_default().push((revision, event));
    }

    /// The write under way is complete. Returns the revision as of now.
    pub(crate) fn end_write(&mut self) -> i64 {
        self.revision = self.revision();
        self.sub = 0;
        self.revision
    }

    /// Whether a write that takes so much more has room.
    pub(crate) fn check_room(&self, more: usize) -> Result<(), EtcdError> {
        let leases = self.store.leases.weight() * EVENT_BYTES;
        let all = self.store.size().bytes + leases + self.bytes + more;
        if all <= SPACE_BYTES_MAX { Ok(()) } else { Err(EtcdError::NoSpace) }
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
            None => self.store.leases.get(&id).map(|lease| lease.terms),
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
                Some(kv) if kv.lease == lease => drop(keys.insert(key.clone())),
                _ => drop(keys.remove(key)),
            }
        }
        keys
    }
}

fn newest(events: &[(Revision, Event)], revision: i64) -> Option<&Event> {
    let (_, event) = events.iter().rev().find(|(at, _)| at.main <= revision)?;
    Some(event)
}
