//! Explanations. They keep no state and come from the view on which schedulers decide, so they are
//! true at the time of the request.

mod health;
mod obstacles;
mod repairs;
mod why;

use std::sync::Arc;

pub use self::health::{Health, HealthStatus, RegionCounts, TroubledRegions};
pub use self::repairs::{Repair, RepairState};
pub use self::why::Reasons;
use super::checkers;
use super::schedulers::{leaders, regions};
use super::site::Site;
use super::view::View;
use crate::RegionInfo;
use crate::config::schedulers::{BALANCE_LEADER, BALANCE_REGION};

/// How far regions are from what is asked for them. The names are PD's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Replication {
    /// The regions satisfy their rules.
    Replicated,
    /// Scheduling is working to satisfy the rules.
    InProgress,
    /// Nothing can be done just now.
    Pending,
}

impl Replication {
    /// As PD spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Replicated => "REPLICATED",
            Self::InProgress => "INPROGRESS",
            Self::Pending => "PENDING",
        }
    }
}

/// The status of a scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnosis {
    /// `disabled`, `paused`, `halted`, `scheduling`, `pending` or `normal`.
    pub status: &'static str,
    /// An explanation of the status; empty if there is no problem.
    pub summary: String,
}

impl View<'_> {
    /// The status of the leader or the data balancing scheduler; `None` for any other scheduler.
    pub(crate) fn diagnose(&self, scheduler: &str) -> Option<Diagnosis> {
        let is_leaders = scheduler == BALANCE_LEADER;
        if !is_leaders && scheduler != BALANCE_REGION {
            return None;
        }
        let said = |status, summary: &str| Some(Diagnosis { status, summary: summary.to_owned() });
        if self.config.is_removed(scheduler) {
            return said("disabled", "it was removed");
        }
        if self.config.is_paused(scheduler, self.now) {
            return said("paused", "");
        }
        if self.settings.halt {
            return said("halted", "halt-scheduling is true");
        }
        let running = self.controller.current().filter(|record| record.by == scheduler).count();
        if running > 0 {
            return said("scheduling", &format!("{running} region(s) on the way"));
        }
        let levels = if is_leaders { leaders::levels(self) } else { regions::levels(self, false) };
        let order = levels.high_first();
        let ends = order.first().zip(order.last());
        let Some((high, low)) = ends.filter(|(high, low)| levels.are_uneven(**high, **low)) else {
            return said("normal", "");
        };
        let what = if is_leaders { "leaders" } else { "data" };
        let text = format!("store {high} has more {what} than store {low}: ask why of these two");
        said("pending", &text)
    }

    /// How far regions are from what is asked for them.
    pub(crate) fn replication(&self, regions: &[Arc<RegionInfo>]) -> Replication {
        let regions = regions.iter().filter_map(|region| self.regions.get(region.id()));
        let states = regions.map(|region| self.replication_of(region));
        states.max().unwrap_or(Replication::Replicated)
    }

    fn replication_of(&self, region: &RegionInfo) -> Replication {
        let is_well = self.unready(region).is_empty() && region.down_peers.is_empty();
        if is_well && Site::of(self, region).is_whole() {
            return Replication::Replicated;
        }
        let id = region.id();
        let is_busy = self.controller.order(id).is_some() || self.controller.get(id).is_some();
        let can_be_mended = || checkers::check(self, region, |_| true).is_some();
        match is_busy || !is_well || can_be_mended() {
            true => Replication::InProgress,
            false => Replication::Pending,
        }
    }
}
