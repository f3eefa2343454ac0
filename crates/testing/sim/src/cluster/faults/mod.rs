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

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use base::Prng;
use storage::disk::Disk;

use super::damage::names_damage;
use super::event::{Actor, Event, Slot};
use super::network::{Damage, Kind};
use super::process::Machine;
use super::txn::Owner;
use super::world::{World, ms};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Messages and calls are lost.
    Loss,
    /// Messages come twice.
    Duplicates,
    /// Messages come very late, after those that were sent later.
    Stragglers,
    /// The link between two nodes is cut in one direction.
    CutOneWay,
    /// Two groups of nodes do not hear each other.
    Partition,
    /// A node is cut off from the other nodes in both directions.
    Isolate,
    /// Messages between two nodes are slow.
    SlowLink,
    /// One kind of message does not reach a node.
    Filter,
    /// The files of snapshots are cut short on their way, or a bit of them flips, on their way or
    /// once they are there.
    SnapshotDamage,
    /// A process stands still.
    Pause,
    /// One thread of a process stands still.
    Stall,
    /// A process ends.
    Kill,
    /// A process ends between two effects of a turn.
    KillMidTurn,
    /// A machine loses power.
    PowerLoss,
    /// A machine loses power between two effects of a turn.
    PowerLossMidTurn,
    /// All machines lose power.
    Blackout,
    /// A disk is a hundred times slower.
    SlowDisk,
    /// A sync of the log fails.
    FailedSync,
    /// A write or a sync of the engine fails, and so do all after it.
    FailedEngine,
    /// A disk is full: there is no room for the log, or for the engine.
    FullDisk,
    /// A bit flips in the raft log while its node does not run, or a segment's tail is zeroed.
    BitFlip,
    /// A part of a file of the engine cannot be read: a bit has flipped, or the disk returns EIO.
    FileDamage,
    /// A machine is lost with its data, and a new machine takes its place.
    Wipe,
    /// A monotonic clock jumps ahead.
    ClockJump,
    /// A wall clock is set.
    WallJump,
    /// A wall clock stops.
    WallStop,
}

impl Fault {
    /// Every kind of fault.
    pub const ALL: [Self; 26] = [
        Self::Loss,
        Self::Duplicates,
        Self::Stragglers,
        Self::CutOneWay,
        Self::Partition,
        Self::Isolate,
        Self::SlowLink,
        Self::Filter,
        Self::SnapshotDamage,
        Self::Pause,
        Self::Stall,
        Self::Kill,
        Self::KillMidTurn,
        Self::PowerLoss,
        Self::PowerLossMidTurn,
        Self::Blackout,
        Self::SlowDisk,
        Self::FailedSync,
        Self::FailedEngine,
        Self::FullDisk,
        Self::BitFlip,
        Self::FileDamage,
        Self::Wipe,
        Self::ClockJump,
        Self::WallJump,
        Self::WallStop,
    ];

    /// As it is written in lists.
    pub fn name(self) -> String {
        let mut name = String::new();
        for letter in format!("{self:?}").chars() {
            if letter.is_uppercase() && !name.is_empty() {
                name.push('-');
            }
            name.extend(letter.to_lowercase());
        }
        name
    }

    /// The kind of that name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|fault| fault.name() == name)
    }
}

/// The end of a fault.
#[derive(Clone, Debug)]
pub(crate) enum Mend {
    Loss,
    Duplicates,
    Stragglers,
    Cut(Vec<(Slot, Slot)>),
    SlowLink(Slot, Slot),
    Filter,
    Damage,
    Disk(Slot),
    Wipe(Slot),
    Wall(Slot),
}

pub(crate) struct Faults {
    pub(super) prng: Prng,
    /// A sync was told to fail, or the disk is full, so the process may end by itself.
    expected: BTreeSet<Slot>,
    /// A bit was flipped.
    pub(super) flipped: BTreeSet<Slot>,
}

impl Faults {
    pub(crate) fn new(prng: Prng) -> Self {
        Self { prng, expected: BTreeSet::new(), flipped: BTreeSet::new() }
    }

    /// Whether the process may end by itself.
    pub(crate) fn is_expected(&self, slot: Slot) -> bool {
        self.expected.contains(&slot)
    }

    pub(crate) fn may_be_damaged(&self, slot: Slot) -> bool {
        self.flipped.contains(&slot)
    }
}

impl World {
    /// The next fault.
    pub(crate) fn fault(&mut self) {
        if self.healing || self.plan.faults.is_empty() {
            return;
        }
        let pause = self.plan.fault_interval;
        let jitter = self.faults.prng.below(pause.as_nanos() as u64);
        self.queue.after(pause / 2 + Duration::from_nanos(jitter), Event::Fault);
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

    /// How long a fault lasts.
    fn some_time(&mut self) -> Duration {
        let most = [300, 1_500, 4_000, 12_000][self.faults.prng.below(4) as usize];
        ms(1 + self.faults.prng.below(most))
    }

    fn mend_later(&mut self, mend: Mend) -> bool {
        let after = self.some_time();
        self.queue.after(after, Event::Mend(mend));
        true
    }

    /// Does it, if it can be done now.
    pub(crate) fn inflict(&mut self, fault: Fault) -> bool {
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
                self.etcd.iter().for_each(|etcd| etcd.clock_jumped(by));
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
        self.queue.after(soon, Event::AdminOn(slot));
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

    /// After so many more writes the node's engine fails, and it stops.
    pub(crate) fn fail_engine(&mut self, slot: Slot, writes: u64) {
        self.faults.expected.insert(slot);
        self.nodes[slot].machine.engine.fail_after(writes);
    }

    /// Nodes like to end right after they promised something, or where something is half done: one
    /// time in so many.
    pub(crate) fn tempted(&mut self, slot: Slot, times: u64) {
        let power = self.plan.faults.contains(&Fault::PowerLossMidTurn);
        let may = power || self.plan.faults.contains(&Fault::KillMidTurn);
        if may && !self.healing && self.faults.prng.one_in(times) {
            let effects = self.faults.prng.below(4) as u32;
            self.nodes[slot].doomed.get_or_insert((effects, power));
        }
    }

    /// The process ends; the power may go too. It starts again after a while.
    pub(crate) fn crash(&mut self, slot: Slot, power: bool) {
        let now = self.now();
        self.trace.line(now, Some(slot), None, "crash", || format!("power loss: {power}"));
        let node = &mut self.nodes[slot];
        node.life += 1;
        node.doomed = None;
        node.stalled = None;
        node.paused_until = base::Instant::ZERO;
        self.executor.kill(Owner::Node(slot));
        if let Some(mut process) = node.process.take() {
            let writes = process.core.as_mut().filter(|core| !core.log_inbox.is_empty());
            if let Some(core) = writes.filter(|_| power && self.faults.prng.one_in(2)) {
                // A write was pending: part of the data may reach the disk, but without a sync.
                node.machine.disk.fail_syncs_after(0);
                core.writer.turn(&mut core.log_inbox, &mut store::LogOutbox::default());
            }
        }
        node.machine.disk.repair_syncs();
        node.machine.end(power.then_some(&mut self.faults.prng));
        self.faults.expected.remove(&slot);
        self.restart_later(slot);
    }

    /// The process starts again after a while.
    pub(crate) fn restart_later(&mut self, slot: Slot) {
        self.executor.kill(Owner::Node(slot));
        let node = &mut self.nodes[slot];
        if node.process.take().is_some() {
            node.life += 1;
            node.machine.end(None);
        }
        let life = node.life;
        if node.held {
            return;
        }
        let after = match self.faults.prng.one_in(4) {
            _ if self.healing => ms(200),
            // Before anybody has noticed.
            true => ms(1 + self.faults.prng.below(60)),
            false => self.some_time(),
        };
        self.queue.after(after, Event::Start(slot, life));
    }

    /// The node says that it cannot go on.
    pub(crate) fn stop_on(&mut self, slot: Slot, text: &str) {
        let now = self.now();
        self.trace.line(now, Some(slot), None, "stop", || text.to_owned());
        assert!(!names_damage(text), "no node stops for a damaged file: node {slot}: {text}");
        let room = self.nodes[slot].machine.disk.available(Path::new("log"));
        let expected = self.faults.expected.contains(&slot)
            || self.faults.flipped.contains(&slot)
            || room.is_ok_and(|room| room < u64::MAX);
        assert!(expected, "no node fails by itself: node {slot}: {text}");
        // After a failed sync nobody knows what is on the disk.
        self.crash(slot, true);
    }

    /// Marks the node's disk as unusable: a new machine will take the node's place.
    pub(crate) fn is_damaged(&mut self, slot: Slot) {
        self.executor.kill(Owner::Node(slot));
        let node = &mut self.nodes[slot];
        if node.process.take().is_some() {
            node.life += 1;
        }
        node.damaged = true;
        self.faults.flipped.remove(&slot);
        let after = if self.healing { ms(100) } else { self.some_time() };
        self.queue.after(after, Event::Mend(Mend::Wipe(slot)));
    }

    /// A fault ends.
    pub(crate) fn mend(&mut self, mend: Mend) {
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

    fn wipe(&mut self, slot: Slot) {
        let node = &mut self.nodes[slot];
        if !node.damaged {
            return;
        }
        node.damaged = false;
        node.machine = Machine::new();
        node.disk_factor = 1;
        self.damage.wiped(slot);
        if let Some(store) = node.store_id.take() {
            self.stores.remove(&store);
            self.lost_stores.insert(store);
        }
        self.start(slot);
    }
}
