//! The values that each key may have in a backup, from what the writers were told.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use backup::format::Kind;
use base::{Instant, TimeStamp};
use bytes::Bytes;

use crate::cluster::plan::totals::BackupCounts;

/// When a change took effect.
#[derive(Clone, Debug)]
pub(super) enum Effect {
    /// At a commit timestamp.
    At(TimeStamp),
    /// Once, within these times.
    Between(RangeInclusive<Instant>),
    /// Never, or at any time from this on: a request was lost, and may arrive yet.
    Perhaps(Instant),
}

/// A backup that was reported whole.
#[derive(Clone, Debug)]
pub(super) struct Backup {
    pub(super) place: String,
    pub(super) id: String,
    pub(super) ts: TimeStamp,
    pub(super) ran: RangeInclusive<Instant>,
}

/// No value: the key is not there.
pub(super) type Value = Option<Bytes>;

#[derive(Default)]
pub(super) struct Model {
    /// The changes of each key, in the order of its one writer. etcd's keys are of kind `Cluster`.
    changes: BTreeMap<(Kind, Bytes), Vec<(Value, Effect)>>,
    pub(super) backups: Vec<Backup>,
    pub(super) counts: BackupCounts,
    /// Of a run with listeners.
    pub(super) story: super::changers::Story,
}

impl Model {
    pub(super) fn note(&mut self, kind: Kind, key: &Bytes, value: Value, effect: Effect) {
        self.changes.entry((kind, key.clone())).or_default().push((value, effect));
    }

    /// The keys of a kind that were ever written.
    pub(super) fn keys(&self, kind: Kind) -> Vec<Bytes> {
        self.changes.keys().filter(|(of, _)| *of == kind).map(|(_, key)| key.clone()).collect()
    }

    /// The values that the backup may hold for a key.
    pub(super) fn allowed(&self, backup: &Backup, kind: Kind, key: &Bytes) -> BTreeSet<Value> {
        let (mut sure, mut late) = (BTreeSet::from([None]), BTreeSet::new());
        for (value, effect) in self.changes.get(&(kind, key.clone())).into_iter().flatten() {
            match effect {
                Effect::At(ts) if *ts <= backup.ts => sure = BTreeSet::from([value.clone()]),
                Effect::Between(time) if time.end() < backup.ran.start() => {
                    sure = BTreeSet::from([value.clone()]);
                }
                Effect::Between(time) if time.start() <= backup.ran.end() => {
                    _ = sure.insert(value.clone())
                }
                Effect::Perhaps(from) if from <= backup.ran.end() => _ = late.insert(value.clone()),
                _ => {}
            }
        }
        sure.into_iter().chain(late).collect()
    }
}
