//! The filter of locks and the reuse of cursors never change what a snapshot sees.

mod damage;
mod sizes;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::*;
use crate::engine::IterOptions;

fn open() -> (RocksEngine, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap(), dir)
}

fn write(engine: &RocksEngine, fill: impl FnOnce(&mut WriteBatch)) {
    let mut batch = WriteBatch::new();
    fill(&mut batch);
    engine.write(&batch).unwrap();
}

fn has_lock(snapshot: &dyn Snapshot, key: &[u8]) -> bool {
    snapshot.get(Cf::Lock, key).unwrap().is_some()
}

fn is_ruled_out(engine: &RocksEngine, key: &[u8]) -> bool {
    engine.shared.locks.filter().is_some_and(|filter| filter.is_kept_up() && filter.lacks(key))
}

#[test]
fn the_filter_has_the_locks_of_files_and_of_later_writes() {
    let (engine, _dir) = open();
    write(&engine, |batch| batch.put(Cf::Lock, b"early", b""));
    engine.flush().unwrap();
    assert!(!is_ruled_out(&engine, b"late"));
    engine.fit_lock_filter().unwrap();
    assert!(is_ruled_out(&engine, b"late"));
    write(&engine, |batch| batch.put(Cf::Lock, b"late", b""));
    let snapshot = engine.snapshot();
    write(&engine, |batch| batch.delete(Cf::Lock, b"late"));
    engine.renew_lock_filter().unwrap();
    assert!(is_ruled_out(&engine, b"late"));
    assert!(has_lock(&*snapshot, b"early") && has_lock(&*snapshot, b"late"));
}

#[test]
fn a_renewal_waits_for_a_write_that_has_marked_only_the_old_filter() {
    let (engine, _dir) = open();
    let mut batch = WriteBatch::new();
    batch.put(Cf::Lock, b"slow", b"");
    let marked = engine.shared.locks.mark(&batch);
    engine.fit_lock_filter().unwrap();
    engine.db().put_cf(engine.family(Cf::Lock), b"slow", b"").unwrap();
    assert!(has_lock(&*engine.snapshot(), b"slow"));
    drop(marked);
    engine.fit_lock_filter().unwrap();
    assert!(has_lock(&*engine.snapshot(), b"slow") && is_ruled_out(&engine, b"other"));
}

#[test]
fn ingested_locks_are_seen_before_and_after_the_next_renewal() {
    let (engine, dir) = open();
    engine.fit_lock_filter().unwrap();
    let path = dir.path().join("incoming");
    let mut table = engine.sst_writer(Cf::Lock, &path).unwrap();
    table.put(b"key", b"").unwrap();
    table.finish().unwrap();
    engine.ingest(Cf::Lock, &[path]).unwrap();
    assert!(has_lock(&*engine.snapshot(), b"key"));
    engine.fit_lock_filter().unwrap();
    assert!(has_lock(&*engine.snapshot(), b"key") && is_ruled_out(&engine, b"other"));
}

#[test]
fn a_filter_is_renewed_once_many_locks_have_come_and_gone() {
    let (engine, _dir) = open();
    engine.fit_lock_filter().unwrap();
    write(&engine, |batch| batch.put(Cf::Lock, b"key", b""));
    write(&engine, |batch| batch.delete(Cf::Lock, b"key"));
    engine.fit_lock_filter().unwrap();
    assert!(!is_ruled_out(&engine, b"key"));
    let mut many = WriteBatch::new();
    (0..locks::CHANGES_MAX).for_each(|_| many.delete(Cf::Lock, b"other"));
    drop(engine.shared.locks.mark(&many));
    engine.fit_lock_filter().unwrap();
    assert!(is_ruled_out(&engine, b"key"));
}

fn version(number: u64) -> Vec<u8> {
    [&b"zkey"[..], &(!number).to_be_bytes()].concat()
}

/// The number of the newest version, through a cursor that may be reused.
fn newest(snapshot: &dyn Snapshot) -> u64 {
    let options = IterOptions { only_versions: true, ..IterOptions::default() };
    let read = |snapshot: &dyn Snapshot| {
        let mut cursor = snapshot.iter(Cf::Write, options.clone())?;
        assert!(!cursor.valid() && cursor.seek(&version(u64::MAX))?);
        Ok::<_, EngineError>(!u64::from_be_bytes(cursor.key()[4..].try_into().unwrap()))
    };
    read(&*snapshot.in_memory().unwrap()).or_else(|_| read(snapshot)).unwrap()
}

#[test]
fn a_reused_cursor_sees_its_own_snapshot() {
    let (engine, _dir) = open();
    let put = |number| write(&engine, |batch| batch.put(Cf::Write, &version(number), b""));
    put(1);
    let first = engine.snapshot();
    assert_eq!((newest(&*first), engine.shared.idle_cursors.len()), (1, 1));
    put(2);
    assert_eq!((newest(&*first), newest(&*engine.snapshot()), newest(&*first)), (1, 2, 1));
    write(&engine, |batch| batch.delete_range(Cf::Write, &version(9), &version(1)));
    assert_eq!((newest(&*engine.snapshot()), engine.shared.idle_cursors.len()), (1, 1));
    engine.flush().unwrap();
    put(3);
    assert_eq!((newest(&*engine.snapshot()), newest(&*first)), (3, 1));
    engine.close_idle_cursors();
    assert_eq!(engine.shared.idle_cursors.len(), 0);
}

/// Each write moves the one lock to a new key, and adds a version with the number of that key.
#[test]
fn snapshots_see_their_lock_and_their_version_during_writes_and_renewals() {
    const RENEWALS: u64 = 300;
    let (engine, _dir) = open();
    let step = |number: u64| {
        write(&engine, |batch| {
            batch.delete(Cf::Lock, &(number - 1).to_be_bytes());
            batch.put(Cf::Lock, &number.to_be_bytes(), b"");
            batch.put(Cf::Write, &version(number), b"");
        });
    };
    step(1);
    let (reads, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let goes_on = || !is_over.load(Ordering::Relaxed);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in (2..).take_while(|_| goes_on()) {
                step(number);
                // Reads keep pace, so that the scans of the renewals stay short.
                while goes_on() && reads.load(Ordering::Relaxed) < number {
                    std::thread::yield_now();
                }
            }
        });
        scope.spawn(|| {
            (0..RENEWALS).for_each(|_| engine.renew_lock_filter().unwrap());
            is_over.store(true, Ordering::Relaxed);
        });
        while goes_on() {
            let snapshot = engine.snapshot();
            let number = newest(&*snapshot);
            assert!(has_lock(&*snapshot, &number.to_be_bytes()), "lock {number}");
            reads.store(number + 1, Ordering::Relaxed);
        }
    });
}

/// Each read after a range deletion sorts all range deletions of the memtable.
#[test]
fn range_deletions_do_not_pile_up_in_memory() {
    let (engine, _dir) = open();
    for (cf, number) in Cf::DATA.into_iter().flat_map(|cf| (0..500).map(move |it| (cf, it))) {
        write(&engine, |batch| batch.delete_range(cf, b"zq", format!("zq{number:03}").as_bytes()));
        let property = rocksdb::properties::NUM_ENTRIES_ACTIVE_MEM_TABLE;
        let held = engine.db().property_int_value_cf(engine.family(cf), property).unwrap();
        assert!(held.unwrap() <= 256, "{held:?} in {cf:?}");
    }
}
