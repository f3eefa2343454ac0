//! Admin traffic beside what the placement driver orders: splits, changes of members, transfers,
//! merges, comparisons of replicas, regions that are closed for a flashback.

use std::sync::Arc;

use base::{Peer, PeerChange, PeerId, PeerRole, Region, RegionId, StoreId};
use bytes::Bytes;
use store::{RegionRequest, RegionView, ShardInput};

use crate::cluster::plan::kinds::AdminKind;
use crate::cluster::platform::{Slot, ms};
use crate::cluster::workloads::raw::operations::split_key;
use crate::cluster::workloads::txn::{clients, serializable};
use crate::cluster::world::World;
use crate::cluster::world::admin::{REGIONS_MAX, header_of};
use crate::cluster::world::event::FaultEvent;

/// Ids of peers that are not the placement driver's begin here.
const PEER_IDS: u64 = 1 << 60;

/// Keys that are drawn until one lies in a region.
const KEY_DRAWS: usize = 8;

impl World {
    /// The next admin request.
    pub(super) fn admin(&mut self) {
        if self.healing {
            return;
        }
        let pause = self.plan.admin_interval;
        let jitter = self.prng.below(pause.as_nanos() as u64);
        self.later(pause / 2 + std::time::Duration::from_nanos(jitter), FaultEvent::Admin);
        self.open_regions();
        if self.prng.one_in(6) {
            return self.burst();
        }
        let kind = match self.prng.below(13) {
            0..3 => AdminKind::Split,
            3..6 => AdminKind::Change,
            6..8 => AdminKind::Transfer,
            8..11 => AdminKind::Merge,
            11 => AdminKind::Flashback,
            _ => AdminKind::Check,
        };
        if !self.plan.options.admin.contains(&kind) {
            return;
        }
        match kind {
            AdminKind::Split => self.split(),
            AdminKind::Change => self.change(),
            AdminKind::Transfer => self.transfer(),
            AdminKind::Merge => self.merge(),
            AdminKind::Check => self.check_replicas(),
            AdminKind::Flashback => self.close_region(),
        }
    }

    /// Something is done to a region that is led on a node.
    pub(super) fn something_on(&mut self, slot: Slot) {
        match self.prng.one_in(2) {
            _ if self.healing => {}
            true => self.change_on(slot),
            false => self.admin_on(slot),
        }
    }

    /// The members of a region that is led on a node change now, if that may be done.
    fn change_on(&mut self, slot: Slot) {
        let led = self.some_region_led_on(slot);
        if let Some(view) = led.filter(|_| self.plan.options.admin.contains(&AdminKind::Change)) {
            self.change_somehow(slot, &view);
        }
    }

    /// A region that is led on a node is cut now, or becomes a part of another one, if that may be
    /// done.
    pub(super) fn admin_on(&mut self, slot: Slot) {
        let Some(view) = self.some_region_led_on(slot) else { return };
        let may = |kind| self.plan.options.admin.contains(&kind);
        let split = may(AdminKind::Split);
        let merge = may(AdminKind::Merge);
        if merge
            && (!split || self.prng.one_in(3))
            && let Some(target) = self.some_neighbour(&view.region)
        {
            self.merge_into(slot, &view, target);
        } else if split {
            self.split_somewhere(slot, &view);
        }
    }

    fn some_region_led_on(&mut self, slot: Slot) -> Option<Arc<RegionView>> {
        let views = self.nodes[slot].views().map(|views| views.all()).unwrap_or_default();
        let led = views.into_iter().filter(|v| v.is_leader() && !v.region.id.is_system());
        let mut led: Vec<_> = led.collect();
        (!led.is_empty()).then(|| led.swap_remove(self.prng.below(led.len() as u64) as usize))
    }

    /// A region that a running store believes to lead, and where.
    pub(super) fn some_leader(&mut self) -> Option<(Slot, Arc<RegionView>)> {
        let mut led = Vec::new();
        for (slot, node) in self.nodes.iter().enumerate() {
            let Some(views) = node.views() else { continue };
            let views = views.all().into_iter().filter(|view| view.is_leader());
            led.extend(views.map(|view| (slot, view)));
        }
        (!led.is_empty()).then(|| led.swap_remove(self.prng.below(led.len() as u64) as usize))
    }

    fn split(&mut self) {
        let Some((slot, view)) = self.some_leader() else { return };
        self.split_somewhere(slot, &view);
    }

    pub(super) fn split_somewhere(&mut self, slot: Slot, view: &RegionView) {
        let count = self.nodes[slot].views().map_or(0, |views| views.all().len());
        if view.region.id.is_system() || count > REGIONS_MAX {
            return;
        }
        let keys = self.plan.keys;
        let range = &view.region.range;
        let txns = self.plan.txn.is_some();
        let some_key = match self.plan.options.serializable {
            true => serializable::some_key,
            false => clients::some_key,
        };
        let most = 1 + self.prng.below(2) as usize;
        let prng = &mut self.prng;
        let fits = |key: &Bytes| range.contains(key) && range.start != *key;
        let drawn = (0..KEY_DRAWS).map(|_| match &self.plan.backups {
            Some(backups) => backups.some_border(prng),
            None if txns && prng.one_in(2) => txn::mvcc::Key::new(some_key(prng)).region(),
            None => split_key(prng, keys),
        });
        let mut cuts: Vec<Bytes> = drawn.filter(fits).take(most).collect();
        cuts.sort_unstable();
        cuts.dedup();
        self.ask_split(slot, view, cuts);
    }

    fn change(&mut self) {
        let Some((slot, view)) = self.some_leader() else { return };
        if view.region.id.is_system() && self.prng.one_in(2) {
            return;
        }
        self.change_somehow(slot, &view);
    }

    pub(super) fn change_somehow(&mut self, slot: Slot, view: &RegionView) {
        let careful = self.is_careful();
        let count = 1 + self.prng.below(3) / 2 + self.prng.below(2);
        let changes: Vec<_> = (0..count).filter_map(|_| self.some_change(view, careful)).collect();
        self.change_peers(slot, view, changes);
    }

    /// Whether the run may lose a store for good. Membership changes must then leave enough
    /// replicas on other stores.
    pub(super) fn is_careful(&self) -> bool {
        self.plan.faults.iter().any(|fault| fault.loses_stores())
    }

    /// Called when a reader stalls for long. Often removes the replica being read, or transfers its
    /// leadership.
    pub(super) fn meanwhile(&mut self, slot: Slot, read: &RegionView) {
        let may = |kind| self.plan.options.admin.contains(&kind);
        let change = may(AdminKind::Change);
        let transfer = may(AdminKind::Transfer);
        let led = self.leader_of(read.region.id).filter(|_| !self.healing);
        let Some((at, view)) = led.filter(|_| self.prng.one_in(2)) else { return };
        let Some(peer) = view.region.peer(read.peer.id).copied() else { return };
        if at == slot && transfer {
            self.transfer_somewhere(at, &view);
        } else if at != slot && change && (peer.role == PeerRole::Learner || !self.is_careful()) {
            self.change_peers(at, &view, vec![PeerChange::Remove(peer.id)]);
        }
    }

    fn some_change(&mut self, view: &RegionView, careful: bool) -> Option<PeerChange> {
        let peers = &view.region.peers;
        let peer = peers[self.prng.below(peers.len() as u64) as usize];
        match self.prng.below(5) {
            0 | 1 if peers.len() < 4 => {
                let store_id = self.some_free_store(view)?;
                let id = self.next_peer();
                let role = PeerRole::Learner;
                Some(match self.prng.one_in(4) && !careful {
                    true => PeerChange::AddVoter(Peer::voter(id, store_id)),
                    false => PeerChange::AddLearner(Peer { id, store_id, role }),
                })
            }
            2 if peer.role == PeerRole::Learner => {
                Some(PeerChange::AddVoter(Peer { role: PeerRole::Voter, ..peer }))
            }
            3 if peer.role == PeerRole::Voter && !careful => {
                Some(PeerChange::AddLearner(Peer { role: PeerRole::Learner, ..peer }))
            }
            4 if !careful || peer.role == PeerRole::Learner => Some(PeerChange::Remove(peer.id)),
            _ => None,
        }
    }

    /// A store without a replica of the region.
    pub(super) fn some_free_store(&mut self, view: &RegionView) -> Option<StoreId> {
        let free = self.stores.keys().filter(|id| view.region.peer_on(**id).is_none());
        let mut free: Vec<StoreId> = free.copied().collect();
        (!free.is_empty()).then(|| free.swap_remove(self.prng.below(free.len() as u64) as usize))
    }

    /// The name of a new peer.
    pub(super) fn next_peer(&mut self) -> PeerId {
        PeerId(PEER_IDS + self.next_number())
    }

    fn merge(&mut self) {
        let Some((slot, view)) = self.some_leader() else { return };
        if !view.region.id.is_system()
            && let Some(target) = self.some_neighbour(&view.region)
        {
            self.merge_into(slot, &view, target);
        }
    }

    /// A neighbour as the store that is ahead knows it.
    pub(super) fn some_neighbour(&mut self, region: &Region) -> Option<Region> {
        let mut found: Vec<Arc<Region>> = Vec::new();
        for node in &self.nodes {
            let views = node.views().map(|views| views.all()).unwrap_or_default();
            for other in views.into_iter().map(|view| view.region.clone()) {
                let is_other = other.id != region.id && !other.id.is_system();
                if !is_other || other.range.join(&region.range).is_none() {
                    continue;
                }
                match found.iter_mut().find(|known| known.id == other.id) {
                    Some(known) if known.epoch.is_behind(&other.epoch) => *known = other,
                    Some(_) => {}
                    None => found.push(other),
                }
            }
        }
        if found.is_empty() {
            return None;
        }
        let at = self.prng.below(found.len() as u64) as usize;
        Some((*found.swap_remove(at)).clone())
    }

    /// A region lets nothing in until the next admin request.
    fn close_region(&mut self) {
        let Some((slot, view)) = self.some_leader() else { return };
        if !view.region.id.is_system() {
            self.close(slot, &view);
        }
    }

    fn check_replicas(&mut self) {
        let Some((slot, view)) = self.some_leader() else { return };
        let reply = self.reply_to(slot, Some(view.region.id), AdminKind::Check);
        let request = RegionRequest { header: header_of(&view), reply };
        self.tell(slot, ShardInput::Check(request));
    }

    fn transfer(&mut self) {
        if let Some((slot, view)) = self.some_leader() {
            self.transfer_somewhere(slot, &view);
        }
    }

    fn transfer_somewhere(&mut self, slot: Slot, view: &RegionView) {
        let peers = &view.region.peers;
        let to = peers[self.prng.below(peers.len() as u64) as usize].id;
        self.transfer_to(slot, view, to);
        if self.prng.one_in(2) {
            // Hand leadership back: the old leader has missed the events in between.
            let soon = ms(20 + self.prng.below(400));
            self.later(soon, FaultEvent::HandOver(view.region.id, view.peer.id));
        }
    }

    /// Makes the region's current leader hand over to `to`, if that peer is a member.
    pub(super) fn hand_over(&mut self, region: RegionId, to: PeerId) {
        let led = self.nodes.iter().enumerate().find_map(|(slot, node)| {
            let view = node.views()?.get(region)?;
            (view.is_leader() && view.region.peer(to).is_some()).then_some((slot, view))
        });
        if let Some((slot, view)) = led.filter(|_| !self.healing) {
            self.transfer_to(slot, &view, to);
        }
    }
}
