//! Commit: the second phase. A lock becomes a record at the commit timestamp.

use base::TimeStamp;

use super::changes::distinct_keys;
use super::{Changes, Outcome, check_commit_ts, check_start_ts, mvcc_by_key};
use crate::mvcc::{Key, Lock, Reader, TxnRecord, Write, WriteKind};
use crate::{KeyError, TxnError};

/// Most records of a key in an error. The newest are shown.
const EXPLAINING_RECORDS_MAX: usize = 64;

/// A commit request, atomic over its keys.
#[derive(Clone, Debug, Default)]
pub struct Commit {
    /// The keys.
    pub keys: Vec<Key>,
    /// The transaction.
    pub start_ts: TimeStamp,
    /// The commit timestamp.
    pub commit_ts: TimeStamp,
    /// The primary is committed already, so each key has a lock or a record.
    pub is_secondary: bool,
}

impl Commit {
    /// The keys that the scheduler latches.
    pub fn latch_keys(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter()
    }

    /// The reply is the commit timestamp as asked for.
    pub fn run(&self, reader: &mut Reader<'_>) -> Result<Outcome<TimeStamp>, TxnError> {
        check_start_ts(self.start_ts)?;
        check_commit_ts(self.start_ts, self.commit_ts)?;
        let keys = distinct_keys(reader, &self.keys)?;
        let mut changes = Changes::default();
        for key in keys {
            commit_key(reader, &mut changes, key, self.start_ts, self.commit_ts)
                .or_else(|error| self.explain(reader, key, error))?;
        }
        Ok(Outcome { reply: self.commit_ts, changes })
    }

    /// Adds the records of a secondary key to its error: such a key always has a lock or a record
    /// of the transaction, so people will want to know what happened. Clients log the records.
    fn explain(&self, reader: &Reader<'_>, key: &Key, mut error: TxnError) -> Result<(), TxnError> {
        if let TxnError::Key(error) = &mut error
            && let KeyError::LockNotFound { records, .. } = &mut **error
            && self.is_secondary
        {
            let mut info = mvcc_by_key(reader, key)?;
            info.writes.truncate(EXPLAINING_RECORDS_MAX);
            info.values.clear();
            *records = Some(Box::new(info));
        }
        Err(error)
    }
}

/// Commits `start_ts` on `key`, if it is not committed already.
pub(super) fn commit_key(
    reader: &mut Reader<'_>,
    changes: &mut Changes,
    key: &Key,
    start_ts: TimeStamp,
    commit_ts: TimeStamp,
) -> Result<(), TxnError> {
    let is_own = |lock: &Lock| lock.start_ts == start_ts;
    let lock = reader.load_lock_of(key, start_ts)?.filter(is_own);
    let Some(lock) = lock else {
        return match reader.txn_record(key, start_ts)? {
            TxnRecord::Committed { .. } => Ok(()),
            TxnRecord::RolledBack { .. } | TxnRecord::Nothing { .. } => {
                let key = key.user().clone();
                let records = None;
                Err(KeyError::LockNotFound { start_ts, commit_ts, key, records }.into())
            }
        };
    };
    if commit_ts < lock.min_commit_ts {
        return Err(KeyError::CommitTsExpired {
            start_ts,
            attempted_commit_ts: commit_ts,
            key: key.user().clone(),
            min_commit_ts: lock.min_commit_ts,
        }
        .into());
    }
    if let Some(kind) = lock.write_kind() {
        let write = committed_record(&lock, kind, commit_ts);
        changes.put_write(key, commit_ts, &write);
    }
    // A pessimistic lock was never prewritten: the transaction does not change the key, and its
    // rollback of the lock was lost on the way.
    changes.remove_lock(key, &lock, commit_ts);
    Ok(())
}

/// The record that `lock` becomes at `commit_ts`.
pub(super) fn committed_record(lock: &Lock, kind: WriteKind, commit_ts: TimeStamp) -> Write {
    let mut write = Write::new(kind, lock.start_ts, lock.short_value.clone());
    write.last_change = lock.last_change;
    write.source = lock.source;
    // A rollback that lies at this timestamp is replaced, so the record must say it too.
    write.has_overlapped_rollback = lock.rollback_ts.contains(&commit_ts);
    write
}
