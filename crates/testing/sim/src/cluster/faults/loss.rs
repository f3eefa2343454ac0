//! Damage that costs a whole store.

use std::collections::BTreeSet;
use std::path::Path;

use base::{PeerRole, RegionId, StoreId};
use storage::disk::Disk;

use crate::cluster::platform::Slot;
use crate::cluster::world::World;

impl World {
    /// Whether the node's data may go: every region has three voters, none of them on a store that
    /// is lost, everybody agrees on that, and nothing is going on.
    pub(super) fn may_lose(&mut self, slot: Slot) -> bool {
        let others_run =
            self.nodes.iter().all(|node| node.process.is_some() && node.views().is_some());
        if !others_run || !self.network.cut.is_empty() || self.nodes[slot].store_id.is_none() {
            return false;
        }
        let mut led = BTreeSet::new();
        let views: Vec<_> =
            self.nodes.iter().filter_map(|node| node.views()).flat_map(|v| v.all()).collect();
        for view in &views {
            let peers = &view.region.peers;
            let voters = peers.iter().filter(|peer| peer.role == PeerRole::Voter).count();
            let lost = |id: &StoreId| self.lost_stores.contains(id);
            if voters < 3 || peers.iter().any(|p| lost(&p.store_id) || p.role != PeerRole::Voter) {
                return false;
            }
            if !view.has_data {
                return false;
            }
            let same = views.iter().filter(|other| other.region == view.region).count();
            if same != peers.len() || view.applied != self.checks.last_committed(view.region.id) {
                return false;
            }
            if view.is_leader() {
                led.insert(view.region.id);
            }
        }
        // While a node starts, what it alone has is not seen yet; the placement driver's region is
        // everywhere.
        led.contains(&RegionId::SYSTEM) && views.iter().all(|view| led.contains(&view.region.id))
    }

    /// Stops the node in order, then flips a bit of its log, or zeroes the tail of a segment.
    pub(super) fn damage_log(&mut self, slot: Slot) -> bool {
        let Some(core) = self.nodes[slot].core() else { return false };
        let mut out = store::LogOutbox::default();
        core.writer.turn(&mut core.log_inbox, &mut out);
        core.writer.idle(&mut out);
        if out.fatal.is_some() {
            return false;
        }
        self.crash(slot, false);
        let disk = &self.nodes[slot].machine.disk;
        let names = disk.list(Path::new("log")).expect("the folder is there");
        let prng = &mut self.faults.prng;
        // The last two may be the active segment and a prepared one. Zeros over the end of the
        // log take the evidence with them, so they cannot be told from writes that never were.
        let mut sealed: Vec<_> = names.iter().filter(|name| name.ends_with(".raftlog")).collect();
        sealed.sort_unstable();
        sealed.truncate(sealed.len().saturating_sub(2));
        let zeroes = !sealed.is_empty() && prng.one_in(2);
        let names = if zeroes { sealed } else { names.iter().collect() };
        let path = Path::new("log").join(names[prng.below(names.len() as u64) as usize]);
        let size = disk.contents(&path).map_or(0, |bytes| bytes.len() as u64);
        if size > 0 {
            // Most of a file is still empty: nearer to its begin there is more.
            let within = 1 + prng.below(size);
            let at = prng.below(within);
            match zeroes {
                true => disk.erase(&path, at, size - at),
                false => disk.flip_bit(&path, 8 * at + prng.below(8)),
            }
            self.faults.flipped.insert(slot);
        }
        true
    }
}
