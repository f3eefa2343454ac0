//! The keys that give away a collector of old versions. `gc::collector` draws the conclusions.

use base::rule::{Rule, keep};

use crate::RowChanges;
use crate::rows::RowKey;

/// The name of the setting that remembers the collector.
pub(crate) const ROW: &str = "gc/collector";

/// Keys that a running TiDB server holds under a lease. The second kind comes half a minute after
/// the server's start.
pub(crate) const REGISTRATIONS: [&str; 2] = ["/tidb/server/info/", "/tidb/server/minstartts/"];

/// The key in which older collectors announce their safe point.
pub(crate) const SAVED_SAFE_POINT: &str = "/tidb/store/gcworker/saved_safe_point";

/// A program that moves the safe point, and may have been told to keep all versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Collector {
    Tidb,
    Client,
}

impl Collector {
    /// The collector that a client's change of this etcd key gives away.
    pub(crate) fn of_key(key: &[u8]) -> Option<Self> {
        if REGISTRATIONS.iter().any(|prefix| key.starts_with(prefix.as_bytes())) {
            return Some(Self::Tidb);
        }
        (key == SAVED_SAFE_POINT.as_bytes()).then_some(Self::Client)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Tidb => "tidb",
            Self::Client => "client",
        }
    }

    /// Plans to remember the collector.
    pub(crate) fn plan(self, rows: &mut RowChanges) {
        if keep(Rule::RememberCollector) {
            rows.put(&RowKey::Setting(ROW.to_owned()), self.name());
        }
    }
}
