//! The engine on RocksDB.
//!
//! ```text
//!   write ──► write-ahead log (in memory) ──sync: write + fdatasync──► NNN.log
//!         └─► memtable per family ──one is full: flush all──► level 0 ──compaction──► levels below
//!                                                         └──► NNN.blob: large values
//! ```
//!
//! Crash recovery. Under heavy writes the log is off (`write_ahead`), and a crash leaves the state
//! of the last flush. Else the log is written out by [`sync`](Engine::sync), and by RocksDB itself
//! when its buffer is full or a memtable is full: a write saves a system call, and a process that
//! is killed loses the tail of the log, as in a power loss. When the database is opened, the log is
//! replayed up to the first record that is missing or torn; later records are dropped in all
//! families alike, because a batch is one record of one log. An orderly drop of the engine writes
//! the buffer out, so without a sync it loses only the unlogged writes.
//!
//! There are several logs if a memtable filled up since the last flush, and the disk may hold a
//! later log without the end of its predecessor. So each log records the length of its predecessor,
//! and is not replayed if the predecessor is shorter. Logs of an earlier process are synced before
//! they are replayed: RocksDB syncs only the logs that it created itself. After a failed sync this
//! is not enough; see `IN_DOUBT`.
//!
//! Lifetimes. RocksDB's handles borrow the database, and this engine's snapshot outlives every
//! borrow. Handle and owner therefore lie together in one value (`self_cell`), so that the compiler
//! knows that the database goes last. A snapshot keeps the database open: the folder stays locked
//! until the last snapshot is dropped.

mod cursor;
mod damage;
mod locks;
mod log_file;
mod sizes;
mod snapshot;
mod stored;
mod synced;
mod tails;
#[cfg(test)]
mod tests;
mod verify;
mod write_ahead;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::KeyRange;
use bytes::Bytes;
use encryption::Keyring;
use rocksdb::{
    AsColumnFamilyRef, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, DB, DBPinnableSlice,
    Env, ErrorKind, FlushOptions, IngestExternalFileOptions, Options, Range, ReadOptions, ReadTier,
    SizeApproximationFlags,
};
use self_cell::self_cell;
use shim::Flushes;

use self::cursor::IdleCursors;
pub(super) use self::damage::Damage;
use self::locks::Locks;
use self::snapshot::RocksSnapshot;
use self::write_ahead::WriteAhead;
use super::disk_space::{Background, BlobNotes, Pace, blob_files_in, folder_bytes};
use super::rocks_options::Indexes;
use super::{
    BlockCache, Cached, Cf, DamagedFile, Engine, EngineError, EngineErrorKind, EngineProperties,
    GarbageRule, RocksOptions, Sizes, Snapshot, SstWriter, WriteBatch, rocks_properties,
    rocks_writer,
};
use crate::disk::{Disk, RealDisk};

type Families<'db> = [&'db ColumnFamily; Cf::ALL.len()];

self_cell! {
    /// The database with the handles of its families.
    struct Opened {
        owner: DB,
        #[covariant]
        dependent: Families,
    }
}

const OPEN: &str = "open the engine in";

/// Above every key of ours: keys begin with 01, 's' or 'z'.
const BEHIND_ALL_KEYS: [u8; 8] = [0xff; 8];

/// A file with this name says that the engine failed there, perhaps to sync a log. The system may
/// then show records that the disk does not have, and take them for synced, so that no later sync
/// helps: the next start writes what it replays into files.
pub(super) const IN_DOUBT: &str = "LOGS-IN-DOUBT";

/// An engine in a folder on disk. Clones are the same engine.
#[derive(Clone)]
pub struct RocksEngine {
    shared: Arc<Shared>,
    options: RocksOptions,
}

struct Shared {
    opened: Arc<Opened>,
    dir: PathBuf,
    reads: ReadOptions,
    cached_reads: ReadOptions,
    write_ahead: WriteAhead,
    cache: BlockCache,
    background: Background,
    has_whole_indexes: AtomicBool,
    blob_notes: BlobNotes,
    damage: Damage,
    wal_damage: Option<EngineError>,
    pace: Pace,
    locks: Locks,
    idle_cursors: IdleCursors,
    env: Env,
    keys: Option<Arc<Keyring>>,
}

impl RocksEngine {
    /// Opens the database in `dir`, or creates it there with all families. Replays its log up to
    /// the first damage.
    ///
    /// Fails with [`Locked`](EngineErrorKind::Locked) while another process, or a snapshot of an
    /// earlier engine, has the folder, and with [`Foreign`](EngineErrorKind::Foreign) if the folder
    /// holds a database with other families.
    pub fn open(dir: &Path, options: &RocksOptions) -> Result<Self, EngineError> {
        Self::open_for(1, dir, options)
    }

    /// The same, set up for so many threads that write at once. Nothing on the disk depends on the
    /// number.
    pub fn open_for(
        writers: usize,
        dir: &Path,
        options: &RocksOptions,
    ) -> Result<Self, EngineError> {
        Self::open_with_keys(writers, dir, options, None)
    }

    /// The same. With `keys` new files get the current key, and old files may have any key or none.
    pub fn open_with_keys(
        writers: usize,
        dir: &Path,
        options: &RocksOptions,
        keys: Option<Arc<Keyring>>,
    ) -> Result<Self, EngineError> {
        let wal_damage = tails::prepare(dir, keys.as_deref())?;
        let (indexes, env) = (
            options.indexes(folder_bytes(dir)),
            keys.clone().map_or_else(shim::plain_env, shim::env),
        );
        let damage = Damage::default();
        let open = |cache: &_, database| {
            open_database((dir, &damage), options, (cache, indexes), within(&env, database))
        };
        let blob_files = blob_files_in(dir);
        let logs = sync_logs(&RealDisk::new(), dir)
            .map_err(|error| EngineError::from_io("sync the logs of", dir, &error))?;
        if logs == 0 && dir.join("CURRENT").exists() {
            // The process ended while it created the database, before there was a log. RocksDB
            // refuses that if it is to check the logs, and begins one if not.
            drop(open(&options.cache(1), options.database(1))?);
        }
        let mut database = options.database(writers);
        database.set_track_and_verify_wals(true);
        let doubt = dir.join(IN_DOUBT);
        let in_doubt = doubt.exists();
        database.set_avoid_flush_during_recovery(!in_doubt);
        let (cache, flushes) = (options.cache(writers), Flushes::of(&mut database));
        let (db, background) = open(&cache, database)?;
        if in_doubt {
            // If it stays, the next start writes files once more.
            let _ = std::fs::remove_file(doubt);
        }
        let opened = Arc::new(Opened::try_new(db, |db| family_handles(db, dir))?);
        let mut cached_reads = ReadOptions::default();
        cached_reads.set_read_tier(ReadTier::BlockCache);
        let shared = Arc::new(Shared {
            opened,
            dir: dir.to_path_buf(),
            reads: ReadOptions::default(),
            cached_reads,
            write_ahead: WriteAhead::new(flushes, options.write_buffer_bytes),
            cache,
            background,
            has_whole_indexes: AtomicBool::new(indexes == Indexes::Whole),
            blob_notes: BlobNotes::default(),
            damage,
            wal_damage,
            pace: Pace::default(),
            locks: Locks::default(),
            idle_cursors: IdleCursors::default(),
            env,
            keys,
        });
        let engine = Self { shared, options: options.clone() };
        engine.check_blob_files(OPEN, blob_files)?;
        Ok(engine)
    }

    /// The WAL that had lost synced records when the engine was opened. The engine then holds an
    /// earlier state than its last sync promised.
    pub fn wal_damage(&self) -> Option<&EngineError> {
        self.shared.wal_damage.as_ref()
    }

    /// Its memory for blocks.
    pub fn block_cache(&self) -> BlockCache {
        self.shared.cache.clone()
    }

    /// Once the files have outgrown the cache, new files get their indexes in parts. To be called
    /// now and then, with room on the disk: RocksDB writes its options into a file.
    pub fn fit_indexes(&self) -> Result<(), EngineError> {
        self.fit_indexes_to(self.background().file_bytes())
    }

    pub(super) fn fit_indexes_to(&self, file_bytes: u64) -> Result<(), EngineError> {
        let are_whole = &self.shared.has_whole_indexes;
        if are_whole.load(Ordering::Relaxed) && self.options.indexes(file_bytes) != Indexes::Whole {
            let set = |cf| self.db().set_options_cf(self.family(cf), &[Indexes::IN_PARTS]);
            Cf::ALL.into_iter().try_for_each(set).map_err(|e| self.fail("set options of", e))?;
            are_whole.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    pub(super) fn db(&self) -> &DB {
        self.shared.db()
    }

    pub(super) fn family(&self, cf: Cf) -> &ColumnFamily {
        self.shared.family(cf)
    }

    pub(super) fn background(&self) -> &Background {
        &self.shared.background
    }

    pub(super) fn blob_notes(&self) -> &BlobNotes {
        &self.shared.blob_notes
    }

    pub(super) fn known_damage(&self) -> &Damage {
        &self.shared.damage
    }

    pub(super) fn pace(&self) -> &Pace {
        &self.shared.pace
    }

    pub(super) fn options(&self) -> &RocksOptions {
        &self.options
    }

    /// A snapshot, and RocksDB's number of the last write that it sees.
    pub(super) fn numbered_snapshot(&self) -> (Arc<dyn Snapshot>, u64) {
        let snapshot = RocksSnapshot::of(&self.shared);
        let sequence = snapshot.sequence();
        (Arc::new(snapshot), sequence)
    }

    /// About the bytes of `range` in table files and in memory, which is without blobs.
    pub(super) fn table_bytes_in(&self, cf: Cf, range: &KeyRange) -> Result<u64, EngineError> {
        let flags =
            SizeApproximationFlags::INCLUDE_FILES | SizeApproximationFlags::INCLUDE_MEMTABLE;
        let range = Range::new(&range.start, bounded(&range.end));
        self.db()
            .get_approximate_sizes_cf_with_flags(self.shared.family(cf), flags, &[range])
            .map(|sizes| sizes.iter().sum())
            .map_err(|error| self.fail("measure", error))
    }

    pub(super) fn fail(&self, operation: &'static str, error: rocksdb::Error) -> EngineError {
        self.shared.fail(operation, error)
    }
}

/// Makes durable what the logs in `dir` hold, and returns how many there are. After the death of a
/// process the ends of its logs may be in the system's memory alone.
pub(super) fn sync_logs(disk: &dyn Disk, dir: &Path) -> io::Result<usize> {
    let names = match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        names => names?,
    };
    let logs: Vec<_> = names.iter().filter(|name| name.ends_with(".log")).collect();
    logs.iter().try_for_each(|name| disk.open(&dir.join(name))?.sync_data())?;
    Ok(logs.len())
}

fn within(env: &Env, mut options: Options) -> Options {
    options.set_env(env);
    options
}

/// An SST file that does not open costs only its own keys. A missing file may be the sign of a
/// damaged MANIFEST, by which RocksDB would delete others.
fn open_database(
    (dir, damage): (&Path, &Damage),
    options: &RocksOptions,
    (cache, indexes): (&BlockCache, Indexes),
    mut database: Options,
) -> Result<(DB, Background), EngineError> {
    shim::blobs::outlive_damage(&mut database);
    let open = |mut database: Options| {
        let background = Background::of(&mut database, (dir, damage), options);
        let family = |cf: Cf| options.family(cf, &cache.0, indexes);
        let families = Cf::ALL.map(|cf| ColumnFamilyDescriptor::new(cf.name(), family(cf)));
        DB::open_cf_descriptors(&database, dir, families)
            .map(|db| (db, background))
            .map_err(|error| EngineError::from_rocksdb(OPEN, dir, error))
    };
    match open(database.clone()) {
        Err(error) if error.path.extension() == Some("sst".as_ref()) && error.path.is_file() => {
            damage.note(EngineError { operation: "read", ..error });
            shim::blobs::open_tables_later(&mut database);
            open(database)
        }
        opened => opened,
    }
}

/// The handles of the families, by their ids. Batches name families by id, so the ids must be ours.
fn family_handles<'db>(db: &'db DB, dir: &Path) -> Result<Families<'db>, EngineError> {
    let handles = Cf::ALL.map(|cf| db.cf_handle(cf.name()).expect("all families were opened"));
    for (cf, handle) in Cf::ALL.into_iter().zip(handles) {
        if handle.id() != cf.id() {
            let cause =
                format!("family {} has number {} instead of {}", cf.name(), handle.id(), cf.id());
            return Err(EngineError::new(EngineErrorKind::Foreign, OPEN, dir, cause));
        }
    }
    Ok(handles)
}

impl Shared {
    fn db(&self) -> &DB {
        self.opened.borrow_owner()
    }

    fn family(&self, cf: Cf) -> &ColumnFamily {
        self.opened.borrow_dependent()[cf as usize]
    }

    fn fail(&self, operation: &'static str, error: rocksdb::Error) -> EngineError {
        self.damage.note(self.fail_on_other_files(operation, error))
    }

    /// For an operation whose damaged files are not the engine's.
    fn fail_on_other_files(&self, operation: &'static str, error: rocksdb::Error) -> EngineError {
        let error = self.with_first_cause(EngineError::from_rocksdb(operation, &self.dir, error));
        if matches!(error.kind, EngineErrorKind::Io | EngineErrorKind::Full) {
            // Need not be durable: with the system's memory goes what is in doubt.
            let _ = File::create(self.dir.join(IN_DOUBT));
        }
        error
    }

    /// After a failed write to a WAL or the MANIFEST, RocksDB tells other writers only that there
    /// was one (`file/writable_file_writer.h`, `db/log_writer.cc`).
    fn with_first_cause(&self, error: EngineError) -> EngineError {
        if !["Seen error", "previous error"].iter().any(|words| error.cause.contains(words)) {
            return error;
        }
        match shim::last_write_failure() {
            cause if cause.contains(&*self.dir.to_string_lossy()) => EngineError { cause, ..error },
            _ => error,
        }
    }

    fn get(
        &self,
        cf: Cf,
        key: &[u8],
        options: &ReadOptions,
    ) -> Result<Option<Bytes>, rocksdb::Error> {
        let value = self.db().get_pinned_cf_opt(self.family(cf), key, options)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn multi_get(
        &self,
        cf: Cf,
        keys: &[&[u8]],
        options: &ReadOptions,
    ) -> Result<Vec<Option<Bytes>>, EngineError> {
        let sorted = keys.is_sorted();
        let copy = |value: DBPinnableSlice<'_>| Bytes::copy_from_slice(&value);
        self.db()
            .batched_multi_get_cf_slice_opt(self.family(cf), keys.iter().copied(), sorted, options)
            .into_iter()
            .zip(keys)
            .map(|(value, key)| match value {
                // Only a single read tells which blob file is damaged.
                Err(error) if error.kind() == ErrorKind::Corruption => self.get(cf, key, options),
                value => value.map(|value| value.map(copy)),
            })
            .collect::<Result<_, _>>()
            .map_err(|error| self.fail("read from", error))
    }
}

impl Engine for RocksEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let shared = &self.shared;
        shared.get(cf, key, &shared.reads).map_err(|error| self.fail("read from", error))
    }

    fn get_if_cached(&self, cf: Cf, key: &[u8]) -> Result<Cached, EngineError> {
        match self.shared.get(cf, key, &self.shared.cached_reads) {
            Ok(value) => Ok(Cached::Known(value)),
            Err(error) if error.kind() == ErrorKind::Incomplete => Ok(Cached::Unknown),
            Err(error) => Err(self.fail("read from", error)),
        }
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(RocksSnapshot::of(&self.shared))
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), EngineError> {
        self.pace().admit(batch);
        let _marked = self.shared.locks.mark(batch);
        self.write_batch(batch)
    }

    fn last_write(&self) -> u64 {
        self.db().latest_sequence_number()
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.sync_with_log()
    }

    fn try_sync(&self, write: u64) -> Result<bool, EngineError> {
        self.sync_without_flush(write)
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.db()
            .flush_cfs_opt(self.shared.opened.borrow_dependent(), &FlushOptions::default())
            .map_err(|error| self.fail("flush", error))?;
        self.switch_log_on()
    }

    fn delete_files_in_range(&self, cf: Cf, range: &KeyRange) -> Result<(), EngineError> {
        // RocksDB would go on counting the blobs of a dropped table as alive.
        for part in self.without_blobs(cf, range)? {
            let Some(last) = last_before(&part.end).filter(|_| !part.is_empty()) else { continue };
            self.db()
                .delete_file_in_range_cf(self.shared.family(cf), &part.start[..], &last)
                .map_err(|error| self.fail("delete files of", error))?;
        }
        Ok(())
    }

    fn compact_range(&self, cf: Cf, range: &KeyRange) -> Result<(), EngineError> {
        if range.is_empty() {
            return Ok(());
        }
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        let end = (!range.end.is_empty()).then_some(&range.end[..]);
        let family = self.shared.family(cf);
        let compact = || self.db().compact_range_cf_opt(family, Some(&range.start), end, &options);
        self.outcome_of(compact)
    }

    fn ingest(&self, cf: Cf, files: &[PathBuf]) -> Result<(), EngineError> {
        if files.is_empty() {
            return Ok(());
        }
        let _marked = (cf == Cf::Lock).then(|| self.shared.locks.mark_all());
        let mut options = IngestExternalFileOptions::default();
        options.set_verify_checksums_before_ingest(true);
        // A second name in the place of a second file. The first one stays, unlike with
        // `move_files`: after a crash the files may have to be taken in once more.
        options.set_link_files(true);
        // By default all indexes and filters of the files enter the cache: 12 MiB for each GB of a
        // restore, in the place of the blocks that clients read.
        options.set_fill_cache(false);
        let family = self.shared.family(cf);
        let take_in = |options: &IngestExternalFileOptions| {
            self.db().ingest_external_file_cf_opts(family, options, files.to_vec())
        };
        let taken = take_in(&options).or_else(|error| match error.kind() {
            // RocksDB copies by itself what lies on another file system, but not where a file
            // system has no second names: that is told as any other failure of the disk.
            ErrorKind::IOError => {
                options.set_link_files(false);
                take_in(&options)
            }
            _ => Err(error),
        });
        // RocksDB reads its own files too, to find the level of the new ones.
        taken.map_err(|error| match self.shared.fail_on_other_files("ingest files into", error) {
            error if error.path == self.shared.dir || files.contains(&error.path) => error,
            error => self.shared.damage.note(error),
        })
    }

    fn sst_writer(&self, cf: Cf, path: &Path) -> Result<Box<dyn SstWriter>, EngineError> {
        rocks_writer::create(within(&self.shared.env, self.options.outgoing(cf)), path)
    }

    fn garbage(&self) -> Arc<dyn GarbageRule> {
        self.options.garbage.clone()
    }

    fn approximate_size(&self, cf: Cf, range: &KeyRange) -> Result<u64, EngineError> {
        if range.is_empty() {
            return Ok(0);
        }
        let blob_bytes = self.blob_bytes_in(cf, &range.start, bounded(&range.end))?;
        Ok(self.table_bytes_in(cf, range)? + blob_bytes)
    }

    fn logical_sizes(&self, cf: Cf, range: &KeyRange) -> Result<Sizes, EngineError> {
        match range.is_empty() {
            true => Ok(Sizes::default()),
            false => self.sizes_in(cf, &range.start, bounded(&range.end)),
        }
    }

    fn properties(&self) -> EngineProperties {
        let families = self.shared.opened.borrow_dependent();
        rocks_properties::of(
            self.db(),
            families,
            self.background().failures(),
            self.unlogged_bytes(),
        )
    }

    fn damage(&self) -> Vec<EngineError> {
        self.shared.damage.errors()
    }

    fn files(&self) -> Result<BTreeMap<u64, PathBuf>, EngineError> {
        self.lasting_files()
    }

    fn verify(&self, file: &Path) -> Result<(), EngineError> {
        self.verify_file(file)
    }

    fn examine(&self, file: &Path) -> Result<Option<DamagedFile>, EngineError> {
        self.examine_file(file)
    }

    fn remove_damaged(&self, file: &DamagedFile) -> Result<bool, EngineError> {
        self.remove_file(file)
    }

    fn compacted_bytes(&self) -> [u64; 2] {
        rocks_properties::compacted(self.db(), self.shared.opened.borrow_dependent())
    }
}

/// The end of a range for RocksDB, which has no word for "unbounded".
fn bounded(end: &[u8]) -> &[u8] {
    if end.is_empty() { &BEHIND_ALL_KEYS } else { end }
}

/// A key before `end` that as few keys as possible lie between: RocksDB's ranges of files include
/// their end. `None` if there is no key before.
fn last_before(end: &[u8]) -> Option<Vec<u8>> {
    let Some((&byte, front)) = end.split_last() else { return Some(BEHIND_ALL_KEYS.to_vec()) };
    let mut last = front.to_vec();
    if byte > 0 {
        last.push(byte - 1);
        last.extend_from_slice(&BEHIND_ALL_KEYS);
        return Some(last);
    }
    Some(last).filter(|last| !last.is_empty())
}
