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

mod adopt;
mod export;

use proto::pdpb;
use proto::pontoonpb::{self, ControlResponse};

pub use self::export::{keyspace_of_row, keyspaces_of_rows, row_subject};
use crate::gc::signs::{REGISTRATIONS, SAVED_SAFE_POINT};
use crate::rows::RowKey;
use crate::{Change, Placement, PlacementError, RowChanges};

/// Settings of this prefix mark restores that are under way.
const MARKS: &str = "restore/";

/// The name of a backup's hold is this and the backup's id.
pub const HOLDS: &str = "pontoon-backup-";

const REPLICAS: &[u8] = b"replicas";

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

/// The records of restores that earlier releases kept among etcd's keys.
const OLD_MARKS: &str = "/pontoon/restore/";

/// Whether an etcd key steers garbage collection or a restore, in timestamps and ids of one
/// cluster. The keys of a TiDB in a keyspace have a prefix.
fn is_local(key: &[u8]) -> bool {
    let mut names = REGISTRATIONS.into_iter().chain([SAVED_SAFE_POINT, OLD_MARKS]);
    std::str::from_utf8(key).is_ok_and(|key| names.any(|name| key.contains(name)))
}

impl Placement {
    /// The facts by which a backup or a restore is planned, but for the API version.
    pub fn describe(&self) -> pontoonpb::Description {
        let room = |store: &crate::StoreInfo| pontoonpb::StoreRoom {
            id: store.meta.id,
            available: store.stats.as_ref().filter(|it| it.capacity > 0).map(|it| it.available),
        };
        let named =
            |(name, id): (&String, &u32)| pontoonpb::NamedKeyspace { id: *id, name: name.clone() };
        let stores: Vec<_> = self.stores().filter(|it| !it.is_tombstone()).map(room).collect();
        pontoonpb::Description {
            api_version: 0,
            replicas: self.wanted_copies().min(stores.len()) as u32,
            stores,
            keyspaces: self.keyspaces.by_name.iter().map(named).collect(),
            unfinished_restores: self.operators.chosen.names(MARKS).count() as u64,
        }
    }

    /// When the hold of this name ends, in ms since 1970; 0 if there is none.
    pub fn hold_ends_ms(&self, name: &str, time_ms: u64) -> u64 {
        let found = self.gc.global_barriers(time_ms).find(|(id, _)| *id == name);
        found.map_or(0, |(_, barrier)| barrier.ends_at_ms)
    }

    /// Sets or ends a hold: a global GC barrier with the name of one backup.
    pub fn hold(
        &self,
        hold: &pontoonpb::Hold,
        time_ms: u64,
    ) -> Result<Change<ControlResponse>, PlacementError> {
        let header = Some(pdpb::RequestHeader { cluster_id: self.cluster_id.0, ..<_>::default() });
        let mut change = Change { rows: RowChanges::default(), reply: ControlResponse::default() };
        if hold.seconds == 0 {
            self.gc.plan_global_removal(&hold.name, &mut change.rows);
        } else if hold.timestamp >= self.gc.highest_txn_safe_point() {
            let request = pdpb::SetGlobalGcBarrierRequest {
                header,
                barrier_id: hold.name.clone(),
                barrier_ts: hold.timestamp,
                ttl_seconds: hold.seconds.into(),
            };
            change.rows = self.set_global_gc_barrier(&request, time_ms)?.rows;
            assert!(!change.rows.is_empty(), "a barrier is a row");
            change.reply.hold_ends_ms = time_ms + 1_000 * u64::from(hold.seconds);
        }
        Ok(change)
    }

    /// Sets, clears or looks at the record that a restore is under way.
    pub fn mark_restore(&self, mark: &pontoonpb::Mark) -> Change<ControlResponse> {
        let name = format!("{MARKS}{}", mark.name);
        let was_marked = self.operators.chosen.has_row(&name);
        let is_marked = mark.set.unwrap_or(was_marked);
        let mut rows = RowChanges::default();
        match (was_marked, is_marked) {
            (false, true) => rows.put(&RowKey::Setting(name), "begun"),
            (true, false) => rows.delete(&RowKey::Setting(name)),
            _ => {}
        }
        Change { rows, reply: ControlResponse { is_marked, ..ControlResponse::default() } }
    }
}
