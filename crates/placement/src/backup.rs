//! The placement driver's part in backups and restores.
//!
//! A backup holds the cluster's state as rows, in this order:
//!
//! ```text
//!    keyspace/, keyspace_config/, region_label/     as in `rows`
//!    replicas                                       the number of replicas, as text
//!    rule/, rule_group/, setting/                   as in `rows`
//!    ~etcd/current                                  the revision of the keys
//!    ~etcd/lease/<id>                               the time to live, in seconds
//!    ~etcd/value/<key>                              mvccpb.KeyValue
//! ```
//!
//! Invariants:
//! 1. A restore never gives a keyspace's id to another name, nor a name to another id.
//! 2. A restore replaces nothing that was set in the cluster, and says so where the backup differs.
//! 3. Adopting a page a second time changes nothing.

use prost::Message;
use proto::keyspacepb::KeyspaceMeta;
use proto::kvrpcpb::KvPair;

use crate::config::{MAINTENANCE, RECOVERY};
use crate::gc::signs::{REGISTRATIONS, SAVED_SAFE_POINT};
use crate::rows::RowKey;

/// Settings of this prefix mark restores that are under way.
pub(crate) const MARKS: &str = "restore/";

/// The name of a backup's hold is this and the backup's id.
pub const HOLDS: &str = "pontoon-backup-";

pub(crate) const REPLICAS: &[u8] = b"replicas";

/// The records of restores that earlier releases kept among etcd's keys.
const OLD_MARKS: &str = "/pontoon/restore/";

/// The subject of a row of the state. A restore may take some subjects and leave others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Names, ids and config of keyspaces.
    Keyspaces,
    /// Placement rules and their groups, which make sense only together.
    Rules,
    /// Labels of key ranges.
    Labels,
    /// Settings of scheduling and of garbage collection.
    Settings,
    /// Keys and leases, with resource groups and global config.
    Etcd,
}

/// The subject of a row; `None` for a row of a later release.
pub fn row_subject(key: &[u8]) -> Option<Subject> {
    match RowKey::parse(key) {
        Some(RowKey::Keyspace(_) | RowKey::KeyspaceConfig(..)) => Some(Subject::Keyspaces),
        Some(RowKey::Rule(..) | RowKey::RuleGroup(_)) => Some(Subject::Rules),
        Some(RowKey::RegionLabel(_)) => Some(Subject::Labels),
        Some(RowKey::Setting(name)) => is_portable(&name).then_some(Subject::Settings),
        _ if key == REPLICAS => Some(Subject::Settings),
        _ => key.starts_with(etcd::backup::ROWS).then_some(Subject::Etcd),
    }
}

/// The keyspace that a row is about.
pub fn keyspace_of_row(key: &[u8]) -> Option<u32> {
    match RowKey::parse(key)? {
        RowKey::Keyspace(id) | RowKey::KeyspaceConfig(id, _) => Some(id),
        _ => None,
    }
}

/// The ids and names of the keyspaces among the rows.
pub fn keyspaces_of_rows(rows: &[KvPair]) -> Vec<(u32, String)> {
    let named = |row: &KvPair| match RowKey::parse(&row.key)? {
        RowKey::Keyspace(id) => Some((id, KeyspaceMeta::decode(row.value.clone()).ok()?.name)),
        _ => None,
    };
    rows.iter().filter_map(named).collect()
}

/// Whether a setting has a meaning in a cluster of other stores.
pub(crate) fn is_portable(name: &str) -> bool {
    let is_of_store = name.starts_with("store/") && !name.starts_with("store/0/");
    let is_of_moment = [MARKS, RECOVERY, MAINTENANCE].iter().any(|prefix| name.starts_with(prefix));
    !is_of_store && !is_of_moment && !name.contains("evict-leader")
}

/// Whether an etcd key steers garbage collection or a restore, in timestamps and ids of one
/// cluster. The keys of a TiDB in a keyspace have a prefix.
pub(crate) fn is_local(key: &[u8]) -> bool {
    let mut names = REGISTRATIONS.into_iter().chain([SAVED_SAFE_POINT, OLD_MARKS]);
    std::str::from_utf8(key).is_ok_and(|key| names.any(|name| key.contains(name)))
}
