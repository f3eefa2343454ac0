//! Runtime control of scheduling by users and tools: settings, store weights and limits, the set of
//! schedulers, and pauses.
//!
//! Settings are rows, so they outlive this placement driver. Pauses and temporary settings are kept
//! in memory only.

use std::time::Duration;

use base::{Instant, StoreId};
use prost::Message;
use proto::metapb;
use proto::pdpb::ErrorType;

use crate::checkers::Checker;
use crate::chosen::{ALL_STORES, GRANTED, StoreSettings, evict_row, removed_row, store_row};
use crate::cluster::PEERS_PER_REGION;
use crate::gc::{collector, life_time};
use crate::label_syntax::check_key;
use crate::remembered::{HIGH_SPACE_RATIO, REMEMBERED, kept};
use crate::rows::RowKey;
use crate::schedule::wish::{
    BALANCE_HOT, BALANCE_LEADER, BALANCE_REGION, EVICT_LEADER, EVICT_SLOW, GRANT_LEADER,
};
use crate::settings::{ITEMS, Item, REPLICAS_MAX, Section, SettingValue, Settings, item};
use crate::{Change, Placement, PlacementError, RowChanges};

/// Largest limit and weight of a store.
const STORE_NUMBER_MAX: f64 = 1e9;

/// A store that was restarted and has been up for so long is not about to stop any more.
const EVICTED_AFTER_RESTART: Duration = Duration::from_secs(600);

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

impl Placement {
    /// Pauses a checker for `time`; a zero duration resumes it. Orders already given remain in
    /// force.
    pub fn pause_checker(&mut self, checker: Checker, time: Duration, now: Instant) {
        self.operators.pauses.pause(checker.name(), time, now);
    }

    /// Whether the checker is paused.
    pub fn is_checker_paused(&self, checker: Checker, now: Instant) -> bool {
        self.operators.pauses.pause_of(checker.name(), now).is_some()
    }

    /// The settings in effect.
    pub fn settings(&self) -> &Settings {
        self.operators.chosen.settings()
    }

    /// All settings by name, as they are in effect; then those that are only remembered.
    pub fn all_settings(&self) -> Result<Vec<Shown>, PlacementError> {
        if !self.is_bootstrapped() {
            return Err(PlacementError::NotBootstrapped);
        }
        let chosen = &self.operators.chosen;
        Ok(list(chosen.settings(), self.wanted_copies(), |name| chosen.text(name)))
    }

    /// Changes settings by their names, with or without the section before it (`schedule.`). All or
    /// none: refused if one is not known or has no such value.
    pub fn change_settings(&self, changes: &[(&str, &str)]) -> Result<Change<()>, PlacementError> {
        let of_default = ["max-replicas", "location-labels", "isolation-level"];
        if changes.iter().any(|(name, _)| of_default.contains(&short(name))) {
            self.check_own_default()?;
        }
        let mut rows = RowChanges::default();
        let mut scheduling = Vec::new();
        for &(name, value) in changes {
            match name {
                collector::SETTING => self.plan_collector(value, &mut rows)?,
                life_time::SETTING => self.plan_life_time(value, &mut rows)?,
                _ => scheduling.push((name, value)),
            }
        }
        rows.extend(self.plan_settings(&scheduling)?);
        Ok(Change { rows, reply: () })
    }

    /// Whether a new cluster would take these settings.
    pub fn check_settings(changes: &[(&str, &str)]) -> Result<(), PlacementError> {
        let mut settings = Settings::default();
        for (name, value) in changes {
            match short(name) {
                "max-replicas" => copies(value).map(drop)?,
                name => check(&mut settings, name, value)?,
            }
        }
        check_new_locations(&[], &settings)
    }

    /// Whether a setting has this value, however the value is spelt.
    pub fn has_setting(&self, name: &str, value: &str) -> bool {
        let mut changed = self.settings().clone();
        match short(name) {
            "max-replicas" => copies(value).is_ok_and(|it| it as usize == self.wanted_copies()),
            name => check(&mut changed, name, value).is_ok() && changed == *self.settings(),
        }
    }

    /// Like `change_settings`, but also allowed when the default placement rule was replaced.
    pub(crate) fn plan_settings(
        &self,
        changes: &[(&str, &str)],
    ) -> Result<RowChanges, PlacementError> {
        let mut rows = RowChanges::default();
        let mut settings = self.settings().clone();
        for (full, value) in changes {
            let name = short(full);
            if name == "max-replicas" {
                rows.put(&RowKey::Cluster, self.cluster_of_copies(value)?.encode_to_vec());
                continue;
            }
            check(&mut settings, name, value)?;
            rows.put(&RowKey::Setting(name.to_owned()), value.as_bytes().to_vec());
        }
        self.check_locations(&settings)?;
        self.check_space_ratios(&settings, changes)?;
        assert!(rows.len() == changes.len(), "one row each");
        Ok(rows)
    }

    /// Changes settings temporarily; a zero duration restores the previous values. The next
    /// placement driver does not keep the change.
    pub fn change_settings_for(
        &mut self,
        changes: &[(&str, &str)],
        time: Duration,
        now: Instant,
    ) -> Result<(), PlacementError> {
        let mut settings = self.settings().clone();
        for (name, value) in changes {
            if short(name) == "max-replicas" {
                return Err(refused("unsupported ttl config max-replicas: it can be set for good"));
            }
            check(&mut settings, short(name), value)?;
        }
        self.check_locations(&settings)?;
        self.check_space_ratios(&settings, changes)?;
        let chosen = &mut self.operators.chosen;
        for (name, value) in changes {
            chosen.set_for_a_while(short(name), (*value).to_owned(), now + time);
        }
        chosen.expire(now);
        self.refresh_rules();
        Ok(())
    }

    /// Checks changed location settings. Labels that are in effect already pass, because an earlier
    /// release may have accepted them.
    fn check_locations(&self, changed: &Settings) -> Result<(), PlacementError> {
        check_new_locations(&self.settings().location_labels, changed)
    }

    /// As in PD, `low-space-ratio` must lie above `high-space-ratio`. The latter has no effect
    /// here, so only a value that somebody has chosen is in the way, and only of a change.
    fn check_space_ratios(
        &self,
        changed: &Settings,
        changes: &[(&str, &str)],
    ) -> Result<(), PlacementError> {
        let chosen = self.operators.chosen.text(HIGH_SPACE_RATIO);
        let given = changes.iter().rfind(|(name, _)| short(name) == HIGH_SPACE_RATIO);
        let Some(text) = given.map(|(_, text)| *text).or(chosen) else { return Ok(()) };
        let kept = kept(HIGH_SPACE_RATIO).expect("it is remembered");
        let (high, low) = (kept.value(Some(text)), changed.low_space_ratio);
        let is_new = high != kept.value(chosen) || low != self.settings().low_space_ratio;
        if is_new && matches!(high, SettingValue::Ratio(high) if low <= high) {
            let text =
                format!("low-space-ratio {low} should be larger than high-space-ratio {text}");
            return Err(refused(text));
        }
        Ok(())
    }

    /// The cluster's description with another number of copies.
    fn cluster_of_copies(&self, text: &str) -> Result<metapb::Cluster, PlacementError> {
        let Some(meta) = self.cluster.meta else { return Err(PlacementError::NotBootstrapped) };
        Ok(metapb::Cluster { max_peer_count: copies(text)?, ..meta })
    }

    /// The weights and limits of a store.
    pub fn store_settings(&self, id: StoreId) -> StoreSettings {
        self.operators.chosen.store(id)
    }

    /// Changes weights and limits of a store by their names: `leader-weight`, `region-weight`,
    /// `add-peer`, `remove-peer`, `driver-priority`.
    pub fn change_store(
        &self,
        id: StoreId,
        changes: &[(&str, f64)],
    ) -> Result<Change<()>, PlacementError> {
        self.live_store(id.0)?;
        let mut rows = RowChanges::default();
        put_store_rows(id, changes, &mut rows)?;
        Ok(Change { rows, reply: () })
    }

    /// Changes weights and limits for all stores, including stores that join later.
    pub fn change_all_stores(&self, changes: &[(&str, f64)]) -> Result<Change<()>, PlacementError> {
        let mut rows = RowChanges::default();
        put_store_rows(ALL_STORES, changes, &mut rows)?;
        for id in self.cluster.stores.keys() {
            let own = changes.iter().map(|(name, _)| store_row(*id, name));
            let own = own.filter(|row| self.operators.chosen.has_row(row));
            own.for_each(|row| rows.delete(&RowKey::Setting(row)));
        }
        Ok(Change { rows, reply: () })
    }

    /// The schedulers that there are.
    pub fn schedulers(&self, now: Instant) -> Vec<SchedulerState> {
        let chosen = &self.operators.chosen;
        let evicts = (!chosen.evicted().is_empty()).then_some(EVICT_LEADER);
        let grants = chosen.granted().next().map(|_| GRANT_LEADER);
        let there = DEFAULT_SCHEDULERS.into_iter().filter(|name| !chosen.is_removed(name));
        let state = |name: &'static str| {
            let pause = self.operators.pauses.pause_of(name, now);
            let paused = pause.map(|(since, until)| (now.since(since), until.since(now)));
            SchedulerState { name, paused }
        };
        there.chain(evicts).chain(grants).map(state).collect()
    }

    /// The default schedulers that a user removed.
    pub fn removed_schedulers(&self) -> Vec<&'static str> {
        let chosen = &self.operators.chosen;
        DEFAULT_SCHEDULERS.into_iter().filter(|name| chosen.is_removed(name)).collect()
    }

    /// The stores that are to lead nothing.
    pub fn evicted_stores(&self) -> Vec<StoreId> {
        self.operators.chosen.evicted().keys().copied().collect()
    }

    /// The stores that a scheduler takes leaders from or gives leaders to.
    pub fn stores_of_scheduler(&self, name: &str) -> Vec<StoreId> {
        match name {
            EVICT_LEADER => self.evicted_stores(),
            GRANT_LEADER => self.operators.chosen.granted().collect(),
            _ => Vec::new(),
        }
    }

    /// Adds a scheduler: a removed default scheduler, or the scheduler that evicts all leaders from
    /// `store`, or grants it all leaders. The reply says whether anything changed.
    pub fn add_scheduler(
        &self,
        name: &str,
        store: Option<StoreId>,
        time_ms: u64,
    ) -> Result<Change<bool>, PlacementError> {
        let mut rows = RowChanges::default();
        if [EVICT_LEADER, GRANT_LEADER].contains(&name) {
            let Some(store) = store else { return Err(refused("missing store id")) };
            self.live_store(store.0)?;
            let row = scheduler_row(name, store);
            if !self.operators.chosen.has_row(&row) {
                rows.put(&RowKey::Setting(row), time_ms.to_string());
            }
        } else if DEFAULT_SCHEDULERS.contains(&name) {
            let row = removed_row(name);
            if !self.operators.chosen.has_row(&row) {
                return Err(refused("[PD:scheduler:ErrSchedulerExisted]scheduler existed"));
            }
            rows.delete(&RowKey::Setting(row));
        } else {
            let short = name.strip_suffix("-scheduler").unwrap_or(name);
            let absent = ABSENT_SCHEDULERS.iter().find(|(known, _)| *known == short);
            let why = absent.map(|(_, why)| format!(": {why}")).unwrap_or_default();
            let text = format!("unknown scheduler {name:?}: there is none of this name here{why}");
            return Err(refused(text));
        }
        let reply = !rows.is_empty();
        Ok(Change { rows, reply })
    }

    /// Removes a scheduler. For a scheduler of stores, `NAME-STORE` selects a single store.
    pub fn remove_scheduler(&self, name: &str) -> Result<Change<()>, PlacementError> {
        let mut rows = RowChanges::default();
        let of_stores = if name.starts_with(GRANT_LEADER) { GRANT_LEADER } else { EVICT_LEADER };
        let store = name.strip_prefix(of_stores).and_then(|rest| rest.strip_prefix('-'));
        let store = store.and_then(|id| id.parse().ok()).map(StoreId);
        if name == of_stores || store.is_some() {
            let ends = self.stores_of_scheduler(of_stores).into_iter();
            let ends = ends.filter(|id| store.is_none_or(|store| store == *id));
            ends.for_each(|id| rows.delete(&RowKey::Setting(scheduler_row(of_stores, id))));
        } else if DEFAULT_SCHEDULERS.contains(&name) && !self.operators.chosen.is_removed(name) {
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
    pub fn pause_scheduler(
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
            self.operators.pauses.pause(name, time, now);
        }
        Ok(())
    }

    /// Ends the leader eviction of stores that were restarted and have been up for a while since:
    /// the user or tool that requested the eviction has forgotten to end it.
    pub(crate) fn end_evictions(&self, now: Instant, rows: &mut RowChanges) {
        for (id, since_ms) in self.operators.chosen.evicted() {
            let Some(store) = self.store(*id) else { continue };
            let started_s = store.stats.as_ref().map_or(0, |stats| stats.start_time);
            let was_restarted = u64::from(started_s) * 1_000 > *since_ms;
            if was_restarted && now.since(store.up_since) >= EVICTED_AFTER_RESTART {
                tracing::warn!(store = %id, "the store leads again: it was restarted long ago");
                rows.delete(&RowKey::Setting(evict_row(*id)));
            }
        }
    }
}

/// The row by which a scheduler of stores applies to a store.
fn scheduler_row(scheduler: &str, store: StoreId) -> String {
    if scheduler == GRANT_LEADER { store_row(store, GRANTED) } else { evict_row(store) }
}

/// A setting: where it is shown, its name and its value.
type Shown = (Section, &'static str, SettingValue);

/// The default value of every setting.
pub fn default_settings() -> Vec<Shown> {
    list(&Settings::default(), PEERS_PER_REGION as usize, |_| None)
}

/// Whether a setting changes anything here. The others are kept for tools.
pub fn has_effect(name: &str) -> bool {
    name == "max-replicas" || item(name).is_some()
}

/// Lists the settings that have an effect, then the settings that are only remembered.
fn list<'a>(
    settings: &Settings,
    copies: usize,
    text: impl Fn(&'static str) -> Option<&'a str>,
) -> Vec<Shown> {
    let items = ITEMS.iter().map(|item| (item.section, item.name, (item.read)(settings)));
    let copies = SettingValue::Number(copies as u64);
    let copies = (Section::Replication, "max-replicas", copies);
    let remembered =
        REMEMBERED.iter().map(|(name, section, kept)| (*section, *name, kept.value(text(name))));
    items.chain([copies]).chain(remembered).collect()
}

fn put_store_rows(
    id: StoreId,
    changes: &[(&str, f64)],
    rows: &mut RowChanges,
) -> Result<(), PlacementError> {
    for (name, value) in changes {
        if *value <= 0.0 && ["add-peer", "remove-peer"].contains(name) {
            return Err(refused(format!(
                "the store limit {name} cannot be {value}: a limit is above 0; \
                 region-schedule-limit 0 stops the balancing of data"
            )));
        }
        if !(0.0..=STORE_NUMBER_MAX).contains(value) {
            let text = format!("{name} cannot be {value}: 0 to {STORE_NUMBER_MAX} can");
            return Err(refused(text));
        }
        assert!(StoreSettings::default().field(name).is_some(), "{name} is no such thing");
        rows.put(&RowKey::Setting(store_row(id, name)), value.to_string());
    }
    Ok(())
}

/// The name without its section.
fn short(name: &str) -> &str {
    let sections = ["schedule.", "replication.", "pd-server."];
    sections.iter().find_map(|section| name.strip_prefix(section)).unwrap_or(name)
}

/// Validates and sets one setting.
fn check(settings: &mut Settings, name: &str, value: &str) -> Result<(), PlacementError> {
    let checked = match (item(name), kept(name)) {
        (Some(Item { write, .. }), _) => write(settings, value),
        (None, Some(kept)) => kept.check(value),
        (None, None) => return Err(refused(format!("config item {name} not found"))),
    };
    checked.map_err(|why| refused(format!("{name}: {value:?}: {why}")))
}

fn copies(text: &str) -> Result<u32, PlacementError> {
    let copies = text.parse().ok().filter(|copies| (1..=REPLICAS_MAX).contains(copies));
    copies.ok_or_else(|| refused(format!("max-replicas: {text:?}: it must be 1 to {REPLICAS_MAX}")))
}

fn check_new_locations(known: &[String], changed: &Settings) -> Result<(), PlacementError> {
    for name in changed.location_labels.iter().filter(|name| !known.contains(name)) {
        check_key(name).map_err(|why| refused(format!("location-labels: {why}")))?;
    }
    check_isolation(changed)
}

fn check_isolation(settings: &Settings) -> Result<(), PlacementError> {
    let level = &settings.isolation_level;
    let mut labels = settings.location_labels.iter();
    if level.is_empty() || labels.any(|label| label.eq_ignore_ascii_case(level)) {
        return Ok(());
    }
    Err(refused(format!("isolation-level: {level:?} is none of the location-labels")))
}

fn refused(text: impl Into<String>) -> PlacementError {
    PlacementError::refused(text)
}
