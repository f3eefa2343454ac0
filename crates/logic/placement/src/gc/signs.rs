//! The keys that give away a collector of old versions. `collector` draws the conclusions.

use base::rule::{Rule, keep};
use bytes::Bytes;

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
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Tidb => "tidb",
            Self::Client => "client",
        }
    }
}

/// The row that remembers the collector which a client's change of an etcd key gives away. A TiDB
/// server renews its keys all the time, so only their coming and going counts.
pub(crate) fn note(key: &[u8], comes_or_goes: bool) -> Option<(Bytes, Bytes)> {
    let is_of_tidb = REGISTRATIONS.iter().any(|prefix| key.starts_with(prefix.as_bytes()));
    let collector = match key == SAVED_SAFE_POINT.as_bytes() {
        true => Collector::Client,
        false if is_of_tidb && comes_or_goes => Collector::Tidb,
        false => return None,
    };
    let row = || (Bytes::from(&RowKey::Setting(ROW.to_owned())), collector.name().into());
    keep(Rule::RememberCollector).then(row)
}
