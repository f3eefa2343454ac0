//! The "reclaim" thread: gives back the room of dead records that no compaction comes by, or has
//! room for. `storage::engine` has the means; this file says when they are used.
//!
//! A pass surveys the files, and rewrites those with many dead bytes:
//!
//! | the store | a pass begins | dead share |
//! | --- | --- | --- |
//! | is short of room | every 2 s while data change, else every 30 s | 1/32 |
//! | was short within the last minute | the same | 1/5 |
//! | is written to | every minute | 1/2; 1/5 of large values |
//! | was written to, or has just started | after a minute | 1/5 |
//! | is left alone | every minute for files with expiring values, else every hour | 1/5 |
//!
//! In the last three cases the thread rests for most of the time.
//!
//! Between passes the thread merges files while the disk is short, or while RocksDB puts off its
//! own compactions. `blobs` frees the files of large values, and `renewal` writes files again under
//! the current data key.

mod blobs;
mod renewal;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::KeyRange;
use data_dir::key_manager::Encryption;
use node::metrics::jobs::BackgroundJob;
use storage::engine::{
    Cf, Compacted, EngineError, EngineErrorKind, InlineValues, Tables, Walk, Witness, next_merge,
};
use store::ShardInput;

use super::Stop;
use super::gauge::Gauge;

const TICK: Duration = Duration::from_secs(1);

/// The times of the table above.
const URGENT_FOR: Duration = Duration::from_secs(60);
const URGENT_PAUSE: Duration = Duration::from_secs(2);
const URGENT_PAUSE_UNCHANGED: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_secs(60);
const ALL_FILES_PAUSE: Duration = Duration::from_secs(3_600);

/// The shares of the table above. Under writes RocksDB's own compactions come by soon, but they
/// read no large values, and so find none that has expired.
const DEAD_SHARE: f64 = 0.2;
const DEAD_SHARE_WRITTEN: f64 = 0.5;
const DEAD_SHARE_SHORT: f64 = 1.0 / 32.0;

/// Fewer dead bytes are not worth a compaction.
const DEAD_BYTES_MIN: f64 = 128.0 * 1024.0;

/// With room, the thread rests so many times as long as a survey took, or a rewrite.
const SURVEY_REST_FACTOR: u32 = 30;
const REWRITE_REST_FACTOR: u32 = 4;

/// With room, deletions are flushed for a survey at most this often: each flush adds a file.
const FLUSH_PAUSE: Duration = Duration::from_secs(300);

/// A flush needs so many free bytes beyond its file.
const FLUSH_ROOM_MIN: u64 = 1 << 20;

/// A witness serves for so long. Later deletions are unknown to it.
const WITNESS_AGE_MAX: Duration = Duration::from_secs(5);

/// A pass ends if an older snapshot stays open for so long.
const SNAPSHOT_PATIENCE: Duration = Duration::from_secs(30);

/// A rewrite waits for so long until RocksDB's compactions have ended.
const COMPACTION_PATIENCE: Duration = Duration::from_secs(10);

/// Time between two looks at snapshots and compactions.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// Merges go on for so long before the next pass has its turn.
const MERGE_TIME: Duration = Duration::from_secs(3);

/// With less free space than so many reserves, all levels are compressed.
const COMPRESS_RESERVES: u64 = 8;

/// After a failure the thread waits for so long.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Why the thread leaves its work unfinished.
enum Break {
    Stop,
    /// An old snapshot is open.
    Snapshot,
    Failed(EngineError),
}

impl From<EngineError> for Break {
    fn from(error: EngineError) -> Self {
        Self::Failed(error)
    }
}

/// A damaged file must not keep the room of all files behind it.
fn past_damage<T: Default>(step: Result<T, Break>) -> Result<T, Break> {
    match step {
        Err(Break::Failed(error)) if error.kind == EngineErrorKind::Corrupt => {
            tracing::warn!(%error, "dead records keep their room in a damaged file");
            Ok(T::default())
        }
        step => step,
    }
}

/// The state of the thread.
pub(super) struct Reclaimer {
    gauge: Gauge,
    stop: Stop,
    encryption: Encryption,
    short_at: Option<Instant>,
    flushed_at: Option<Instant>,
    passed_at: Instant,
    /// The time that the last pass spent on surveys. No pause is shorter.
    surveys_took: Duration,
    all_files_at: Instant,
    /// [`Self::changes`] when the last pass began.
    changes: u64,
    /// The last pass may have left dead records.
    is_unfinished: bool,
    /// The surveyed files by name; with their keys, if values in them will expire.
    surveyed: BTreeMap<String, Option<KeyRange>>,
    /// Files that a cut has not made smaller.
    whole: BTreeSet<String>,
    /// The blob files that were collected since the last pass began. Most of them are gone.
    collected: BTreeSet<u64>,
    /// The totals of the blob files when they last left nothing to do.
    tended: [u64; 2],
    /// The last look that found other totals.
    blobs_changed_at: Option<Instant>,
    inline_values: InlineValues,
    put_off: u64,
    has_merges: bool,
    compresses: bool,
    witness: Option<(Witness, Instant)>,
}

impl Reclaimer {
    pub(super) fn new(gauge: Gauge, stop: Stop, encryption: Encryption) -> Self {
        Self {
            gauge,
            stop,
            encryption,
            short_at: None,
            flushed_at: None,
            passed_at: Instant::now(),
            surveys_took: Duration::ZERO,
            all_files_at: Instant::now(),
            changes: 0,
            is_unfinished: true,
            surveyed: BTreeMap::new(),
            whole: BTreeSet::new(),
            collected: BTreeSet::new(),
            tended: [0, 0],
            blobs_changed_at: None,
            inline_values: InlineValues::default(),
            put_off: 0,
            has_merges: false,
            compresses: false,
            witness: None,
        }
    }

    /// Runs until the node stops.
    pub(super) fn run(mut self) {
        let mut pause = Duration::ZERO;
        while !self.stop.comes_within(pause) {
            let turn = self.turn().and_then(|()| self.renew());
            self.note(BackgroundJob::FileRewrite, &turn);
            self.witness = None;
            pause = match turn {
                Ok(()) | Err(Break::Stop) => self.tick(),
                Err(Break::Snapshot) => {
                    tracing::info!("dead records keep their room while a long read goes on");
                    TICK
                }
                Err(Break::Failed(error)) => {
                    tracing::warn!(%error, "a compaction has failed, and will be tried again");
                    RETRY_PAUSE
                }
            };
        }
    }

    /// Tells health of a job that keeps failing. A full disk has its own report.
    fn note(&self, job: BackgroundJob, outcome: &Result<(), Break>) {
        let error = match outcome {
            Ok(()) => None,
            Err(Break::Failed(error)) if error.kind != EngineErrorKind::Full => Some(error),
            Err(_) => return,
        };
        let store = &self.gauge.store;
        store.metrics().jobs().tried(job, None, error, store.runtime().now());
    }

    fn turn(&mut self) -> Result<(), Break> {
        let free = self.gauge.free();
        let near = self.gauge.disk.reserve.writes * COMPRESS_RESERVES;
        // RocksDB writes its options into a file.
        if !self.compresses && (FLUSH_ROOM_MIN..near).contains(&free) {
            self.compresses = true;
            self.gauge.engine.compress_all_levels()?;
        }
        if free >= FLUSH_ROOM_MIN {
            self.gauge.engine.fit_indexes()?;
        }
        self.note_shortage();
        let pause = match self.is_urgent() {
            true if self.is_unfinished || self.changes() != self.changes => URGENT_PAUSE,
            true => URGENT_PAUSE_UNCHANGED,
            false => PAUSE,
        };
        if self.passed_at.elapsed() >= pause.max(self.surveys_took) {
            self.surveys_took = Duration::ZERO;
            let passed = self.pass();
            self.note(BackgroundJob::SpaceReclamation, &passed);
            self.passed_at = Instant::now();
            self.is_unfinished |= passed.is_err();
            self.witness = None;
            self.hold_compactions(false);
            // Merges need no witness, and the disk may depend on them.
            return self.tend().and(passed);
        }
        self.tend()
    }

    /// The work that does not wait for a pass.
    fn tend(&mut self) -> Result<(), Break> {
        self.merge()?;
        self.tend_blobs()?;
        Ok(self.gauge.engine.fit_lock_filter()?)
    }

    fn note_shortage(&mut self) {
        if self.gauge.signals.was_short.swap(false, Ordering::Relaxed) {
            self.is_unfinished |= self.short_at.is_none_or(|at| at.elapsed() >= URGENT_FOR);
            self.short_at = Some(Instant::now());
        }
    }

    fn is_short(&self) -> bool {
        self.gauge.store.views().is_disk_full()
    }

    fn is_urgent(&self) -> bool {
        self.is_short() || self.short_at.is_some_and(|at| at.elapsed() < URGENT_FOR)
    }

    /// A number that changes when clients' data change. The placement driver's rows change all the
    /// time, and are left out.
    fn changes(&self) -> u64 {
        let views = self.gauge.store.views().all().into_iter();
        let written = views.filter(|view| !view.region.id.is_system()).map(|view| view.written);
        written.sum::<u64>() + self.gauge.store.gc().removals()
    }

    fn pass(&mut self) -> Result<(), Break> {
        if !std::mem::take(&mut self.collected).is_empty() {
            self.tended = [0, 0];
        }
        let changes = self.changes();
        let is_written = std::mem::replace(&mut self.changes, changes) != changes;
        let is_due = self.flush()? || self.all_files_at.elapsed() >= ALL_FILES_PAUSE;
        let was_unfinished = std::mem::replace(&mut self.is_unfinished, is_written);
        let takes_all = is_written || was_unfinished || is_due || self.is_urgent();
        if takes_all {
            self.all_files_at = Instant::now();
        }
        let share = if is_written && !self.is_urgent() { DEAD_SHARE_WRITTEN } else { DEAD_SHARE };
        let mut later = Vec::new();
        for tables in self.list()?.into_iter().filter(|tables| tables.blob_bytes() == 0) {
            later.extend(past_damage(self.look_at(tables, share, takes_all))?);
        }
        let mut walk = Walk::default();
        while let Some(tables) = walk.tables(&self.gauge.engine)? {
            later.extend(past_damage(self.look_at(tables, DEAD_SHARE, takes_all))?);
            walk.pass();
        }
        // The files that had no room may have some now.
        later.sort_by(|a, b| b.0.total_cmp(&a.0));
        for (dead, tables) in later {
            let share = if tables.blob_bytes() > 0 { DEAD_SHARE } else { share };
            if (dead >= share || self.is_short()) && !past_damage(self.rewrite(&tables))? {
                self.is_unfinished = true;
            }
        }
        self.collect_dead(share)
    }

    /// Surveys the files, and rewrites them if `share` is dead. Returns them with their dead share
    /// if they may be worth a rewrite later.
    fn look_at(
        &mut self,
        tables: Tables,
        share: f64,
        takes_all: bool,
    ) -> Result<Option<(f64, Tables)>, Break> {
        let is_steady = self.surveyed.get(&tables.names[0]) == Some(&None);
        let bytes = (tables.bytes + tables.blob_bytes()) as f64;
        if is_steady && !takes_all || bytes < DEAD_BYTES_MIN {
            return Ok(None);
        }
        let began = Instant::now();
        let dead = self.survey(&tables)?;
        let took = began.elapsed();
        self.surveys_took += took;
        let is_worth = dead >= DEAD_SHARE_SHORT && dead * bytes >= DEAD_BYTES_MIN;
        // The rewrite comes before the rest, in which a compaction may replace the files.
        let is_left = is_worth && (dead < share || !self.rewrite(&tables)?);
        self.rest(took * SURVEY_REST_FACTOR)?;
        Ok(is_left.then_some((dead, tables)))
    }

    /// Flushes if deletions in memory would hide from the pass, or if the room of the write-ahead
    /// log is needed. Returns whether it did.
    fn flush(&mut self) -> Result<bool, Break> {
        let engine = &self.gauge.engine;
        let hides = [Cf::Default, Cf::Write].iter().any(|cf| engine.has_unflushed_deletions(*cf));
        let is_due =
            self.is_urgent() || self.flushed_at.is_none_or(|at| at.elapsed() >= FLUSH_PAUSE);
        let frees =
            self.is_short() && engine.unflushed_bytes() >= self.gauge.disk.reserve.floor / 4;
        if !(hides && is_due || frees) || self.gauge.free() < FLUSH_ROOM_MIN {
            return Ok(false);
        }
        self.flushed_at = Some(Instant::now());
        engine.flush_at_once()?;
        Ok(true)
    }

    /// The files of all data. Forgets the files that are gone.
    fn list(&mut self) -> Result<Vec<Tables>, Break> {
        let mut all = Vec::new();
        for cf in Cf::DATA {
            all.extend(self.gauge.engine.tables(cf)?);
        }
        let names: BTreeSet<_> = all.iter().map(|tables| &tables.names[0]).collect();
        self.whole.retain(|name| names.contains(name));
        let gone = self.surveyed.extract_if(.., |name, _| !names.contains(name));
        // A compaction of RocksDB's own may have dropped their expired values.
        for range in gone.filter_map(|(_, range)| range).collect::<Vec<_>>() {
            self.holds_less(range);
        }
        Ok(all)
    }

    /// The share of dead bytes.
    fn survey(&mut self, tables: &Tables) -> Result<f64, Break> {
        if !self.is_tight(tables.bytes) {
            self.hold_compactions(false);
        }
        let survey = self.gauge.engine.survey(tables)?;
        let store = &self.gauge.store;
        // Before its first timestamp a store sees no value expire.
        let is_blind = store.api_version().has_ttl() && !store.gc().state().knows_time();
        let may_expire = survey.expires || is_blind;
        self.surveyed.insert(tables.names[0].clone(), may_expire.then(|| tables.range()));
        Ok(survey.dead)
    }

    /// False if the files must wait for room or for another compaction.
    fn rewrite(&mut self, tables: &Tables) -> Result<bool, Break> {
        self.await_compactions(tables.bytes)?;
        let (witness, taken_at) = self.witness(tables)?;
        let began = Instant::now();
        let room = self.gauge.disk.reserve.for_rewrites(self.gauge.free());
        let outcome = self.gauge.engine.rewrite(tables, &witness, room)?;
        self.witness = Some((witness, taken_at));
        tracing::debug!(?tables.names, tables.bytes, room, ?outcome, "files are rewritten");
        let is_done = matches!(outcome, Compacted::Into(_));
        if is_done {
            self.holds_less(tables.range());
        }
        self.rest(began.elapsed() * REWRITE_REST_FACTOR)?;
        Ok(is_done)
    }

    /// A running compaction holds all files that the family had at its start, so a rewrite beside
    /// it takes room and frees none. If `bytes` would come from the reserve, rewrites go first: no
    /// further compaction begins, and the running compactions get some time to end.
    fn await_compactions(&self, bytes: u64) -> Result<(), Break> {
        let began = Instant::now();
        loop {
            let is_tight = self.is_tight(bytes);
            self.hold_compactions(is_tight);
            if !is_tight
                || !self.gauge.engine.is_compacting()
                || began.elapsed() >= COMPACTION_PATIENCE
            {
                return Ok(());
            }
            self.wait(LOOK_INTERVAL)?;
        }
    }

    /// Whether a compaction of `bytes` would take room from the reserve.
    fn is_tight(&self, bytes: u64) -> bool {
        self.gauge.free() < self.gauge.disk.reserve.writes + bytes
    }

    fn hold_compactions(&self, holds: bool) {
        self.gauge.signals.holds_compactions.store(holds, Ordering::Relaxed);
    }

    /// A recent witness for the files, once no older snapshot is open.
    fn witness(&mut self, tables: &Tables) -> Result<(Witness, Instant), Break> {
        let serves = |(witness, at): &(Witness, Instant)| {
            witness.knows(tables) && at.elapsed() < WITNESS_AGE_MAX
        };
        if let Some(recent) = self.witness.take().filter(serves) {
            return Ok(recent);
        }
        let began = Instant::now();
        let witness = self.gauge.engine.witness(tables.cf)?;
        while !self.gauge.engine.is_oldest(&witness) {
            if began.elapsed() >= SNAPSHOT_PATIENCE {
                return Err(Break::Snapshot);
            }
            self.wait(LOOK_INTERVAL)?;
        }
        Ok((witness, Instant::now()))
    }

    /// Has the regions in `range` measured anew, so that empty regions merge.
    fn holds_less(&self, range: KeyRange) {
        // A store that has stopped need not know.
        let _ = self.gauge.store.tell(ShardInput::Reclaimed(range));
    }

    /// Does RocksDB's compactions in small steps, if they have no room or the disk needs them.
    fn merge(&mut self) -> Result<(), Break> {
        let put_off = self.gauge.engine.compactions_put_off();
        self.has_merges |= std::mem::replace(&mut self.put_off, put_off) != put_off;
        let began = Instant::now();
        while (self.has_merges || self.is_short()) && began.elapsed() < MERGE_TIME {
            let mut has_merged = false;
            for cf in Cf::DATA {
                has_merged |= self.merge_family(cf)?;
            }
            if !has_merged {
                self.has_merges = false;
                break;
            }
        }
        Ok(())
    }

    fn merge_family(&mut self, cf: Cf) -> Result<bool, Break> {
        self.wait(Duration::ZERO)?;
        let engine = &self.gauge.engine;
        let room = self.gauge.disk.reserve.for_merges(self.gauge.free());
        let before = engine.tables(cf)?;
        let Some(merge) = next_merge(&before, room, &self.whole) else { return Ok(false) };
        if engine.is_compacting() && self.is_tight(merge.bytes) {
            return Ok(false);
        }
        let outcome = engine.merge(&merge)?;
        tracing::debug!(?merge, room, ?outcome, "files are merged");
        let Compacted::Into(_) = outcome else { return Ok(false) };
        if merge.is_cut {
            let mut pieces = engine.tables(cf)?;
            pieces.retain(|tables| !before.contains(tables));
            if let [only] = &pieces[..] {
                self.whole.insert(only.names[0].clone());
            }
        }
        Ok(true)
    }

    /// Rests while the disk has room, but attends to compactions that were put off.
    fn rest(&mut self, time: Duration) -> Result<(), Break> {
        let began = Instant::now();
        self.wait(Duration::ZERO)?;
        self.note_shortage();
        while !self.is_urgent() && began.elapsed() < time {
            self.hold_compactions(false);
            self.witness.take_if(|(_, at)| at.elapsed() >= WITNESS_AGE_MAX);
            self.wait(time.saturating_sub(began.elapsed()).min(self.tick()))?;
            self.tend()?;
        }
        Ok(())
    }

    fn wait(&self, time: Duration) -> Result<(), Break> {
        if self.stop.comes_within(time) { Err(Break::Stop) } else { Ok(()) }
    }
}
