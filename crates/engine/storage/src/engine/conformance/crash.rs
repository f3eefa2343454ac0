//! Tests of the on-disk engine against crashes, other processes and disk damage.

use std::os::unix::fs::MetadataExt;

use base::Prng;

use super::super::rocks::{IN_DOUBT, sync_logs};
use super::*;
use crate::disk::{Disk, MemoryDisk};

/// Copies a folder while its engine is open: what the disk would hold if the process ended now.
/// Nothing else may be at work in it.
pub(in super::super) fn copy_folder(from: &Path) -> TempDir {
    let files = || -> BTreeMap<_, _> {
        let entries = std::fs::read_dir(from).expect("a folder").map(|e| e.expect("an entry"));
        entries.map(|it| (it.file_name(), it.metadata().ok().map(|file| file.len()))).collect()
    };
    // A copy is of a single moment only if no flush has changed the folder meanwhile.
    for _ in 0..1_000 {
        let (to, before) = (tempfile::tempdir().expect("a folder"), files());
        let copy = |name| std::fs::copy(from.join(name), to.path().join(name)).is_ok();
        if before.keys().all(copy) && files() == before {
            return to;
        }
    }
    panic!("{} cannot be copied", from.display());
}

/// Writes batch `number`: one key in each family, all in one batch.
pub(super) fn write_numbered(engine: &dyn Engine, number: u32) {
    let mut batch = WriteBatch::new();
    for cf in Cf::ALL {
        batch.put(cf, &number.to_be_bytes(), &vec![number as u8; 20 + cf as usize * 10]);
    }
    engine.write(&batch).expect("write");
}

/// How many of the numbered batches are there. They must be a prefix, the same in all families, and
/// whole.
pub(super) fn count_numbered(engine: &dyn Engine) -> u32 {
    let snapshot = engine.snapshot();
    let counts = Cf::ALL.map(|cf| {
        let mut cursor = snapshot.iter(cf, IterOptions::default()).expect("a cursor");
        let mut count = 0u32;
        let mut valid = cursor.seek_to_first().expect("seek");
        while valid {
            assert_eq!(cursor.key(), count.to_be_bytes(), "a hole in {}", cf.name());
            assert_eq!(cursor.value(), vec![count as u8; 20 + cf as usize * 10]);
            count += 1;
            valid = cursor.next().expect("next");
        }
        count
    });
    assert!(counts.iter().all(|count| *count == counts[0]), "families differ: {counts:?}");
    counts[0]
}

/// The file of the log that is written to.
fn last_log(dir: &Path) -> PathBuf {
    let files = std::fs::read_dir(dir).expect("a folder").map(|e| e.expect("an entry").path());
    let logs = files.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    logs.max().expect("there is a log")
}

#[test]
fn synced_batches_survive_and_the_rest_is_a_prefix() {
    let bench = Bench::new(Kind::Rocks);
    for number in 0..300 {
        write_numbered(&*bench.engine, number);
        if number == 99 {
            bench.engine.flush().expect("flush");
        }
        if number == 199 {
            bench.engine.sync().expect("sync");
        }
    }
    let copy = copy_folder(&bench.place);
    let count = count_numbered(&rocks(copy.path()));
    assert!((200..=300).contains(&count), "{count} batches");
    bench.engine.sync().expect("sync");
    let copy = copy_folder(&bench.place);
    assert_eq!(count_numbered(&rocks(copy.path())), 300);
}

#[test]
fn dropping_the_engine_loses_nothing() {
    let mut bench = Bench::new(Kind::Rocks);
    for number in 0..50 {
        write_numbered(&*bench.engine, number);
    }
    bench.restart();
    assert_eq!(count_numbered(&*bench.engine), 50);
}

#[test]
fn a_torn_log_is_cut_at_the_same_batch_for_all_families() {
    let bench = Bench::new(Kind::Rocks);
    for number in 0..40 {
        write_numbered(&*bench.engine, number);
    }
    bench.engine.sync().expect("sync");
    let copy = copy_folder(&bench.place);
    let log = std::fs::read(last_log(copy.path())).expect("the log");
    let mut seen = 0;
    let mut last = 0;
    for len in (0..=log.len()).step_by(97) {
        // Opening changes the folder, so each cut gets a copy of its own.
        let torn = copy_folder(copy.path());
        std::fs::write(last_log(torn.path()), &log[..len]).expect("cut");
        let count = count_numbered(&rocks(torn.path()));
        assert!(count >= last, "a longer log gave fewer batches: {last}, then {count} of {len}");
        seen += u32::from(count > last);
        last = count;
    }
    assert!(seen > 30, "the cuts made only {seen} different prefixes");
}

#[test]
fn a_damaged_log_is_cut_or_refused() {
    let bench = Bench::new(Kind::Rocks);
    for number in 0..40 {
        write_numbered(&*bench.engine, number);
    }
    bench.engine.sync().expect("sync");
    let copy = copy_folder(&bench.place);
    let log = std::fs::read(last_log(copy.path())).expect("the log");
    let mut prng = Prng::new(12);
    for _ in 0..60 {
        let torn = copy_folder(copy.path());
        let mut damaged = log.clone();
        damaged[prng.below(log.len() as u64) as usize] ^= 1 << prng.below(8);
        std::fs::write(last_log(torn.path()), &damaged).expect("damage");
        match RocksEngine::open(torn.path(), &RocksOptions::default()) {
            Ok(engine) => assert!(count_numbered(&engine) < 40, "damage went unnoticed"),
            Err(error) => assert_eq!(error.kind, EngineErrorKind::Corrupt, "{error}"),
        }
    }
}

#[test]
fn a_torn_log_with_several_logs_and_flushed_families() {
    let bench = Bench::new(Kind::Rocks);
    for number in 0..4000 {
        write_numbered(&*bench.engine, number);
        // Not after the last batch: the last log could then hold the filler alone.
        if number % 1000 == 499 {
            // One family fills its memtable, and all reach files.
            let mut batch = WriteBatch::new();
            batch.put(Cf::Lock, b"\xff", &vec![0; 1 << 20]);
            batch.delete(Cf::Lock, b"\xff");
            bench.engine.write(&batch).expect("write");
        }
    }
    bench.engine.sync().expect("sync");
    let copy = copy_folder(&bench.place);
    let log = std::fs::read(last_log(copy.path())).expect("the log");
    let mut counts = Vec::new();
    for eighth in 0..=8 {
        let torn = copy_folder(copy.path());
        std::fs::write(last_log(torn.path()), &log[..log.len() * eighth / 8]).expect("cut");
        counts.push(count_numbered(&rocks(torn.path())));
    }
    assert!(counts.is_sorted() && counts[0] < counts[8], "{counts:?}");
}

/// An engine whose full memtables wait for their flush, and so keep their logs.
fn with_several_logs(dir: &Path) -> RocksEngine {
    let engine = rocks_with(dir, 2 << 20);
    for cf in Cf::ALL {
        let many = [("max_write_buffer_number", "12")];
        engine.db().set_options_cf(engine.family(cf), &many).expect("an option");
    }
    engine.db().pause_background_work().expect("flushes can wait");
    engine
}

/// Fills the memtable of one family, so that the next write begins a new log. None of it stays.
fn begin_log(engine: &dyn Engine) {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Lock, b"\xff", &vec![0; 2_100 << 10]);
    batch.delete(Cf::Lock, b"\xff");
    engine.write(&batch).expect("write");
}

/// The logs of a folder with their lengths. One that is not needed any more may go meanwhile.
pub(super) fn logs(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let files = std::fs::read_dir(dir).expect("a folder").map(|e| e.expect("an entry"));
    let logs = files.filter(|entry| entry.path().extension().is_some_and(|end| end == "log"));
    logs.filter_map(|log| Some((log.file_name().into(), log.metadata().ok()?.len()))).collect()
}

fn cut(log: &Path, len: u64) {
    let file = std::fs::File::options().write(true).open(log).expect("the log");
    file.set_len(len).expect("cut");
}

/// The disk may have a log without the end of the one before, which nobody had synced yet.
#[test]
fn a_log_behind_one_that_lost_its_end_is_not_replayed() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = with_several_logs(folder.path());
    (0..100).for_each(|number| write_numbered(&engine, number));
    engine.sync().expect("sync");
    let synced = logs(folder.path());
    (100..200).for_each(|number| write_numbered(&engine, number));
    begin_log(&engine);
    (200..300).for_each(|number| write_numbered(&engine, number));
    engine.sync().expect("sync");
    assert_eq!(logs(folder.path()).len(), synced.len() + 1);

    let copy = copy_folder(folder.path());
    let (log, len) = synced.last_key_value().expect("there is a log");
    cut(&copy.path().join(log), *len);
    let engine = with_several_logs(copy.path());
    assert_eq!(count_numbered(&engine), 100);
    // The remains of the later log are not replayed by the next start either.
    (100..150).for_each(|number| write_numbered(&engine, number));
    engine.sync().expect("sync");
    let copy = copy_folder(copy.path());
    assert_eq!(count_numbered(&with_several_logs(copy.path())), 150);
}

/// Repeated power losses, each of which drops part of the unsynced data of every log.
#[test]
fn power_losses_leave_a_prefix_of_several_logs() {
    for seed in 0..40 {
        let mut prng = Prng::new(seed);
        let folder = tempfile::tempdir().expect("a folder");
        let mut count = 0;
        let mut durable = 0;
        for _ in 0..4 {
            let engine = with_several_logs(folder.path());
            let found = count_numbered(&engine);
            assert!((durable..=count).contains(&found), "seed {seed}: {durable} {found} {count}");
            (count, durable) = (found, found);
            let mut synced = logs(folder.path());
            // Few enough logs that no write waits for a flush.
            for _ in 0..prng.below(4) {
                for _ in 0..prng.below(100) {
                    write_numbered(&engine, count);
                    count += 1;
                }
                if prng.one_in(3) {
                    engine.sync().expect("sync");
                    (durable, synced) = (count, logs(folder.path()));
                }
                begin_log(&engine);
            }
            drop(engine);
            for (log, len) in logs(folder.path()) {
                let least = synced.get(&log).copied().unwrap_or(0);
                let lost = if prng.one_in(2) { prng.below(len - least + 1) } else { 0 };
                cut(&folder.path().join(log), len - lost);
            }
        }
    }
}

/// The unsynced writes of a crashed process are made durable before they are replayed.
#[test]
fn logs_are_synced_before_they_are_replayed() {
    let disk = MemoryDisk::new();
    let dir = Path::new("/engine");
    assert_eq!(sync_logs(&disk, dir).expect("no folder"), 0);
    disk.create_dir(dir).expect("a folder");
    for name in ["000004.log", "000007.log", "LOG"] {
        disk.create(&dir.join(name)).and_then(|file| file.write_at(b"new", 0)).expect("written");
    }
    disk.sync_dir(dir).expect("sync");
    disk.kill();
    assert_eq!(sync_logs(&disk, dir).expect("synced"), 2);
    for seed in 0..20 {
        let disk = disk.image();
        disk.power_loss(&mut Prng::new(seed));
        for name in ["000004.log", "000007.log"] {
            assert_eq!(disk.contents(&dir.join(name)).expect("a log"), b"new");
        }
    }
}

#[test]
fn replayed_logs_are_flushed_to_tables_after_a_failure() {
    let place = tempfile::tempdir().expect("a folder");
    let tables = || {
        let files =
            std::fs::read_dir(place.path()).expect("a folder").map(|e| e.expect("an entry"));
        files.filter(|entry| entry.path().extension().is_some_and(|end| end == "sst")).count()
    };
    for (in_doubt, expected) in [(false, 0), (true, 4), (false, 4)] {
        write_numbered(&rocks(place.path()), 0);
        if in_doubt {
            std::fs::write(place.path().join(IN_DOUBT), "").expect("a file");
        }
        drop(rocks(place.path()));
        assert_eq!(tables(), expected, "{in_doubt}");
    }
}

#[test]
fn a_database_whose_creation_broke_off_is_opened() {
    let place = tempfile::tempdir().expect("a folder");
    drop(rocks(place.path()));
    for log in logs(place.path()).into_keys() {
        std::fs::remove_file(place.path().join(log)).expect("removed");
    }
    write_numbered(&rocks(place.path()), 0);
    assert_eq!(count_numbered(&rocks(place.path())), 1);
}

#[test]
fn a_folder_has_one_engine() {
    let bench = Bench::new(Kind::Rocks);
    let open = || RocksEngine::open(&bench.place, &RocksOptions::default());
    let error = open().err().expect("it is open already");
    assert_eq!(error.kind, EngineErrorKind::Locked, "{error}");
    assert!(error.to_string().contains(&bench.place.display().to_string()), "{error}");
    // A snapshot keeps it open, too.
    let snapshot = bench.engine.snapshot();
    drop(bench.engine);
    assert_eq!(open().err().expect("a snapshot is open").kind, EngineErrorKind::Locked);
    drop(snapshot);
    assert!(open().is_ok());
}

#[test]
fn a_foreign_database_is_refused() {
    let dir = tempfile::tempdir().expect("a folder");
    let mut options = rocksdb::Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    for families in [&["default", "meta"][..], &["default", "raft", "lock", "write"]] {
        let place = dir.path().join(families.len().to_string());
        drop(rocksdb::DB::open_cf(&options, &place, families).expect("a database"));
        let error = RocksEngine::open(&place, &RocksOptions::default()).err().expect("foreign");
        assert_eq!(error.kind, EngineErrorKind::Foreign, "{error}");
    }
    let file = dir.path().join("file");
    std::fs::write(&file, b"").expect("a file");
    let error = RocksEngine::open(&file, &RocksOptions::default()).err().expect("a file");
    assert_eq!(error.kind, EngineErrorKind::Io, "{error}");
}

#[test]
fn a_damaged_table_is_refused_whole() {
    for kind in [Kind::Rocks, Kind::Memory] {
        let bench = Bench::new(kind);
        let path = bench.dir.path().join("table");
        let mut table = bench.engine.sst_writer(Cf::Default, &path).expect("a table");
        for number in 0..1000u32 {
            table.put(&number.to_be_bytes(), &[3; 50]).expect("put");
        }
        table.finish().expect("finish");
        let whole = std::fs::read(&path).expect("the table");
        let mut prng = Prng::new(3);
        let files = std::slice::from_ref(&path);
        for cut in [false, true] {
            let mut damaged = whole.clone();
            let at = prng.below(whole.len() as u64) as usize;
            if cut {
                damaged.truncate(at)
            } else {
                damaged[at] ^= 0x10
            }
            std::fs::write(&path, damaged).expect("damage");
            let error = bench.engine.ingest(Cf::Default, files).expect_err("damaged");
            assert_eq!(error.kind, EngineErrorKind::Corrupt, "{kind:?} {error}");
            assert_eq!(bench.engine.get(Cf::Default, &0u32.to_be_bytes()), Ok(None));
        }
        std::fs::write(&path, whole).expect("repair");
        bench.engine.ingest(Cf::Default, files).expect("ingest");
        assert!(bench.engine.get(Cf::Default, &999u32.to_be_bytes()).expect("get").is_some());
    }
}

/// A table with one key, and how many names its file has.
fn table(engine: &dyn Engine, path: &Path) -> impl Fn() -> u64 + use<> {
    let mut table = engine.sst_writer(Cf::Default, path).expect("a table");
    table.put(b"key", b"value").expect("put");
    table.finish().expect("finish");
    let path = path.to_owned();
    move || std::fs::metadata(&path).expect("the file stays").nlink()
}

#[test]
fn a_table_is_taken_in_without_a_copy_as_often_as_need_be() {
    let mut bench = Bench::new(Kind::Rocks);
    let path = bench.dir.path().join("table");
    let names = table(&*bench.engine, &path);
    for expected in [2, 3] {
        bench.engine.ingest(Cf::Default, std::slice::from_ref(&path)).expect("ingest");
        assert_eq!(names(), expected);
    }
    std::fs::remove_file(&path).expect("nobody needs it");
    bench.restart();
    let value = bench.engine.get(Cf::Default, b"key").expect("get");
    assert_eq!(value.as_deref(), Some(&b"value"[..]));
}

#[test]
fn a_table_of_another_file_system_is_copied() {
    let bench = Bench::new(Kind::Rocks);
    let elsewhere = tempfile::tempdir_in("/dev/shm").expect("a folder in memory");
    let device = |path: &Path| std::fs::metadata(path).expect("a folder").dev();
    assert_ne!(device(elsewhere.path()), device(bench.dir.path()), "another file system");
    let path = elsewhere.path().join("table");
    let names = table(&*bench.engine, &path);
    bench.engine.ingest(Cf::Default, std::slice::from_ref(&path)).expect("ingest");
    assert_eq!(names(), 1);
    assert!(bench.engine.get(Cf::Default, b"key").expect("get").is_some());
}

/// A file that nobody may change gets no second name either: as on a file system without them.
#[test]
#[ignore = "needs root and `chattr +i`: ./x test a_table_that_cannot -- --ignored"]
fn a_table_that_cannot_be_linked_is_copied() {
    let bench = Bench::new(Kind::Rocks);
    let path = bench.dir.path().join("table");
    let names = table(&*bench.engine, &path);
    let chattr = |flag| {
        let status = std::process::Command::new("chattr").arg(flag).arg(&path).status();
        assert!(status.expect("chattr is there").success());
    };
    chattr("+i");
    let taken = bench.engine.ingest(Cf::Default, std::slice::from_ref(&path));
    chattr("-i");
    taken.expect("ingest");
    assert_eq!(names(), 1);
    assert!(bench.engine.get(Cf::Default, b"key").expect("get").is_some());
}

/// The small disk: `mount -t tmpfs -o size=16m tmpfs /mnt/small`.
#[test]
#[ignore = "needs a small disk: PONTOON_SMALL_DISK=/mnt/small ./x test a_full_disk -- --ignored"]
fn a_full_disk_is_told_and_loses_nothing() {
    let dir = PathBuf::from(std::env::var("PONTOON_SMALL_DISK").expect("a small file system"));
    let place = dir.join("engine");
    let engine = rocks(&place);
    let mut prng = Prng::new(1);
    let mut written = 0u32;
    let mut error = None;
    while error.is_none() {
        let mut batch = WriteBatch::new();
        let value: Vec<u8> = (0..1000).map(|_| prng.next_u64() as u8).collect();
        batch.put(Cf::Default, &written.to_be_bytes(), &value);
        match engine.write(&batch).and_then(|()| engine.sync()) {
            Ok(()) => written += 1,
            Err(e) => error = Some(e),
        }
    }
    let error = error.expect("the disk is full");
    assert_eq!(error.kind, EngineErrorKind::Full, "{error}");
    assert!(engine.get(Cf::Default, &(written - 1).to_be_bytes()).expect("get").is_some());
    println!("{written} keys were synced; then: {error}");
    drop(engine);
    let moved = tempfile::tempdir().expect("a folder on a disk with room");
    for entry in std::fs::read_dir(&place).expect("a folder") {
        let entry = entry.expect("an entry");
        std::fs::copy(entry.path(), moved.path().join(entry.file_name())).expect("a copy");
    }
    let engine = rocks(moved.path());
    for number in 0..written {
        let value = engine.get(Cf::Default, &number.to_be_bytes()).expect("get");
        assert!(value.is_some(), "key {number} of {written} was synced and is gone");
    }
    std::fs::remove_dir_all(&place).expect("tidy up");
}
