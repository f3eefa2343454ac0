//! The requests of callers to a region. Each request carries the duty to answer it (`reply`), and
//! reaches the shard as a [`ShardInput`](crate::ShardInput). `inspection` asks for a replica's
//! status.

mod inspection;
mod reply;

use base::{Cut, PeerChange, PeerId, Region, RegionId, StoreId, Term, TimeStamp};

use crate::command::Writes;
use crate::import::ImportedFile;
use crate::read::RequestHeader;

pub use inspection::{
    Activity, CheckStatus, InspectReply, Inspection, MemberProgress, ReplicaStatus,
};
pub use reply::{ReplyTo, WriteResult};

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

/// A request to split a region.
#[derive(Debug)]
pub struct SplitRequest {
    /// The region, and what the caller believes of it.
    pub header: RequestHeader,
    /// The split keys, with ids from the placement driver.
    pub cuts: Vec<Cut>,
    /// Answered once the split is applied or refused.
    pub reply: ReplyTo,
}

/// A request to change the members of a region.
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

/// A request whose only argument is the region.
#[derive(Debug)]
pub struct RegionRequest {
    /// The region, and what the caller believes of it.
    pub header: RequestHeader,
    /// Answered once it is done or refused.
    pub reply: ReplyTo,
}

/// A request to transfer the leadership of a region.
#[derive(Debug)]
pub struct TransferRequest {
    /// The region, and what the caller believes of it.
    pub header: RequestHeader,
    /// The next leader.
    pub to: PeerId,
    /// Answered once the transfer is begun or refused. Whether it worked is seen from the leader.
    pub reply: ReplyTo,
}

/// A request to merge a region into its neighbour.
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

/// An unsafe recovery: a request to go on without stores that are lost for ever.
#[derive(Debug)]
pub struct RescueRequest {
    /// The region.
    pub region_id: RegionId,
    /// The stores. They must never run again.
    pub lost: Vec<StoreId>,
    /// The waiting caller. The answer says whether the recovery has begun.
    pub reply: ReplyTo,
}
