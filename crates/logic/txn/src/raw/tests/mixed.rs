//! Raw keys among the entries of transactions, in API V1.

use std::collections::BTreeSet;

use base::{Prng, TimeStamp};

use super::*;
use crate::mvcc::{Key, Lock, LockKind, Write, WriteKind};

/// Gives the key a long value, and returns the value's place.
fn write_long(store: &Store, key: &str, start_ts: u64, is_committed: bool) -> Bytes {
    let (key, start) = (Key::new(key.to_owned()), TimeStamp(start_ts));
    let put = |cf, key: &[u8], value: Vec<u8>| {
        store.apply([Mutation::Put { cf, key: key.to_vec().into(), value: value.into() }]);
    };
    put(Cf::Default, &key.versioned_region(start), vec![7; 300]);
    if is_committed {
        let place = key.versioned_region(TimeStamp(start_ts + 1));
        put(Cf::Write, &place, Write::new(WriteKind::Put, start, None).encode());
    } else {
        put(Cf::Lock, &key.region(), Lock::new(LockKind::Put, "p".into(), start, 1).encode());
    }
    key.versioned_region(start).to_vec().into()
}

fn put_raw(store: &Store, key: Bytes) -> Bytes {
    store.apply(store.writer().put(Cf::Default, &key, "raw".into(), 0));
    key
}

fn stored(store: &Store) -> BTreeSet<Bytes> {
    let mut keys = BTreeSet::new();
    let add = |key: &[u8], _: &[u8]| Ok(keys.insert(Bytes::copy_from_slice(key)));
    let all = KeyRange::all();
    store.read(|view| view.try_each_entry(Cf::Default, &all, Pass::Forward, add)).unwrap();
    keys
}

/// Returns the mutations of each step.
fn delete(store: &Store, range: &KeyRange, by_keys: bool) -> Vec<Vec<Mutation>> {
    let (mut steps, mut start) = (Vec::new(), Some(range.start.clone()));
    while let Some(from) = start {
        let rest = KeyRange::new(from, range.end.clone());
        let step = store.read(|view| view.deletion(&rest, by_keys)).unwrap();
        store.apply(step.mutations.clone());
        steps.push(step.mutations);
        start = step.next;
    }
    steps
}

#[test]
fn scans_checksums_and_range_deletions_see_only_raw_keys() {
    for seed in 0..300 {
        let (mut prng, store) = (Prng::new(seed), Store::new(ApiVersion::V1));
        let (mut raw, mut values) = (BTreeSet::new(), BTreeSet::new());
        for number in 0..8 {
            let key = format!("doc:{number}");
            for ts in (1..=prng.below(4)).map(|version| 10 * version) {
                values.insert(write_long(&store, &key, ts, ts < 30));
            }
            let look_alike = Key::new(key.clone()).versioned_region(TimeStamp(15)).to_vec();
            let some = [key.into_bytes(), look_alike].into_iter().filter(|_| prng.one_in(2));
            raw.extend(some.map(|key| put_raw(&store, key.into())));
        }
        // Bounds also fall between the records of a key and its values.
        let bounds: Vec<_> = raw.iter().chain(&values).cloned().chain([Bytes::new()]).collect();
        let mut bound = || bounds[prng.below(bounds.len() as u64) as usize].clone();
        let range = KeyRange::new(bound(), bound());
        if range.is_empty() {
            continue;
        }
        let inside: Vec<_> = raw.iter().filter(|key| range.contains(key)).cloned().collect();
        for pass in [Pass::Forward, Pass::Reverse] {
            let mut keys = Vec::new();
            let add = |key: &[u8], _: &[u8], _| {
                keys.push(Bytes::copy_from_slice(key));
                true
            };
            store.read(|view| view.for_each_row(Cf::Default, &range, pass, add)).unwrap();
            keys.sort();
            assert_eq!(keys, inside, "seed {seed}");
        }
        let sum =
            store.read(|it| it.checksum(Cf::Default, [(range.start.clone(), range.end.clone())]));
        assert_eq!(sum.unwrap().total_kvs, inside.len() as u64, "seed {seed}");
        let steps = delete(&store, &range, seed % 2 == 0);
        raw.retain(|key| !range.contains(key));
        assert_eq!(stored(&store), &raw | &values, "seed {seed}");
        if seed % 2 == 1 && !values.iter().any(|key| range.contains(key)) {
            let (start, end) = (range.start, range.end);
            assert_eq!(steps, [[Mutation::DeleteRange { cf: Cf::Default, start, end }]]);
        }
    }
}

#[test]
fn long_runs_of_raw_keys_go_as_ranges_and_every_step_fits_a_proposal() {
    for (by_keys, run, wanted_ranges) in [(false, 10_000, 4), (false, 500, 0), (true, 10_000, 0)] {
        let (store, mut values) = (Store::new(ApiVersion::V1), BTreeSet::new());
        for number in 0..40_000 {
            let key = format!("{number:07}");
            if number % run == 0 {
                values.insert(write_long(&store, &key, 10, true));
            }
            put_raw(&store, format!("{key}/raw").into());
        }
        let steps = delete(&store, &KeyRange::all(), by_keys);
        assert_eq!(stored(&store), values);
        let ranges = steps.iter().flatten().filter(|it| matches!(it, Mutation::DeleteRange { .. }));
        assert_eq!(ranges.count(), wanted_ranges);
        assert!(steps.iter().all(|step| step.len() < 21_000), "{} steps", steps.len());
    }
}

#[test]
fn much_data_go_in_one_step_beside_short_values_and_in_several_beside_a_long_value() {
    for (has_long_value, steps) in [(false, 1), (true, 2)] {
        let store = Store::new(ApiVersion::V1);
        let (key, start) = (Key::new("doc").versioned_region(TimeStamp(2)), TimeStamp(1));
        let value = Write::new(WriteKind::Put, start, Some("short".into())).encode().into();
        store.apply([Mutation::Put { cf: Cf::Write, key: key.to_vec().into(), value }]);
        let values = has_long_value.then(|| write_long(&store, "long", 10, true));
        (0..40).for_each(|number| store.put(&format!("raw{number}"), &"x".repeat(1 << 20), 0));
        assert_eq!(delete(&store, &KeyRange::all(), false).len(), steps);
        assert_eq!(stored(&store), values.into_iter().collect());
    }
}

#[test]
fn a_named_key_and_another_family_are_read_as_they_are_stored() {
    let store = Store::new(ApiVersion::V1);
    let place = write_long(&store, "doc:1", 10, true);
    assert!(store.read(|view| view.get(Cf::Default, &place)).unwrap().is_some());
    let count = |cf| {
        let (start, end) = (Bytes::new(), Bytes::new());
        let scan = Scan { cf, start, end, limit: 9, key_only: true, reverse: false };
        store.read(|view| view.scan(&scan)).unwrap().len()
    };
    assert_eq!([Cf::Default, Cf::Write].map(count), [0, 1]);
}
