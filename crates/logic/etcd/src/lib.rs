//! The keys, leases and watches of etcd's version 3 API, kept in rows of the system region.
//!
//! Clients of the placement driver find an etcd at its address and use it for what a key-value
//! store with revisions is good for: a safe point to be polled, owners to be elected, services to
//! be found. Every replica of the system region keeps an [`EtcdKeys`], and the placement driver
//! plans on a copy. This crate plans rows and reads them back, and touches no clock, disk or
//! socket.
//!
//! ```text
//!   rows ── apply ──> EtcdKeys ── clone ──> a copy of the moment: its owner is free again
//!    ^                   │ an index of all events; a large value stays in its row
//!    └────── Rows ───────┘
//!   put, delete, txn, compact, grant, revoke, keep alive
//!        many at once ──> Draft over EtcdKeys ──> Change { rows, replies }   one proposal
//!   range, time to live ──> EtcdKeys
//!   watch ──> Watchers: which watches a write concerns ──> Watches: next() reads what came since
//!   time passes ──> chores: leases that ran out, history that is too long, rows to be swept
//! ```
//!
//! Each write that changes keys gets the next revision; each change of the write has that revision
//! and a sequence number within it. An event row is immutable, so a watch can start at any revision
//! that is not yet compacted. *Compaction* first writes the compacted revision, after which older
//! reads and watches are refused; then the rows are deleted step by step.
//!
//! Invariants:
//! 1. The revision never goes back: it is that of the newest event, and a compaction beyond that
//!    event is written down.
//! 2. Compaction never removes live data: the newest put of each key stays, and so do all events in
//!    and after the compacted revision.
//! 3. A key is attached to the lease of its newest put, and to no other.
//! 4. A lease ends when the leader says so by a write. A new leader gives each lease anew the time
//!    that its row tells, so no lease ends early; one ends late by what was written of it last.
//! 5. All requests of a batch are planned on top of each other. One that is refused leaves no
//!    trace: every check is made before the first change of a request.
//!
//! Texts and codes of refusals are etcd's, since clients compare them.
//!
//! This file has the limits: a request's size, a Txn's operations, a lease's TTL, and the retention
//! of history.
//!
//! Where to start: [`EtcdKeys`], then [`EtcdWrite`] and `batch`, then `draft`; `store` for the
//! index and the values on the disk, `space` for the quota (crate `node` warns of it, in
//! `pd/etcd_replica`).

pub mod backup;
mod batch;
mod chores;
mod draft;
mod dump;
mod error;
mod fill;
mod hash;
mod keys;
mod leader;
mod lease;
mod own;
mod range;
pub mod rows;
mod space;
mod span;
mod store;
mod txn;
mod watches;

use std::time::Duration;

use base::limits::RAFT_ENTRY_SIZE_MAX;

pub use batch::{EtcdBatch, EtcdReply, EtcdWrite};
pub use chores::EtcdChores;
pub use dump::EventHandle;
pub use error::{EtcdCode, EtcdError};
pub use keys::{EtcdKeys, Note};
pub use rows::{Change, RowChanges};
pub use space::{Limits, QUOTA_DEFAULT, QUOTA_MAX, Space};
pub use store::event::{RESIDENT_BYTES_MAX, Rows};
pub use store::{EtcdSize, IsOwn};
pub use txn::only_reads;
pub use watches::{PROGRESS_INTERVAL, Watchers, Watches, Woken};

/// A request may have so many comparisons, and so many operations in each branch.
pub const TXN_OPS_MAX: usize = 128;

/// A batch takes no further request when it writes so much.
const BATCH_BYTES_MAX: usize = 2 << 20;

/// One request may write so much, apart from large deletions. The last one of a batch has to fit
/// into a proposal together with those before it. An etcd of PD takes 150 MiB, which is more than a
/// proposal can be.
pub const WRITE_BYTES_MAX: usize = RAFT_ENTRY_SIZE_MAX - BATCH_BYTES_MAX;

/// History (events that are no longer the newest of their key) is kept for so long, as in an etcd
/// of PD, ...
pub const HISTORY_TIME: Duration = Duration::from_secs(3_600);

/// ... and for longer while it takes no more than this.
pub const HISTORY_BYTES_KEPT: usize = 32 << 20;

/// History that takes more than this, or much of the space, ...
pub const HISTORY_BYTES_MAX: usize = 160 << 20;

/// ... is kept for so long only. Kubernetes counts on that much, so the space fills before younger
/// history goes.
pub const HISTORY_TIME_MIN: Duration = Duration::from_secs(300);

/// The longest time to live of a lease, in seconds; and the shortest: less is raised to this.
pub const LEASE_TTL_MAX: i64 = 9_000_000_000;
/// See [`LEASE_TTL_MAX`].
pub const LEASE_TTL_MIN: i64 = 2;

/// Overhead of an event beyond its key and value: its row and its index entries in memory.
const EVENT_BYTES: usize = 320;

/// Overhead of a deletion in a proposal, beyond its key. Smaller than that of an event in memory,
/// so that one request can delete thousands of keys.
const DELETION_BYTES: usize = 64;
