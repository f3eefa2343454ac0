//! Random operations on both engines and on a plain map: all answers are equal.

use std::collections::BTreeMap;

use base::Prng;

use super::*;

type Model = [BTreeMap<Vec<u8>, Vec<u8>>; Cf::ALL.len()];

/// Few and short, so that operations meet; of bytes at the ends of their range, so that order is
/// tested.
fn random_key(prng: &mut Prng) -> Vec<u8> {
    (0..prng.below(4)).map(|_| [0, 1, b'k', 0xfe, 0xff][prng.below(5) as usize]).collect()
}

fn random_cf(prng: &mut Prng) -> Cf {
    Cf::ALL[prng.below(4) as usize]
}

fn random_value(prng: &mut Prng) -> Vec<u8> {
    let len = if prng.one_in(25) { 20_000 << prng.below(2) } else { prng.below(20) };
    let byte = prng.next_u64() as u8;
    vec![byte; len as usize]
}

fn random_batch(prng: &mut Prng, model: &mut Model) -> WriteBatch {
    let mut batch = WriteBatch::new();
    for _ in 0..prng.below(10) {
        let cf = random_cf(prng);
        let key = random_key(prng);
        let family = &mut model[cf as usize];
        match prng.below(10) {
            0 => {
                let end = random_key(prng);
                if !end.is_empty() {
                    batch.delete_range(cf, &key, &end);
                    family.retain(|k, _| k < &key || k >= &end);
                }
            }
            1..=3 => {
                batch.delete(cf, &key);
                family.remove(&key);
            }
            _ => {
                let value = random_value(prng);
                match value.first().is_some_and(|byte| byte % 8 == 0) {
                    true => batch.put_shared(cf, &[&key], value.clone().into()),
                    false => batch.put(cf, &key, &value),
                }
                family.insert(key, value);
            }
        }
    }
    batch
}

fn random_table(prng: &mut Prng, model: &mut Model) -> (Cf, BTreeMap<Vec<u8>, Vec<u8>>) {
    let cf = random_cf(prng);
    let count = 1 + prng.below(5);
    let pairs: BTreeMap<_, _> =
        (0..count).map(|_| (random_key(prng), random_value(prng))).collect();
    model[cf as usize].extend(pairs.clone());
    (cf, pairs)
}

/// The pairs of `model` inside `range`.
fn inside(model: &Model, cf: Cf, range: &KeyRange) -> Vec<(Vec<u8>, Vec<u8>)> {
    let pairs = model[cf as usize].iter().filter(|(key, _)| range.contains(key));
    pairs.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn check_newest(engine: &dyn Engine, model: &Model, keys: &[Vec<u8>]) {
    for cf in Cf::ALL {
        for key in keys {
            let value = model[cf as usize].get(key).cloned().map(Bytes::from);
            assert_eq!(engine.get(cf, key).expect("get"), value);
            let cached = engine.get_if_cached(cf, key).expect("get");
            assert!(cached == Cached::Unknown || cached == Cached::Known(value));
        }
    }
}

fn check_gets(snapshot: &dyn Snapshot, model: &Model, keys: &[Vec<u8>]) {
    let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
    for cf in Cf::ALL {
        let expected: Vec<Option<Bytes>> =
            keys.iter().map(|key| model[cf as usize].get(*key).cloned().map(Bytes::from)).collect();
        let one: Vec<_> = keys.iter().map(|key| snapshot.get(cf, key).expect("get")).collect();
        assert_eq!(one, expected);
        assert_eq!(snapshot.multi_get(cf, &keys).expect("multi-get"), expected);
    }
}

/// A random walk: after each step the cursor stands where the model says.
fn check_walk(snapshot: &dyn Snapshot, model: &Model, prng: &mut Prng) {
    let cf = random_cf(prng);
    let range = KeyRange::new(random_key(prng), random_key(prng));
    let pairs = inside(model, cf, &range);
    let options = IterOptions { fill_cache: prng.one_in(2), ..IterOptions::within(range) };
    let mut cursor = snapshot.iter(cf, options).expect("a cursor");
    let mut at: Option<usize> = None;
    for _ in 0..prng.below(20) {
        let key = random_key(prng);
        let (valid, expected) = match prng.below(7) {
            0 => (cursor.seek_to_first(), Some(0)),
            1 => (cursor.seek_to_last(), pairs.len().checked_sub(1)),
            2 => (cursor.seek(&key), Some(pairs.partition_point(|(k, _)| *k < key))),
            3 => {
                let behind = pairs.partition_point(|(k, _)| *k <= key);
                (cursor.seek_for_prev(&key), behind.checked_sub(1))
            }
            4 => (cursor.next(), at.map(|at| at + 1)),
            5 => {
                let next = at.map(|at| at + 1);
                let pair = next.and_then(|at| pairs.get(at)).map(|(k, v)| (&k[..], &v[..]));
                assert_eq!(cursor.next_pair().expect("a step"), pair);
                (Ok(pair.is_some()), next)
            }
            _ => (cursor.prev(), at.and_then(|at| at.checked_sub(1))),
        };
        at = expected.filter(|at| *at < pairs.len());
        assert_eq!(valid.expect("a step"), at.is_some());
        assert_eq!(cursor.valid(), at.is_some());
        if let Some(at) = at {
            assert_eq!((cursor.key(), cursor.value()), (&pairs[at].0[..], &pairs[at].1[..]));
        }
    }
}

fn all_pairs(engine: &dyn Engine) -> Model {
    let snapshot = engine.snapshot();
    Cf::ALL.map(|cf| {
        let mut cursor = snapshot.iter(cf, IterOptions::default()).expect("a cursor");
        let mut pairs = BTreeMap::new();
        let mut valid = cursor.seek_to_first().expect("seek");
        while valid {
            pairs.insert(cursor.key().to_vec(), cursor.value().to_vec());
            valid = cursor.next().expect("next");
        }
        pairs
    })
}

type Snapshots = [Arc<dyn Snapshot>; 2];

/// One operation on both engines and the model.
fn step(
    round: u64,
    prng: &mut Prng,
    benches: &mut [Bench; 2],
    model: &mut Model,
    open: &mut Vec<(Snapshots, Model)>,
) {
    match prng.below(60) {
        0 => {
            open.clear();
            benches.iter_mut().for_each(Bench::restart);
        }
        1 => benches.iter().for_each(|bench| bench.engine.flush().expect("flush")),
        2 => benches.iter().for_each(|bench| bench.engine.sync().expect("sync")),
        3..=5 => {
            let (cf, pairs) = random_table(prng, model);
            for bench in &*benches {
                let path = bench.dir.path().join(format!("table-{round}"));
                let mut table = bench.engine.sst_writer(cf, &path).expect("a table");
                for (key, value) in &pairs {
                    table.put(key, value).expect("put");
                }
                table.finish().expect("finish");
                bench.engine.ingest(cf, &[path]).expect("ingest");
            }
        }
        6..=9 => {
            let snapshots = [benches[0].engine.snapshot(), benches[1].engine.snapshot()];
            open.push((snapshots, model.clone()));
        }
        10..=12 if !open.is_empty() => {
            open.swap_remove(prng.below(open.len() as u64) as usize);
        }
        _ => {
            let batch = random_batch(prng, model);
            benches.iter().for_each(|bench| bench.engine.write(&batch).expect("write"));
        }
    }
}

#[test]
fn both_engines_answer_like_a_map() {
    for seed in 0..3 {
        let prng = &mut Prng::new(seed);
        let mut benches = [Bench::new(Kind::Rocks), Bench::new(Kind::Memory)];
        let mut model = Model::default();
        let mut open = Vec::new();
        for round in 0..400 {
            step(round, prng, &mut benches, &mut model, &mut open);
            let keys: Vec<_> = (0..5).map(|_| random_key(prng)).collect();
            for (which, bench) in benches.iter().enumerate() {
                check_newest(&*bench.engine, &model, &keys);
                let now = bench.engine.snapshot();
                check_gets(&*now, &model, &keys);
                check_walk(&*now, &model, prng);
                if let Some((snapshots, model)) = open.first() {
                    check_gets(&*snapshots[which], model, &keys);
                    check_walk(&*snapshots[which], model, prng);
                }
            }
        }
        for bench in &benches {
            assert_eq!(all_pairs(&*bench.engine), model, "seed {seed}");
        }
    }
}

/// The model of power losses: the state after each write. Where the engine goes back to must be one
/// of them, not older than the last sync.
#[test]
fn a_power_loss_goes_back_to_a_prefix() {
    let mut lost_in_all = 0;
    for seed in 0..200 {
        let prng = &mut Prng::new(seed);
        let engine = MemoryEngine::new();
        let mut states = vec![Model::default()];
        let mut synced = 0;
        for _ in 0..prng.below(80) {
            match prng.below(12) {
                0 => {
                    engine.sync().expect("sync");
                    synced = states.len() - 1;
                }
                1 => {
                    let before = engine.snapshot();
                    let lost = engine.power_loss(prng) as usize;
                    lost_in_all += lost;
                    assert!(states.len() - 1 - lost >= synced, "a synced write was lost");
                    states.truncate(states.len() - lost);
                    synced = states.len() - 1;
                    let gone = before.get(Cf::Default, b"k").expect_err("it is of before");
                    assert_eq!(gone.kind, EngineErrorKind::Gone);
                }
                2 => engine.kill(),
                _ => {
                    let mut model = states.last().expect("a state").clone();
                    engine.write(&random_batch(prng, &mut model)).expect("write");
                    states.push(model);
                }
            }
            assert_eq!(all_pairs(&engine), *states.last().expect("a state"), "seed {seed}");
        }
    }
    assert!(lost_in_all > 100, "power losses lost only {lost_in_all} writes");
}

/// A failed write stays invisible until the next start.
#[test]
fn nothing_is_written_after_a_failure() {
    let pair = |key: &[u8]| {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, key, b"value");
        batch
    };
    for power in [false, true] {
        let mut found = 0;
        let prng = &mut Prng::new(3);
        for _ in 0..50 {
            let engine = MemoryEngine::new();
            engine.fail_after(2);
            engine.write(&pair(b"a")).expect("the first one works");
            engine.sync().expect("and the second");
            for key in [b"b", b"c"] {
                let failed = engine.write(&pair(key)).expect_err("the others fail");
                assert_eq!(failed.kind, EngineErrorKind::Io);
            }
            engine.sync().expect_err("syncs too");
            engine.delete_files_in_range(Cf::Default, &KeyRange::all()).expect_err("and files");
            assert_eq!(engine.properties().keys, 1, "what failed is not there");
            match power {
                true => drop(engine.power_loss(prng)),
                false => engine.kill(),
            }
            let there = |key: &[u8]| engine.get(Cf::Default, key).expect("get").is_some();
            assert!(there(b"a") && !there(b"c"), "a prefix");
            found += u32::from(there(b"b"));
            engine.write(&pair(b"c")).expect("it works again");
        }
        let may_be = if power { 10..40 } else { 50..51 };
        assert!(may_be.contains(&found), "{found}");
    }
}

#[test]
fn the_same_seed_loses_the_same() {
    let run = || {
        let prng = &mut Prng::new(5);
        let engine = MemoryEngine::new();
        for _ in 0..50 {
            engine.write(&random_batch(prng, &mut Model::default())).expect("write");
        }
        (engine.power_loss(prng), all_pairs(&engine))
    };
    assert_eq!(run(), run());
}

#[test]
fn ingested_keys_survive_a_power_loss() {
    let bench = Bench::new(Kind::Memory);
    let prng = &mut Prng::new(1);
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, b"a", b"unsynced");
    bench.engine.write(&batch).expect("write");
    let path = bench.dir.path().join("table");
    let mut table = bench.engine.sst_writer(Cf::Default, &path).expect("a table");
    table.put(b"a", b"ingested").expect("put");
    table.finish().expect("finish");
    bench.engine.ingest(Cf::Default, &[path]).expect("ingest");
    while bench.memory.power_loss(prng) == 0 {
        bench.engine.write(&batch).expect("write");
        bench.engine.delete_files_in_range(Cf::Lock, &KeyRange::all()).expect("delete");
    }
    let value = bench.engine.get(Cf::Default, b"a").expect("get").expect("a value");
    assert!(value == "ingested" || value == "unsynced");
}

#[test]
fn memory_keeps_only_versions_that_can_still_be_read() {
    let engine = MemoryEngine::new();
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, b"key", &[1; 1000]);
    let bytes = || engine.properties().memtable_bytes;
    let write = || (0..100).for_each(|_| engine.write(&batch).expect("write"));
    write();
    assert!(bytes() > 100_000, "a power loss may go back to any of them");
    engine.sync().expect("sync");
    assert_eq!(bytes(), 1003);
    let snapshot = engine.snapshot();
    write();
    engine.sync().expect("sync");
    assert!(bytes() > 100_000);
    drop(snapshot);
    assert_eq!(bytes(), 1003);
    let mut deletion = WriteBatch::new();
    deletion.delete_range(Cf::Default, b"a", b"z");
    engine.write(&deletion).expect("write");
    engine.sync().expect("sync");
    assert_eq!((bytes(), engine.properties().keys), (0, 0));
    assert_eq!(engine.progress(), (201, 201));
}

#[test]
fn bounds_of_the_map_do_not_panic() {
    // `BTreeMap::range` panics on a range that ends before it starts.
    let empty = KeyRange::new("b", "a");
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, b"a", b"");
    for kind in [Kind::Rocks, Kind::Memory] {
        let engine = Bench::new(kind).engine;
        engine.write(&batch).expect("write");
        assert_eq!(engine.approximate_size(Cf::Default, &empty), Ok(0));
        assert_eq!(engine.delete_files_in_range(Cf::Default, &empty), Ok(()));
        assert!(engine.get(Cf::Default, b"a").expect("get").is_some());
    }
}
