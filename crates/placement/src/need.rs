//! The single steps that regions may need, and the orders that ask for them.

use base::{Peer, PeerChange, PeerId, PeerRole, StoreId};

use crate::order::Step;

/// The next step for a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    LeaveJoint,
    AddLearner(StoreId),
    Promote(Peer),
    /// Promotes two learners in a joint change. One after the other, a single voter would pass
    /// through two voters, and the region would stop with either store.
    PromoteBoth(Peer, Peer),
    /// Takes a peer its vote.
    Demote(Peer),
    Remove(PeerId),
    TransferLeader(Peer),
}

impl Need {
    /// The step; `new` is the id of a peer that begins to exist.
    pub(crate) fn step(self, new: PeerId) -> Step {
        match self {
            Self::LeaveJoint => Step::ChangePeers(Vec::new()),
            Self::AddLearner(store_id) => {
                assert!(new != PeerId::NONE, "a new peer needs an id");
                let peer = Peer { id: new, store_id, role: PeerRole::Learner };
                Step::ChangePeers(vec![PeerChange::AddLearner(peer)])
            }
            Self::Promote(peer) => Step::ChangePeers(vec![PeerChange::AddVoter(peer)]),
            Self::PromoteBoth(first, second) => {
                assert_ne!(first.id, second.id, "two learners");
                let voter = |peer| PeerChange::AddVoter(Peer { role: PeerRole::Voter, ..peer });
                Step::ChangePeers(vec![voter(first), voter(second)])
            }
            Self::Demote(peer) => {
                let learner = Peer { role: PeerRole::Learner, ..peer };
                Step::ChangePeers(vec![PeerChange::AddLearner(learner)])
            }
            Self::Remove(peer) => Step::ChangePeers(vec![PeerChange::Remove(peer)]),
            Self::TransferLeader(peer) => Step::TransferLeader(peer),
        }
    }

    /// One of two voters is demoted before it is removed: its leader would refuse anything else.
    pub(crate) fn demoted_first(self, peers: &[Peer]) -> Self {
        let is_voter = |peer: &&Peer| peer.role == PeerRole::Voter;
        let goes = |peer: &&Peer| self == Self::Remove(peer.id);
        match peers.iter().filter(is_voter).find(goes) {
            Some(peer) if peers.iter().filter(is_voter).count() == 2 => Self::Demote(*peer),
            _ => self,
        }
    }
}
