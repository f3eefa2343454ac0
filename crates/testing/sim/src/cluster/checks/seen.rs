//! The result of a read stays valid for ever: at the end of the run, the versions of the keys must
//! give the same result at the read's timestamp.
//!
//! A lock that a read wrongly missed becomes a version below the read's timestamp. A lock that a
//! read skipped, on the promise of a later commit, must commit above that timestamp. Checks of
//! values alone miss most violations: the balance is unchanged, or no client reads the other key.
//!
//! | read | checked against |
//! | --- | --- |
//! | at a timestamp, on any replica, skipping any locks | the version for this timestamp |
//! | of the newest version, without a timestamp | there is such a version |
//! | below the safe point | not checked: the version may be collected |
//! | read committed | not checked: the level gives no guarantee |

use std::collections::BTreeMap;

use base::TimeStamp;
use bytes::Bytes;
use storage::engine::{Cf, Engine, Snapshot};
use store::RegionView;
use txn::mvcc::{Isolation, Key, ReadOptions, Value, Write, WriteKind};

use super::fates::records_of;
use crate::check::serializable::Version;
use crate::cluster::platform::machine::Machine;

/// A value that a read found, or none. Where it was taken out of a lock its commit timestamp is 0.
type Found = Option<Value>;

/// The result of a read for one key.
#[derive(Clone, Debug)]
pub(crate) struct Sight {
    pub(crate) key: Key,
    pub(crate) found: Found,
}

/// The results of every read so far.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    /// By key and timestamp.
    at: BTreeMap<Key, BTreeMap<TimeStamp, Found>>,
    /// By key and commit timestamp.
    newest: BTreeMap<Key, BTreeMap<TimeStamp, Bytes>>,
}

impl Seen {
    /// Records an answered read. Versions below `safe_point` may be collected already, and a
    /// replica that got its data from a store that collected them may not know.
    pub(crate) fn answered(
        &mut self,
        read: &ReadOptions,
        sights: Vec<Sight>,
        safe_point: TimeStamp,
    ) {
        if read.isolation != Isolation::Snapshot || read.ts < safe_point {
            return;
        }
        for Sight { key, found } in sights {
            if read.ts != TimeStamp::MAX {
                self.saw(key, read.ts, found);
            } else if let Some(value) = found.filter(|value| value.commit_ts.0 > 0) {
                self.newest.entry(key).or_default().insert(value.commit_ts, value.value);
            }
        }
    }

    fn saw(&mut self, key: Key, at: TimeStamp, found: Found) {
        let before = self.at.entry(key.clone()).or_default().entry(at).or_insert(found.clone());
        assert!(
            is_same(before, &found),
            "what was read is so for ever: {key:?} at {at} was {before:?}, and then {found:?}"
        );
        // Out of a lock: now it is known when that was committed.
        if before.as_ref().is_some_and(|value| value.commit_ts.0 == 0) {
            *before = found;
        }
    }
}

/// Whether both may be the same version.
fn is_same(one: &Found, other: &Found) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => {
            let from_lock = one.commit_ts.0 == 0 || other.commit_ts.0 == 0;
            one.value == other.value && (from_lock || one.commit_ts == other.commit_ts)
        }
        (one, other) => one.is_none() && other.is_none(),
    }
}

/// All records of a key, the newest first.
type Versions = Vec<(TimeStamp, Write)>;

impl Seen {
    /// Checks the recorded reads against the versions on the region leaders.
    pub(crate) fn check(&self, safe_point: TimeStamp, leaders: &[(&Machine, &RegionView)]) {
        for (machine, view) in leaders {
            let mut all: BTreeMap<Key, Versions> = BTreeMap::new();
            for (key, at, write) in records_of(machine, view) {
                all.entry(key).or_default().push((at, write));
            }
            let snapshot = machine.engine.snapshot();
            let nothing = Versions::new();
            let is_here = |key: &Key| view.region.range.contains(key.region_slice());
            for (key, sights) in self.at.iter().filter(|(key, _)| is_here(key)) {
                let versions = all.get(key).unwrap_or(&nothing);
                check_key(&*snapshot, key, versions, sights, safe_point);
            }
            for (key, values) in self.newest.iter().filter(|(key, _)| is_here(key)) {
                for (at, value) in values.range(safe_point..) {
                    let sight = Some(Value { value: value.clone(), commit_ts: *at });
                    let versions = all.get(key).unwrap_or(&nothing);
                    let shown = shown(&*snapshot, key, versions, *at);
                    assert!(
                        is_same(&sight, &shown),
                        "what was read is so for ever: the newest {key:?} was {sight:?}, and in \
                         the end that is {shown:?}"
                    );
                }
            }
        }
    }
}

/// The value of a key at a timestamp, according to its versions.
fn shown(snapshot: &dyn Snapshot, key: &Key, versions: &Versions, at: TimeStamp) -> Found {
    let mut changes = versions.iter().filter(|(ts, write)| *ts <= at && write.kind.is_change());
    let (commit_ts, write) = changes.next()?;
    if write.kind != WriteKind::Put || !write.passes_gc_fence(at) {
        return None;
    }
    Some(Value { value: value_of(snapshot, key, write), commit_ts: *commit_ts })
}

/// The value of a put.
fn value_of(snapshot: &dyn Snapshot, key: &Key, write: &Write) -> Bytes {
    let long = || snapshot.get(Cf::Default, &key.versioned_data(write.start_ts));
    match &write.short_value {
        Some(value) => value.clone(),
        None => long().expect("readable").expect("a value lies where its record says"),
    }
}

/// The committed puts and deletions of a region.
pub(crate) fn versions_of(machine: &Machine, view: &RegionView) -> Vec<Version> {
    let snapshot = machine.engine.snapshot();
    let version = |(key, commit_ts, write): (Key, TimeStamp, Write)| Version {
        key: key.user().clone(),
        value: (write.kind == WriteKind::Put).then(|| value_of(&*snapshot, &key, &write)),
        start_ts: write.start_ts,
        commit_ts,
    };
    let records = records_of(machine, view).into_iter();
    records.filter(|(_, _, write)| write.kind.is_change()).map(version).collect()
}

fn check_key(
    snapshot: &dyn Snapshot,
    key: &Key,
    versions: &Versions,
    sights: &BTreeMap<TimeStamp, Found>,
    safe_point: TimeStamp,
) {
    for (at, found) in sights.range(safe_point..) {
        let shown = shown(snapshot, key, versions, *at);
        assert!(
            is_same(found, &shown),
            "what was read is so for ever: {key:?} at {at} was {found:?}, and in the end it \
             is {shown:?}"
        );
    }
}
