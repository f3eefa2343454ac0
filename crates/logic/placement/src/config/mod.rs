//! The cluster's settings: the overrides that users made, and the values in effect.
//!
//! ```text
//!    the node's file ──> base ──┐
//!    rows setting/<name> ───────┼──> settings, stores, schedulers: what is in effect
//!    for a time, in memory ─────┘
//! ```
//!
//! Names of rows: a setting's own name; `store/<id>/<what>` for weights and limits of a store;
//! `scheduler/<name>` for a scheduler that somebody removed; `evict-leader/<id>` for a store that
//! shall lead nothing; `gc/`, `restore/`, `changes/`, `recovery/` and `scheduler-config/` are read
//! where their names say. Rows that a newer version wrote are kept and have no effect.
//!
//! Rows outlive a placement driver. Pauses and temporary settings are kept in memory only.
//!
//! | file | subject |
//! | --- | --- |
//! | `settings`, `remembered` | the settings with an effect; those that are only kept for tools |
//! | `changes` | checks and plans of new values |
//! | `schedulers`, `pauses` | which schedulers and checkers run |
//! | `scheduler_settings`, `marks` | further rows that tools set and read back |
//!
//! The defaults of a store's weights and of its store limit are in this file.

mod changes;
mod marks;
mod pauses;
mod remembered;
mod scheduler_settings;
pub(crate) mod schedulers;
pub(crate) mod settings;

use std::collections::{BTreeMap, BTreeSet};

use base::{Instant, StoreId};

pub(crate) use self::changes::{Shown, check_settings, short};
pub use self::changes::{default_settings, has_effect};
pub use self::marks::{Maintenance, RecoveryMark};
pub use self::pauses::Checker;
use self::pauses::Pauses;
use self::remembered::kept;
use self::settings::{Settings, item};

/// Replicas that a store may get, and give away, a minute: PD's `store limit`.
const STORE_LIMIT: f64 = 15.0;

/// Per-store settings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct StoreSettings {
    /// The store's share of leaders, relative to other stores.
    pub leader_weight: f64,
    /// The store's share of data, relative to other stores of the same size.
    pub region_weight: f64,
    /// Replicas that balancing may add to the store per minute.
    pub add_limit: f64,
    /// Replicas that balancing may remove from the store per minute.
    pub remove_limit: f64,
    /// The placement driver runs on the member with the highest priority.
    pub driver_priority: f64,
    /// The store leads every region of which it has a voter, and balancing takes none away.
    pub is_granted: bool,
}

impl Default for StoreSettings {
    fn default() -> Self {
        Self {
            leader_weight: 1.0,
            region_weight: 1.0,
            add_limit: STORE_LIMIT,
            remove_limit: STORE_LIMIT,
            driver_priority: 0.0,
            is_granted: false,
        }
    }
}

impl StoreSettings {
    /// Sets a field by name. Unknown names, written by a newer version, are ignored.
    fn set(&mut self, name: &str, value: f64) {
        self.is_granted |= name == GRANTED;
        if let Some(field) = self.field(name) {
            *field = value;
        }
    }

    /// The field of a value, by its name in a row.
    fn field(&mut self, name: &str) -> Option<&mut f64> {
        Some(match name {
            "leader-weight" => &mut self.leader_weight,
            "region-weight" => &mut self.region_weight,
            "add-peer" => &mut self.add_limit,
            "remove-peer" => &mut self.remove_limit,
            "driver-priority" => &mut self.driver_priority,
            _ => return None,
        })
    }
}

/// The sources of scheduling settings, and the effective values derived from them.
#[derive(Debug, Default)]
pub(crate) struct Config {
    base: Settings,
    rows: BTreeMap<String, String>,
    temporary: BTreeMap<String, (String, Instant)>,
    settings: Settings,
    stores: BTreeMap<StoreId, StoreSettings>,
    /// Defaults for stores without settings of their own.
    all_stores: StoreSettings,
    removed: BTreeSet<String>,
    evicted: BTreeMap<StoreId, u64>,
    pauses: Pauses,
    /// Whether rows have changed since the effective values were derived.
    is_stale: bool,
}

impl Config {
    /// Sets the base settings, which apply unless a user overrides them.
    pub(crate) fn configure(&mut self, base: Settings) {
        self.base = base;
        self.read();
    }

    /// Applies the put or the deletion of a row. [`settle`](Self::settle) gives it its effect.
    pub(crate) fn apply(&mut self, name: &str, value: Option<String>) {
        match value {
            Some(value) => self.rows.insert(name.to_owned(), value),
            None => self.rows.remove(name),
        };
        self.is_stale = true;
    }

    /// Derives the effective values, once for all rows of a change.
    pub(crate) fn settle(&mut self) {
        if std::mem::take(&mut self.is_stale) {
            self.read();
        }
    }

    /// Sets a temporary value; `until` in the past withdraws the value.
    fn set_for_a_while(&mut self, name: &str, value: String, until: Instant) {
        self.temporary.insert(name.to_owned(), (value, until));
        self.read();
    }

    /// Drops expired temporary values, and returns whether there were any.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        let before = self.temporary.len();
        self.temporary.retain(|_, (_, until)| *until > now);
        let has_changed = self.temporary.len() < before;
        if has_changed {
            self.read();
        }
        has_changed
    }

    /// The settings in effect.
    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The effective settings of a store.
    pub(crate) fn store(&self, id: StoreId) -> StoreSettings {
        self.stores.get(&id).copied().unwrap_or(self.all_stores)
    }

    /// The stores of the grant-leader scheduler.
    fn granted(&self) -> impl Iterator<Item = StoreId> {
        self.stores.iter().filter(|(_, store)| store.is_granted).map(|(id, _)| *id)
    }

    /// The text that a user set under `name`, whether or not the setting has an effect.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        let temporary = self.temporary.get(name).map(|(text, _)| text);
        temporary.or_else(|| self.rows.get(name)).map(|text| &text[..])
    }

    /// Whether the node's file gives the setting another value than its default.
    pub(crate) fn is_in_file(&self, name: &str) -> bool {
        item(name).is_some_and(|it| (it.read)(&self.base) != (it.read)(&Settings::default()))
    }

    /// How far a restore put the bound of timestamps ahead of the time.
    pub(crate) fn clock_ahead_ms(&self) -> u64 {
        self.text(CLOCK_AHEAD).and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// Whether a user has removed the scheduler of this name.
    pub(crate) fn is_removed(&self, scheduler: &str) -> bool {
        self.removed.contains(scheduler)
    }

    /// The stores that shall lead nothing, and since when (ms since 1970).
    pub(crate) fn evicted(&self) -> &BTreeMap<StoreId, u64> {
        &self.evicted
    }

    /// The names and values of all rows.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (&str, &str)> {
        self.rows.iter().map(|(name, value)| (&name[..], &value[..]))
    }

    /// The rows from this name on.
    pub(crate) fn rows_from(&self, name: &str) -> impl Iterator<Item = (&str, &str)> + use<'_> {
        self.rows.range(name.to_owned()..).map(|(name, value)| (&name[..], &value[..]))
    }

    /// Whether there is a row of this name.
    pub(crate) fn has_row(&self, name: &str) -> bool {
        self.rows.contains_key(name)
    }

    /// The names of the rows that start with `prefix`, without the prefix.
    pub(crate) fn names(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.rows.keys().filter_map(move |name| name.strip_prefix(prefix))
    }

    /// Reads the defaults for all stores first, then the per-store overrides.
    fn read_stores(&mut self) {
        self.stores.clear();
        self.all_stores = StoreSettings::default();
        let of = |(name, value): (&String, &String)| {
            let (id, what) = name.strip_prefix("store/").and_then(store_and_rest)?;
            Some((id, what.to_owned(), value.parse::<f64>().ok()?))
        };
        let (all, own): (Vec<_>, Vec<_>) =
            self.rows.iter().filter_map(of).partition(|(id, ..)| *id == ALL_STORES);
        for (_, what, value) in all {
            self.all_stores.set(&what, value);
        }
        for (id, what, value) in own {
            self.stores.entry(id).or_insert(self.all_stores).set(&what, value);
        }
    }

    fn read(&mut self) {
        self.settings = self.base.clone();
        self.read_stores();
        self.removed.clear();
        self.evicted.clear();
        let temporary = self.temporary.iter().map(|(name, (value, _))| (name, value));
        for (name, value) in self.rows.iter().chain(temporary) {
            if let Some(item) = item(name) {
                if let Err(why) = (item.write)(&mut self.settings, value) {
                    tracing::warn!(name, value, why, "a setting without effect");
                }
            } else if let Some(scheduler) = name.strip_prefix("scheduler/") {
                self.removed.insert(scheduler.to_owned());
            } else if let Some(id) = name.strip_prefix("evict-leader/") {
                if let (Ok(id), Ok(since_ms)) = (id.parse(), value.parse()) {
                    self.evicted.insert(StoreId(id), since_ms);
                }
            } else if !is_read_elsewhere(name) {
                // Without the value, which a later release may have filled with keys or secrets.
                tracing::warn!(name, "a setting that is not known here");
            }
        }
    }
}

/// Name prefix of the rows that mark restores that are under way.
pub(crate) const MARKS: &str = "restore/";
/// Name prefix of the rows of the change feed and of the continuous backup.
pub(crate) const CHANGES: &str = "changes/";
/// Name prefix of the rows about the restore of a whole cluster.
pub(crate) const RECOVERY: &str = "recovery/";
/// Name prefix of the rows of `scheduler_settings`; the scheduler and setting names follow.
const SCHEDULER_SETTINGS: &str = "scheduler-config/";
/// Name prefix of the rows of scattered ranges; the range's name follows.
const SCATTERED_RANGES: &str = "scatter-range/";
/// The row that says how many ms the bound of timestamps was put ahead of the time.
pub(crate) const CLOCK_AHEAD: &str = "recovery/clock-ahead-ms";

/// The per-store value that marks a store of the grant-leader scheduler.
const GRANTED: &str = "grant-leader";
/// The row of the maintenance task that is under way.
pub(crate) const MAINTENANCE: &str = "maintenance/task";

/// Name prefix of the rows of the alarms that clients of etcd have raised.
pub(crate) const ALARMS: &str = "etcd-alarm/";

fn is_read_elsewhere(name: &str) -> bool {
    let others = ["store/", "gc/", MAINTENANCE, MARKS, CHANGES, RECOVERY, ALARMS];
    let of_schedulers = [SCHEDULER_SETTINGS, SCATTERED_RANGES];
    kept(name).is_some() || others.iter().chain(&of_schedulers).any(|of| name.starts_with(of))
}

/// A reserved store id, whose rows hold the defaults for stores without their own settings.
const ALL_STORES: StoreId = StoreId(0);

/// The row for one value of a store.
fn store_row(store: StoreId, what: &str) -> String {
    format!("store/{store}/{what}")
}

/// The row for a store that shall lead nothing.
fn evict_row(store: StoreId) -> String {
    format!("evict-leader/{store}")
}

/// The row for a scheduler that a user removed.
fn removed_row(scheduler: &str) -> String {
    format!("scheduler/{scheduler}")
}

fn store_and_rest(text: &str) -> Option<(StoreId, &str)> {
    let (id, what) = text.split_once('/')?;
    Some((StoreId(id.parse().ok()?), what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_newer_versions_change_nothing() {
        let mut config = Config::default();
        for name in ["store/x/leader-weight", "store/4/colour", "unheard-of", "evict-leader/?"] {
            config.apply(name, Some("7".to_owned()));
            assert!(config.has_row(name));
        }
        config.apply("leader-schedule-limit", Some("many".to_owned()));
        config.settle();
        assert_eq!(config.settings(), &Settings::default());
        assert_eq!(config.store(StoreId(4)), StoreSettings::default());
        assert!(config.evicted().is_empty());
    }
}
