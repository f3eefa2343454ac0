//! Disturbances that hit transactions at the worst moment, in some of the rough runs.
//!
//! | moment | disturbance |
//! | --- | --- |
//! | a read was answered | leadership moves, and the new leader updates `max_ts` late |
//! | a commit without a second phase is in flight | the logs of the other nodes stall |
//!
//! In the second case the commit's locks stay in memory for long, and replica reads arrive
//! meanwhile.

use std::time::Duration;

use base::RegionId;

use crate::cluster::admin::AdminKind;
use crate::cluster::event::{Actor, Slot};
use crate::cluster::faults::Fault;
use crate::cluster::world::{World, ms};

/// Of so many commits that need no second phase one is shown for long.
const SHOWN: u64 = 6;

impl World {
    /// After how many looks one is followed by another leader; never if zero.
    fn restless(&self) -> u64 {
        self.plan.txn.filter(|_| !self.healing).map_or(0, |plan| plan.restless)
    }

    /// How late a new leader asks the placement driver what anybody may have read.
    pub(crate) fn late_to_sync(&mut self) -> Duration {
        match self.restless() {
            0 => Duration::ZERO,
            _ => ms(self.prng.below(400)),
        }
    }

    /// Called after a client has read from a region led here and may rely on the result. Often
    /// transfers leadership to a replica that does not know of the read.
    pub(super) fn looked_at(&mut self, slot: Slot, region: RegionId) {
        let restless = self.restless();
        let may = self.plan.options.admin.contains(&AdminKind::Transfer) && restless > 0;
        if !may || !self.prng.one_in(restless) {
            return;
        }
        let view = self.nodes[slot].views().and_then(|views| views.get(region));
        let Some(view) = view.filter(|view| view.is_leader()) else { return };
        let others = view.region.peers.iter().filter(|peer| peer.id != view.peer.id);
        let others: Vec<_> = others.map(|peer| peer.id).collect();
        if !others.is_empty() {
            let to = others[self.prng.below(others.len() as u64) as usize];
            self.transfer_to(slot, &view, to);
        }
    }

    /// Somebody shows locks from now on until they are applied: often that takes long.
    pub(crate) fn shows_locks(&mut self, slot: Slot) {
        let anywhere = self.plan.txn.is_some_and(|plan| plan.anywhere > 0);
        let may = anywhere && !self.healing && self.plan.faults.contains(&Fault::Stall);
        if !may || !self.prng.one_in(SHOWN) {
            return;
        }
        let until = self.now() + ms(10 + self.prng.below(150));
        for other in (0..self.nodes.len()).filter(|other| *other != slot) {
            self.nodes[other].stalled = Some((Actor::Log, until));
        }
    }
}
