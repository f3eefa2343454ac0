//! The history of the clients: requests and answers with their times.

use std::collections::{BTreeMap, BTreeSet};

use base::{Instant, TimeStamp};
use bytes::Bytes;
use checkers::linear;
use checkers::linear::{Act, Call};

/// Steps of the search for one key before it is given up.
const SEARCH_STEPS_MAX: u64 = 400_000;

/// An operation of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Op {
    Get(Bytes),
    Scan {
        start: Bytes,
        end: Bytes,
    },
    /// Written together; `latched`: keys that others swap.
    Put {
        pairs: Vec<(Bytes, Bytes)>,
        latched: bool,
    },
    Delete {
        key: Bytes,
        latched: bool,
    },
    /// Deletes region by region, each part in one step. The only guarantee is that each key is
    /// deleted between the begin and the end of the operation, possibly at very different times.
    DeleteRange {
        start: Bytes,
        end: Bytes,
    },
    Cas {
        key: Bytes,
        previous: Option<Bytes>,
        value: Bytes,
    },
    Timestamps(u32),
}

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Done {
    Value(Option<Bytes>),
    Pairs(Vec<(Bytes, Bytes)>),
    Written,
    Swapped { previous: Option<Bytes>, succeeded: bool },
}

/// A number of an operation.
pub(crate) type OpId = usize;

impl Op {
    /// The key of the operation.
    pub(crate) fn key(&self) -> &Bytes {
        match self {
            Self::Get(key) | Self::Delete { key, .. } | Self::Cas { key, .. } => key,
            Self::Put { pairs, .. } => &pairs[0].0,
            Self::Scan { start, .. } | Self::DeleteRange { start, .. } => start,
            Self::Timestamps(_) => unreachable!("these have no key"),
        }
    }

    pub(crate) fn writes(&self) -> bool {
        !matches!(self, Self::Get(_) | Self::Scan { .. } | Self::Timestamps(_))
    }
}

struct Record {
    client: usize,
    op: Op,
    /// The client reads from any replica.
    anywhere: bool,
    begun: Instant,
    end: End,
}

enum End {
    Open,
    Done(Instant, Done),
    /// It may have taken effect, or may still.
    Unknown,
    /// It had no effect.
    Nothing,
}

#[derive(Default)]
pub(crate) struct History {
    records: Vec<Record>,
    /// The largest timestamp of all clients.
    pub(crate) timestamp_floor: TimeStamp,
    /// First and last of those given out together.
    stamps: BTreeMap<u64, u64>,
}

/// The result of checking the histories of the keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) keys: u64,
    /// Histories too tangled to tell.
    pub(crate) unknown: u64,
}

impl History {
    pub(crate) fn begin(&mut self, now: Instant, client: usize, op: &Op, anywhere: bool) -> OpId {
        let op = op.clone();
        let end = End::Open;
        self.records.push(Record { client, op, anywhere, begun: now, end });
        self.records.len() - 1
    }

    pub(crate) fn end(&mut self, now: Instant, id: OpId, done: Done) {
        self.records[id].end = End::Done(now, done);
    }

    pub(crate) fn give_up(&mut self, id: OpId, unsure: bool) {
        self.records[id].end = if unsure { End::Unknown } else { End::Nothing };
    }

    /// The result of the last operation, if known.
    pub(crate) fn last(&self) -> Option<&Done> {
        match &self.records.last()?.end {
            End::Done(_, done) => Some(done),
            _ => None,
        }
    }

    /// Records that timestamps `first..=last` were issued for a request made when `floor` was
    /// already known.
    pub(crate) fn stamped(&mut self, first: u64, last: TimeStamp, floor: TimeStamp) {
        assert!(first > floor.0, "timestamps grow: {first} after {floor}");
        let before = self.stamps.range(..=last.0).next_back();
        let apart = before.is_none_or(|(_, end)| *end < first);
        assert!(apart, "timestamps are given out once: {first}..={last} and {before:?}");
        self.stamps.insert(first, last.0);
        self.timestamp_floor = self.timestamp_floor.max(last);
    }

    /// Checks that the operations on each key are linearizable: they can be put in a sequence, with
    /// every operation between its begin and its end. Panics with the shortest history that is not
    /// linearizable.
    ///
    /// Leader reads and replica reads are checked separately: a leader answers from its applied
    /// state, and another replica may be ahead of the leader.
    pub(crate) fn check(&self) -> Verdict {
        let keys: BTreeSet<&Bytes> = self.records.iter().flat_map(|r| keys_of(&r.op)).collect();
        let mut verdict = Verdict::default();
        for key in keys {
            // Lists are checked by their writers, and pairs by their readers too.
            if key.starts_with(b"l") {
                continue;
            }
            verdict.keys += 1;
            for anywhere in [false, true] {
                let calls = self.calls(key, anywhere);
                match linear::check(&calls, SEARCH_STEPS_MAX) {
                    Some(true) => {}
                    None => verdict.unknown += 1,
                    Some(false) => panic!("linearizability: {}", self.explain(key, calls)),
                }
            }
        }
        verdict
    }

    /// The calls on one key: the writes, plus the replica reads if `anywhere`, or else the leader
    /// reads.
    fn calls(&self, key: &Bytes, anywhere: bool) -> Vec<Call> {
        let mut calls = Vec::new();
        let reads = |record: &&Record| record.op.writes() || record.anywhere == anywhere;
        for record in self.records.iter().filter(reads) {
            let (end, done) = match &record.end {
                End::Done(end, done) => (Some(*end), Some(done)),
                End::Unknown | End::Open => (None, None),
                End::Nothing => continue,
            };
            let act = match (&record.op, done) {
                (Op::Get(k), Some(Done::Value(value))) if k == key => Act::Read(value.clone()),
                (Op::Scan { start, end }, Some(Done::Pairs(pairs)))
                    if start <= key && (end.is_empty() || key < end) =>
                {
                    let found = pairs.iter().find(|(k, _)| k == key);
                    Act::Read(found.map(|(_, value)| value.clone()))
                }
                (Op::Put { pairs, .. }, _) => match pairs.iter().find(|(k, _)| k == key) {
                    Some((_, value)) => Act::Write(Some(value.clone())),
                    None => continue,
                },
                (Op::Delete { key: k, .. }, _) if k == key => Act::Write(None),
                (Op::DeleteRange { start, end }, _) if start <= key && key < end => {
                    Act::Write(None)
                }
                (Op::Cas { key: k, previous, value }, done) if k == key => match done {
                    Some(Done::Swapped { previous: found, succeeded: false }) => {
                        assert!(found != previous, "swaps compare: {key:?} has {found:?}");
                        Act::Read(found.clone())
                    }
                    _ => Act::Swap(previous.clone(), value.clone()),
                },
                _ => continue,
            };
            calls.push(Call { client: record.client, act, begun: record.begun, end });
        }
        linear::simplify(calls)
    }

    /// The shortest beginning of the history that is impossible, as text.
    fn explain(&self, key: &Bytes, calls: Vec<Call>) -> String {
        let mut ends: Vec<Instant> = calls.iter().filter_map(|call| call.end).collect();
        ends.sort_unstable();
        let mut shortest = calls.clone();
        for end in ends {
            let until = linear::until(&calls, end);
            if linear::check(&until, SEARCH_STEPS_MAX) == Some(false) {
                shortest = until;
                break;
            }
        }
        let mut at = 0;
        while at < shortest.len() {
            let mut fewer = shortest.clone();
            fewer.remove(at);
            let impossible = linear::check(&fewer, SEARCH_STEPS_MAX) == Some(false);
            // A read of what nobody wrote is impossible in another way.
            if impossible && linear::reads_are_written(&fewer) {
                shortest = fewer;
            } else {
                at += 1;
            }
        }
        let mut lines = vec![format!("{key:?}, {} operations at least:", shortest.len())];
        lines.extend(shortest.iter().map(|call| format!("    {call}")));
        lines.join("\n")
    }
}

fn keys_of(op: &Op) -> Vec<&Bytes> {
    match op {
        Op::Get(key) | Op::Delete { key, .. } | Op::Cas { key, .. } => vec![key],
        Op::Put { pairs, .. } => pairs.iter().map(|(key, _)| key).collect(),
        Op::Scan { .. } | Op::DeleteRange { .. } | Op::Timestamps(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Somebody puts `b`, the range goes, and `found` is there afterwards.
    fn history(range: (&'static str, &'static str), found: Option<&'static str>) -> History {
        let key = Bytes::from("b");
        let mut history = History::default();
        let value = found.map(Bytes::from);
        let put = Op::Put { pairs: vec![(key.clone(), "v".into())], latched: false };
        let gone = Op::DeleteRange { start: range.0.into(), end: range.1.into() };
        let steps =
            [(put, Done::Written), (gone, Done::Written), (Op::Get(key), Done::Value(value))];
        for (at, (op, done)) in (0..).zip(steps) {
            let id = history.begin(Instant(10 * at), 0, &op, false);
            history.end(Instant(10 * at + 5), id, done);
        }
        history
    }

    #[test]
    fn a_range_that_is_deleted_takes_each_key_inside() {
        assert_eq!(history(("a", "c"), None).check().keys, 1);
        assert_eq!(history(("a", "b"), Some("v")).check().keys, 1, "its end stays");
    }

    #[test]
    #[should_panic(expected = "linearizability")]
    fn a_key_that_outlives_its_range_is_found() {
        history(("a", "c"), Some("v")).check();
    }
}
