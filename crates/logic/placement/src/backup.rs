//! The placement driver's part in backups and restores.
//!
//! A backup holds the cluster's state as rows, in this order:
//!
//! ```text
//!    access                                         users and roles, without the nodes' secret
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
//! 3. A restore leaves no key with fewer voters, fewer places or no repair, unless it is asked to.
//! 4. Adopting a page a second time changes nothing.

use etcd::EtcdKeys;
use prost::Message;
use proto::keyspacepb::KeyspaceMeta;
use proto::kvrpcpb::KvPair;
use proto::pontoonpb::fill::Step;
use proto::pontoonpb::{AccessTable, Adopt, ControlResponse, Fill};

use crate::config::{ALARMS, CHANGES, MAINTENANCE, MARKS, RECOVERY};
use crate::gc::signs::{REGISTRATIONS, SAVED_SAFE_POINT};
use crate::rows::RowKey;
use crate::{Change, PlacementError, RowChanges};

/// The marks of restores from etcd's snapshots. There is at most one.
pub(crate) const FILL_MARKS: &str = "restore/etcd-";

/// The start and the end of the rows of these marks.
pub const FILL_ROWS: (&[u8], &[u8]) = (b"setting/restore/etcd-", b"setting/restore/etcd.");

/// The name of a backup's hold is this and the backup's id.
pub const HOLDS: &str = "pontoon-backup-";

/// The names of all holds begin so: those of backups, of logs and of named watches.
pub const ALL_HOLDS: &str = "pontoon-";

pub(crate) const REPLICAS: &[u8] = b"replicas";

/// The settings that say where replicas lie, and whether lost ones are replaced.
const PLACEMENT_SETTINGS: [&str; 4] =
    ["halt-scheduling", "isolation-level", "location-labels", "replica-schedule-limit"];

/// The records of restores that earlier releases kept among etcd's keys.
const OLD_MARKS: &str = "/pontoon/restore/";

/// The subject of a row of the state. A restore may take some subjects and leave others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Users and roles.
    Users,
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
        Some(RowKey::Access) => Some(Subject::Users),
        Some(RowKey::Keyspace(_) | RowKey::KeyspaceConfig(..)) => Some(Subject::Keyspaces),
        Some(RowKey::Rule(..) | RowKey::RuleGroup(_)) => Some(Subject::Rules),
        Some(RowKey::RegionLabel(_)) => Some(Subject::Labels),
        Some(RowKey::Setting(name)) => is_portable(&name).then_some(Subject::Settings),
        _ if key == REPLICAS => Some(Subject::Settings),
        _ => key.starts_with(etcd::backup::ROWS).then_some(Subject::Etcd),
    }
}

/// Whether a row has a say in how many replicas there are, and where.
pub fn is_of_placement(key: &[u8]) -> bool {
    match RowKey::parse(key) {
        Some(RowKey::Rule(..) | RowKey::RuleGroup(_)) => true,
        Some(RowKey::Setting(name)) => PLACEMENT_SETTINGS.contains(&&name[..]),
        _ => key == REPLICAS,
    }
}

/// The row of a backup that holds these users and roles.
pub fn row_of_users(table: &AccessTable) -> KvPair {
    etcd::backup::pair(&RowKey::Access, table.encode_to_vec())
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

/// Whether [`adopt_keys`] can plan the page.
pub fn has_only_keys(page: &Adopt) -> bool {
    let is_of_etcd = |row: &KvPair| row_subject(&row.key) == Some(Subject::Etcd);
    !(page.is_trial || page.replaces_placement)
        && page.keyspaces.is_empty()
        && page.rows.iter().all(is_of_etcd)
}

/// Plans a page of a backup as [`adopt`](crate::Placement::adopt) does, on a copy of the keys.
pub fn adopt_keys(
    keys: &EtcdKeys,
    page: &Adopt,
) -> Result<Change<ControlResponse>, PlacementError> {
    assert!(has_only_keys(page), "other rows need the placement driver");
    let mut plan = Change { rows: RowChanges::default(), reply: ControlResponse::default() };
    keys.adopt(is_local, &page.rows, &mut plan)?;
    Ok(plan)
}

/// Plans a step of a restore from etcd's snapshot, on a copy of the keys. `marked` is the
/// [name of the unfinished restore](crate::Placement::fill_mark).
///
/// A run that finds no keys takes the mark over. So of two runs with different files only the
/// later writes keys, and the mark of an abandoned run is in nobody's way.
pub fn plan_fill(
    keys: &EtcdKeys,
    marked: Option<&str>,
    fill: &Fill,
) -> Result<Change<ControlResponse>, PlacementError> {
    let mark = |name: &str| RowKey::Setting(format!("{FILL_MARKS}{name}"));
    let is_ours = marked == Some(&fill.name);
    let mut plan = Change { rows: RowChanges::default(), reply: ControlResponse::default() };
    match &fill.step {
        Some(Step::Begin(_)) if is_ours && !keys.was_emptied(is_local) => {
            plan.reply.revision = keys.compacted().max(1);
        }
        Some(Step::Begin(begin)) => {
            plan = keys.begin_fill(is_local, begin).map_err(|error| {
                match marked.filter(|_| !is_ours) {
                    Some(_) => PlacementError::refused(format!(
                        "{error}; a restore of another file or --bump-revision is unfinished"
                    )),
                    None => error.into(),
                }
            })?;
            if let Some(other) = marked.filter(|_| !is_ours) {
                plan.rows.delete(&mark(other));
            }
            plan.rows.put(&mark(&fill.name), "begun");
        }
        Some(Step::Keys(page)) => {
            plan = keys.fill(&page.kvs)?;
            if !is_ours && !plan.rows.is_empty() {
                return Err(PlacementError::refused("a restore of another file has begun"));
            }
        }
        Some(Step::End(_)) if is_ours => plan.rows.delete(&mark(&fill.name)),
        Some(Step::End(_)) => {}
        None => return Err(PlacementError::refused("the step is of a later release")),
    }
    Ok(plan)
}

/// The [name of the restore](Fill::name) behind a described mark, if it is of etcd's snapshot.
pub fn fill_of_mark(mark: &str) -> Option<&str> {
    mark.strip_prefix(FILL_MARKS.strip_prefix(MARKS)?)
}

/// Whether a setting has a meaning in a cluster of other stores.
pub(crate) fn is_portable(name: &str) -> bool {
    let is_of_store = name.starts_with("store/") && !name.starts_with("store/0/");
    let is_of_moment = [MARKS, CHANGES, RECOVERY, MAINTENANCE, ALARMS]
        .iter()
        .any(|prefix| name.starts_with(prefix));
    !is_of_store && !is_of_moment && !name.contains("evict-leader")
}

/// Whether an etcd key steers garbage collection or a restore, in timestamps and ids of one
/// cluster. The keys of a TiDB in a keyspace have a prefix.
pub fn is_local(key: &[u8]) -> bool {
    let mut names = REGISTRATIONS.into_iter().chain([SAVED_SAFE_POINT, OLD_MARKS]);
    std::str::from_utf8(key).is_ok_and(|key| names.any(|name| key.contains(name)))
}
