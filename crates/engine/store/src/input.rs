//! Input of a shard. With `outbox`, the only way into or out of the deciding code.

use base::{KeyRange, PeerId, Region, RegionId, StoreId, Term};
use storage::engine::{DamagedFile, Removed};
use storage::log::LogBatch;

use crate::RegionError;
use crate::applied::Applied;
use crate::consistency::{RegionHash, Unreadable};
use crate::log_writer::{Done, LogStep};
use crate::messages::{RaftMessage, SnapshotCredit, StoreAlive};
use crate::request::{
    ChangePeersRequest, FlashbackRequest, ImportRequest, Inspection, MergeRequest, Proposal,
    ReadRequest, RegionRequest, RescueRequest, SplitRequest, TransferRequest,
};
use crate::snapshot::{SnapshotError, SnapshotFiles};
use crate::split_check::SplitChecked;
use crate::start::ReplicaStart;

/// An event or request for a shard.
pub enum ShardInput {
    /// A raft message arrived, perhaps of a region without a replica here. A snapshot's files came
    /// before it.
    Message(RaftMessage),
    /// A sign of life of another store.
    Alive(StoreAlive),
    /// Another store asks for room for a snapshot, or has some.
    Credit(SnapshotCredit),
    /// A client writes.
    Propose(Proposal),
    /// A client reads, and there is no lease to answer by.
    ReadIndex(ReadRequest),
    /// A region is to be split.
    Split(SplitRequest),
    /// A region is to be closed for a flashback, or opened.
    Flashback(FlashbackRequest),
    /// Files are to be taken into a region.
    Import(ImportRequest),
    /// The members of a region are to be changed.
    ChangePeers(ChangePeersRequest),
    /// The leadership of a region is to be handed over.
    TransferLeader(TransferRequest),
    /// Compares the replicas of a region. Answered once the leader's hash is established as the
    /// reference; a replica whose hash differs from the majority's is repaired.
    Check(RegionRequest),
    /// Compacts a region's log up to the entries that all living members have applied.
    CompactLog(RegionRequest),
    /// Unsafe recovery: a region without a majority goes on with the surviving replicas.
    Rescue(RescueRequest),
    /// A caller asks for the status of a replica.
    Inspect(Inspection),
    /// The store is about to stop: whatever is led here is to be led elsewhere, if it can be.
    HandOver,
    /// A region is to become a part of its neighbour.
    Merge(MergeRequest),
    /// The region's in-memory state is in the engine, or never will be. Answers
    /// `LeaderEvent::HandOver` and repeats its fields.
    HandedOver {
        /// The region.
        region_id: RegionId,
        /// The term of that leadership.
        term: Term,
        /// Of the question.
        ticket: u64,
    },
    /// A replica begins to exist; its states are durable.
    Create(ReplicaStart),
    /// Writes to the log that no replica stands behind (bootstrap only), and whom to tell when they
    /// are durable.
    Log(LogBatch, Done),
    /// The log writer made these durable.
    Persisted(Vec<(RegionId, LogStep)>),
    /// The applier got this far.
    Applied(Vec<Applied>),
    /// The running sync is done: the engine can lose nothing that was applied when the sync was
    /// first asked for.
    EngineSynced,
    /// The running sync waits for the engine to flush the write of this number.
    SyncPutOff(u64),
    /// Messages to this store were dropped.
    Unreachable(StoreId),
    /// This store's machine takes connections, though nothing is heard of the store: the answer to
    /// `Report::Silent`.
    StandsStill(StoreId),
    /// A `Job::BuildSnapshot` is done.
    SnapshotBuilt {
        /// The region.
        region_id: RegionId,
        /// The receiving peer.
        to: PeerId,
        /// The outcome.
        result: Result<SnapshotFiles, SnapshotError>,
    },
    /// The transport is done with a message of kind `Snapshot` that it was given.
    SnapshotSent {
        /// The region.
        region_id: RegionId,
        /// The receiving peer.
        to: PeerId,
        /// Whether the snapshot has arrived whole.
        arrived: bool,
    },
    /// A `Job::InstallSnapshot` is done, or failed because the files are damaged.
    SnapshotInstalled {
        /// The region.
        region_id: RegionId,
        /// The outcome.
        result: Result<(), SnapshotError>,
    },
    /// A `Job::CheckSplit` is done.
    SplitChecked(SplitChecked),
    /// Much was deleted in this range (engine form), and the engine has given the space back:
    /// regions there hold less than their leaders know.
    Reclaimed(KeyRange),
    /// A `Job::DestroyData` is done.
    DataDestroyed(RegionId),
    /// A `Job::ComputeHash` is done.
    HashComputed {
        /// The region.
        region_id: RegionId,
        /// The hash; `None` if this store has collected garbage beyond the horizon.
        hash: Option<(RegionHash, Removed)>,
    },
    /// A `Job::ComputeHash` has met a damaged file.
    HashFailed(RegionId, Unreadable),
    /// Placement's descriptor of a region, the answer to `Report::Orphan`.
    OrphanKnown(Region),
    /// The other answer to `Report::Orphan`: placement does not know the region, and lists all
    /// stores.
    OrphanUnknown(RegionId, Vec<StoreId>),
    /// The disk has more room than it had, or less.
    DiskSpace(DiskSpace),
    /// All damaged files of the engine, whenever that list changes.
    Damage(Vec<DamagedFile>),
    /// A `Job::RemoveDamaged` is done, and whether the damage is gone.
    DamageRemoved(Box<DamagedFile>, bool),
}

/// How much room there is on the disk of a store.
///
/// Stores of equal size fill up at about the same time. The remaining space is reserved for the
/// writes that keep groups alive: electing a leader, ending transactions, moving to another store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskSpace {
    /// Enough.
    #[default]
    Enough,
    /// Leaders refuse writes that neither [only delete](crate::Writes::only_delete) nor are
    /// [allowed on a full disk](crate::Writes::allow_on_full_disk).
    Short,
    /// Leaders and followers take only a few more deletions.
    None,
}

impl DiskSpace {
    /// Classifies the free bytes: `Short` below `reserve`, `None` below `least`.
    pub fn of(available: u64, reserve: u64, least: u64) -> Self {
        match available {
            _ if available >= reserve => Self::Enough,
            _ if available >= least => Self::Short,
            _ => Self::None,
        }
    }
}

impl ShardInput {
    /// Whether a caller outside the store waits for an answer to this input.
    pub fn is_request(&self) -> bool {
        match self {
            Self::Propose(_)
            | Self::ReadIndex(_)
            | Self::Split(_)
            | Self::Flashback(_)
            | Self::Import(_)
            | Self::ChangePeers(_)
            | Self::TransferLeader(_)
            | Self::Merge(_)
            | Self::Check(_)
            | Self::CompactLog(_)
            | Self::Rescue(_)
            | Self::Inspect(_) => true,
            Self::Message(_)
            | Self::Alive(_)
            | Self::Credit(_)
            | Self::HandOver
            | Self::HandedOver { .. }
            | Self::Create(_)
            | Self::Log(..)
            | Self::Persisted(_)
            | Self::Applied(_)
            | Self::EngineSynced
            | Self::SyncPutOff(_)
            | Self::Unreachable(_)
            | Self::StandsStill(_)
            | Self::SnapshotBuilt { .. }
            | Self::SnapshotSent { .. }
            | Self::SnapshotInstalled { .. }
            | Self::SplitChecked(_)
            | Self::Reclaimed(_)
            | Self::DataDestroyed(_)
            | Self::HashComputed { .. }
            | Self::HashFailed(..)
            | Self::OrphanKnown(_)
            | Self::OrphanUnknown(..)
            | Self::Damage(_)
            | Self::DamageRemoved(..)
            | Self::DiskSpace(_) => false,
        }
    }

    /// Answers the caller of a request that was not taken.
    pub fn refuse(self, error: RegionError) {
        let reply = match self {
            Self::Propose(Proposal { reply, .. })
            | Self::ReadIndex(ReadRequest { reply, .. })
            | Self::Split(SplitRequest { reply, .. })
            | Self::Flashback(FlashbackRequest { reply, .. })
            | Self::Import(ImportRequest { reply, .. })
            | Self::ChangePeers(ChangePeersRequest { reply, .. })
            | Self::TransferLeader(TransferRequest { reply, .. })
            | Self::Merge(MergeRequest { reply, .. })
            | Self::Check(RegionRequest { reply, .. })
            | Self::CompactLog(RegionRequest { reply, .. })
            | Self::Rescue(RescueRequest { reply, .. }) => reply,
            // The reply of an inspection has no error: dropping the reply tells the caller.
            Self::Inspect(_) => return,
            other => return assert!(!other.is_request(), "a request has a reply to refuse"),
        };
        reply.answer(Err(error));
    }
}
