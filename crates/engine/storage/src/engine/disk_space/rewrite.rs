//! Runs rewrites and merges, on the calling thread.
//!
//! A rewrite drops the records of a file that a [`Witness`] does not see. No reader misses them:
//!
//! 1. The file is older than the witness, so a record that the witness does not see is deleted or
//!    overwritten, and stays so for every later snapshot.
//! 2. No older snapshot is open.
//! 3. The deletions are durable, so no crash brings back a state that has the records.
//!
//! A dropped record becomes a deletion in its place, so no older value of its key reappears.

use std::cell::RefCell;
use std::sync::Arc;

use base::KeyRange;
use rocksdb::{CompactionOptions, ErrorKind, FlushOptions, properties};
use self_cell::self_cell;
use shim::blobs::{self, Fate};

use super::background::PUT_OFF;
use super::plan::FILE_BYTES_MAX;
use super::survey::size;
use super::tables::BOTTOM;
use super::{Merge, Tables};
use crate::engine::garbage::goes;
use crate::engine::rocks_options::{BLOB_BYTES_MIN, MANIFEST_BYTES};
use crate::engine::{
    Cf, Cursor, Engine, EngineError, IterOptions, RocksEngine, Snapshot, WriteBatch,
};

/// A cursor steps over so many records before it seeks.
const STEPS_MAX: usize = 4;

/// Room beyond the estimate of an output, as one part in so many of the input: the dead records
/// may compress better than the live records.
const ERROR_PARTS: u64 = 32;

/// A key that no record has: keys begin with 01, `s` or `z`.
const NO_KEY: &[u8] = &[0];

/// Called when RocksDB has admitted a compaction and fixed its inputs.
pub(super) type OnAdmission = Box<dyn FnOnce() -> Option<Visible>>;

thread_local! {
    /// Set while this thread asks for a compaction. `CompactFiles` runs on the calling thread, and
    /// makes its filter there (`CompactionJob::RunSubcompactions`).
    static OWN: RefCell<Option<OnAdmission>> = const { RefCell::new(None) };
}

/// For the maker of compaction filters: `None` in a compaction of RocksDB's own choice. A rewrite
/// gets the records to keep.
pub(crate) fn own_compaction() -> Option<Option<Visible>> {
    OWN.take().map(|on_admission| on_admission())
}

/// A durable state of a family, and the files that are older than that state.
pub struct Witness {
    older: Vec<Tables>,
    snapshot: Arc<dyn Snapshot>,
    /// No snapshot with a lower sequence number may be open.
    sequence: u64,
}

impl Witness {
    /// Whether the files are older than the witness.
    pub fn knows(&self, tables: &Tables) -> bool {
        self.older.contains(tables)
    }
}

/// The outcome of a rewrite or a merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compacted {
    /// The input is gone, and so many files were written.
    Into(usize),
    /// The output would not fit.
    NoRoom,
    /// The files are gone or in another compaction, or an older snapshot is open.
    Busy,
}

type BoxedCursor<'a> = Box<dyn Cursor + 'a>;

self_cell! {
    struct OwnedCursor {
        owner: Arc<dyn Snapshot>,
        #[not_covariant]
        dependent: BoxedCursor,
    }
}

/// The records that a snapshot sees, for questions in the order of keys.
pub(crate) struct Visible {
    cursor: OwnedCursor,
    has_failed: bool,
}

impl Visible {
    fn open(snapshot: Arc<dyn Snapshot>, cf: Cf, range: KeyRange) -> Result<Self, EngineError> {
        let options = IterOptions { fill_cache: false, ..IterOptions::within(range) };
        let cursor = OwnedCursor::try_new(snapshot, |snapshot| {
            let mut cursor = snapshot.iter(cf, options)?;
            cursor.seek_to_first()?;
            Ok::<_, EngineError>(cursor)
        })?;
        Ok(Self { cursor, has_failed: false })
    }

    /// Whether the key has this value. After a failed read all records count as visible.
    pub(crate) fn has(&mut self, key: &[u8], value: &[u8]) -> bool {
        if self.has_failed {
            return true;
        }
        let found = self.cursor.with_dependent_mut(|_, cursor| -> Result<_, EngineError> {
            let mut steps = 0;
            while cursor.valid() && cursor.key() < key {
                if steps < STEPS_MAX { cursor.next() } else { cursor.seek(key) }?;
                steps += 1;
            }
            Ok(cursor.valid() && cursor.key() == key && cursor.value() == value)
        });
        self.has_failed = found.is_err();
        found.unwrap_or(true)
    }
}

impl RocksEngine {
    /// Takes a witness for the present files of a family. Syncs the engine.
    pub fn witness(&self, cf: Cf) -> Result<Witness, EngineError> {
        let older = self.tables(cf)?;
        let (snapshot, sequence) = self.numbered_snapshot();
        self.sync_aside()?;
        Ok(Witness { older, snapshot, sequence })
    }

    /// Whether all snapshots from before the witness are closed. Once true, this stays true.
    pub fn is_oldest(&self, witness: &Witness) -> bool {
        let oldest = self.db().property_int_value("rocksdb.oldest-snapshot-sequence");
        oldest.ok().flatten().is_some_and(|oldest| oldest >= witness.sequence)
    }

    /// Writes `tables` again without their dead records, if the rest has at most `room` bytes.
    pub fn rewrite(
        &self,
        tables: &Tables,
        witness: &Witness,
        room: u64,
    ) -> Result<Compacted, EngineError> {
        if !witness.knows(tables) || !self.is_oldest(witness) {
            return Ok(Compacted::Busy);
        }
        let output_bytes = match tables.bytes <= room {
            true => tables.bytes,
            false => self.live_bytes(tables, witness)?,
        };
        if output_bytes > room {
            return Ok(Compacted::NoRoom);
        }
        let (engine, wanted, snapshot) = (self.clone(), tables.clone(), witness.snapshot.clone());
        let visible = move || {
            // RocksDB would add a neighbour that has come to touch these files, and that file may
            // be newer than the witness.
            let is_alone = engine.tables(wanted.cf).ok()?.contains(&wanted);
            is_alone.then(|| Visible::open(snapshot, wanted.cf, wanted.range()).ok())?
        };
        let merge = Merge::in_place(tables, FILE_BYTES_MAX);
        let compact = || self.compact_files(&merge, output_bytes, Box::new(visible));
        let fate =
            |_: &[u8]| if self.background().is_hurried() { Fate::Stays } else { Fate::IsJudged };
        blobs::deciding(&fate, compact)
    }

    /// Runs a merge of [`next_merge`](super::next_merge).
    pub fn merge(&self, merge: &Merge) -> Result<Compacted, EngineError> {
        self.compact_files(merge, merge.bytes, Box::new(|| None))
    }

    /// Whether memory holds deletions of single keys in the family, which hide from a
    /// [survey](Self::survey) the records that they delete.
    pub fn has_unflushed_deletions(&self, cf: Cf) -> bool {
        let places =
            [properties::NUM_DELETES_ACTIVE_MEM_TABLE, properties::NUM_DELETES_IMM_MEM_TABLES];
        let count = |place| self.db().property_int_value_cf(self.family(cf), place).ok().flatten();
        places.into_iter().filter_map(count).any(|deletions| deletions > 0)
    }

    /// Flushes all families, which frees the write-ahead log. Unlike [`Engine::flush`] this does
    /// not wait for a compaction of a crowded level 0, for which there may be no room.
    pub fn flush_at_once(&self) -> Result<(), EngineError> {
        let mut options = FlushOptions::default();
        options.set_allow_write_stall(true);
        let flushed = self.db().flush_cfs_opt(&Cf::ALL.map(|cf| self.family(cf)), &options);
        flushed.map_err(|error| self.fail("flush", error))
    }

    /// Leaves the write-ahead logs and the manifest for new files, which get the current key.
    pub fn begin_new_logs(&self) -> Result<(), EngineError> {
        let limit = |bytes: usize, growth_percent| {
            let bytes = bytes.to_string();
            let size = ("max_manifest_file_size", &bytes[..]);
            let set =
                self.db().set_db_options(&[size, ("max_manifest_space_amp_pct", growth_percent)]);
            set.map_err(|error| self.fail("set options of", error))
        };
        // A flush of nothing would keep the log, and write nothing into the manifest.
        let mut batch = WriteBatch::new();
        batch.delete(Cf::Raft, NO_KEY);
        self.write(&batch)?;
        limit(1, "0")?;
        let flushed = self.flush_at_once();
        // 500 is RocksDB's default.
        limit(MANIFEST_BYTES, "500").and(flushed)
    }

    /// Compresses the upper levels too, until the next start. A compaction that reads compressed
    /// files into a level without compression may need many times the room of its inputs.
    pub fn compress_all_levels(&self) -> Result<(), EngineError> {
        let option = [("compression_per_level", "kLZ4Compression")];
        let set = |cf| self.db().set_options_cf(self.family(cf), &option);
        Cf::DATA.into_iter().try_for_each(set).map_err(|error| self.fail("set options of", error))
    }

    /// About the bytes that a rewrite of `tables` writes. Reads the whole files.
    fn live_bytes(&self, tables: &Tables, witness: &Witness) -> Result<u64, EngineError> {
        let cf = tables.cf;
        let mut visible = Visible::open(witness.snapshot.clone(), cf, tables.range())?;
        let mut walk = self.garbage_walk(cf);
        let mut records = self.records_of(tables);
        let (mut all, mut live) = (0, 0);
        while let Some((key, value)) = records.item() {
            let is_garbage = walk.as_mut().is_some_and(|walk| goes(&mut **walk, cf, key, value));
            let is_blob = tables.blobs.is_some() && value.len() as u64 >= BLOB_BYTES_MIN;
            let bytes = size(key, if is_blob { &[] } else { value });
            all += bytes;
            live += if !is_garbage && visible.has(key, value) { bytes } else { 0 };
            // Above the last level a deletion takes the place of a dead record.
            live += if tables.level < BOTTOM { key.len() as u64 } else { 0 };
            records.next();
        }
        records.status().map_err(|error| self.fail("read a file of", error))?;
        let share = if all == 0 { 1.0 } else { live as f64 / all as f64 };
        Ok((tables.bytes as f64 * share) as u64 + tables.bytes / ERROR_PARTS)
    }

    pub(super) fn compact_files(
        &self,
        merge: &Merge,
        output_bytes: u64,
        visible: OnAdmission,
    ) -> Result<Compacted, EngineError> {
        assert!(!merge.names.is_empty() && merge.file_bytes > 0, "{merge:?} has no files");
        let mut options = CompactionOptions::default();
        options.set_output_file_size_limit(merge.file_bytes);
        options.set_max_subcompactions(1);
        let level = i32::try_from(merge.level).expect("there are seven levels");
        let background = self.background().clone();
        background.begin_own(merge.bytes, output_bytes);
        OWN.set(Some(Box::new(move || {
            background.own_is_admitted();
            visible()
        })));
        let names = merge.names.iter().map(String::as_str);
        let result = self.db().compact_files_cf(self.family(merge.cf), &options, names, level);
        OWN.set(None);
        self.background().end_own();
        let is_table = |path: &&String| !path.ends_with(".blob");
        match result {
            Ok(result) => Ok(Compacted::Into(result.output_files.iter().filter(is_table).count())),
            Err(error) if is_busy(&error) => Ok(Compacted::Busy),
            Err(error) => Err(self.fail("compact files of", error)),
        }
    }
}

/// Whether another compaction has taken the files or the room first.
fn is_busy(error: &rocksdb::Error) -> bool {
    matches!(error.kind(), ErrorKind::Aborted | ErrorKind::InvalidArgument)
        || error.as_ref().contains(PUT_OFF)
}
