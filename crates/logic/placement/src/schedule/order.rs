//! Orders: what the placement driver wants the leader of a region to do, and how that travels.
//!
//! An order is one step: its effect shows in the region's next heartbeat. It names the region as it
//! was when the order was made, and a leader that finds its region changed since then ignores it.
//! So an order that comes late or twice does no harm.

use std::fmt;

use base::{Epoch, Peer, PeerChange, PeerId, PeerRole, Region, RegionId, StoreId};
use bytes::Bytes;
use proto::{
    epoch_from_proto, epoch_to_proto, eraftpb, metapb, pdpb, peer_from_proto, peer_to_proto,
    region_from_proto, region_to_proto,
};

use super::operator::{Next, Operator};
use crate::{RegionInfo, RegionMap};

/// A single step for a region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// The region.
    pub region_id: RegionId,
    /// Its epoch when the order was made; with another one the order is void.
    pub epoch: Epoch,
    /// The recipient: the region's leader when the order was made.
    pub leader: Peer,
    /// The step to carry out.
    pub step: Step,
}

/// The action that an order requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Change members: one change at once, several by a joint change. None: leave the joint state.
    ChangePeers(Vec<PeerChange>),
    /// Let this voter lead.
    TransferLeader(Peer),
    /// Split the region at these keys, in the form in which regions are split; at a key of the
    /// store's choice if there are none.
    Split(Vec<Bytes>),
    /// Become a part of this neighbour.
    Merge(Region),
}

/// An order that waits for the commit of its round, and the operator that the order begins, if any,
/// with its scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    pub(super) order: Order,
    pub(super) begins: Option<(Operator, &'static str)>,
}

impl Planned {
    /// A single step, after which the region is examined anew.
    pub(super) fn step(region: &RegionInfo, step: Step) -> Option<Self> {
        Some(Self { order: Order::new(region, step)?, begins: None })
    }

    /// The first step of a scheduler's operator; `None` if no step can be taken now.
    pub(super) fn operator(
        regions: &RegionMap,
        region: &RegionInfo,
        operator: Operator,
        by: &'static str,
    ) -> Option<Self> {
        let Next::Step(step) = operator.next(region, region.epoch(), regions) else { return None };
        Some(Self { order: Order::new(region, step)?, begins: Some((operator, by)) })
    }
}

impl Step {
    pub(super) const LEAVE_JOINT: Self = Self::ChangePeers(Vec::new());

    /// The new peer gets its id when the round is planned: see [`new_peer`](Self::new_peer).
    pub(super) fn add_learner(store_id: StoreId) -> Self {
        Self::demote(Peer { id: PeerId::NONE, store_id, role: PeerRole::Learner })
    }

    /// Two learners are promoted in a joint change. One after the other, a single voter would pass
    /// through two voters, and the region would stop with either store.
    pub(super) fn promote(learners: impl IntoIterator<Item = Peer>) -> Self {
        let voter = |peer| PeerChange::AddVoter(Peer { role: PeerRole::Voter, ..peer });
        Self::ChangePeers(learners.into_iter().map(voter).collect())
    }

    pub(super) fn demote(peer: Peer) -> Self {
        Self::ChangePeers(vec![PeerChange::AddLearner(Peer { role: PeerRole::Learner, ..peer })])
    }

    /// One of two voters is demoted first: its leader would refuse anything else.
    pub(super) fn remove(region: &RegionInfo, id: PeerId) -> Self {
        assert!(region.leader.is_none_or(|leader| leader.id != id.0), "a leader is never removed");
        let mut voters = region.peers();
        voters.retain(|peer| peer.role == PeerRole::Voter);
        match voters.iter().find(|peer| peer.id == id) {
            Some(peer) if voters.len() == 2 => Self::demote(*peer),
            _ => Self::ChangePeers(vec![PeerChange::Remove(id)]),
        }
    }

    /// The id of a peer that this step creates, while the peer has none.
    pub(super) fn new_peer(&mut self) -> Option<&mut PeerId> {
        let Self::ChangePeers(changes) = self else { return None };
        let PeerChange::AddLearner(peer) = changes.first_mut()? else { return None };
        (peer.id == PeerId::NONE).then_some(&mut peer.id)
    }

    /// The number of learners that get a vote.
    pub(super) fn promoted(&self) -> usize {
        let Self::ChangePeers(changes) = self else { return 0 };
        changes.iter().filter(|change| matches!(change, PeerChange::AddVoter(_))).count()
    }

    /// Whether the step takes a replica or a vote away.
    pub(super) fn takes_away(&self) -> bool {
        let Self::ChangePeers(changes) = self else { return false };
        changes.iter().any(|change| match change {
            PeerChange::Remove(_) => true,
            PeerChange::AddLearner(peer) => peer.id != PeerId::NONE,
            PeerChange::AddVoter(_) => false,
        })
    }
}

/// For people.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let change = |change: &PeerChange| match change {
            PeerChange::AddLearner(peer) => format!("a learner on store {}", peer.store_id),
            PeerChange::AddVoter(peer) => format!("a voter on store {}", peer.store_id),
            PeerChange::Remove(id) => format!("the removal of peer {id}"),
        };
        match self {
            Self::ChangePeers(changes) if changes.is_empty() => {
                f.write_str("the end of the joint state")
            }
            Self::ChangePeers(changes) => {
                f.write_str(&changes.iter().map(change).collect::<Vec<_>>().join(" and "))
            }
            Self::TransferLeader(peer) => write!(f, "the leader on store {}", peer.store_id),
            Self::Split(_) => f.write_str("a split"),
            Self::Merge(target) => write!(f, "a merge into region {}", target.id),
        }
    }
}

impl Order {
    /// An order for `region` as it is known. `None` if nobody is known to lead it.
    pub(crate) fn new(region: &RegionInfo, step: Step) -> Option<Self> {
        let leader = peer_from_proto(region.leader.as_ref()?);
        assert!(leader.id != PeerId::NONE, "a leader without an id");
        Some(Self { region_id: region.id(), epoch: region.epoch(), leader, step })
    }

    /// Whether the region is still as it was when the order was made.
    pub(super) fn fits(&self, region: &RegionInfo) -> bool {
        assert_eq!(self.region_id, region.id(), "an order for another region");
        let leader = region.leader.as_ref().map(|leader| PeerId(leader.id));
        region.epoch() == self.epoch && leader == Some(self.leader.id)
    }

    /// For people.
    pub fn name(&self) -> &'static str {
        let changes = match &self.step {
            Step::ChangePeers(changes) => changes,
            Step::TransferLeader(_) => return "transfer-leader",
            Step::Split(_) => return "split-region",
            Step::Merge(_) => return "merge-region",
        };
        match changes.first() {
            None => "leave-joint-state",
            Some(PeerChange::AddLearner(_)) => "add-learner",
            Some(PeerChange::AddVoter(_)) => "promote-learner",
            Some(PeerChange::Remove(_)) => "remove-peer",
        }
    }

    /// As it travels: the answer to a region heartbeat.
    pub fn to_wire(&self, header: pdpb::ResponseHeader) -> pdpb::RegionHeartbeatResponse {
        let mut response = pdpb::RegionHeartbeatResponse {
            header: Some(header),
            region_id: self.region_id.0,
            region_epoch: Some(epoch_to_proto(self.epoch)),
            target_peer: Some(peer_to_proto(&self.leader)),
            ..Default::default()
        };
        match &self.step {
            Step::ChangePeers(changes) => {
                let changes = changes.iter().map(change_to_wire).collect();
                response.change_peer_v2 = Some(pdpb::ChangePeerV2 { changes });
            }
            Step::TransferLeader(to) => {
                let peer = Some(peer_to_proto(to));
                let peers = Vec::new();
                response.transfer_leader = Some(pdpb::TransferLeader { peer, peers });
            }
            Step::Split(keys) => {
                let policy = match keys.is_empty() {
                    true => pdpb::CheckPolicy::Approximate,
                    false => pdpb::CheckPolicy::Usekey,
                };
                let policy = policy.into();
                let keys = keys.clone();
                response.split_region = Some(pdpb::SplitRegion { policy, keys });
            }
            Step::Merge(target) => {
                response.merge = Some(pdpb::Merge { target: Some(region_to_proto(target)) });
            }
        }
        response
    }

    /// The order that an answer holds. `None` if it holds none, or one of a kind that is not known
    /// here.
    pub fn from_wire(response: &pdpb::RegionHeartbeatResponse) -> Option<Self> {
        let epoch = response.region_epoch.as_ref()?;
        let step = if let Some(transfer) = &response.transfer_leader {
            let to = transfer.peer.as_ref().or(transfer.peers.first())?;
            Step::TransferLeader(peer_from_proto(to))
        } else if let Some(split) = &response.split_region {
            Step::Split(split.keys.clone())
        } else if let Some(merge) = &response.merge {
            Step::Merge(region_from_proto(merge.target.as_ref()?))
        } else if let Some(change) = &response.change_peer {
            Step::ChangePeers(vec![change_from_wire(change)?])
        } else {
            let changes = &response.change_peer_v2.as_ref()?.changes;
            Step::ChangePeers(changes.iter().map(change_from_wire).collect::<Option<_>>()?)
        };
        Some(Self {
            region_id: RegionId(response.region_id),
            epoch: epoch_from_proto(epoch),
            leader: peer_from_proto(response.target_peer.as_ref()?),
            step,
        })
    }
}

fn change_to_wire(change: &PeerChange) -> pdpb::ChangePeer {
    let (peer, kind) = match change {
        PeerChange::AddVoter(peer) => (peer_to_proto(peer), eraftpb::ConfChangeType::AddNode),
        PeerChange::AddLearner(peer) => {
            (peer_to_proto(peer), eraftpb::ConfChangeType::AddLearnerNode)
        }
        PeerChange::Remove(id) => {
            let peer = metapb::Peer { id: id.0, ..Default::default() };
            (peer, eraftpb::ConfChangeType::RemoveNode)
        }
    };
    pdpb::ChangePeer { peer: Some(peer), change_type: kind.into() }
}

fn change_from_wire(change: &pdpb::ChangePeer) -> Option<PeerChange> {
    let peer = peer_from_proto(change.peer.as_ref()?);
    Some(match eraftpb::ConfChangeType::try_from(change.change_type).ok()? {
        eraftpb::ConfChangeType::AddNode => PeerChange::AddVoter(peer),
        eraftpb::ConfChangeType::AddLearnerNode => PeerChange::AddLearner(peer),
        eraftpb::ConfChangeType::RemoveNode => PeerChange::Remove(peer.id),
    })
}
