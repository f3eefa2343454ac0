//! The wishes of schedulers, and the schedulers' names.

use base::RegionId;

use crate::goals::Goal;
use crate::need::Need;

/// An action that a scheduler wants for a region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wish {
    pub(crate) region: RegionId,
    pub(crate) act: Act,
}

/// One step, or several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    /// After it the region is looked at anew.
    Need(Need),
    /// Stands until it is reached.
    Goal(Goal),
}

/// The schedulers that a user can pause and remove.
pub(crate) const BALANCE_LEADER: &str = "balance-leader-scheduler";
pub(crate) const BALANCE_REGION: &str = "balance-region-scheduler";
pub(crate) const BALANCE_HOT: &str = "balance-hot-region-scheduler";
pub(crate) const EVICT_SLOW: &str = "evict-slow-store-scheduler";
/// It exists while a store is to lead nothing.
pub(crate) const EVICT_LEADER: &str = "evict-leader-scheduler";
/// This scheduler exists while a store is granted leaders.
pub(crate) const GRANT_LEADER: &str = "grant-leader-scheduler";

/// The others are told where it stands in the way of somebody.
pub(crate) const DRIVER: &str = "driver-priority";
pub(crate) const CUT: &str = "split-checker";
pub(crate) const REPLICA: &str = "replica-checker";
pub(crate) const LOCATION: &str = "location-checker";
pub(crate) const MERGE: &str = "merge-checker";

/// The name that clients look for after requesting a scatter.
pub(crate) const SCATTER: &str = "scatter-region";
