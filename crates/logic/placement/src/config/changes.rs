//! Changes of settings: checks, and the rows that they come to.

use std::time::Duration;

use base::{Instant, StoreId};
use prost::Message;
use proto::metapb;

use super::remembered::{HIGH_SPACE_RATIO, REMEMBERED, kept};
use super::settings::{
    ITEMS, Item, REPLICAS_DEFAULT, REPLICAS_MAX, Section, SettingValue, Settings, item,
};
use super::{ALL_STORES, Config, StoreSettings, store_row};
use crate::labels::check_key;
use crate::rows::RowKey;
use crate::{PlacementError, RowChanges};

/// Largest limit and weight of a store.
const STORE_NUMBER_MAX: f64 = 1e9;

/// A setting: where it is shown, its name and its value.
pub(crate) type Shown = (Section, &'static str, SettingValue);

impl Config {
    /// All settings by name, as they are in effect; then those that are only remembered.
    pub(crate) fn list(&self, replicas: usize) -> Vec<Shown> {
        list(&self.settings, replicas, |name| self.text(name))
    }

    /// Whether a setting has this value, however the value is spelt.
    pub(crate) fn has_setting(&self, name: &str, value: &str, replicas: usize) -> bool {
        let mut changed = self.settings().clone();
        match short(name) {
            "max-replicas" => replica_count(value).is_ok_and(|it| it as usize == replicas),
            name => check(&mut changed, name, value).is_ok() && changed == *self.settings(),
        }
    }

    /// Plans new values; one invalid value refuses the whole change. `max-replicas` lies in the
    /// description of the `cluster`.
    pub(crate) fn plan(
        &self,
        cluster: Option<metapb::Cluster>,
        changes: &[(&str, &str)],
    ) -> Result<RowChanges, PlacementError> {
        let mut rows = RowChanges::default();
        let mut settings = self.settings().clone();
        for (full, value) in changes {
            let name = short(full);
            if name == "max-replicas" {
                let cluster = cluster.ok_or(PlacementError::NotBootstrapped)?;
                let cluster = metapb::Cluster { max_peer_count: replica_count(value)?, ..cluster };
                rows.put(&RowKey::Cluster, cluster.encode_to_vec());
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

    /// Changes settings temporarily; a zero duration restores the previous values.
    pub(crate) fn change_for(
        &mut self,
        changes: &[(&str, &str)],
        time: Duration,
        now: Instant,
    ) -> Result<(), PlacementError> {
        let mut settings = self.settings().clone();
        for (name, value) in changes {
            if short(name) == "max-replicas" {
                return Err(PlacementError::refused(
                    "unsupported ttl config max-replicas: it can be set for good",
                ));
            }
            check(&mut settings, short(name), value)?;
        }
        self.check_locations(&settings)?;
        self.check_space_ratios(&settings, changes)?;
        for (name, value) in changes {
            self.set_for_a_while(short(name), (*value).to_owned(), now + time);
        }
        self.expire(now);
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
        let chosen = self.text(HIGH_SPACE_RATIO);
        let given = changes.iter().rfind(|(name, _)| short(name) == HIGH_SPACE_RATIO);
        let Some(text) = given.map(|(_, text)| *text).or(chosen) else { return Ok(()) };
        let kept = kept(HIGH_SPACE_RATIO).expect("it is remembered");
        let (high, low) = (kept.value(Some(text)), changed.low_space_ratio);
        let is_new = high != kept.value(chosen) || low != self.settings().low_space_ratio;
        if is_new && matches!(high, SettingValue::Ratio(high) if low <= high) {
            let text =
                format!("low-space-ratio {low} should be larger than high-space-ratio {text}");
            return Err(PlacementError::refused(text));
        }
        Ok(())
    }

    /// Plans weights and limits of a store, by their names.
    pub(crate) fn plan_store(
        id: StoreId,
        changes: &[(&str, f64)],
    ) -> Result<RowChanges, PlacementError> {
        let mut rows = RowChanges::default();
        for (name, value) in changes {
            if *value <= 0.0 && ["add-peer", "remove-peer"].contains(name) {
                return Err(PlacementError::refused(format!(
                    "the store limit {name} cannot be {value}: a limit is above 0; \
                 region-schedule-limit 0 stops the balancing of data"
                )));
            }
            if !(0.0..=STORE_NUMBER_MAX).contains(value) {
                let text = format!("{name} cannot be {value}: 0 to {STORE_NUMBER_MAX} can");
                return Err(PlacementError::refused(text));
            }
            assert!(StoreSettings::default().field(name).is_some(), "{name} is no such thing");
            rows.put(&RowKey::Setting(store_row(id, name)), value.to_string());
        }
        Ok(rows)
    }

    /// Plans weights and limits for all stores. The own values of the present `stores` go.
    pub(crate) fn plan_all_stores(
        &self,
        stores: impl Iterator<Item = StoreId>,
        changes: &[(&str, f64)],
    ) -> Result<RowChanges, PlacementError> {
        let mut rows = Self::plan_store(ALL_STORES, changes)?;
        let own = stores.flat_map(|id| changes.iter().map(move |(name, _)| store_row(id, name)));
        own.filter(|row| self.has_row(row)).for_each(|row| rows.delete(&RowKey::Setting(row)));
        Ok(rows)
    }
}

/// Whether a new cluster would take these settings.
pub(crate) fn check_settings(changes: &[(&str, &str)]) -> Result<(), PlacementError> {
    let mut settings = Settings::default();
    for (name, value) in changes {
        match short(name) {
            "max-replicas" => replica_count(value).map(drop)?,
            name => check(&mut settings, name, value)?,
        }
    }
    check_new_locations(&[], &settings)
}

/// The default value of every setting.
pub fn default_settings() -> Vec<Shown> {
    list(&Settings::default(), REPLICAS_DEFAULT as usize, |_| None)
}

/// Whether a setting changes anything here. The others are kept for tools.
pub fn has_effect(name: &str) -> bool {
    name == "max-replicas" || item(name).is_some()
}

/// Lists the settings that have an effect, then the settings that are only remembered.
fn list<'a>(
    settings: &Settings,
    replicas: usize,
    text: impl Fn(&'static str) -> Option<&'a str>,
) -> Vec<Shown> {
    let items = ITEMS.iter().map(|item| (item.section, item.name, (item.read)(settings)));
    let replicas = SettingValue::Number(replicas as u64);
    let replicas = (Section::Replication, "max-replicas", replicas);
    let remembered =
        REMEMBERED.iter().map(|(name, section, kept)| (*section, *name, kept.value(text(name))));
    items.chain([replicas]).chain(remembered).collect()
}

/// The name without its section.
pub(crate) fn short(name: &str) -> &str {
    let sections = ["schedule.", "replication.", "pd-server."];
    sections.iter().find_map(|section| name.strip_prefix(section)).unwrap_or(name)
}

/// Validates and sets one setting.
fn check(settings: &mut Settings, name: &str, value: &str) -> Result<(), PlacementError> {
    let checked = match (item(name), kept(name)) {
        (Some(Item { write, .. }), _) => write(settings, value),
        (None, Some(kept)) => kept.check(value),
        (None, None) => {
            return Err(PlacementError::refused(format!("config item {name} not found")));
        }
    };
    checked.map_err(|why| PlacementError::refused(format!("{name}: {value:?}: {why}")))
}

fn replica_count(text: &str) -> Result<u32, PlacementError> {
    let replicas = text.parse().ok().filter(|replicas| (1..=REPLICAS_MAX).contains(replicas));
    replicas.ok_or_else(|| {
        PlacementError::refused(format!("max-replicas: {text:?}: it must be 1 to {REPLICAS_MAX}"))
    })
}

fn check_new_locations(known: &[String], changed: &Settings) -> Result<(), PlacementError> {
    for name in changed.location_labels.iter().filter(|name| !known.contains(name)) {
        check_key(name)
            .map_err(|why| PlacementError::refused(format!("location-labels: {why}")))?;
    }
    check_isolation(changed)
}

fn check_isolation(settings: &Settings) -> Result<(), PlacementError> {
    let level = &settings.isolation_level;
    let mut labels = settings.location_labels.iter();
    if level.is_empty() || labels.any(|label| label.eq_ignore_ascii_case(level)) {
        return Ok(());
    }
    Err(PlacementError::refused(format!(
        "isolation-level: {level:?} is none of the location-labels"
    )))
}
