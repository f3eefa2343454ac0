//! Why a call is refused, in etcd's words: clients compare them.

/// The class of a refusal, as gRPC has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdCode {
    /// The request makes no sense.
    InvalidArgument,
    /// A number in it is beyond what there is.
    OutOfRange,
    /// The request names an object that does not exist.
    NotFound,
    /// The request conflicts with the current state.
    FailedPrecondition,
    /// There is no room.
    ResourceExhausted,
    /// Another try, or another member, may answer.
    Unavailable,
}

/// The reason for refusing a call. A refused call changes no state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EtcdError {
    /// A key is empty.
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    /// A put keeps the value or lease of a missing key, or a transaction has an empty operation.
    #[error("etcdserver: key not found")]
    KeyNotFound,
    /// A put gives a value and also asks to keep the old value.
    #[error("etcdserver: value is provided")]
    ValueProvided,
    /// A put gives a lease and also asks to keep the old lease.
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    /// See [`TXN_OPS_MAX`](super::TXN_OPS_MAX).
    #[error("etcdserver: too many operations in txn request")]
    TooManyOps,
    /// A key is put twice, or put and deleted.
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    /// An order of results that does not exist.
    #[error("etcdserver: invalid sort option")]
    InvalidSort,
    /// History before the revision was given up, or is to be given up twice.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    /// No write has this revision yet.
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    /// See [`Space`](super::Space).
    #[error("etcdserver: mvcc: database space exceeded")]
    NoSpace,
    /// See [`WRITE_BYTES_MAX`](super::WRITE_BYTES_MAX).
    #[error("etcdserver: request is too large")]
    TooLarge,
    /// The lease has ended or never existed.
    #[error("etcdserver: requested lease not found")]
    LeaseNotFound,
    /// The id is taken.
    #[error("etcdserver: lease already exists")]
    LeaseExists,
    /// See [`LEASE_TTL_MAX`](super::LEASE_TTL_MAX).
    #[error("etcdserver: too large lease TTL")]
    LeaseTtlTooLarge,
    /// The call needs the disk, or much time. The host makes it again with
    /// [patient](super::EtcdKeys::patient) keys, so no client reads this.
    #[error("the call needs a thread that may wait")]
    Deferred {
        /// The bytes of values that the call will read.
        bytes: usize,
    },
    /// The values of an answer do not fit into the node's memory. etcd has no such limit.
    #[error(
        "etcdserver: the answer is larger than a quarter of memory-limit: ask for fewer keys at a \
         time, or without their values"
    )]
    AnswerTooLarge,
    /// The row of a value was swept during the call, or is damaged.
    #[error("etcdserver: a value cannot be read from this member's disk")]
    Unreadable,
}

impl EtcdError {
    /// Whether the draft may rest on values that were not read.
    pub(crate) fn voids_draft(self) -> bool {
        matches!(self, Self::Deferred { .. } | Self::AnswerTooLarge | Self::Unreadable)
    }

    /// The gRPC status code of the error.
    pub fn code(self) -> EtcdCode {
        match self {
            Self::Compacted | Self::FutureRevision | Self::LeaseTtlTooLarge => EtcdCode::OutOfRange,
            Self::LeaseNotFound => EtcdCode::NotFound,
            Self::LeaseExists => EtcdCode::FailedPrecondition,
            Self::NoSpace | Self::AnswerTooLarge => EtcdCode::ResourceExhausted,
            Self::Deferred { .. } | Self::Unreadable => EtcdCode::Unavailable,
            Self::EmptyKey
            | Self::KeyNotFound
            | Self::ValueProvided
            | Self::LeaseProvided
            | Self::TooManyOps
            | Self::DuplicateKey
            | Self::InvalidSort
            | Self::TooLarge => EtcdCode::InvalidArgument,
        }
    }
}
