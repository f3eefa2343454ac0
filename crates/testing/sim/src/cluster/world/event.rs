//! The events of a run, and the messages between nodes and clients.

use std::any::Any;

use base::{KeyRange, RegionId, StoreId, TimeStamp};
use bytes::Bytes;
use client::{PlacementReply, PlacementRequest, StoreReply, StoreRequest};
use node::network::{Failure, PlacementAnswer, PlacementCall};
use proto::deadlock::{DeadlockRequest, DeadlockResponse};
use proto::{kvrpcpb, pdpb};
use store::snapshot::SnapshotReader;
use store::{Lane, RaftMessage, SnapshotCredit, StoreAlive};
use tokio::sync::mpsc;

use super::backups::Errand;
use super::calls::Work;
use super::read_checks::FirstLook;
use super::txn::{LeafId, TaskId};

/// A place where a node runs: an address. The stores that live there come and go.
pub(crate) type Slot = usize;

/// A call, by number.
pub(crate) type CallId = u64;

/// The parts of a node that take turns, each on a thread of its own in production.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Actor {
    Shard,
    Log,
    Applier,
    Disk,
    Build,
    Check,
    Range,
}

impl Actor {
    pub(crate) const ALL: [Self; 7] =
        [Self::Shard, Self::Log, Self::Applier, Self::Disk, Self::Build, Self::Check, Self::Range];

    pub(crate) fn of(lane: Lane) -> Self {
        match lane {
            Lane::Disk => Self::Disk,
            Lane::Build => Self::Build,
            Lane::Check => Self::Check,
            Lane::Range => Self::Range,
        }
    }
}

/// The timers of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// Go on with the start.
    Boot,
    /// Check the free space on the disk.
    DiskMonitor,
    /// Check for garbage to collect.
    Garbage,
    /// Run a step of garbage collection.
    Sweep,
}

/// The origin of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    Node(Slot, u64),
    Client(usize),
    /// A task of a transactional client.
    Task(usize),
    /// A task of a node.
    NodeTask(Slot),
}

/// An event scheduled for a point in time.
pub(crate) enum Event {
    Wake(Slot, u64, Actor),
    Raft(Slot, Box<RaftMessage>, Option<Box<SnapshotReader>>),
    Alive(Slot, StoreAlive),
    Credit(Slot, SnapshotCredit),
    SnapshotSent {
        slot: Slot,
        life: u64,
        message: Box<RaftMessage>,
        arrived: bool,
    },
    Unreachable(Slot, u64, StoreId),
    Call(Slot, CallId, Caller, Box<Request>),
    Reply(CallId, Box<Reply>),
    Timeout(CallId),
    Timer(Slot, u64, Timer),
    /// A store begins with what clients asked within a moment.
    Serve(Slot, u64),
    /// A thread of a node does what may wait for the disk.
    Work(Slot, u64, Work),
    /// A reader that stood still looks again whether it may read.
    LookAgain(Slot, u64, Box<FirstLook>),
    Client(usize),
    Start(Slot, u64),
    Fault,
    /// The effect of a fault ends.
    Mend(super::faults::Mend),
    Admin,
    /// An admin request for a region led on this node.
    AdminOn(Slot),
    /// An admin request for this region.
    AdminOf(RegionId),
    /// Merge the region into a neighbour, with the number of tries left.
    MergeAgain(RegionId, u8),
    /// Split the region.
    CutRegion(RegionId),
    /// Parts of the region, which had this range, are to lose their learners on the store.
    Withdraw(RegionId, KeyRange, StoreId),
    /// Cut the node off for a while.
    CutOff(Slot),
    /// The region's current leader hands over to this peer.
    HandOver(base::RegionId, base::PeerId),
    /// A task of a transactional client goes on.
    Task(TaskId),
    /// A task's sleep is over.
    Slept(LeafId),
    /// A transactional client ends.
    KillClient,
}

/// A stream of reports, and of the orders that answer them.
#[derive(Debug)]
pub(crate) struct Reports {
    pub(crate) heartbeats: mpsc::Receiver<pdpb::RegionHeartbeatRequest>,
    pub(crate) orders: mpsc::Sender<pdpb::RegionHeartbeatResponse>,
}

/// A request to a node.
#[derive(Debug)]
pub(crate) enum Request {
    /// Of nodes, for the placement driver.
    Placement(Box<PlacementCall>),
    /// Of a node, which reports its regions to the placement driver from now on.
    Reports(Reports),
    /// Moves the safe point: no client reads below this timestamp any more.
    MoveSafePoint(TimeStamp),
    /// Of raw clients, for a store.
    Raw(Box<StoreRequest>),
    /// Of transactional clients, for a store.
    Store(Box<StoreRequest>),
    /// Of clients, for the placement driver.
    Driver(Box<PlacementRequest>),
    /// Claims of leadership, for the receiving store to confirm.
    Claims(Box<kvrpcpb::CheckLeaderRequest>),
    /// Waits for locks, for the detector.
    Detect(Box<DeadlockRequest>),
    /// Work on the node's services.
    Errand(Errand),
}

/// The answer.
#[derive(Debug)]
pub(crate) enum Reply {
    /// The placement driver, or the requested service, does not run here.
    NotLeader,
    Placement(Box<Result<PlacementAnswer, Failure>>),
    /// The store here takes reports.
    Connected(StoreId),
    Done,
    Store(Box<StoreReply>),
    Driver(Box<PlacementReply>),
    /// Which claims are true.
    Agreed(Box<kvrpcpb::CheckLeaderResponse>),
    /// The cycles that the waits close. `None`: the detector is elsewhere.
    Detected(Option<Vec<DeadlockResponse>>),
    /// The outcome of an errand.
    Ran(Box<dyn Any + Send>),
}

/// The result that a raw client receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KvAnswer {
    Value(Option<Bytes>),
    /// The pairs found, and the end of the scanned range (exclusive; empty means unbounded).
    Pairs(Vec<(Bytes, Bytes)>, Bytes),
    Done,
    /// The keys up to there are gone.
    Deleted(Bytes),
    Swapped {
        previous: Option<Bytes>,
        succeeded: bool,
    },
}

/// The purpose of a call, kept until the reply comes.
#[derive(Clone, Debug)]
pub(crate) enum Purpose {
    Boot,
    /// A call of a client, with the client's step number.
    Client(u64),
    /// Of a task.
    Leaf(LeafId),
    /// Of a task that asks the placement driver.
    Placement(LeafId),
}
