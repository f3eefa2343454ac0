//! Failures after which the store must not go on.

use std::fmt;

use base::{Index, RegionId};
use storage::engine::{EngineError, EngineErrorKind};
use storage::log::LogError;

use crate::snapshot::SnapshotError;

/// The words with which a [`Fatal`] begins if a restart would meet the same damage again.
pub const DAMAGED: &str = "the store's data are damaged";

/// A failed write or sync, or an entry that cannot be read: what is in memory may be ahead of the
/// disk for good. The driver stops the node with this text; nothing is tried again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Fatal {
    what: String,
    cause: String,
}

impl fmt::Display for Fatal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.what, self.cause)
    }
}

impl Fatal {
    /// Whether the cause is a damaged file, so that only another replica can help.
    pub fn is_damage(&self) -> bool {
        self.what.starts_with(DAMAGED)
    }

    pub(crate) fn of_damage(self, is_damage: bool) -> Self {
        if is_damage { Self { what: format!("{DAMAGED}: {}", self.what), ..self } } else { self }
    }

    pub(crate) fn engine(cause: &EngineError) -> Self {
        let fatal = Self { what: "the engine failed".to_owned(), cause: cause.to_string() };
        fatal.of_damage(cause.kind == EngineErrorKind::Corrupt)
    }

    pub(crate) fn log(cause: &LogError) -> Self {
        let fatal = Self { what: "the raft log failed".to_owned(), cause: cause.to_string() };
        fatal.of_damage(cause.is_damage())
    }

    pub(crate) fn snapshot(cause: &SnapshotError) -> Self {
        Self { what: "a job failed half way".to_owned(), cause: cause.to_string() }
    }

    pub(crate) fn raft(region: RegionId, cause: &dyn fmt::Display) -> Self {
        Self { what: format!("the raft group of region {region} failed"), cause: cause.to_string() }
    }

    /// Files that an entry names are missing or damaged: only this store lacks what they hold.
    pub(crate) fn files(region: RegionId, cause: &dyn fmt::Display) -> Self {
        let what = format!("files cannot be taken into region {region}");
        Self { what, cause: cause.to_string() }
    }

    pub(crate) fn entry(region: RegionId, index: Index, cause: &dyn fmt::Display) -> Self {
        let what = format!("entry {index} of region {region} cannot be applied");
        Self { what, cause: cause.to_string() }
    }
}
