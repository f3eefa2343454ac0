//! The in-memory form of etcd's rows: every event by revision, and the events of each key.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use base::Instant;
use bytes::Bytes;
use proto::mvccpb::event::EventType;
use proto::mvccpb::{self, KeyValue};

use crate::lease::Lease;
use crate::rows::{self, Revision, RowKey};
use crate::span::Span;
use crate::tree::{Tree, Weigh};
use crate::{DELETION_BYTES, EVENT_BYTES, HISTORY_TIME};

/// The writes of so much time have one mark.
const MARK_INTERVAL: Duration = Duration::from_secs(300);

/// When some revisions were written.
#[derive(Clone, Copy, Debug)]
struct Mark {
    first: Instant,
    last: Instant,
    /// The last of them.
    revision: i64,
}

/// A put or a deletion of a key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Event {
    pub(crate) deleted: bool,
    /// The key's state after the event. For a deletion, only the key and the revision are set.
    pub(crate) kv: KeyValue,
}

impl Event {
    /// The key's state after the event; `None` for a deletion.
    pub(crate) fn live(&self) -> Option<&KeyValue> {
        (!self.deleted).then_some(&self.kv)
    }

    /// The event's size in bytes, including overhead.
    pub(crate) fn bytes(&self) -> usize {
        self.kv.key.len() + self.kv.value.len() + EVENT_BYTES
    }

    /// The lease and size of a key whose newest event is this event.
    fn newest(&self) -> Newest {
        Newest { lease: self.kv.lease, bytes: self.bytes() }
    }

    /// An upper bound on the event's size in a proposal.
    pub(crate) fn row_bytes(&self) -> usize {
        if self.deleted { self.kv.key.len() + DELETION_BYTES } else { self.bytes() }
    }

    pub(crate) fn to_wire(&self) -> mvccpb::Event {
        let kind = if self.deleted { EventType::Delete } else { EventType::Put };
        mvccpb::Event { r#type: kind.into(), kv: Some(self.kv.clone()), prev_kv: None }
    }

    fn read(value: &Bytes) -> Result<Self, String> {
        let event: mvccpb::Event = rows::read_message(value)?;
        let deleted = event.r#type() == EventType::Delete;
        let kv = event.kv.ok_or("an event of no key")?;
        Ok(Self { deleted, kv })
    }
}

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

/// The keys of the rows that tell the revision, each range from its first key up to the second: of
/// these the last row of each will do.
pub const REVISION_ROWS: [(&[u8], &[u8]); 2] =
    [(b"etcd/event/", b"etcd/event0"), (b"etcd/compacted", b"etcd/compacted\0")];

/// The revision that rows tell, for a node that holds a copy of the rows and does not lead. Rows
/// that cannot be read are left out.
pub fn known_revision<'a>(rows: impl IntoIterator<Item = (&'a Bytes, &'a Bytes)>) -> i64 {
    let revisions = rows.into_iter().filter_map(|(key, value)| match RowKey::parse(key)? {
        RowKey::Event(revision) => Some(revision.main),
        RowKey::Compacted => i64::try_from(rows::read_u64(value).ok()?).ok(),
        RowKey::Lease(_) => None,
    });
    revisions.max().unwrap_or(EtcdStore::default().revision)
}

/// The size of a key's newest put, and the lease that the key is attached to.
#[derive(Clone, Copy, Debug)]
struct Newest {
    lease: i64,
    bytes: usize,
}

/// The events of a key, by revision.
#[derive(Clone, Debug)]
pub(crate) struct History {
    pub(crate) newest: Revision,
    event: Arc<Event>,
    /// Whether the newest event is a put.
    is_live: bool,
    /// All events but the newest.
    older: Tree<Revision, Arc<Event>>,
}

impl History {
    fn new(revision: Revision, event: Arc<Event>) -> Self {
        Self { newest: revision, is_live: !event.deleted, event, older: Tree::default() }
    }

    fn add(&mut self, revision: Revision, event: Arc<Event>) {
        if revision < self.newest {
            self.older.insert(revision, event);
            return;
        }
        self.is_live = !event.deleted;
        let event = std::mem::replace(&mut self.event, event);
        self.older.insert(std::mem::replace(&mut self.newest, revision), event);
    }

    /// Returns whether another event is left.
    fn remove(&mut self, revision: Revision) -> bool {
        if revision != self.newest {
            self.older.remove(&revision);
            return true;
        }
        let Some((newest, event)) = self.older.last_to(&revision) else { return false };
        (self.newest, self.event) = (*newest, event.clone());
        self.is_live = !self.event.deleted;
        self.older.remove(&self.newest.clone());
        true
    }

    /// The newest event if it is a put.
    pub(crate) fn live(&self) -> Option<&Event> {
        self.is_live.then_some(&*self.event)
    }

    /// The last event up to the end of a revision.
    pub(crate) fn at(&self, revision: i64) -> Option<&Event> {
        if self.newest.main <= revision {
            return Some(&self.event);
        }
        let (_, event) = self.older.last_to(&Revision { main: revision, sub: u32::MAX })?;
        Some(event)
    }

    /// The event before one.
    pub(crate) fn before(&self, revision: Revision) -> Option<&Event> {
        // Events of a revision are counted from zero.
        let before = match revision.sub.checked_sub(1) {
            Some(sub) => Revision { sub, ..revision },
            None => Revision { main: revision.main - 1, sub: u32::MAX },
        };
        let (_, event) = self.older.last_to(&before)?;
        Some(event)
    }

    /// Whether a later event than this one happened up to a revision.
    pub(crate) fn is_superseded(&self, revision: Revision, by: i64) -> bool {
        let after = Revision { main: revision.main, sub: revision.sub + 1 };
        let next = self.older.from(&after).next().map(|(next, _)| *next);
        revision < self.newest && next.unwrap_or(self.newest).main <= by
    }
}

/// Live keys are counted.
impl Weigh for History {
    fn weight(&self) -> usize {
        usize::from(self.is_live)
    }
}

impl Weigh for Arc<Event> {}
impl Weigh for Lease {}
impl Weigh for () {}

/// See the module's text. A copy costs next to nothing.
#[derive(Clone, Debug)]
pub(crate) struct EtcdStore {
    pub(crate) events: Tree<Revision, Arc<Event>>,
    pub(crate) keys: Tree<Bytes, History>,
    /// The keys of each lease. The lease itself may not be read yet.
    attached: Tree<(i64, Bytes), ()>,
    pub(crate) leases: Tree<i64, Lease>,
    /// Leases that were granted or read, and whose time has not begun.
    unstarted: Vec<i64>,
    /// Of the newest write.
    pub(crate) revision: i64,
    /// Revisions below this one are given up. 0: none.
    pub(crate) compacted: i64,
    /// Where the sweep of what was given up goes on; `None` when there is nothing to sweep.
    pub(crate) sweep: Option<Revision>,
    /// How old history is. Not in rows, so a new leader keeps history for longer.
    marks: VecDeque<Mark>,
    /// The last lease id that was made up here.
    pub(crate) last_lease: i64,
    size: EtcdSize,
}

impl Default for EtcdStore {
    /// The revision of a store to which nothing was written is 1, as in etcd.
    fn default() -> Self {
        Self {
            events: Tree::default(),
            keys: Tree::default(),
            attached: Tree::default(),
            leases: Tree::default(),
            unstarted: Vec::new(),
            revision: 1,
            compacted: 0,
            sweep: None,
            marks: VecDeque::new(),
            last_lease: 0,
            size: EtcdSize::default(),
        }
    }
}

impl EtcdStore {
    pub(crate) fn apply_put(&mut self, row: RowKey, value: &Bytes) -> Result<(), String> {
        match row {
            RowKey::Event(revision) => {
                let event = Event::read(value)?;
                self.put_event(revision, event);
            }
            RowKey::Compacted => {
                let compacted = rows::read_u64(value)?;
                let compacted = i64::try_from(compacted).map_err(|_| "not a revision")?;
                self.compacted = self.compacted.max(compacted);
                self.revision = self.revision.max(compacted);
                self.sweep = Some(Revision::default());
            }
            RowKey::Lease(id) => {
                let mut lease = Lease::read(value)?;
                if let Some(old) = self.leases.get(&id) {
                    lease.follow(old);
                }
                if !lease.has_begun() {
                    self.unstarted.push(id);
                }
                self.leases.insert(id, lease);
            }
        }
        Ok(())
    }

    pub(crate) fn apply_delete(&mut self, row: RowKey) {
        match row {
            RowKey::Event(revision) => self.remove_event(revision),
            RowKey::Lease(id) => drop(self.leases.remove(&id)),
            RowKey::Compacted => unreachable!("no plan deletes that row"),
        }
    }

    /// Events may come in any order: a new leader reads them as it finds them.
    fn put_event(&mut self, revision: Revision, event: Event) {
        let key = event.kv.key.clone();
        let event = Arc::new(event);
        self.size.events += 1;
        self.size.bytes += event.bytes();
        self.events.insert(revision, event.clone());
        if let Some(history) = self.keys.get(&key) {
            let before = history.live().map(Event::newest);
            let mut now = None;
            self.keys.update(&key, |history| {
                history.add(revision, event);
                now = history.live().map(Event::newest);
            });
            self.move_newest(&key, before, now);
        } else {
            self.move_newest(&key, None, event.live().map(|_| event.newest()));
            self.keys.insert(key, History::new(revision, event));
        }
        self.revision = self.revision.max(revision.main);
    }

    fn remove_event(&mut self, revision: Revision) {
        let Some(event) = self.events.remove(&revision) else { return };
        let key = &event.kv.key;
        self.size.events -= 1;
        self.size.bytes -= event.bytes();
        let mut is_left = true;
        let mut before = None;
        let mut now = None;
        self.keys.update(key, |history| {
            before = history.live().map(Event::newest);
            is_left = history.remove(revision);
            now = history.live().filter(|_| is_left).map(Event::newest);
        });
        if !is_left {
            self.keys.remove(key);
        }
        self.move_newest(key, before, now);
        assert!(self.size.keys <= self.size.events, "{:?}", self.size);
    }

    /// The newest put of a key is another one, or there is none: for what is counted by these, and
    /// for the key's lease.
    fn move_newest(&mut self, key: &Bytes, before: Option<Newest>, now: Option<Newest>) {
        if let Some(place) = before {
            self.size.keys -= 1;
            self.size.live_bytes -= place.bytes;
        }
        if let Some(place) = now {
            self.size.keys += 1;
            self.size.live_bytes += place.bytes;
        }
        let lease = |place: Option<Newest>| place.map_or(0, |place| place.lease);
        let before = lease(before);
        let now = lease(now);
        if before != now {
            if before != 0 {
                self.attached.remove(&(before, key.clone()));
            }
            if now != 0 {
                self.attached.insert((now, key.clone()), ());
            }
        }
    }

    /// The key as of the end of a revision.
    pub(crate) fn at(&self, key: &[u8], revision: i64) -> Option<&KeyValue> {
        self.keys.get(key)?.at(revision)?.live()
    }

    /// The keys of a span as of the end of a revision, in their order.
    pub(crate) fn in_span(&self, span: &Span, revision: i64) -> impl Iterator<Item = &KeyValue> {
        let keys = self.keys.from(span.start()).take_while(|(key, _)| span.contains(key));
        keys.filter_map(move |(_, history)| history.at(revision)?.live())
    }

    /// The keys from one on, in their order.
    pub(crate) fn from(&self, start: &[u8]) -> impl Iterator<Item = &KeyValue> {
        self.keys.from(start).filter_map(|(_, history)| history.live()?.live())
    }

    /// How many keys a span had at the end of a revision: those of now, without the ones that came
    /// since, and with those that went.
    pub(crate) fn count(&self, span: &Span, revision: i64) -> usize {
        let below_end = match span.end() {
            Some(end) => self.keys.weight_below(&end[..]),
            None => self.keys.weight(),
        };
        let now = below_end.saturating_sub(self.keys.weight_below(span.start()));
        let mut came = 0;
        let mut went = 0;
        for (_, event) in self.events.from(&Revision::first(revision.saturating_add(1))) {
            if span.contains(&event.kv.key) {
                came += usize::from(!event.deleted && event.kv.version == 1);
                went += usize::from(event.deleted);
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

    /// Remembers when there was which revision.
    pub(crate) fn mark(&mut self, now: Instant) {
        let revision = self.revision;
        match self.marks.back_mut() {
            Some(last) if last.revision == revision => {}
            Some(last) if now.since(last.first) < MARK_INTERVAL => {
                (last.last, last.revision) = (now, revision);
            }
            _ => self.marks.push_back(Mark { first: now, last: now, revision }),
        }
        while self.marks.get(1).is_some_and(|mark| now.since(mark.last) >= HISTORY_TIME) {
            self.marks.pop_front();
        }
    }

    /// The newest revision that is known to be old; 0 if none is.
    pub(crate) fn old_revision(&self, now: Instant) -> i64 {
        let old = self.marks.front().filter(|mark| now.since(mark.last) >= HISTORY_TIME);
        old.map_or(0, |mark| mark.revision)
    }

    /// Leases that have just been granted or read begin to run.
    pub(crate) fn start_leases(&mut self, now: Instant) {
        for id in std::mem::take(&mut self.unstarted) {
            self.leases.update(&id, |lease| lease.start(now));
        }
    }
}
