//! Calls that read and change settings, schedulers and pauses.

use std::time::Duration;

use base::{Instant, StoreId};

use super::{Answer, Plan, of_rows};
use crate::config::schedulers::{EVICT_LEADER, GRANT_LEADER, SchedulerState};
use crate::config::{self, Checker, Config, Maintenance, Shown, StoreSettings, short};
use crate::gc::{collector, life_time};
use crate::{Change, Placement, RowChanges, SettingValue, Settings};

impl Placement {
    /// Sets the base settings from the node's configuration. Settings made by users take
    /// precedence.
    pub fn configure(&mut self, settings: Settings) {
        self.config.configure(settings);
        self.refresh_rules();
    }

    /// The settings in effect.
    pub fn settings(&self) -> &Settings {
        self.config.settings()
    }

    /// All settings by name, as they are in effect; then those that are only remembered.
    pub fn all_settings(&self) -> Answer<Vec<Shown>> {
        self.require_bootstrap()?;
        Ok(self.config.list(self.cluster.replicas()))
    }

    /// Changes settings by their names, with or without the section before it (`schedule.`). All or
    /// none: refused if one is not known or has no such value.
    pub fn change_settings(&self, changes: &[(&str, &str)]) -> Plan<()> {
        let of_default = ["max-replicas", "location-labels", "isolation-level"];
        if changes.iter().any(|(name, _)| of_default.contains(&short(name))) {
            self.rules.check_own_default()?;
        }
        let mut rows = RowChanges::default();
        let mut scheduling = Vec::new();
        for &(name, value) in changes {
            match name {
                collector::SETTING => self.gc().plan_collector(value, &mut rows)?,
                life_time::SETTING => self.gc().plan_life_time(value, &mut rows)?,
                _ => scheduling.push((name, value)),
            }
        }
        rows.extend(self.config.plan(self.cluster.meta(), &scheduling)?);
        Ok(Change { rows, reply: () })
    }

    /// Whether a new cluster would take these settings.
    pub fn check_settings(changes: &[(&str, &str)]) -> Answer<()> {
        config::check_settings(changes)
    }

    /// Whether a setting has this value, however the value is spelt.
    pub fn has_setting(&self, name: &str, value: &str) -> bool {
        self.config.has_setting(name, value, self.cluster.replicas())
    }

    /// Changes settings temporarily; a zero duration restores the previous values. The next
    /// placement driver does not keep the change.
    pub fn change_settings_for(
        &mut self,
        changes: &[(&str, &str)],
        time: Duration,
        now: Instant,
    ) -> Answer<()> {
        self.config.change_for(changes, time, now)?;
        self.refresh_rules();
        Ok(())
    }

    /// The weights and limits of a store.
    pub fn store_settings(&self, id: StoreId) -> StoreSettings {
        self.config.store(id)
    }

    /// Changes weights and limits of a store by their names: `leader-weight`, `region-weight`,
    /// `add-peer`, `remove-peer`, `driver-priority`.
    pub fn change_store(&self, id: StoreId, changes: &[(&str, f64)]) -> Plan<()> {
        self.cluster.live_store(id.0)?;
        Config::plan_store(id, changes).map(of_rows)
    }

    /// Changes weights and limits for all stores, including stores that join later.
    pub fn change_all_stores(&self, changes: &[(&str, f64)]) -> Plan<()> {
        self.config.plan_all_stores(self.cluster.records().keys().copied(), changes).map(of_rows)
    }

    /// Pauses a checker for `time`; a zero duration resumes it. Orders already given remain in
    /// force.
    pub fn pause_checker(&mut self, checker: Checker, time: Duration, now: Instant) {
        self.config.pause_checker(checker, time, now);
    }

    /// Whether the checker is paused.
    pub fn is_checker_paused(&self, checker: Checker, now: Instant) -> bool {
        self.config.is_paused(checker.name(), now)
    }

    /// The schedulers that there are.
    pub fn schedulers(&self, now: Instant) -> Vec<SchedulerState> {
        self.config.schedulers(now)
    }

    /// The default schedulers that a user removed.
    pub fn removed_schedulers(&self) -> Vec<&'static str> {
        self.config.removed_schedulers()
    }

    /// The stores that are to lead nothing.
    pub fn evicted_stores(&self) -> Vec<StoreId> {
        self.stores_of_scheduler(EVICT_LEADER)
    }

    /// The stores that a scheduler takes leaders from or gives leaders to.
    pub fn stores_of_scheduler(&self, name: &str) -> Vec<StoreId> {
        self.config.stores_of_scheduler(name)
    }

    /// Adds a scheduler: a removed default scheduler, or the scheduler that evicts all leaders from
    /// `store`, or grants it all leaders. The reply says whether anything changed.
    pub fn add_scheduler(&self, name: &str, store: Option<StoreId>, time_ms: u64) -> Plan<bool> {
        if let (EVICT_LEADER | GRANT_LEADER, Some(store)) = (name, store) {
            self.cluster.live_store(store.0)?;
        }
        self.config.plan_scheduler(name, store, time_ms)
    }

    /// Removes a scheduler. For a scheduler of stores, `NAME-STORE` selects a single store.
    pub fn remove_scheduler(&self, name: &str) -> Plan<()> {
        self.config.plan_scheduler_removal(name)
    }

    /// Pauses one scheduler, or all schedulers, for `time`; a zero duration resumes.
    pub fn pause_scheduler(&mut self, name: &str, time: Duration, now: Instant) -> Answer<()> {
        self.config.pause_scheduler(name, time, now)
    }

    /// The settings of a scheduler.
    pub fn scheduler_settings(&self, scheduler: &str) -> Vec<(&'static str, SettingValue)> {
        self.config.scheduler_settings(scheduler)
    }

    /// Changes settings of a scheduler atomically.
    pub fn change_scheduler(&self, scheduler: &str, changes: &[(&str, &str)]) -> Plan<()> {
        self.config.plan_scheduler_settings(scheduler, changes)
    }

    /// Names of the ranges that users want scattered.
    pub fn scattered_ranges(&self) -> Vec<String> {
        self.config.scattered_ranges()
    }

    /// Keeps the name of such a range, or forgets it. The reply says whether anything changed.
    pub fn name_scattered_range(&self, name: &str, is_there: bool) -> Plan<bool> {
        self.config.plan_scattered_range(name, is_there)
    }

    /// The maintenance task that is under way.
    pub fn maintenance(&self) -> Option<Maintenance> {
        self.config.maintenance()
    }

    /// Begins a task, unless a task is under way: then that task is the reply.
    pub fn begin_maintenance(&self, task: &Maintenance) -> Plan<Option<Maintenance>> {
        self.config.begin_maintenance(task)
    }

    /// Ends the task of this type if it has this id. The reply is the task of this type.
    pub fn end_maintenance(&self, kind: &str, id: &str) -> Change<Option<Maintenance>> {
        self.config.end_maintenance(kind, id)
    }
}
