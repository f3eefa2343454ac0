//! The status of a replica, for people: its own state and what it knows of its group.
//!
//! A [`ReplicaStatus`] is a value of one moment: the end of the shard's turn in which the question
//! came. No decision of the store depends on it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base::{Index, KeyRange, Peer, PeerId, Region, RegionId, Term};
use raft::FlowStatus;

use crate::consistency::{RegionHash, Unreadable};

/// Somebody wants to look at the replica of a region here.
#[derive(Debug)]
pub struct Inspection {
    /// The region.
    pub region_id: RegionId,
    /// Receives the status, or `None` if the region has no replica here.
    pub reply: InspectReply,
}

/// Where the answer to an [`Inspection`] goes. Dropped unanswered when the store stops.
pub struct InspectReply(Box<dyn FnOnce(Option<ReplicaStatus>) + Send>);

impl InspectReply {
    /// `deliver` is called once, from the thread that answers: it must be quick and must not block.
    pub fn new(deliver: impl FnOnce(Option<ReplicaStatus>) + Send + 'static) -> Self {
        Self(Box::new(deliver))
    }

    /// Answers.
    pub fn answer(self, status: Option<ReplicaStatus>) {
        (self.0)(status);
    }
}

impl fmt::Debug for InspectReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InspectReply")
    }
}

/// The status of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The descriptor; without peers if the replica waits for its first snapshot.
    pub region: Arc<Region>,
    /// The replica.
    pub peer: Peer,
    /// The present work of the replica.
    pub activity: Activity,
    /// The leader, if known.
    pub leader: Option<Peer>,
    /// Raft term.
    pub term: Term,
    /// The last entry of the log.
    pub last: Index,
    /// The last entry that is known to be committed.
    pub committed: Index,
    /// The last entry that was applied here.
    pub applied: Index,
    /// Index and term of the last entry that left the log.
    pub truncated: (Index, Term),
    /// Bytes of the entries in the log.
    pub log_bytes: u64,
    /// How long local reads are allowed still; zero if they are not.
    pub lease_left: Duration,
    /// Whether the group sleeps.
    pub quiet: bool,
    /// The last comparison with the other replicas, if there was one since the start.
    pub check: Option<CheckStatus>,
    /// In the place of `check`, if the last comparison has met a damaged file.
    pub unreadable: Option<Unreadable>,
    /// The progress of the members; empty unless this replica leads.
    pub members: Vec<MemberProgress>,
}

/// The current activity of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// The replica takes part in its group.
    Serving,
    /// It knows its name and waits for a snapshot.
    Uninitialised,
    /// A snapshot replaces the data of the replica.
    Installing,
    /// Its data are not what its log belongs to: it waits for a snapshot.
    Lost,
    /// It is about to become part of its neighbour.
    Merging,
    /// It goes.
    Leaving,
}

/// A member's progress, as seen by the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberProgress {
    /// The member.
    pub peer: PeerId,
    /// Its log equals the leader's up to here.
    pub matched: Index,
    /// How entries flow to it.
    pub flow: FlowStatus,
    /// Whether it was heard of late.
    pub alive: bool,
}

/// How a comparison of replicas stands here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckStatus {
    /// The hash of this replica.
    pub hash: RegionHash,
    /// Whether the leader's hash was found equal.
    pub agreed: bool,
    /// Whether the leader's hash differs.
    pub differs: bool,
    /// Whether UnsafeDestroyRange may cause a difference, which is then not repaired.
    pub is_in_doubt: bool,
    /// The destroyed ranges that the hash leaves out, engine form.
    pub left_out: Vec<KeyRange>,
}
