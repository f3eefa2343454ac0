//! Regions that lost their majority, and how far they are rescued.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base::{Instant, KeyRange, RegionId, StoreId};
use proto::metapb;

/// A rescue that a user began.
#[derive(Debug)]
pub(crate) struct Rescue {
    pub(crate) lost: Vec<StoreId>,
    /// Distinguishes a round from all earlier rounds, those of the previous rescue too.
    pub(crate) step: u64,
    pub(crate) is_confirmed: bool,
    pub(crate) until: Instant,
    pub(crate) is_finished: bool,
    /// The replicas reported in this round, by store.
    pub(crate) reports: BTreeMap<StoreId, Vec<metapb::Region>>,
    /// Stores of an earlier release, which report only their replicas without a majority.
    pub(crate) partial: BTreeSet<StoreId>,
    /// Unused ids for empty regions and their peers.
    pub(crate) ids: Range<u64>,
    /// The result of the last round.
    pub(crate) plan: Option<Plan>,
}

/// The work that a round has found.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The regions of this round, and as led those of earlier rounds.
    pub(crate) stranded: Vec<Stranded>,
    /// Replicas that newer regions have replaced.
    pub(crate) outdated: Vec<(StoreId, RegionId)>,
    pub(crate) holes: Vec<Hole>,
    /// The holes of earlier rounds that empty regions have closed.
    pub(crate) filled: Vec<KeyRange>,
}

impl Plan {
    /// Keeps the finished work of the previous round on record.
    pub(crate) fn follow(&mut self, before: Plan) {
        let open: BTreeSet<u64> = self.stranded.iter().map(|it| it.region.id).collect();
        let led = before.stranded.into_iter().filter(|it| !open.contains(&it.region.id));
        self.stranded.extend(led.map(|stranded| Stranded { is_led: true, ..stranded }));
        self.stranded.sort_by_key(|stranded| stranded.region.id);
        assert!(self.filled.is_empty(), "a plan follows one round");
        let ordered = before.holes.into_iter().filter(|hole| hole.filling.is_some());
        let is_closed = |range: &KeyRange| self.holes.iter().all(|hole| hole.range != *range);
        let closed = ordered.map(|hole| hole.range).filter(is_closed);
        self.filled = before.filled.into_iter().chain(closed).collect();
    }
}

/// Keys of which no store that lives has a replica.
#[derive(Debug)]
pub(crate) struct Hole {
    pub(crate) range: KeyRange,
    /// Why the hole is not filled yet.
    pub(crate) waits: Option<String>,
    /// The empty region that is ordered. Never changed: its store may have made the region.
    pub(crate) filling: Option<metapb::Region>,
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
