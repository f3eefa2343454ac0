//! Large values: their sizes, their collection, and damage to their files.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use super::*;
use crate::engine::{Collection, EngineError, InlineValues, next_merge_of_blobs};

const LARGE: u64 = 40_000;
const PLENTY: u64 = u64::MAX / 4;

fn range(numbers: std::ops::Range<u64>) -> KeyRange {
    KeyRange::new(key(numbers.start), key(numbers.end))
}

impl Bench {
    /// With a write buffer and files of a MiB.
    fn small() -> Self {
        let write_buffer_bytes = MIB as usize;
        Self::with(RocksOptions { write_buffer_bytes, file_bytes: MIB, ..Default::default() })
    }

    fn reopened(self, between: impl FnOnce(&std::path::Path)) -> Result<Self, EngineError> {
        let Self { engine, dir } = self;
        let options = engine.options().clone();
        drop(engine);
        between(dir.path());
        Ok(Self { engine: RocksEngine::open(dir.path(), &options)?, dir })
    }

    fn blob_files(&self) -> BTreeSet<String> {
        self.engine.list_blobs().files.into_iter().map(|file| file.name).collect()
    }

    fn blob_path(&self) -> PathBuf {
        self.dir.path().join(self.blob_files().first().unwrap())
    }

    fn file_bytes(&self) -> u64 {
        self.engine.properties().file_bytes
    }

    fn size(&self, range: &KeyRange) -> u64 {
        self.engine.approximate_size(CF, range).unwrap()
    }

    fn compact(&self) {
        self.engine.limit_compactions(PLENTY);
        self.engine.compact_range(CF, &KeyRange::all()).unwrap();
    }

    fn collect(&self, mut collection: Collection, room: u64) {
        while let Some(step) = self.engine.collect(&mut collection, room).unwrap() {
            assert_ne!(step, Compacted::NoRoom);
        }
    }

    /// Takes in a table with these values, as from a snapshot.
    fn ingest(&self, numbers: std::ops::Range<u64>, bytes: u64) {
        let path = self.dir.path().join(format!("{}.table", numbers.start));
        let mut writer = self.engine.sst_writer(CF, &path).unwrap();
        numbers.for_each(|n| writer.put(&key(n), &noise(n, bytes)).unwrap());
        writer.finish().unwrap();
        self.engine.ingest(CF, &[path]).unwrap();
    }

    /// Moves the values of all tables that are due, and returns the number of these tables.
    fn move_inline_values(&self, room: u64) -> usize {
        let mut inline = InlineValues::default();
        let count = (0..100).take_while(|_| inline.step(&self.engine, room).unwrap()).count();
        self.engine.end_pacing();
        count
    }

    /// Collects until no file has a dead share of a tenth.
    fn collect_all(&self, room: u64) {
        for _ in 0..1_000 {
            let Some(collection) = self.engine.blobs().dead(0.1, room) else { return };
            self.collect(collection, room);
        }
        panic!("the collections do not end: {:?}", self.engine.blobs());
    }
}

#[test]
fn a_range_with_few_large_values_has_their_bytes() {
    let bench = Bench::new();
    bench.put(0..50_000, |n| if (100..110).contains(&n) { MIB } else { 96 });
    assert_eq!(bench.blob_files().len(), 1);
    let [large, small] = [range(100..110), range(110..50_000)].map(|it| bench.size(&it));
    assert!((10 * MIB..11 * MIB).contains(&large), "{large}");
    assert!((4 * MIB..6 * MIB).contains(&small), "{small}");
    assert!(bench.file_bytes() > 14 * MIB);
}

#[test]
fn tables_end_by_the_bytes_of_their_blobs_and_thin_their_notes() {
    let bench = Bench::small();
    (0..2).for_each(|half| drop(bench.put((half..2_000).step_by(2), |_| LARGE)));
    bench.compact();
    let tables = bench.tables();
    let mib: Vec<_> = tables.iter().map(|tables| tables.blob_bytes() / MIB).collect();
    assert_eq!(mib, [32, 32, 12]);
    // A mark for each of 800 blobs would take 23 kB.
    assert!(tables.iter().all(|tables| tables.bytes < 40_000), "{tables:?}");
    for start in (0..1_900).step_by(130) {
        let size = bench.size(&range(start..start + 100));
        assert!(size.abs_diff(100 * LARGE) < 6 * LARGE, "{size} from {start}");
    }
}

#[test]
fn an_ordinary_compaction_neither_reads_nor_moves_blobs() {
    let bench = Bench::new();
    (0..2).for_each(|half| drop(bench.put((half..20).step_by(2), |_| LARGE)));
    let files = bench.blob_files();
    std::fs::write(bench.blob_path(), "no reader would take this").unwrap();
    bench.compact();
    assert_eq!((bench.tables().len(), bench.blob_files()), (1, files));
}

#[test]
fn the_room_of_every_third_value_comes_back_in_small_steps() {
    let bench = Bench::small();
    (0..20).for_each(|file| drop(bench.put((file..600).step_by(20), |_| LARGE)));
    bench.merge_all(PLENTY);
    let (before, table) = (bench.file_bytes(), bench.tables().remove(0));
    assert_eq!(bench.dead(&table), 0.0);
    bench.delete((0..600).step_by(3));
    let rows = bench.rows();
    assert!((0.2..0.5).contains(&bench.dead(&table)), "{}", bench.dead(&table));
    assert_eq!(bench.rewrite(&table, MIB), Compacted::Into(1));
    assert_eq!(bench.engine.blobs().dead(0.1, LARGE), None, "no file's live values fit");
    bench.collect_all(MIB);
    assert!(bench.file_bytes() < before * 7 / 10, "{} of {before}", bench.file_bytes());
    assert!(bench.rows() == rows);
}

#[test]
fn a_collection_leaves_older_files_alone() {
    let bench = Bench::new();
    bench.put((0..100).step_by(2), |_| LARGE);
    let cold = bench.blob_files();
    bench.put((1..100).step_by(2), |_| LARGE);
    bench.delete((1..80).step_by(2));
    bench.compact();
    bench.collect_all(PLENTY);
    assert!(bench.blob_files().is_superset(&cold));
    assert!(bench.file_bytes() < 62 * LARGE, "{}", bench.file_bytes());
}

#[test]
fn expired_large_values_are_found_and_freed() {
    let bench = Bench::with(RocksOptions { garbage: Arc::new(Expiring), ..Default::default() });
    let table = bench.put(0..100, |n| if n < 90 { EXPIRED_LARGE } else { LARGE });
    let survey = bench.engine.survey(&table).unwrap();
    assert!(survey.dead > 0.75 && survey.expires, "{survey:?}");
    assert_eq!(bench.rewrite(&table, MIB), Compacted::Into(1));
    bench.collect_all(MIB);
    assert!(bench.file_bytes() < 11 * LARGE && bench.rows().len() == 10);
}

#[test]
fn a_destroyed_range_leaves_no_blob_file_behind() {
    let bench = Bench::small();
    bench.put(0..1, |_| LARGE);
    bench.merge_all(PLENTY);
    bench.compact();
    bench.put(100..120, |_| LARGE);
    bench.engine.compact_range(CF, &range(100..120)).unwrap();
    for small in [60..70, 150..160] {
        bench.put(small.clone(), |_| 96);
        bench.engine.compact_range(CF, &range(small)).unwrap();
    }
    assert_eq!(bench.tables().iter().filter(|tables| tables.level > 0).count(), 4);
    bench.engine.delete_files_in_range(CF, &range(50..200)).unwrap();
    assert_eq!(bench.tables().len(), 2, "tables without blobs go at once");
    bench.flushed(|batch| batch.delete_range(CF, &key(50), &key(200)));
    bench.compact();
    assert!(bench.file_bytes() < 2 * LARGE, "{:?}", bench.engine.blobs());
}

#[test]
fn a_small_table_with_many_blobs_is_merged_down() {
    let bench = Bench::new();
    bench.put(0..2_000, |n| if n % 20 == 0 { LARGE } else { 96 });
    bench.merge_all(PLENTY);
    let upper = bench.put((0..2_000).step_by(20), |_| LARGE);
    let above_last = Merge { level: 5, ..Merge::in_place(&upper, MIB) };
    assert_eq!(bench.engine.merge(&above_last).unwrap(), Compacted::Into(1));
    assert!(bench.file_bytes() > 200 * LARGE);
    assert_eq!(next_merge_of_blobs(&bench.tables(), 1_000), None);
    bench.engine.merge(&next_merge_of_blobs(&bench.tables(), MIB).unwrap()).unwrap();
    assert!(bench.file_bytes() < 110 * LARGE, "{}", bench.file_bytes());
    assert_eq!(next_merge_of_blobs(&bench.tables(), MIB), None);
    bench.put((0..2_000).step_by(20), |_| LARGE);
    assert_eq!(next_merge_of_blobs(&bench.tables(), MIB), None, "level 0 waits for more");
    bench.put((0..2_000).step_by(20), |_| 2 * LARGE);
    bench.engine.merge(&next_merge_of_blobs(&bench.tables(), MIB).unwrap()).unwrap();
    assert!(bench.file_bytes() < 210 * LARGE, "{}", bench.file_bytes());
}

/// The peak of the files while all `keys` are overwritten three times, at random.
fn peak_of_overwriting(bench: &Bench, keys: u64) -> u64 {
    let (value, mut prng, mut peak) = (noise(1, LARGE), Prng::new(1), 0);
    for _ in 0..3 * keys / 20 {
        bench.flushed(|batch| (0..20).for_each(|_| batch.put(CF, &key(prng.below(keys)), &value)));
        peak = peak.max(bench.file_bytes());
        bench.move_inline_values(PLENTY);
        if let Some(merge) = next_merge_of_blobs(&bench.tables(), PLENTY) {
            bench.engine.merge(&merge).unwrap();
        }
        while let Some(collection) = bench.engine.blobs().excess(PLENTY) {
            bench.collect(collection, PLENTY);
        }
    }
    peak
}

#[test]
fn endless_overwriting_takes_at_most_half_as_much_again() {
    const KEYS: u64 = 800;
    let [written, ingested] = [Bench::small(), Bench::small()];
    for start in (0..KEYS).step_by(20) {
        written.put(start..start + 20, |_| LARGE);
        written.merge_all(PLENTY);
        ingested.ingest(start..start + 20, LARGE);
    }
    for bench in [written, ingested] {
        let peak = peak_of_overwriting(&bench, KEYS);
        assert!((KEYS * LARGE * 9 / 8..KEYS * LARGE * 3 / 2).contains(&peak), "{peak}");
    }
}

#[test]
fn only_large_values_that_are_being_overwritten_leave_their_tables() {
    let bench = Bench::new();
    bench.ingest(0..40, LARGE);
    bench.ingest(40..80, LARGE / 2);
    bench.ingest(100..140, LARGE);
    bench.put([0, 79].into_iter(), |_| LARGE);
    assert_eq!(bench.move_inline_values(PLENTY), 0, "few values are overwritten");
    bench.put((0..80).step_by(10), |_| LARGE);
    let rows = bench.rows();
    assert_eq!(bench.move_inline_values(39 * LARGE), 0, "there is no room");
    assert_eq!(bench.move_inline_values(PLENTY), 1);
    let has_blobs: Vec<_> = bench.tables().iter().map(|it| it.blobs.is_some()).collect();
    assert_eq!(has_blobs, [true, true, true, false, false]);
    assert!(bench.rows() == rows);
}

#[test]
fn a_damaged_table_keeps_its_large_values_and_stops_nothing() {
    let bench = Bench::new();
    [0..20, 20..40].into_iter().for_each(|numbers| bench.ingest(numbers, LARGE));
    let path = bench.dir.path().join(&bench.tables()[0].names[0][1..]);
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[0; 8], 10 * LARGE + LARGE / 2).unwrap();
    bench.put((0..40).step_by(10), |_| LARGE);
    let mut inline = InlineValues::default();
    let mut step = || inline.step(&bench.engine, PLENTY).map_err(|error| error.kind);
    assert_eq!([step(), step(), step()], [Err(EngineErrorKind::Corrupt), Ok(true), Ok(false)]);
    bench.put(100..101, |_| 8);
}

/// Steps of collections take turns with writes, compactions, rewrites and restarts.
#[test]
fn collections_keep_all_values_and_free_their_files() {
    for seed in 0..4 {
        let (mut bench, mut prng) = (Bench::small(), Prng::new(seed));
        let mut model = BTreeMap::new();
        let (mut running, mut ended) = (None, 0);
        for _ in 0..150 {
            match prng.below(12) {
                0 => bench.merge_all(PLENTY),
                1 => bench = bench.reopened(|_| ()).unwrap(),
                2 => bench.tables().iter().for_each(|it| _ = bench.rewrite(it, PLENTY)),
                3..=5 => bench.flushed(|batch| change(batch, &mut model, &mut prng)),
                _ => {
                    running = running.or_else(|| bench.engine.blobs().dead(0.1, PLENTY));
                    let Some(collection) = &mut running else { continue };
                    if bench.engine.collect(collection, PLENTY).unwrap().is_none() {
                        let left = bench.engine.list_blobs().files;
                        let stays = left.iter().find(|it| collection.files().contains(&it.number));
                        assert_eq!(stays, None, "seed {seed}");
                        (running, ended) = (None, ended + 1);
                    }
                }
            }
        }
        assert!(ended > 2, "seed {seed}: {ended} collections");
        assert!(bench.rows() == Vec::from_iter(model), "seed {seed}");
    }
}

fn change(batch: &mut WriteBatch, model: &mut BTreeMap<Vec<u8>, Vec<u8>>, prng: &mut Prng) {
    for _ in 0..30 {
        let number = prng.below(100);
        if prng.one_in(50) {
            batch.delete_range(CF, &key(number), &key(number + 10));
            model.retain(|key, _| !range(number..number + 10).contains(key));
        } else if prng.one_in(5) {
            batch.delete(CF, &key(number));
            model.remove(&key(number));
        } else {
            let value = noise(prng.next_u64(), if prng.one_in(4) { 8_000 } else { LARGE });
            batch.put(CF, &key(number), &value);
            model.insert(key(number), value);
        }
    }
}

#[test]
fn a_snapshot_keeps_its_values_through_a_collection() {
    let bench = Bench::new();
    bench.put(0..20, |_| LARGE);
    bench.delete(0..10);
    bench.compact();
    let snapshot = bench.engine.snapshot();
    bench.delete(10..15);
    bench.compact();
    bench.collect(bench.engine.blobs().dead(0.1, PLENTY).unwrap(), PLENTY);
    for number in 10..20 {
        assert_eq!(snapshot.get(CF, &key(number)).unwrap().unwrap(), noise(number, LARGE));
    }
    drop(snapshot);
    bench.collect_all(PLENTY);
    assert!(bench.file_bytes() < 6 * LARGE, "{:?}", bench.engine.blobs());
}

#[test]
fn tables_of_an_older_program_get_their_notes() {
    let bench = Bench::new();
    (0..2).for_each(|half| drop(bench.put((half..20).step_by(2), |_| LARGE)));
    let older = |dir: &std::path::Path| {
        let db = rocksdb::DB::open_cf(&rocksdb::Options::default(), dir, Cf::ALL.map(Cf::name));
        let db = db.unwrap();
        db.compact_range(None::<&[u8]>, None::<&[u8]>);
        assert_eq!(db.get(key(3)).unwrap(), Some(noise(3, LARGE)));
    };
    let bench = bench.reopened(older).unwrap();
    let table = bench.tables().remove(0);
    assert!(bench.size(&KeyRange::all()) < LARGE && table.blob_bytes() >= 20 * LARGE);
    assert_eq!(bench.dead(&table), 1.0);
    assert_eq!(bench.rewrite(&table, MIB), Compacted::Into(1));
    assert!(bench.size(&KeyRange::all()) >= 20 * LARGE);
    assert_eq!(bench.dead(&bench.tables()[0]), 0.0);
}

#[test]
fn a_missing_blob_file_is_named_at_the_start() {
    let bench = Bench::new();
    bench.put(0..2, |_| LARGE);
    let path = bench.blob_path();
    let error = bench.reopened(|_| std::fs::remove_file(&path).unwrap()).err().unwrap();
    assert_eq!(error.kind, EngineErrorKind::Corrupt);
    assert!(error.to_string().contains(path.file_name().unwrap().to_str().unwrap()), "{error}");
}

#[test]
fn a_start_removes_the_blob_file_that_a_crash_left_unfinished() {
    let bench = Bench::new();
    bench.put(0..2, |_| LARGE);
    let (stray, start) = (bench.dir.path().join("000999.blob"), std::fs::read(bench.blob_path()));
    let bench = bench.reopened(|_| std::fs::write(&stray, &start.unwrap()[..999]).unwrap());
    assert!(!stray.exists() && bench.unwrap().rows().len() == 2);
}

#[test]
fn a_collection_that_meets_a_full_disk_gives_its_room_back() {
    if has_run_on_small_disk("a_collection_that_meets_a_full_disk_gives_its_room_back") {
        return;
    }
    let bench = Bench::new();
    bench.put(0..500, |_| LARGE);
    bench.delete(0..100);
    bench.compact();
    let free = || rustix::fs::statvfs(bench.dir.path()).map(|it| it.f_bavail * it.f_frsize);
    let ballast = bench.dir.path().join("ballast");
    std::fs::write(&ballast, vec![1; (free().unwrap() - 8 * MIB) as usize]).unwrap();
    let mut collection = bench.engine.blobs().dead(0.1, PLENTY).unwrap();
    let error = bench.engine.collect(&mut collection, PLENTY).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::Full, "{error}");
    assert!(free().unwrap() > 7 * MIB && bench.rows().len() == 400);
}

#[test]
fn a_damaged_blob_file_is_named_by_every_read() {
    let damages: [fn(&PathBuf, &std::fs::File); 6] = [
        |_, file| file.write_all_at(&[0; 8], LARGE / 2).unwrap(),
        |_, file| file.write_all_at(&[0; 8], 0).unwrap(),
        |_, file| file.write_all_at(&[9; 8], 40).unwrap(),
        |_, file| file.set_len(LARGE / 2).unwrap(),
        |_, file| file.set_len(0).unwrap(),
        |path, _| std::fs::remove_file(path).unwrap(),
    ];
    for (number, damage) in damages.into_iter().enumerate() {
        let bench = Bench::new();
        (0..2).for_each(|n| drop(bench.put(n..n + 1, |_| LARGE)));
        let bench = bench.reopened(|_| ()).unwrap();
        let path = bench.blob_path();
        damage(&path, &std::fs::File::options().write(true).open(&path).unwrap());
        let snapshot = bench.engine.snapshot();
        let errors = [
            bench.engine.get(CF, &key(0)).unwrap_err(),
            snapshot.multi_get(CF, &[&key(0), &key(1)]).unwrap_err(),
            snapshot.iter(CF, IterOptions::default()).unwrap().seek_to_first().unwrap_err(),
        ];
        for error in errors.map(|error| error.to_string()) {
            assert!(error.contains(path.to_str().unwrap()), "damage {number}: {error}");
        }
        assert_eq!(snapshot.get(CF, &key(1)).unwrap().unwrap(), noise(1, LARGE));
    }
}

#[test]
fn a_file_that_is_cut_short_is_known_from_the_start_until_its_values_are_deleted() {
    let bench = Bench::new();
    bench.put(0..2, |_| LARGE);
    let bench = bench.reopened(|_| ()).unwrap();
    assert_eq!(bench.engine.damage(), []);
    let path = bench.blob_path();
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    let bench = bench.reopened(|_| file.set_len(file.metadata().unwrap().len() - 1).unwrap());
    let bench = bench.unwrap();
    assert_eq!(Vec::from_iter(bench.engine.damage().into_iter().map(|it| it.path)), [path]);
    bench.delete(0..2);
    bench.engine.limit_compactions(PLENTY);
    bench.engine.merge_over_damage(&bench.tables()[1]).unwrap();
    // The file is removed in the background, but before the engine closes.
    assert_eq!(bench.reopened(|_| ()).unwrap().engine.damage(), []);
}

#[test]
fn a_damaged_value_stops_neither_writes_nor_the_collection_of_other_files() {
    let bench = Bench::new();
    (0..2).for_each(|half| drop(bench.put((half..40).step_by(2), |_| LARGE)));
    bench.delete(0..20);
    bench.compact();
    let path = bench.blob_path();
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    file.write_all_at(&[0; 8], 15 * LARGE + LARGE / 2).unwrap();
    let mut collection = bench.engine.blobs().dead(0.1, PLENTY).unwrap();
    let error = bench.engine.collect(&mut collection, PLENTY).unwrap_err();
    assert_eq!((error.kind, &error.path), (EngineErrorKind::Corrupt, &path), "{error}");
    assert_eq!(bench.engine.damage(), [error]);
    assert_eq!(bench.engine.properties().background_errors, 1);
    bench.put(100..101, |_| 8);
    bench.collect_all(PLENTY);
    assert!(path.exists() && bench.file_bytes() < 32 * LARGE, "{}", bench.file_bytes());
}
