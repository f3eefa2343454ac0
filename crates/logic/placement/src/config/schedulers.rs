//! The schedulers by PD's names, and which of them run.

use std::time::Duration;

use base::{Instant, StoreId};
use proto::pdpb::ErrorType;

use super::{Config, GRANTED, evict_row, removed_row, store_row};
use crate::rows::RowKey;
use crate::{Change, PlacementError, RowChanges};

/// The schedulers that a user can pause and remove.
pub(crate) const BALANCE_LEADER: &str = "balance-leader-scheduler";
pub(crate) const BALANCE_REGION: &str = "balance-region-scheduler";
pub(crate) const BALANCE_HOT: &str = "balance-hot-region-scheduler";
pub(crate) const EVICT_SLOW: &str = "evict-slow-store-scheduler";
/// This scheduler exists while a store is to lead nothing.
pub(crate) const EVICT_LEADER: &str = "evict-leader-scheduler";
/// This scheduler exists while a store is granted leaders.
pub(crate) const GRANT_LEADER: &str = "grant-leader-scheduler";

/// Schedulers and checkers that always exist.
pub(crate) const DRIVER: &str = "driver-priority";
pub(crate) const SPLIT: &str = "split-checker";
pub(crate) const LOCATION: &str = "location-checker";
pub(crate) const MERGE: &str = "merge-checker";

/// The name that clients look for after requesting a scatter.
pub(crate) const SCATTER: &str = "scatter-region";

/// Schedulers that exist unless a user removes them.
const DEFAULT_SCHEDULERS: [&str; 4] = [BALANCE_LEADER, BALANCE_REGION, BALANCE_HOT, EVICT_SLOW];

/// PD's schedulers that have no use here, each with the reason.
const ABSENT_SCHEDULERS: [(&str, &str); 9] = [
    ("shuffle-leader", FOR_TESTS),
    ("shuffle-region", FOR_TESTS),
    ("shuffle-hot-region", FOR_TESTS),
    ("random-merge", FOR_TESTS),
    ("label", "a placement rule of the role follower keeps leaders off stores with a label"),
    ("evict-slow-trend", "evict-slow-store-scheduler moves the leaders off a slow store"),
    ("evict-stopping-store", "a stopping store gives up its leaders by itself"),
    ("balance-range", "scatter-range-scheduler spreads the regions of a key range"),
    ("grant-hot-region", "a placement rule keeps a key range on chosen stores"),
];

const FOR_TESTS: &str = "it disturbs a cluster for tests; operators move and merge regions by hand";

/// Clients look for these words.
const SCHEDULER_NOT_FOUND: &str = "[PD:scheduler:ErrSchedulerNotFound]scheduler not found";

/// The state of a scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchedulerState {
    /// As PD spells it.
    pub name: &'static str,
    /// For how long it has been paused, and for how long it still will be.
    pub paused: Option<(Duration, Duration)>,
}

impl Config {
    /// Whether the scheduler of this name is neither removed nor paused.
    pub(crate) fn runs(&self, scheduler: &str, now: Instant) -> bool {
        !self.is_removed(scheduler) && !self.is_paused(scheduler, now)
    }

    /// The schedulers that there are.
    pub(crate) fn schedulers(&self, now: Instant) -> Vec<SchedulerState> {
        let evicts = (!self.evicted().is_empty()).then_some(EVICT_LEADER);
        let grants = self.granted().next().map(|_| GRANT_LEADER);
        let there = DEFAULT_SCHEDULERS.into_iter().filter(|name| !self.is_removed(name));
        let state = |name: &'static str| {
            let pause = self.pauses.pause_of(name, now);
            let paused = pause.map(|(since, until)| (now.since(since), until.since(now)));
            SchedulerState { name, paused }
        };
        there.chain(evicts).chain(grants).map(state).collect()
    }

    /// The default schedulers that a user removed.
    pub(crate) fn removed_schedulers(&self) -> Vec<&'static str> {
        DEFAULT_SCHEDULERS.into_iter().filter(|name| self.is_removed(name)).collect()
    }

    /// The stores that a scheduler takes leaders from or gives leaders to.
    pub(crate) fn stores_of_scheduler(&self, name: &str) -> Vec<StoreId> {
        match name {
            EVICT_LEADER => self.evicted.keys().copied().collect(),
            GRANT_LEADER => self.granted().collect(),
            _ => Vec::new(),
        }
    }

    /// Plans a new scheduler: a removed default scheduler, or the scheduler that evicts all leaders
    /// from `store`, or grants it all leaders. The reply says whether anything changed.
    pub(crate) fn plan_scheduler(
        &self,
        name: &str,
        store: Option<StoreId>,
        time_ms: u64,
    ) -> Result<Change<bool>, PlacementError> {
        let mut rows = RowChanges::default();
        if [EVICT_LEADER, GRANT_LEADER].contains(&name) {
            let Some(store) = store else {
                return Err(PlacementError::refused("missing store id"));
            };
            let row = scheduler_row(name, store);
            if !self.has_row(&row) {
                rows.put(&RowKey::Setting(row), time_ms.to_string());
            }
        } else if DEFAULT_SCHEDULERS.contains(&name) {
            let row = removed_row(name);
            if !self.has_row(&row) {
                return Err(PlacementError::refused(
                    "[PD:scheduler:ErrSchedulerExisted]scheduler existed",
                ));
            }
            rows.delete(&RowKey::Setting(row));
        } else {
            let short = name.strip_suffix("-scheduler").unwrap_or(name);
            let absent = ABSENT_SCHEDULERS.iter().find(|(known, _)| *known == short);
            let why = absent.map(|(_, why)| format!(": {why}")).unwrap_or_default();
            let text = format!("unknown scheduler {name:?}: there is none of this name here{why}");
            return Err(PlacementError::refused(text));
        }
        let reply = !rows.is_empty();
        Ok(Change { rows, reply })
    }

    /// Plans the end of a scheduler. For a scheduler of stores, `NAME-STORE` selects a single
    /// store.
    pub(crate) fn plan_scheduler_removal(&self, name: &str) -> Result<Change<()>, PlacementError> {
        let mut rows = RowChanges::default();
        let of_stores = if name.starts_with(GRANT_LEADER) { GRANT_LEADER } else { EVICT_LEADER };
        let store = name.strip_prefix(of_stores).and_then(|rest| rest.strip_prefix('-'));
        let store = store.and_then(|id| id.parse().ok()).map(StoreId);
        if name == of_stores || store.is_some() {
            let ends = self.stores_of_scheduler(of_stores).into_iter();
            let ends = ends.filter(|id| store.is_none_or(|store| store == *id));
            ends.for_each(|id| rows.delete(&RowKey::Setting(scheduler_row(of_stores, id))));
        } else if DEFAULT_SCHEDULERS.contains(&name) && !self.is_removed(name) {
            rows.put(&RowKey::Setting(removed_row(name)), "removed");
        }
        if rows.is_empty() {
            let done = if of_stores == GRANT_LEADER { "granted" } else { "evicted" };
            let detail = store.map(|id| format!(": the leaders of store {id} are not {done}"));
            let text = format!("{SCHEDULER_NOT_FOUND}{}", detail.unwrap_or_default());
            return Err(PlacementError::refused_as(ErrorType::EntryNotFound, text));
        }
        Ok(Change { rows, reply: () })
    }

    /// Pauses one scheduler, or all schedulers, for `time`; a zero duration resumes.
    pub(crate) fn pause_scheduler(
        &mut self,
        name: &str,
        time: Duration,
        now: Instant,
    ) -> Result<(), PlacementError> {
        let there = self.schedulers(now).into_iter().map(|scheduler| scheduler.name);
        let meant: Vec<_> = there.filter(|known| name == "all" || *known == name).collect();
        if meant.is_empty() {
            return Err(PlacementError::refused_as(ErrorType::EntryNotFound, SCHEDULER_NOT_FOUND));
        }
        for name in meant {
            self.pauses.pause(name, time, now);
        }
        Ok(())
    }

    /// Plans that a store may lead again.
    pub(crate) fn plan_eviction_end(store: StoreId, rows: &mut RowChanges) {
        rows.delete(&RowKey::Setting(evict_row(store)));
    }
}

/// The row by which a scheduler of stores applies to a store.
fn scheduler_row(scheduler: &str, store: StoreId) -> String {
    if scheduler == GRANT_LEADER { store_row(store, GRANTED) } else { evict_row(store) }
}
