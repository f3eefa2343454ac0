//! The names in a data directory; crate `data-dir` has a picture of them.

use std::path::Path;

/// The directory of RocksDB.
pub const ENGINE: &str = "engine";
/// The directory of the Raft log.
pub const LOG: &str = "log";
/// The directory of region snapshots in transit, and of files of imports.
pub const SNAPSHOTS: &str = "snap";
/// The directory of the console's charts and events.
pub const HISTORY: &str = "history";
/// The directory of the audit log.
pub const AUDIT: &str = "audit";
/// The file with the last known addresses of the cluster's members.
pub const MEMBERS: &str = "members";
/// The file with a copy of the store's identity, for a start that cannot read the engine.
pub const IDENTITY: &str = "identity";
/// The file that lists recent repairs and rejoins.
pub const DISK_HISTORY: &str = "disk-history";
/// The file that exists while the node replaces its damaged store.
pub const REJOIN: &str = "rejoin";

/// While a data folder has this file, its node takes the first line for a password of root.
pub const ROOT_PASSWORD: &str = "ROOT-PASSWORD";

/// Whether a node has been started on this data folder.
pub fn holds_data(folder: &Path) -> bool {
    base::may_wait();
    folder.join(ENGINE).exists() || is_rejoining(folder)
}

/// Whether the node has asked for the removal of its damaged store, and has no new store yet.
pub fn is_rejoining(folder: &Path) -> bool {
    base::may_wait();
    folder.join(REJOIN).exists()
}
