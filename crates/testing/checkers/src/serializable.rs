//! The checker of serializable transactions, and of commits that are sent more than once.
//!
//! The stored versions say which transactions committed, and when. They must be exactly the writes
//! of those transactions, and agree with every answer. They then give the state at any timestamp,
//! against which each transaction is replayed: at its snapshot, and, if it committed, just below
//! its commit timestamp.

use std::collections::BTreeMap;

use base::{KeyRange, TimeStamp};
use bytes::Bytes;

use super::{Anomaly, Kind};

/// A request for the pairs of a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scan {
    /// The keys to read.
    pub range: KeyRange,
    /// The largest number of pairs to return.
    pub limit: usize,
    /// Whether the scan begins at the last key.
    pub reverse: bool,
}

/// An operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// A key, and the value that was read.
    Get(Bytes, Option<Bytes>),
    /// A scan, and the pairs that it returned.
    Scan(Scan, Vec<(Bytes, Bytes)>),
    /// A key, and its new value; `None` deletes it.
    Write(Bytes, Option<Bytes>),
}

/// A transaction as its clients saw it. A snapshot-isolated one is recorded without its reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The start timestamp of its versions, which no other transaction has.
    pub id: TimeStamp,
    /// The timestamp of its reads.
    pub snapshot: TimeStamp,
    /// The operations, in order.
    pub ops: Vec<Op>,
    /// Each final answer about it: the commit timestamp, or `None` for "never committed".
    pub answers: Vec<Option<TimeStamp>>,
}

impl Transaction {
    /// The last write of each key.
    pub fn writes(&self) -> BTreeMap<&Bytes, &Option<Bytes>> {
        let writes = self.ops.iter().filter_map(|op| match op {
            Op::Write(key, value) => Some((key, value)),
            Op::Get(..) | Op::Scan(..) => None,
        });
        writes.collect()
    }
}

/// A version that the cluster stores after all locks are resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The key.
    pub key: Bytes,
    /// The value; `None` for a deletion.
    pub value: Option<Bytes>,
    /// The id of the transaction that wrote it.
    pub start_ts: TimeStamp,
    /// The timestamp from which it is visible.
    pub commit_ts: TimeStamp,
}

/// Checks a history against all versions of its keys. Returns the first anomaly.
pub fn check(history: &[Transaction], versions: &[Version]) -> Result<(), Anomaly> {
    let mut model = Model::default();
    let mut by_writer: BTreeMap<TimeStamp, Vec<&Version>> = BTreeMap::new();
    for version in versions {
        model.add(version);
        by_writer.entry(version.start_ts).or_default().push(version);
    }
    for txn in history {
        let commit_ts = check_outcome(txn, &by_writer.remove(&txn.id).unwrap_or_default())?;
        model.replay(txn, txn.snapshot, Kind::SnapshotRead)?;
        if let Some(commit_ts) = commit_ts {
            model.replay(txn, TimeStamp(commit_ts.0 - 1), Kind::StaleRead)?;
        }
    }
    by_writer.values().next().map_or(Ok(()), |stray| {
        Err(Anomaly { kind: Kind::FromNowhere, story: format!("nobody wrote {stray:?}") })
    })
}

/// The commit timestamp of `txn` according to its `stored` versions.
fn check_outcome(txn: &Transaction, stored: &[&Version]) -> Result<Option<TimeStamp>, Anomaly> {
    let commit_ts = stored.first().map(|version| version.commit_ts);
    let applied: BTreeMap<_, _> = stored.iter().map(|it| (&it.key, &it.value)).collect();
    let is_atomic = |at| applied == txn.writes() && stored.iter().all(|it| it.commit_ts == at);
    let kind = match commit_ts {
        _ if applied.len() < stored.len() => Kind::Twice,
        Some(at) if !is_atomic(at) => Kind::NotAtomic,
        Some(at) if at <= txn.snapshot => Kind::RealTime,
        _ if txn.answers.iter().any(|answer| *answer != commit_ts) => Kind::Told,
        _ => return Ok(commit_ts),
    };
    Err(Anomaly { kind, story: format!("{txn:?}\n  has the versions {stored:?}") })
}

/// The value of each key at one timestamp.
type State = BTreeMap<Bytes, Option<Bytes>>;

/// The values of each key, by commit timestamp.
#[derive(Default)]
struct Model(BTreeMap<Bytes, BTreeMap<TimeStamp, Option<Bytes>>>);

impl Model {
    fn add(&mut self, version: &Version) {
        let values = self.0.entry(version.key.clone()).or_default();
        values.insert(version.commit_ts, version.value.clone());
    }

    fn state(&self, at: TimeStamp) -> State {
        let visible = self.0.iter().filter_map(|(key, values)| {
            let (_, value) = values.range(..=at).next_back()?;
            Some((key.clone(), value.clone()))
        });
        visible.collect()
    }

    /// Runs `txn` alone on the state at `at`. A read with another result is an anomaly of `kind`.
    fn replay(&self, txn: &Transaction, at: TimeStamp, kind: Kind) -> Result<(), Anomaly> {
        let mut state = self.state(at);
        for op in &txn.ops {
            let expected = match op {
                Op::Get(key, _) => Op::Get(key.clone(), state.get(key).cloned().flatten()),
                Op::Scan(scan, _) => Op::Scan(scan.clone(), pairs(&state, scan)),
                Op::Write(key, value) => {
                    state.insert(key.clone(), value.clone());
                    continue;
                }
            };
            if *op != expected {
                let story = format!("{op:?}\n  is at {at} {expected:?}\n  in {txn:?}");
                return Err(Anomaly { kind, story });
            }
        }
        Ok(())
    }
}

fn pairs(state: &State, scan: &Scan) -> Vec<(Bytes, Bytes)> {
    let within = state.iter().filter(|(key, _)| scan.range.contains(key));
    let pairs = within.filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
    match scan.reverse {
        true => pairs.rev().take(scan.limit).collect(),
        false => pairs.take(scan.limit).collect(),
    }
}
