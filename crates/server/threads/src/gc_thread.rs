//! The "gc" thread, which sweeps old versions away and compacts where much was deleted.

use std::time::Duration;

use gc::Sweeper;
use node::local_store::Gc;
use rustix::time::{ClockId, clock_gettime};

use crate::{Running, spawn_aside};

/// The running GC thread. Dropping the value stops the thread and waits for its current work to
/// end.
pub struct SweeperThread {
    _stop: StopOnDrop,
    _running: Running,
}

struct StopOnDrop(Gc);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl SweeperThread {
    /// Runs `sweeper` until the returned value is dropped.
    pub fn start(sweeper: Sweeper) -> std::io::Result<Self> {
        let gc = sweeper.gc.clone();
        let thread = spawn_aside("gc", move || sweeper.run())?;
        Ok(Self { _stop: StopOnDrop(gc), _running: Running(vec![thread]) })
    }
}

/// Processor time used by the calling thread, excluding time spent waiting for a processor.
pub fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("it begins at zero")
}
