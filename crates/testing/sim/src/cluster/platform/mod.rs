//! What the simulator has in the place of hardware and an operating system. Knows no node.

pub(crate) mod bucket;
pub(crate) mod clock;
pub(crate) mod cold_engine;
pub(crate) mod errand;
pub(crate) mod executor;
pub(crate) mod machine;
pub(crate) mod messages;
pub(crate) mod network;
pub(crate) mod trace;

use std::time::Duration;

/// A place where a node runs: an address. The stores that live there come and go.
pub(crate) type Slot = usize;

pub(crate) fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}
