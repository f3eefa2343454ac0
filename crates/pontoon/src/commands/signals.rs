//! SIGTERM and SIGINT while no node serves. The handler itself ends the process: the main thread
//! may be stuck in a system call, and PID 1 gets no signal for which it has no handler. The signals
//! of a serving node, SIGHUP too, are handled in `start`.
//!
//! The exit runs no destructor, so RocksDB cannot abort. For the data it is a crash, which every
//! step of a start survives.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;

pub(super) struct Signals {
    exits_at_once: Arc<AtomicBool>,
    was_sent: Arc<AtomicBool>,
}

impl Signals {
    /// From now on SIGTERM and SIGINT end the process with exit code 0, and SIGHUP does not end it.
    pub(super) fn exit_at_once() -> io::Result<Self> {
        let (exits_at_once, was_sent) = (Arc::new(AtomicBool::new(true)), Arc::default());
        for signal in [SIGTERM, SIGINT] {
            flag::register(signal, Arc::clone(&was_sent))?;
            flag::register_conditional_shutdown(signal, 0, exits_at_once.clone())?;
        }
        flag::register(SIGHUP, Arc::default())?;
        Ok(Self { exits_at_once, was_sent })
    }

    /// Leaves the signals to the node, which stops in order.
    pub(super) fn node_serves(&self) {
        self.exits_at_once.store(false, Ordering::SeqCst);
    }

    /// Takes the signals back. Returns whether one has come meanwhile.
    pub(super) fn node_has_stopped(&self) -> bool {
        self.exits_at_once.store(true, Ordering::SeqCst);
        self.was_sent.load(Ordering::SeqCst)
    }
}
