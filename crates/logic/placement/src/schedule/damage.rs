//! The steps that must wait while a region has a damaged or lost replica.
//!
//! The store repairs such a replica in place, so the replica keeps its slot and is not replaced.
//! Until then it cannot lead, and the region depends on its sound replicas.

use base::{Instant, Peer, PeerChange, PeerId, PeerRole, StoreId};

use super::order::Step;
use super::view::View;
use crate::RegionInfo;
use crate::cluster::{Cluster, Liveness};

/// Why the step must not be ordered now, if so.
pub(super) fn objection(
    cluster: &Cluster,
    region: &RegionInfo,
    step: &Step,
    now: Instant,
) -> Option<String> {
    let id = region.id();
    let damaged = |store: StoreId| format!("the replica on store {store} is damaged");
    match step {
        Step::TransferLeader(to) => {
            cluster.is_damaged(id, to.store_id).then(|| damaged(to.store_id))
        }
        Step::Split(_) => None,
        Step::Merge(target) => {
            let mut stores = target.peers.iter().map(|peer| peer.store_id);
            let of_target = stores.find(|store| cluster.is_damaged(target.id, *store));
            cluster.damage_in(region).or(of_target).map(damaged)
        }
        Step::ChangePeers(changes) => {
            let store = cluster.damage_in(region)?;
            let needed = changes.iter().find_map(|change| needed(cluster, region, change, now))?;
            Some(format!("the sound replica on store {needed} stays while {}", damaged(store)))
        }
    }
}

/// The store of the sound voter, or of the last sound replica, that the change would take away.
fn needed(
    cluster: &Cluster,
    region: &RegionInfo,
    change: &PeerChange,
    now: Instant,
) -> Option<StoreId> {
    let gone = match change {
        PeerChange::Remove(id) => *id,
        // Of an existing peer this is a demotion.
        PeerChange::AddLearner(peer) => peer.id,
        PeerChange::AddVoter(_) => return None,
    };
    let mut sound = region.peers();
    sound.retain(|peer| is_sound(cluster, region, peer, now));
    let peer = sound.iter().find(|peer| peer.id == gone)?;
    (peer.role != PeerRole::Learner || sound.len() == 1).then_some(peer.store_id)
}

/// Whether the replica is whole and up to date, on a store that reports.
pub(super) fn is_sound(cluster: &Cluster, region: &RegionInfo, peer: &Peer, now: Instant) -> bool {
    let store = cluster.store(peer.store_id);
    store.is_some_and(|it| it.liveness(now) == Liveness::Up && !it.meta.physically_destroyed)
        && !cluster.is_damaged(region.id(), peer.store_id)
        && !region.pending().contains(&peer.id)
}

impl View<'_> {
    /// Whether the step may be ordered, as far as damage goes.
    pub(super) fn allows(&self, region: &RegionInfo, step: &Step) -> bool {
        objection(self.cluster, region, step, self.now).is_none()
    }

    /// The peers that lag, are damaged or are lost. A leader of an earlier release reports only the
    /// first kind.
    pub(super) fn unready(&self, region: &RegionInfo) -> Vec<PeerId> {
        let peers = region.meta.peers.iter();
        let damaged = peers.filter(|it| self.cluster.is_damaged(region.id(), StoreId(it.store_id)));
        region.pending().into_iter().chain(damaged.map(|peer| PeerId(peer.id))).collect()
    }
}
