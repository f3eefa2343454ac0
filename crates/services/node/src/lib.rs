//! TODO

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
