//! Damaged files of engines, their repair, and the loss of whole stores.
//!
//! The bounds: one node at a time has damage, in up to [`FILES_MAX`] files, and only while every
//! region has three voters with data. Until that node is repaired no other store or snapshot is
//! lost, and admin traffic removes no voter. Splits, merges and moves go on.
//!
//! A flipped bit and EIO are the same here: the engine reports both as a damaged file. A file that
//! cannot be removed ends in a wipe, which stands for the node's rejoining as a new store.

use base::{KeyRange, PeerRole, Prng};
use storage::engine::{Cf, Removal};
use storage::keys;
use store::RegionView;

use crate::cluster::plan::kinds::Fault;
use crate::cluster::platform::Slot;
use crate::cluster::world::World;

/// Damaged files that a node may have at once.
const FILES_MAX: usize = 3;

/// Of so many looks at a disk, one a second, one is a compaction that reads all files.
const COMPACTIONS: u64 = 6;

impl World {
    /// Damages some file of the node, or of the node that has damage already.
    pub(super) fn damage_some_file(&mut self, slot: Slot) -> bool {
        let slot = self.damage.nodes.first().copied().unwrap_or(slot);
        let engine = self.nodes[slot].machine.engine.clone();
        let views = self.nodes[slot].views().map(|views| views.all()).unwrap_or_default();
        if views.is_empty() || engine.damaged_files().len() >= FILES_MAX || !self.has_spares() {
            return false;
        }
        let prng = &mut self.faults.prng;
        let region = views[prng.below(views.len() as u64) as usize].region.id;
        let (start, end) = keys::data_range(region, &KeyRange::all());
        let all = KeyRange::new(start, end);
        let keys_of = |cf| {
            let mut keys = Vec::new();
            engine.for_each(cf, &all, |key, _| keys.push(key.to_vec()));
            (!keys.is_empty()).then_some((cf, keys))
        };
        let filled: Vec<_> = Cf::DATA.into_iter().filter_map(keys_of).collect();
        if filled.is_empty() {
            return false;
        }
        let (cf, keys) = &filled[prng.below(filled.len() as u64) as usize];
        let (covers, unreadable) = some_file(prng, keys);
        let covers = if prng.one_in(4) { all } else { covers };
        let removal = match prng.below(8) {
            0 => Removal::Impossible,
            1..4 if *cf == Cf::Default => Removal::Overwrite,
            _ => Removal::Drop,
        };
        self.damage_file(slot, *cf, covers, unreadable, removal);
        true
    }

    /// Whether all nodes run, and every region has three voters with data on them.
    fn has_spares(&self) -> bool {
        let running: Option<Vec<_>> = self.nodes.iter().map(|node| node.views()).collect();
        let Some(running) = running else { return false };
        let views: Vec<_> = running.into_iter().flat_map(|views| views.all()).collect();
        views.iter().all(|view| {
            let is_voter = |other: &RegionView| {
                let peer = view.region.peer(other.peer.id);
                let votes = peer.is_some_and(|peer| peer.role == PeerRole::Voter);
                other.region.id == view.region.id && other.has_data && votes
            };
            let mut stores = view.region.peers.iter().map(|peer| peer.store_id);
            views.iter().filter(|other| is_voter(other)).count() >= 3
                && stores.all(|store| !self.lost_stores.contains(&store))
        })
    }

    /// A look at the disk of a running node.
    pub(super) fn look_at_damage(&mut self, slot: Slot) {
        if !self.damage.nodes.contains(&slot) {
            return;
        }
        if self.plan.faults.contains(&Fault::FileDamage) && self.faults.prng.one_in(COMPACTIONS) {
            self.read_files(slot);
        }
        let Some(core) = self.nodes[slot].core() else { return };
        if let Some(error) = core.calls.store().damage().needs_new_store() {
            let files = self.nodes[slot].machine.engine.damaged_files();
            let stays = files.iter().any(|file| file.removal == Removal::Impossible);
            assert!(stays, "files are repaired in place: node {slot} gives up: {error}");
            if self.damage.nodes.len() == 1 && self.may_lose(slot) {
                self.crash(slot, false);
                self.is_damaged(slot);
            }
        } else if self.is_node_repaired(slot).is_ok() {
            self.damage.nodes.remove(&slot);
        }
    }
}

/// The keys of a file and its unreadable keys, around one of the sorted `keys`.
fn some_file(prng: &mut Prng, keys: &[Vec<u8>]) -> (KeyRange, KeyRange) {
    let span = |first: u64, last: u64| {
        KeyRange::new(keys[first as usize].clone(), [&keys[last as usize][..], &[0]].concat())
    };
    let count = keys.len() as u64;
    let first = prng.below(count);
    let last = first + prng.below((count - first).min(4));
    let covers = span(prng.below(first + 1), last + prng.below(count - last));
    (covers, span(first, last))
}
