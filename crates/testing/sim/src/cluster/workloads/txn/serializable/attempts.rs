//! Commits as the HTTP API runs them: a request may reach two nodes, be cut off, or come again
//! much later, and anybody may ask for its outcome at any time.

use std::time::Duration;

use base::KeyRange;
use bytes::Bytes;
use client::{Attempt, ClientError, Db, Link, Snapshot};
use futures_util::future::{join, select};

use super::Client;
use super::history::{batch_ops, scan_op};
use super::steps::Step;
use crate::check::serializable::{Op, Scan, Transaction};
use crate::cluster::workloads::txn::link::SimLink;

impl Client {
    /// Reads at a new snapshot or at that of another attempt, and commits.
    pub(super) async fn attempt(&mut self, steps: &[Step]) -> Result<(), ClientError> {
        let prng = &mut self.worker.prng;
        let shared = self.history.some_attempt(1, prng).filter(|_| prng.one_in(4));
        let snapshot = match &shared {
            Some(other) => self.worker.db.snapshot_at(other.snapshot),
            None => self.worker.db.snapshot().await?,
        };
        let mut ops = Vec::new();
        for step in steps {
            ops.extend(perform(&snapshot, step).await?);
        }
        // A snapshot does not see the attempt's writes, so they come last.
        ops.sort_by_key(|op| matches!(op, Op::Write(..)));
        self.maybe_pause().await;
        let id = match shared.is_some() || self.worker.prng.one_in(2) {
            true => self.worker.db.timestamp().await?,
            false => snapshot.timestamp(),
        };
        let txn = self.history.add(id, snapshot.timestamp(), ops);
        self.history.share(&txn);
        self.deliver(&txn).await
    }

    /// Delivers an attempt of any client again. It may still run, or be long over.
    pub(super) async fn revisit_attempt(&mut self) -> Result<(), ClientError> {
        let latest = if self.worker.prng.one_in(2) { 2 } else { 100 };
        match self.history.some_attempt(latest, &mut self.worker.prng) {
            Some(txn) => self.deliver(&txn).await,
            None => Ok(()),
        }
    }

    /// Sends the commit. After a delay comes a second copy or a question, through another node.
    async fn deliver(&mut self, txn: &Transaction) -> Result<(), ClientError> {
        let prng = &mut self.worker.prng;
        // From 0.1 to 200 ms, to reach every phase of a commit on fast and on slow networks.
        let scale = 100 << prng.below(11);
        let delay = Duration::from_micros(scale + prng.below(scale));
        let (drops_first, repeats, asks) = (prng.one_in(4), prng.one_in(2), prng.one_in(4));
        let keys: Vec<_> = txn.writes().into_keys().cloned().collect();
        let key = keys.get(prng.below(keys.len().max(1) as u64) as usize);
        let Self { worker, other_db, history } = &*self;
        let first = async {
            let commit = Box::pin(self.commit(&worker.db, txn));
            match drops_first {
                true => drop(select(commit, Box::pin(worker.db.link().wait(delay))).await),
                false => commit.await,
            }
        };
        let second = async {
            other_db.link().wait(delay).await;
            if repeats {
                self.commit(other_db, txn).await;
            }
            if let Some(key) = key.filter(|_| asks || drops_first) {
                history.answered(txn, Box::pin(other_db.outcome(txn.id, key)).await?);
            }
            Ok::<(), ClientError>(())
        };
        join(first, second).await.1
    }

    async fn commit(&self, db: &Db<SimLink>, txn: &Transaction) {
        let attempt = attempt_of(txn);
        let result = Box::pin(db.commit_attempt(&attempt)).await;
        self.history.ended(txn, result);
    }
}

async fn perform(snapshot: &Snapshot<SimLink>, step: &Step) -> Result<Vec<Op>, ClientError> {
    Ok(match step {
        Step::Get(key) => vec![Op::Get(key.clone(), snapshot.get(key).await?)],
        Step::BatchGet(keys) => batch_ops(keys, &snapshot.batch_get(keys).await?),
        Step::Scan(scan @ Scan { range, limit, reverse: false }) => {
            vec![scan_op(scan, snapshot.scan(&range.start, &range.end, *limit).await?)]
        }
        Step::Scan(scan @ Scan { range, limit, reverse: true }) => {
            vec![scan_op(scan, snapshot.scan_reverse(&range.start, &range.end, *limit).await?)]
        }
        Step::Write(key, value) => vec![Op::Write(key.clone(), value.clone())],
    })
}

fn attempt_of(txn: &Transaction) -> Attempt {
    let mut attempt = Attempt::new(txn.id, txn.snapshot);
    for op in &txn.ops {
        match op {
            Op::Get(key, _) => attempt.read_key(key),
            Op::Scan(scan, found) => {
                let KeyRange { start, end } = range_read(scan, found);
                attempt.read_range(&start, &end);
            }
            Op::Write(key, Some(value)) => attempt.put(key, value.clone()),
            Op::Write(key, None) => attempt.delete(key),
        }
    }
    attempt
}

/// A scan that reaches its limit has read nothing beyond its last pair.
fn range_read(scan: &Scan, found: &[(Bytes, Bytes)]) -> KeyRange {
    let KeyRange { start, end } = scan.range.clone();
    match found.get(scan.limit - 1) {
        Some((last, _)) if scan.reverse => KeyRange::new(last.clone(), end),
        Some((last, _)) => KeyRange::new(start, [&last[..], b"\0"].concat()),
        None => KeyRange::new(start, end),
    }
}
