//! CheckTxnStatus: a transaction met a lock and asks the lock's primary what became of its owner;
//! if nobody can tell any more, the owner is rolled back.

use base::TimeStamp;
use base::rule::{Rule, keep};

use super::rollback::{Place, record_missing, roll_back_lock};
use super::{Changes, Outcome, check_start_ts};
use crate::mvcc::{Key, Lock, LockKind, Reader, TxnRecord};
use crate::{KeyError, LockInfo, TxnError};

/// The request.
#[derive(Clone, Debug)]
pub struct CheckTxnStatus {
    /// The primary of the transaction asked about.
    pub primary: Key,
    /// That transaction.
    pub lock_ts: TimeStamp,
    /// The reader that is blocked. 0: nobody; MAX: a read of the newest.
    pub caller_start_ts: TimeStamp,
    /// Now. MAX: judge the lock expired.
    pub current_ts: TimeStamp,
    /// With neither lock nor record: record a rollback, so that a late prewrite fails.
    pub rollback_if_not_exist: bool,
    /// Treat an async commit as a two-phase one: some of its locks are known to be plain.
    pub force_sync_commit: bool,
    /// The caller met a pessimistic lock.
    pub resolving_pessimistic_lock: bool,
    /// Refuse a lock that names another primary.
    pub verify_is_primary: bool,
}

/// The action that CheckTxnStatus took.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusAction {
    /// Nothing.
    None,
    /// The lock had expired: rolled back.
    TtlExpireRollback,
    /// There was nothing: a rollback is recorded now.
    LockNotExistRollback,
    /// The lock lives and will commit above the caller, who may pass it.
    MinCommitTsPushed,
    /// An expired pessimistic lock was removed, and nothing recorded.
    TtlExpirePessimisticRollback,
    /// There was nothing, and nothing is recorded.
    LockNotExistDoNothing,
}

/// The status of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnStatus {
    /// The transaction is running, or its outcome is unknown. The lock's time to live is never 0:
    /// clients read 0 as "rolled back".
    Locked(Box<LockInfo>),
    /// The transaction is committed.
    Committed(TimeStamp),
    /// The transaction is rolled back. For a caller that resolves a pessimistic lock, this may mean
    /// only that the primary is no longer locked; no rollback is recorded then.
    RolledBack,
}

type Reply = (TxnStatus, StatusAction);

impl CheckTxnStatus {
    /// The keys that the scheduler latches.
    pub fn latch_keys(&self) -> impl Iterator<Item = &Key> {
        std::iter::once(&self.primary)
    }

    /// The read timestamp. A reader relies on this timestamp when told that the transaction will
    /// commit above its read. So does a rollback record, with which no computed commit timestamp
    /// may collide.
    pub fn reads_at(&self) -> Option<TimeStamp> {
        let all = [self.lock_ts, self.caller_start_ts, self.current_ts];
        all.into_iter().filter(|ts| *ts != TimeStamp::MAX).max()
    }

    /// Returns the transaction's status and the action taken.
    pub fn run(&self, reader: &mut Reader<'_>) -> Result<Outcome<Reply>, TxnError> {
        check_start_ts(self.lock_ts)?;
        let mut changes = Changes::default();
        let reply = match reader.load_lock_of(&self.primary, self.lock_ts)? {
            Some(lock) if lock.start_ts == self.lock_ts => {
                if let Some(reply) = self.locked_late(reader, &mut changes, &lock)? {
                    reply
                } else if self.verify_is_primary && !lock.is_primary(&self.primary) {
                    self.not_primary(reader, &mut changes, lock)?
                } else {
                    self.locked(reader, &mut changes, lock)?
                }
            }
            in_the_way => self.missing(reader, &mut changes, in_the_way)?,
        };
        Ok(Outcome { reply, changes })
    }

    /// A lock that was granted in spite of a newer version may be of a late copy of a request, and
    /// that version the transaction's own. Then the record is what counts, and the lock goes: who
    /// was told that it lives would take what is locked elsewhere for not committed.
    fn locked_late(
        &self,
        reader: &mut Reader<'_>,
        changes: &mut Changes,
        lock: &Lock,
    ) -> Result<Option<Reply>, TxnError> {
        if !lock.with_conflict {
            return Ok(None);
        }
        let (status, commit_ts) = match reader.txn_record(&self.primary, self.lock_ts)? {
            TxnRecord::Committed { commit_ts, .. } => (TxnStatus::Committed(commit_ts), commit_ts),
            TxnRecord::RolledBack { .. } => (TxnStatus::RolledBack, TimeStamp(0)),
            TxnRecord::Nothing { .. } => return Ok(None),
        };
        changes.remove_lock(&self.primary, lock, commit_ts);
        Ok(Some((status, StatusAction::None)))
    }

    /// The lock names another primary. The caller met a prewritten lock that names this key, so a
    /// pessimistic lock here is a leftover of the time before the transaction chose its primary
    /// anew, and it must not keep the caller waiting.
    fn not_primary(
        &self,
        reader: &mut Reader<'_>,
        changes: &mut Changes,
        lock: Lock,
    ) -> Result<Reply, TxnError> {
        if self.resolving_pessimistic_lock || lock.kind != LockKind::Pessimistic {
            return Err(KeyError::PrimaryMismatch(LockInfo::new(&self.primary, lock)).into());
        }
        changes.remove_lock(&self.primary, &lock, TimeStamp(0));
        self.missing(reader, changes, None)
    }

    fn locked(
        &self,
        reader: &mut Reader<'_>,
        changes: &mut Changes,
        mut lock: Lock,
    ) -> Result<Reply, TxnError> {
        // Whether an async commit is committed is decided by all its locks, not by this one.
        if lock.is_async_commit() && !self.force_sync_commit {
            return Ok(self.alive(lock, StatusAction::None));
        }
        if self.current_ts == TimeStamp::MAX || lock.is_expired(self.current_ts) {
            return self.expired(reader, changes, &lock);
        }
        let caller = self.caller_start_ts;
        let may_push = lock.min_commit_ts.0 != 0 && caller != TimeStamp::MAX;
        if may_push && caller >= lock.min_commit_ts {
            lock.min_commit_ts = TimeStamp(caller.0 + 1).max(self.current_ts);
            if keep(Rule::PushMinCommitTs) {
                changes.put_lock(&self.primary, &lock);
            }
        }
        let is_above = caller.0 != 0 && lock.min_commit_ts > caller;
        let action = if is_above || caller == TimeStamp::MAX {
            StatusAction::MinCommitTsPushed
        } else {
            StatusAction::None
        };
        Ok(self.alive(lock, action))
    }

    fn alive(&self, mut lock: Lock, action: StatusAction) -> Reply {
        lock.ttl_ms = lock.ttl_ms.max(1);
        (TxnStatus::Locked(Box::new(LockInfo::new(&self.primary, lock))), action)
    }

    fn expired(
        &self,
        reader: &mut Reader<'_>,
        changes: &mut Changes,
        lock: &Lock,
    ) -> Result<Reply, TxnError> {
        if self.resolving_pessimistic_lock && lock.kind == LockKind::Pessimistic {
            changes.remove_lock(&self.primary, lock, TimeStamp(0));
            return Ok((TxnStatus::RolledBack, StatusAction::TtlExpirePessimisticRollback));
        }
        roll_back_lock(reader, changes, &self.primary, lock, true)?;
        Ok((TxnStatus::RolledBack, StatusAction::TtlExpireRollback))
    }

    fn missing(
        &self,
        reader: &mut Reader<'_>,
        changes: &mut Changes,
        in_the_way: Option<Lock>,
    ) -> Result<Reply, TxnError> {
        let overlapped = match reader.txn_record(&self.primary, self.lock_ts)? {
            TxnRecord::Committed { commit_ts, .. } => {
                return Ok((TxnStatus::Committed(commit_ts), StatusAction::None));
            }
            TxnRecord::RolledBack { .. } => return Ok((TxnStatus::RolledBack, StatusAction::None)),
            TxnRecord::Nothing { overlapped } => overlapped,
        };
        if !self.rollback_if_not_exist {
            let start_ts = self.lock_ts;
            let primary = self.primary.user().clone();
            return Err(KeyError::TxnNotFound { start_ts, primary }.into());
        }
        if self.resolving_pessimistic_lock {
            return Ok((TxnStatus::RolledBack, StatusAction::LockNotExistDoNothing));
        }
        let place = Place { overlapped, in_the_way };
        record_missing(reader, changes, &self.primary, self.lock_ts, place, true)?;
        Ok((TxnStatus::RolledBack, StatusAction::LockNotExistRollback))
    }
}
