//! PD's per-scheduler settings. These values are stored and reported back, but have no effect: only
//! `settings` controls scheduling here.
//!
//! The key ranges that users want scattered are kept here too: PD has a scheduler for each range.

use super::remembered::Kept::{self, Name, Number, Span, Switch, Text};
use super::schedulers::{BALANCE_HOT, BALANCE_LEADER, EVICT_LEADER, EVICT_SLOW};
use super::settings::SettingValue;
use super::{Config, SCATTERED_RANGES, SCHEDULER_SETTINGS};
use crate::rows::RowKey;
use crate::{Change, PlacementError, RowChanges};

/// Names of ranges that are kept.
const RANGES_MAX: usize = 1_024;

/// Scheduler, setting, PD's default.
const KNOWN: &[(&str, &str, Kept)] = &[
    (BALANCE_LEADER, "batch", Number(4.0)),
    (EVICT_LEADER, "batch", Number(3.0)),
    (EVICT_SLOW, "batch", Number(3.0)),
    (EVICT_SLOW, "recovery-duration", Number(1_800.0)),
    (EVICT_SLOW, "enable-network-slow-store", Switch(false)),
    (BALANCE_HOT, "min-hot-byte-rate", Number(100.0)),
    (BALANCE_HOT, "min-hot-key-rate", Number(10.0)),
    (BALANCE_HOT, "min-hot-query-rate", Number(10.0)),
    (BALANCE_HOT, "min-hot-cpu-rate", Number(10.0)),
    (BALANCE_HOT, "max-zombie-rounds", Number(3.0)),
    (BALANCE_HOT, "max-peer-number", Number(1_000.0)),
    (BALANCE_HOT, "byte-rate-rank-step-ratio", Number(0.05)),
    (BALANCE_HOT, "key-rate-rank-step-ratio", Number(0.05)),
    (BALANCE_HOT, "query-rate-rank-step-ratio", Number(0.05)),
    (BALANCE_HOT, "cpu-rate-rank-step-ratio", Number(0.05)),
    (BALANCE_HOT, "count-rank-step-ratio", Number(0.01)),
    (BALANCE_HOT, "great-dec-ratio", Number(0.95)),
    (BALANCE_HOT, "minor-dec-ratio", Number(0.99)),
    (BALANCE_HOT, "src-tolerance-ratio", Number(1.05)),
    (BALANCE_HOT, "dst-tolerance-ratio", Number(1.05)),
    (BALANCE_HOT, "read-priorities", Text("cpu,byte")),
    (BALANCE_HOT, "write-leader-priorities", Text("query,byte")),
    (BALANCE_HOT, "write-peer-priorities", Text("byte,key")),
    (BALANCE_HOT, "strict-picking-store", Switch(true)),
    (BALANCE_HOT, "enable-for-tiflash", Switch(true)),
    (BALANCE_HOT, "rank-formula-version", Name(&["v2", "v1"])),
    (BALANCE_HOT, "forbid-rw-type", Name(&["none", "read", "write"])),
    (BALANCE_HOT, "split-thresholds", Number(0.2)),
    (BALANCE_HOT, "pending-weight", Number(1.0)),
    (BALANCE_HOT, "history-sample-duration", Span("5m0s")),
    (BALANCE_HOT, "history-sample-interval", Span("30s")),
];

fn row(scheduler: &str, name: &str) -> String {
    format!("{SCHEDULER_SETTINGS}{scheduler}/{name}")
}

impl Config {
    /// The settings of a scheduler.
    pub(crate) fn scheduler_settings(&self, scheduler: &str) -> Vec<(&'static str, SettingValue)> {
        let of_it = KNOWN.iter().filter(|(known, ..)| *known == scheduler);
        of_it.map(|(_, name, kept)| (*name, kept.value(self.text(&row(scheduler, name))))).collect()
    }

    /// Changes settings of a scheduler atomically.
    pub(crate) fn plan_scheduler_settings(
        &self,
        scheduler: &str,
        changes: &[(&str, &str)],
    ) -> Result<Change<()>, PlacementError> {
        let mut rows = RowChanges::default();
        for (name, value) in changes {
            let mut known = KNOWN.iter().filter(|(known, ..)| *known == scheduler);
            let Some((_, _, kept)) = known.find(|(_, known, _)| known == name) else {
                let text = format!("{scheduler} has no setting {name}");
                return Err(PlacementError::refused(text));
            };
            let wrong = |why| PlacementError::refused(format!("{name}: {value:?}: {why}"));
            kept.check(value).map_err(wrong)?;
            rows.put(&RowKey::Setting(row(scheduler, name)), value.as_bytes().to_vec());
        }
        assert_eq!(rows.len(), changes.len(), "one row each");
        Ok(Change { rows, reply: () })
    }

    /// Names of the ranges that users want scattered.
    pub(crate) fn scattered_ranges(&self) -> Vec<String> {
        self.names(SCATTERED_RANGES).map(str::to_owned).collect()
    }

    /// Keeps the name of such a range, or forgets it. The reply says whether anything changed.
    pub(crate) fn plan_scattered_range(
        &self,
        name: &str,
        is_there: bool,
    ) -> Result<Change<bool>, PlacementError> {
        let row = format!("{SCATTERED_RANGES}{name}");
        let mut rows = RowChanges::default();
        if self.has_row(&row) != is_there {
            if is_there && self.scattered_ranges().len() >= RANGES_MAX {
                let text = format!("{RANGES_MAX} ranges are scattered already: remove one");
                return Err(PlacementError::refused(text));
            }
            match is_there {
                true => rows.put(&RowKey::Setting(row), "scattered"),
                false => rows.delete(&RowKey::Setting(row)),
            }
        }
        let reply = !rows.is_empty();
        Ok(Change { rows, reply })
    }
}
