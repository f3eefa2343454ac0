//! The names in a data folder; `data_folder` has a picture of them.

use std::path::Path;

pub(crate) const ENGINE: &str = "engine";
pub(crate) const LOG: &str = "log";
pub(crate) const SNAPSHOTS: &str = "snap";
pub(crate) const HISTORY: &str = "history";
pub(crate) const AUDIT: &str = "audit";

/// While a data folder has this file, its node takes the first line for a password of root.
pub(crate) const ROOT_PASSWORD: &str = "ROOT-PASSWORD";

/// Whether a node has been started on this data folder.
pub(crate) fn holds_data(folder: &Path) -> bool {
    base::may_wait();
    folder.join(ENGINE).exists()
}
