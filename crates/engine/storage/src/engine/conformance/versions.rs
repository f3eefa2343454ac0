//! Cursors that see only the versions of a key: filters may save reads, and never hide a record.

use std::collections::BTreeSet;

use base::{KeyRange, Prng};

use super::{Bench, Kind};
use crate::engine::{Cf, EngineErrorKind, IterOptions, Snapshot, WriteBatch};

/// A filter for so many keys has several parts.
const KEYS: u64 = 90_000;

fn versioned(key: u64, version: u64) -> Vec<u8> {
    [key.to_be_bytes(), version.to_be_bytes()].concat()
}

fn only_versions() -> IterOptions {
    IterOptions { only_versions: true, ..IterOptions::default() }
}

/// Compares a seek of every key, and the walk that follows, with the `records` that were written.
fn compare(snapshot: &dyn Snapshot, records: &BTreeSet<Vec<u8>>, prng: &mut Prng) {
    let mut cursor = snapshot.iter(Cf::Write, only_versions()).expect("a cursor");
    for key in 0..KEYS {
        let from = versioned(key, prng.below(4));
        let mut valid = cursor.seek(&from).expect("readable");
        for expected in records.range(from..versioned(key + 1, 0)) {
            assert!(valid && cursor.key() == expected, "key {key}: {expected:?} is hidden");
            valid = cursor.next().expect("readable");
        }
        assert!(!valid, "key {key}: the cursor went on to {:?}", cursor.key());
    }
    let mut cursor = snapshot.iter(Cf::Write, IterOptions::default()).expect("a cursor");
    for key in (0..KEYS).step_by(97) {
        let from = versioned(key, 0);
        let found = cursor.seek(&from).expect("readable").then(|| cursor.key());
        let expected = records.range(from..).next().map(Vec::as_slice);
        assert_eq!(found, expected, "an ordinary cursor skips no file");
    }
}

#[test]
fn versions_are_found_in_all_levels_and_in_memory() {
    for kind in [Kind::Rocks, Kind::Memory] {
        let bench = Bench::new(kind);
        let mut prng = Prng::new(7);
        let mut records = BTreeSet::new();
        for (layer, changes) in [2 * KEYS, KEYS / 4, KEYS / 16, KEYS / 64].into_iter().enumerate() {
            let mut batch = WriteBatch::new();
            for _ in 0..changes {
                let record = versioned(prng.below(KEYS), prng.below(6));
                if records.insert(record.clone()) {
                    batch.put(Cf::Write, &record, b"v");
                } else {
                    batch.delete(Cf::Write, &record);
                    records.remove(&record);
                }
            }
            bench.engine.write(&batch).expect("write");
            match layer {
                0 => bench.engine.compact_range(Cf::Write, &KeyRange::all()).expect("merged"),
                1 | 2 => bench.engine.flush().expect("flush"),
                _ => {}
            }
        }
        compare(&*bench.engine.snapshot(), &records, &mut prng);
    }
}

#[test]
fn a_newer_file_without_the_key_costs_no_block() {
    let mut bench = Bench::new(Kind::Rocks);
    let mut batch = WriteBatch::new();
    batch.put(Cf::Write, &versioned(0, 0), b"in the last level");
    bench.engine.write(&batch).expect("write");
    bench.engine.compact_range(Cf::Write, &KeyRange::all()).expect("merged");
    let mut batch = WriteBatch::new();
    (0..1_000).for_each(|key| batch.put(Cf::Write, &versioned(2 * key, 1), &[2; 100]));
    bench.engine.write(&batch).expect("write");
    bench.engine.flush().expect("flush");
    bench.restart();
    let snapshot = bench.engine.snapshot();
    let in_memory = snapshot.in_memory().expect("there are files");
    let seek = |key| {
        let mut cursor = in_memory.iter(Cf::Write, only_versions()).expect("a cursor");
        cursor.seek(&versioned(key, 0)).map_err(|error| error.kind)
    };
    assert_eq!(seek(500), Err(EngineErrorKind::Uncached));
    let unread = (0..1_000).filter(|key| seek(2 * key + 1) == Ok(false)).count();
    assert!(unread > 950, "a filter of ten bits a key errs once in a hundred, not {unread}");
}

#[test]
fn a_look_for_newer_versions_leaves_older_files_out_and_no_deletion() {
    let bench = Bench::new(Kind::Rocks);
    let file_with = |fill: &dyn Fn(&mut WriteBatch)| {
        let mut batch = WriteBatch::new();
        fill(&mut batch);
        bench.engine.write(&batch).expect("write");
        bench.engine.flush().expect("flush");
    };
    let seen_after = |ts| {
        let snapshot = bench.engine.snapshot();
        let mut cursor = snapshot.iter_newer(IterOptions::default(), ts).expect("a cursor");
        let (mut keys, mut is_valid) = (Vec::new(), cursor.seek_to_first().expect("a read"));
        while is_valid {
            keys.push(cursor.key()[7]);
            is_valid = cursor.next().expect("a read");
        }
        keys
    };
    file_with(&|batch| batch.put(Cf::Write, &versioned(1, !10), b"old"));
    file_with(&|batch| (2..5).for_each(|key| batch.put(Cf::Write, &versioned(key, !20), b"new")));
    assert_eq!([9, 10, 20].map(seen_after), [vec![1, 2, 3, 4], vec![2, 3, 4], vec![]]);
    file_with(&|batch| batch.delete(Cf::Write, &versioned(2, !20)));
    assert_eq!(seen_after(10), [3, 4]);
    file_with(&|batch| batch.delete_range(Cf::Write, &versioned(3, !0), &versioned(4, !0)));
    assert_eq!(seen_after(10), [3]);
}

/// Files of other stores and of earlier releases have filters over whole keys.
#[test]
fn versions_are_found_in_a_file_with_another_filter() {
    let bench = Bench::new(Kind::Rocks);
    let mut records: BTreeSet<_> = (0..KEYS).map(|key| versioned(key, 5)).collect();
    let mut batch = WriteBatch::new();
    records.iter().for_each(|record| batch.put(Cf::Write, record, b"v"));
    bench.engine.write(&batch).expect("write");
    // The last level is taken, so the file lies in a level whose filters are asked.
    bench.engine.compact_range(Cf::Write, &KeyRange::all()).expect("merged");

    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("newer.sst");
    let mut file = bench.engine.sst_writer(Cf::Write, &path).expect("a file");
    for record in (0..KEYS).map(|key| versioned(key, 3)) {
        file.put(&record, b"v").expect("in order");
        records.insert(record);
    }
    file.finish().expect("written");
    bench.engine.ingest(Cf::Write, &[path]).expect("taken in");
    compare(&*bench.engine.snapshot(), &records, &mut Prng::new(9));
    assert!(bench.engine.get(Cf::Write, &versioned(7, 3)).expect("get").is_some());
}

/// Raw clients may write family `write`, with keys of any length and without versions.
#[test]
fn keys_without_versions_are_found() {
    let bench = Bench::new(Kind::Rocks);
    let mut prng = Prng::new(8);
    let mut key = |_| (0..=prng.below(20)).map(|_| prng.below(3) as u8).collect();
    let keys: BTreeSet<Vec<u8>> = (0..4 * KEYS).map(&mut key).collect();
    let mut batch = WriteBatch::new();
    keys.iter().for_each(|key| batch.put(Cf::Write, key, b"v"));
    let is_found = |key: &Vec<u8>| bench.engine.get(Cf::Write, key).expect("get").is_some();
    bench.engine.write(&batch).expect("write");
    assert!(keys.iter().all(is_found), "in memory");
    bench.engine.flush().expect("flush");
    assert!(keys.iter().all(is_found), "in a file");
}
