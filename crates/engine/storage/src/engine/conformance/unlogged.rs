//! Crashes of the on-disk engine while its write-ahead log goes off and on.

use std::time::{Duration, Instant};

use base::Prng;

use super::crash::{count_numbered, logs, write_numbered};
use super::*;

/// The batches that a crash would leave now.
fn survivors(dir: &Path) -> u32 {
    count_numbered(&rocks(copy_folder(dir).path()))
}

/// Fills the memtable of one family, so that the next write begins a flush. None of it stays.
fn fill(engine: &dyn Engine, cf: Cf) {
    let mut batch = WriteBatch::new();
    batch.put(cf, b"\xff", &vec![0; 1_100 << 10]);
    batch.delete(cf, b"\xff");
    engine.write(&batch).expect("write");
}

fn await_flush(engine: &dyn Engine, write: u64) {
    let began = Instant::now();
    while !engine.try_sync(write).expect("sync") {
        assert!(began.elapsed() < Duration::from_secs(60), "no flush has come");
        std::thread::yield_now();
    }
}

#[test]
fn unlogged_writes_are_durable_with_the_flush_of_any_family() {
    for cf in Cf::ALL {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = rocks(folder.path());
        (0..10).for_each(|number| write_numbered(&engine, number));
        assert_eq!(engine.try_sync(engine.last_write()), Ok(true));
        let logged = logs(folder.path());

        engine.skip_log();
        (10..20).for_each(|number| write_numbered(&engine, number));
        let write = engine.last_write();
        assert_eq!(engine.try_sync(write), Ok(false));
        engine.db().flush_wal(true).expect("the log's buffer is written");
        assert_eq!((survivors(folder.path()), logs(folder.path())), (10, logged));

        fill(&engine, cf);
        write_numbered(&engine, 20);
        await_flush(&engine, write);
        assert_eq!(survivors(folder.path()), 20, "{cf:?}");
        assert_eq!(engine.try_sync(engine.last_write()), Ok(false));
    }
}

#[test]
fn many_syncs_share_one_flush() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = rocks(folder.path());
    engine.skip_log();
    for number in 0..50 {
        write_numbered(&engine, number);
        engine.sync().expect("sync");
    }
    assert_eq!((engine.properties().files, survivors(folder.path())), (4, 50));
}

#[test]
fn only_heavy_writes_on_a_disk_with_room_go_without_the_log() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = rocks(folder.path());
    let is_off_after_look = |has_room| {
        let before = engine.properties().unlogged_bytes;
        engine.fit_log(base::Instant::ZERO, has_room);
        write_numbered(&engine, 0);
        engine.properties().unlogged_bytes > before
    };
    assert!(!is_off_after_look(true));
    fill(&engine, Cf::Default);
    assert!(!is_off_after_look(false));
    assert!(is_off_after_look(true));
    engine.witness(Cf::Default).expect("a witness");
    assert!(is_off_after_look(true), "the passes over the files come every minute");
    engine.sync().expect("sync");
    assert!(!is_off_after_look(true));
}

/// With a crowded level 0 and no room for a compaction, a flush at the close would wait for ever.
#[test]
fn an_engine_closes_without_a_flush() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = rocks(folder.path());
    write_numbered(&engine, 0);
    engine.skip_log();
    write_numbered(&engine, 1);
    drop(engine);
    assert_eq!(count_numbered(&rocks(folder.path())), 1);
}

/// Each crash goes on from the folder that the last crash has left.
#[test]
fn crashes_leave_a_prefix_whenever_the_log_is_switched() {
    let mut lost = 0;
    for seed in 0..12 {
        let mut prng = Prng::new(seed);
        let (mut folder, mut count, mut durable) = (tempfile::tempdir().expect("a folder"), 0, 0);
        for _ in 0..4 {
            let engine = rocks(folder.path());
            let found = count_numbered(&engine);
            assert!((durable..=count).contains(&found), "seed {seed}: {durable} {found} {count}");
            (lost, count, durable) = (lost + count - found, found, found);
            let mut asked = (engine.last_write(), count);
            for _ in 0..prng.below(30) {
                match prng.below(12) {
                    0..3 => engine.skip_log(),
                    3 => durable = engine.sync().map(|()| count).expect("sync"),
                    4 => durable = engine.flush().map(|()| count).expect("flush"),
                    5 => durable = engine.witness(Cf::Write).map(|_| count).expect("a witness"),
                    6 | 7 => fill(&engine, Cf::ALL[prng.below(4) as usize]),
                    _ if engine.try_sync(asked.0).expect("sync") => {
                        (durable, asked) = (durable.max(asked.1), (engine.last_write(), count));
                    }
                    _ => {}
                }
                write_numbered(&engine, count);
                count += 1;
            }
            // The disk gets all that was logged, also behind a gap if there were any.
            engine.db().flush_wal(false).expect("the log's buffer is written");
            let crashed = copy_folder(folder.path());
            drop(engine);
            folder = crashed;
        }
    }
    assert!(lost > 20, "crashes lost only {lost} writes");
}

/// A writer that chose the log before a switch must not pass a writer that came after the switch.
#[test]
fn several_writers_leave_no_gap() {
    for round in 0..10 {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = RocksEngine::open_for(4, folder.path(), &RocksOptions::default());
        let engine = engine.expect("the folder can be opened");
        let write = |writer: u8| {
            for number in 0..300u16 {
                let mut batch = WriteBatch::new();
                batch.put(Cf::Raft, &[&[writer][..], &number.to_be_bytes()].concat(), b"");
                engine.write(&batch).expect("write");
                match (writer, number % 100) {
                    (0, 10) => engine.skip_log(),
                    (1, 50) if number < 100 * (round % 4) => engine.sync().expect("sync"),
                    _ => {}
                }
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|at| drop(scope.spawn(move || write(at)))));
        engine.db().flush_wal(false).expect("the log's buffer is written");
        let copy = copy_folder(folder.path());
        let crashed = rocks(copy.path());
        // Each write has one key, so a prefix of the writes has as many keys as its last number.
        let snapshot = crashed.snapshot();
        let mut cursor = snapshot.iter(Cf::Raft, IterOptions::default()).expect("a cursor");
        let (mut keys, mut valid) = (0, cursor.seek_to_first().expect("seek"));
        while valid {
            (keys, valid) = (keys + 1, cursor.next().expect("next"));
        }
        assert_eq!(keys, crashed.last_write(), "round {round}");
    }
}
