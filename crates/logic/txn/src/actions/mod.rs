//! Actions: what each transactional command does, as a function from what is stored to what is
//! written.
//!
//! ```text
//!   Concurrency::raise_max_ts ─┐
//!   Latches on latch_keys() ───┤
//!                              ▼
//!   request ──────────────► run(Reader) ──► Outcome { reply, changes }
//!   snapshot + locks in memory ──▲                        │
//!                                                         ├─ writes       one proposal
//!                                                         ├─ released     wake who waits for them
//!                                                         ├─ pessimistic  to memory, or writes
//!                                                         └─ published    withdraw when applied
//! ```
//!
//! Every action holds the latches of its keys from before its snapshot until its writes are
//! applied, so nobody else writes them in between. It has no clock: time is in the request.
//!
//! | command | file | keys to latch |
//! | --- | --- | --- |
//! | Prewrite | `prewrite.rs`, `constraints.rs` | of the mutations |
//! | PessimisticLock | `pessimistic_lock.rs` | of the mutations |
//! | PessimisticRollback | `pessimistic_rollback.rs` | given, or found by `find` |
//! | TxnHeartBeat | `heart_beat.rs` | the primary |
//! | CheckTxnStatus | `check_txn_status.rs` | the primary |
//! | CheckSecondaryLocks | `check_secondary_locks.rs` | given |
//! | Commit | `commit.rs` | given |
//! | BatchRollback, Cleanup | `rollback.rs` | given |
//! | ResolveLock | `resolve_lock.rs` | given, or found by `find` |
//! | Flush, BufferBatchGet | `flush.rs` | of the mutations; none |
//! | flashback | `flashback.rs` | found by `find_*`; the region is closed to others |
//! | DeleteRange, UnsafeDestroyRange | `delete_range.rs` | none: no regard to transactions |
//! | MvccGetByKey, MvccGetByStartTs, ScanLock | `inspect.rs` | no latches: read-only |
//! | Get, BatchGet, Scan | [`crate::mvcc`] | none |
//!
//! Rules for all actions:
//! 1. A repeated command returns its earlier reply, or reports the transaction's outcome; it never
//!    writes different data. A command that comes too late (its transaction is rolled back) fails.
//! 2. A refused command writes nothing, except to close a shared lock that it waits for.
//! 3. A transaction's outcome is recorded before a client is told of it.

mod changes;
mod check_secondary_locks;
mod check_txn_status;
mod commit;
mod constraints;
mod delete_range;
mod flashback;
mod flush;
mod heart_beat;
mod inspect;
mod pessimistic_lock;
mod pessimistic_rollback;
mod prewrite;
mod resolve_lock;
mod rollback;

use base::TimeStamp;
use bytes::Bytes;

pub use changes::{Changes, Outcome, Released};
pub use check_secondary_locks::{CheckSecondaryLocks, SecondaryStatus};
pub use check_txn_status::{CheckTxnStatus, StatusAction, TxnStatus};
pub use commit::Commit;
pub use delete_range::{DeleteRange, destroyed_range, destroyed_ranges};
pub use flashback::{Flashback, PrepareFlashback};
pub use flush::{BufferBatchGet, Flush};
pub use heart_beat::HeartBeat;
pub use inspect::{mvcc_by_key, mvcc_by_start_ts, scan_lock};
pub use pessimistic_lock::{
    KeyLocked, LockOutcome, LockRefused, PessimisticLock, WhatToRead, wait_limit,
};
pub use pessimistic_rollback::PessimisticRollback;
pub use prewrite::{PessimisticAction, Prewrite, PrewriteKey, PrewritePlan, PrewriteReply};
pub use resolve_lock::{ResolveLock, TxnOutcomes};
pub use rollback::{BatchRollback, Cleanup};

use crate::Abort;
pub use crate::mutation::Assertion;
pub use crate::records::MvccInfo;

/// The operation of a mutation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    /// A new value.
    Put,
    /// No value any more.
    Delete,
    /// A lock that leaves the value alone.
    Lock,
    /// A put that demands that there is no value.
    Insert,
    /// Demands that there is no value, and writes nothing.
    CheckNotExists,
    /// A lock that leaves the value alone and that others may hold as well.
    SharedLock,
}

impl Op {
    /// The meaning of a number of `kvrpcpb.Op` in a prewrite or a flush.
    pub fn from_number(number: i32) -> Result<Self, Abort> {
        match number {
            0 => Ok(Self::Put),
            1 => Ok(Self::Delete),
            2 => Ok(Self::Lock),
            4 => Ok(Self::Insert),
            6 => Ok(Self::CheckNotExists),
            7 => Ok(Self::SharedLock),
            _ => Err(Abort::MutationKind { number }),
        }
    }

    /// Whether the key's value stays as it is.
    pub fn changes_nothing(self) -> bool {
        matches!(self, Self::Lock | Self::CheckNotExists | Self::SharedLock)
    }

    /// Whether it demands that the key has no value.
    pub fn demands_absence(self) -> bool {
        matches!(self, Self::Insert | Self::CheckNotExists)
    }
}

/// How eagerly assertions are checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AssertionLevel {
    /// Never.
    #[default]
    Off,
    /// If the key's records are read anyway.
    Fast,
    /// Always.
    Strict,
}

/// Refuses the timestamps by which records and reads say "none" and "the newest".
fn check_start_ts(start_ts: TimeStamp) -> Result<(), Abort> {
    if start_ts.0 == 0 || start_ts == TimeStamp::MAX {
        let what = "the start is 0 or the largest timestamp";
        return Err(Abort::Timestamps { what, start_ts, other_ts: start_ts });
    }
    Ok(())
}

/// Refuses commits that are not after the start.
fn check_commit_ts(start_ts: TimeStamp, commit_ts: TimeStamp) -> Result<(), Abort> {
    let why = match commit_ts {
        TimeStamp::MAX => "that is the largest timestamp",
        _ if commit_ts <= start_ts => "that is not after its start",
        _ => return Ok(()),
    };
    Err(Abort::CommitTs { start_ts, commit_ts, why })
}

/// A value as it goes into a record: inside it, or into family `default`.
fn place_value(value: &Bytes) -> (Option<Bytes>, Option<Bytes>) {
    if value.len() <= crate::mvcc::SHORT_VALUE_MAX {
        (Some(value.clone()), None)
    } else {
        (None, Some(value.clone()))
    }
}
