//! The faults and their bounds: a healthy cluster must survive every fault within the bounds.
//!
//! The bounds (the atlas):
//! - Messages: any fault is allowed except a change of content.
//! - Processes: any number of them may pause or end at any time.
//! - Power: what was not synced may be lost, torn or kept, on any number of nodes.
//! - Disks: a sync of the log may fail on any node, and so may whatever its engine writes; its
//!   process ends. Bits flip at rest, or a machine is lost,
//!   on one node at a time: the next one when every region has three voters on other stores again.
//!   A bit flips on a log whose end is vouched for, so that the damage can be told from a torn end.
//!   One flips in a snapshot that has arrived where two other voters are left. Files of the
//!   engine are damaged within the bounds of `damage`.
//! - Clocks: monotonic ones run up to two per cent fast or slow and may jump ahead, but never stop
//!   or go back: leases rest on that. Wall clocks may do anything.
//!
//! Admin traffic (`admin`, `bursts`) disturbs a run as faults do. `moments` aims both.
//!
//! The methods of [`World`] in this directory are private to it, so the world cannot call them.

mod admin;
mod bursts;
mod damage;
mod loss;
mod moments;

use std::time::Duration;

pub(crate) use self::moments::on_moment;
use super::nodes::Actor;
use super::plan::kinds::Fault;
use super::platform::network::{Damage, Kind};
use super::platform::{Slot, ms};
use super::world::World;
use super::world::event::{Event, FaultEvent, Mend};

/// Plans the first fault and the first admin request.
pub(crate) fn begin(world: &mut World) {
    if !world.plan.faults.is_empty() {
        // Some runs are disturbed during the bootstrap.
        let at = if world.prng.one_in(4) { 10 } else { 4_000 };
        world.later(ms(at), FaultEvent::Next);
    }
    if !world.plan.options.admin.is_empty() {
        world.later(Duration::from_secs(2), FaultEvent::Admin);
    }
}

/// An event of the faults is due.
pub(crate) fn happen(world: &mut World, event: FaultEvent) {
    match event {
        FaultEvent::Next => world.fault(),
        FaultEvent::Mend(mend) => world.mend(mend),
        FaultEvent::Admin => world.admin(),
        FaultEvent::AdminOn(slot) => world.something_on(slot),
        FaultEvent::AdminOf(region) => world.admin_of(region),
        FaultEvent::MergeAgain(region, tries) => world.merge_again(region, tries),
        FaultEvent::CutRegion(region) => world.cut_region(region),
        FaultEvent::Withdraw(whole, range, store) => world.withdraw(whole, &range, store),
        FaultEvent::CutOff(slot) => world.cut_off(slot),
        FaultEvent::HandOver(region, to) => world.hand_over(region, to),
    }
}

impl World {
    fn later(&mut self, delay: Duration, event: FaultEvent) {
        self.queue.after(delay, Event::Fault(event));
    }

    /// The next fault.
    fn fault(&mut self) {
        if self.healing || self.plan.faults.is_empty() {
            return;
        }
        let pause = self.plan.fault_interval;
        let jitter = self.faults.prng.below(pause.as_nanos() as u64);
        self.later(pause / 2 + Duration::from_nanos(jitter), FaultEvent::Next);
        let at = self.faults.prng.below(self.plan.faults.len() as u64) as usize;
        let fault = self.plan.faults[at];
        if self.inflict(fault) {
            let now = self.now();
            self.trace.line(now, None, None, "fault", || fault.name());
            self.totals.fault(fault);
        }
    }

    fn some_node(&mut self) -> Slot {
        self.faults.prng.below(self.nodes.len() as u64) as usize
    }

    fn mend_later(&mut self, mend: Mend) -> bool {
        let after = self.some_time();
        self.later(after, FaultEvent::Mend(mend));
        true
    }

    /// Does it, if it can be done now.
    fn inflict(&mut self, fault: Fault) -> bool {
        let slot = self.some_node();
        let runs = self.nodes[slot].process.is_some();
        match fault {
            Fault::Loss | Fault::Duplicates | Fault::Stragglers => self.bad_messages(fault),
            Fault::CutOneWay | Fault::Partition | Fault::Isolate => self.cut(fault, slot),
            Fault::SlowLink => {
                let other = self.some_node();
                let delay = ms(self.faults.prng.below(1_500));
                self.network.slow.insert((slot, other), delay);
                slot != other && self.mend_later(Mend::SlowLink(slot, other))
            }
            Fault::Filter => {
                let kinds = Kind::ALL;
                let kind = kinds[self.faults.prng.below(kinds.len() as u64) as usize];
                self.network.filter = Some((slot, kind));
                self.mend_later(Mend::Filter)
            }
            Fault::SnapshotDamage => {
                let damages = [Damage::Flip, Damage::Cut, Damage::Rot];
                self.network.damage = Some(damages[self.faults.prng.below(3) as usize]);
                self.mend_later(Mend::Damage)
            }
            Fault::Pause | Fault::Stall => runs && self.halt(fault, slot),
            Fault::Kill | Fault::PowerLoss => {
                runs && {
                    self.crash(slot, fault == Fault::PowerLoss);
                    true
                }
            }
            Fault::KillMidTurn | Fault::PowerLossMidTurn => {
                let effects = self.faults.prng.below(60) as u32;
                self.nodes[slot].doomed = Some((effects, fault == Fault::PowerLossMidTurn));
                runs
            }
            Fault::Blackout => self.blackout(),
            Fault::SlowDisk | Fault::FailedSync | Fault::FailedEngine | Fault::FullDisk => {
                runs && self.bad_disk(fault, slot)
            }
            Fault::FileDamage => self.damage_some_file(slot),
            Fault::BitFlip | Fault::Wipe if self.damage.lasts() => false,
            Fault::BitFlip => runs && self.may_lose(slot) && self.damage_log(slot),
            Fault::Wipe => {
                runs && self.may_lose(slot) && {
                    self.crash(slot, true);
                    self.is_damaged(slot);
                    true
                }
            }
            Fault::ClockJump | Fault::WallJump | Fault::WallStop => self.bad_clock(fault, slot),
        }
    }

    fn blackout(&mut self) -> bool {
        for slot in 0..self.nodes.len() {
            if self.nodes[slot].process.is_some() {
                self.crash(slot, true);
            }
        }
        true
    }

    fn bad_clock(&mut self, fault: Fault, slot: Slot) -> bool {
        match fault {
            Fault::ClockJump => {
                let by = self.some_time();
                self.nodes[slot].clock.jump(by);
                self.faults.clock_jumps += by;
                true
            }
            Fault::WallJump => {
                let offset = self.faults.prng.below(40_000) as i64 - 20_000;
                self.nodes[slot].clock.set_wall(offset);
                true
            }
            _ => {
                let now = self.now();
                self.nodes[slot].clock.stop_wall(now);
                self.mend_later(Mend::Wall(slot))
            }
        }
    }

    fn bad_messages(&mut self, fault: Fault) -> bool {
        let loss = self.plan.loss;
        match fault {
            Fault::Loss => {
                self.network.loss = Some(loss);
                self.mend_later(Mend::Loss)
            }
            Fault::Duplicates => {
                self.network.duplicates = Some(loss);
                self.mend_later(Mend::Duplicates)
            }
            _ => {
                self.network.stragglers = Some(loss);
                self.mend_later(Mend::Stragglers)
            }
        }
    }

    fn cut(&mut self, fault: Fault, slot: Slot) -> bool {
        let count = self.nodes.len();
        let mut links = Vec::new();
        match fault {
            Fault::CutOneWay => {
                let other = (slot + 1 + self.faults.prng.below(count as u64 - 1) as usize) % count;
                links.push((slot, other));
            }
            Fault::Isolate => {
                for other in (0..count).filter(|other| *other != slot) {
                    links.extend([(slot, other), (other, slot)]);
                }
            }
            _ => {
                let sides: Vec<bool> = (0..count).map(|_| self.faults.prng.one_in(2)).collect();
                for (a, b) in (0..count).flat_map(|a| (0..count).map(move |b| (a, b))) {
                    if sides[a] != sides[b] {
                        links.push((a, b));
                    }
                }
            }
        }
        self.network.cut.extend(links.iter().copied());
        !links.is_empty() && self.mend_later(Mend::Cut(links))
    }

    fn halt(&mut self, fault: Fault, mut slot: Slot) -> bool {
        if fault == Fault::Stall
            && self.faults.prng.one_in(2)
            && let Some((led, _)) = self.some_leader()
        {
            slot = led;
        }
        let until = self.now() + self.some_time();
        if fault == Fault::Pause {
            self.nodes[slot].paused_until = until;
            return true;
        }
        let actors = [Actor::Applier, Actor::Applier, Actor::Log, Actor::Range, Actor::Build];
        let actors = [&actors[..], &Actor::ALL[..]].concat();
        let mut actor = actors[self.faults.prng.below(actors.len() as u64) as usize];
        if !self.plan.options.admin.is_empty() && self.faults.prng.one_in(2) {
            // An admin request made now reaches the other nodes long before the stalled node.
            if self.faults.prng.one_in(2) {
                actor = Actor::Applier;
            }
            self.admin_soon(slot);
        }
        self.nodes[slot].stalled = Some((actor, until));
        if actor == Actor::Log {
            self.lose_unsynced(slot);
        }
        true
    }

    /// Something is asked for on the node, and once more in a moment.
    fn admin_soon(&mut self, slot: Slot) {
        self.admin_on(slot);
        let soon = ms(5 + self.faults.prng.below(60));
        self.later(soon, FaultEvent::AdminOn(slot));
    }

    /// Where much is not synced a loss of power takes much, now and then.
    fn lose_unsynced(&mut self, slot: Slot) {
        if self.plan.faults.contains(&Fault::PowerLossMidTurn) && self.faults.prng.one_in(3) {
            let effects = 20 + self.faults.prng.below(300) as u32;
            self.nodes[slot].doomed = Some((effects, true));
        }
    }

    fn bad_disk(&mut self, fault: Fault, slot: Slot) -> bool {
        let disk = self.nodes[slot].machine.disk.clone();
        match fault {
            Fault::SlowDisk => {
                self.nodes[slot].disk_factor = 100;
                if !self.plan.options.admin.is_empty() && self.faults.prng.one_in(2) {
                    self.admin_soon(slot);
                }
                if self.faults.prng.one_in(2) {
                    self.merge_from(slot);
                }
                self.lose_unsynced(slot);
                self.mend_later(Mend::Disk(slot))
            }
            Fault::FailedSync => {
                self.faults.expected.insert(slot);
                disk.fail_syncs_after(self.faults.prng.below(20));
                true
            }
            Fault::FailedEngine => {
                let writes = self.faults.prng.below(20);
                self.fail_engine(slot, writes);
                true
            }
            Fault::FullDisk if self.faults.prng.one_in(3) => {
                // Tables take more room than a log, and are refused it first.
                let writes = self.faults.prng.below(200);
                self.fail_engine(slot, writes);
                self.mend_later(Mend::Disk(slot))
            }
            _ => {
                self.faults.expected.insert(slot);
                let room = self.faults.prng.below(200 << 10);
                disk.set_capacity(Some(disk.used() + room));
                self.mend_later(Mend::Disk(slot))
            }
        }
    }

    /// A fault ends.
    fn mend(&mut self, mend: Mend) {
        match mend {
            Mend::Loss => self.network.loss = None,
            Mend::Duplicates => self.network.duplicates = None,
            Mend::Stragglers => self.network.stragglers = None,
            Mend::Cut(links) => self.network.cut.retain(|link| !links.contains(link)),
            Mend::SlowLink(from, to) => drop(self.network.slow.remove(&(from, to))),
            Mend::Filter => self.network.filter = None,
            Mend::Damage => self.network.damage = None,
            Mend::Disk(slot) => {
                self.nodes[slot].disk_factor = 1;
                self.nodes[slot].machine.disk.set_capacity(None);
                self.nodes[slot].machine.engine.repair();
            }
            Mend::Wipe(slot) => self.wipe(slot),
            Mend::Wall(slot) => self.nodes[slot].clock.set_wall(0),
        }
    }
}
