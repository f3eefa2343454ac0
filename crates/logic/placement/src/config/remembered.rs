//! PD's settings that change nothing here: what they are about does not exist, or needs no setting.
//!
//! They are kept and told again, so that tools of any version which set them go on. A value that PD
//! would refuse is refused.

use super::settings::{Section, SettingValue, span};

/// The type of a setting, and PD's default.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kept {
    Number(f64),
    Switch(bool),
    /// A span of time.
    Span(&'static str),
    /// A name from a fixed list.
    Name(&'static [&'static str]),
    Text(&'static str),
    /// A switch that cannot be off.
    On,
}

use Kept::{Name, Number, On, Span, Switch, Text};
use Section::{Replication, Schedule, Server};

/// Has no effect, but must lie below `low-space-ratio`, as in PD.
pub(super) const HIGH_SPACE_RATIO: &str = "high-space-ratio";

/// The settings that are only remembered.
pub(super) const REMEMBERED: &[(&str, Section, Kept)] = &[
    ("max-snapshot-count", Schedule, Number(64.0)),
    ("max-pending-peer-count", Schedule, Number(64.0)),
    ("scheduler-max-waiting-operator", Schedule, Number(5.0)),
    ("split-scatter-schedule-limit", Schedule, Number(4.0)),
    ("witness-schedule-limit", Schedule, Number(4.0)),
    ("affinity-schedule-limit", Schedule, Number(0.0)),
    ("max-affinity-merge-region-size", Schedule, Number(256.0)),
    ("hot-region-cache-hits-threshold", Schedule, Number(3.0)),
    ("max-movable-hot-peer-size", Schedule, Number(512.0)),
    ("hot-regions-write-interval", Schedule, Span("10m0s")),
    ("hot-regions-reserved-days", Schedule, Number(7.0)),
    (HIGH_SPACE_RATIO, Schedule, Number(0.7)),
    ("tolerant-size-ratio", Schedule, Number(0.0)),
    ("region-score-formula-version", Schedule, Name(&["v2", "v1"])),
    ("leader-schedule-policy", Schedule, Name(&["count", "size"])),
    ("store-limit-version", Schedule, Name(&["v1", "v2"])),
    ("patrol-region-interval", Schedule, Span("10ms")),
    ("patrol-region-worker-count", Schedule, Number(1.0)),
    ("max-store-preparing-time", Schedule, Span("48h0m0s")),
    ("switch-witness-interval", Schedule, Span("1h0m0s")),
    ("slow-store-evicting-affected-store-ratio-threshold", Schedule, Number(0.3)),
    ("enable-joint-consensus", Schedule, Switch(true)),
    ("enable-remove-down-replica", Schedule, Switch(true)),
    ("enable-replace-offline-replica", Schedule, Switch(true)),
    ("enable-make-up-replica", Schedule, Switch(true)),
    ("enable-remove-extra-replica", Schedule, Switch(true)),
    ("enable-one-way-merge", Schedule, Switch(false)),
    ("enable-tikv-split-region", Schedule, Switch(true)),
    ("enable-diagnostic", Schedule, Switch(true)),
    ("enable-debug-metrics", Schedule, Switch(false)),
    ("enable-witness", Schedule, Switch(false)),
    ("enable-placement-rules", Replication, On),
    ("enable-placement-rules-cache", Replication, Switch(false)),
    ("use-region-storage", Server, Switch(true)),
    ("metric-storage", Server, Text("")),
    // There is no dashboard of PD.
    ("dashboard-address", Server, Text("none")),
    ("flow-round-by-digit", Server, Number(3.0)),
    ("min-resolved-ts-persistence-interval", Server, Span("1s")),
];

/// The type and default of the setting with this name.
pub(super) fn kept(name: &str) -> Option<Kept> {
    let row = REMEMBERED.iter().find(|(known, ..)| *known == name);
    row.map(|(_, _, kept)| *kept)
}

impl Kept {
    /// Validates `text`; the error describes the accepted values.
    pub(super) fn check(self, text: &str) -> Result<(), String> {
        let is_number =
            || text.parse().is_ok_and(|number: f64| number >= 0.0 && number.is_finite());
        let is_switch = || text.parse::<bool>().is_ok();
        match self {
            Number(_) if !is_number() => Err("it must be a number from 0 on".to_owned()),
            Switch(_) if !is_switch() => Err("it must be true or false".to_owned()),
            On if text != "true" => Err("it cannot be off here".to_owned()),
            Span(_) => span(text).map(drop),
            Name(names) if !names.contains(&text) => {
                Err(format!("it must be one of {}", names.join(", ")))
            }
            _ => Ok(()),
        }
    }

    /// The value that a user has set, or the default.
    pub(super) fn value(self, text: Option<&str>) -> SettingValue {
        let text = text.filter(|text| self.check(text).is_ok());
        let or = |default: &str| SettingValue::Text(text.unwrap_or(default).to_owned());
        match self {
            Number(default) => {
                SettingValue::Ratio(text.and_then(|text| text.parse().ok()).unwrap_or(default))
            }
            Switch(default) => or(if default { "true" } else { "false" }),
            On => or("true"),
            Span(default) | Text(default) => or(default),
            Name(names) => or(names[0]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::settings::item;

    #[test]
    fn defaults_are_allowed_and_nonsense_is_not() {
        for (name, _, kept) in REMEMBERED {
            let default = match kept.value(None) {
                SettingValue::Text(text) => text,
                SettingValue::Ratio(number) => number.to_string(),
                SettingValue::Number(number) => number.to_string(),
            };
            assert_eq!(kept.check(&default), Ok(()), "{name}");
            assert!(matches!(kept, Text(_)) || kept.check("so so").is_err(), "{name}");
            assert_eq!(kept.value(Some("so so")) == kept.value(None), !matches!(kept, Text(_)));
            assert!(item(name).is_none(), "{name} has an effect");
        }
    }
}
