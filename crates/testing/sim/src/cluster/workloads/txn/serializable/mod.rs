//! The workload of `--serializable`: serializable transactions and attempts, beside
//! snapshot-isolated writers of the same keys.

mod attempts;
mod history;
mod steps;

use bytes::Bytes;
use client::{ClientError, Db, SerializableTxn, Txn, TxnOptions};

pub(crate) use self::history::History;
use self::history::{batch_ops, scan_op};
pub(crate) use self::steps::some_key;
use self::steps::{Step, some_value};
use super::clients::Worker;
use super::link::SimLink;
use crate::check::serializable::{Op, Scan};

/// A client of this workload.
pub(super) struct Client {
    pub(super) worker: Worker,
    /// Stands for another node, which gets a copy of a request.
    pub(super) other_db: Db<SimLink>,
    pub(super) history: History,
}

impl Client {
    /// Runs transactions until the clients are told to end.
    pub(super) async fn run(mut self) {
        while !self.worker.recorder.ends() {
            self.worker.read_somewhere();
            let steps = steps::draw(&mut self.worker.prng);
            // An error before the commit leaves nothing to check.
            let _ = match self.worker.prng.below(10) {
                0..2 => Box::pin(self.transaction(&steps)).await,
                2..5 => Box::pin(self.attempt(&steps)).await,
                5 => Box::pin(self.revisit_attempt()).await,
                6 => Box::pin(self.write_after_validation(&steps)).await,
                _ => Box::pin(self.write_some_keys()).await,
            };
            self.check_real_time().await;
            self.worker.rest().await;
        }
    }

    /// A store may compute a commit timestamp that is not issued yet, but only the very next one.
    async fn check_real_time(&self) {
        if let Some(commit_ts) = self.history.latest_commit()
            && let Ok(now) = self.worker.db.timestamp().await
        {
            assert!(
                now >= commit_ts,
                "a new snapshot sees acknowledged commits: {now} < {commit_ts}"
            );
        }
    }

    /// Now and then gives other clients the time to interfere.
    async fn maybe_pause(&mut self) {
        if self.worker.prng.one_in(3) {
            self.worker.rest().await;
        }
    }

    async fn transaction(&mut self, steps: &[Step]) -> Result<(), ClientError> {
        let mut txn = self.worker.db.begin_serializable().await?;
        let mut ops = Vec::new();
        for step in steps {
            ops.extend(perform(&mut txn, step).await?);
        }
        self.maybe_pause().await;
        let record = self.history.add(txn.start_ts(), txn.start_ts(), ops);
        self.history.ended(&record, Box::pin(txn.commit()).await);
        Ok(())
    }

    /// A snapshot-isolated writer, with any kind of locks and of commit.
    async fn write_some_keys(&mut self) -> Result<(), ClientError> {
        let (_, options) = self.worker.options();
        let writer = self.worker.db.begin(options).await?;
        self.maybe_pause().await;
        let prng = &mut self.worker.prng;
        let keys = (0..1 + prng.below(2)).map(|_| some_key(prng)).collect();
        self.write(writer, keys).await
    }

    /// A causal writer begins before a serializable transaction, and afterwards writes a key that
    /// this one has read. It takes no new timestamp, so only `max_ts` puts its commit second.
    async fn write_after_validation(&mut self, steps: &[Step]) -> Result<(), ClientError> {
        let one_pc = self.worker.prng.one_in(2);
        let options = TxnOptions { causal: true, one_pc, ..TxnOptions::optimistic() };
        let writer = self.worker.db.begin(options).await?;
        self.transaction(steps).await?;
        let read = steps.iter().find_map(|step| match step {
            Step::Get(key) => Some(key.clone()),
            Step::BatchGet(keys) => keys.first().cloned(),
            Step::Scan(scan) => Some(scan.range.start.clone()),
            Step::Write(..) => None,
        });
        self.write(writer, Vec::from_iter(read)).await
    }

    async fn write(&mut self, mut txn: Txn<SimLink>, keys: Vec<Bytes>) -> Result<(), ClientError> {
        let mut ops = Vec::new();
        for key in keys {
            let value = some_value(&mut self.worker.prng);
            match value.clone() {
                Some(value) => txn.put(&key, value).await?,
                None => txn.delete(&key).await?,
            }
            ops.push(Op::Write(key, value));
        }
        let record = self.history.add(txn.start_ts(), txn.start_ts(), ops);
        self.history.ended(&record, Box::pin(txn.commit()).await);
        Ok(())
    }
}

async fn perform(txn: &mut SerializableTxn<SimLink>, step: &Step) -> Result<Vec<Op>, ClientError> {
    Ok(match step {
        Step::Get(key) => vec![Op::Get(key.clone(), txn.get(key).await?)],
        Step::BatchGet(keys) => batch_ops(keys, &txn.batch_get(keys).await?),
        Step::Scan(scan @ Scan { range, limit, reverse: false }) => {
            vec![scan_op(scan, txn.scan(&range.start, &range.end, *limit).await?)]
        }
        Step::Scan(scan @ Scan { range, limit, reverse: true }) => {
            vec![scan_op(scan, txn.scan_reverse(&range.start, &range.end, *limit).await?)]
        }
        Step::Write(key, value) => {
            match value {
                Some(value) => txn.put(key, value.clone()),
                None => txn.delete(key),
            }
            vec![Op::Write(key.clone(), value.clone())]
        }
    })
}
