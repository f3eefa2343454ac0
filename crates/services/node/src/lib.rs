//! What all services of a node share: the way to its store and to the placement driver (PD), the
//! memory budget, metrics, and the background work. No gRPC service is defined here.
//!
//! ```text
//!   kv, feed, gc, etcd-api, pd-api, backup-api
//!      ├─▶ StoreHandle ──── mailbox ──▶ the store's shards; reads go to the engine
//!      └─▶ PlacementLink ─┬─ PD runs here ──▶ PlacementHost ──▶ the system region
//!                         └─ elsewhere ─────▶ Network ──▶ another node
//! ```
//!
//! | module | subject |
//! | --- | --- |
//! | [`local_store`] | reads and proposals at this node's store; its GC safe points |
//! | [`pd`] | PD on the leader of the system region, the link to it, the replica of etcd's keys |
//! | [`network`] | calls to other nodes, as values |
//! | [`lifecycle`] | bootstrap, startup, and the transfer of leaders before a stop |
//! | [`background`] | heartbeats, repair, scrub, idle flush, synchronization of users |
//! | [`splitter`] | region splits, with ids from PD |
//! | [`memory`], [`priority`], `admission` | admission control: memory, priorities, write stalls |
//! | [`errors`] | how a refusal looks on the wire |
//! | [`users`] | the user of a call, and the node's copy of users and roles |
//! | [`metrics`], [`metering`] | Prometheus metrics and the slow log; costs for Top SQL |
//! | [`testing`] | a PD over a stub store, for tests |
//!
//! Layer `services`: may use `common`, `client`, `engine`, `logic`, `backup` and other services,
//! but nothing of `server`. This is the lowest of the services, and uses none of the others. Time
//! and tasks come from a [`runtime::Runtime`] and other nodes from a [`Network`], so the simulator
//! runs the same code.
//!
//! Where to start: [`StoreHandle`], then [`PlacementLink`] and [`PlacementHost`].

mod admission;
pub mod background;
pub mod errors;
pub mod lifecycle;
pub mod local_store;
pub mod memory;
pub mod metering;
pub mod metrics;
pub mod network;
pub mod pd;
pub mod priority;
pub mod splitter;
pub mod testing;
pub mod users;

pub use self::local_store::handle::StoreHandle;
pub use self::network::Network;
pub use self::pd::host::PlacementHost;
pub use self::pd::link::PlacementLink;

/// The line of TiKV that this node is compatible with: what clients that look at a store's version
/// go by.
pub const COMPATIBLE_VERSION: &str = "8.5.0";
