//! The content of backups: the newest change of each key of a range, in stored form.

use base::{KeyRange, TimeStamp};
use bytes::Bytes;

use super::super::reader::decode_lock;
use super::super::walk::{Near, Walk};
use super::super::{Key, ReadOptions, Reader, Write, WriteKind};
use crate::TxnError;

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: Key,
    /// When it was committed.
    pub commit_ts: TimeStamp,
    /// The record.
    pub write: Write,
    /// The new value; none if the key was deleted.
    pub value: Option<Bytes>,
}

impl Reader<'_> {
    /// Shows `visit`, in key order, what a read sees of the keys in `range` (region form) if it was
    /// committed after `since`. Deletions are among them unless `since` is 0. Fails at the first
    /// lock that is in the way of the read.
    pub fn for_each_change(
        &mut self,
        range: &KeyRange,
        since: TimeStamp,
        read: &ReadOptions,
        mut visit: impl FnMut(Change) -> Result<(), TxnError>,
    ) -> Result<(), TxnError> {
        assert!(read.access.is_empty(), "a lock has no record yet");
        let mut walk = Walk::begin(self, range, false, true)?;
        for seen in 1usize.. {
            if seen.is_multiple_of(256) {
                self.check_interrupt()?;
            }
            let Some(key) = walk.nearest()? else { break };
            if walk.lock_key() == Some(key.data()) {
                let cursor = walk.locks.as_ref().expect("it has a key");
                read.judge(&key, decode_lock(cursor.key(), cursor.value())?, false)?;
            }
            if walk.versions.valid() && key.is_of(walk.versions.key()) {
                let found = match walk.near_from_newest(&key, read)? {
                    Near::Unknown => self.newest_change(&key, read.ts)?,
                    Near::Nothing => None,
                    Near::Change(commit_ts, write) => Some((commit_ts, write)),
                };
                let is_wanted = |(commit_ts, write): &(TimeStamp, Write)| {
                    let is_put = write.kind == WriteKind::Put;
                    *commit_ts > since && (is_put || since.0 > 0) && write.passes_gc_fence(read.ts)
                };
                if let Some((commit_ts, write)) = found.filter(is_wanted) {
                    let value = match write.kind {
                        WriteKind::Put => Some(self.load_value(&key, &write)?),
                        _ => None,
                    };
                    visit(Change { key: key.clone(), commit_ts, write, value })?;
                }
            }
            walk.pass(&key)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use base::{INIT_EPOCH, Region, RegionId};
    use storage::engine::{Cf, Engine, MemoryEngine, WriteBatch};

    use super::*;
    use crate::mvcc::{Lock, LockKind};

    /// The changes found among the records below (key, start and commit timestamps, kind).
    fn changes(since: u64, ts: u64, with_lock: bool) -> Result<Vec<(String, u64)>, TxnError> {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        let records = [
            ("a", 1, 2, WriteKind::Put),
            ("a", 5, 6, WriteKind::Put),
            ("a", 9, 10, WriteKind::Put),
            ("b", 1, 2, WriteKind::Put),
            ("b", 5, 7, WriteKind::Delete),
            ("c", 1, 3, WriteKind::Put),
            ("c", 8, 8, WriteKind::Rollback),
        ];
        for (name, start_ts, commit_ts, kind) in records {
            let key = Key::new(name);
            let start_ts = TimeStamp(start_ts);
            let place = key.versioned_data(TimeStamp(commit_ts));
            batch.put(Cf::Write, &place, &Write::new(kind, start_ts, None).encode());
            batch.put(Cf::Default, &key.versioned_data(start_ts), b"long");
        }
        if with_lock {
            let lock = Lock::new(LockKind::Put, "b".into(), TimeStamp(8), 3_000);
            batch.put(Cf::Lock, Key::new("b").data(), &lock.encode());
        }
        engine.write(&batch).expect("memory");
        let range = KeyRange::all();
        let peers = Vec::new();
        let region = Region { id: RegionId(2), range, epoch: INIT_EPOCH, peers, flashback: None };
        let snapshot = engine.snapshot();
        let mut found = Vec::new();
        let read = ReadOptions::at(TimeStamp(ts));
        let mut reader = Reader::new(&*snapshot, &region);
        reader.for_each_change(&KeyRange::all(), TimeStamp(since), &read, |change| {
            let kind = if change.value.is_some() { "" } else { "-" };
            let key = String::from_utf8_lossy(change.key.user());
            found.push((format!("{kind}{key}"), change.commit_ts.0));
            Ok(())
        })?;
        Ok(found)
    }

    #[test]
    fn the_newest_change_of_each_key_up_to_a_timestamp() {
        let found = |since, ts| {
            let found = changes(since, ts, false).expect("readable");
            found.into_iter().map(|(key, ts)| format!("{key}@{ts}")).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(found(0, 6), "a@6 b@2 c@3");
        assert_eq!(found(0, 20), "a@10 c@3");
        assert_eq!(found(3, 9), "a@6 -b@7", "with deletions, and without what did not change");
        assert_eq!(found(10, 20), "");
    }

    #[test]
    fn a_lock_below_the_timestamp_is_in_the_way() {
        assert!(changes(0, 7, true).is_ok());
        assert!(matches!(changes(0, 8, true), Err(TxnError::Key(_))));
    }
}
