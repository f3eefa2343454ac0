//! When regions are cut: the names of TiKV's file, with sizes and times as TiKV spells them.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use store::split_check::{LoadLimits, SplitConfig};

use crate::{Config, ConfigError, TextOrNumber, in_range};

/// Region size settings. A missing bound is derived from the given bound: a region is split at one
/// and a half times the size of its pieces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct CoprocessorConfig {
    /// A region of so many bytes is cut, at least 1. Default `384MiB`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region_max_size: Option<ByteSize>,
    /// ... into pieces of so many, at least 1 and at most `region-max-size`. Default `256MiB`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region_split_size: Option<ByteSize>,
    /// A region of so many keys is cut, at least 2. Default 3,840,000.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region_max_keys: Option<u64>,
    /// ... into pieces of so many, at least 1 and at most `region-max-keys`. Default 2,560,000.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region_split_keys: Option<u64>,
    /// New regions that one look at a region may make, 1 to 1,024. Default 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batch_split_limit: Option<u32>,
}

/// The supported settings of TiKV's `raftstore` section.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct RaftstoreConfig {
    /// Time between two looks at the size of a region that grows, `100ms` to `1h`. Default `10s`.
    pub split_region_check_tick_interval: Interval,
    /// Whether a region in which nothing happens for 20 ticks (a second by default) sleeps until
    /// something does: no ticks, no heartbeats. Default true.
    pub hibernate_regions: bool,
}

/// Settings for splitting hot regions. Only regions with more than one replica are split by load,
/// because another store can then lead a part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct LoadConfig {
    /// Requests a second, for ten seconds, that make a region hot; a written key counts as a
    /// request. 0 disables splits by request rate. Default 3,000.
    pub qps_threshold: u64,
    /// Bytes read and written a second that do. 0: never. Default `30MiB`.
    pub byte_threshold: ByteSize,
}

impl CoprocessorConfig {
    /// With every key set, to see which ones there are.
    pub(crate) fn complete() -> Self {
        Self {
            region_max_size: Some(ByteSize(1)),
            region_split_size: Some(ByteSize(1)),
            region_max_keys: Some(1),
            region_split_keys: Some(1),
            batch_split_limit: Some(1),
        }
    }
}

impl Default for RaftstoreConfig {
    fn default() -> Self {
        let interval = Interval(SplitConfig::default().interval);
        Self { split_region_check_tick_interval: interval, hibernate_regions: true }
    }
}

impl Default for LoadConfig {
    fn default() -> Self {
        let limits = LoadLimits::default();
        Self { qps_threshold: limits.requests, byte_threshold: ByteSize(limits.bytes) }
    }
}

/// A number of bytes: `256MiB`, `256MB` (the same, as in TiKV), `1.5GiB`, `4Gi`, `1024`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

/// A span of time: `10s`, `1m30s`, `100ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interval(pub Duration);

/// The first letters of the units of sizes. Each unit is 1,024 times the unit before it.
const SIZE_UNITS: [char; 5] = ['K', 'M', 'G', 'T', 'P'];

/// More digits behind the point could overflow, and tell no further byte.
const FRACTION_DIGITS_MAX: usize = 18;

impl FromStr for ByteSize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        bytes_of(text).map(Self).ok_or_else(|| format!("{text:?} is no size such as 256MiB"))
    }
}

fn bytes_of(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_uppercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let shift = match unit.strip_suffix('B').unwrap_or(unit) {
        "" => 0,
        unit => {
            let letter = unit.strip_suffix('I').unwrap_or(unit).parse::<char>().ok()?;
            10 + 10 * SIZE_UNITS.iter().position(|known| *known == letter)?
        }
    };
    let (whole, fraction) = number.trim().split_once('.').unwrap_or((number.trim(), ""));
    // `1.5` alone is a slip: no byte has halves.
    if fraction.len() > FRACTION_DIGITS_MAX || (shift == 0 && !fraction.is_empty()) {
        return None;
    }
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let bytes = digits.checked_mul(1 << shift)? / 10_u128.pow(fraction.len().try_into().ok()?);
    bytes.try_into().ok()
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Earlier releases read no unit above TiB.
        match (self.0.trailing_zeros() / 10).min(4) as usize {
            steps @ 1.. if self.0 > 0 => {
                write!(f, "{}{}iB", self.0 >> (10 * steps), SIZE_UNITS[steps - 1])
            }
            _ => write!(f, "{}B", self.0),
        }
    }
}

impl FromStr for Interval {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        base::parse_duration(text).map(Self)
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.0.as_millis();
        match ms % 1000 {
            0 => write!(f, "{}s", ms / 1000),
            _ => write!(f, "{ms}ms"),
        }
    }
}

impl Serialize for ByteSize {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Serialize for Interval {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ByteSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        TextOrNumber::deserialize(deserializer)?.into_text().parse().map_err(de::Error::custom)
    }
}

impl<'de> Deserialize<'de> for Interval {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

/// The larger and the smaller of two bounds of which one may be missing.
fn bounds(max: Option<u64>, piece: Option<u64>, default: (u64, u64)) -> (u64, u64) {
    match (max, piece) {
        (None, None) => default,
        (Some(max), None) => (max, (max / 3 * 2).max(1)),
        (None, Some(piece)) => (piece.saturating_add(piece / 2), piece),
        (Some(max), Some(piece)) => (max, piece),
    }
}

impl Config {
    /// When regions are cut.
    #[doc(hidden)]
    pub fn split(&self) -> SplitConfig {
        let sizes = &self.coprocessor;
        let default = SplitConfig::default();
        let bytes = |size: Option<ByteSize>| size.map(|size| size.0);
        let (max_bytes, piece_bytes) = bounds(
            bytes(sizes.region_max_size),
            bytes(sizes.region_split_size),
            (default.max_bytes, default.piece_bytes),
        );
        let (max_keys, piece_keys) = bounds(
            sizes.region_max_keys,
            sizes.region_split_keys,
            (default.max_keys, default.piece_keys),
        );
        let LoadConfig { qps_threshold, byte_threshold } = self.split;
        let limits = LoadLimits {
            requests: qps_threshold,
            bytes: byte_threshold.0,
            ..LoadLimits::default()
        };
        SplitConfig {
            interval: self.raftstore.split_region_check_tick_interval.0,
            max_bytes,
            piece_bytes,
            max_keys,
            piece_keys,
            batch: sizes.batch_split_limit.map_or(default.batch, |limit| limit as usize),
            load: (limits.requests > 0 || limits.bytes > 0).then_some(limits),
        }
    }

    pub(crate) fn check_split(&self) -> Result<(), ConfigError> {
        let split = self.split();
        let sizes = &self.coprocessor;
        let second = Duration::from_secs(1);
        in_range("coprocessor.region-max-keys", split.max_keys, 2..=u64::MAX, "at least 2")?;
        let rule = "1 to coprocessor.region-max-size";
        let key = "coprocessor.region-split-size";
        in_range(key, ByteSize(split.piece_bytes), ByteSize(1)..=ByteSize(split.max_bytes), rule)?;
        let rule = "1 to coprocessor.region-max-keys";
        in_range("coprocessor.region-split-keys", split.piece_keys, 1..=split.max_keys, rule)?;
        let limit = sizes.batch_split_limit.unwrap_or(1);
        in_range("coprocessor.batch-split-limit", limit, 1..=1_024, "1 to 1024")?;
        let interval = self.raftstore.split_region_check_tick_interval;
        let range = Interval(second / 10)..=Interval(3_600 * second);
        in_range("raftstore.split-region-check-tick-interval", interval, range, "100ms to 1h")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_times_are_read_as_tikv_spells_them() {
        for (text, bytes) in [
            ("1MiB", 1 << 20),
            ("144MB", 144 << 20),
            ("7", 7),
            ("1 KiB", 1 << 10),
            ("3B", 3),
            ("1.5GiB", 3 << 29),
            ("0.1k", 102),
            ("4Gi", 4 << 30),
            ("2gb", 2 << 30),
            ("1PB", 1 << 50),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
        }
        for text in ["", "MiB", "-1MiB", "1,5GiB", "1.5", "1.2.3M", "1iB", "1e3", "99999999TiB"] {
            assert!(text.parse::<ByteSize>().is_err(), "{text}");
        }
        for (text, ms) in [("1s", 1_000), ("500ms", 500), ("1m30s", 90_000), ("1h", 3_600_000)] {
            assert_eq!(text.parse(), Ok(Interval(Duration::from_millis(ms))), "{text}");
        }
        for text in ["", "1", "s", "1y", "99999999999999999999s"] {
            assert!(text.parse::<Interval>().is_err(), "{text}");
        }
        for bytes in [0, 1, 1 << 10, 3 << 20, (1 << 30) + 1] {
            assert_eq!(ByteSize(bytes).to_string().parse(), Ok(ByteSize(bytes)));
        }
    }

    #[test]
    fn a_file_of_tikv_sets_the_bounds() {
        let text = "[coprocessor]\nregion-max-keys = 10\nregion-split-keys = 7\n\
                    region-split-size = '1MiB'\nbatch-split-limit = 100\n\
                    [raftstore]\nsplit-region-check-tick-interval = '1s'\n\
                    [split]\nqps-threshold = 0\nbyte-threshold = '0'\n";
        let (config, unknown) = Config::from_text(text).expect("valid");
        assert_eq!(unknown, Vec::<String>::new());
        config.check().expect("in range");
        let split = config.split();
        assert_eq!((split.max_keys, split.piece_keys, split.batch), (10, 7, 100));
        assert_eq!((split.max_bytes, split.piece_bytes), (3 << 19, 1 << 20));
        assert_eq!((split.interval, split.load), (Duration::from_secs(1), None));
        assert_eq!(Config::default().split(), SplitConfig::default());
    }

    #[test]
    fn bounds_that_contradict_each_other_are_named() {
        for (text, named) in [
            ("region-max-size = '1MiB'\nregion-split-size = '2MiB'", "region-split-size = 2MiB"),
            ("region-split-size = 0", "region-split-size = 0B"),
            ("region-max-keys = 1", "region-max-keys = 1"),
            ("region-max-keys = 5\nregion-split-keys = 6", "region-split-keys = 6"),
            ("batch-split-limit = 0", "batch-split-limit = 0"),
        ] {
            let (config, _) = Config::from_text(&format!("[coprocessor]\n{text}")).expect("valid");
            let error = config.check().expect_err(named);
            assert!(error.to_string().contains(named), "{error}");
        }
    }
}
