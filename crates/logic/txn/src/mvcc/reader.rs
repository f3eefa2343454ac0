//! Finding records: the lock of a key, its versions, what became of a transaction on it.
//!
//! A reader walks the versions of keys with one cursor that it keeps. Each key costs a seek, which
//! skips the files without that key. Among the versions of a key a short way is stepped, and a long
//! way is a seek. A reader above a million records that change nothing follows the hint in the
//! first record that has a hint.

use std::collections::BTreeMap;

use base::{KeyRange, Region, TimeStamp};
use bytes::Bytes;
use storage::engine::{Cf, Cursor, IterOptions, Snapshot};
use storage::keys;

use super::foreign::lock_in;
use super::{BadRecord, Key, LastChange, Lock, LockKind, Write, WriteKind, split_versioned};
use crate::{AnswerRoom, TxnError};

/// So many records are stepped over before a seek is thought to be cheaper.
pub(super) const NEAR_STEPS: usize = 8;

/// How locks and newer versions meet a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// All of one moment: locks that may commit below it are in the way.
    #[default]
    Snapshot,
    /// Reads committed data and ignores locks.
    ReadCommitted,
    /// As above, and the read fails if anything newer than its timestamp is there.
    RcCheckTs,
}

/// The recorded outcome of a transaction on a key where the transaction has no lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnRecord {
    /// The transaction is committed.
    Committed {
        /// The commit timestamp.
        commit_ts: TimeStamp,
        /// The record.
        write: Write,
    },
    /// The transaction is rolled back: by its own record, or by a flag on another transaction's
    /// record.
    RolledBack {
        /// Whether the rollback is kept for ever. A flag always is.
        is_protected: bool,
    },
    /// Nothing.
    Nothing {
        /// Another transaction's commit at this one's start timestamp, where a rollback record
        /// would stand.
        overlapped: Option<Overlapped>,
    },
}

/// A commit record in the place of a rollback that does not exist yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overlapped {
    /// As stored.
    pub write: Write,
    /// Commit timestamp of the next change above it; 0: there is none.
    pub gc_fence: TimeStamp,
}

/// A part of the locks of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockScan {
    /// In key order.
    pub locks: Vec<(Key, Lock)>,
    /// The first lock that matched but was one too many.
    pub next: Option<Key>,
}

/// Facts about a command's keys that the leader knows and the data do not show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Known {
    /// No key has a record at or above the command's start timestamp. False: there may be some.
    pub is_unwritten: bool,
    /// The command's transaction may have held pessimistic locks on the keys that are now lost.
    pub lost_locks: bool,
}

/// Reads the transactional data of one region.
pub struct Reader<'a> {
    pub(super) snapshot: &'a dyn Snapshot,
    region: &'a Region,
    /// Pessimistic locks that live in the leader's memory alone. The engine's lock wins: it is the
    /// newer one where both are there.
    memory: Option<&'a BTreeMap<Key, Lock>>,
    known: Known,
    fill_cache: bool,
    has_raw_keys: bool,
    interrupted: &'a dyn Fn() -> bool,
    pub(crate) room: AnswerRoom<'a>,
    writes: Option<Box<dyn Cursor + 'a>>,
    seen: u64,
}

impl<'a> Reader<'a> {
    /// Reads `region` as of `snapshot`.
    pub fn new(snapshot: &'a dyn Snapshot, region: &'a Region) -> Self {
        Self {
            snapshot,
            region,
            memory: None,
            known: Known::default(),
            fill_cache: true,
            has_raw_keys: true,
            interrupted: &|| false,
            room: &|_| Ok(()),
            writes: None,
            seen: 0,
        }
    }

    /// Scans and batches ask `room` while their answer grows.
    #[must_use]
    pub fn within(mut self, room: AnswerRoom<'a>) -> Self {
        self.room = room;
        self
    }

    /// The checks of time and memory that the reader was given, for work on its rows.
    pub fn limits(&self) -> (&'a dyn Fn() -> bool, AnswerRoom<'a>) {
        (self.interrupted, self.room)
    }

    /// Whether raw keys may lie in family `lock`, as in API V1. If not, an entry there that is no
    /// lock is damage.
    #[must_use]
    pub fn beside_raw_keys(mut self, has_raw_keys: bool) -> Self {
        self.has_raw_keys = has_raw_keys;
        self
    }

    /// Whether blocks that are read from files stay in the engine's cache.
    #[must_use]
    pub fn filling_cache(mut self, fill_cache: bool) -> Self {
        self.fill_cache = fill_cache;
        self
    }

    /// Sees these pessimistic locks too: those of the keys that the command has latched, or all of
    /// the region for commands that look for locks.
    #[must_use]
    pub fn with_memory_locks(mut self, locks: &'a BTreeMap<Key, Lock>) -> Self {
        self.memory = Some(locks);
        self
    }

    /// Goes on with keys of another region of the snapshot. The reader keeps its cursor: to open a
    /// cursor costs more than to find a key.
    pub fn jump_to(&mut self, region: &'a Region) {
        self.region = region;
    }

    /// Sets the leader's knowledge about the keys of the current command.
    pub fn set_known(&mut self, known: Known) {
        self.known = known;
    }

    pub(crate) fn known(&self) -> Known {
        self.known
    }

    /// Asks this now and then, and gives up with [`TxnError::Interrupted`] if told so.
    #[must_use]
    pub fn interrupted_by(mut self, interrupted: &'a dyn Fn() -> bool) -> Self {
        self.interrupted = interrupted;
        self
    }

    /// How many versions were looked at, scans aside, since this was last asked.
    pub fn take_seen(&mut self) -> u64 {
        std::mem::take(&mut self.seen)
    }

    /// The region it reads.
    pub fn region(&self) -> &'a Region {
        self.region
    }

    /// Gives up if the caller wants that.
    pub(crate) fn check_interrupt(&self) -> Result<(), TxnError> {
        if (self.interrupted)() { Err(TxnError::Interrupted) } else { Ok(()) }
    }

    /// Refuses a key that is not in the region.
    pub fn check_key(&self, key: &Key) -> Result<(), TxnError> {
        if self.region.range.contains(key.region_slice()) {
            return Ok(());
        }
        Err(TxnError::KeyNotInRegion { key: key.region() })
    }

    /// The value at one place of the engine.
    fn record(&self, cf: Cf, place: &[u8]) -> Result<Option<Bytes>, TxnError> {
        Ok(match self.fill_cache {
            true => self.snapshot.get(cf, place)?,
            false => self.snapshot.get_aside(cf, place)?,
        })
    }

    /// The lock of `key`, be it in the engine or in memory.
    pub fn load_lock(&self, key: &Key) -> Result<Option<Lock>, TxnError> {
        self.check_key(key)?;
        let in_memory = self.memory.and_then(|locks| locks.get(key));
        match self.record(Cf::Lock, key.data())? {
            Some(record) => Ok(Some(newer_of(decode_lock(key.data(), &record)?, in_memory))),
            None => Ok(in_memory.cloned()),
        }
    }

    /// The same; of a shared lock the part of this transaction, if it has one.
    pub fn load_lock_of(&self, key: &Key, start_ts: TimeStamp) -> Result<Option<Lock>, TxnError> {
        Ok(self.load_lock(key)?.map(|lock| lock.seen_by(start_ts)))
    }

    /// The newest record of `key` at or below `ts`.
    pub fn seek_write(
        &mut self,
        key: &Key,
        ts: TimeStamp,
    ) -> Result<Option<(TimeStamp, Write)>, TxnError> {
        self.check_key(key)?;
        let cursor = self.write_cursor()?;
        let target = key.versioned_data(ts);
        let is_near = cursor.valid() && key.is_of(cursor.key());
        let is_valid =
            if is_near { go_forward_to(cursor, &target)? } else { cursor.seek(&target)? };
        if !is_valid {
            return Ok(None);
        }
        let found = decode_write(&*cursor)?;
        self.seen += 1;
        assert!(found.0 <= ts, "a seek to {ts} found the newer {}", found.0);
        Ok(Some(found))
    }

    /// The newest put or deletion of `key` at or below `ts`.
    pub fn newest_change(
        &mut self,
        key: &Key,
        ts: TimeStamp,
    ) -> Result<Option<(TimeStamp, Write)>, TxnError> {
        let mut found = self.seek_write(key, ts)?;
        while let Some((commit_ts, write)) = found {
            if write.kind.is_change() {
                return Ok(Some((commit_ts, write)));
            }
            found = match (write.last_change, before(commit_ts)) {
                (LastChange::None, _) | (_, None) => None,
                (LastChange::At { commit_ts, versions }, _) if versions > NEAR_STEPS as u64 => {
                    return self.change_at(key, commit_ts);
                }
                (_, Some(ts)) => self.seek_write(key, ts)?,
            };
        }
        Ok(None)
    }

    /// The change that a hint names. It may be gone, and a late rollback stand in its place: only a
    /// deletion that was collected as garbage can be, and then nothing is below it.
    fn change_at(
        &mut self,
        key: &Key,
        commit_ts: TimeStamp,
    ) -> Result<Option<(TimeStamp, Write)>, TxnError> {
        let place = key.versioned_data(commit_ts);
        let Some(record) = self.record(Cf::Write, &place)? else { return Ok(None) };
        let write = Write::decode(&record).map_err(|cause| damaged(Cf::Write, &place, cause))?;
        self.seen += 1;
        Ok(write.kind.is_change().then_some((commit_ts, write)))
    }

    /// The put that a read at `ts` sees.
    pub fn newest_put(
        &mut self,
        key: &Key,
        ts: TimeStamp,
    ) -> Result<Option<(TimeStamp, Write)>, TxnError> {
        let change = self.newest_change(key, ts)?;
        Ok(change.filter(|(_, write)| write.kind == WriteKind::Put && write.passes_gc_fence(ts)))
    }

    /// The value of a put record.
    pub fn load_value(&self, key: &Key, write: &Write) -> Result<Bytes, TxnError> {
        assert!(write.kind == WriteKind::Put, "only puts have values");
        match &write.short_value {
            Some(value) => Ok(value.clone()),
            None => self.load_long_value(key, write.start_ts),
        }
    }

    /// The value that a lock of kind `Put` will give the key.
    pub fn load_lock_value(&self, key: &Key, lock: &Lock) -> Result<Bytes, TxnError> {
        match &lock.short_value {
            Some(value) => Ok(value.clone()),
            None => self.load_long_value(key, lock.start_ts),
        }
    }

    fn load_long_value(&self, key: &Key, start_ts: TimeStamp) -> Result<Bytes, TxnError> {
        let value = self.record(Cf::Default, &key.versioned_data(start_ts))?;
        value.ok_or_else(|| TxnError::ValueMissing {
            key: Bytes::copy_from_slice(key.data()),
            start_ts,
        })
    }

    /// The recorded outcome of the transaction `start_ts` on `key`. Looks at every record from the
    /// newest down to `start_ts`: commits are never below it.
    pub fn txn_record(&mut self, key: &Key, start_ts: TimeStamp) -> Result<TxnRecord, TxnError> {
        let mut gc_fence = TimeStamp(0);
        let mut found = self.seek_write(key, TimeStamp::MAX)?;
        while let Some((commit_ts, write)) = found {
            if write.start_ts == start_ts {
                return Ok(match write.kind {
                    WriteKind::Rollback => {
                        TxnRecord::RolledBack { is_protected: write.is_protected() }
                    }
                    _ => TxnRecord::Committed { commit_ts, write },
                });
            }
            if commit_ts == start_ts {
                if write.has_overlapped_rollback {
                    return Ok(TxnRecord::RolledBack { is_protected: true });
                }
                let overlapped = Some(Overlapped { write, gc_fence });
                return Ok(TxnRecord::Nothing { overlapped });
            }
            if commit_ts < start_ts {
                break;
            }
            if write.kind.is_change() {
                gc_fence = commit_ts;
            }
            found = match before(commit_ts) {
                Some(ts) => self.seek_write(key, ts)?,
                None => None,
            };
        }
        Ok(TxnRecord::Nothing { overlapped: None })
    }

    /// Locks in `range` (region form, cut to the region) that `wanted` accepts, in key order, at
    /// most `limit` of them (0: all). A shared lock comes once for each holder, and is not cut.
    pub fn scan_locks(
        &self,
        range: &KeyRange,
        limit: usize,
        mut wanted: impl FnMut(&Key, &Lock) -> bool,
    ) -> Result<LockScan, TxnError> {
        let mut scan = LockScan::default();
        let mut bytes = 0;
        let mut in_memory = self.memory_locks(range);
        let mut cursor = self.cursor(Cf::Lock, range)?;
        let mut valid = cursor.seek_to_first()?;
        for seen in 0usize.. {
            if seen % 256 == 255 {
                self.check_interrupt()?;
            }
            let stored = valid.then(|| cursor.key());
            let first = in_memory.first().map(|(key, _)| key.data());
            let (key, lock) = match (stored, first) {
                (None, None) => break,
                (Some(stored), first) if first.is_none_or(|first| stored <= first) => {
                    let lock = match self.has_raw_keys {
                        true => lock_in(&stored[1..], cursor.value()),
                        false => Some(decode_lock(stored, cursor.value())?),
                    };
                    let Some(lock) = lock else {
                        valid = cursor.next()?;
                        continue;
                    };
                    let copy = (first == Some(stored)).then(|| in_memory.remove(0).1);
                    let lock = newer_of(lock, copy.as_ref());
                    let key = decode_key(Cf::Lock, cursor.key())?;
                    valid = cursor.next()?;
                    (key, lock)
                }
                _ => in_memory.remove(0),
            };
            let mut parts = match lock.is_shared() {
                true => lock.parts(),
                false => vec![lock],
            };
            parts.retain(|lock| wanted(&key, lock));
            if limit > 0 && scan.locks.len() >= limit && !parts.is_empty() {
                scan.next = Some(key);
                break;
            }
            bytes += parts.iter().map(|lock| listed_bytes(&key, lock)).sum::<usize>();
            (self.room)(bytes)?;
            scan.locks.extend(parts.into_iter().map(|lock| (key.clone(), lock)));
        }
        Ok(scan)
    }

    fn memory_locks(&self, range: &KeyRange) -> Vec<(Key, Lock)> {
        let all = self.memory.into_iter().flatten();
        let range = self.region.range.intersect(range);
        let inside = all.filter(|(key, _)| range.contains(key.region_slice()));
        inside.map(|(key, lock)| (key.clone(), lock.clone())).collect()
    }

    /// A cursor over the part of `range` (region form) that lies in the region.
    pub(crate) fn cursor(
        &self,
        cf: Cf,
        range: &KeyRange,
    ) -> Result<Box<dyn Cursor + 'a>, TxnError> {
        let options = IterOptions::within(self.engine_range(range));
        Ok(self.snapshot.iter(cf, IterOptions { fill_cache: self.fill_cache, ..options })?)
    }

    /// The part of `range` (region form) that lies in the region, in engine form.
    pub(super) fn engine_range(&self, range: &KeyRange) -> KeyRange {
        let range = self.region.range.intersect(range);
        let (start, end) = if range.is_empty() {
            (range.start.to_vec(), range.start.to_vec())
        } else {
            keys::data_range(self.region.id, &range)
        };
        KeyRange::new(start, end)
    }

    /// The cursor over the versions of the key last sought.
    fn write_cursor(&mut self) -> Result<&mut (dyn Cursor + 'a), TxnError> {
        if self.writes.is_none() {
            let versions = IterOptions { only_versions: true, ..IterOptions::default() };
            let options = IterOptions { fill_cache: self.fill_cache, ..versions };
            self.writes = Some(self.snapshot.iter(Cf::Write, options)?);
        }
        Ok(self.writes.as_deref_mut().expect("it was made just now"))
    }
}

/// Which lock of a key counts. A pessimistic one that is in the engine, since a heart beat wrote it
/// there, is taken again in memory.
fn newer_of(stored: Lock, in_memory: Option<&Lock>) -> Lock {
    let may_be_again = stored.kind == LockKind::Pessimistic && !stored.is_shared();
    let again = in_memory.filter(|lock| may_be_again && stored.start_ts == lock.start_ts);
    again.cloned().unwrap_or(stored)
}

/// The timestamp before `ts`.
pub(super) fn before(ts: TimeStamp) -> Option<TimeStamp> {
    ts.0.checked_sub(1).map(TimeStamp)
}

/// Moves a valid cursor to the first key from `target` on: by steps if near, else by a seek.
fn go_forward_to(cursor: &mut dyn Cursor, target: &[u8]) -> Result<bool, TxnError> {
    if cursor.key() <= target {
        for _ in 0..NEAR_STEPS {
            if cursor.key() >= target {
                return Ok(true);
            }
            if !cursor.next()? {
                return Ok(false);
            }
        }
        if cursor.key() >= target {
            return Ok(true);
        }
    }
    Ok(cursor.seek(target)?)
}

pub(crate) fn damaged(cf: Cf, key: &[u8], cause: BadRecord) -> TxnError {
    TxnError::Damaged { cf, key: Bytes::copy_from_slice(key), cause }
}

pub(crate) fn decode_key(cf: Cf, data: &[u8]) -> Result<Key, TxnError> {
    Key::from_data(data).map_err(|cause| damaged(cf, data, cause))
}

/// The memory of a lock in a list, and of its form in an answer.
fn listed_bytes(key: &Key, lock: &Lock) -> usize {
    let secondaries = lock.secondaries.iter().map(|key| size_of::<Bytes>() + key.len());
    2 * size_of::<Lock>() + key.data().len() + lock.primary.len() + secondaries.sum::<usize>()
}

pub(super) fn decode_lock(place: &[u8], record: &[u8]) -> Result<Lock, TxnError> {
    Lock::decode(record).map_err(|cause| damaged(Cf::Lock, place, cause))
}

/// Commit timestamp and record where a cursor of family `write` stands.
pub(crate) fn decode_write(cursor: &dyn Cursor) -> Result<(TimeStamp, Write), TxnError> {
    let bad = |cause| damaged(Cf::Write, cursor.key(), cause);
    let (_, commit_ts) = split_versioned(cursor.key()).map_err(bad)?;
    Ok((commit_ts, Write::decode(cursor.value()).map_err(bad)?))
}
