//! The names in a data folder; `data_folder` has a picture of them.

use std::path::Path;

pub(crate) const ENGINE: &str = "engine";
pub(crate) const LOG: &str = "log";
pub(crate) const SNAPSHOTS: &str = "snap";
pub(crate) const HISTORY: &str = "history";
pub(crate) const AUDIT: &str = "audit";
pub(crate) const MEMBERS: &str = "members";
pub(crate) const IDENTITY: &str = "identity";
pub(crate) const DISK_HISTORY: &str = "disk-history";
pub(crate) const REJOIN: &str = "rejoin";

/// While a data folder has this file, its node takes the first line for a password of root.
pub(crate) const ROOT_PASSWORD: &str = "ROOT-PASSWORD";

/// Whether a node has been started on this data folder.
pub(crate) fn holds_data(folder: &Path) -> bool {
    base::may_wait();
    folder.join(ENGINE).exists() || is_rejoining(folder)
}

/// Whether the node has asked for the removal of its damaged store, and has no new store yet.
pub(crate) fn is_rejoining(folder: &Path) -> bool {
    base::may_wait();
    folder.join(REJOIN).exists()
}
