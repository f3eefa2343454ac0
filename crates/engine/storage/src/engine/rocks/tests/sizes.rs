//! Logical sizes agree with a scan, whatever the files hold.

use std::collections::BTreeSet;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use base::{Prng, codec, user_key};
use rocksdb::{DBCompressionType, SliceTransform, SstFileWriter};

use super::*;
use crate::engine::cursor::{has_version, without_version};

const ROWS: u64 = 100_000;

/// Without compactions, so that overwritten and deleted rows stay in the files.
fn open() -> (RocksEngine, tempfile::TempDir) {
    let (engine, dir) = super::open();
    for cf in Cf::DATA {
        let option = [("disable_auto_compactions", "true")];
        engine.db().set_options_cf(engine.family(cf), &option).unwrap();
    }
    (engine, dir)
}

fn raw(number: u64) -> Vec<u8> {
    format!("zusers/by-number/{number:08}").into_bytes()
}

fn version(number: u64, ts: u64) -> Vec<u8> {
    [b"z", &codec::encode_bytes(&raw(number))[..], &(!ts).to_be_bytes()].concat()
}

fn json(number: u64) -> Vec<u8> {
    format!(r#"{{"id":{number},"name":"user","city":"Lisbon","active":true,"plan":"standard"}}"#)
        .into_bytes()
}

fn random(number: u64, words: usize) -> Vec<u8> {
    let mut prng = Prng::new(number);
    (0..words).flat_map(|_| prng.next_u64().to_le_bytes()).collect()
}

fn put_all(engine: &RocksEngine, cf: Cf, pairs: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) {
    write(engine, |batch| pairs.for_each(|(key, value)| batch.put(cf, &key, &value)));
}

fn put_json(engine: &RocksEngine, numbers: impl Iterator<Item = u64>) {
    put_all(engine, Cf::Default, numbers.map(|number| (raw(number), json(number))));
}

/// Moves all data into the last level, which is compressed.
fn compress(engine: &RocksEngine) {
    engine.flush().unwrap();
    for cf in Cf::DATA {
        let compression = [("compression_per_level", "kLZ4Compression")];
        engine.db().set_options_cf(engine.family(cf), &compression).unwrap();
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(rocksdb::BottommostLevelCompaction::Force);
        engine.db().compact_range_cf_opt(engine.family(cf), None::<&[u8]>, None::<&[u8]>, &options);
    }
}

fn keys_of(numbers: Range<u64>) -> KeyRange {
    KeyRange::new(raw(numbers.start), raw(numbers.end))
}

#[track_caller]
fn check(engine: &RocksEngine, range: &KeyRange) {
    let (mut true_bytes, mut true_keys) = (0, BTreeSet::new());
    let (mut bytes, mut keys) = (0, 0.0);
    let snapshot = engine.snapshot();
    for cf in Cf::DATA {
        let mut cursor = snapshot.iter(cf, IterOptions::within(range.clone())).unwrap();
        let mut valid = cursor.seek_to_first().unwrap();
        while valid {
            true_bytes += cursor.key().len() - 1 + cursor.value().len();
            true_keys.insert(user_key(&cursor.key()[1..]).to_vec());
            valid = cursor.next().unwrap();
        }
        for sample in engine.logical_sizes(cf, range).unwrap().samples {
            assert!(range.contains(&sample.key), "{sample:?}");
            bytes += sample.bytes;
            keys += sample.keys;
        }
    }
    let ratios = [bytes as f64 / true_bytes as f64, keys / true_keys.len() as f64];
    println!("{true_bytes} bytes, {} keys: estimated at {ratios:.2?}", true_keys.len());
    assert!(ratios.iter().all(|ratio| (0.75..=1.25).contains(ratio)), "{ratios:?}");
}

fn check_all(engine: &RocksEngine) {
    check(engine, &KeyRange::new("z", "{"));
}

#[test]
fn rows_count_uncompressed_in_memory_and_in_files() {
    let (engine, _dir) = open();
    put_json(&engine, 0..ROWS);
    check(&engine, &keys_of(10_000..15_000));
    put_all(&engine, Cf::Default, (ROWS..ROWS + 2_000).map(|it| (raw(it), random(it, 128))));
    check_all(&engine);
    compress(&engine);
    let on_disk = engine.approximate_size(Cf::Default, &keys_of(0..ROWS)).unwrap();
    assert!(on_disk < ROWS * 30, "the rows compress: {on_disk}");
    for numbers in [0..ROWS, 10_000..15_000, ROWS..2 * ROWS, ROWS - 5_000..ROWS + 500] {
        check(&engine, &keys_of(numbers));
    }
    assert_eq!(engine.logical_sizes(Cf::Default, &KeyRange::all()).unwrap().old_bytes, 0);
}

#[test]
fn overwritten_rows_count_once() {
    let (engine, _dir) = open();
    for step in [1, 1, 2] {
        put_json(&engine, (0..ROWS).step_by(step));
        check_all(&engine);
        engine.flush().unwrap();
        check_all(&engine);
    }
    put_all(&engine, Cf::Default, (0..ROWS).map(|number| (raw(number), Vec::new())));
    check_all(&engine);
}

#[test]
fn deleted_rows_do_not_count() {
    let (engine, _dir) = open();
    put_json(&engine, 0..ROWS);
    compress(&engine);
    for spared in [2, 10] {
        let doomed = (0..ROWS).filter(|number| number % spared != 0);
        write(&engine, |batch| doomed.for_each(|it| batch.delete(Cf::Default, &raw(it))));
        check_all(&engine);
        engine.flush().unwrap();
        check_all(&engine);
    }
    write(&engine, |batch| batch.delete_range(Cf::Default, &raw(0), &raw(ROWS / 2)));
    check_all(&engine);
    assert_eq!(engine.logical_sizes(Cf::Default, &keys_of(0..ROWS / 2)).unwrap().samples, []);
}

#[test]
fn the_versions_and_long_values_of_a_key_count_as_one_key() {
    for (keys, versions) in [(ROWS, 1), (ROWS / 5, 5), (10, 10_000)] {
        let (engine, _dir) = open();
        for half in [0..versions / 2, versions / 2..versions] {
            engine.flush().unwrap();
            let all = || half.clone().flat_map(|ts| (0..keys).map(move |key| (key, 2 * ts)));
            put_all(&engine, Cf::Write, all().map(|(key, ts)| (version(key, ts + 1), vec![7; 10])));
            let long = all().step_by(7);
            put_all(&engine, Cf::Default, long.map(|(key, ts)| (version(key, ts), vec![7; 300])));
        }
        check_all(&engine);
        compress(&engine);
        check_all(&engine);
    }
}

#[test]
fn blobs_count_uncompressed() {
    let (engine, _dir) = open();
    put_json(&engine, 0..ROWS / 10);
    let blob = |number| match number % 2 {
        0 => (raw(number), random(number, 12_500)),
        _ => (raw(number), vec![b'x'; 100_000]),
    };
    put_all(&engine, Cf::Default, (ROWS..ROWS + 200).map(blob));
    engine.flush().unwrap();
    assert!(engine.blob_totals()[0] < 11_000_000, "every second blob compresses");
    check_all(&engine);
    check(&engine, &keys_of(ROWS..2 * ROWS));
}

/// The table is so large that its marks are thinned.
#[test]
fn a_few_long_values_among_short_ones_count_apart() {
    for deletes_long in [false, true] {
        let (engine, _dir) = open();
        put_json(&engine, ROWS..6 * ROWS);
        let is_long = |number: &u64| number.is_multiple_of(250);
        let value = |number| if is_long(&number) { vec![b'x'; 100_000] } else { json(number) };
        put_all(&engine, Cf::Default, (0..ROWS).map(|number| (raw(number), value(number))));
        compress(&engine);
        check(&engine, &keys_of(0..ROWS));
        let doomed = (0..ROWS).filter(|number| is_long(number) == deletes_long);
        write(&engine, |batch| doomed.for_each(|it| batch.delete(Cf::Default, &raw(it))));
        check(&engine, &keys_of(0..ROWS));
    }
}

#[test]
fn many_short_deleted_ranges_do_not_count() {
    let (engine, _dir) = open();
    put_json(&engine, 0..ROWS);
    compress(&engine);
    for first in (0..ROWS).step_by(1_000) {
        write(&engine, |batch| batch.delete_range(Cf::Default, &raw(first), &raw(first + 700)));
    }
    check_all(&engine);
}

#[test]
fn the_property_of_a_table_with_long_keys_stays_small() {
    let (engine, _dir) = open();
    let key = |number| [&b"z"[..], &random(number, 12)].concat();
    put_all(&engine, Cf::Default, (0..2 * ROWS).map(|number| (key(number), Vec::new())));
    compress(&engine);
    let samples = engine.logical_sizes(Cf::Default, &KeyRange::all()).unwrap().samples;
    assert!((32..170).contains(&samples.len()), "{} keys of 100 bytes in 16 KiB", samples.len());
    check_all(&engine);
    check(&engine, &KeyRange::new(&b"z\x40"[..], &b"z\x80"[..]));
}

#[test]
fn a_table_of_an_older_release_counts_uncompressed() {
    let (engine, dir) = open();
    let (mut options, path) = (Options::default(), dir.path().join("old"));
    options.set_compression_type(DBCompressionType::Lz4);
    let mut writer = SstFileWriter::create(&options);
    writer.open(&path).unwrap();
    writer.put(b"za", b"far before the others").unwrap();
    (0..ROWS).for_each(|number| writer.put(raw(number), json(number)).unwrap());
    writer.finish().unwrap();
    engine.ingest(Cf::Default, &[path]).unwrap();
    check_all(&engine);
    check(&engine, &keys_of(20_000..40_000));
    let sizes = engine.logical_sizes(Cf::Default, &KeyRange::all()).unwrap();
    assert!(sizes.old_bytes > ROWS * 80, "{}", sizes.old_bytes);
    assert!(sizes.samples.iter().all(|sample| sample.bytes < sizes.old_bytes / 32), "spread");

    put_json(&engine, (0..2 * ROWS).step_by(2));
    engine.flush().unwrap();
    check_all(&engine);
    compress(&engine);
    assert_eq!(engine.logical_sizes(Cf::Default, &KeyRange::all()).unwrap().old_bytes, 0);
}

/// An engine whose family holds a table with filters and blobs, and without marks.
fn with_old_table(
    cf: Cf,
    pairs: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
) -> (RocksEngine, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    drop(RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap());
    let (mut options, mut table) = (Options::default(), rocksdb::BlockBasedOptions::default());
    table.set_bloom_filter(10.0, false);
    options.set_block_based_table_factory(&table);
    let rule = SliceTransform::create("pontoon.WithoutVersion", without_version, Some(has_version));
    options.set_prefix_extractor(rule);
    options.set_enable_blob_files(true);
    options.set_min_blob_size(32 << 10);
    shim::blobs::tend(&mut options, u64::MAX);
    let families = Cf::ALL.map(|cf| ColumnFamilyDescriptor::new(cf.name(), options.clone()));
    let old = DB::open_cf_descriptors(&options, dir.path(), families).unwrap();
    let family = old.cf_handle(cf.name()).unwrap();
    pairs.for_each(|(key, value)| old.put_cf(family, key, value).unwrap());
    old.flush_cf(family).unwrap();
    drop(old);
    (RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap(), dir)
}

/// Files of the family `write` have filters by prefix, which a probe at an invented key would fail.
#[test]
fn records_in_a_table_of_an_older_release_count() {
    let (engine, _dir) =
        with_old_table(Cf::Write, (0..ROWS).map(|it| (version(it / 2, it), json(it))));
    assert!(engine.logical_sizes(Cf::Write, &KeyRange::all()).unwrap().old_bytes > ROWS * 80);
    check_all(&engine);
}

#[test]
fn blobs_of_an_older_release_count() {
    let blobs = (0..500).map(|number| (raw(number), vec![b'x'; 100_000]));
    let rows = (500..ROWS).map(|number| (raw(number), json(number)));
    let (engine, _dir) = with_old_table(Cf::Default, blobs.chain(rows));
    check(&engine, &keys_of(100..260));
    check_all(&engine);
}

#[test]
fn a_range_that_is_deleted_and_loaded_again_counts_once() {
    let (engine, _dir) = open();
    put_json(&engine, 0..ROWS);
    compress(&engine);
    write(&engine, |batch| batch.delete_range(Cf::Default, &raw(0), &raw(ROWS)));
    put_json(&engine, (0..ROWS).step_by(2));
    check_all(&engine);
    engine.flush().unwrap();
    check_all(&engine);
}

#[test]
fn damaged_rows_count_as_they_are_stored() {
    let (engine, dir) = open();
    put_json(&engine, 0..ROWS);
    engine.flush().unwrap();
    let mut files = engine.files().unwrap().into_values();
    let table = files.rfind(|path| path.extension() == Some("sst".as_ref())).unwrap();
    drop(engine);
    let file = File::options().write(true).open(table).unwrap();
    file.write_all_at(&vec![0; 2 << 20], 0).unwrap();
    let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
    let samples = engine.logical_sizes(Cf::Default, &KeyRange::all()).unwrap().samples;
    let keys: f64 = samples.iter().map(|sample| sample.keys).sum();
    assert!((keys - ROWS as f64).abs() < 1_000.0, "{keys}");
    assert_eq!(engine.damage().len(), 1);
}
