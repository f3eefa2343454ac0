//! Scheduling: keeps each region on enough stores, and the stores even.
//!
//! ```text
//!   Facts ──> View ──> checkers: one region ──> a Step ───────────────┐
//!                 └──> schedulers: the stores ──> Operator ── Next ──> Planned ──> Order
//!                                     by hand ──────^
//! ```
//!
//! | files | subject |
//! | --- | --- |
//! | `round`, `patrol` | the three parts of a round; which regions a round examines |
//! | `view`, `stores`, `site`, `level` | the value from which everything is decided |
//! | `checkers`, `schedulers` | the decisions |
//! | `operator`, `order`, `controller` | carrying a decision out, step by step |
//! | `recent`, `store_limit`, `damage` | brakes |
//! | `manual`, `scatter` | operators on request |
//! | `explain`, `removals` | health, and why something is not as it should be |

mod checkers;
mod controller;
mod damage;
mod explain;
mod level;
mod manual;
mod operator;
mod order;
mod patrol;
mod recent;
mod removals;
mod round;
mod scatter;
mod schedulers;
mod site;
mod store_limit;
mod stores;
mod view;

use base::{Instant, RegionId};

use self::controller::OperatorController;
pub use self::controller::{OperatorCounts, Origin, Record, RecordStatus};
pub use self::explain::{
    Diagnosis, Health, HealthStatus, Reasons, RegionCounts, Repair, RepairState, Replication,
    TroubledRegions,
};
pub(crate) use self::manual::driver_heir;
pub use self::operator::Operator;
pub use self::order::{Order, Planned, Step};
pub use self::removals::Progress;
pub(crate) use self::view::View;
use crate::cluster::Cluster;
use crate::config::Config;
use crate::config::schedulers::LOCATION;
use crate::regions::{RegionInfo, RegionMap};
use crate::rules::Rules;

/// The subjects that scheduling reads.
#[derive(Clone, Copy)]
pub(crate) struct Facts<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) config: &'a Config,
    pub(crate) regions: &'a RegionMap,
    pub(crate) rules: &'a Rules,
}

/// The memory of scheduling. A placement driver that takes over plans anew from the heartbeats.
#[derive(Debug, Default)]
pub(crate) struct Scheduling {
    controller: OperatorController,
    patrol: patrol::Patrol,
    timer: round::Timer,
    recent: recent::Recent,
    limits: store_limit::StoreLimits,
    removals: removals::Removals,
    scattered: scatter::Scattered,
    /// The latest time that is known, for calls that bring none.
    now: Instant,
    /// Every region's leader has reported since this placement driver began, or had the time.
    knows_all: bool,
    /// Data have begun to move for balance, and the stores are not even yet.
    is_balancing: bool,
}

impl Scheduling {
    pub(crate) fn controller(&self) -> &OperatorController {
        &self.controller
    }

    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    pub(crate) fn tick(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    pub(crate) fn knows_all(&self) -> bool {
        self.knows_all
    }

    /// The stores that are being removed, and how far that is.
    pub(crate) fn removals(&self, regions: &RegionMap) -> Vec<Progress> {
        self.removals.progress(regions)
    }

    /// A leader has reported: the region's order is over if the region has changed.
    pub(crate) fn heard(&mut self, region: &RegionInfo, is_news: bool, was_split: bool) {
        let id = region.id();
        if self.controller.order(id).is_some_and(|order| !order.fits(region)) {
            self.controller.withdraw(id);
        }
        // The split time of regions that predate this placement driver is unknown.
        if was_split && self.knows_all {
            self.recent.was_split(id);
        }
        self.patrol.note(is_news.then_some(id));
    }

    /// The next round examines these regions.
    pub(crate) fn hurry(&mut self, regions: impl Iterator<Item = RegionId>) {
        self.patrol.note(regions);
    }

    /// Withdraws the region's order, so that the next round examines the region.
    fn withdraw(&mut self, id: RegionId) {
        self.controller.withdraw(id);
        self.patrol.note([id]);
    }

    /// Begins a scheduler's operator.
    fn begin(
        &mut self,
        config: &Config,
        region: &RegionInfo,
        operator: Operator,
        by: &'static str,
        now: Instant,
    ) {
        if let Operator::TransferPeer(from, to) | Operator::TransferLearner(from, to) = operator {
            self.limits.spend(config, (from, to), region.approximate_size, now);
            if by == LOCATION {
                self.recent.leaves(region.id(), from, now);
            }
        }
        self.controller.begin(region, operator, by, now);
    }
}
