//! A node's process ends, and starts again, perhaps on a new machine.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use base::Prng;
use storage::disk::Disk;

use super::World;
use super::event::{Event, FaultEvent, Mend};
use crate::cluster::checks::damage::names_damage;
use crate::cluster::platform::executor::Owner;
use crate::cluster::platform::machine::Machine;
use crate::cluster::platform::{Slot, ms};

/// What the world knows of the faults so far.
pub(crate) struct Faults {
    pub(crate) prng: Prng,
    /// A sync was told to fail, or the disk is full, so the process may end by itself.
    pub(crate) expected: BTreeSet<Slot>,
    /// A bit was flipped.
    pub(crate) flipped: BTreeSet<Slot>,
    /// The sum of the jumps of all monotonic clocks.
    pub(crate) clock_jumps: Duration,
}

impl Faults {
    pub(crate) fn new(prng: Prng) -> Self {
        Self {
            prng,
            expected: BTreeSet::new(),
            flipped: BTreeSet::new(),
            clock_jumps: Duration::ZERO,
        }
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
    /// How long a fault lasts.
    pub(crate) fn some_time(&mut self) -> Duration {
        let most = [300, 1_500, 4_000, 12_000][self.faults.prng.below(4) as usize];
        ms(1 + self.faults.prng.below(most))
    }

    /// After so many more writes the node's engine fails, and it stops.
    pub(crate) fn fail_engine(&mut self, slot: Slot, writes: u64) {
        self.faults.expected.insert(slot);
        self.nodes[slot].machine.engine.fail_after(writes);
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
        self.queue.after(after, Event::Fault(FaultEvent::Mend(Mend::Wipe(slot))));
    }

    /// A new machine takes the place of a damaged one.
    pub(crate) fn wipe(&mut self, slot: Slot) {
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
