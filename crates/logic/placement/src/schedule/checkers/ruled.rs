//! Regions for which placement rules ask: the next step towards what they ask for.
//!
//! ```text
//!   T only on stores 1 to 3:   [v4 v5 v1]       add learner on 2 ─> promote it ─> remove 4
//!                              [v5 v1 v2]       the same with 3 and 5
//!   a replica on TiFlash:         [v1 v2 v3]       add learner on 9
//! ```
//!
//! As in `replicas`, each step is told from the region as it is, a replica goes after its successor
//! has come, and the leader is never removed. One replica more than asked for is there at a time.

use std::cmp::Reverse;

use base::{Peer, PeerId, PeerRole, StoreId};

use super::offers::Offer;
use crate::RegionInfo;
use crate::rules::Ask;
use crate::rules::fit::{Slot, filled};
use crate::schedule::level;
use crate::schedule::operator::Operator;
use crate::schedule::order::Step;
use crate::schedule::site::{Replica, Site};
use crate::schedule::stores::Fitness;
use crate::schedule::view::{Asked, View};

/// Keys of one split.
const KEYS_MAX: usize = 256;

/// A region that lies across the border of a rule or a label is split there.
pub(in crate::schedule) fn split(view: &View<'_>, region: &RegionInfo) -> Option<Operator> {
    let is_free = !region.id().is_system() && !view.recent.resting.contains_key(&region.id());
    if !is_free || !matches!(view.asked(region), Asked::Divided) {
        return None;
    }
    let range = region.range();
    let keys: Vec<_> = view.rules.borders(&range).take(KEYS_MAX).cloned().collect();
    assert!(!keys.is_empty(), "region {} is divided by nothing", region.id());
    Some(Operator::Split(keys))
}

/// The region's counted replicas, and the rule slots that they fill.
struct Fitting<'v> {
    site: Site<'v>,
    asks: &'v [Ask],
    leader: PeerId,
    peers: Vec<Peer>,
    /// Replicas on stores that are lost or leave.
    lost: Vec<Peer>,
    pending: Vec<PeerId>,
    down: Vec<PeerId>,
    slots: Vec<Slot>,
}

/// The next step for a region with these rules.
pub(in crate::schedule) fn next(
    view: &View<'_>,
    region: &RegionInfo,
    asks: &[Ask],
) -> Option<Step> {
    let leader = PeerId(region.leader.as_ref()?.id);
    if region.peers().iter().any(|peer| peer.role.is_joint()) {
        return Some(Step::LEAVE_JOINT);
    }
    let fitting = Fitting::of(view, region, asks, leader);
    fitting
        .missing(view, region)
        .map(Step::add_learner)
        .or_else(|| fitting.role())
        .or_else(|| fitting.leader(view))
        .or_else(|| fitting.superfluous(view, region))
}

fn replicas(peers: &[Peer]) -> Vec<Replica> {
    let replica =
        |peer: &Peer| Replica { store: peer.store_id, votes: peer.role != PeerRole::Learner };
    peers.iter().map(replica).collect()
}

impl<'v> Fitting<'v> {
    fn of(view: &'v View<'_>, region: &'v RegionInfo, asks: &'v [Ask], leader: PeerId) -> Self {
        let is_lost = |peer: &Peer| view.fitness(peer.store_id) == Fitness::Lost;
        let (mut lost, peers): (Vec<_>, Vec<_>) = region.peers().into_iter().partition(is_lost);
        lost.sort_by_key(|peer| !view.cluster.is_damaged(region.id(), peer.store_id));
        let site = Site::of(view, region);
        let slots = site.fit(&replicas(&peers), None);
        let (pending, down) = (view.unready(region), region.down());
        Self { site, asks, leader, peers, lost, pending, down, slots }
    }

    fn is_full(&self) -> bool {
        filled(&self.slots) == self.slots.len()
    }

    /// Where the next missing replica goes: to the emptiest of the best stores. A store that is
    /// busy just now is waited for.
    fn missing(&self, view: &View<'_>, region: &RegionInfo) -> Option<StoreId> {
        if self.is_full() || self.peers.len() > self.slots.len() {
            return None;
        }
        Offer::emptiest(view, &self.offers(view, region))
    }

    /// A new replica must fill another slot without violating an isolation level, and is best where
    /// it is farthest from the others.
    fn offers(&self, view: &View<'_>, region: &RegionInfo) -> Vec<(StoreId, Offer)> {
        let now = replicas(&self.peers);
        let before = self.site.worth(&now);
        Offer::rank(view, region, |id, store| {
            let replica = Replica { store: id, votes: !store.learns };
            match self.site.worth(&[&now[..], &[replica]].concat()) {
                then if then.0 <= before.0 => Err(Offer::Unfit),
                then if then.1 < before.1 => Err(Offer::TooNear),
                then => Ok(then),
            }
        })
    }

    /// A replica that has a vote and should not, or the other way round.
    fn role(&self) -> Option<Step> {
        let held = self.slots.iter().filter_map(|slot| Some((slot, &self.peers[slot.held?])));
        let wrong = held
            .filter(|(slot, peer)| (peer.role != PeerRole::Learner) != self.asks[slot.ask].votes());
        let (too_few, too_many): (Vec<_>, Vec<_>) =
            wrong.map(|(_, peer)| *peer).partition(|peer| peer.role == PeerRole::Learner);
        let voters = self.peers.iter().filter(|peer| peer.role == PeerRole::Voter).count();
        let mut ready = too_few.iter().filter(|peer| !self.pending.contains(&peer.id));
        if let Some(peer) = ready.next() {
            let lost_voters = self.lost.iter().filter(|peer| peer.role == PeerRole::Voter).count();
            if voters + lost_voters == 1 && too_few.len() > 1 {
                return ready.next().map(|second| Step::promote([*peer, *second]));
            }
            // An even number of voters that nobody asked for tolerates no more than one less.
            let lacks = |slot: &Slot| slot.held.is_none() && self.asks[slot.ask].votes();
            let is_short = self.slots.iter().any(lacks) && self.peers.len() <= self.slots.len();
            let is_even = (voters + too_few.len()).is_multiple_of(2);
            let is_vain = is_short && is_even && too_few.len() == 1;
            return (!is_vain).then_some(Step::promote([*peer]));
        }
        let follows = |peer: &&Peer| peer.id != self.leader;
        let demoted = too_many.iter().find(follows).filter(|_| too_few.is_empty());
        demoted.map(|peer| Step::demote(*peer))
    }

    fn is_well(&self, peer: &Peer) -> bool {
        let is_here = !self.pending.contains(&peer.id) && !self.down.contains(&peer.id);
        peer.role == PeerRole::Voter && is_here
    }

    /// Another leader, if the rules are kept better then.
    fn leader(&self, view: &View<'_>) -> Option<Step> {
        if !self.site.minds_leader() {
            return None;
        }
        let now = self.site.led_now();
        let leads = |peer: &&Peer| {
            let store = view.stores.get(&peer.store_id);
            self.is_well(peer) && store.is_some_and(|store| store.steady && !store.evicted)
        };
        let better = self.peers.iter().filter(leads);
        let better = better.map(|peer| (self.site.led_by(peer.store_id), peer));
        let leaders = |peer: &Peer| view.stores[&peer.store_id].leaders;
        let best = better.max_by_key(|(kept, peer)| (*kept, Reverse(leaders(peer))))?;
        (best.0 > now && best.1.id != self.leader).then_some(Step::TransferLeader(*best.1))
    }

    /// A replica on a lost store, or one that stands for nothing, once all others are there.
    fn superfluous(&self, view: &View<'_>, region: &RegionInfo) -> Option<Step> {
        let is_more = self.peers.len() > self.slots.len();
        let is_ready = |slot: &Slot| {
            slot.held.map(|at| &self.peers[at]).is_none_or(|peer| {
                let votes = peer.role != PeerRole::Learner;
                votes == self.asks[slot.ask].votes() && !self.pending.contains(&peer.id)
            })
        };
        if !self.slots.iter().all(is_ready) {
            return None;
        }
        let left_over = || {
            let all = replicas(&self.peers);
            let worth = |at: usize| {
                let mut others = all.clone();
                let gone = others.remove(at);
                let is_pending = self.pending.contains(&self.peers[at].id);
                (self.site.worth(&others), is_pending, level::fullness(view, gone.store))
            };
            (0..all.len()).filter(|_| is_more).max_by_key(|at| worth(*at))
        };
        let lost = self.lost.iter().find(|peer| peer.id != self.leader).or(self.lost.first());
        let lost = lost.filter(|_| self.is_full());
        let gone = lost.copied().or_else(|| left_over().map(|at| self.peers[at]))?;
        if gone.id != self.leader {
            return Some(Step::remove(region, gone.id));
        }
        let heirs = self.peers.iter().filter(|peer| peer.id != gone.id && self.is_well(peer));
        let worth = |peer: &&Peer| (self.site.led_by(peer.store_id), view.is_steady(peer.store_id));
        heirs.max_by_key(worth).map(|heir| Step::TransferLeader(*heir))
    }
}

/// How each free store would serve for a missing replica.
pub(super) fn offers(view: &View<'_>, region: &RegionInfo, asks: &[Ask]) -> Vec<(StoreId, Offer)> {
    Fitting::of(view, region, asks, PeerId(0)).offers(view, region)
}

/// Which replicas a region lacks, for people.
pub(in crate::schedule) fn lacks(
    view: &View<'_>,
    region: &RegionInfo,
    asks: &[Ask],
) -> Vec<String> {
    let slots = Fitting::of(view, region, asks, PeerId(0)).slots;
    let missing = slots.iter().filter(|slot| slot.held.is_none());
    missing.map(|slot| asks[slot.ask].text()).collect()
}
