//! The end of a transaction: what is decided when, and what is done about failures.
//!
//! | prewritten | committed when | told the caller |
//! | --- | --- | --- |
//! | single phase | the single proposal is applied | the proposal's timestamp |
//! | async | the last lock is there | the largest `min_commit_ts` |
//! | otherwise | the primary's commit is applied | a timestamp of after all prewrites |
//!
//! Secondaries are committed in the background. Failing is harder than it looks: once a request of
//! an async or one-phase commit has been sent, others may complete the transaction, and a refused
//! commit of the primary may have a copy under way, such as a proxy's retry. So a failure that
//! leaves the outcome open is settled first, as any reader would settle it who met the locks: the
//! outcome is then found, not assumed. If even that fails the outcome is
//! [undetermined](ClientError::Undetermined).

use std::sync::Arc;

use base::TimeStamp;
use bytes::Bytes;
use proto::kvrpcpb::{self, CommitRole};

use super::heartbeat::Heart;
use super::prewrite::{Failure, Plan, Validation, prewrite, writes_lock};
use super::{Txn, unlock_request};
use crate::calls::{StoreReply, StoreRequest};
use crate::core::{Core, Passing, other_kind};
use crate::error::ClientError;
use crate::key_error;
use crate::link::Link;
use crate::snapshot::Snapshot;
use crate::txn_status::Fate;

/// A commit of so many keys may outlast its locks, so that they are kept alive.
const MANY_KEYS: usize = 1024;

const CALL: &str = "KvCommit";

/// Keys in one request to commit.
const KEYS_A_REQUEST: usize = 1024;

impl<L: Link> Txn<L> {
    /// Commits, and returns the timestamp from which the writes are visible; `None` if the
    /// transaction has no writes.
    ///
    /// On any error but [`ClientError::Undetermined`] nothing took effect and never will. A future
    /// that is dropped before it is ready leaves the outcome open.
    pub async fn commit(mut self) -> Result<Option<TimeStamp>, ClientError> {
        if self.options.pessimistic && !self.buffer.has_writes() {
            self.is_over = true;
            self.release_later(self.buffer.locked());
            return Ok(None);
        }
        let Some(plan) = self.plan().await? else { return Ok(None) };
        if self.heart.is_none() && plan.mutations.len() > MANY_KEYS {
            self.heart = Some(Heart::start(&self.core, plan.life.clone()));
        }
        let outcome = Committer::new(&self.core, plan).run().await;
        // On success or failure, the committer has dealt with the remaining locks.
        self.is_over = true;
        self.release_later(self.buffer.stray());
        outcome
    }

    /// The plan of the commit. `None`: the transaction has written nothing.
    async fn plan(&mut self) -> Result<Option<Plan>, ClientError> {
        let pessimistic = self.options.pessimistic;
        let mutations = self.buffer.mutations(pessimistic);
        let mut life = self.life.clone();
        if !self.has_primary() {
            let first = mutations.iter().find(|(mutation, _)| writes_lock(mutation));
            let Some((first, _)) = first.or(mutations.first()) else { return Ok(None) };
            life.primary = first.key.clone();
        }
        // That a key which is only checked was refused shows in no lock: whoever finds those of an
        // async commit would take it for committed.
        let all_lock = mutations.iter().all(|(mutation, _)| writes_lock(mutation));
        let async_commit = self.options.async_commit && all_lock && Plan::fits_async(&mutations);
        let one_pc = self.options.one_pc;
        let mut min_commit_ts = life.start_ts.max(self.for_update_ts);
        // Two commits in a row without a timestamp between them would be two ahead, and a snapshot
        // that begins after the second would not see it.
        let needs_timestamp = !self.options.causal || self.follows_commit;
        if (async_commit || one_pc) && needs_timestamp {
            min_commit_ts = min_commit_ts.max(self.core.timestamp().await?);
        }
        Ok(Some(Plan {
            keys: self.keys,
            life,
            sorted: mutations.iter().map(|(mutation, _)| mutation.key.clone()).collect(),
            mutations,
            for_update_ts: self.for_update_ts,
            pessimistic,
            async_commit,
            one_pc,
            min_commit_ts: TimeStamp(min_commit_ts.0 + 1),
            validation: None,
            has_copies: false,
        }))
    }

    /// Releases, in the background, pessimistic locks on keys that are not written.
    pub(super) fn release_later(&self, locked: Vec<Bytes>) {
        if locked.is_empty() {
            return;
        }
        let core = self.core.clone();
        let keys = self.keys;
        let build = unlock_request(self.life.start_ts);
        self.core.link.spawn(Box::pin(async move {
            // A lock that cannot be reached now is resolved by the next client that meets it.
            let _ = core.all_regions(keys, &locked, &build).await;
        }));
    }
}

/// How far the tries to commit the primary have come.
#[derive(Default)]
struct Tries {
    /// A request has left this client.
    sent: bool,
    /// An answer has not come back.
    lost: bool,
}

/// Brings a plan to its end.
pub(super) struct Committer<L> {
    core: Arc<Core<L>>,
    plan: Arc<Plan>,
}

impl<L: Link> Committer<L> {
    pub(super) fn new(core: &Arc<Core<L>>, plan: Plan) -> Self {
        Self { core: core.clone(), plan: Arc::new(plan) }
    }

    /// Commits, and keeps the locks alive unless a single request decides.
    pub(super) async fn run_with_heartbeats(&self) -> Result<Option<TimeStamp>, ClientError> {
        let is_short = self.plan.one_pc && self.plan.mutations.len() == 1;
        let _heart = (!is_short).then(|| Heart::start(&self.core, self.plan.life.clone()));
        self.run().await
    }

    async fn run(&self) -> Result<Option<TimeStamp>, ClientError> {
        let prewritten = match Box::pin(prewrite(&self.core, &self.plan)).await {
            Ok(prewritten) => prewritten,
            Err(failure) => return self.fail(failure).await.map(Some),
        };
        let locked = self.plan.locked_keys();
        if locked.is_empty() {
            return Ok(None);
        }
        if let Some(at) = prewritten.one_pc {
            return Ok(Some(at));
        }
        if let Some(at) = prewritten.async_at {
            self.commit_later(locked, at);
            return Ok(Some(at));
        }
        // A first try whose answer was lost may have committed the transaction, at its own
        // timestamp.
        let may_be_committed = prewritten.lost && self.plan.one_pc;
        Box::pin(self.commit_primary(&locked, may_be_committed)).await.map(Some)
    }

    fn start_ts(&self) -> TimeStamp {
        self.plan.life.start_ts
    }

    /// Finds the transaction's fate at its primary, and decides that fate if it is still open.
    async fn settle(&self) -> Result<Fate, ClientError> {
        Box::pin(self.core.settle(self.plan.keys, &self.plan.life.primary, self.start_ts())).await
    }

    /// A request failed. The timestamp is that of a commit that was completed nevertheless.
    async fn fail(&self, failure: Failure) -> Result<TimeStamp, ClientError> {
        let others_may_commit = self.plan.async_commit || self.plan.one_pc;
        if !self.plan.has_copies && (!others_may_commit || failure.is_final) {
            self.roll_back_later();
            return Err(failure.error);
        }
        self.find_outcome("KvPrewrite", failure.error).await
    }

    /// Settles the transaction after `error`, which is returned only if the commit can never be.
    pub(super) async fn find_outcome(
        &self,
        call: &'static str,
        error: ClientError,
    ) -> Result<TimeStamp, ClientError> {
        match self.settle().await {
            // An attempt reads its writes back, and would resolve its own locks one by one.
            Ok(Fate::Committed(at)) if self.plan.has_copies => {
                self.commit_secondaries(&self.plan.sorted[1..], at).await;
                Ok(at)
            }
            Ok(Fate::Committed(at)) => {
                self.commit_later(self.plan.locked_keys(), at);
                Ok(at)
            }
            Ok(_) => {
                self.roll_back_later();
                Err(error)
            }
            Err(_) => Err(ClientError::Undetermined { call, cause: error.to_string() }),
        }
    }

    /// Commits the primary, with what lies next to it, and sees to the rest later.
    async fn commit_primary(
        &self,
        locked: &[Bytes],
        may_be_committed: bool,
    ) -> Result<TimeStamp, ClientError> {
        let mut tries = Tries::default();
        match self.try_commit_primary(locked, &mut tries).await {
            // Also after a success: another copy may have been first, with another timestamp.
            tried if self.plan.has_copies => {
                let cause = "its commit timestamp could not be read".to_owned();
                let unread = ClientError::Undetermined { call: CALL, cause };
                self.find_outcome(CALL, tried.err().unwrap_or(unread)).await
            }
            Ok((at, done)) => {
                let rest = locked.iter().filter(|key| !done.contains(*key)).cloned().collect();
                self.commit_later(rest, at);
                if may_be_committed && let Ok(Fate::Committed(first)) = self.settle().await {
                    return Ok(first);
                }
                Ok(at)
            }
            // A rollback record, or no lock, stays: whatever was sent, nothing is committed.
            Err(error @ ClientError::RolledBack { .. }) => {
                self.roll_back_later();
                Err(error)
            }
            Err(error) if tries.lost => {
                Err(ClientError::Undetermined { call: CALL, cause: error.to_string() })
            }
            Err(error) if tries.sent || may_be_committed => self.find_outcome(CALL, error).await,
            Err(error) => {
                self.roll_back_later();
                Err(error)
            }
        }
    }

    async fn try_commit_primary(
        &self,
        locked: &[Bytes],
        tries: &mut Tries,
    ) -> Result<(TimeStamp, Vec<Bytes>), ClientError> {
        let core = &self.core;
        let primary = &self.plan.life.primary;
        let from = locked.binary_search(primary).expect("the primary is one of the keys");
        let mut backoff = core.backoff();
        let fits = if self.plan.has_copies { 1 } else { KEYS_A_REQUEST };
        let mut at = self.commit_ts().await?;
        loop {
            let group = core.first_group(self.plan.keys, &locked[from..], fits).await?;
            let these = locked[from..from + group.count].to_vec();
            let request = self.commit_request(these.clone(), at, CommitRole::Primary);
            let outcome = core.send(&group.region, request).await;
            tries.sent |= !matches!(outcome, Ok(Err(Passing { sent: false, .. })));
            let reply = match outcome? {
                Ok(StoreReply::KvCommit(reply)) => reply,
                Ok(_) => return Err(other_kind(CALL)),
                Err(Passing { why, lost, .. }) => {
                    tries.lost |= lost;
                    core.pause(&mut backoff, CALL, why).await?;
                    continue;
                }
            };
            match reply.error {
                None => return Ok((at, these)),
                // A reader pushed it: earlier tries at the old timestamp cannot succeed either.
                Some(error) if error.commit_ts_expired.is_some() => {
                    let why = "the commit was pushed".to_owned();
                    core.pause(&mut backoff, CALL, why).await?;
                    at = self.commit_ts().await?;
                }
                Some(error) => return Err(key_error::typed(self.plan.keys, CALL, error)),
            }
        }
    }

    /// A new timestamp, up to which the reads of a serializable commit are unchanged.
    async fn commit_ts(&self) -> Result<TimeStamp, ClientError> {
        let at = self.core.timestamp().await?;
        if let Some(Validation { ranges, snapshot }) = &self.plan.validation {
            let state = Snapshot::new(self.core.clone(), self.plan.keys, at);
            Box::pin(state.validate(ranges, *snapshot, self.start_ts())).await?;
        }
        Ok(at)
    }

    fn commit_request(&self, keys: Vec<Bytes>, at: TimeStamp, role: CommitRole) -> StoreRequest {
        StoreRequest::KvCommit(kvrpcpb::CommitRequest {
            start_version: self.start_ts().0,
            keys,
            commit_version: at.0,
            commit_role: role.into(),
            primary_key: self.plan.life.primary.clone(),
            use_async_commit: self.plan.async_commit,
            ..Default::default()
        })
    }

    /// Turns the remaining locks of the committed transaction into records, in the background. A
    /// client that meets such a lock earlier resolves the lock itself.
    fn commit_later(&self, keys: Vec<Bytes>, at: TimeStamp) {
        if keys.is_empty() {
            return;
        }
        let of = Committer { core: self.core.clone(), plan: self.plan.clone() };
        self.core.link.spawn(Box::pin(async move { of.commit_secondaries(&keys, at).await }));
    }

    async fn commit_secondaries(&self, keys: &[Bytes], at: TimeStamp) {
        let build = |keys: &[Bytes]| self.commit_request(keys.to_vec(), at, CommitRole::Secondary);
        let _ = self.core.all_regions(self.plan.keys, keys, &build).await;
    }

    /// It is not committed and will not be: clears its locks away, in the background. The records
    /// that this leaves keep late requests out.
    fn roll_back_later(&self) {
        let core = self.core.clone();
        let plan = self.plan.clone();
        let start_version = self.start_ts().0;
        self.core.link.spawn(Box::pin(async move {
            let build = |keys: &[Bytes]| {
                let keys = keys.to_vec();
                StoreRequest::KvBatchRollback(kvrpcpb::BatchRollbackRequest {
                    start_version,
                    keys,
                    ..Default::default()
                })
            };
            let _ = core.all_regions(plan.keys, &plan.locked_keys(), &build).await;
        }));
    }
}
