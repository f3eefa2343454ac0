//! Input of a shard. With `outbox`, the only way into or out of the deciding code.

use base::{Cut, KeyRange, PeerChange, PeerId, Region, RegionId, StoreId, Term, TimeStamp};
use storage::engine::Removed;
use storage::log::LogBatch;

use crate::RegionError;
use crate::applied::Applied;
use crate::command::Writes;
use crate::consistency::RegionHash;
use crate::import::ImportedFile;
use crate::inspection::Inspection;
use crate::log_writer::{Done, LogStep};
use crate::messages::{RaftMessage, SnapshotCredit, StoreAlive};
use crate::replica_start::ReplicaStart;
use crate::reply::ReplyTo;
use crate::snapshot::{SnapshotError, SnapshotFiles};
use crate::split_check::SplitChecked;
use crate::view::RequestHeader;

/// Writes to one region, to be applied together or not at all.
#[derive(Debug)]
pub struct Proposal {
    /// The region, and what the caller believes of it.
    pub header: RequestHeader,
    /// The writes. Their keys were checked against the region of the header's epoch.
    pub writes: Writes,
    /// If set, refuse ([`RegionError::StaleCommand`](crate::RegionError::StaleCommand)) unless this
    /// is the term: what the writes were computed from is valid in that term only.
    pub only_in_term: Option<Term>,
    /// Receives the answer once the proposal is applied or refused.
    pub reply: ReplyTo,
}

/// A request to read the currently committed state.
#[derive(Debug)]
pub struct ReadRequest {
    /// The region, and what the caller believes of it.
    pub header: RequestHeader,
    /// Whether a replica that does not lead may take the request too.
    pub any_replica: bool,
    /// Answered with `Ok` once the engine here holds everything that was committed when the request
    /// came; if the replica leads, its lease is renewed by then.
    pub reply: ReplyTo,
}

/// Somebody wants a region cut.
#[derive(Debug)]
pub struct SplitRequest {
    /// The region, and what the caller believes of it.
    pub header: RequestHeader,
    /// Where; the ids are placement's.
    pub cuts: Vec<Cut>,
    /// Answered once the split is applied or refused.
    pub reply: ReplyTo,
}

/// Somebody wants the members of a region changed.
#[derive(Debug)]
pub struct ChangePeersRequest {
    /// The region, and what the caller believes of it: both counters of the epoch must be right.
    pub header: RequestHeader,
    /// One change takes effect at once, several go through a joint change, as
    /// [`Region::change_peers`] says. None: leave the joint change that is in progress.
    pub changes: Vec<PeerChange>,
    /// Answered once the change is applied or refused: `ServerIsBusy` where it may work later,
    /// `EpochNotMatch` where it does not fit the region.
    pub reply: ReplyTo,
}

/// A region is to be closed for all but its flashback, or opened again. Both may be repeated.
///
/// ```text
///   Flashback { began: Some(start_ts) }   answered: the region is closed, on all replicas
///   Propose, ReadIndex, permit            with Purpose::Flashback: what the flashback does
///   Flashback { began: None }             answered: the region is open again
/// ```
#[derive(Debug)]
pub struct FlashbackRequest {
    /// The region, and what the caller believes of it.
    pub header: RequestHeader,
    /// The timestamp at which the flashback begins; none: it is over.
    pub began: Option<TimeStamp>,
    /// Answered once that is applied or refused.
    pub reply: ReplyTo,
}

/// Table files are to become a part of a region, all or none.
#[derive(Debug)]
pub struct ImportRequest {
    /// The region, and what the caller believes of it: both counters of the epoch must be right.
    pub header: RequestHeader,
    /// They lie on every store with a replica, see [`import`](crate::import).
    pub files: Vec<ImportedFile>,
    /// Refuse unless this is the term: the files were seen here after all that earlier terms did.
    pub only_in_term: Term,
    /// Answered once they are in, or refused.
    pub reply: ReplyTo,
}

/// Somebody wants something of a region that needs no further words.
#[derive(Debug)]
pub struct RegionRequest {
    /// The region, and what the caller believes of it.
    pub header: RequestHeader,
    /// Answered once it is done or refused.
    pub reply: ReplyTo,
}

/// Somebody wants another voter to lead a region.
#[derive(Debug)]
pub struct TransferRequest {
    /// The region, and what the caller believes of it.
    pub header: RequestHeader,
    /// The next leader.
    pub to: PeerId,
    /// Answered once the transfer is begun or refused. Whether it worked is seen from the leader.
    pub reply: ReplyTo,
}

/// Somebody wants a region to become a part of its neighbour.
#[derive(Debug)]
pub struct MergeRequest {
    /// The region that shall vanish, and what the caller believes of it: both counters of the epoch
    /// must be right.
    pub header: RequestHeader,
    /// The neighbour that takes the region over. Its description must be the same when the merge
    /// ends.
    pub target: Region,
    /// Answered once the region waits for its end or the merge is refused: `ServerIsBusy` where it
    /// may work later, `EpochNotMatch` where it does not fit the regions. Whether it came to an end
    /// is seen from the target.
    pub reply: ReplyTo,
}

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
    /// A region is to be cut.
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
    /// reference; a replica whose hash differs stops its store.
    Check(RegionRequest),
    /// Compacts a region's log up to the entries that all living members have applied.
    CompactLog(RegionRequest),
    /// Stores are lost for ever: a region without a majority goes on with what is left.
    Rescue(RescueRequest),
    /// Somebody wants to look at a replica.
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
    /// The last `Job::SyncEngine` is done: the engine lost nothing of what was applied when it
    /// was asked for.
    EngineSynced,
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
    /// Placement's descriptor of a region, the answer to `Report::Orphan`.
    OrphanKnown(Region),
    /// The other answer to `Report::Orphan`: placement does not know the region, and lists all
    /// stores.
    OrphanUnknown(RegionId, Vec<StoreId>),
    /// The disk has more room than it had, or less.
    DiskRoom(DiskRoom),
}

/// How much room there is on the disk of a store.
///
/// Stores of equal size fill up at about the same time. The remaining space is reserved for the
/// writes that keep groups alive: electing a leader, ending transactions, moving to another store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskRoom {
    /// Enough.
    #[default]
    Enough,
    /// Leaders refuse writes that neither [only delete](Writes::only_delete) nor are [allowed on a
    /// full disk](Writes::allow_on_full_disk).
    Short,
    /// Leaders and followers take only a few more deletions.
    None,
}

impl DiskRoom {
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
            | Self::Unreachable(_)
            | Self::StandsStill(_)
            | Self::SnapshotBuilt { .. }
            | Self::SnapshotSent { .. }
            | Self::SnapshotInstalled { .. }
            | Self::SplitChecked(_)
            | Self::Reclaimed(_)
            | Self::DataDestroyed(_)
            | Self::HashComputed { .. }
            | Self::OrphanKnown(_)
            | Self::OrphanUnknown(..)
            | Self::DiskRoom(_) => false,
        }
    }

    /// Answers whoever waits for it, if somebody does: the input was not taken.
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
            | Self::Unreachable(_)
            | Self::StandsStill(_)
            | Self::SnapshotBuilt { .. }
            | Self::SnapshotSent { .. }
            | Self::SnapshotInstalled { .. }
            | Self::SplitChecked(_)
            | Self::Reclaimed(_)
            | Self::DataDestroyed(_)
            | Self::HashComputed { .. }
            | Self::OrphanKnown(_)
            | Self::OrphanUnknown(..)
            | Self::DiskRoom(_) => return,
        };
        reply.answer(Err(error));
    }
}

/// A request to go on without stores that are lost for ever.
#[derive(Debug)]
pub struct RescueRequest {
    /// The region.
    pub region_id: RegionId,
    /// The stores. They must never run again.
    pub lost: Vec<StoreId>,
    /// The waiting caller. The answer says whether the rescue was begun.
    pub reply: ReplyTo,
}
