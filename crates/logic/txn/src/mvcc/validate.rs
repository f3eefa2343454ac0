//! The validation of a serializable commit: has anything that it read changed since its snapshot?

use base::{KeyRange, TimeStamp};

use super::reader::decode_lock;
use super::walk::Walk;
use super::{Key, ReadOptions, Reader};
use crate::{Conflict, ConflictReason, KeyError, TxnError};

impl Reader<'_> {
    /// Fails if `key` was put or deleted in `(since, read.ts]`, or has a lock that blocks `read`.
    pub fn validate_key(
        &mut self,
        key: &Key,
        since: TimeStamp,
        read: &ReadOptions,
    ) -> Result<(), TxnError> {
        self.check_interrupt()?;
        self.check_key(key)?;
        if let Some(lock) = self.load_lock(key)? {
            read.judge(key, lock, false)?;
        }
        self.check_unchanged(key, since, read.ts)
    }

    /// The same for all keys of `range` (region form). No value is read.
    pub fn validate_range(
        &mut self,
        range: &KeyRange,
        since: TimeStamp,
        read: &ReadOptions,
    ) -> Result<(), TxnError> {
        let mut walk = Walk::begin(self, range, false, true)?;
        for seen in 0usize.. {
            if seen.is_multiple_of(256) {
                self.check_interrupt()?;
            }
            let Some(key) = walk.nearest()? else { break };
            if walk.lock_key() == Some(key.data()) {
                let cursor = walk.locks.as_ref().expect("it has a key");
                read.judge(&key, decode_lock(cursor.key(), cursor.value())?, false)?;
            }
            if walk.has_version_above(since) {
                self.check_unchanged(&key, since, read.ts)?;
            }
            walk.pass(&key)?;
        }
        Ok(())
    }

    /// A change at `until` itself counts: two commits that share a timestamp have no order.
    fn check_unchanged(
        &mut self,
        key: &Key,
        since: TimeStamp,
        until: TimeStamp,
    ) -> Result<(), TxnError> {
        let change = self.newest_change(key, until)?.filter(|(commit_ts, _)| *commit_ts > since);
        let Some((conflict_commit_ts, write)) = change else { return Ok(()) };
        let conflict = Conflict {
            start_ts: since,
            conflict_ts: write.start_ts,
            conflict_commit_ts,
            key: key.user().clone(),
            primary: key.user().clone(),
            reason: ConflictReason::Optimistic,
        };
        Err(KeyError::Conflict(conflict).into())
    }
}
