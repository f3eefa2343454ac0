//! Tells the entries of transactions from raw keys. In API V1 both share the three families.

use base::{TimeStamp, is_border};
use storage::engine::{Cf, Cursor, EngineError, IterOptions, Snapshot};
use storage::keys;

use super::{Lock, Write, split_versioned};

/// The lock in an entry of family `lock`; `None` for a raw key. The key is in region form.
pub(super) fn lock_in(key: &[u8], value: &[u8]) -> Option<Lock> {
    if is_border(key) { Lock::decode(value).ok() } else { None }
}

/// The encoded key and the timestamp of a version. The key is in region form.
pub(super) fn version(key: &[u8]) -> Option<(&[u8], TimeStamp)> {
    split_versioned(key).ok().filter(|(key, _)| is_border(key))
}

/// Finds the owners of entries in one snapshot. Fastest when the keys ascend.
pub struct Owners<'a> {
    snapshot: &'a dyn Snapshot,
    /// Opened for the first key that has the form of a version. Most raw keys have not.
    records: Option<Box<dyn Cursor + 'a>>,
    /// The key that was asked about last, in engine form.
    key: Vec<u8>,
    /// The transactions that gave that key a long value, in ascending order.
    writers: Vec<TimeStamp>,
}

impl<'a> Owners<'a> {
    /// Looks into `snapshot`, and leaves nothing in the cache.
    pub fn new(snapshot: &'a dyn Snapshot) -> Self {
        Self { snapshot, records: None, key: Vec::new(), writers: Vec::new() }
    }

    /// Whether a transaction wrote this entry of a family. The key is in region form.
    pub fn is_of_transaction(
        &mut self,
        cf: Cf,
        key: &[u8],
        value: &[u8],
    ) -> Result<bool, EngineError> {
        assert!(cf != Cf::Raft, "the store's own records have no owner");
        Ok(match (cf, version(key)) {
            (Cf::Lock, _) => lock_in(key, value).is_some(),
            (_, None) => false,
            (Cf::Write, Some(_)) => Write::decode(value).is_ok(),
            (_, Some((key, start_ts))) => self.has_long_value(key, start_ts)?,
        })
    }

    /// A long value is written with its lock, and goes with its lock or its record.
    fn has_long_value(&mut self, key: &[u8], start_ts: TimeStamp) -> Result<bool, EngineError> {
        if self.key.get(1..) != Some(key) {
            self.find_writers(keys::data_key(key))?;
        }
        if self.writers.binary_search(&start_ts).is_ok() {
            return Ok(true);
        }
        let lock = self.snapshot.get_aside(Cf::Lock, &self.key)?;
        Ok(lock.is_some_and(|lock| Lock::peek(&lock).is_ok_and(|(_, ts)| ts == start_ts)))
    }

    fn find_writers(&mut self, key: Vec<u8>) -> Result<(), EngineError> {
        let options = || IterOptions { fill_cache: false, ..IterOptions::default() };
        let records = match &mut self.records {
            Some(records) => records,
            none => none.insert(self.snapshot.iter(Cf::Write, options())?),
        };
        // The cursor stands behind the records of the last key, so mostly at those of this key.
        let stands = self.key < key && records.valid() && records.key() >= &key[..];
        let mut valid = stands || records.seek(&key)?;
        self.writers.clear();
        while valid && records.key().starts_with(&key) {
            let write = Write::decode(records.value()).ok().filter(Write::has_long_value);
            self.writers.extend(write.map(|write| write.start_ts));
            valid = records.next()?;
        }
        self.writers.sort_unstable();
        self.key = key;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use base::{INIT_EPOCH, KeyRange, Region, RegionId};
    use storage::engine::{Engine, MemoryEngine, WriteBatch};

    use super::*;
    use crate::TxnError;
    use crate::mvcc::{Key, Reader};

    #[test]
    fn an_entry_that_is_no_lock_is_damage_where_no_raw_key_can_lie() {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        batch.put(Cf::Lock, Key::new("k").data(), b"hello");
        engine.write(&batch).expect("memory takes it");
        let (range, peers) = (KeyRange::all(), Vec::new());
        let region = Region { id: RegionId(2), range, epoch: INIT_EPOCH, peers, flashback: None };
        let snapshot = engine.snapshot();
        let scan = |has_raw_keys| {
            let reader = Reader::new(&*snapshot, &region).beside_raw_keys(has_raw_keys);
            reader.scan_locks(&KeyRange::all(), 0, |_, _| true).map(|scan| scan.locks.len())
        };
        assert!(matches!(scan(true), Ok(0)));
        assert!(matches!(scan(false), Err(TxnError::Damaged { .. })), "{:?}", scan(false));
    }
}
