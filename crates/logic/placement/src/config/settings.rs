//! Scheduling settings: names, defaults, bounds. The names are PD's.
//!
//! A new setting is a field of [`Settings`] and a row of [`ITEMS`]. PD's other settings, which have
//! no meaning here, are in [`remembered`](crate::remembered).
//!
//! The defaults of a store's weights and of its store limit are in `config/mod.rs`.

use std::time::Duration;

use SettingValue::{Number, Ratio, Text};
use base::parse_duration;

/// The settings in effect.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// Replicas on a store that was silent for so long are replaced.
    pub max_store_down: Duration,
    /// Leaders that may be on their way at once, for balance's sake.
    pub leader_limit: u64,
    /// Replicas that may be on their way at once, for balance's sake.
    pub region_limit: u64,
    /// Orders that may run at once to mend regions, and to bring replicas to better places.
    pub replica_limit: u64,
    /// Merges that may run at once; none if zero.
    pub merge_limit: u64,
    /// Regions up to so many MiB are merged into a neighbour.
    pub merge_size_mib: u64,
    /// ... if they have no more keys than this; 0: 10,000 a MiB.
    pub merge_keys: u64,
    /// Regions of different tables may be merged.
    pub cross_table_merge: bool,
    /// Regions that were split are not merged for so long.
    pub split_merge_interval: Duration,
    /// Bytes and keys of the regions that a split makes. Known from the node's configuration.
    pub region_bytes: u64,
    /// See above.
    pub region_keys: u64,
    /// A store gets no new replicas when more than this part of its disk is full.
    pub low_space_ratio: f64,
    /// Replicas may move to stores in better places.
    pub location_replacement: bool,
    /// Halts scheduling; only manual operators produce orders.
    pub halt: bool,
    /// The labels that say where a store is, from the widest place to the narrowest.
    pub location_labels: Vec<String>,
    /// No two replicas of a region in one place of this label; empty: if it cannot be helped.
    pub isolation_level: String,
    /// Only stores that have all of these labels, and no others, are let in.
    pub strict_labels: bool,
    /// Moves for the sake of load that may run at once.
    pub hot_limit: u64,
    /// So far ahead timestamps may be set without force.
    pub reset_gap: Duration,
    /// `table`, `raw` or `txn`.
    pub key_type: &'static str,
}

/// PD's kinds of keys. All but `raw` are encoded.
const KEY_TYPES: [&str; 3] = ["table", "raw", "txn"];

impl Settings {
    /// Whether the cluster is declared to have no transactions, so that any key can be a border.
    pub fn has_raw_keys(&self) -> bool {
        self.key_type == "raw"
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            max_store_down: Duration::from_secs(30 * 60),
            leader_limit: 4,
            region_limit: 2_048,
            replica_limit: 64,
            merge_limit: 8,
            merge_size_mib: 54,
            merge_keys: 0,
            cross_table_merge: true,
            split_merge_interval: Duration::from_secs(3_600),
            region_bytes: 256 << 20,
            region_keys: 2_560_000,
            low_space_ratio: 0.8,
            location_replacement: true,
            halt: false,
            location_labels: Vec::new(),
            isolation_level: String::new(),
            strict_labels: false,
            hot_limit: 4,
            reset_gap: Duration::from_secs(24 * 3_600),
            key_type: KEY_TYPES[0],
        }
    }
}

/// A setting's value, as PD's pages show it.
#[derive(Clone, Debug, PartialEq)]
pub enum SettingValue {
    /// A whole number.
    Number(u64),
    /// A floating-point number.
    Ratio(f64),
    /// Everything else: names, spans of time, and `true` and `false`, which PD writes as text.
    Text(String),
}

/// Which of PD's pages shows the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    /// `config/schedule`.
    Schedule,
    /// `config/replicate`.
    Replication,
    /// `config/pd-server`.
    Server,
}

/// One setting.
pub(crate) struct Item {
    pub(crate) name: &'static str,
    pub(crate) section: Section,
    pub(crate) read: fn(&Settings) -> SettingValue,
    /// Parses and sets the value; the error describes the accepted values.
    pub(crate) write: fn(&mut Settings, &str) -> Result<(), String>,
}

const fn schedule(
    name: &'static str,
    read: fn(&Settings) -> SettingValue,
    write: fn(&mut Settings, &str) -> Result<(), String>,
) -> Item {
    Item { name, section: Section::Schedule, read, write }
}

const fn replication(
    name: &'static str,
    read: fn(&Settings) -> SettingValue,
    write: fn(&mut Settings, &str) -> Result<(), String>,
) -> Item {
    Item { name, section: Section::Replication, read, write }
}

/// The settings that have an effect.
pub(crate) const ITEMS: &[Item] = &[
    schedule(
        "leader-schedule-limit",
        |s| Number(s.leader_limit),
        |s, t| set(&mut s.leader_limit, count(t)),
    ),
    schedule(
        "region-schedule-limit",
        |s| Number(s.region_limit),
        |s, t| set(&mut s.region_limit, count(t)),
    ),
    schedule(
        "replica-schedule-limit",
        |s| Number(s.replica_limit),
        |s, t| set(&mut s.replica_limit, count(t)),
    ),
    schedule(
        "merge-schedule-limit",
        |s| Number(s.merge_limit),
        |s, t| set(&mut s.merge_limit, count(t)),
    ),
    schedule(
        "hot-region-schedule-limit",
        |s| Number(s.hot_limit),
        |s, t| set(&mut s.hot_limit, count(t)),
    ),
    schedule(
        "max-merge-region-size",
        |s| Number(s.merge_size_mib),
        |s, t| set(&mut s.merge_size_mib, count(t)),
    ),
    schedule(
        "max-merge-region-keys",
        |s| Number(s.merge_keys),
        |s, t| set(&mut s.merge_keys, count(t)),
    ),
    schedule(
        "enable-cross-table-merge",
        |s| Text(s.cross_table_merge.to_string()),
        |s, t| set(&mut s.cross_table_merge, switch(t)),
    ),
    schedule(
        "split-merge-interval",
        |s| Text(span_text(s.split_merge_interval)),
        |s, t| set(&mut s.split_merge_interval, span(t)),
    ),
    schedule(
        "max-store-down-time",
        |s| Text(span_text(s.max_store_down)),
        |s, t| set(&mut s.max_store_down, span(t).and_then(not_too_short)),
    ),
    schedule(
        "low-space-ratio",
        |s| Ratio(s.low_space_ratio),
        |s, t| set(&mut s.low_space_ratio, ratio(t)),
    ),
    schedule(
        "enable-location-replacement",
        |s| Text(s.location_replacement.to_string()),
        |s, t| set(&mut s.location_replacement, switch(t)),
    ),
    schedule("halt-scheduling", |s| Text(s.halt.to_string()), |s, t| set(&mut s.halt, switch(t))),
    replication(
        "location-labels",
        |s| Text(s.location_labels.join(",")),
        |s, t| set(&mut s.location_labels, labels(t)),
    ),
    replication(
        "isolation-level",
        |s| Text(s.isolation_level.clone()),
        |s, t| set(&mut s.isolation_level, Ok(t.trim().to_owned())),
    ),
    replication(
        "strictly-match-label",
        |s| Text(s.strict_labels.to_string()),
        |s, t| set(&mut s.strict_labels, switch(t)),
    ),
    Item {
        name: "max-gap-reset-ts",
        section: Section::Server,
        read: |s| Text(span_text(s.reset_gap)),
        write: |s, t| set(&mut s.reset_gap, span(t)),
    },
    Item {
        name: "key-type",
        section: Section::Server,
        read: |s| Text(s.key_type.to_owned()),
        write: |s, t| set(&mut s.key_type, key_type(t)),
    },
];

/// The setting of this name.
pub(crate) fn item(name: &str) -> Option<&'static Item> {
    ITEMS.iter().find(|item| item.name == name)
}

fn set<T>(place: &mut T, value: Result<T, String>) -> Result<(), String> {
    *place = value?;
    Ok(())
}

fn count(text: &str) -> Result<u64, String> {
    // A number may have come as JSON's 4.0.
    let number = text.strip_suffix(".0").unwrap_or(text);
    number.parse().map_err(|_| "it must be a whole number from 0 on".to_owned())
}

fn ratio(text: &str) -> Result<f64, String> {
    let value: Option<f64> = text.parse().ok();
    let inside = value.filter(|value| *value > 0.0 && *value <= 1.0);
    inside.ok_or_else(|| "it must be above 0, and 1 at most".to_owned())
}

fn key_type(text: &str) -> Result<&'static str, String> {
    let known = KEY_TYPES.into_iter().find(|known| *known == text);
    known.ok_or_else(|| format!("it must be one of {}", KEY_TYPES.join(", ")))
}

fn switch(text: &str) -> Result<bool, String> {
    text.parse().map_err(|_| "it must be true or false".to_owned())
}

/// A store may be restarted, and that is no loss.
fn not_too_short(span: Duration) -> Result<Duration, String> {
    const SHORTEST: Duration = Duration::from_secs(10);
    if span < SHORTEST {
        return Err("it must be 10s at least".to_owned());
    }
    Ok(span)
}

fn labels(text: &str) -> Result<Vec<String>, String> {
    let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
    let names: Vec<String> = names.take(LABELS_MAX + 1).map(str::to_owned).collect();
    if names.len() > LABELS_MAX {
        return Err(format!("it can name {LABELS_MAX} labels at most"));
    }
    for (at, name) in names.iter().enumerate() {
        if names[..at].iter().any(|other| other.eq_ignore_ascii_case(name)) {
            return Err(format!("it names {name} twice"));
        }
    }
    Ok(names)
}

/// Levels of places: the score of a region's places fits into a number.
const LABELS_MAX: usize = 6;

/// Reads a span of time as Go writes it: `1h30m`, `90s`, `1m0.5s`, `0`.
pub(crate) fn span(text: &str) -> Result<Duration, String> {
    const LONGEST: Duration = Duration::from_secs(1_000_000_000);
    if text.trim() == "0" {
        return Ok(Duration::ZERO);
    }
    match parse_duration(text)? {
        span if span > LONGEST => Err("it is too long".to_owned()),
        span => Ok(span),
    }
}

/// Writes a span of time as Go does, in whole seconds: `1h0m0s`.
pub(crate) fn span_text(span: Duration) -> String {
    let seconds = span.as_secs();
    let hours = seconds / 3_600;
    let minutes = seconds / 60 % 60;
    let seconds = seconds % 60;
    match (hours, minutes) {
        (0, 0) => format!("{seconds}s"),
        (0, _) => format!("{minutes}m{seconds}s"),
        _ => format!("{hours}h{minutes}m{seconds}s"),
    }
}

/// Replicas of a region: more would cost every write, and protect from nothing more.
pub(crate) const REPLICAS_MAX: u32 = 9;

/// Replicas of a region in a new cluster.
pub(crate) const REPLICAS_DEFAULT: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_read_as_go_writes_them() {
        for (text, seconds) in [("1h0m0s", 3_600), ("30m", 1_800), ("90s", 90), ("1m0.0s", 60)] {
            assert_eq!(span(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(span("10ms"), Ok(Duration::from_millis(10)));
        for text in ["", "5", "h", "1x", "-1s", "1.2.3s", "99999999999h"] {
            assert!(span(text).is_err(), "{text}");
        }
    }

    #[test]
    fn every_setting_accepts_the_value_that_it_shows() {
        let mut settings = Settings::default();
        for item in ITEMS {
            let text = match (item.read)(&settings) {
                Number(number) => number.to_string(),
                Ratio(ratio) => ratio.to_string(),
                Text(text) => text,
            };
            (item.write)(&mut settings, &text).unwrap_or_else(|why| panic!("{}: {why}", item.name));
        }
        assert_eq!(settings, Settings::default());
    }
}
