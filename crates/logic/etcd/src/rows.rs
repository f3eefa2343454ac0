//! Rows: the key/value pairs of the system region, from which a leader makes its memory.
//!
//! ```text
//!    etcd/event/<revision><sub>   mvccpb.Event: what the sub-th change of a revision did to a key
//!    etcd/compacted               revision up to which history was given up
//!    etcd/lease/<id>              time to live as granted, then what a new leader gives (seconds)
//!    etcd/removal/<revision><sub> many keys that are deleted from that event on, for a short time:
//!                                 `r` and a DeleteRangeRequest, or `l` and a lease
//! ```
//!
//! Numbers are big endian, so that rows sort by them: 8 bytes, and 4 for `sub`. The placement
//! driver keeps its rows beside these, and may change both kinds in one proposal.

use bytes::{Buf, Bytes};

/// The keys of this crate's rows begin so.
pub const PREFIX: &[u8] = b"etcd/";

/// The end of these keys.
pub const END: &[u8] = b"etcd0";

const EVENT: &[u8] = b"etcd/event/";
const COMPACTED: &[u8] = b"etcd/compacted";
const LEASE: &[u8] = b"etcd/lease/";
const REMOVAL: &[u8] = b"etcd/removal/";

/// Whether the row may stand for very many events, so that it takes long to apply.
pub fn is_removal(key: &[u8]) -> bool {
    key.starts_with(REMOVAL)
}

/// Puts and deletes of rows. They are applied to the system region in one proposal, all or none,
/// and then committed to memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowChanges {
    changes: Vec<(Bytes, Option<Bytes>)>,
}

impl RowChanges {
    /// Adds a put.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.changes.push((key.into(), Some(value.into())));
    }

    /// Adds the put of a number.
    pub fn put_u64(&mut self, key: impl Into<Bytes>, value: u64) {
        self.put(key, Bytes::copy_from_slice(&value.to_be_bytes()));
    }

    /// Adds a deletion.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.changes.push((key.into(), None));
    }

    /// Appends the changes of `others`.
    pub fn extend(&mut self, others: RowChanges) {
        self.changes.extend(others.changes);
    }

    /// The changes whose keys are not `unwanted`.
    pub fn without(&self, unwanted: impl Fn(&[u8]) -> bool) -> Self {
        Self { changes: self.changes.iter().filter(|(key, _)| !unwanted(key)).cloned().collect() }
    }

    /// Whether the rows change etcd's keys, which clients may be watching.
    pub fn change_keys(&self) -> bool {
        self.changes.iter().any(|(key, _)| key.starts_with(EVENT) || is_removal(key))
    }

    /// Whether there is nothing to propose: the reply may leave at once.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// How many rows there are.
    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// The changes in order: key and new value, or `None` for a row that goes away.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, Option<&Bytes>)> {
        self.changes.iter().map(|(key, value)| (key, value.as_ref()))
    }
}

/// The planned effect of a call. The reply is valid only after the rows are applied and committed.
#[must_use]
#[derive(Clone, Debug, PartialEq)]
pub struct Change<R> {
    /// Rows to propose to the system region.
    pub rows: RowChanges,
    /// The answer, to be given after the commit.
    pub reply: R,
}

/// Which row. The text form is in the module's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowKey {
    Event(Revision),
    Compacted,
    Lease(i64),
    Removal(Revision),
}

impl From<RowKey> for Bytes {
    fn from(key: RowKey) -> Self {
        let bytes = match key {
            RowKey::Event(revision) => revision.behind(EVENT),
            RowKey::Removal(revision) => revision.behind(REMOVAL),
            RowKey::Compacted => COMPACTED.to_vec(),
            RowKey::Lease(id) => [LEASE, &id.to_be_bytes()].concat(),
        };
        assert_eq!(RowKey::parse(&bytes), Some(key), "the next leader cannot read the key");
        bytes.into()
    }
}

impl RowKey {
    /// The row with this key; `None` if the table has no such row.
    pub(crate) fn parse(key: &[u8]) -> Option<Self> {
        if let Some(revision) = key.strip_prefix(EVENT) {
            return Revision::parse(revision).map(Self::Event);
        }
        if let Some(revision) = key.strip_prefix(REMOVAL) {
            return Revision::parse(revision).map(Self::Removal);
        }
        if let Some(id) = key.strip_prefix(LEASE) {
            return Some(Self::Lease(i64::from_be_bytes(id.try_into().ok()?)));
        }
        (key == COMPACTED).then_some(Self::Compacted)
    }
}

/// Restored events count from here within their revision, far above the events of any write.
pub(crate) const RESTORED_SUB: u32 = 1 << 31;

/// Which change: the write's revision, and the number within the write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Revision {
    pub(crate) main: i64,
    pub(crate) sub: u32,
}

impl Revision {
    /// The first change of a write.
    pub(crate) fn first(main: i64) -> Self {
        Self { main, sub: 0 }
    }

    fn behind(self, prefix: &[u8]) -> Vec<u8> {
        [prefix, &self.main.to_be_bytes(), &self.sub.to_be_bytes()].concat()
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (main, sub) = bytes.split_first_chunk()?;
        let (main, sub) = (i64::from_be_bytes(*main), u32::from_be_bytes(sub.try_into().ok()?));
        (main > 0).then_some(Self { main, sub })
    }
}

/// Why a row with an unknown key cannot be read.
pub const UNKNOWN: &str = "unknown; a newer version may have written it";

/// Reads a value of one number.
pub fn read_u64(value: &[u8]) -> Result<u64, String> {
    Ok(u64::from_be_bytes(value.try_into().map_err(|_| "not a number of 8 bytes")?))
}

/// Reads a value of two numbers.
pub fn read_pair(mut value: &[u8]) -> Result<(u64, u64), String> {
    if value.len() != 16 {
        return Err("not two numbers of 8 bytes".to_owned());
    }
    Ok((value.get_u64(), value.get_u64()))
}

/// A value of two numbers.
pub fn pair(first: u64, second: u64) -> Bytes {
    [first.to_be_bytes(), second.to_be_bytes()].concat().into()
}

/// Reads a protobuf value.
pub fn read_message<M: prost::Message + Default>(value: &Bytes) -> Result<M, String> {
    M::decode(value.clone()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_comes_back_and_golden_bytes_hold() {
        let event = RowKey::Event(Revision { main: 2, sub: 1 });
        let golden: [(RowKey, &[u8]); 4] = [
            (RowKey::Removal(Revision::first(2)), b"etcd/removal/\0\0\0\0\0\0\0\x02\0\0\0\0"),
            (event, b"etcd/event/\0\0\0\0\0\0\0\x02\0\0\0\x01"),
            (RowKey::Compacted, b"etcd/compacted"),
            (RowKey::Lease(0x2f), b"etcd/lease/\0\0\0\0\0\0\0/"),
        ];
        for (key, bytes) in golden {
            assert_eq!(Bytes::from(key), bytes);
            assert_eq!(RowKey::parse(bytes), Some(key));
        }
        assert_eq!(RowKey::parse(b"etcd/event/\0"), None);
    }
}
