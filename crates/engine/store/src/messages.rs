//! Messages between stores.

use base::{Epoch, KeyRange, Peer, Region, RegionId, StoreId, Term};
use raft::Body;

use crate::consistency::RegionHash;

/// A raft message between two stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftMessage {
    /// The group.
    pub region_id: RegionId,
    /// The sender.
    pub from: Peer,
    /// The receiver.
    pub to: Peer,
    /// The sender's epoch.
    pub epoch: Epoch,
    /// The message of the region's raft group.
    pub message: raft::Message,
    /// The region's keys as the sender knows them, in messages that may reach a store which has no
    /// replica yet. Also says that the receiver is a member under `epoch`.
    pub range: Option<KeyRange>,
    /// The receiver is not a member any more, as of `epoch`: it must go. `message` says nothing
    /// then.
    pub tombstone: bool,
    /// With `tombstone`: the whole region is no more, it became a part of this one, which was then
    /// as it says here.
    pub merged_into: Option<Box<Region>>,
    /// The sender's word on the repair of a replica.
    pub repair: Repair,
    /// The sender's hash in a comparison of the replicas. `message` says nothing then.
    pub hash: Option<Box<RegionHash>>,
}

/// The condition of a member's data, in the member's answers and in the leader's heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Repair {
    /// Nothing is to be repaired. Releases without repairs always say so.
    #[default]
    Sound,
    /// The sender is damaged, and cannot be repaired in place.
    Damaged,
    /// The sender is damaged, and wants to give its data up.
    Asks,
    /// The sender waits for a snapshot.
    Lost,
    /// The receiver may give its data up.
    Permit,
}

impl RaftMessage {
    /// A message that the shard sends past raft, without an epoch or a range.
    pub(crate) fn notice(
        region_id: RegionId,
        from: Peer,
        to: Peer,
        term: Term,
        body: Body,
    ) -> Self {
        let message = raft::Message { from: from.id, to: to.id, term, body };
        let epoch = Epoch::default();
        Self {
            region_id,
            from,
            to,
            epoch,
            message,
            range: None,
            tombstone: false,
            merged_into: None,
            repair: Repair::Sound,
            hash: None,
        }
    }
}

/// A sign of life between two stores that have sleeping groups in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreAlive {
    /// The sending store.
    pub from: StoreId,
    /// The store that is told.
    pub to: StoreId,
    /// Differs from one start of the sender to the next.
    pub incarnation: u64,
    /// The receiver shall answer. If not, this is an answer.
    pub asks: bool,
    /// The sender's disk is below its reserve. Such a store gives signs of life to the stores of
    /// all its groups.
    pub is_disk_short: bool,
}

/// A request for, or grant of, room for a snapshot that a leader wants to send to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotCredit {
    /// The region.
    pub region_id: RegionId,
    /// The sender.
    pub from: Peer,
    /// The receiver.
    pub to: Peer,
    /// The leader's term.
    pub term: Term,
    /// The leader wants to make a snapshot, or makes or sends it still. If not, the member's store
    /// has room for it.
    pub asks: bool,
}
