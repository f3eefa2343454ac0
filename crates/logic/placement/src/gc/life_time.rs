//! How long versions stay.
//!
//! Each store tells the life time from its node's configuration in a label, and an operator may set
//! a life time for the cluster. The longest of these holds, so the result does not depend on the
//! leader. A label stays when its node starts without the setting, and when its store is removed.
//! If no life time was ever chosen, the row from the cluster's foundation holds. Clusters of
//! earlier releases have no such row, and keep all versions.
//!
//! The default life time (the retention of old versions) is in `rounds`.

use std::fmt;
use std::time::Duration;

use base::StoreId;
use prost::Message;
use proto::metapb;

use super::Gc;
use crate::labels::{GC_LIFE_TIME_LABEL, GC_PAUSED_LABEL, is_life_time, value_of};
use crate::rows::RowKey;
use crate::{PlacementError, RowChanges};

/// The name under which an operator sets the cluster's life time.
pub(crate) const SETTING: &str = GC_LIFE_TIME_LABEL;

/// The name of the row.
pub(crate) const ROW: &str = "gc/life-time";

/// The bounds of `gc.life-time` in a node's file.
const BOUNDS: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(3_650 * 86_400);

/// How long versions stay after something newer was written over them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LifeTime {
    /// So long, and a little longer.
    After(Duration),
    /// Until a client moves the safe point.
    Forever,
}

impl LifeTime {
    /// As a label has it. A label that cannot be read is of a later version: nothing goes.
    fn from_label(text: &str) -> Self {
        let ms = text.strip_suffix("ms").and_then(|ms| ms.parse().ok());
        ms.map_or(Self::Forever, |ms| Self::After(Duration::from_millis(ms)))
    }

    /// As an operator sets it.
    pub(crate) fn as_setting(self) -> String {
        let Self::After(time) = self else { return self.to_string() };
        let units = [(3_600_000, "h"), (60_000, "m"), (1_000, "s")];
        let whole = units.into_iter().find(|(ms, _)| time.as_millis() % ms == 0);
        whole.map_or_else(
            || self.to_string(),
            |(ms, unit)| format!("{}{unit}", time.as_millis() / ms),
        )
    }
}

/// As a label has it.
impl fmt::Display for LifeTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After(time) => write!(f, "{}ms", time.as_millis()),
            Self::Forever => f.write_str("never"),
        }
    }
}

impl Gc<'_> {
    /// The cluster's life time; `None` if the cluster was founded by an earlier release and no life
    /// time was chosen since: then nothing goes by itself.
    pub(crate) fn life_time(&self) -> Option<LifeTime> {
        let founded = self.states.rounds().filter(|row| row.default_ms > 0);
        let default = founded.map(|row| LifeTime::After(Duration::from_millis(row.default_ms)));
        self.chosen_life_time().or(default)
    }

    pub(crate) fn chosen_life_time(&self) -> Option<LifeTime> {
        let told = self.cluster.stores().filter_map(|store| life_time_of(&store.meta));
        told.chain(self.config.text(ROW).map(LifeTime::from_label)).max()
    }

    /// A store on which collection is switched off.
    pub(crate) fn paused_store(&self) -> Option<StoreId> {
        let mut live = self.cluster.stores().filter(|store| !store.is_tombstone());
        let paused = live.find(|store| value_of(&store.meta.labels, GC_PAUSED_LABEL).is_some());
        paused.map(|store| StoreId(store.meta.id))
    }

    /// Plans the effect of a known store's new labels. A node whose setting is shorter than at its
    /// last start shows an operator's will: life times that no live store stands for are dropped.
    pub(crate) fn plan_told_life_time(&self, store: &metapb::Store, rows: &mut RowChanges) {
        let Some(known) = self.cluster.store(StoreId(store.id)) else { return };
        let Some(told) = life_time_of(store) else { return };
        if life_time_of(&known.meta).is_some_and(|before| before <= told) {
            return;
        }
        for removed in self.cluster.stores().filter(|store| store.is_tombstone()) {
            plan_shorter(&removed.meta, told, rows);
        }
        if self.config.has_row(ROW) {
            rows.delete(&RowKey::Setting(ROW.to_owned()));
        }
    }

    /// Plans `gc-life-time`. A node that is configured for longer says so again at its next start.
    pub(crate) fn plan_life_time(
        &self,
        text: &str,
        rows: &mut RowChanges,
    ) -> Result<(), PlacementError> {
        let chosen = match base::parse_duration(text) {
            _ if text == "never" => LifeTime::Forever,
            Ok(time) if BOUNDS.contains(&time) => LifeTime::After(time),
            _ => {
                let text = format!("{SETTING}: {text:?}: it must be 1s to 3650d, or never");
                return Err(PlacementError::refused(text));
            }
        };
        self.cluster.stores().for_each(|store| plan_shorter(&store.meta, chosen, rows));
        rows.put(&RowKey::Setting(ROW.to_owned()), chosen.to_string());
        Ok(())
    }

    /// Plans the life time of a cluster whose backup is restored here, if that is the longer one.
    pub(crate) fn plan_restored_life_time(&self, text: &str, rows: &mut RowChanges) {
        if self.life_time().is_some_and(|own| own < LifeTime::from_label(text)) {
            rows.put(&RowKey::Setting(ROW.to_owned()), text.to_owned());
        }
    }
}

/// Plans that a store's label tells at most `longest`.
fn plan_shorter(store: &metapb::Store, longest: LifeTime, rows: &mut RowChanges) {
    if life_time_of(store).is_none_or(|told| told <= longest) {
        return;
    }
    let mut store = store.clone();
    for label in store.labels.iter_mut().filter(|label| is_life_time(&label.key)) {
        label.value = longest.to_string();
    }
    assert_eq!(life_time_of(&store), Some(longest), "a label is read as it was written");
    rows.put(&RowKey::Store(StoreId(store.id)), store.encode_to_vec());
}

/// The life time in a store's label; `None` if the node never had a life time configured.
fn life_time_of(store: &metapb::Store) -> Option<LifeTime> {
    value_of(&store.labels, GC_LIFE_TIME_LABEL).map(LifeTime::from_label)
}
