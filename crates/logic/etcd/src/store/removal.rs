//! Removals: deletions of more keys than fit into a proposal.
//!
//! ```text
//!   one row with the range ──> each replica makes the events in its index     all or nothing
//!                          ──> the leader writes their rows, step by step     see `chores`
//!                          ──> the leader deletes the removal's row
//! ```
//!
//! Invariant: nothing is swept while a removal's row exists. So the keys that were live before the
//! removal can be found at any time, and every replica makes the same events of them.

use bytes::Bytes;
use proto::etcdserverpb::DeleteRangeRequest;

use crate::rows::{self, Revision};
use crate::span::Span;
use crate::store::EtcdStore;
use crate::store::event::Event;

/// The keys of a deletion.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Removal {
    /// All keys of a range.
    Range { key: Bytes, range_end: Bytes },
    /// All keys of a lease.
    Lease(i64),
}

const RANGE: u8 = b'r';
const LEASE: u8 = b'l';

impl Removal {
    pub(crate) fn row(&self) -> Vec<u8> {
        match self.clone() {
            Self::Range { key, range_end } => {
                let range = DeleteRangeRequest { key, range_end, prev_kv: false };
                [&[RANGE][..], &prost::Message::encode_to_vec(&range)].concat()
            }
            Self::Lease(id) => [&[LEASE][..], &id.to_be_bytes()].concat(),
        }
    }

    pub(crate) fn read(row: &Bytes) -> Result<Self, String> {
        match row.first() {
            Some(&RANGE) => {
                let DeleteRangeRequest { key, range_end, .. } =
                    rows::read_message(&row.slice(1..))?;
                Ok(Self::Range { key, range_end })
            }
            Some(&LEASE) => Ok(Self::Lease(rows::read_u64(&row[1..])?.cast_signed())),
            _ => Err(rows::UNKNOWN.to_owned()),
        }
    }
}

impl EtcdStore {
    /// Makes the events of a removal, from `first` on in the order of the keys, and returns how
    /// many there are. All earlier events must be in the index; later events may be.
    pub(crate) fn remove(&mut self, removal: &Removal, first: Revision) -> u32 {
        let (span, lease) = match removal {
            Removal::Range { key, range_end } => (Span::new(key, range_end), None),
            Removal::Lease(id) => (Span::From(Bytes::new()), Some(*id)),
        };
        let is_meant = |put: &Event| lease.is_none_or(|lease| put.kv.lease == lease);
        let keys = self.keys.from(span.start()).take_while(|(key, _)| span.contains(key));
        let puts = keys.filter_map(|(_, history)| history.before(first, &self.events)?.live());
        let keys: Vec<Bytes> =
            puts.filter(|put| is_meant(put)).map(|put| put.kv.key.clone()).collect();
        let mut next = first;
        for key in keys {
            self.put_event(Event::deletion(key, next));
            next.sub += 1;
        }
        self.removals.insert(first, next);
        next.sub - first.sub
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes_hold_and_damage_is_refused() {
        let range = Removal::Range { key: "a".into(), range_end: "b".into() };
        let golden: [(Removal, &[u8]); 2] = [
            (range, b"r\x0a\x01a\x12\x01b"),
            (Removal::Lease(-2), b"l\xff\xff\xff\xff\xff\xff\xff\xfe"),
        ];
        for (removal, bytes) in golden {
            assert_eq!(removal.row(), bytes);
            assert_eq!(Removal::read(&Bytes::from_static(bytes)), Ok(removal));
            assert!(Removal::read(&Bytes::from_static(&bytes[..bytes.len() - 1])).is_err());
        }
    }
}
