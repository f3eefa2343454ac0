//! Serializable transactions: optimistic transactions whose reads are validated by the commit.
//!
//! ```text
//!   prewrite ─► commit_ts ─► did a read key or range change in (start_ts, commit_ts]? ─► commit
//! ```
//!
//! Another transaction that writes what was read is in one of three states at the validation:
//! 1. It has committed, and its version is found.
//! 2. It holds a lock, also in memory. It is pushed above `commit_ts`, or this transaction fails.
//! 3. It has not prewritten, and will commit above `commit_ts`: it takes its timestamp later, or
//!    the store computes it from `max_ts`, which the validation has raised.
//!
//! One-phase and async commit decide before any validation, so they are used only if every key
//! that was read is also written.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use base::TimeStamp;
use bytes::Bytes;

use super::buffer::Write;
use super::commit::Committer;
use super::prewrite::Plan;
use super::read_set::ReadSet;
use super::{Txn, TxnOptions};
use crate::error::ClientError;
use crate::link::Link;
use crate::pages::successor;
use crate::raw::Pair;

/// A transaction that commits only if all that it has read is still the same just below its commit
/// timestamp. Range deletions and restores are exempt. It holds no locks before its commit, so
/// dropping it is a rollback. Reads see its own writes.
///
/// [`Db::transact`](crate::Db::transact) runs one, and runs it again after a conflict.
pub struct SerializableTxn<L: Link> {
    txn: Txn<L>,
    reads: Mutex<Reads>,
}

#[derive(Default)]
struct Reads {
    set: ReadSet,
    /// A read has failed in a way that a new transaction may not meet.
    failed_for_now: bool,
}

impl<L: Link> SerializableTxn<L> {
    pub(crate) fn new(txn: Txn<L>) -> Self {
        assert_eq!(txn.options, TxnOptions::optimistic(), "nothing is locked before the commit");
        Self { txn, reads: Mutex::default() }
    }

    /// The timestamp of the transaction's reads.
    pub fn start_ts(&self) -> TimeStamp {
        self.txn.start_ts()
    }

    /// The value of `key`.
    pub async fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ClientError> {
        self.reads().set.add_key(key);
        self.noted(self.txn.get(key).await)
    }

    /// The values of those of `keys` that have one, by key.
    pub async fn batch_get<K: AsRef<[u8]>>(
        &self,
        keys: &[K],
    ) -> Result<BTreeMap<Bytes, Bytes>, ClientError> {
        keys.iter().for_each(|key| self.reads().set.add_key(key.as_ref()));
        self.noted(self.txn.batch_get(keys).await)
    }

    /// The first `limit` pairs of `[start, end)`; an empty end is the end of all keys. If the limit
    /// is reached, changes behind the last pair are no conflict.
    pub async fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Pair>, ClientError> {
        let pairs = self.noted(self.txn.scan(start, end, limit).await)?;
        match pairs.last() {
            _ if pairs.len() < limit => self.reads().set.add_range(start, end),
            Some(last) => self.reads().set.add_range(start, &successor(&last.key)),
            None => {}
        }
        Ok(pairs)
    }

    /// The last `limit` pairs of `[start, end)`, the last one first.
    pub async fn scan_reverse(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Pair>, ClientError> {
        let pairs = self.noted(self.txn.scan_reverse(start, end, limit).await)?;
        match pairs.last() {
            _ if pairs.len() < limit => self.reads().set.add_range(start, end),
            Some(last) => self.reads().set.add_range(&last.key, end),
            None => {}
        }
        Ok(pairs)
    }

    /// Writes `value`.
    pub fn put(&mut self, key: &[u8], value: impl Into<Bytes>) {
        self.txn.put_unlocked(key, value);
    }

    /// Deletes a key; that it is not there is no error.
    pub fn delete(&mut self, key: &[u8]) {
        self.txn.buffer.entry(&self.txn.keys.data_key(key)).write = Some(Write::Delete);
    }

    /// Commits, as [`Txn::commit`] does. A transaction without writes always succeeds.
    pub async fn commit(self) -> Result<Option<TimeStamp>, ClientError> {
        let Txn { core, buffer, life, .. } = &self.txn;
        let plan = Plan::serializable(life.clone(), buffer, &self.reads().set, life.start_ts);
        let Some(mut plan) = plan else { return Ok(None) };
        if plan.one_pc {
            plan.min_commit_ts = TimeStamp(core.timestamp().await?.0 + 1);
            plan.async_commit = Plan::fits_async(&plan.mutations);
        }
        Committer::new(core, plan).run_with_heartbeats().await
    }

    /// Whether a read has failed in a way that a new transaction may not meet.
    pub(crate) fn has_failed_for_now(&self) -> bool {
        self.reads().failed_for_now
    }

    fn noted<T>(&self, read: Result<T, ClientError>) -> Result<T, ClientError> {
        read.inspect_err(|error| self.reads().failed_for_now |= error.may_be_run_again())
    }

    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.reads.lock().expect("no holder of this lock panics")
    }
}
