//! PessimisticLock: a transaction reserves keys while it still runs, and reads them as of
//! `for_update_ts` on the way.
//!
//! A request locks all its keys or fails. A key locked by another transaction ends the attempt: the
//! scheduler lets the request wait ([`crate::waiting`]), without latches, and runs it again when
//! the lock is released, unless the holder's commit is a conflict already. In the mode "force lock"
//! (single key) the request takes the lock even above a newer version, and reports the conflict.
//!
//! A lock may be shared: several transactions can hold it, and no transaction can change the key. A
//! request for an exclusive lock first closes the shared lock to new holders and is told to retry;
//! the retry waits for the current holders.

use std::time::Duration;

use base::TimeStamp;
use bytes::Bytes;

use super::changes::check_keys;
use super::constraints::Asker;
use super::{Changes, Outcome, check_start_ts};
use crate::mvcc::{Key, LastChange, Lock, LockKind, Reader, Write};
use crate::{Abort, Conflict, ConflictReason, KeyError, LockInfo, TxnError};

/// The information that the client wants about the locked keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WhatToRead {
    /// Nothing.
    #[default]
    Nothing,
    /// Whether they have values.
    Existence,
    /// The values.
    Values,
}

/// The request.
#[derive(Clone, Debug, Default)]
pub struct PessimisticLock {
    /// The keys, each with whether it must have no value.
    pub keys: Vec<(Key, bool)>,
    /// User form.
    pub primary: Bytes,
    /// The transaction.
    pub start_ts: TimeStamp,
    /// Of the locks.
    pub ttl_ms: u64,
    /// Versions above are a conflict. May be below the start.
    pub for_update_ts: TimeStamp,
    /// The commit must not be below.
    pub min_commit_ts: TimeStamp,
    /// The content of the answer.
    pub read: WhatToRead,
    /// Do not lock a key without a value. Needs [`WhatToRead::Values`].
    pub only_if_exists: bool,
    /// Lock in spite of a newer version. Only for requests with a single key.
    pub allow_conflict: bool,
    /// Others may hold the keys as well.
    pub shared: bool,
}

/// The outcome for a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyLocked {
    /// With [`WhatToRead::Values`] or a conflict: the value, if there is one. Else empty.
    pub value: Option<Bytes>,
    /// Whether the key has a value, as far as it was looked at.
    pub exists: bool,
    /// The lock was granted above this newer version, and its `for_update_ts` is this now.
    pub conflict_ts: Option<TimeStamp>,
}

/// The outcome of the whole request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockOutcome {
    /// One result for each key, in the order of the request.
    Granted(Vec<KeyLocked>),
    /// The key is not locked.
    Refused(LockRefused),
}

/// Why nothing is locked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockRefused {
    /// Another transaction holds the lock: wait, or tell the client.
    Held(Box<LockInfo>),
    /// Tell the client.
    Error(Box<KeyError>),
}

/// How long a request may wait for a lock: `timeout_ms` as clients say it (0: the server's default;
/// negative: not at all), and never longer than the default. `None`: answer at once.
pub fn wait_limit(timeout_ms: i64, default: Duration) -> Option<Duration> {
    match u64::try_from(timeout_ms) {
        Ok(0) => Some(default),
        Ok(timeout_ms) => Some(default.min(Duration::from_millis(timeout_ms))),
        Err(_) => None,
    }
}

impl PessimisticLock {
    /// The keys that the scheduler latches.
    pub fn latch_keys(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter().map(|(key, _)| key)
    }

    /// The timestamp of its reads.
    pub fn reads_at(&self) -> Option<TimeStamp> {
        let reads = self.read != WhatToRead::Nothing || self.keys.iter().any(|(_, absent)| *absent);
        reads.then_some(self.for_update_ts)
    }

    fn check_request(&self, reader: &Reader<'_>) -> Result<(), TxnError> {
        check_start_ts(self.start_ts)?;
        // With 0 the lock would be read as an optimistic transaction's; above the largest timestamp
        // nothing can commit.
        if self.for_update_ts.0 == 0 || self.for_update_ts == TimeStamp::MAX {
            let start_ts = self.start_ts;
            let other_ts = self.for_update_ts;
            let what = "for_update_ts is 0 or the largest timestamp";
            return Err(Abort::Timestamps { what, start_ts, other_ts }.into());
        }
        if self.only_if_exists && self.read != WhatToRead::Values {
            return Err(Abort::LockIfExists.into());
        }
        if self.allow_conflict && self.keys.len() > 1 {
            return Err(Abort::Request("WakeUpModeForceLock is set for more than one key").into());
        }
        check_keys(reader, self.latch_keys())
    }

    /// Locks the keys together or not at all.
    pub fn run(&self, reader: &mut Reader<'_>) -> Result<Outcome<LockOutcome>, TxnError> {
        self.check_request(reader)?;
        let mut changes = Changes::default();
        let mut results = Vec::with_capacity(self.keys.len());
        let mut bytes = 0;
        for (key, must_be_absent) in &self.keys {
            match self.lock_key(reader, &mut changes, key, *must_be_absent) {
                Ok(result) => {
                    bytes += result.value.as_ref().map_or(0, Bytes::len);
                    (reader.room)(bytes)?;
                    results.push(result);
                }
                Err(TxnError::Key(error)) => {
                    let mut changes = Changes::default();
                    let refused = match *error {
                        KeyError::Locked(info) => {
                            self.close(reader, &mut changes, key)?;
                            LockRefused::Held(Box::new(info))
                        }
                        other => LockRefused::Error(Box::new(other)),
                    };
                    return Ok(Outcome { reply: LockOutcome::Refused(refused), changes });
                }
                Err(other) => return Err(other),
            }
        }
        let locks = changes.lock_keys.len();
        assert!(changes.writes.len() == locks, "nothing but shared locks is written");
        Ok(Outcome { reply: LockOutcome::Granted(results), changes })
    }

    /// Lets nobody else into a shared lock that is in the way, unless that is so already.
    fn close(&self, reader: &Reader<'_>, changes: &mut Changes, key: &Key) -> Result<(), TxnError> {
        if let Some(mut lock) = reader.load_lock(key)?.filter(|_| !self.shared)
            && lock.is_shared()
            && !lock.is_closing()
        {
            lock.close();
            changes.put_lock(key, &lock);
        }
        Ok(())
    }

    fn lock_key(
        &self,
        reader: &mut Reader<'_>,
        changes: &mut Changes,
        key: &Key,
        must_be_absent: bool,
    ) -> Result<KeyLocked, TxnError> {
        let own = match reader.load_lock_of(key, self.start_ts)? {
            None => None,
            Some(lock) if lock.start_ts != self.start_ts => {
                if !self.shared || !lock.is_open() {
                    return Err(KeyError::locked(key, lock).into());
                }
                return self.lock_anew(reader, changes, key, Some(lock), must_be_absent);
            }
            Some(lock) if lock.kind != LockKind::Pessimistic => {
                let start_ts = self.start_ts;
                let key = key.user().clone();
                return Err(Abort::LockType { start_ts, key, found: lock.kind }.into());
            }
            Some(lock) if lock.is_shared() && !self.shared => {
                // It wants the key alone now. Others may have left their records meanwhile.
                if let Some(others) = lock.clone().without(self.start_ts) {
                    return Err(KeyError::locked(key, others).into());
                }
                return self.lock_anew(reader, changes, key, Some(lock), must_be_absent);
            }
            Some(lock) => Some(lock),
        };
        let Some(own) = own else {
            return self.lock_anew(reader, changes, key, None, must_be_absent);
        };
        if must_be_absent {
            self.check_absent(reader, key)?;
        }
        self.lock_again(reader, changes, key, own)
    }

    /// The transaction holds the lock: a repeat, or a later statement.
    fn lock_again(
        &self,
        reader: &mut Reader<'_>,
        changes: &mut Changes,
        key: &Key,
        mut lock: Lock,
    ) -> Result<KeyLocked, TxnError> {
        let is_repeat_of_conflict = self.allow_conflict && self.for_update_ts < lock.for_update_ts;
        let conflict_ts = is_repeat_of_conflict.then_some(lock.for_update_ts);
        let at = conflict_ts.unwrap_or(self.for_update_ts);
        if self.for_update_ts > lock.for_update_ts
            || self.ttl_ms > lock.ttl_ms
            || self.min_commit_ts > lock.min_commit_ts
        {
            if self.for_update_ts > lock.for_update_ts {
                // A later statement, which may have chosen another primary.
                (lock.for_update_ts, lock.primary) = (self.for_update_ts, self.primary.clone());
            }
            lock.ttl_ms = lock.ttl_ms.max(self.ttl_ms);
            lock.min_commit_ts = lock.min_commit_ts.max(self.min_commit_ts);
            changes.hold_pessimistic(key.clone(), lock);
        }
        self.result(reader, key, at, conflict_ts)
    }

    /// `shared`: the existing shared lock on the key. The transaction joins that lock, or already
    /// holds it and upgrades it to an exclusive lock.
    fn lock_anew(
        &self,
        reader: &mut Reader<'_>,
        changes: &mut Changes,
        key: &Key,
        shared: Option<Lock>,
        must_be_absent: bool,
    ) -> Result<KeyLocked, TxnError> {
        let newest = reader.seek_write(key, TimeStamp::MAX)?;
        self.check_not_rolled_back(reader, key, newest.as_ref())?;
        if reader.known().lost_locks && newest.as_ref().is_some_and(|(ts, _)| *ts > self.start_ts) {
            // It may have locked the key before, and read what is no longer so: some clients lock
            // again what they write.
            return Err(self.asker().lock_not_found(key));
        }
        let newer = newest.as_ref().filter(|(commit_ts, _)| *commit_ts > self.for_update_ts);
        if let Some((commit_ts, write)) = newer.filter(|_| !self.allow_conflict) {
            return Err(self.conflict(key, *commit_ts, write));
        }
        if must_be_absent {
            self.check_absent(reader, key)?;
        }
        let conflict_ts = newer.map(|(commit_ts, _)| *commit_ts);
        let at = conflict_ts.unwrap_or(self.for_update_ts);
        let result = self.result(reader, key, at, conflict_ts)?;
        if self.only_if_exists && !result.exists {
            // Nothing is locked, so nothing may be said to be locked in spite of a conflict.
            return newer.map_or(Ok(result), |(ts, write)| Err(self.conflict(key, *ts, write)));
        }
        let kind = LockKind::Pessimistic;
        let mut lock = Lock::new(kind, self.primary.clone(), self.start_ts, self.ttl_ms);
        lock.for_update_ts = at;
        lock.min_commit_ts = self.min_commit_ts;
        lock.with_conflict = conflict_ts.is_some();
        lock.last_change = LastChange::above(newest.as_ref().map(|(ts, write)| (*ts, write)));
        assert!(lock.for_update_ts.0 != 0, "the lock is a pessimistic transaction's");
        match shared {
            shared if self.shared => changes.hold_pessimistic(key.clone(), lock.beside(shared)),
            // It takes the place of a record.
            Some(own) => {
                lock.ttl_ms = lock.ttl_ms.max(own.ttl_ms);
                lock.min_commit_ts = lock.min_commit_ts.max(own.min_commit_ts);
                changes.put_lock(key, &lock);
            }
            None => changes.hold_pessimistic(key.clone(), lock),
        }
        Ok(result)
    }

    fn asker(&self) -> Asker<'_> {
        Asker { start_ts: self.start_ts, primary: &self.primary }
    }

    /// Something newer than what the transaction asks about: it is to look again.
    fn conflict(&self, key: &Key, commit_ts: TimeStamp, write: &Write) -> TxnError {
        self.asker().conflict(key, write, commit_ts, ConflictReason::PessimisticRetry).into()
    }

    /// Refuses a key that has a value: for good if the transaction knows it, else it is to look
    /// again.
    fn check_absent(&self, reader: &mut Reader<'_>, key: &Key) -> Result<(), TxnError> {
        match reader.newest_put(key, TimeStamp::MAX)? {
            Some((ts, write)) if ts > self.for_update_ts => Err(self.conflict(key, ts, &write)),
            Some(_) => Err(KeyError::AlreadyExist { key: key.user().clone() }.into()),
            None => Ok(()),
        }
    }

    /// A transaction that was rolled back on the key gets no new lock there.
    fn check_not_rolled_back(
        &self,
        reader: &mut Reader<'_>,
        key: &Key,
        newest: Option<&(TimeStamp, Write)>,
    ) -> Result<(), TxnError> {
        let own_place = match newest {
            Some((commit_ts, _)) if *commit_ts > self.start_ts => {
                reader.seek_write(key, self.start_ts)?
            }
            other => other.cloned(),
        };
        match own_place {
            Some((commit_ts, write)) if write.rolls_back(commit_ts, self.start_ts) => {
                let start_ts = self.start_ts;
                let key = key.user().clone();
                Err(Abort::PessimisticLockRolledBack { start_ts, key }.into())
            }
            _ => Ok(()),
        }
    }

    fn result(
        &self,
        reader: &mut Reader<'_>,
        key: &Key,
        at: TimeStamp,
        conflict_ts: Option<TimeStamp>,
    ) -> Result<KeyLocked, TxnError> {
        if self.read == WhatToRead::Nothing && conflict_ts.is_none() {
            return Ok(KeyLocked { value: None, exists: false, conflict_ts });
        }
        let put = reader.newest_put(key, at)?;
        let exists = put.is_some();
        let wants_value = self.read == WhatToRead::Values || conflict_ts.is_some();
        let value = match put {
            Some((_, write)) if wants_value => Some(reader.load_value(key, &write)?),
            _ => None,
        };
        Ok(KeyLocked { value, exists, conflict_ts })
    }

    /// The error for a waiter whose key `holder` committed at `commit_ts`, above `for_update_ts`:
    /// the waiter does not get the lock, but may retry.
    pub fn woken(&self, key: &Key, holder: TimeStamp, commit_ts: TimeStamp) -> KeyError {
        assert!(commit_ts > self.for_update_ts, "an older commit is no conflict");
        KeyError::Conflict(Conflict {
            start_ts: self.start_ts,
            conflict_ts: holder,
            conflict_commit_ts: commit_ts,
            key: key.user().clone(),
            primary: self.primary.clone(),
            reason: ConflictReason::PessimisticRetry,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_bounded() {
        let default = Duration::from_millis(1000);
        assert_eq!(wait_limit(0, default), Some(default));
        assert_eq!(wait_limit(-1, default), None);
        assert_eq!(wait_limit(i64::MIN, default), None);
        assert_eq!(wait_limit(30, default), Some(Duration::from_millis(30)));
        assert_eq!(wait_limit(i64::MAX, default), Some(default));
    }
}
