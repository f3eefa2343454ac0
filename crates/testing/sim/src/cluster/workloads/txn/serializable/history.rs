//! Records what the clients did and were told. The record outlives a client that is killed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use base::{Prng, TimeStamp};
use bytes::Bytes;
use client::{ClientError, Pair};

use crate::check::serializable::{Op, Scan, Transaction, Version, check};
use crate::cluster::plan::totals::Totals;

#[derive(Default)]
struct Inner {
    txns: BTreeMap<TimeStamp, Transaction>,
    /// The ids of the transactions that may be sent again, the oldest first.
    attempts: Vec<TimeStamp>,
    latest_commit: Option<TimeStamp>,
}

/// Shared by all clients of a run.
#[derive(Clone, Default)]
pub(crate) struct History(Arc<Mutex<Inner>>);

impl History {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().expect("one thread")
    }

    /// Records a transaction before its commit is sent.
    pub(super) fn add(&self, id: TimeStamp, snapshot: TimeStamp, ops: Vec<Op>) -> Transaction {
        let txn = Transaction { id, snapshot, ops, answers: Vec::new() };
        let before = self.inner().txns.insert(id, txn.clone());
        assert!(before.is_none(), "timestamps are unique: {id}");
        txn
    }

    /// Lets every client repeat the transaction, or ask for its outcome.
    pub(super) fn share(&self, txn: &Transaction) {
        self.inner().attempts.push(txn.id);
    }

    /// One of the `latest` shared transactions.
    pub(super) fn some_attempt(&self, latest: usize, prng: &mut Prng) -> Option<Transaction> {
        let inner = self.inner();
        let ids = inner.attempts.rchunks(latest).next()?;
        inner.txns.get(&ids[prng.below(ids.len() as u64) as usize]).cloned()
    }

    /// Records the result of a commit. Every error but "undetermined" is a final answer.
    pub(super) fn ended(&self, txn: &Transaction, result: Result<Option<TimeStamp>, ClientError>) {
        match result {
            Ok(commit_ts) => {
                let is_read_only = txn.writes().is_empty();
                assert_eq!(commit_ts.is_none(), is_read_only, "writes have a timestamp: {txn:?}");
                self.answered(txn, commit_ts);
            }
            Err(error) if error.is_undetermined() => {}
            Err(_) => self.answered(txn, None),
        }
    }

    /// Records a final answer.
    pub(super) fn answered(&self, txn: &Transaction, commit_ts: Option<TimeStamp>) {
        let mut inner = self.inner();
        inner.txns.get_mut(&txn.id).expect("it was added").answers.push(commit_ts);
        inner.latest_commit = inner.latest_commit.max(commit_ts);
    }

    /// The largest commit timestamp that any client was told.
    pub(super) fn latest_commit(&self) -> Option<TimeStamp> {
        self.inner().latest_commit
    }

    /// Checks the history and counts it. Panics with the anomaly found.
    pub(crate) fn check(&self, versions: &[Version], totals: &mut Totals) {
        let txns: Vec<_> = self.inner().txns.values().cloned().collect();
        if let Err(anomaly) = check(&txns, versions) {
            panic!("serializability: {anomaly}");
        }
        for txn in txns.iter().filter(|txn| !txn.writes().is_empty()) {
            match txn.answers.first() {
                None => totals.txns_unknown += 1,
                Some(None) => totals.txns_failed += 1,
                Some(Some(_)) => {
                    totals.txns_committed += 1;
                    totals.serializable.count(txn);
                }
            }
        }
    }
}

/// The record of a batch get, in which a missing key is a result too.
pub(super) fn batch_ops(keys: &[Bytes], found: &BTreeMap<Bytes, Bytes>) -> Vec<Op> {
    keys.iter().map(|key| Op::Get(key.clone(), found.get(key).cloned())).collect()
}

/// The record of a scan.
pub(super) fn scan_op(scan: &Scan, found: Vec<Pair>) -> Op {
    Op::Scan(scan.clone(), found.into_iter().map(|pair| (pair.key, pair.value)).collect())
}
