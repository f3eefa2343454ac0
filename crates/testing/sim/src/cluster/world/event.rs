//! The events of a run.

use base::{KeyRange, RegionId, StoreId};
use store::snapshot::SnapshotReader;
use store::{RaftMessage, RegionView, ShardInput, SnapshotCredit, StoreAlive};

use super::World;
use crate::cluster::checks::reads::FirstLook;
use crate::cluster::nodes::Actor;
use crate::cluster::platform::Slot;
use crate::cluster::platform::executor::{LeafId, TaskId, Work};
use crate::cluster::platform::messages::{CallId, Caller, Reply, Request};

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
    Client(ClientEvent),
    Start(Slot, u64),
    Fault(FaultEvent),
    /// A task of a transactional client goes on.
    Task(TaskId),
    /// A task's sleep is over.
    Slept(LeafId),
}

/// A step of the faults, or of admin traffic. The world only keeps it until its time.
pub(crate) enum FaultEvent {
    /// The next fault.
    Next,
    /// The effect of a fault ends.
    Mend(Mend),
    /// The next admin request.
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
    HandOver(RegionId, base::PeerId),
}

/// A step of a workload. The world only keeps it until its time.
pub(crate) enum ClientEvent {
    /// A raw client does the next thing.
    Step(usize),
    /// A raw client gets the reply to the call of its step, or none.
    Reply { client: usize, step: u64, from: Slot, reply: Option<Box<Reply>> },
    /// A transactional client ends.
    Kill,
}

/// An event that is not the world's own.
pub(crate) enum External {
    Fault(FaultEvent),
    Client(ClientEvent),
}

/// A point within an event at which a fault does the most harm.
pub(crate) enum Moment<'a> {
    /// The node has granted a vote.
    Voted,
    /// A snapshot begins to be installed, or a region is split.
    HalfDone,
    /// A damaged file was dropped.
    FileDropped,
    /// A message is about to reach its shard.
    Arrives(&'a RaftMessage),
    /// The result of a job is about to reach its shard.
    JobDone(&'a ShardInput),
    /// The node asks another store for space for a snapshot of the region.
    AsksForSpace(RegionId),
    /// A reader stalls for long.
    ReaderStalls(&'a RegionView),
    /// A client has read from the region, and may rely on the result.
    Read(RegionId),
    /// A commit without a second phase is about to be proposed.
    CommitComputed,
    /// The node looks at its disk, once a second.
    DiskChecked,
}

/// Told of each [`Moment`] and its node. By this the faults act on a world that does not know them.
pub(crate) type OnMoment = fn(&mut World, Slot, Moment<'_>);

/// The end of a fault.
#[derive(Clone, Debug)]
pub(crate) enum Mend {
    Loss,
    Duplicates,
    Stragglers,
    Cut(Vec<(Slot, Slot)>),
    SlowLink(Slot, Slot),
    Filter,
    Damage,
    Disk(Slot),
    Wipe(Slot),
    Wall(Slot),
}
