//! The clocks and threads of a node, as its service sees them.

use std::time::Duration;

use base::Instant;
use runtime::{Cores, SimulatedMachine, Task};

use crate::cluster::platform::clock::Clock;
use crate::cluster::platform::executor::{Port, Work};

pub(crate) struct NodeMachine {
    pub(crate) clock: Clock,
    pub(crate) port: Port,
    /// Timestamps follow the clock in steps of so many milliseconds.
    pub(crate) stamp_step_ms: u64,
    pub(crate) cores: Cores,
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
