//! Why a transactional command has no answer, and who must act.
//!
//! Some errors reach a client only as text, in `abort` or `retryable`. There TiKV writes the name
//! of its error, and programs search for that name: so our texts begin with it.

use base::{Readable, TimeStamp};
use bytes::Bytes;
use storage::engine::{Cf, EngineError};
use thiserror::Error;

use crate::RequestError;
use crate::api_version::TXN_PREFIX;
use crate::mutation::Assertion;
use crate::records::{BadRecord, Key, Lock, LockKind, MvccInfo};
use crate::wait_for::WaitFor;

/// Why a command or a read failed as a whole.
#[derive(Debug, Error)]
pub enum TxnError {
    /// The client: it resolves a lock, retries or gives its transaction up.
    #[error(transparent)]
    Key(#[from] Box<KeyError>),
    /// The client must change its request.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The client must ask another region.
    #[error("a key of the request is not in the region")]
    KeyNotInRegion {
        /// Region form.
        key: Bytes,
    },
    /// The operator: what is stored cannot be read.
    #[error("a record in family {} is damaged: {cause}", cf.name())]
    Damaged {
        /// Where.
        cf: Cf,
        /// Engine form, as found.
        key: Bytes,
        /// The defect.
        cause: BadRecord,
    },
    /// The operator: a write record names a long value that is not there.
    #[error("the value of version {start_ts} of a key is missing")]
    ValueMissing {
        /// Engine form.
        key: Bytes,
        /// The start of the transaction that wrote the record.
        start_ts: TimeStamp,
    },
    /// The answer does not fit into memory.
    #[error(transparent)]
    NoRoom(#[from] NoRoom),
    /// The caller said so.
    #[error("interrupted")]
    Interrupted,
    /// The engine could not read.
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// Why the answer to a read of many keys may not grow further.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum NoRoom {
    /// The client tries again later.
    #[error("other answers fill the store's memory")]
    Busy,
    /// The client must ask for less.
    #[error(
        "the answer would exceed {bytes_max} bytes, an eighth of the store's memory-limit: \
         ask for fewer keys at a time"
    )]
    TooLarge {
        /// The limit of an answer.
        bytes_max: u64,
    },
    /// The same for a plan of TiDB.
    #[error(
        "the plan and its answer would take more than {bytes_max} bytes, an eighth of the store's \
         memory-limit"
    )]
    PlanTooLarge {
        /// The limit of a plan.
        bytes_max: u64,
    },
}

/// Checks that an answer may have so many bytes in all.
pub type AnswerRoom<'a> = &'a dyn Fn(usize) -> Result<(), NoRoom>;

impl From<KeyError> for TxnError {
    fn from(error: KeyError) -> Self {
        Self::Key(Box::new(error))
    }
}

/// A key error reported to a client. There is a variant for each kind of `kvrpcpb.KeyError` that
/// this store produces; `crate::wire` converts the variants to protobuf.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum KeyError {
    /// Another transaction's lock is in the way.
    #[error("key {} is locked by {}", shown(&.0.key), .0.lock.start_ts)]
    Locked(LockInfo),
    /// Another transaction wrote the key in between, or this transaction is rolled back.
    #[error("WriteConflict: write conflict ({:?}) of {} with {} on {}", .0.reason,
        .0.start_ts, .0.conflict_ts, shown(&.0.key))]
    Conflict(Conflict),
    /// The key has a value although it must not.
    #[error("key {} already exists", shown(key))]
    AlreadyExist {
        /// User form.
        key: Bytes,
    },
    /// Waiting for the lock would close a cycle.
    #[error("deadlock of {} on {}", .0.lock_ts, shown(&.0.lock_key))]
    Deadlock(DeadlockFound),
    /// A reader has pushed the lower bound of the commit timestamp.
    #[error("commit of {start_ts} at {attempted_commit_ts} must be at {min_commit_ts} or later")]
    CommitTsExpired {
        /// Of the transaction.
        start_ts: TimeStamp,
        /// As asked for.
        attempted_commit_ts: TimeStamp,
        /// User form.
        key: Bytes,
        /// The bound.
        min_commit_ts: TimeStamp,
    },
    /// Neither lock nor record of the transaction on its primary.
    #[error("transaction {start_ts} not found on {}", shown(primary))]
    TxnNotFound {
        /// Of the transaction.
        start_ts: TimeStamp,
        /// User form.
        primary: Bytes,
    },
    /// The client's assertion about the key's existence is false.
    #[error("assertion {assertion:?} of {start_ts} fails on {}", shown(key))]
    AssertionFailed {
        /// Of the transaction.
        start_ts: TimeStamp,
        /// User form.
        key: Bytes,
        /// As asked for.
        assertion: Assertion,
        /// Start timestamp of the version that contradicts the assertion; 0 if no version exists.
        existing_start_ts: TimeStamp,
        /// Commit timestamp of that version.
        existing_commit_ts: TimeStamp,
    },
    /// The key's lock names another primary.
    #[error("the primary of {} is {}", .0.lock.start_ts, shown(&.0.lock.primary))]
    PrimaryMismatch(LockInfo),
    /// The lock to be committed is not there. The text contains `TxnLockNotFound`: clients search
    /// for it.
    #[error("TxnLockNotFound: no lock of {start_ts} on {} to commit at {commit_ts}", shown(key))]
    LockNotFound {
        /// Of the transaction.
        start_ts: TimeStamp,
        /// As asked for.
        commit_ts: TimeStamp,
        /// User form.
        key: Bytes,
        /// The records of the key, if the transaction is known to be committed: for people.
        records: Option<Box<MvccInfo>>,
    },
    /// The transaction cannot go on, for a reason that clients know by its text only.
    #[error(transparent)]
    Abort(#[from] Abort),
}

impl KeyError {
    /// The lock `lock` is in the way on `key`.
    pub fn locked(key: &Key, lock: Lock) -> Self {
        Self::Locked(LockInfo::new(key, lock))
    }
}

/// A lock and where it was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockInfo {
    /// User form.
    pub key: Bytes,
    /// The record, its time to live changed where the protocol asks for that.
    pub lock: Lock,
    /// How long ago it changed, in milliseconds: known only to who waited for it; 0: unknown.
    pub unchanged_for_ms: u64,
}

impl LockInfo {
    /// Describes a lock that was read from `key`.
    pub fn new(key: &Key, lock: Lock) -> Self {
        Self { key: key.user().clone(), lock, unchanged_for_ms: 0 }
    }
}

/// The parts of a write conflict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// Of the transaction that fails.
    pub start_ts: TimeStamp,
    /// Start timestamp of the record in the way.
    pub conflict_ts: TimeStamp,
    /// Its commit timestamp; 0: it is a lock.
    pub conflict_commit_ts: TimeStamp,
    /// User form.
    pub key: Bytes,
    /// The primary of the transaction that fails.
    pub primary: Bytes,
    /// The rule that found the conflict.
    pub reason: ConflictReason,
}

/// Which rule found a write conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConflictReason {
    /// A prewrite of an optimistic transaction.
    Optimistic,
    /// A pessimistic lock: try again with a new for_update_ts.
    PessimisticRetry,
    /// The transaction itself was rolled back on the key.
    SelfRolledBack,
    /// A read that fails at newer versions.
    RcCheckTs,
    /// A prewrite that checks late what its pessimistic lock would have.
    LazyUniquenessCheck,
}

/// A cycle of waits, found when its last edge was added.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadlockFound {
    /// The transaction that holds the lock.
    pub lock_ts: TimeStamp,
    /// The key that the requester wanted to wait for, user form.
    pub lock_key: Bytes,
    /// [`fingerprint`](crate::waiting::fingerprint) of the requester's key that others wait for, as
    /// the client named it.
    pub deadlock_key_hash: u64,
    /// That key, user form.
    pub deadlock_key: Bytes,
    /// All waits of the cycle: from the holder's on to the requester's own, which closes it.
    pub chain: Vec<WaitFor>,
}

/// Reasons for which a client gives its transaction, or its request, up.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Abort {
    /// A rollback came too late.
    #[error(
        "Committed: transaction {start_ts} is already committed at {commit_ts} on {}",
        shown(key)
    )]
    Committed {
        /// Of the transaction.
        start_ts: TimeStamp,
        /// When.
        commit_ts: TimeStamp,
        /// User form.
        key: Bytes,
    },
    /// A prewrite relied on a pessimistic lock that is gone and cannot be had again.
    #[error("PessimisticLockNotFound: pessimistic lock of {start_ts} on {} not found", shown(key))]
    PessimisticLockNotFound {
        /// Of the transaction.
        start_ts: TimeStamp,
        /// User form.
        key: Bytes,
    },
    /// The transaction that wants a pessimistic lock is rolled back on the key.
    #[error(
        "PessimisticLockRolledBack: transaction {start_ts} was rolled back on {}, it gets no \
         pessimistic lock",
        shown(key)
    )]
    PessimisticLockRolledBack {
        /// Of the transaction.
        start_ts: TimeStamp,
        /// User form.
        key: Bytes,
    },
    /// The transaction's own lock is of the other kind than the request allows.
    #[error(
        "LockTypeNotMatch: the lock of {start_ts} on {} is {found:?}, which the request does \
         not allow",
        shown(key)
    )]
    LockType {
        /// Of the transaction.
        start_ts: TimeStamp,
        /// User form.
        key: Bytes,
        /// The kind of the lock that was found.
        found: LockKind,
    },
    /// A commit that would not come after its start, or that no read could see.
    #[error("InvalidTxnTso: transaction {start_ts} cannot commit at {commit_ts}: {why}")]
    CommitTs {
        /// Of the transaction.
        start_ts: TimeStamp,
        /// As asked for.
        commit_ts: TimeStamp,
        /// The defect.
        why: &'static str,
    },
    /// The client could not tell which keys are locked.
    #[error("LockIfExistsFailed: lock_only_if_exists is set, but return_values is not")]
    LockIfExists,
    /// A timestamp of the request cannot be used.
    #[error("invalid timestamps: {what} (start {start_ts}, other {other_ts})")]
    Timestamps {
        /// The defect.
        what: &'static str,
        /// Of the transaction.
        start_ts: TimeStamp,
        /// The other.
        other_ts: TimeStamp,
    },
    /// A request whose parts do not fit together.
    #[error("invalid request: {0}")]
    Request(&'static str),
    /// A kind of mutation that this command does not take.
    #[error("mutation kind {number} is not allowed here")]
    MutationKind {
        /// The number in `kvrpcpb.Op`.
        number: i32,
    },
    /// A key that must not be written in this store's mode, or is too long.
    #[error("{}", .0.for_transactions())]
    Key(#[from] RequestError),
}

/// A key as its user wrote it, in the form of permission errors. Clients take keys from the fields
/// of an error, never from its text.
fn shown(key: &[u8]) -> String {
    match key {
        [TXN_PREFIX, 0, high, low, key @ ..] => {
            format!("\"{}\" in keyspace {}", Readable::new(key), u16::from_be_bytes([*high, *low]))
        }
        _ => format!("\"{}\"", Readable::new(key)),
    }
}

impl RequestError {
    /// The text for the client of a transaction. Raw calls have no names in their texts.
    pub fn for_transactions(&self) -> String {
        match self {
            Self::ApiVersion { .. } => format!("ApiVersionNotMatched: {self}"),
            Self::KeyMode { .. } | Self::TxnKeyMode { .. } => format!("InvalidKeyMode: {self}"),
            Self::KeyTooLarge { .. } => format!("KeyTooLarge: {self}"),
            _ => self.to_string(),
        }
    }
}

impl From<Abort> for TxnError {
    fn from(abort: Abort) -> Self {
        KeyError::Abort(abort).into()
    }
}
