mod blobs;

use std::collections::BTreeSet;
use std::sync::{Arc, Barrier, Mutex};

use base::{KeyRange, Prng};
use rocksdb::properties::{COMPACTION_PENDING, NUM_RUNNING_COMPACTIONS};

use super::{Compacted, Merge, Tables, next_merge};
use crate::engine::{
    Cf, Engine, EngineErrorKind, Fate, GarbageRule, GarbageWalk, IterOptions, RocksEngine,
    RocksOptions, Severity, WriteBatch,
};

const CF: Cf = Cf::Default;
const MIB: u64 = 1 << 20;

/// An engine in which RocksDB begins no compaction.
struct Bench {
    engine: RocksEngine,
    dir: tempfile::TempDir,
}

fn key(number: u64) -> Vec<u8> {
    format!("zrow/{number:08}").into_bytes()
}

fn noise(seed: u64, bytes: u64) -> Vec<u8> {
    let mut prng = Prng::new(seed);
    (0..bytes / 8).flat_map(|_| prng.next_u64().to_le_bytes()).collect()
}

impl Bench {
    fn with(options: RocksOptions) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let options = RocksOptions { compaction_room_bytes: 0, ..options };
        Self { engine: RocksEngine::open(dir.path(), &options).unwrap(), dir }
    }

    fn new() -> Self {
        Self::with(RocksOptions::default())
    }

    fn flushed(&self, write: impl FnOnce(&mut WriteBatch)) {
        let mut batch = WriteBatch::new();
        write(&mut batch);
        self.engine.write(&batch).unwrap();
        self.engine.flush_at_once().unwrap();
    }

    /// Writes a file, and returns the file.
    fn put(&self, numbers: impl Iterator<Item = u64>, bytes: impl Fn(u64) -> u64) -> Tables {
        self.flushed(|batch| numbers.for_each(|n| batch.put(CF, &key(n), &noise(n, bytes(n)))));
        self.tables().remove(0)
    }

    fn delete(&self, numbers: impl Iterator<Item = u64>) {
        self.flushed(|batch| numbers.for_each(|n| batch.delete(CF, &key(n))));
    }

    fn tables(&self) -> Vec<Tables> {
        self.engine.tables(CF).unwrap()
    }

    fn bytes(&self) -> u64 {
        self.tables().iter().map(|tables| tables.bytes).sum()
    }

    fn dead(&self, tables: &Tables) -> f64 {
        self.engine.survey(tables).unwrap().dead
    }

    fn rewrite(&self, tables: &Tables, room: u64) -> Compacted {
        self.engine.rewrite(tables, &self.engine.witness(CF).unwrap(), room).unwrap()
    }

    fn rows(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let snapshot = self.engine.snapshot();
        let mut cursor = snapshot.iter(CF, IterOptions::default()).unwrap();
        let mut rows = Vec::new();
        cursor.seek_to_first().unwrap();
        while cursor.valid() {
            rows.push((cursor.key().to_vec(), cursor.value().to_vec()));
            cursor.next().unwrap();
        }
        rows
    }

    /// Merges until no merge is left.
    fn merge_all(&self, room: u64) {
        let mut whole = BTreeSet::new();
        for _ in 0..1_000 {
            let Some(merge) = next_merge(&self.tables(), room, &whole) else { return };
            if self.engine.merge(&merge).unwrap() == Compacted::Into(1) && merge.is_cut {
                whole.extend(self.tables().into_iter().flat_map(|tables| tables.names));
            }
        }
        panic!("the merges do not end: {:?}", self.tables());
    }
}

#[test]
fn a_survey_weighs_records_by_their_bytes() {
    let bench = Bench::new();
    let is_large = |n: &u64| n % 100 == 50;
    let file = bench.put(0..10_000, |n| if is_large(&n) { 30_000 } else { 32 });
    assert_eq!(bench.dead(&file), 0.0);
    bench.delete((0..10_000).filter(is_large));
    assert!(bench.dead(&file) > 0.7, "100 of 10,000 keys are {}", bench.dead(&file));
}

#[test]
fn a_survey_finds_values_behind_a_long_row_of_deletions() {
    let bench = Bench::new();
    bench.flushed(|batch| {
        (0..20_000).for_each(|n| batch.delete(CF, &key(n)));
        (20_000..20_080).for_each(|n| batch.put(CF, &key(n), &noise(n, 25_000)));
    });
    let file = bench.tables().remove(0);
    bench.delete(20_000..20_080);
    assert!(bench.dead(&file) > 0.9, "{}", bench.dead(&file));
}

#[test]
fn a_rewrite_drops_deleted_and_overwritten_records_within_less_room_than_the_file_has() {
    let bench = Bench::new();
    let file = bench.put(0..3_000, |_| 1_000);
    bench.delete((0..1_000).step_by(2));
    bench.flushed(|batch| batch.delete_range(CF, &key(1_000), &key(2_000)));
    bench.put(2_500..3_000, |_| 8);
    let rows = bench.rows();
    assert!((0.55..0.8).contains(&bench.dead(&file)), "{}", bench.dead(&file));
    assert_eq!(bench.rewrite(&file, file.bytes / 4), Compacted::NoRoom);
    assert_eq!(bench.rewrite(&file, file.bytes / 2), Compacted::Into(1));
    assert!(bench.bytes() < file.bytes * 2 / 5, "{:?}", bench.tables());
    assert!(bench.rows() == rows);
    assert!(bench.tables().iter().all(|tables| bench.dead(tables) == 0.0));
    assert_eq!(bench.rewrite(&file, u64::MAX), Compacted::Busy, "the file is gone");
}

#[test]
fn a_rewrite_waits_for_older_snapshots_and_spares_newer_ones() {
    let bench = Bench::new();
    let file = bench.put(0..2, |_| 1_000);
    let older = bench.engine.snapshot();
    bench.delete(0..1);
    let witness = bench.engine.witness(CF).unwrap();
    let newer = bench.engine.snapshot();
    bench.delete(1..2);
    let late = bench.put(5..6, |_| 1_000);
    let rewrite = |tables| bench.engine.rewrite(tables, &witness, MIB).unwrap();
    assert_eq!(rewrite(&file), Compacted::Busy);
    assert!(older.get(CF, &key(0)).unwrap().is_some());
    drop(older);
    assert_eq!(rewrite(&file), Compacted::Into(1));
    assert!(newer.get(CF, &key(1)).unwrap().is_some());
    assert_eq!(rewrite(&late), Compacted::Busy, "the witness has not seen its records");
}

#[test]
fn ingested_files_are_surveyed_and_rewritten() {
    let bench = Bench::new();
    let path = bench.dir.path().join("incoming");
    let mut writer = bench.engine.sst_writer(CF, &path).unwrap();
    (0..1_000).for_each(|n| writer.put(&key(n), &noise(n, 1_000)).unwrap());
    writer.finish().unwrap();
    bench.engine.ingest(CF, &[path]).unwrap();
    let file = bench.tables().remove(0);
    bench.delete(0..500);
    assert!((0.4..0.6).contains(&bench.dead(&file)), "{}", bench.dead(&file));
    assert_eq!(bench.rewrite(&file, 600_000), Compacted::Into(1));
    assert!(bench.bytes() < 600_000 && bench.rows().len() == 500);
}

#[test]
fn ingested_files_take_no_room_in_the_cache() {
    let bench = Bench::new();
    let path = bench.dir.path().join("incoming");
    let mut writer = bench.engine.sst_writer(CF, &path).unwrap();
    (0..100_000).for_each(|n| writer.put(&key(n), &noise(n, 80)).unwrap());
    writer.finish().unwrap();
    bench.engine.ingest(CF, &[path]).unwrap();
    // The filter alone has 125 kB.
    assert!(bench.engine.block_cache().used() < 10_000, "{}", bench.engine.block_cache().used());
    assert_eq!(bench.engine.get(CF, &key(7)).unwrap(), Some(noise(7, 80).into()));
}

const EXPIRED_LARGE: u64 = 48_000;

/// Values of 800 bytes and of [`EXPIRED_LARGE`] have expired, and all others will.
#[derive(Debug)]
struct Expiring;

impl GarbageRule for Expiring {
    fn compaction(&self) -> Option<Box<dyn GarbageWalk>> {
        Some(Box::new(Self))
    }

    fn horizon(&self) -> bytes::Bytes {
        bytes::Bytes::new()
    }

    fn beyond(&self, _: &[u8], _: &KeyRange) -> Option<Box<dyn GarbageWalk>> {
        None
    }
}

impl GarbageWalk for Expiring {
    fn next(&mut self, _: &[u8], _: &[u8]) -> Fate {
        Fate::Stays
    }

    fn drops_value(&self, _: &[u8], value: &[u8]) -> bool {
        [800, EXPIRED_LARGE].contains(&(value.len() as u64))
    }

    fn expires(&self, _: &[u8], _: &[u8]) -> bool {
        true
    }
}

#[test]
fn expired_values_are_found_without_a_deletion() {
    let bench = Bench::with(RocksOptions { garbage: Arc::new(Expiring), ..Default::default() });
    let file = bench.put(0..1_000, |n| if n < 900 { 800 } else { 1_000 });
    let survey = bench.engine.survey(&file).unwrap();
    assert!(survey.dead > 0.75 && survey.expires, "{survey:?}");
    assert_eq!(bench.rewrite(&file, file.bytes / 4), Compacted::Into(1));
    assert!(bench.bytes() < 120_000 && bench.rows().len() == 100);
}

#[test]
fn merges_bring_deletions_down_through_levels_that_are_larger_than_the_room() {
    let bench = Bench::new();
    let (keys, room) = (160_000, 2 * MIB);
    for file in 0..10 {
        bench.put(file * keys / 10..(file + 1) * keys / 10, |_| 32);
        bench.merge_all(room);
    }
    let before = bench.bytes();
    assert!(before > 2 * room);
    bench.delete((0..keys).filter(|n| n % 10 != 0));
    let rows = bench.rows();
    bench.merge_all(room);
    assert!(bench.bytes() < before / 5, "{} of {before} bytes", bench.bytes());
    assert!(bench.rows() == rows);
}

#[test]
fn the_file_of_a_load_is_not_written_again_when_a_snapshot_ends() {
    let bench = Bench::new();
    let engine = &bench.engine;
    engine.limit_compactions(u64::MAX);
    let loaded = bench.put(0..100, |_| 64);
    // A snapshot that is younger than the file.
    bench.flushed(|batch| batch.put(Cf::Raft, b"later", b""));
    drop(engine.snapshot());
    // In the order of a compaction's life, so that none passes between two looks.
    for state in [COMPACTION_PENDING, NUM_RUNNING_COMPACTIONS] {
        assert_eq!(engine.db().property_int_value_cf(engine.family(CF), state), Ok(Some(0)));
    }
    assert_eq!(bench.tables(), [loaded]);
}

#[test]
fn a_compaction_without_room_is_put_off_and_is_no_failure() {
    let bench = Bench::new();
    bench.engine.compress_all_levels().unwrap();
    let file = bench.put(0..1_000, |_| 1_000);
    bench.delete(0..999);
    let error = bench.engine.compact_range(CF, &KeyRange::all()).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::Full, "{error}");
    assert!(bench.bytes() > file.bytes);
    assert!(bench.engine.compactions_put_off() > 0);
    assert_eq!(bench.engine.properties().background_errors, 0);
    bench.engine.limit_compactions(2 * file.bytes);
    bench.engine.compact_range(CF, &KeyRange::all()).unwrap();
    assert!(bench.bytes() < file.bytes / 100);
}

#[test]
fn a_failed_compaction_is_reported_and_logged() {
    let lines = Arc::new(Mutex::new(Vec::new()));
    let sink = lines.clone();
    let log = move |severity, line: &str| sink.lock().unwrap().push((severity, line.to_owned()));
    let bench = Bench::with(RocksOptions { log: Some(Arc::new(log)), ..Default::default() });
    let file = bench.put(0..1_000, |_| 1_000);
    bench.put(0..1_000, |_| 8);
    assert_eq!(*lines.lock().unwrap(), [], "a healthy engine is silent");
    let path = bench.dir.path().join(file.names[0].trim_start_matches('/'));
    let damaged = std::fs::File::options().write(true).open(path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&damaged, &[0; 100], file.bytes / 2).unwrap();
    bench.engine.limit_compactions(u64::MAX);
    let error = bench.engine.compact_range(CF, &KeyRange::all()).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::Io, "{error}");
    assert!(bench.engine.properties().background_errors > 0);
    let lines = lines.lock().unwrap();
    let tells =
        |(level, line): &(_, String)| *level == Severity::Warning && line.contains("checksum");
    assert!(lines.iter().any(tells), "{lines:?}");
}

/// Holds up each compaction twice: until the test knows of it, and until the test has looked.
#[derive(Debug)]
struct Gate(Barrier);

impl GarbageRule for Gate {
    fn compaction(&self) -> Option<Box<dyn GarbageWalk>> {
        self.0.wait();
        self.0.wait();
        None
    }

    fn horizon(&self) -> bytes::Bytes {
        bytes::Bytes::new()
    }

    fn beyond(&self, _: &[u8], _: &KeyRange) -> Option<Box<dyn GarbageWalk>> {
        None
    }
}

#[test]
fn a_running_compaction_counts_with_the_bytes_of_its_inputs() {
    let gate = Arc::new(Gate(Barrier::new(2)));
    let bench = Bench::with(RocksOptions { garbage: gate.clone(), ..Default::default() });
    bench.engine.limit_compactions(u64::MAX);
    let inputs: u64 = (0..4).map(|_| bench.put(0..100, |_| 1_000).bytes).sum();
    gate.0.wait();
    let running = bench.engine.uncompacted_bytes();
    gate.0.wait();
    assert_eq!(running, inputs);
    while bench.engine.properties().running_compactions > 0 {
        std::thread::yield_now();
    }
    assert_eq!(bench.engine.uncompacted_bytes(), 0);
}

#[test]
fn new_files_get_indexes_in_parts_once_the_files_outgrow_the_cache() {
    const CACHE: usize = 1 << 30;
    let has_parts = |bench: &Bench| {
        let family = bench.engine.family(CF);
        let all =
            bench.engine.db().property_value_cf(family, "rocksdb.aggregated-table-properties");
        all.unwrap().unwrap().contains("index partitions")
    };
    let small = Bench::with(RocksOptions { block_cache_bytes: CACHE - 1, ..Default::default() });
    small.put(0..100, |_| 100);
    assert!(has_parts(&small));

    let bench = Bench::with(RocksOptions { block_cache_bytes: CACHE, ..Default::default() });
    bench.put(0..100, |_| 100);
    bench.engine.fit_indexes().unwrap();
    bench.put(100..200, |_| 100);
    assert!(!has_parts(&bench));
    bench.engine.fit_indexes_to(CACHE as u64 + 1).unwrap();
    bench.put(200..300, |_| 100);
    assert!(has_parts(&bench));
    for number in [0, 250] {
        let cached = bench.engine.block_cache().used();
        assert_eq!(bench.engine.get(CF, &key(number)).unwrap().unwrap(), noise(number, 100));
        assert!(bench.engine.block_cache().used() > cached, "the family keeps its cache");
    }
}

/// Runs a test of this module again, in a namespace whose temporary folder is a disk of 64 MiB.
/// Returns false in that second run.
fn has_run_on_small_disk(test: &str) -> bool {
    if std::env::var_os("ON_SMALL_DISK").is_some() {
        return false;
    }
    let folder = tempfile::tempdir().unwrap();
    let script = r#"mount -t tmpfs -o size=64m disk "$TMPDIR" && exec "$@""#;
    let mut again = std::process::Command::new("unshare");
    again.args(["--map-root-user", "--mount", "sh", "-c", script, "sh"]);
    again.arg(std::env::current_exe().unwrap()).arg(test);
    let output = again.env("TMPDIR", folder.path()).env("ON_SMALL_DISK", "1").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
    true
}

#[test]
fn room_comes_back_after_a_compaction_has_met_a_full_disk() {
    if has_run_on_small_disk("room_comes_back_after_a_compaction_has_met_a_full_disk") {
        return;
    }
    let bench = Bench::new();
    bench.put(1_000..1_080, |_| 25_000);
    bench.merge_all(u64::MAX / 4);
    bench.delete(1_000..1_080);
    (0..2).for_each(|half| drop(bench.put((half..800).step_by(2), |_| 25_000)));
    let space = rustix::fs::statvfs(bench.dir.path()).unwrap();
    let ballast = vec![1; (space.f_bavail * space.f_frsize - 8 * MIB) as usize];
    std::fs::write(bench.dir.path().join("ballast"), ballast).unwrap();
    // Another program has taken the room since the last look.
    bench.engine.limit_compactions(100 * MIB);
    let all = KeyRange::new(key(0), key(800));
    assert!(bench.engine.compact_range(CF, &all).is_err());
    assert!(bench.engine.background().failures() > 0);
    bench.engine.limit_compactions(0);

    let began = std::time::Instant::now();
    // RocksDB removes the unfinished file a second later.
    while rustix::fs::statvfs(bench.dir.path()).is_ok_and(|it| it.f_bavail * it.f_frsize < 6 * MIB)
    {
        assert!(began.elapsed().as_secs() < 30, "the disk stays full");
        std::thread::yield_now();
    }
    let is_dead = |tables: &Tables| tables.range().contains(&key(1_010)) && tables.bytes > MIB;
    while let Some(dead) = bench.tables().into_iter().find(is_dead) {
        let outcome = bench.rewrite(&dead, 4 * MIB);
        assert!(began.elapsed().as_secs() < 30, "the file stays: {outcome:?}");
    }
    assert_eq!(bench.rows().len(), 800);
}
