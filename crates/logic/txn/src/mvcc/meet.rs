//! The rules by which locks block reads.

use base::TimeStamp;

use super::{Isolation, Key, Lock, LockKind, ReadOptions};

/// The effect of a lock on a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockVerdict {
    /// The read ignores the lock.
    Pass,
    /// Its transaction is known to be committed below the read: the lock holds the value to return.
    Access,
    /// The read cannot be answered before the lock is resolved.
    Blocked,
    /// The read's timestamp is too old for a read that wants the newest.
    Conflict,
}

impl Lock {
    /// How a read meets this lock on `key`. `memory_only`: the lock is not in the engine but in the
    /// lock table of async commits and one-phase commits, whose transactions may be committed from
    /// one moment to the next without anybody asking.
    pub fn meet(&self, key: &Key, read: &ReadOptions, memory_only: bool) -> LockVerdict {
        use Isolation::{RcCheckTs, ReadCommitted, Snapshot};
        let harmless = matches!(self.kind, LockKind::Lock | LockKind::Pessimistic);
        let bypassed = read.bypass.contains(&self.start_ts);
        match read.isolation {
            ReadCommitted => LockVerdict::Pass,
            RcCheckTs if harmless || bypassed || read.is_replica_read => LockVerdict::Pass,
            RcCheckTs => LockVerdict::Conflict,
            Snapshot if self.start_ts > read.ts || harmless || bypassed => LockVerdict::Pass,
            Snapshot if self.min_commit_ts > read.ts => LockVerdict::Pass,
            Snapshot if read.access.contains(&self.start_ts) => LockVerdict::Access,
            // The newest committed version is wanted, and whether this transaction is committed is
            // decided on this very key: it is not. An async commit may be without this lock
            // knowing, and so may what is in memory alone.
            Snapshot
                if read.ts == TimeStamp::MAX
                    && !read.is_replica_read
                    && !memory_only
                    && self.is_primary(key)
                    && !self.is_async_commit() =>
            {
                LockVerdict::Pass
            }
            Snapshot => LockVerdict::Blocked,
        }
    }
}
