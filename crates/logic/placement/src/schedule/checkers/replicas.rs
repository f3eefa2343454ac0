//! The replica checker: what a region lacks, told from how it is now. Pure code.
//!
//! ```text
//!   [v1]        + stores 2, 3     add learner on 2 ─> add learner on 3 ─> both have caught up:
//!   [v1 l2 l3]                    promote both in a joint change
//!   [v1 v2 v3]  3 leaves, + 4     add learner on 4 ─> caught up: promote ─> remove the peer on 3
//!   [v1 v2 x3]  3 is dead, + 4    add learner on 4 ─> caught up: remove the peer on 3 ─> promote
//! ```
//!
//! It remembers nothing: each step is told from the region's last heartbeat, so a placement driver
//! that takes over goes on where the last one stopped. Rules, in their order:
//!
//! 1. A joint state that was left standing is left.
//! 2. Learners that are of no use go: on a lost store, or more than are wanted.
//! 3. A region has `wanted` replicas, or as many as there are stores fit to hold one. A replica
//!    begins as a learner.
//! 4. Learners become voters once they have caught up and only when enough of them have: a region
//!    does not stay with a number of voters that tolerates no more failures than one less would.
//!    With **two stores** a region therefore has one voter and one learner. Two voters would stop
//!    with either store, one stops with one of them; and when the third store comes, the second
//!    replica is there already.
//! 5. A voter too many goes, and one on a lost or leaving store once `wanted` others are there. A
//!    voter is never taken away without replacement: a region of three with one store lost stays
//!    as it is until there is a fourth store.
//! 6. A dead voter goes just before its replacement is promoted, if the majority would else rest on
//!    the replacement. Both are often on one machine, whose next fault must not stop the region.
//! 7. The leader is never removed: another voter leads first.
//! 8. A damaged replica keeps its slot, and no sound voter goes before its repair (`damage`).
//!
//! Where placement rules ask for something else, `ruled` has the steps.
//!
//! A store is *lost* after being silent for longer than `max_store_down`, and *leaving* when a user
//! removes it from the cluster or its disk keeps failing. A store that is merely silent keeps its
//! replicas and gets no new replicas.

use base::{Peer, PeerId, PeerRole, StoreId};
use proto::metapb;

use super::locations::others_of;
use super::offers::Offer;
use super::ruled;
use crate::schedule::level;
use crate::schedule::order::Step;
use crate::schedule::site::Site;
use crate::schedule::stores::Fitness;
use crate::schedule::view::{Asked, View, stores_of};
use crate::{RegionInfo, StoreInfo};

/// The peers of a region by what they are good for.
struct Replicas {
    leader: PeerId,
    voters: Vec<Peer>,
    lost_voters: Vec<Peer>,
    learners: Vec<Peer>,
    /// Those of `learners` that have caught up.
    ready: Vec<Peer>,
    lost_learners: Vec<Peer>,
    pending: Vec<PeerId>,
    in_joint_state: bool,
}

impl Replicas {
    fn of(view: &View<'_>, region: &RegionInfo, leader: PeerId) -> Self {
        let pending = view.unready(region);
        let mut peers = region.peers();
        // Of the replicas that have to go, the damaged go first.
        peers.sort_by_key(|peer| !view.cluster.is_damaged(region.id(), peer.store_id));
        let in_joint_state = peers.iter().any(|peer| peer.role.is_joint());
        let lost = |peer: &Peer| view.plain_fitness(peer.store_id) == Fitness::Lost;
        let (learners, voters): (Vec<_>, Vec<_>) =
            peers.into_iter().partition(|peer| peer.role == PeerRole::Learner);
        let (lost_voters, voters) = voters.into_iter().partition(lost);
        let (lost_learners, learners): (Vec<_>, Vec<_>) = learners.into_iter().partition(lost);
        let ready = learners.iter().copied().filter(|peer| !pending.contains(&peer.id)).collect();
        assert!(learners.len() + lost_learners.len() <= region.meta.peers.len(), "peers from air");
        Self {
            leader,
            voters,
            lost_voters,
            learners,
            ready,
            lost_learners,
            pending,
            in_joint_state,
        }
    }
}

/// The next step for `region`; `None` if it has what it should, if nothing can be done now, or if
/// nobody is known to lead it.
pub(in crate::schedule) fn mend(view: &View<'_>, region: &RegionInfo) -> Option<Step> {
    let step = match view.asked(region) {
        Asked::Settings if is_right(view, region) => None,
        Asked::Settings => next(view, region),
        Asked::Rules(demand) => ruled::next(view, region, &demand.asks),
        // Once it is split, one part may ask for what the other has too much.
        Asked::Divided => next(view, region).filter(|step| !step.takes_away()),
    }?;
    let step = dead_voter_before(view, region, &step).map_or(step, |it| Step::remove(region, it));
    view.allows(region, &step).then_some(step)
}

/// The dead voter that goes before `step`, by rule 6.
fn dead_voter_before(view: &View<'_>, region: &RegionInfo, step: &Step) -> Option<PeerId> {
    let promoted = Some(step.promoted()).filter(|promoted| *promoted > 0)?;
    let is_dead = |peer: &Peer| {
        let store = view.stores.get(&peer.store_id);
        region.leader.is_some_and(|leader| leader.id != peer.id.0)
            && store.is_none_or(|it| it.fitness == Fitness::Lost && (it.destroyed || !it.up))
    };
    let voters = region.peers().into_iter().filter(|peer| peer.role == PeerRole::Voter);
    let (dead, alive): (Vec<_>, Vec<_>) = voters.partition(is_dead);
    let then_alive = alive.len() + promoted;
    let survives_a_loss = 2 * (then_alive - 1) > then_alive + dead.len();
    dead.first().filter(|_| !survives_a_loss).map(|peer| peer.id)
}

/// Whether the region has all that it asks for, on stores that are not lost.
pub(in crate::schedule) fn is_whole(view: &View<'_>, region: &RegionInfo) -> bool {
    match view.asked(region) {
        Asked::Settings => is_right(view, region),
        Asked::Rules(_) => {
            let site = Site::of(view, region);
            let mut stores = site.replicas.iter().map(|replica| replica.store);
            site.is_whole()
                && !site.minds_leader()
                && stores.all(|store| view.fitness(store) != Fitness::Lost)
        }
        Asked::Divided => false,
    }
}

/// Most regions are as they should be, and that is told at little cost.
fn is_right(view: &View<'_>, region: &RegionInfo) -> bool {
    let peers = &region.meta.peers;
    let is_good = |peer: &metapb::Peer| {
        let is_there = view.plain_fitness(StoreId(peer.store_id)) != Fitness::Lost;
        peer.role() == metapb::PeerRole::Voter && is_there
    };
    peers.len() == view.wanted && peers.iter().all(is_good)
}

fn next(view: &View<'_>, region: &RegionInfo) -> Option<Step> {
    let leader = PeerId(region.leader.as_ref()?.id);
    let replicas = Replicas::of(view, region, leader);
    if replicas.in_joint_state {
        return Some(Step::LEAVE_JOINT);
    }
    useless_learner(view, &replicas)
        .map(|id| Step::remove(region, id))
        .or_else(|| missing_replica(view, region, &replicas).map(Step::add_learner))
        .or_else(|| promotion(view, region, &replicas))
        .or_else(|| superfluous_voter(view, region, &replicas))
}

/// A leader that was demoted leads until it notices, and is left alone until then.
fn useless_learner(view: &View<'_>, replicas: &Replicas) -> Option<PeerId> {
    let follows = |peer: &&Peer| peer.id != replicas.leader;
    let counted = replicas.voters.len() + replicas.learners.len();
    // A copy on a failing disk is better than none.
    let stays = |store: StoreId| {
        let is_there = view.stores.get(&store).is_some_and(|store| store.up);
        let is_drained = |store: &StoreInfo| store.is_serving() && store.is_disk_failing();
        counted < view.wanted && is_there && view.cluster.store(store).is_some_and(is_drained)
    };
    let lost = replicas.lost_learners.iter().filter(|peer| !stays(peer.store_id)).find(follows);
    let too_many = counted > view.wanted;
    let extra = replicas.learners.iter().rfind(follows).filter(|_| too_many);
    lost.or(extra).map(|peer| peer.id)
}

/// The number of replicas that the region can reach: its current replicas plus the stores that
/// accept a new replica, as far as replicas are missing.
fn reachable(view: &View<'_>, region: &RegionInfo, replicas: &Replicas) -> usize {
    let counted = replicas.voters.len() + replicas.learners.len();
    // Most regions have what they should: then no store need be looked at.
    match view.wanted.saturating_sub(counted) {
        0 => view.wanted,
        missing => {
            let takers = offers(view, region).into_iter().filter(|(_, offer)| offer.fits());
            counted + takers.take(missing).count()
        }
    }
}

/// How each free store would serve for a replica that the region lacks.
pub(in crate::schedule) fn offers(view: &View<'_>, region: &RegionInfo) -> Vec<(StoreId, Offer)> {
    if let Asked::Rules(demand) = view.asked(region) {
        return ruled::offers(view, region, &demand.asks);
    }
    let counted = counted(view, region);
    Offer::rank(view, region, |id, store| match store.exclusive {
        true => Err(Offer::Unfit),
        false if !view.may_join(id, &counted) => Err(Offer::TooNear),
        false => Ok(view.isolation(&[&counted[..], &[id]].concat())),
    })
}

/// The stores of the replicas that count.
fn counted(view: &View<'_>, region: &RegionInfo) -> Vec<StoreId> {
    stores_of(region).into_iter().filter(|id| view.plain_fitness(*id) != Fitness::Lost).collect()
}

/// Where the next replica goes: where it is farthest from the others, then to the emptiest store.
fn missing_replica(view: &View<'_>, region: &RegionInfo, replicas: &Replicas) -> Option<StoreId> {
    if replicas.voters.len() + replicas.learners.len() >= reachable(view, region, replicas) {
        return None;
    }
    Offer::emptiest(view, &offers(view, region))
}

/// The voters among so many replicas, where `wanted` are asked for. A number of voters that is even
/// and not asked for tolerates no more failures than one less.
pub(in crate::schedule) fn voters_of(replicas: usize, wanted: usize) -> usize {
    if replicas < wanted && replicas.is_multiple_of(2) {
        replicas.saturating_sub(1)
    } else {
        replicas
    }
}

fn promotion(view: &View<'_>, region: &RegionInfo, replicas: &Replicas) -> Option<Step> {
    let voters = voters_of(reachable(view, region, replicas), view.wanted);
    let missing = voters.saturating_sub(replicas.voters.len());
    let peer = replicas.ready.first().filter(|_| missing > 0 && replicas.ready.len() >= missing)?;
    assert!(peer.role == PeerRole::Learner, "a voter is one already");
    Some(match missing {
        1 => Step::promote([*peer]),
        _ => Step::promote([*peer, replicas.ready[1]]),
    })
}

fn superfluous_voter(view: &View<'_>, region: &RegionInfo, replicas: &Replicas) -> Option<Step> {
    let Replicas { voters, lost_voters, leader, pending, .. } = replicas;
    let is_leader = |peer: &&Peer| peer.id == *leader;
    if let Some(lost) = lost_voters.first().filter(|_| voters.len() >= view.wanted) {
        // A store that leaves still works, and may lead.
        let Some(leads) = lost_voters.iter().find(is_leader) else {
            return Some(Step::remove(region, lost.id));
        };
        let other = lost_voters.iter().find(|peer| peer.id != leads.id);
        let down = region.down();
        let is_well = |peer: &&Peer| !pending.contains(&peer.id) && !down.contains(&peer.id);
        let heirs = voters.iter().filter(is_well).copied();
        let heir = heirs.min_by_key(|peer| !view.is_steady(peer.store_id));
        return other
            .map(|peer| Step::remove(region, peer.id))
            .or_else(|| heir.map(Step::TransferLeader));
    }
    if voters.len() <= view.wanted {
        return None;
    }
    // One that is away or behind; else the one without which the others are still far apart, on the
    // fullest store.
    let down = region.down();
    let worth = |peer: &&Peer| {
        let apart = view.isolation(&others_of(region, peer.store_id));
        (
            down.contains(&peer.id),
            pending.contains(&peer.id),
            apart,
            level::fullness(view, peer.store_id),
        )
    };
    let others = voters.iter().filter(|peer| !is_leader(peer));
    others.max_by_key(worth).map(|peer| Step::remove(region, peer.id))
}
