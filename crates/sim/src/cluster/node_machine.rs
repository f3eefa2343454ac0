//! The clocks and threads of a node, as its service sees them.

use std::time::Duration;

use base::Instant;
use service::runtime::{Cores, SimulatedMachine, Task};

use super::calls::Work;
use super::clock::Clock;
use super::txn::Port;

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
