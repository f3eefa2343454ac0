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
//! | files | what |
//! | --- | --- |
//! | `kv`, `batch`, `raw`, `txn`, `deadlock`, `errors` | calls on the store |
//! | `backup` | backups, restores and imports: the stores' side and the commands' side |
//! | `external` | outside storage as embedding programs name it |
//! | `pd`, `etcd`, `keyspace`, `resource_manager`, `members` | calls on the placement driver |
//! | `host_status` | their errors |
//! | `store_handle`, `mailbox`, `latch_table`, `read_queue`, `memory` | the way to the store |
//! | `placement_host`, `placement_link`, `network` | the placement driver and other nodes |
//! | `reporter`, `splitter`, `safe_ts`, `gc`, `gc_handle`, `quiet` | background work |
//! | `start_up`, `founding`, `keyspace_borders`, `hand_over` | how a node starts and stops |
//! | `runtime`, `clock`, `backoff`, `metrics`, `slow_score`, `stall` | time and counters |
//!
//! Where to start: `store_handle` for the way of a read and a write, then `raw`.

mod backoff;
pub mod backup;
mod batch;
pub mod clock;
pub mod deadlock;
mod errors;
pub mod etcd;
pub mod external;
pub mod founding;
pub mod gc;
mod gc_handle;
pub mod hand_over;
mod host_status;
pub mod keyspace;
pub mod keyspace_borders;
pub mod kv;
mod latch_table;
pub mod mailbox;
pub mod members;
pub mod memory;
pub mod metrics;
pub mod network;
pub mod pd;
pub mod placement_host;
pub mod placement_link;
pub mod quiet;
mod raw;
mod read_queue;
pub mod reporter;
pub mod resource_manager;
pub mod runtime;
pub mod safe_ts;
mod slow_score;
mod splitter;
mod stall;
pub mod start_up;
pub mod store_handle;
pub mod testing;
pub mod txn;

pub use backup::import;
pub use kv::KvService;
pub use network::Network;
pub use runtime::Runtime;

/// The line of TiKV that this node is compatible with: what clients that look at a store's version
/// go by.
pub const COMPATIBLE_VERSION: &str = "8.5.0";
