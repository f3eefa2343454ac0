//! The effect of each client command on the data.
//!
//! A command here is a pure function: it is given a snapshot of a region and the pieces of a
//! request, and returns the pieces of a reply and the [`Mutation`]s to apply. It knows nothing of
//! Raft or of threads: which snapshot is fresh enough, how mutations become durable and who runs
//! what when is the caller's business (crate `kv`). Time is an argument.
//!
//! ```text
//!   request ──► api_version   may a store in this mode serve it? which form do its keys take?
//!           ──► raw           reads:  View { snapshot, region, mode, now } ──► values
//!                             writes: Writer { mode, now }                  ──► Mutations
//!           ──► actions       transactions: Reader { snapshot, region }     ──► Outcome
//!                 ├─ mvcc         records of locks, versions, values; how they are read
//!                 ├─ concurrency  what was read when; locks in memory
//!                 └─ waiting      who waits for whose lock; deadlocks
//!           ──► scheduler     the order of all that: one command's way from arrival to answer
//!           ──► gc            which versions nobody misses, and how each replica drops them
//!           ──► latches       commands that read before they write wait for each other here
//!           ──► wire          requests from protobuf, with defaults and limits; replies, errors
//! ```
//!
//! Three forms of a key:
//!
//! | form | example in V1 | in V2, and of transactions always | used in |
//! | --- | --- | --- | --- |
//! | user | `k1` | `r` (transactions: `x`) keyspace `k1` | requests and answers |
//! | region | `k1` | memcomparable(user) | region bounds, [`Mutation`], region errors |
//! | data | `z` region form | `z` region form | the engine alone; the applier adds the `z` |
//!
//! # Transactions: Percolator
//!
//! A transaction reads as of its start timestamp and becomes visible at its commit timestamp, both
//! given out by placement. The client is the only coordinator. Atomicity comes from a single key,
//! the *primary*: a transaction is committed when its primary's lock has become a commit record.
//! Every other lock names the primary, so a client that meets a lock can look up the outcome.
//!
//! A transaction's outcome on a key is a permanent record in family `write`, which every late or
//! repeated request of the transaction finds. So a rollback leaves a record even where there was no
//! lock to roll back, and some of these records are *protected* from cleanup. The life of a lock is
//! drawn in `docs/transactions.md`.
//!
//! Three ways to commit:
//!
//! - Two phases: the commit timestamp comes from placement after all prewrites, and the transaction
//!   is committed when the primary's record is there. A client that meets a lock asks the primary.
//! - Async commit: the transaction is committed as soon as all its locks are written, at their
//!   largest `min_commit_ts`. A client that meets a lock asks the primary, and then the keys listed
//!   in the primary's lock.
//! - One phase: the store computes a commit timestamp above all reads, and commits in a single
//!   proposal. The transaction's locks never reach the engine.
//!
//! Where each rule lives: the formats and "which lock blocks which read" in [`mvcc`]; the checks
//! and writes of each command in [`actions`], a file each; why a computed commit timestamp is above
//! every read in [`concurrency`]; the order of waking waiters in [`waiting`]; the order of a
//! command's steps, with reasons, in [`scheduler`].
//!
//! Where to start: [`raw`] for the simple case, then [`mvcc`] and [`actions`].

pub mod actions;
mod api_version;
pub mod changes;
pub mod concurrency;
mod error;
pub mod gc;
pub mod latches;
mod mutation;
pub mod mvcc;
pub mod raw;
mod records;
pub mod scheduler;
mod to_proto;
mod txn_mode;
mod wait_for;
pub mod waiting;
pub mod wire;

pub use api_version::{ApiVersion, RequestError};
pub use error::{
    Abort, AnswerRoom, Conflict, ConflictReason, DeadlockFound, KeyError, LockInfo, NoRoom,
    TxnError,
};
pub use mutation::Mutation;
