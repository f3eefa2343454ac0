//! The settings of etcd's API.

use std::str::FromStr;
use std::time::Duration;

use placement::etcd::{Limits, QUOTA_DEFAULT, QUOTA_MAX};

use crate::{ByteSize, Config, MemoryLimit};

/// The key in the file, and etcd's and PD's name for it.
pub(crate) const KEYS: [&str; 2] = ["etcd.quota", "quota-backend-bytes"];

/// The same for the silence after which a watch hears of progress.
pub(crate) const PROGRESS_KEYS: [&str; 2] =
    ["etcd.watch-progress-notify-interval", "watch-progress-notify-interval"];

/// Reads the progress interval. The least value is etcd's.
pub(crate) fn progress_interval(text: &str) -> Result<Duration, String> {
    let interval = base::parse_duration(text).map_err(|why| why.to_string())?;
    let is_usable = (Duration::from_millis(100)..=Duration::from_hours(24)).contains(&interval);
    is_usable.then_some(interval).ok_or_else(|| format!("{text:?} is no time from 100ms to 24h"))
}

/// A smaller number is probably meant in another unit.
const QUOTA_MIN: u64 = 1 << 20;

/// The most that the live keys may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdQuota(pub ByteSize);

impl Default for EtcdQuota {
    fn default() -> Self {
        Self(ByteSize(QUOTA_DEFAULT as u64))
    }
}

impl FromStr for EtcdQuota {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            // As in etcd.
            Ok(ByteSize(0)) => Ok(Self::default()),
            Ok(size) if (QUOTA_MIN..=QUOTA_MAX as u64).contains(&size.0) => Ok(Self(size)),
            _ => Err(format!("{text:?} is no size from 1MiB to 8GiB")),
        }
    }
}

impl EtcdQuota {
    /// The bounds of etcd's keys on a node whose sizes are filled in.
    pub fn limits(self, config: &Config) -> Limits {
        let memory = match config.memory_limit {
            MemoryLimit::Size(ByteSize(bytes)) => bytes as usize,
            MemoryLimit::Percent(_) => usize::MAX,
        };
        Limits { quota: self.0.0 as usize, memory, ..Limits::default() }
    }
}
