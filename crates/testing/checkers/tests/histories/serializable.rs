//! Serializable transactions and their stored versions.

use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use pontoon_checkers::Kind;
use pontoon_checkers::serializable::{Op, Scan, Transaction, Version, check};

type Text = &'static str;

const VALUE: Bytes = Bytes::from_static(b"value");

fn get(key: Text, is_found: bool) -> Op {
    Op::Get(key.into(), is_found.then_some(VALUE))
}

fn put(key: Text) -> Op {
    Op::Write(key.into(), Some(VALUE))
}

fn delete(key: Text) -> Op {
    Op::Write(key.into(), None)
}

/// A scan of `b..f`.
fn scan(limit: usize, reverse: bool, found: &[Text]) -> Op {
    let pairs = found.iter().map(|key| (Bytes::from(*key), VALUE)).collect();
    Op::Scan(Scan { range: KeyRange::new("b", "f"), limit, reverse }, pairs)
}

fn txn(start_ts: u64, commit_ts: Option<u64>, ops: &[Op]) -> Transaction {
    let id = TimeStamp(start_ts);
    Transaction { id, snapshot: id, ops: ops.to_vec(), answers: vec![commit_ts.map(TimeStamp)] }
}

/// The anomaly of a history whose writes are stored as its clients were told.
fn anomaly(history: &[Transaction]) -> Option<Kind> {
    let mut versions = Vec::new();
    for txn in history {
        let Some(commit_ts) = txn.answers[0] else { continue };
        for (key, value) in txn.writes() {
            let (key, value) = (key.clone(), value.clone());
            versions.push(Version { key, value, start_ts: txn.id, commit_ts });
        }
    }
    check(history, &versions).err().map(|found| found.kind)
}

/// The anomaly of one transaction that puts `a` and `b`, with these answers and versions.
fn outcome(answers: &[Option<u64>], stored: &[(Text, u64)]) -> Option<Kind> {
    let mut txn = txn(1, None, &[put("a"), put("b")]);
    txn.answers = answers.iter().map(|answer| answer.map(TimeStamp)).collect();
    let versions: Vec<_> = stored.iter().map(|(key, at)| version(key, *at)).collect();
    check(&[txn], &versions).err().map(|found| found.kind)
}

fn version(key: Text, at: u64) -> Version {
    Version {
        key: key.into(),
        value: Some(VALUE),
        start_ts: TimeStamp(1),
        commit_ts: TimeStamp(at),
    }
}

#[test]
fn write_skew_is_found() {
    let first = txn(1, Some(3), &[get("a", false), put("b")]);
    let second = |commit_ts| txn(2, commit_ts, &[get("b", false), put("a")]);
    assert_eq!(anomaly(&[first.clone(), second(None)]), None);
    assert_eq!(anomaly(&[first, second(Some(4))]), Some(Kind::StaleRead));
}

#[test]
fn reads_hold_until_just_below_the_commit() {
    let reader = || txn(1, Some(5), &[get("a", false), put("b")]);
    let written_at = |at| anomaly(&[reader(), txn(2, Some(at), &[put("a")])]);
    assert_eq!([4, 5, 6].map(written_at), [Some(Kind::StaleRead), None, None]);
}

#[test]
fn a_range_counts_as_far_as_it_was_read() {
    let stale = Some(Kind::StaleRead);
    for (limit, reverse, write, expected) in [
        (9, false, put("e"), stale),
        (9, false, delete("c"), stale),
        (9, false, put("f"), None),
        (1, false, put("b"), stale),
        (1, false, put("e"), None),
        (1, true, put("b"), None),
        (1, true, put("e"), stale),
    ] {
        let history = [
            txn(1, Some(2), &[put("c")]),
            txn(3, Some(6), &[scan(limit, reverse, &["c"]), put("z")]),
            txn(4, Some(5), &[write]),
        ];
        assert_eq!(anomaly(&history), expected, "{history:?}");
    }
}

#[test]
fn a_transaction_reads_its_snapshot_and_its_own_writes() {
    let reads = |ops: &[Op]| {
        let (before, after) = (txn(1, Some(3), &[put("c")]), txn(2, Some(4), &[put("d")]));
        anomaly(&[before, after, txn(3, None, ops)])
    };
    assert_eq!(reads(&[get("c", true), get("d", false)]), None);
    assert_eq!(reads(&[delete("c"), put("e"), scan(1, false, &["e"])]), None);
    assert_eq!(reads(&[get("d", true)]), Some(Kind::SnapshotRead));
    assert_eq!(reads(&[delete("c"), get("c", true)]), Some(Kind::SnapshotRead));
}

#[test]
fn all_answers_agree_with_the_versions() {
    let stored = [("a", 5), ("b", 5)];
    assert_eq!(outcome(&[Some(5), Some(5)], &stored), None);
    assert_eq!(outcome(&[None, None], &[]), None);
    assert_eq!(outcome(&[Some(5), None], &stored), Some(Kind::Told));
    assert_eq!(outcome(&[Some(5), Some(6)], &stored), Some(Kind::Told));
    assert_eq!(outcome(&[Some(5)], &[]), Some(Kind::Told));
}

#[test]
fn a_commit_is_applied_once_or_not_at_all() {
    assert_eq!(outcome(&[], &[]), None);
    assert_eq!(outcome(&[], &[("a", 5), ("b", 5)]), None);
    assert_eq!(outcome(&[], &[("a", 5)]), Some(Kind::NotAtomic));
    assert_eq!(outcome(&[], &[("a", 5), ("b", 6)]), Some(Kind::NotAtomic));
    assert_eq!(outcome(&[], &[("a", 5), ("b", 5), ("a", 6), ("b", 6)]), Some(Kind::Twice));
    assert_eq!(outcome(&[], &[("a", 1), ("b", 1)]), Some(Kind::RealTime));
    assert_eq!(check(&[], &[version("a", 5)]).map_err(|it| it.kind), Err(Kind::FromNowhere));
}
