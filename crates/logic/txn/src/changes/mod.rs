//! Committed changes as a listener gets them: from the records of a snapshot, and from the writes
//! of later entries.
//!
//! ```text
//!   family write ── a record ──▶ Record ── values from the engine ──▶ Commit
//!   family lock ─── puts and deletions ──▶ OpenLocks ──▶ how far a timestamp may be resolved
//! ```
//!
//! A listener hears of a change at its commit, never at its prewrite. So nothing is kept for an
//! open transaction but its locks.

mod locks;
pub mod raw;

use base::{KeyRange, TimeStamp, codec};
use bytes::Bytes;
use storage::engine::{Cf, Cursor, IterOptions, Snapshot};
use storage::keys;

pub use self::locks::OpenLocks;
use crate::TxnError;
use crate::mvcc::{Key, Reader, Write, WriteKind, damaged, split_versioned};

/// The committed change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// User form.
    pub key: Bytes,
    /// The transaction.
    pub start_ts: TimeStamp,
    /// When the change took effect.
    pub commit_ts: TimeStamp,
    /// None for a deletion.
    pub value: Option<Bytes>,
    /// The value before, if there was a value and the listener wants it.
    pub old_value: Option<Bytes>,
    /// The kind of program that wrote the change; 0 for users.
    pub source: u64,
    /// When a raw value expires, in seconds since 1970; 0: never.
    pub expiry_s: u64,
}

impl Commit {
    /// About the memory that the change takes.
    pub fn bytes(&self) -> usize {
        let values = [&self.value, &self.old_value].into_iter().flatten().map(Bytes::len);
        size_of::<Self>() + self.key.len() + values.sum::<usize>()
    }
}

/// The record of a put or a deletion.
#[derive(Clone, Debug)]
pub struct Record {
    key: Bytes,
    commit_ts: TimeStamp,
    write: Write,
}

impl Record {
    /// The change in a row of family `write`, if it was committed above `after`. The key has region
    /// form. A row without a versioned key was written by a raw call.
    pub fn of(key: &[u8], value: &[u8], after: TimeStamp) -> Result<Option<Self>, TxnError> {
        let Some((encoded, commit_ts)) = split_versioned(key).ok().filter(|(_, ts)| *ts > after)
        else {
            return Ok(None);
        };
        let user = codec::decode_bytes(encoded).filter(|(_, taken)| *taken == encoded.len());
        let Some((user, _)) = user else { return Ok(None) };
        let write = Write::decode(value).map_err(|why| damaged(Cf::Write, key, why))?;
        Ok(write.kind.is_change().then(|| Self { key: user.into(), commit_ts, write }))
    }

    /// User form.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// When the change took effect.
    pub fn commit_ts(&self) -> TimeStamp {
        self.commit_ts
    }

    /// Whether the record may be an old record, written again to note a rollback.
    pub fn may_be_repeated(&self) -> bool {
        self.write.has_overlapped_rollback
    }

    /// The change with its values.
    pub fn load(self, reader: &mut Reader<'_>, with_old_value: bool) -> Result<Commit, TxnError> {
        let Self { key, commit_ts, mut write } = self;
        assert!(commit_ts.0 > 0, "a record lies above some timestamp");
        let value = match (write.kind, write.short_value.take()) {
            (WriteKind::Put, None) => Some(reader.load_value(&Key::new(key.clone()), &write)?),
            (WriteKind::Put, short) => short,
            _ => None,
        };
        let mut old_value = None;
        if with_old_value {
            let key = Key::new(key.clone());
            let before = reader.newest_change(&key, TimeStamp(commit_ts.0 - 1))?;
            if let Some((_, put)) = before.filter(|(_, write)| write.kind == WriteKind::Put) {
                old_value = Some(reader.load_value(&key, &put)?);
            }
        }
        let Write { start_ts, source, .. } = write;
        Ok(Commit { key, start_ts, commit_ts, value, old_value, source, expiry_s: 0 })
    }
}

/// Shows `visit` the rows of a family in `range`, with keys in region form, until `visit` declines
/// a row. Returns that row's key.
pub fn sweep(
    snapshot: &dyn Snapshot,
    cf: Cf,
    range: &KeyRange,
    visit: impl FnMut(&[u8], &[u8]) -> Result<bool, TxnError>,
) -> Result<Option<Bytes>, TxnError> {
    visit_all(snapshot.iter(cf, reading(range))?, visit)
}

/// As [`sweep`] for family `write`. Records at or below `after` may be left out.
pub fn sweep_newer(
    snapshot: &dyn Snapshot,
    range: &KeyRange,
    after: TimeStamp,
    visit: impl FnMut(&[u8], &[u8]) -> Result<bool, TxnError>,
) -> Result<Option<Bytes>, TxnError> {
    visit_all(snapshot.iter_newer(reading(range), after.0)?, visit)
}

fn reading(range: &KeyRange) -> IterOptions {
    let end = match range.end.is_empty() {
        true => vec![keys::DATA_PREFIX + 1],
        false => keys::data_key(&range.end),
    };
    let within = KeyRange::new(keys::data_key(&range.start), end);
    IterOptions { fill_cache: false, ..IterOptions::within(within) }
}

fn visit_all(
    mut cursor: Box<dyn Cursor + '_>,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, TxnError>,
) -> Result<Option<Bytes>, TxnError> {
    let mut is_valid = cursor.seek_to_first()?;
    while is_valid {
        let key = keys::origin_key(cursor.key()).expect("the range has the prefix of data");
        if !visit(key, cursor.value())? {
            return Ok(Some(Bytes::copy_from_slice(key)));
        }
        is_valid = cursor.next()?;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use base::{INIT_EPOCH, Region, RegionId};
    use storage::engine::{Engine, MemoryEngine, WriteBatch};

    use super::*;

    #[test]
    fn every_change_above_a_timestamp_comes_with_the_value_before() {
        let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
        let key = Key::new("k");
        for (commit_ts, kind, short) in [
            (2, WriteKind::Put, Some("first")),
            (4, WriteKind::Lock, None),
            (6, WriteKind::Put, None),
            (8, WriteKind::Delete, None),
            (10, WriteKind::Put, Some("")),
        ] {
            let write = Write::new(kind, TimeStamp(commit_ts - 1), short.map(Bytes::from));
            batch.put(Cf::Write, &key.versioned_data(TimeStamp(commit_ts)), &write.encode());
        }
        batch.put(Cf::Default, &key.versioned_data(TimeStamp(5)), b"long");
        batch.put(Cf::Write, b"za raw client's key", b"no record");
        engine.write(&batch).unwrap();
        let (range, snapshot) = (KeyRange::all(), engine.snapshot());
        let region =
            Region { id: RegionId(2), range, epoch: INIT_EPOCH, peers: vec![], flashback: None };
        let (mut reader, mut found) = (Reader::new(&*snapshot, &region), Vec::new());
        let rest = sweep(&*snapshot, Cf::Write, &region.range, |key, value| {
            if let Some(record) = Record::of(key, value, TimeStamp(2))? {
                let commit = record.load(&mut reader, true)?;
                found.push((commit.commit_ts.0, commit.old_value, commit.value));
            }
            Ok(true)
        });
        assert_eq!(rest.unwrap(), None);
        let some = |text: &'static str| Some(Bytes::from(text));
        let wanted =
            [(10, None, some("")), (8, some("long"), None), (6, some("first"), some("long"))];
        assert_eq!(found, wanted);
    }
}
