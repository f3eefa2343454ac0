//! Labels of regions as they are kept.

use base::KeyRange;
use bytes::Bytes;
use prost::Message;

use crate::config::settings::span;

/// Regions with the value `deny` move for need only.
pub(crate) const SCHEDULE: &str = "schedule";

/// Regions with the value `deny` are not merged.
pub(crate) const MERGE_OPTION: &str = "merge_option";

/// Ranges of one rule.
const RANGES_MAX: usize = 10_000;

/// One `key=value`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RegionLabel {
    /// The label.
    #[prost(string, tag = "1")]
    pub key: String,
    /// Its value.
    #[prost(string, tag = "2")]
    pub value: String,
    /// How long it lasts from its setting on, as it was written; empty: for good.
    #[prost(string, tag = "3")]
    pub ttl: String,
    /// When it ends, in ms since 1970; 0: never.
    #[prost(uint64, tag = "4")]
    pub ends_ms: u64,
    /// When it was set, in ms since 1970; 0: it is for good.
    #[prost(uint64, tag = "5")]
    pub set_ms: u64,
}

impl RegionLabel {
    /// Starts the label's time to live, if the label has any.
    pub(crate) fn begin(&mut self, time_ms: u64) -> Result<(), String> {
        if !self.ttl.is_empty() {
            let time = span(&self.ttl).map_err(|why| format!("label {:?}: {why}", self.key))?;
            let time = u64::try_from(time.as_millis()).expect("it was checked");
            (self.set_ms, self.ends_ms) = (time_ms, time_ms + time.max(1));
        }
        Ok(())
    }
}

/// A range of keys, in the form in which regions are split.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LabelRange {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub start: Bytes,
    /// The keys end before this one; empty: they do not end.
    #[prost(bytes = "bytes", tag = "2")]
    pub end: Bytes,
}

/// Labels and where they hold.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LabelRule {
    /// Its name.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Of two rules with the same label the one with the higher index counts.
    #[prost(int64, tag = "2")]
    pub index: i64,
    /// The labels.
    #[prost(message, repeated, tag = "3")]
    pub labels: Vec<RegionLabel>,
    /// The key ranges to which the labels apply.
    #[prost(message, repeated, tag = "4")]
    pub ranges: Vec<LabelRange>,
    /// The labels apply from and up to the next encoded keys, and regions are split there.
    #[prost(bool, tag = "5")]
    pub is_rounded: bool,
}

impl LabelRule {
    /// The keys to which the labels apply.
    pub fn keys(&self) -> impl Iterator<Item = KeyRange> {
        self.ranges.iter().map(|it| super::book::keys_between(&it.start, &it.end, self.is_rounded))
    }

    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.labels.iter().find(|label| label.key == name).map(|label| &label.value[..])
    }

    /// Fails, and says what is wrong.
    pub(crate) fn check(&self) -> Result<(), String> {
        let name = &self.id;
        if name.is_empty() {
            return Err("a rule of region labels needs an id".to_owned());
        }
        if self.labels.is_empty() || self.labels.iter().any(|label| label.key.is_empty()) {
            return Err(format!("the rule {name:?} has no label, or one without a key"));
        }
        if self.ranges.is_empty() || self.ranges.len() > RANGES_MAX {
            return Err(format!("the rule {name:?} needs 1 to {RANGES_MAX} ranges of keys"));
        }
        match self.keys().find(KeyRange::is_empty) {
            Some(_) => Err(format!("the rule {name:?} has a range that can hold no key")),
            None => Ok(()),
        }
    }

    /// When the first of its labels is over, in ms since 1970.
    pub(crate) fn first_end_ms(&self) -> Option<u64> {
        self.labels.iter().map(|label| label.ends_ms).filter(|ms| *ms > 0).min()
    }
}
