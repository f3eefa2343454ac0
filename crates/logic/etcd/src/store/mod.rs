//! The index: every event by revision, and the events of each key. Replicas that have applied the
//! same rows have equal indexes.
//!
//! `tree` makes copies cheap, `event` leads to the values that stay on the disk, `removal` makes
//! many events of one row, and `terms` is a lease as its row has it.

pub(crate) mod event;
pub(crate) mod removal;
pub(crate) mod terms;
pub(crate) mod tree;

use std::sync::Arc;

use bytes::Bytes;

use crate::rows::{self, RESTORED_SUB, Revision, RowKey};
use crate::span::Span;
use crate::store::event::Event;
use crate::store::removal::Removal;
use crate::store::terms::Terms;
use crate::store::tree::{Tree, Weigh};

/// Whether the owner depends on a key. The value of such a key stays in memory, and the key can be
/// written when others have filled the space.
pub type IsOwn = fn(&[u8]) -> bool;

/// Counts and sizes of keys and events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EtcdSize {
    /// Number of live keys.
    pub keys: usize,
    /// Size of the live keys in bytes.
    pub live_bytes: usize,
    /// Number of retained events.
    pub events: usize,
    /// Size of the retained events in bytes.
    pub bytes: usize,
    /// The part of `live_bytes` that lies in memory.
    pub live_memory: usize,
    /// The part of `bytes` that lies in memory.
    pub memory: usize,
    /// The part of `bytes` that is of the owner's keys.
    pub own_bytes: usize,
}

impl EtcdSize {
    /// Events that are not the newest put of a key.
    pub fn history_events(&self) -> usize {
        self.events - self.keys
    }

    /// Size of the history events in bytes.
    pub fn history_bytes(&self) -> usize {
        self.bytes - self.live_bytes
    }
}

/// The events of a key, by revision.
#[derive(Clone, Debug)]
pub(crate) struct History {
    pub(crate) newest: Revision,
    event: Arc<Event>,
    /// Whether the newest event is a put.
    is_live: bool,
    /// The places of all events but the newest. Each put copies a part of them, which would take
    /// far longer with a count of references for each.
    older: Tree<Revision, ()>,
}

/// All events, by revision.
pub(crate) type Events = Tree<Revision, Arc<Event>>;

impl History {
    fn new(revision: Revision, event: Arc<Event>) -> Self {
        Self { newest: revision, is_live: !event.is_deletion(), event, older: Tree::default() }
    }

    fn add(&mut self, revision: Revision, event: Arc<Event>) {
        if revision < self.newest {
            self.older.insert(revision, ());
            return;
        }
        (self.is_live, self.event) = (!event.is_deletion(), event);
        self.older.insert(std::mem::replace(&mut self.newest, revision), ());
    }

    /// Returns whether another event is left.
    fn remove(&mut self, revision: Revision, events: &Events) -> bool {
        if revision != self.newest {
            self.older.remove(&revision);
            return true;
        }
        let Some(event) = self.older_to(revision, events) else { return false };
        (self.newest, self.event) = (event.revision(), event.clone());
        self.is_live = !self.event.is_deletion();
        self.older.remove(&self.newest);
        true
    }

    /// The last of the older events up to a place.
    fn older_to<'a>(&self, place: Revision, events: &'a Events) -> Option<&'a Arc<Event>> {
        let (found, ()) = self.older.last_to(&place)?;
        Some(events.get(found).expect("an event leaves its history when it goes"))
    }

    /// The newest event if it is a put.
    pub(crate) fn live(&self) -> Option<&Event> {
        self.is_live.then_some(&*self.event)
    }

    /// The last event up to the end of a revision.
    pub(crate) fn at<'a>(&'a self, revision: i64, events: &'a Events) -> Option<&'a Event> {
        if self.newest.main <= revision {
            return Some(&self.event);
        }
        Some(self.older_to(Revision { main: revision, sub: u32::MAX }, events)?)
    }

    /// The last event before a revision.
    pub(crate) fn before<'a>(
        &'a self,
        revision: Revision,
        events: &'a Events,
    ) -> Option<&'a Event> {
        if self.newest < revision {
            return Some(&self.event);
        }
        // Events of a revision are counted from zero.
        let before = match revision.sub.checked_sub(1) {
            Some(sub) => Revision { sub, ..revision },
            None => Revision { main: revision.main - 1, sub: u32::MAX },
        };
        Some(self.older_to(before, events)?)
    }

    /// Whether a later event than this one happened up to a revision.
    pub(crate) fn is_superseded(&self, revision: Revision, by: i64, events: &Events) -> bool {
        self.at(by, events).is_some_and(|event| event.revision() > revision)
    }
}

/// Live keys are counted.
impl Weigh for History {
    fn weight(&self) -> usize {
        usize::from(self.is_live)
    }
}

impl Weigh for Arc<Event> {}
impl Weigh for Revision {}
impl Weigh for Terms {}
impl Weigh for () {}

/// See the module's text. A copy costs next to nothing.
#[derive(Clone, Debug)]
pub(crate) struct EtcdStore {
    pub(crate) events: Events,
    pub(crate) keys: Tree<Bytes, History>,
    /// The keys of each lease. The lease itself may not be read yet.
    attached: Tree<(i64, Bytes), ()>,
    pub(crate) leases: Tree<i64, Terms>,
    /// The first event of each removal whose row exists, and the end of its events.
    pub(crate) removals: Tree<Revision, Revision>,
    /// Of the newest write.
    pub(crate) revision: i64,
    /// Revisions below this one are given up. 0: none.
    pub(crate) compacted: i64,
    /// The highest revision of which this index has lost an event since it was made.
    pub(crate) lost: i64,
    /// How many live keys a client has put, and no restore.
    pub(crate) unrestored: usize,
    pub(crate) is_own: IsOwn,
    size: EtcdSize,
}

impl EtcdStore {
    /// The revision of a store to which nothing was written is 1, as in etcd.
    pub(crate) fn new(is_own: IsOwn) -> Self {
        Self {
            events: Tree::default(),
            keys: Tree::default(),
            attached: Tree::default(),
            leases: Tree::default(),
            removals: Tree::default(),
            revision: 1,
            compacted: 0,
            lost: 0,
            unrestored: 0,
            is_own,
            size: EtcdSize::default(),
        }
    }

    /// With `has_rows` a large value is left in its row.
    pub(crate) fn apply_put(
        &mut self,
        row: RowKey,
        value: &Bytes,
        has_rows: bool,
    ) -> Result<(), String> {
        match row {
            RowKey::Event(revision) => {
                let event = Event::read(revision, value)?;
                let key = match self.keys.get(&event.kv.key) {
                    Some(history) => history.event.kv.key.clone(),
                    None => Bytes::copy_from_slice(&event.kv.key),
                };
                let may_leave_value = has_rows && !(self.is_own)(&key);
                self.put_event(event.detached(key, may_leave_value));
            }
            RowKey::Removal(first) => drop(self.remove(&Removal::read(value)?, first)),
            RowKey::Compacted => {
                let compacted = rows::read_u64(value)?;
                let compacted = i64::try_from(compacted).map_err(|_| "not a revision")?;
                self.compacted = self.compacted.max(compacted);
                self.revision = self.revision.max(compacted);
            }
            RowKey::Lease(id) => self.leases.insert(id, Terms::read(value)?),
        }
        Ok(())
    }

    pub(crate) fn apply_delete(&mut self, row: RowKey) -> Result<(), String> {
        match row {
            RowKey::Event(revision) => self.remove_event(revision),
            RowKey::Removal(first) => drop(self.removals.remove(&first)),
            RowKey::Lease(id) => drop(self.leases.remove(&id)),
            RowKey::Compacted => return Err("cannot be deleted".to_owned()),
        }
        Ok(())
    }

    /// Events may come in any order. An event of a removal comes twice: see `removal`.
    pub(crate) fn put_event(&mut self, event: Event) {
        let (revision, event) = (event.revision(), Arc::new(event));
        if event.is_deletion() && self.events.get(&revision).is_some() {
            return;
        }
        let key = &event.kv.key;
        self.size.events += 1;
        self.size.bytes += event.bytes();
        self.size.memory += event.memory();
        self.size.own_bytes += self.own_bytes(&event);
        self.events.insert(revision, event.clone());
        let mut newest = None;
        self.keys.update(key, |history| {
            let before = history.event.clone();
            history.add(revision, event.clone());
            newest = Some((before, history.event.clone()));
        });
        match newest {
            Some((before, now)) => self.move_newest(Some(&before), Some(&now)),
            None => {
                self.move_newest(None, Some(&event));
                self.keys.insert(key.clone(), History::new(revision, event.clone()));
            }
        }
        self.revision = self.revision.max(revision.main);
    }

    fn remove_event(&mut self, revision: Revision) {
        let Some(event) = self.events.remove(&revision) else { return };
        let key = &event.kv.key;
        self.lost = self.lost.max(revision.main);
        self.size.events -= 1;
        self.size.bytes -= event.bytes();
        self.size.memory -= event.memory();
        self.size.own_bytes -= self.own_bytes(&event);
        let (mut before, mut now) = (None, None);
        self.keys.update(key, |history| {
            before = Some(history.event.clone());
            now = history.remove(revision, &self.events).then(|| history.event.clone());
        });
        if now.is_none() {
            self.keys.remove(key);
        }
        self.move_newest(before.as_deref(), now.as_deref());
        assert!(self.size.keys <= self.size.events, "{:?}", self.size);
    }

    fn own_bytes(&self, event: &Event) -> usize {
        if (self.is_own)(&event.kv.key) { event.bytes() } else { 0 }
    }

    /// The newest event of a key is another one, or there is none: for what is counted by live
    /// keys, and for the key's lease.
    fn move_newest(&mut self, before: Option<&Event>, now: Option<&Event>) {
        let (before, now) = (before.and_then(Event::live), now.and_then(Event::live));
        if let Some(put) = before {
            self.size.keys -= 1;
            self.unrestored -= usize::from(put.revision().sub < RESTORED_SUB);
            self.size.live_bytes -= put.bytes();
            self.size.live_memory -= put.memory();
        }
        if let Some(put) = now {
            self.size.keys += 1;
            self.unrestored += usize::from(put.revision().sub < RESTORED_SUB);
            self.size.live_bytes += put.bytes();
            self.size.live_memory += put.memory();
        }
        let attachment = |put: Option<&Event>| {
            put.filter(|put| put.kv.lease != 0).map(|put| (put.kv.lease, put.kv.key.clone()))
        };
        let (before, now) = (attachment(before), attachment(now));
        if before != now {
            before.into_iter().for_each(|before| _ = self.attached.remove(&before));
            now.into_iter().for_each(|now| self.attached.insert(now, ()));
        }
    }

    /// Whether the events after a revision are not all here: some are swept, or a restore has
    /// skipped revisions.
    pub(crate) fn has_gap_after(&self, revision: i64) -> bool {
        let is_skipped = |main| self.events.get(&Revision::first(main)).is_none();
        self.lost > revision || (revision + 1..self.compacted).any(is_skipped)
    }

    /// The put that a key had at the end of a revision.
    pub(crate) fn at(&self, key: &[u8], revision: i64) -> Option<&Event> {
        self.keys.get(key)?.at(revision, &self.events)?.live()
    }

    /// The keys of a span as of the end of a revision, in their order.
    pub(crate) fn in_span(&self, span: &Span, revision: i64) -> impl Iterator<Item = &Event> {
        let keys = self.keys.from(span.start()).take_while(|(key, _)| span.contains(key));
        keys.filter_map(move |(_, history)| history.at(revision, &self.events)?.live())
    }

    /// The keys from one on, in their order.
    pub(crate) fn from(&self, start: &[u8]) -> impl Iterator<Item = &Event> {
        self.keys.from(start).filter_map(|(_, history)| history.live())
    }

    /// How many keys a span had at the end of a revision: those of now, without the ones that came
    /// since, and with those that went.
    pub(crate) fn count(&self, span: &Span, revision: i64) -> usize {
        if let Span::One(key) = span {
            return usize::from(self.at(key, revision).is_some());
        }
        let below_end = match span.end() {
            Some(end) => self.keys.weight_below(&end[..]),
            None => self.keys.weight(),
        };
        let now = below_end.saturating_sub(self.keys.weight_below(span.start()));
        let mut came = 0;
        let mut went = 0;
        let later = Revision { main: revision, sub: u32::MAX };
        for (_, event) in self.events.from(&later) {
            if span.contains(&event.kv.key) {
                came += usize::from(event.kv.version == 1);
                went += usize::from(event.is_deletion());
            }
        }
        now + went - came
    }

    /// The keys of a lease.
    pub(crate) fn keys_of(&self, lease: i64) -> impl Iterator<Item = &Bytes> {
        let attached = self.attached.from(&(lease, Bytes::new()));
        attached.take_while(move |((of, _), ())| *of == lease).map(|((_, key), ())| key)
    }

    pub(crate) fn size(&self) -> EtcdSize {
        self.size
    }
}
