//! All that a snapshot file holds: the retained events, and the leases.

use bytes::Bytes;
use prost::Message;
use proto::mvccpb::KeyValue;

use crate::rows::Revision;
use crate::store::event::Event;
use crate::{EtcdError, EtcdKeys};

/// A retained event, without its key and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventHandle {
    /// The revision of the write.
    pub main: i64,
    /// The event's number within the write.
    pub sub: u32,
    /// Whether the event is a deletion.
    pub deleted: bool,
    /// The encoded length of the result of [`EtcdKeys::read`].
    pub bytes: usize,
}

/// etcd stores only the key of a deletion.
fn stored(kv: KeyValue) -> KeyValue {
    if kv.version > 0 { kv } else { KeyValue { key: kv.key, ..KeyValue::default() } }
}

/// The encoded length of what [`stored`] gives, without a look at the disk.
fn stored_bytes(event: &Event) -> usize {
    // A tag, the length and the bytes; an empty value is left out.
    let value = Some(event.value_len()).filter(|len| *len > 0);
    let value = value.map_or(0, |len| 1 + prost::length_delimiter_len(len) + len);
    stored(KeyValue { value: Bytes::new(), ..event.kv.clone() }).encoded_len() + value
}

impl EtcdKeys {
    /// The events behind `after` in revision order, as they will be once the sweep has ended.
    pub fn events_after(&self, after: Option<EventHandle>) -> impl Iterator<Item = EventHandle> {
        let store = &*self.store;
        let after = after.map_or(Revision::default(), |it| Revision { main: it.main, sub: it.sub });
        let is_given_up = move |revision: Revision, event: &Event| {
            let history = || store.keys.get(&event.kv.key).expect("each event is in a history");
            revision.main < store.compacted
                && (event.is_deletion()
                    || history().is_superseded(revision, store.compacted, &store.events))
        };
        let events = store.events.from(&after);
        events.filter(move |(at, event)| **at > after && !is_given_up(**at, event)).map(
            |(at, event)| EventHandle {
                main: at.main,
                sub: at.sub,
                deleted: event.is_deletion(),
                bytes: stored_bytes(event),
            },
        )
    }

    /// The key as an event left it; of a deletion, the key alone.
    pub fn read(&self, event: EventHandle) -> Result<KeyValue, EtcdError> {
        let found = self.store.events.get(&Revision { main: event.main, sub: event.sub });
        self.state_after(found.ok_or(EtcdError::Compacted)?).map(stored)
    }

    /// The id of each lease, and its time to live as granted, in seconds.
    pub fn lease_terms(&self) -> impl Iterator<Item = (i64, i64)> {
        self.store.leases.from(&i64::MIN).map(|(id, lease)| (*id, lease.ttl))
    }
}
