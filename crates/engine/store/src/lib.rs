//! Multi-Raft on one node: a store holds replicas of many regions, each region a Raft group.
//!
//! ```text
//!   callers ── Propose, ReadIndex ─> ┌───────┐ ── LogWrite ──> LogWriter: a write, a sync,
//!                                    │ Shard │ <─ Persisted ── then what promises it leaves
//!   other stores <── RaftMessage ──> │       │ ── ApplyTask ─> Applier: one engine batch, data and
//!   placement    <── Report ──────── └───────┘ <── Applied ─── apply states; replies to callers
//!                                      │   │                        │
//!                                      │   └──────── Job ───────────┴─> a pool thread: snapshots
//!                                      └── RegionView ──> readers on their own threads
//! ```
//!
//! Shard, log writer and applier are each a struct with an inbox and one method, `turn`, and use no
//! clock and no thread. The [`Router`] delivers their outboxes to a [`Host`] (crate `threads` in
//! production), which provides the queues and runs each [`Job`] on a thread that may wait for the
//! disk. Readers on other threads share two tables with the shard, [`RegionViews`] and
//! [`SafeTimes`].
//!
//! A store may have several shards and appliers, among which [`place_of`] divides the regions. They
//! take turns side by side for writes and reads, and a joint turn for all else (`shard.rs`).
//!
//! Ownership: the [`Shard`] owns raft nodes, leases and waiting callers; the [`LogWriter`] owns the
//! raft log; the [`Applier`] owns each region's descriptor and [`ApplyState`], but applies no
//! entries of a region that is installing a snapshot. All other code sees immutable values that may
//! lag but are never ahead.
//!
//! Invariants, asserted in release: truncated <= applied <= committed <= last; applied, term and
//! epoch never go back; nothing leaves the log that a power loss could take from the engine (rule
//! W1); no reply before its batch is written; no two replicas here share a key; raft's members are
//! those of the descriptor.
//!
//! A component that keeps state in memory for the regions led here (locks that are not in the log,
//! timestamps of reads) learns of each leadership through [`Outbox::leading`], and is asked to
//! propose its state before a split, a merge or a transfer invalidates it. The page of [`leading`]
//! describes the events and the required answers.
//!
//! A failure that leaves memory ahead of the disk is [`Fatal`]: the host stops the node.
//!
//! The main flows and their files:
//!
//! | | decided in | applied in |
//! | --- | --- | --- |
//! | writes, splits | `replica/proposals.rs` | `apply/stage.rs` |
//! | reads | `read/permit.rs`, on the reader's thread; `replica/reads.rs` | |
//! | reads of the past | `read/claims.rs`, `read/safe_time.rs` | |
//! | groups sleep and wake | `coordinator/awake.rs`, `store_wide/liveness.rs` | |
//! | members change, leaders hand over | `replica/leading.rs` | `apply/stage.rs` |
//! | in-memory state of led regions is handed over | `replica/moving.rs` | |
//! | a region is closed for a flashback | `replica/proposals.rs` | `apply/stage.rs` |
//! | files with many keys come in | `replica/proposals.rs` | `apply/import.rs`, [`import`] |
//! | logs shrink | `replica/compaction.rs`, `coordinator/logs.rs` | `apply/stage.rs` |
//! | a replica comes and goes | `coordinator/life.rs` | `apply/life.rs` |
//! | replicas are compared | `replica/consistency.rs` | `apply/mod.rs`, then [`ComputeHash`] |
//! | a region splits by itself | [`split_check`], `coordinator/splits.rs` | `apply/stage.rs` |
//! | regions merge | `replica/merging.rs`, `coordinator/merge.rs` | `apply/merge.rs` |
//! | a damaged file is repaired | `coordinator/repair.rs`, `replica/repair.rs` | `apply/life.rs` |
//! | a snapshot comes | `replica/install.rs` | `apply/life.rs`, then [`snapshot`] |
//!
//! Where to start: `own_turn.rs`, then `replica/`, then `apply/`. The first start of a store is
//! in [`bootstrap`], every other start in [`recover`]. `store_wide/` has the state that belongs to
//! no region, and `codec/` the protobuf forms.

mod applied;
mod apply;
mod codec;
mod command;
mod config;
mod consistency;
mod coordinator;
mod error;
mod fatal;
pub mod import;
mod input;
mod job;
mod layout;
pub mod leading;
mod log_writer;
mod merge;
mod messages;
mod outbox;
mod own_turn;
pub mod read;
mod replica;
mod report;
mod request;
mod router;
mod shard;
pub mod snapshot;
pub mod split_check;
mod start;
mod store_wide;
mod system_feed;

pub use self::applied::{Applied, Milestone};
pub use self::apply::{Applier, ApplyInput, ApplyOutbox, ApplyTask, Installation, Waiting};
pub use self::codec::error::region_error_to_proto;
pub use self::codec::report::query_stats;
pub use self::codec::states::{ApplyState, LocalState, StateError, StoreIdent};
pub use self::codec::wire::{
    WireError, alive_from_proto, alive_to_proto, credit_from_proto, credit_to_proto,
    raft_message_from_proto, raft_message_to_proto, receiver_of,
};
pub use self::command::{CommandError, Write, Writes};
pub use self::config::ShardConfig;
pub use self::consistency::{ComputeHash, RegionHash, Unreadable};
pub use self::error::RegionError;
pub use self::fatal::{DAMAGED, Fatal};
pub use self::input::{DiskSpace, ShardInput};
pub use self::job::{Job, Lane, RECLAIM_BYTES_MIN};
pub use self::layout::{parts, place_of};
pub use self::leading::LeaderEvent;
pub use self::log_writer::{Done, LogOutbox, LogStep, LogWrite, LogWriter};
pub use self::merge::{Absorbed, MergeState};
pub use self::messages::{RaftMessage, Repair, SnapshotCredit, StoreAlive};
pub use self::outbox::Outbox;
pub use self::read::{
    Condition, LeaderClaim, OpenClaim, Purpose, ReadFrom, ReadPermit, ReadRefusal, RegionView,
    RegionViews, RequestHeader, SafePoint, SafeTimes, taps,
};
pub use self::report::{RegionReport, Report};
pub use self::request::{
    Activity, ChangePeersRequest, CheckStatus, FlashbackRequest, ImportRequest, InspectReply,
    Inspection, MemberProgress, MergeRequest, Proposal, ReadRequest, RegionRequest, ReplicaStatus,
    ReplyTo, RescueRequest, SplitRequest, TransferRequest, WriteResult,
};
pub use self::router::{Effect, Host, Router, Stopped};
pub use self::shard::{Due, Shard};
pub use self::start::{RecoverError, Recovered, ReplicaStart, bootstrap, last_applied, recover};
pub use self::system_feed::{SystemChange, SystemFeed};
