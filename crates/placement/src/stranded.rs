//! Regions that lost their majority, and how far they are rescued.

use std::collections::BTreeMap;

use base::{Instant, StoreId};
use proto::metapb;

/// A rescue that a user began.
#[derive(Debug)]
pub(crate) struct Rescue {
    pub(crate) lost: Vec<StoreId>,
    /// Distinguishes this rescue from the previous rescue.
    pub(crate) step: u64,
    pub(crate) is_confirmed: bool,
    pub(crate) until: Instant,
    /// Copies of regions that cannot decide, by store.
    pub(crate) reports: BTreeMap<StoreId, Vec<metapb::Region>>,
    pub(crate) plan: Option<Vec<Stranded>>,
}

/// A region that cannot decide without the lost stores.
#[derive(Clone, Debug, PartialEq)]
pub struct Stranded {
    /// As it was last.
    pub region: metapb::Region,
    /// Stores that live and have a copy.
    pub left: Vec<StoreId>,
    /// Whether it is led again.
    pub is_led: bool,
}
