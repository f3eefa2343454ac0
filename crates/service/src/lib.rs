//! A node's call handling, and the background work for its regions and its cluster.
//!
//! ```text
//!   a call ──> KvService ──┬─ raw ─────┬─> StoreHandle ──> Mailbox ──> the store's actors
//!                          ├─ txn ─────┘                    (crate `store`, on the host's threads)
//!                          └─ batch: many calls in one message
//!   by itself: reporter, safe_ts, gc, splitter ──> PlacementLink ──┬─ PlacementHost: it runs here
//!                                                                  └─ Network: another node
//! ```
//!
//! Two hosts run this crate: `server`, on sockets and threads, and the simulator, on a network and
//! a clock that follow from a seed. The differences between the hosts are behind two seams:
//!
//! | seam | provides |
//! | --- | --- |
//! | [`Runtime`] | clocks, timers, tasks, and threads that may wait for the disk |
//! | [`Network`] | calls of other nodes |
//!
//! Locks and channels of `tokio::sync` need no runtime, so they are used as they are.
//!
//! | folder | subject |
//! | --- | --- |
//! | `kv` | calls on the store: raw, transactional, TiDB's plans |
//! | `backup` | backups, restores and imports: the stores' side and the commands' side |
//! | `pd`, `etcd` | calls on the placement driver |
//! | `local`, `driver` | the ways to this node's store and to the placement driver |
//! | `callers` | the node's copy of the users and roles, and the caller of a call |
//! | `memory`, `admission` | how much the node takes on: its memory, the pace of its disk |
//! | `priority`, `metering` | the order of waiting requests; their costs by SQL statement |
//! | `background`, `node` | unasked work; the steps of a start and a stop |
//! | `errors`, `metrics` | refusals in the words of the protocol; counters |
//! | `runtime`, `network`, `external` | the seams |
//!
//! Where to start: [`store_handle`] for the way of a read and a write, then `kv/raw`.

mod admission;
mod background;
pub mod backup;
pub mod callers;
mod driver;
mod errors;
pub mod etcd;
pub mod external;
pub mod kv;
mod local;
pub mod memory;
pub mod metering;
pub mod metrics;
pub mod network;
mod node;
pub mod pd;
mod priority;
pub mod runtime;
pub mod testing;

pub use background::{access_follower, gc, quiet, repair, reporter, scrub};
pub use backup::import;
pub use driver::{link as placement_link, members};
pub use kv::{KvService, deadlock, safe_ts, txn};
pub use local::{handle as store_handle, mailbox};
pub use network::Network;
pub use node::{founding, hand_over, keyspace_borders, start_up};
pub use pd::{keyspace, resource_manager};
pub use runtime::{Runtime, clock};

/// The placement driver's host, and the queue for etcd's keys beside it.
pub mod placement_host {
    pub use crate::driver::host::*;
    pub use crate::etcd::{EtcdQueue, QueueError as DeskError};
}

/// The line of TiKV that this node is compatible with: what clients that look at a store's version
/// go by.
pub const COMPATIBLE_VERSION: &str = "8.5.0";
