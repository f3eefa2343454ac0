//! A serializable commit whose reads were made elsewhere, as by a client of the HTTP API.
//!
//! The attempt's id is the start timestamp of its locks, so its primary key records the outcome.
//! Copies of an attempt may run at once on several nodes, and none knows of the others. So:
//! 1. A copy commits or rolls back the primary alone, reads the outcome there, and only then
//!    touches the other locks. Whichever copy won has validated the reads at its commit timestamp.
//! 2. Async commit, which the primary does not decide, is never used.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::TimeStamp;
use bytes::Bytes;
use proto::kvrpcpb;

use super::TxnOptions;
use super::buffer::{Buffer, Write};
use super::commit::Committer;
use super::heartbeat::Life;
use super::prewrite::Plan;
use super::read_set::{ReadSet, only};
use crate::calls::{StoreReply, StoreRequest};
use crate::core::{Core, other_kind};
use crate::error::ClientError;
use crate::keys::Keys;
use crate::link::Link;
use crate::snapshot::Snapshot;
use crate::txn_status::Fate;

/// The reads and writes of a transaction, for [`Db::commit_attempt`](crate::Db::commit_attempt).
#[derive(Clone, Debug)]
pub struct Attempt {
    id: TimeStamp,
    snapshot: TimeStamp,
    reads: ReadSet,
    writes: BTreeMap<Bytes, Option<Bytes>>,
}

impl Attempt {
    /// The call that [`ClientError::Refused`] names if the id is at fault.
    pub const BAD_ID: &str = "the commit id";

    /// An attempt whose reads were made at `snapshot`. Its `id` is a timestamp, not below the
    /// snapshot, that was taken for this attempt alone.
    pub fn new(id: TimeStamp, snapshot: TimeStamp) -> Self {
        Self { id, snapshot, reads: ReadSet::default(), writes: BTreeMap::new() }
    }

    /// Notes that `key` was read.
    pub fn read_key(&mut self, key: &[u8]) {
        self.reads.add_key(key);
    }

    /// Notes that all of `[start, end)` was read; an empty end is the end of all keys.
    pub fn read_range(&mut self, start: &[u8], end: &[u8]) {
        self.reads.add_range(start, end);
    }

    /// Writes `value`.
    pub fn put(&mut self, key: &[u8], value: impl Into<Bytes>) {
        self.writes.insert(Bytes::copy_from_slice(key), Some(value.into()));
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: &[u8]) {
        self.writes.insert(Bytes::copy_from_slice(key), None);
    }

    pub(crate) async fn commit<L: Link>(
        &self,
        core: &Arc<Core<L>>,
        keys: Keys,
    ) -> Result<Option<TimeStamp>, ClientError> {
        let begun = core.link.now();
        // Whatever fails here, another copy may commit.
        let now = core.timestamp().await.map_err(unknown)?;
        check_id(self.id, self.snapshot, now)?;
        let age = Duration::from_millis(now.physical_ms() - self.id.physical_ms());
        let ttl = TxnOptions::optimistic().lock_ttl;
        let life = Life { keys, primary: Bytes::new(), start_ts: self.id, begun, age, ttl };
        let Some(plan) = self.plan(life, now) else { return Ok(None) };

        // The prewrite sees no changes below the id. And if the id has committed some of the keys
        // before, it would lock the rest.
        let needs_check = self.snapshot < self.id || plan.sorted.len() > 1;
        let written = plan.sorted.iter().filter(|_| needs_check).cloned();
        let written: Vec<_> = written.map(only).collect();
        let primary = plan.life.primary.clone();
        let committer = Committer::new(core, plan);
        let snapshot = |ts| Snapshot::new(core.clone(), keys, ts);
        let committed = match snapshot(now).validate(&written, self.snapshot, self.id).await {
            Ok(()) => committer.run_with_heartbeats().await,
            Err(error) => committer.find_outcome("KvPrewrite", error).await.map(Some),
        };
        if committed.as_ref().is_err_and(|error| !error.is_undetermined()) {
            check_uncollected(snapshot(self.id), primary).await?;
        }
        let at = committed?.expect("the plan has writes");
        // A one-phase commit may be one ahead of all issued timestamps. A read there would put the
        // next commit two ahead, where a new snapshot misses it.
        core.timestamp().await.map_err(unknown)?;
        self.check_applied(snapshot(at)).await?;
        Ok(Some(at))
    }

    fn plan(&self, life: Life, now: TimeStamp) -> Option<Plan> {
        let mut buffer = Buffer::default();
        for (key, value) in &self.writes {
            let write = value.clone().map_or(Write::Delete, Write::Put);
            buffer.entry(&life.keys.data_key(key)).write = Some(write);
        }
        let plan = Plan::serializable(life, &buffer, &self.reads, self.snapshot)?;
        let min_commit_ts = if plan.one_pc { TimeStamp(now.0 + 1) } else { plan.min_commit_ts };
        Some(Plan { has_copies: true, min_commit_ts, ..plan })
    }

    /// Stores take a reused id for a repeated request, and report success. So the writes are read
    /// back.
    async fn check_applied<L: Link>(&self, committed: Snapshot<L>) -> Result<(), ClientError> {
        let keys = Vec::from_iter(self.writes.keys());
        let found = committed.batch_get(&keys).await.map_err(unknown)?;
        match self.writes.iter().all(|(key, value)| found.get(key) == value.as_ref()) {
            true => Ok(()),
            false => Err(bad_id("it was used for other writes: each commit needs a new id")),
        }
    }

    pub(crate) async fn outcome<L: Link>(
        core: &Arc<Core<L>>,
        keys: Keys,
        id: TimeStamp,
        key: Bytes,
    ) -> Result<Option<TimeStamp>, ClientError> {
        check_id(id, id, core.timestamp().await.map_err(unknown)?)?;
        let settled = async {
            let decisive = decisive_key(core, keys, id, key).await?;
            if let Fate::Committed(at) = core.settle(keys, &decisive, id).await? {
                return Ok(Some(at));
            }
            check_uncollected(Snapshot::new(core.clone(), keys, id), decisive).await.map(|()| None)
        };
        settled.await.map_err(unknown)
    }
}

/// The primary, if `key` has a lock of the attempt. Otherwise `key` itself: it has the commit
/// record, or gets a rollback record, which keeps every prewrite from completing.
async fn decisive_key<L: Link>(
    core: &Core<L>,
    keys: Keys,
    id: TimeStamp,
    key: Bytes,
) -> Result<Bytes, ClientError> {
    let request = StoreRequest::KvCheckTxnStatus(kvrpcpb::CheckTxnStatusRequest {
        primary_key: key.clone(),
        lock_ts: id.0,
        rollback_if_not_exist: true,
        verify_is_primary: true,
        ..Default::default()
    });
    let StoreReply::KvCheckTxnStatus(reply) = core.call_key(keys, &key, request).await? else {
        return Err(other_kind("KvCheckTxnStatus"));
    };
    let lock = reply.error.and_then(|error| error.primary_mismatch?.lock_info);
    Ok(lock.map_or(key, |lock| lock.primary_lock))
}

/// Below the safe point a missing commit record proves nothing, and the validation is refused. A
/// store reports that before any lock.
async fn check_uncollected<L: Link>(at_id: Snapshot<L>, key: Bytes) -> Result<(), ClientError> {
    let id = at_id.timestamp();
    match at_id.validate(&[only(key)], id, id).await {
        Ok(()) | Err(ClientError::Conflict { .. }) => Ok(()),
        Err(error) => Err(unknown(error)),
    }
}

fn check_id(id: TimeStamp, snapshot: TimeStamp, now: TimeStamp) -> Result<(), ClientError> {
    match () {
        () if id.0 == 0 || id > now => Err(bad_id("the cluster has not issued it")),
        () if id < snapshot => Err(bad_id("it is older than the snapshot")),
        () => Ok(()),
    }
}

fn bad_id(message: &str) -> ClientError {
    ClientError::Refused { call: Attempt::BAD_ID, message: message.to_owned() }
}

fn unknown(error: ClientError) -> ClientError {
    error.after(Some("the commit"))
}
