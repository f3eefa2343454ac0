//! The engine in memory: a model of what a real one promises, and the one that the simulator runs.
//!
//! Each family is an ordered map from key to the versions of its value. Every write takes the next
//! sequence number and adds versions; a reader at sequence number `n` sees the newest version that
//! is not above `n`. So a snapshot is a number, and it costs nothing to take one.
//!
//! ```text
//!   key ──► [ (3, "a"), (7, deleted), (9, "b") ]          last write = 9
//!                 ▲          ▲                            synced up to = 4: a power loss goes
//!            reader at 4   reader at 8                    back to one of 4..=9
//! ```
//!
//! Crashes. [`MemoryEngine::kill`] ends the process: nothing is lost. [`MemoryEngine::power_loss`]
//! draws a sequence number between the last sync and the last write and removes all versions above
//! it, in all families: the prefix of writes that the disk happens to hold. Versions that an ingest
//! added stay, they were durable at once. Either way, snapshots of the time before answer
//! [`Gone`](super::EngineErrorKind::Gone): their process no longer exists.
//!
//! After [`MemoryEngine::skip_log`] both kinds of crash lose all later writes, except those that a
//! flush has taken.
//!
//! Failures. After [`MemoryEngine::fail_after`] nothing can be written any more, as with a real
//! engine whose disk failed, until the process has ended. After [`MemoryEngine::damage_file`] some
//! keys cannot be read.
//!
//! Cleaning up. Below the *horizon*, which is the smaller of the last sync and the oldest snapshot,
//! only the newest version of a key can still be seen. The journal lists which key got a version
//! when; whenever the horizon moves, the entries below it are taken off and their keys are thinned
//! out. So the work is one step a write, and memory holds what a snapshot or a power loss may still
//! ask for and nothing else.
//!
//! Invariants: versions of a key ascend strictly; every key with more than one version, or with a
//! deletion as its only one, is in the journal.

mod crashes;
mod damage;
mod snapshot;
mod table;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use base::KeyRange;
use bytes::Bytes;

use super::{
    Cached, Cf, DamagedFile, Engine, EngineError, EngineProperties, GarbageRule, GarbageWalk,
    IterOptions, KeepAll, Op, Sizes, Snapshot, SstWriter, WriteBatch, garbage, sizes,
};
use crate::disk::{Disk, RealDisk};

use self::crashes::{Failure, Unlogged};
use self::damage::Damage;
use self::snapshot::MemorySnapshot;

/// An engine that keeps everything in memory. Clones share it: the simulator holds one and gives
/// the node another.
#[derive(Clone)]
pub struct MemoryEngine {
    shared: Arc<RwLock<State>>,
    /// Where the tables for ingestion lie.
    disk: Arc<dyn Disk>,
    /// Selects the records that compactions of the families `write` and `default` drop.
    garbage: Arc<dyn GarbageRule>,
}

impl Default for MemoryEngine {
    fn default() -> Self {
        Self::with_disk(Arc::new(RealDisk::new()))
    }
}

impl fmt::Debug for MemoryEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryEngine").field("shared", &self.shared).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct State {
    families: [BTreeMap<Bytes, Vec<Version>>; Cf::ALL.len()],
    /// Sequence number of the last write.
    last: u64,
    /// Writes up to this one survive a power loss.
    synced: u64,
    /// Counts crashes, so that snapshots of before are known.
    generation: u64,
    /// How many snapshots are open at each sequence number.
    snapshots: BTreeMap<u64, u64>,
    /// Which key got a version at which sequence number; ascending.
    journal: VecDeque<(u64, Cf, Bytes)>,
    /// Bytes of all versions of all keys.
    bytes: u64,
    /// If writes are to fail.
    failure: Option<Failure>,
    /// If the write-ahead log is off.
    unlogged: Option<Unlogged>,
    damage: Damage,
    /// All data count as files of a release without logical sizes.
    is_old: bool,
}

#[derive(Clone, Debug)]
struct Version {
    seq: u64,
    /// Whether it stays through a power loss although it was not synced.
    durable: bool,
    /// `None`: deleted.
    value: Option<Bytes>,
}

impl MemoryEngine {
    /// An empty engine. Tables are files on the machine's own disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty engine whose tables ([`sst_writer`](Engine::sst_writer),
    /// [`ingest`](Engine::ingest)) are files on `disk`.
    pub fn with_disk(disk: Arc<dyn Disk>) -> Self {
        Self { shared: Arc::default(), disk, garbage: Arc::new(KeepAll) }
    }

    /// From now on all data count as files of a release without logical sizes.
    pub fn make_old(&self) {
        self.lock().is_old = true;
    }

    /// This engine, with that rule for what [`compact_range`](Engine::compact_range) leaves out of
    /// the families `write` and `default`.
    #[must_use]
    pub fn with_garbage(mut self, garbage: Arc<dyn GarbageRule>) -> Self {
        self.garbage = garbage;
        self
    }

    /// Sequence number of the last write and of the last one that is synced: for checkers that know
    /// what was written.
    pub fn progress(&self) -> (u64, u64) {
        let state = self.read();
        (state.last, state.synced)
    }

    /// The value of `key` as of the last sync, which a power loss may go back to: for checkers.
    pub fn get_synced(&self, cf: Cf, key: &[u8]) -> Option<Bytes> {
        let state = self.read();
        state.get(cf, key, state.synced)
    }

    /// Shows each pair of a range in order, in one go: for checkers, who read all of it again and
    /// again. `see` must not use the engine.
    pub fn for_each(&self, cf: Cf, range: &KeyRange, mut see: impl FnMut(&[u8], &[u8])) {
        let state = self.read();
        state.visible(cf, range, state.last).for_each(|(key, value)| see(key, value));
    }

    fn lock(&self) -> RwLockWriteGuard<'_, State> {
        self.shared.write().expect("no thread panics while it holds the lock")
    }

    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.shared.read().expect("no thread panics while it holds the lock")
    }
}

impl Engine for MemoryEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let state = self.read();
        state.read(cf, key, state.last)
    }

    fn get_if_cached(&self, cf: Cf, key: &[u8]) -> Result<Cached, EngineError> {
        let state = self.read();
        Ok(match state.is_unreadable(cf, key) {
            true => Cached::Unknown,
            false => Cached::Known(state.get(cf, key, state.last)),
        })
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        let mut state = self.lock();
        let seq = state.last;
        let generation = state.generation;
        *state.snapshots.entry(seq).or_default() += 1;
        Arc::new(MemorySnapshot { engine: self.clone(), seq, generation })
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), EngineError> {
        let mut state = self.lock();
        state.try_to("write to", Some(batch))?;
        state.last += 1;
        for op in batch {
            match op {
                Op::Put { cf, key, value } => {
                    state.set(cf, key, Some(Bytes::copy_from_slice(value)), false);
                }
                Op::Delete { cf, key } => state.set(cf, key, None, false),
                Op::DeleteRange { cf, start, end } => {
                    let range =
                        KeyRange::new(Bytes::copy_from_slice(start), Bytes::copy_from_slice(end));
                    let gone = state.keys_in(cf, &range);
                    gone.iter().for_each(|key| state.set(cf, key, None, false));
                }
            }
        }
        state.flush_if_full();
        state.collect();
        Ok(())
    }

    fn last_write(&self) -> u64 {
        self.read().last
    }

    fn sync(&self) -> Result<(), EngineError> {
        let mut state = self.lock();
        state.try_to("sync", None)?;
        (state.synced, state.unlogged) = (state.last, None);
        state.collect();
        Ok(())
    }

    fn try_sync(&self, write: u64) -> Result<bool, EngineError> {
        let state = self.read();
        if state.unlogged.is_some() {
            return Ok(write <= state.synced);
        }
        drop(state);
        self.sync().map(|()| true)
    }

    fn flush(&self) -> Result<(), EngineError> {
        Ok(())
    }

    fn delete_files_in_range(&self, cf: Cf, range: &KeyRange) -> Result<(), EngineError> {
        let mut state = self.lock();
        state.try_to("delete files of", None)?;
        state.drop_files_within(cf, range);
        // Files end anywhere, so some keys are left: nobody may count on either.
        let gone = state.keys_in(cf, range).into_iter().step_by(2);
        state.add(cf, gone.map(|key| (key, None)));
        Ok(())
    }

    fn compact_range(&self, cf: Cf, range: &KeyRange) -> Result<(), EngineError> {
        self.read().pass(cf, u64::MAX, || range.clone())?;
        if matches!(cf, Cf::Default | Cf::Write)
            && let Some(mut walk) = self.garbage.compaction()
        {
            self.lock().drop_garbage(cf, range, &mut *walk);
        }
        Ok(())
    }

    fn ingest(&self, cf: Cf, files: &[PathBuf]) -> Result<(), EngineError> {
        let mut tables = Vec::with_capacity(files.len());
        for path in files {
            tables.push(table::read(&*self.disk, cf, path)?);
        }
        let records = tables.into_iter().flatten().map(|(key, value)| (key, Some(value)));
        let mut state = self.lock();
        state.try_to("take files into", None)?;
        state.add(cf, records);
        Ok(())
    }

    fn sst_writer(&self, cf: Cf, path: &Path) -> Result<Box<dyn SstWriter>, EngineError> {
        Ok(Box::new(table::TableWriter::new(self.disk.clone(), cf, path)))
    }

    fn garbage(&self) -> Arc<dyn GarbageRule> {
        self.garbage.clone()
    }

    fn approximate_size(&self, cf: Cf, range: &KeyRange) -> Result<u64, EngineError> {
        let state = self.read();
        let pairs = state.visible(cf, range, state.last);
        Ok(pairs.map(|(key, value)| (key.len() + value.len()) as u64).sum())
    }

    fn logical_sizes(&self, cf: Cf, range: &KeyRange) -> Result<Sizes, EngineError> {
        let snapshot = self.snapshot();
        let mut cursor = snapshot.iter(cf, IterOptions::within(range.clone()))?;
        let marks = sizes::marks_of(&mut *cursor)?;
        let mut versions = sizes::Versions::new(&*snapshot, cf, [&marks, &[]]);
        let samples = sizes::of_live(&marks, &mut versions)?;
        let old = samples.iter().filter(|_| self.read().is_old);
        Ok(Sizes { old_bytes: old.map(|sample| sample.bytes).sum(), samples })
    }

    fn properties(&self) -> EngineProperties {
        let state = self.read();
        EngineProperties {
            memtable_bytes: state.bytes,
            keys: state.families.iter().map(|family| family.len() as u64).sum(),
            snapshots: state.snapshots.values().sum(),
            ..EngineProperties::default()
        }
    }

    fn damage(&self) -> Vec<EngineError> {
        self.read().damage.met()
    }

    fn examine(&self, file: &Path) -> Result<Option<DamagedFile>, EngineError> {
        Ok(self.read().examine(file))
    }

    fn remove_damaged(&self, file: &DamagedFile) -> Result<bool, EngineError> {
        self.lock().remove_damaged(&file.error.path)
    }
}

impl State {
    /// Gives `key` a version of the current write. The last of several wins.
    fn set(&mut self, cf: Cf, key: &[u8], value: Option<Bytes>, durable: bool) {
        let new = Version { seq: self.last, durable, value };
        self.bytes += new.bytes(key);
        let family = &mut self.families[cf as usize];
        let Some(versions) = family.get_mut(key) else {
            let key = Bytes::copy_from_slice(key);
            family.insert(key.clone(), vec![new]);
            self.journal.push_back((self.last, cf, key));
            return;
        };
        let newest = versions.last_mut().expect("a key has a version");
        assert!(newest.seq <= self.last, "versions ascend");
        if newest.seq == self.last {
            self.bytes -= newest.bytes(key);
            *newest = new;
        } else {
            versions.push(new);
            self.journal.push_back((self.last, cf, Bytes::copy_from_slice(key)));
        }
    }

    /// One write that a power loss cannot undo.
    fn add(&mut self, cf: Cf, records: impl Iterator<Item = (Bytes, Option<Bytes>)>) {
        self.last += 1;
        for (key, value) in records {
            self.set(cf, &key, value, true);
        }
        self.collect();
    }

    fn get(&self, cf: Cf, key: &[u8], seq: u64) -> Option<Bytes> {
        visible(self.families[cf as usize].get(key)?, seq).cloned()
    }

    /// The same for a reader, which meets damage.
    fn read(&self, cf: Cf, key: &[u8], seq: u64) -> Result<Option<Bytes>, EngineError> {
        self.pass(cf, seq, || damage::only(key))?;
        Ok(self.get(cf, key, seq))
    }

    fn versions_in(
        &self,
        cf: Cf,
        range: &KeyRange,
    ) -> impl DoubleEndedIterator<Item = (&Bytes, &[Version])> {
        let family = &self.families[cf as usize];
        // The map panics on a range that ends before it starts.
        let start = if range.is_empty() { &range.end[..] } else { &range.start[..] };
        let end = match range.end.is_empty() {
            true => Bound::Unbounded,
            false => Bound::Excluded(&range.end[..]),
        };
        family
            .range::<[u8], _>((Bound::Included(start), end))
            .map(|(key, versions)| (key, &versions[..]))
    }

    /// All keys from a bound on. To find one of them costs half of what a range with an end does.
    fn versions_from(
        &self,
        cf: Cf,
        start: Bound<&[u8]>,
    ) -> impl Iterator<Item = (&Bytes, &[Version])> {
        let found = self.families[cf as usize].range::<[u8], _>((start, Bound::Unbounded));
        found.map(|(key, versions)| (key, &versions[..]))
    }

    fn keys_in(&self, cf: Cf, range: &KeyRange) -> Vec<Bytes> {
        self.versions_in(cf, range).map(|(key, _)| key.clone()).collect()
    }

    /// The pairs of a range at `seq`.
    fn visible(
        &self,
        cf: Cf,
        range: &KeyRange,
        seq: u64,
    ) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        let versions = self.versions_in(cf, range);
        versions.filter_map(move |(key, versions)| Some((key, visible(versions, seq)?)))
    }

    /// Turns garbage into deletions, for snapshots too, as a compaction of files does. It looks at
    /// what is synced and not overwritten since: that is what files hold.
    fn drop_garbage(&mut self, cf: Cf, range: &KeyRange, walk: &mut dyn GarbageWalk) {
        let synced = self.synced;
        let in_files = |versions: &[Version]| {
            let newest = versions.last().expect("a key has a version");
            newest.durable || newest.seq <= synced
        };
        let mut gone = Vec::new();
        for (key, versions) in self.versions_in(cf, range).filter(|(_, v)| in_files(v)) {
            if let Some(value) = visible(versions, self.last)
                && garbage::goes(walk, cf, key, value)
            {
                gone.push(key.clone());
            }
        }
        for key in gone {
            let versions = self.families[cf as usize].get_mut(&key).expect("seen above");
            let newest = versions.last_mut().expect("a key has a version");
            self.bytes -= newest.bytes(&key);
            newest.value = None;
            self.bytes += newest.bytes(&key);
            self.journal.push_back((self.last, cf, key));
        }
        self.collect();
    }

    /// Removes the versions that nobody can see any more: neither a snapshot nor who comes after a
    /// power loss.
    fn collect(&mut self) {
        let oldest = self.snapshots.keys().next().copied().unwrap_or(self.last);
        let horizon = oldest.min(self.synced);
        while let Some((seq, _, _)) = self.journal.front()
            && *seq <= horizon
        {
            let (_, cf, key) = self.journal.pop_front().expect("there is a front");
            let family = &mut self.families[cf as usize];
            let Some(versions) = family.get_mut(&key) else { continue };
            let newest = versions.partition_point(|version| version.seq <= horizon);
            let mut gone = newest.saturating_sub(1);
            if newest > 0 && versions[newest - 1].value.is_none() {
                gone = newest;
            }
            self.bytes -= versions.drain(..gone).map(|version| version.bytes(&key)).sum::<u64>();
            if versions.is_empty() {
                family.remove(&key);
            }
        }
    }

    fn end_generation(&mut self) {
        self.generation += 1;
        self.snapshots.clear();
        self.damage.forget();
        self.collect();
    }

    fn count_bytes(&self) -> u64 {
        self.families
            .iter()
            .flatten()
            .flat_map(|(key, versions)| versions.iter().map(|version| version.bytes(key)))
            .sum()
    }
}

impl Version {
    fn bytes(&self, key: &[u8]) -> u64 {
        (key.len() + self.value.as_ref().map_or(0, Bytes::len)) as u64
    }
}

/// The value at `seq`: that of the newest version not above it.
fn visible(versions: &[Version], seq: u64) -> Option<&Bytes> {
    let newer = versions.partition_point(|version| version.seq <= seq);
    versions[..newer].last()?.value.as_ref()
}
