//! How many cores a node uses, and the counts of threads and tables that follow.

use std::fmt;
use std::str::FromStr;
use std::thread::available_parallelism;

/// The number of cores that a node is sized for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cores(usize);

impl Cores {
    /// Each core costs a thread.
    const MAX: usize = 1_024;

    /// The most [`places`](Self::places).
    #[doc(hidden)]
    pub const PLACES_MAX: usize = 32;

    /// `None` unless the count is 1 to 1,024.
    pub fn new(count: usize) -> Option<Self> {
        (1..=Self::MAX).contains(&count).then_some(Self(count))
    }

    /// The cores of the machine, or fewer where the affinity mask or the cgroup's quota say so now.
    pub fn of_machine() -> Self {
        Self(available_parallelism().map_or(1, usize::from).min(Self::MAX))
    }

    /// The number.
    pub fn count(self) -> usize {
        self.0
    }

    /// Shards, appliers, and schedulers of transactions. Shards and appliers each do up to a third
    /// of the work of a put; fewer of them make larger batches.
    pub fn places(self) -> usize {
        (self.0 / 2).clamp(1, Self::PLACES_MAX)
    }
}

impl Default for Cores {
    fn default() -> Self {
        Self::of_machine()
    }
}

impl FromStr for Cores {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let cores = text.trim().parse().ok().and_then(Self::new);
        cores.ok_or_else(|| format!("a whole number from 1 to {} is needed", Self::MAX))
    }
}

impl fmt::Display for Cores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
