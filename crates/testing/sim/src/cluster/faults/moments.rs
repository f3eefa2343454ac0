//! Disturbances that hit at the worst moment. Those of transactions come in some of the rough runs:
//!
//! | moment | disturbance |
//! | --- | --- |
//! | a read was answered | leadership moves, and the new leader updates `max_ts` late |
//! | a commit without a second phase is in flight | the logs of the other nodes stall |
//!
//! In the second case the commit's locks stay in memory for long, and replica reads arrive
//! meanwhile.

use base::RegionId;

use crate::cluster::nodes::Actor;
use crate::cluster::plan::kinds::{AdminKind, Fault};
use crate::cluster::platform::{Slot, ms};
use crate::cluster::world::World;
use crate::cluster::world::event::Moment;

/// Of so many commits that need no second phase one is shown for long.
const SHOWN: u64 = 6;

/// Of so many granted votes one is followed by an end of the process, where there may be one; and
/// the same for operations that are half done, and for files that are dropped.
const VOTES: u64 = 24;
const HALVES: u64 = 16;
const DROPS: u64 = 3;

/// What may go wrong at each moment.
pub(crate) fn on_moment(world: &mut World, slot: Slot, moment: Moment<'_>) {
    match moment {
        Moment::Voted => world.tempted(slot, VOTES),
        Moment::HalfDone => world.tempted(slot, HALVES),
        Moment::FileDropped => world.tempted(slot, DROPS),
        Moment::Arrives(message) => world.in_doubt(slot, message),
        Moment::JobDone(result) => world.job_done(result),
        Moment::AsksForSpace(region) => world.merge_meanwhile(slot, region),
        Moment::ReaderStalls(view) => world.meanwhile(slot, view),
        Moment::Read(region) => world.looked_at(slot, region),
        Moment::CommitComputed => world.shows_locks(slot),
        Moment::DiskChecked => world.look_at_damage(slot),
    }
}

impl World {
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
    pub(super) fn shows_locks(&mut self, slot: Slot) {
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

    /// Nodes like to end right after they promised something, or where something is half done: one
    /// time in so many.
    pub(super) fn tempted(&mut self, slot: Slot, times: u64) {
        let power = self.plan.faults.contains(&Fault::PowerLossMidTurn);
        let may = power || self.plan.faults.contains(&Fault::KillMidTurn);
        if may && !self.healing && self.faults.prng.one_in(times) {
            let effects = self.faults.prng.below(4) as u32;
            self.nodes[slot].doomed.get_or_insert((effects, power));
        }
    }
}
