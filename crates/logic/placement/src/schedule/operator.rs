//! Operators: the changes that a user or a scheduler wants for a region, and the next step of each.
//!
//! A running operator outranks the replica checker. Like the checker, an operator remembers nothing
//! on the way: each step follows from the region as it is now, so the next step fits whatever
//! became of the last. Afterwards the checker sees the region again, and may undo the change: a
//! fourth voter goes, a third voter that was removed comes back.
//!
//! The timeouts of operators are in `controller`.

use access::ShownKey;
use base::{Epoch, Peer, PeerId, PeerRole, RegionId, StoreId};
use bytes::Bytes;

use super::order::Step;
use crate::{RegionInfo, RegionMap};

/// A new leader reports the replicas that it has not heard yet as down, for 0 seconds.
const DOWN_S: u64 = 10;

/// A change of a region, as the state in which the change ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operator {
    /// A voter on this store.
    AddPeer(StoreId),
    /// A replica on this store.
    AddLearner(StoreId),
    /// No replica on this store.
    RemovePeer(StoreId),
    /// The leader on this store.
    TransferLeader(StoreId),
    /// A voter on the second store, and none on the first.
    TransferPeer(StoreId, StoreId),
    /// The same for a replica without a vote.
    TransferLearner(StoreId, StoreId),
    /// Voters on these stores and no others.
    TransferRegion(Vec<StoreId>),
    /// The same, led on the last-named store.
    Scatter(Vec<StoreId>, StoreId),
    /// A split of the region at these keys.
    Split(Vec<Bytes>),
    /// To be a part of this neighbour.
    Merge(RegionId),
    /// The same, wherever the neighbour's replicas lie: its own move there first.
    Join(RegionId),
}

/// The next action towards an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// A step to order.
    Step(Step),
    /// No action until the region changes; holds the reason.
    Wait(String),
    /// The operator is reached.
    Done,
    /// The operator cannot be reached; holds the reason.
    Failed(String),
}

impl Operator {
    /// As PD spells it.
    pub fn name(&self) -> &'static str {
        match self {
            Self::AddPeer(_) => "add-peer",
            Self::AddLearner(_) => "add-learner",
            Self::RemovePeer(_) => "remove-peer",
            Self::TransferLeader(_) => "transfer-leader",
            Self::TransferPeer(..) | Self::TransferLearner(..) => "transfer-peer",
            Self::TransferRegion(_) => "transfer-region",
            Self::Scatter(..) => "scatter-region",
            Self::Split(_) => "split-region",
            Self::Merge(_) | Self::Join(_) => "merge-region",
        }
    }

    /// The stores that the operator needs.
    pub(super) fn stores(&self) -> Vec<StoreId> {
        match self {
            Self::AddPeer(store) | Self::AddLearner(store) | Self::TransferLeader(store) => {
                vec![*store]
            }
            Self::TransferPeer(_, to) | Self::TransferLearner(_, to) => vec![*to],
            Self::TransferRegion(stores) | Self::Scatter(stores, _) => stores.clone(),
            Self::RemovePeer(_) | Self::Split(_) | Self::Merge(_) | Self::Join(_) => Vec::new(),
        }
    }

    /// The other region that the operator changes: the target of a merge.
    pub(super) fn target(&self) -> Option<RegionId> {
        match self {
            Self::Merge(target) | Self::Join(target) => Some(*target),
            _ => None,
        }
    }

    /// The next action for `region`, which had the epoch `began` when the operator was set.
    pub(super) fn next(&self, region: &RegionInfo, began: Epoch, map: &RegionMap) -> Next {
        let members = Members::of(region);
        let Some(leader) = members.leader else {
            return Next::Wait("the region has no known leader".to_owned());
        };
        if members.in_joint_state {
            return Next::Step(Step::LEAVE_JOINT);
        }
        match self {
            Self::AddPeer(store) => members.add_voter(*store).unwrap_or(Next::Done),
            Self::AddLearner(store) => match members.on(*store) {
                Some(_) => Next::Done,
                None => Next::Step(Step::add_learner(*store)),
            },
            Self::RemovePeer(store) => members.remove(*store, leader).unwrap_or(Next::Done),
            Self::TransferLeader(store) => members.lead(*store, leader).unwrap_or(Next::Done),
            Self::TransferPeer(from, to) => {
                let next = members.await_silent(*from, *to).or_else(|| members.add_voter(*to));
                let next = next.or_else(|| members.succeed(*from, *to, leader));
                next.or_else(|| members.remove(*from, leader)).unwrap_or(Next::Done)
            }
            Self::TransferLearner(from, to) => {
                let next = members.await_silent(*from, *to).or_else(|| members.add_learner(*to));
                next.or_else(|| members.remove(*from, leader)).unwrap_or(Next::Done)
            }
            Self::TransferRegion(stores) => {
                members.exactly(&voters(stores), leader).unwrap_or(Next::Done)
            }
            Self::Scatter(stores, heir) => {
                let next = members.exactly(&voters(stores), leader);
                next.or_else(|| members.lead(*heir, leader)).unwrap_or(Next::Done)
            }
            Self::Split(keys) => split(region, began, keys),
            Self::Merge(target) => match partner(region, *target, map) {
                Ok(target) => merge(region, target),
                Err(why) => Next::Failed(why),
            },
            Self::Join(target) => match partner(region, *target, map) {
                Ok(target) => {
                    let place = |peer: Peer| (peer.store_id, peer.role != PeerRole::Learner);
                    let places: Vec<_> = target.peers().into_iter().map(place).collect();
                    members.exactly(&places, leader).unwrap_or_else(|| merge(region, target))
                }
                Err(why) => Next::Failed(why),
            },
        }
    }
}

/// Stores, and whether the replica there has a vote.
type Places = [(StoreId, bool)];

fn voters(stores: &[StoreId]) -> Vec<(StoreId, bool)> {
    stores.iter().map(|store| (*store, true)).collect()
}

/// A region that is split has another version.
fn split(region: &RegionInfo, began: Epoch, keys: &[Bytes]) -> Next {
    if region.epoch().version != began.version {
        return Next::Done;
    }
    let range = region.range();
    match keys.iter().find(|key| !range.contains(key) || **key == range.start) {
        Some(key) => {
            Next::Failed(format!("key {} is not inside of the region", ShownKey::of_border(key)))
        }
        None => Next::Step(Step::Split(keys.to_vec())),
    }
}

/// The target of a merge, unless a replica of either region is down: a merge waits for all
/// replicas, and its operator keeps the checkers from replacing any.
fn partner<'a>(
    region: &RegionInfo,
    target: RegionId,
    map: &'a RegionMap,
) -> Result<&'a RegionInfo, String> {
    let target = map.get(target).ok_or_else(|| format!("region {target} is not known"))?;
    let is_hurt = |it: &&RegionInfo| it.down_peers.iter().any(|down| down.down_seconds >= DOWN_S);
    match [region, target].into_iter().find(is_hurt) {
        Some(hurt) => Err(format!("a replica of region {} is down", hurt.id())),
        None => Ok(target),
    }
}

fn merge(region: &RegionInfo, target: &RegionInfo) -> Next {
    let [source, target] = [&region.meta, &target.meta].map(proto::region_from_proto);
    if source.range.join(&target.range).is_none() {
        let text = format!("region {} is no neighbour of region {}", target.id, source.id);
        return Next::Failed(text);
    }
    if !source.has_members_like(&target) {
        let text = format!("the replicas of region {} lie on other stores", target.id);
        return Next::Failed(text);
    }
    Next::Step(Step::Merge(target))
}

/// The members of a region.
struct Members<'a> {
    region: &'a RegionInfo,
    leader: Option<PeerId>,
    peers: Vec<Peer>,
    pending: Vec<PeerId>,
    down: Vec<PeerId>,
    in_joint_state: bool,
}

impl<'a> Members<'a> {
    fn of(region: &'a RegionInfo) -> Self {
        let peers = region.peers();
        Self {
            region,
            leader: region.leader.as_ref().map(|leader| PeerId(leader.id)),
            pending: region.pending(),
            down: region.down(),
            in_joint_state: peers.iter().any(|peer| peer.role.is_joint()),
            peers,
        }
    }

    fn on(&self, store: StoreId) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.store_id == store)
    }

    fn voters(&self) -> impl Iterator<Item = &Peer> {
        self.peers.iter().filter(|peer| peer.role == PeerRole::Voter)
    }

    fn is_pending(&self, peer: &Peer) -> bool {
        self.pending.contains(&peer.id)
    }

    /// Whether the peer can lead at once.
    fn is_well(&self, peer: &Peer) -> bool {
        !self.is_pending(peer) && !self.down.contains(&peer.id)
    }

    /// Holds a move while its new replica is silent: a working replica is not traded for it.
    fn await_silent(&self, from: StoreId, to: StoreId) -> Option<Next> {
        self.on(from)?;
        let peer = self.on(to).filter(|peer| self.down.contains(&peer.id))?;
        Some(Next::Wait(format!("peer {} on store {to} is silent", peer.id)))
    }

    /// `None`: there is a voter.
    fn add_voter(&self, store: StoreId) -> Option<Next> {
        match self.on(store) {
            None => Some(Next::Step(Step::add_learner(store))),
            Some(peer) if peer.role == PeerRole::Voter => None,
            Some(peer) if self.is_pending(peer) => {
                Some(Next::Wait(format!("peer {} on store {store} is catching up", peer.id)))
            }
            Some(peer) => Some(Next::Step(Step::promote([*peer]))),
        }
    }

    /// `None`: there is a learner that has caught up, or a voter.
    fn add_learner(&self, store: StoreId) -> Option<Next> {
        match self.on(store) {
            None => Some(Next::Step(Step::add_learner(store))),
            Some(peer) if self.is_pending(peer) => {
                Some(Next::Wait(format!("peer {} on store {store} is catching up", peer.id)))
            }
            Some(_) => None,
        }
    }

    /// The replica that comes in the place of the leader's leads next, if it can at once.
    fn succeed(&self, from: StoreId, to: StoreId, leader: PeerId) -> Option<Next> {
        let leads = self.on(from).is_some_and(|peer| peer.id == leader);
        let heir = self.on(to).filter(|peer| leads && self.is_well(peer))?;
        Some(Next::Step(Step::TransferLeader(*heir)))
    }

    /// The next step to move the leader to `store`; `None` if the leader is already there.
    fn lead(&self, store: StoreId, leader: PeerId) -> Option<Next> {
        match self.on(store) {
            Some(peer) if peer.id == leader => None,
            Some(peer) if peer.role != PeerRole::Voter => {
                Some(Next::Failed(format!("peer {} on store {store} has no vote", peer.id)))
            }
            Some(peer) if self.is_pending(peer) => {
                Some(Next::Wait(format!("peer {} on store {store} is catching up", peer.id)))
            }
            Some(peer) => Some(Next::Step(Step::TransferLeader(*peer))),
            None => Some(Next::Failed(format!("the region has no peer on store {store}"))),
        }
    }

    /// `None`: there is no replica.
    fn remove(&self, store: StoreId, leader: PeerId) -> Option<Next> {
        let peer = self.on(store)?;
        let others = || self.voters().filter(|other| other.id != peer.id);
        if peer.role == PeerRole::Voter && others().next().is_none() {
            let text = format!("peer {} on store {store} is its only voter", peer.id);
            return Some(Next::Failed(text));
        }
        if peer.id == leader {
            let heir = others().find(|other| self.is_well(other));
            return Some(match heir {
                Some(heir) => Next::Step(Step::TransferLeader(*heir)),
                None => Next::Wait("no other voter has caught up to lead".to_owned()),
            });
        }
        Some(Next::Step(Step::remove(self.region, peer.id)))
    }

    /// The next step of a single voter towards three; `None` in any other case.
    fn add_two_voters(&self, places: &Places) -> Option<Next> {
        let has_vote = |store| self.on(store).is_some_and(|peer| peer.role == PeerRole::Voter);
        let mut new = places.iter().filter(|(store, votes)| *votes && !has_vote(*store));
        let (&(first, _), &(second, _)) = new.next().zip(new.next())?;
        if self.voters().count() != 1 || first == second {
            return None;
        }
        let learners = self.add_learner(first).or_else(|| self.add_learner(second));
        learners.or_else(|| Some(Next::Step(Step::promote([*self.on(first)?, *self.on(second)?]))))
    }

    /// The next step towards replicas at exactly `places`; `None` if the region matches already.
    fn exactly(&self, places: &Places, leader: PeerId) -> Option<Next> {
        let add = |(store, votes): &(StoreId, bool)| match votes {
            true => self.add_voter(*store),
            false => self.add_learner(*store),
        };
        if let Some(missing) = self.add_two_voters(places).or_else(|| places.iter().find_map(add)) {
            return Some(missing);
        }
        let stays = |peer: &&Peer| places.contains(&(peer.store_id, true));
        if self.peers.iter().any(|peer| peer.id == leader && !stays(&peer)) {
            let heir = self.voters().find(|peer| stays(peer) && self.is_well(peer));
            let wait = || Next::Wait("no voter there can lead yet".to_owned());
            return Some(heir.map_or_else(wait, |heir| Next::Step(Step::TransferLeader(*heir))));
        }
        let extra = |peer: &&Peer| places.iter().all(|(store, _)| *store != peer.store_id);
        if let Some(extra) = self.peers.iter().find(extra) {
            return self.remove(extra.store_id, leader);
        }
        let wrong =
            |peer: &&Peer| peer.role == PeerRole::Voter && places.contains(&(peer.store_id, false));
        self.peers.iter().find(wrong).map(|peer| Next::Step(Step::demote(*peer)))
    }
}
