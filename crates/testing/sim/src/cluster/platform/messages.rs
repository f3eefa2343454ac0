//! The calls between nodes and clients, and their replies.

use std::any::Any;

use base::{ClusterId, Peer, Region, RegionId, StoreId, TimeStamp};
use client::{PlacementReply, PlacementRequest, StoreReply, StoreRequest};
use node::network::{Failure, PlacementAnswer, PlacementCall};
use proto::deadlock::{DeadlockRequest, DeadlockResponse};
use proto::{kvrpcpb, pdpb};
use tokio::sync::mpsc;

use super::Slot;
use super::errand::Errand;
use super::executor::LeafId;

/// The only cluster there is.
pub(crate) const CLUSTER: ClusterId = ClusterId(7);

/// A call, by number.
pub(crate) type CallId = u64;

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

/// The header of what is asked of the placement driver.
pub(crate) fn header() -> Option<pdpb::RequestHeader> {
    Some(pdpb::RequestHeader { cluster_id: CLUSTER.0, ..Default::default() })
}

/// A region and its leader, as the placement driver answers.
pub(crate) fn known_region(answer: &pdpb::GetRegionResponse) -> Option<(Region, Option<Peer>)> {
    let region = proto::region_from_proto(answer.region.as_ref()?);
    Some((region, answer.leader.as_ref().map(proto::peer_from_proto)))
}

pub(crate) fn is_read(request: &StoreRequest) -> bool {
    use StoreRequest::{Coprocessor, KvBatchGet, KvGet, KvScan};
    matches!(request, KvGet(_) | KvBatchGet(_) | KvScan(_) | Coprocessor(_))
}

/// The region that the request is about.
pub(crate) fn region_of(request: &mut StoreRequest) -> Option<RegionId> {
    Some(RegionId(request.context_mut().region_id))
}
