//! An event as the index holds it, and the way to a value that lies on the disk.
//!
//! A row never changes, so any row that is found is the right row. A row may be gone: a copy of the
//! keys can outlive a compaction and its sweep.

use std::cell::Cell;
use std::fmt;

use bytes::Bytes;
use proto::mvccpb::event::EventType;
use proto::mvccpb::{self, KeyValue};

use crate::rows::{self, Revision, RowKey};
use crate::{DELETION_BYTES, EVENT_BYTES, EtcdError};

/// A value stays in memory if it at most doubles the size of its entry in the index.
pub const RESIDENT_BYTES_MAX: usize = EVENT_BYTES;

/// A call that may not wait copies so many bytes of values at most.
const QUICK_BYTES_MAX: usize = 1 << 20;

/// The rows of a replica, for the values that the index does not hold.
pub trait Rows: Send + Sync {
    /// The value of a row. `None`: the row is gone, or cannot be read now.
    fn row(&self, key: &[u8]) -> Option<Bytes>;
}

impl fmt::Debug for dyn Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Rows")
    }
}

/// A put or a deletion of a key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Event {
    /// The key's state after the event, without a value that is `on_disk`. For a deletion, only the
    /// key and the revision are set.
    pub(crate) kv: KeyValue,
    /// The length of a value that only the row has; else 0.
    on_disk: u32,
    sub: u32,
}

impl Event {
    /// A put whose value is in memory.
    pub(crate) fn put(kv: KeyValue, sub: u32) -> Self {
        assert!(kv.version > 0, "a put without a version would be a deletion");
        Self { kv, on_disk: 0, sub }
    }

    pub(crate) fn deletion(key: Bytes, revision: Revision) -> Self {
        let kv = KeyValue { key, mod_revision: revision.main, ..KeyValue::default() };
        Self { kv, on_disk: 0, sub: revision.sub }
    }

    /// The event of a row. The event shares the row's memory.
    pub(crate) fn read(revision: Revision, row: &Bytes) -> Result<Self, String> {
        let event: mvccpb::Event = rows::read_message(row)?;
        let is_deletion = event.r#type() == EventType::Delete;
        match event.kv.filter(|kv| kv.mod_revision == revision.main) {
            Some(kv) if is_deletion => Ok(Self::deletion(kv.key, revision)),
            Some(kv) if kv.version > 0 => Ok(Self::put(kv, revision.sub)),
            _ => Err("no event of this revision".to_owned()),
        }
    }

    /// The same event in memory of its own, because a row is a part of a large entry of the log.
    /// `key` is the index's copy of the key.
    pub(crate) fn detached(mut self, key: Bytes, may_leave_value: bool) -> Self {
        let value = std::mem::take(&mut self.kv.value);
        if may_leave_value && value.len() > RESIDENT_BYTES_MAX {
            self.on_disk = u32::try_from(value.len()).expect("a row is smaller");
        } else {
            self.kv.value = Bytes::copy_from_slice(&value);
        }
        self.kv.key = key;
        self
    }

    pub(crate) fn revision(&self) -> Revision {
        Revision { main: self.kv.mod_revision, sub: self.sub }
    }

    pub(crate) fn is_deletion(&self) -> bool {
        self.kv.version == 0
    }

    /// The event if it is a put.
    pub(crate) fn live(&self) -> Option<&Self> {
        (!self.is_deletion()).then_some(self)
    }

    /// The length of the value, wherever it lies.
    pub(crate) fn value_len(&self) -> usize {
        self.kv.value.len() + self.on_disk as usize
    }

    /// The event's size in bytes, including overhead.
    pub(crate) fn bytes(&self) -> usize {
        self.memory() + self.on_disk as usize
    }

    /// The part of the size that lies in memory.
    pub(crate) fn memory(&self) -> usize {
        self.kv.key.len() + self.kv.value.len() + EVENT_BYTES
    }

    /// An upper bound on the event's size in a proposal.
    pub(crate) fn row_bytes(&self) -> usize {
        if self.is_deletion() { self.kv.key.len() + DELETION_BYTES } else { self.bytes() }
    }

    /// The row of an event that holds its value.
    pub(crate) fn row(&self) -> Vec<u8> {
        assert!(self.on_disk == 0, "the row is written already");
        prost::Message::encode_to_vec(&self.to_wire(self.kv.clone()))
    }

    /// The event as a message, with the `kv` that [`Values::whole`] gives.
    pub(crate) fn to_wire(&self, kv: KeyValue) -> mvccpb::Event {
        let kind = if self.is_deletion() { EventType::Delete } else { EventType::Put };
        mvccpb::Event { r#type: kind.into(), kv: Some(kv), prev_kv: None }
    }
}

/// Reads the values of one call. A value that cannot be read is given as empty, so that the rules
/// need no way out in the middle of a transaction; [`check`](Self::check) then voids the call.
pub(crate) struct Values<'a> {
    rows: Option<&'a dyn Rows>,
    may_wait: bool,
    /// So many bytes of values may be read ...
    bytes_max: usize,
    /// ... and so many were asked for.
    wanted: Cell<usize>,
    has_failed: Cell<bool>,
}

impl<'a> Values<'a> {
    pub(crate) fn new(rows: Option<&'a dyn Rows>, may_wait: bool, bytes_max: usize) -> Self {
        Self { rows, may_wait, bytes_max, wanted: Cell::new(0), has_failed: Cell::new(false) }
    }

    pub(crate) fn value(&self, event: &Event) -> Bytes {
        if event.on_disk == 0 {
            return event.kv.value.clone();
        }
        self.wanted.set(self.wanted.get() + event.value_len());
        let bytes_max = if self.may_wait { self.bytes_max } else { QUICK_BYTES_MAX };
        let is_hopeless = self.has_failed.get() || self.wanted.get() > bytes_max;
        let value = if is_hopeless { None } else { self.read(event) };
        self.has_failed.set(value.is_none());
        value.unwrap_or_default()
    }

    fn read(&self, event: &Event) -> Option<Bytes> {
        let row = self.rows?.row(&Bytes::from(RowKey::Event(event.revision())))?;
        let read = Event::read(event.revision(), &row).ok()?;
        (read.kv.key == event.kv.key && read.value_len() == event.value_len())
            .then_some(read.kv.value)
    }

    /// The key's state after the event, with its value.
    pub(crate) fn whole(&self, event: &Event) -> KeyValue {
        KeyValue { value: self.value(event), ..event.kv.clone() }
    }

    /// Whether all values that were given are real.
    pub(crate) fn check(&self) -> Result<(), EtcdError> {
        match (self.has_failed.get(), self.may_wait) {
            (false, _) => Ok(()),
            _ if self.wanted.get() > self.bytes_max => Err(EtcdError::AnswerTooLarge),
            (true, false) => Err(EtcdError::Deferred { bytes: self.wanted.get() }),
            (true, true) => Err(EtcdError::Unreadable),
        }
    }
}
