//! Admits RocksDB's compactions by the room that they need, and counts those that fail.
//!
//! RocksDB does not look at the disk (see [`TableFiles`]). But it puts off a compaction if
//! `files + inputs of running compactions + own inputs + buffer` exceeds a given maximum
//! (`SstFileManagerImpl::EnoughRoomForCompaction`), and tries again a second later. Files that
//! reach the maximum would stop all writes, so the maximum is out of reach, and the buffer varies.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rocksdb::{LogLevel, Options, properties};
use shim::TableFiles;

use crate::engine::rocks::Damage;
use crate::engine::rocks_properties::HELD_BLOB_BYTES;
use crate::engine::{
    Cf, EngineError, EngineErrorKind, LogSink, RocksEngine, RocksOptions, Severity,
};

/// Larger than any disk.
const SPACE_MAX: u64 = 1 << 62;

/// RocksDB's words for a compaction that was put off (`Status::CompactionTooLarge`).
pub(super) const PUT_OFF: &str = "Compaction too large";

/// Stands for a rewrite or a merge among RocksDB's jobs, whose numbers are positive.
const OWN_JOB: u64 = 0;

/// The words in RocksDB's line about a failed compaction or flush (`db_impl_compaction_flush.cc`).
const FAILURES: [&str; 2] = ["Compaction error: ", "background flush error: "];

/// Lines that tell of no trouble. RocksDB gives the two warnings for sound ingested files.
const HARMLESS: [&str; 3] = [PUT_OFF, "Tail prefetch size", "without unique ID to verify"];

thread_local! {
    /// Whether this thread runs a rewrite or a merge, which counts with its own estimate.
    static IS_OWN: Cell<bool> = const { Cell::new(false) };
}

/// The compactions of one open database. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Background {
    files: Arc<TableFiles>,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    jobs: Mutex<Jobs>,
    failed: AtomicU64,
    /// [`TableFiles::removed_bytes`], as of so many failures.
    removed: Mutex<Option<(u64, u64)>>,
    is_hurried: AtomicBool,
}

#[derive(Default)]
struct Jobs {
    /// The bytes that each running compaction may write, by its job number.
    running: BTreeMap<u64, u64>,
    /// Compactions may bring the files up to so many bytes.
    limit: u64,
    /// The limit while a rewrite or a merge waits to be admitted.
    exception: u64,
}

impl State {
    fn jobs(&self) -> MutexGuard<'_, Jobs> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Background {
    /// Makes `database`, which is about to be opened in `dir`, report to the result.
    pub(crate) fn of(
        database: &mut Options,
        (dir, damage): (&Path, &Damage),
        options: &RocksOptions,
    ) -> Self {
        let files = Arc::new(TableFiles::of(database, SPACE_MAX));
        let background = Self { files, state: Arc::default() };
        // Compactions begin while the database is opened, and the manager learns of files then.
        let limit = folder_bytes(dir).saturating_add(options.compaction_room_bytes);
        background.change(|jobs| jobs.limit = limit);
        let (state, sink) = (background.state.clone(), options.log.clone());
        let (dir, damage) = (dir.to_owned(), damage.clone());
        database.set_callback_logger(LogLevel::Info, move |level, line| {
            note_damage(&damage, &dir, line);
            log(&state, sink.as_ref(), level, line);
        });
        background
    }

    /// Bytes of all table files and blob files.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.files.bytes()
    }

    /// Flushes and compactions that have failed. RocksDB's own count includes those put off.
    pub(crate) fn failures(&self) -> u64 {
        self.state.failed.load(Ordering::Relaxed)
    }

    /// The manager goes on counting unfinished blob files, which a start or a failure removes.
    fn removed_bytes(&self) -> u64 {
        let mut removed = self.state.removed.lock().unwrap_or_else(PoisonError::into_inner);
        let failures = self.failures();
        removed.take_if(|(as_of, _)| *as_of != failures);
        removed.get_or_insert_with(|| (failures, self.files.removed_bytes())).1
    }

    pub(super) fn is_hurried(&self) -> bool {
        self.state.is_hurried.load(Ordering::Relaxed)
    }

    /// Lets the next compaction pass that reads `input_bytes`. It will write `output_bytes`.
    pub(super) fn begin_own(&self, input_bytes: u64, output_bytes: u64) {
        IS_OWN.set(true);
        let files = self.files.bytes();
        self.change(|jobs| {
            jobs.exception = files + jobs.running.values().sum::<u64>() + input_bytes;
            let other = jobs.running.insert(OWN_JOB, output_bytes);
            assert!(other.is_none(), "one thread rewrites and merges files");
        });
    }

    /// The compaction of [`begin_own`](Self::begin_own) runs, so no other may use its exception.
    pub(super) fn own_is_admitted(&self) {
        self.change(|jobs| jobs.exception = 0);
    }

    pub(super) fn end_own(&self) {
        IS_OWN.set(false);
        self.change(|jobs| {
            jobs.exception = 0;
            assert!(jobs.running.remove(&OWN_JOB).is_some(), "the compaction has begun");
        });
    }

    fn change(&self, change: impl FnOnce(&mut Jobs)) {
        let mut jobs = self.state.jobs();
        change(&mut jobs);
        let limit = jobs.limit.max(jobs.exception);
        self.files.set_compaction_buffer(SPACE_MAX.saturating_sub(limit));
    }
}

impl RocksEngine {
    /// From now on RocksDB begins a compaction only if the inputs of all its compactions have at
    /// most `bytes`. Files that are added later count against the same room.
    pub fn limit_compactions(&self, bytes: u64) {
        let background = self.background();
        let limit = background.files.bytes().saturating_add(bytes);
        background.change(|jobs| jobs.limit = limit);
    }

    /// From now on rewrites read no blobs, of which a table may have a GiB. For a node that stops.
    pub fn hurry_rewrites(&self) {
        self.background().state.is_hurried.store(true, Ordering::Relaxed);
    }

    /// How often RocksDB has put off a compaction for lack of room, or after a failure.
    pub fn compactions_put_off(&self) -> u64 {
        self.db().property_int_value(properties::BACKGROUND_ERRORS).ok().flatten().unwrap_or(0)
    }

    /// Runs `CompactRange`, whose status RocksDB's C interface drops. Another compaction that fails
    /// meanwhile counts too, at the price of a needless repetition.
    pub(crate) fn outcome_of(&self, compact: impl FnOnce()) -> Result<(), EngineError> {
        let (failures, put_off) = (self.background().failures(), self.compactions_put_off());
        compact();
        let (kind, cause) = if self.background().failures() > failures {
            (EngineErrorKind::Io, "a compaction has failed; the log has the cause")
        } else if self.compactions_put_off() > put_off {
            (EngineErrorKind::Full, "the disk has no room for the output")
        } else {
            return Ok(());
        };
        Err(EngineError::new(kind, "compact a range of", self.db().path(), cause))
    }

    /// The most bytes that flushes will write for the data now in memory.
    pub fn unflushed_bytes(&self) -> u64 {
        self.sum_of(properties::CUR_SIZE_ALL_MEM_TABLES)
    }

    /// Whether a compaction is running.
    pub fn is_compacting(&self) -> bool {
        !self.background().state.jobs().running.is_empty()
    }

    /// About the most bytes that the running compactions will still write.
    pub fn uncompacted_bytes(&self) -> u64 {
        let background = self.background();
        let inputs: u64 = background.state.jobs().running.values().sum();
        if inputs == 0 {
            return 0;
        }
        // The manager knows an output file at once, the families when its compaction ends.
        let blobs = self.db().property_int_value(HELD_BLOB_BYTES).ok().flatten().unwrap_or(0);
        let installed = self.sum_of(properties::TOTAL_SST_FILES_SIZE) + blobs;
        inputs.saturating_sub(
            background.files.bytes().saturating_sub(installed + background.removed_bytes()),
        )
    }

    fn sum_of(&self, property: &properties::PropName) -> u64 {
        let of = |cf| self.db().property_int_value_cf(self.family(cf), property).ok().flatten();
        Cf::ALL.into_iter().filter_map(of).sum()
    }
}

/// Bytes of the table files and blob files in `dir`; zero if there is no such folder yet.
pub(crate) fn folder_bytes(dir: &Path) -> u64 {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let files = paths.filter(|path| path.extension().is_some_and(|it| it == "sst" || it == "blob"));
    files.filter_map(|path| path.metadata().ok()).map(|file| file.len()).sum()
}

fn log(state: &State, sink: Option<&LogSink>, level: LogLevel, line: &str) {
    let severity = match level {
        // The header is a list of all options.
        LogLevel::Debug | LogLevel::Header => return,
        LogLevel::Info => return note_event(state, line),
        LogLevel::Warn => Severity::Warning,
        LogLevel::Error | LogLevel::Fatal => Severity::Error,
    };
    if FAILURES.iter().any(|words| line.contains(words)) {
        state.failed.fetch_add(1, Ordering::Relaxed);
    }
    if let Some(sink) = sink.filter(|_| !HARMLESS.iter().any(|words| line.contains(words))) {
        sink(severity, line.trim_end());
    }
}

/// RocksDB tells of the failure of its own compaction only in the log, on the thread that has read
/// the file. The compaction is repeated each second. The caller of a rewrite gets the error itself.
fn note_damage(damage: &Damage, dir: &Path, line: &str) {
    let Some((_, text)) = line.split_once(FAILURES[0]).filter(|_| !IS_OWN.get()) else { return };
    let kind = match text.starts_with("Corruption") {
        true => EngineErrorKind::Corrupt,
        false => EngineErrorKind::Io,
    };
    damage.note(EngineError::with_file(kind, "compact", dir, text.trim_end().to_owned()));
}

/// Follows compactions by their events in the log (`CompactionJob::LogCompaction`, `Install`). The
/// crate's `EventListener` cannot be linked against a RocksDB without run-time types.
fn note_event(state: &State, line: &str) {
    let number = |name: &str| {
        let (_, rest) = line.split_once(name)?;
        rest.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u64>().ok()
    };
    let Some(job) = number(r#""job": "#) else { return };
    let mut jobs = state.jobs();
    if line.contains(r#""event": "compaction_started""#) && !IS_OWN.get() {
        jobs.running.insert(job, number(r#""input_data_size": "#).unwrap_or(0));
    } else if line.contains(r#""event": "compaction_finished""#) {
        jobs.running.remove(&job);
    }
}
