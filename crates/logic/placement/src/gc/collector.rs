//! Collectors other than the placement driver's own rounds.

use super::Gc;
use super::life_time::{self, LifeTime};
use super::signs::{Collector, REGISTRATIONS, ROW};
use super::states::RoundsRow;
use crate::keyspaces::NULL_KEYSPACE;
use crate::rows::RowKey;
use crate::{PlacementError, RowChanges};

/// The name under which an operator says which program collects.
pub(crate) const SETTING: &str = "gc-collector";

/// The row's value after an operator has handed collection back to the rounds.
const ROUNDS: &str = "self";

/// A key that stays when TiDB stops: the only trace in a cluster of an earlier release.
const SCHEMA_VERSION: &[u8] = b"/tidb/ddl/global_schema_version";

impl Gc<'_> {
    /// The collector to which the rounds leave the safe point.
    pub(crate) fn collector(&self) -> Option<Collector> {
        let row = self.config.text(ROW);
        if self.is_tidb_registered() || row == Some(Collector::Tidb.name()) {
            return Some(Collector::Tidb);
        }
        if row.is_none() && self.etcd.get(SCHEMA_VERSION).is_some() {
            return Some(Collector::Tidb);
        }
        let txn = self.states.safe_points(NULL_KEYSPACE).txn;
        // Before the first round only clients have moved the safe point.
        let has_moved = self.states.rounds().map_or(txn > 0, |rounds| rounds.client_at_ms > 0);
        let is_known = match row {
            None => self.saved_safe_point(NULL_KEYSPACE).is_some_and(|saved| saved > txn),
            Some(name) => name != ROUNDS,
        };
        (has_moved || is_known).then_some(Collector::Client)
    }

    fn is_tidb_registered(&self) -> bool {
        REGISTRATIONS.iter().any(|prefix| !self.etcd.with_prefix(prefix).is_empty())
    }

    /// Plans `gc-collector`: `tidb` or `client` stop the rounds, and `self` lets them go on.
    pub(crate) fn plan_collector(
        &self,
        name: &str,
        rows: &mut RowChanges,
    ) -> Result<(), PlacementError> {
        if ![ROUNDS, Collector::Tidb.name(), Collector::Client.name()].contains(&name) {
            let text = format!("{SETTING}: {name:?}: it must be self, tidb or client");
            return Err(PlacementError::refused(text));
        }
        if name == ROUNDS {
            if self.is_tidb_registered() {
                let text = format!("{SETTING}: a TiDB server is registered, and collects itself");
                return Err(PlacementError::refused(text));
            }
            RoundsRow { client_at_ms: 0, ..self.states.rounds().unwrap_or_default() }.plan(rows);
        }
        rows.put(&RowKey::Setting(ROW.to_owned()), name.to_owned());
        Ok(())
    }

    /// Plans the collector of a cluster whose backup is restored here, unless a collector is known.
    pub(crate) fn plan_restored_collector(&self, name: &str, rows: &mut RowChanges) {
        if self.collector().is_none() && name != ROUNDS {
            rows.put(&RowKey::Setting(ROW.to_owned()), name.to_owned());
        }
    }

    /// The collector as a backup holds it.
    pub(crate) fn collector_name(&self) -> Option<&'static str> {
        self.collector().map(Collector::name)
    }

    /// The names and values of the settings that say how long versions stay, as they are in effect.
    pub(crate) fn settings(&self) -> [(&'static str, String); 2] {
        let life_time = self.life_time().unwrap_or(LifeTime::Forever);
        let collector = self.collector_name().unwrap_or(ROUNDS);
        [(SETTING, collector.to_owned()), (life_time::SETTING, life_time.as_setting())]
    }
}
