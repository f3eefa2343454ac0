//! The clocks and threads of a node, as its service sees them.

use std::time::Duration;

use base::Instant;
use runtime::{Cores, SimulatedMachine, Task};

use super::calls::Work;
use super::clock::Clock;
use super::event::{Event, Slot};
use super::txn::Port;
use super::world::World;

pub(super) struct NodeMachine {
    pub(super) clock: Clock,
    pub(super) port: Port,
    /// Timestamps follow the clock in steps of so many milliseconds.
    pub(super) stamp_step_ms: u64,
    pub(super) cores: Cores,
}

impl SimulatedMachine for NodeMachine {
    fn cores(&self) -> Cores {
        self.cores
    }

    fn now(&self) -> Instant {
        self.clock.local(self.port.now())
    }

    fn wall_ms(&self) -> u64 {
        self.clock.wall_ms(self.port.now())
    }

    fn stamp_ms(&self, time_ms: u64) -> u64 {
        time_ms - time_ms % self.stamp_step_ms
    }

    fn sleep(&self, time: Duration) -> Task {
        let port = self.port.clone();
        Box::pin(async move { port.sleep(time).await })
    }

    fn spawn(&self, task: Task) {
        self.port.spawn(task);
    }

    fn block(&self, work: Work) {
        self.port.block(work);
    }
}

impl World {
    /// Work that may wait for the disk takes a while: up to about a second, for which a client
    /// waits, and now and then much longer.
    pub(crate) fn work_later(&mut self, slot: Slot, work: Work) {
        let delay = self.interruption();
        let life = self.nodes[slot].life;
        self.queue.after(delay, Event::Work(slot, life, work));
    }

    /// Runs blocking work of a node, or postpones the work while the node is paused.
    pub(crate) fn work(&mut self, slot: Slot, work: Work) {
        let paused = self.nodes[slot].paused_until;
        if paused > self.now() {
            let life = self.nodes[slot].life;
            return self.queue.at(paused, Event::Work(slot, life, work));
        }
        work();
        self.take_requests(slot);
    }

    /// For how long a thread of a node may stand still.
    pub(crate) fn interruption(&mut self) -> Duration {
        let times = match self.prng.below(256) {
            0 => 400_000,
            1..4 => 60_000,
            4..16 => 10_000,
            _ => 1,
        };
        self.network.inside() * times
    }
}
