//! Which rows the stores of a cluster can read. A store refuses to run the placement driver on a
//! row that it does not know, so a new kind of row waits until all stores are new.
//!
//! A store names its *level* in the field `git_hash` of its record, which each start replaces. A
//! label would outlive a downgrade.

use base::StoreId;

use crate::Placement;

/// The first level with removals of etcd's keys. Level 0 is 8e9631b and before.
const LEVEL_OF_REMOVALS: u32 = 1;

/// The first level with users and roles.
pub(crate) const LEVEL_OF_USERS: u32 = 2;

/// The level of this release.
const LEVEL: u32 = LEVEL_OF_USERS;

const BEFORE_LEVEL: &str = "+level.";

/// The text for the record of a store of this release.
pub fn release() -> String {
    format!("{}{BEFORE_LEVEL}{LEVEL}", env!("CARGO_PKG_VERSION"))
}

/// The text of a store's record, as people are shown it.
pub fn without_level(release: &str) -> &str {
    release.split_once(BEFORE_LEVEL).map_or(release, |(version, _)| version)
}

pub(crate) fn level(release: &str) -> u32 {
    release.split_once(BEFORE_LEVEL).and_then(|(_, level)| level.parse().ok()).unwrap_or(0)
}

impl Placement {
    /// Whether all stores can read the removals of etcd's keys.
    pub fn all_read_removals(&self) -> bool {
        self.store_below(LEVEL_OF_REMOVALS).is_none()
    }

    /// A store of a lower level. A store that is down counts, since it may come back.
    pub(crate) fn store_below(&self, wanted: u32) -> Option<StoreId> {
        let mut stores = self.cluster.records().values().filter(|store| !store.is_tombstone());
        stores.find(|store| level(&store.meta.git_hash) < wanted).map(|it| StoreId(it.meta.id))
    }
}
