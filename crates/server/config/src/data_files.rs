//! The names in a data folder; `data_folder` has a picture of them.

use std::path::Path;

pub const ENGINE: &str = "engine";
pub const LOG: &str = "log";
pub const SNAPSHOTS: &str = "snap";
pub const HISTORY: &str = "history";
pub const AUDIT: &str = "audit";
pub const MEMBERS: &str = "members";
pub const IDENTITY: &str = "identity";
pub const DISK_HISTORY: &str = "disk-history";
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
