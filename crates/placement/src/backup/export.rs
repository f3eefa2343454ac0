//! The cluster's state as the rows of a backup.

use bytes::Bytes;
use etcd::backup::pair;
use prost::Message;
use proto::keyspacepb::KeyspaceMeta;
use proto::kvrpcpb::KvPair;
use proto::pontoonpb::{ControlResponse, Export};

use super::{MARKS, REPLICAS, Subject, is_local};
use crate::chosen::{MAINTENANCE, RECOVERY};
use crate::gc::life_time;
use crate::gc::signs;
use crate::rows::RowKey;
use crate::{Placement, PlacementError, RowChanges};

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
fn is_portable(name: &str) -> bool {
    let is_of_store = name.starts_with("store/") && !name.starts_with("store/0/");
    let is_of_moment = [MARKS, RECOVERY, MAINTENANCE].iter().any(|prefix| name.starts_with(prefix));
    !is_of_store && !is_of_moment && !name.contains("evict-leader")
}

impl Placement {
    /// A page of the state. The first page has all rows but etcd's keys, and fixes their revision.
    pub fn export(&self, request: &Export) -> Result<ControlResponse, PlacementError> {
        let mut page = ControlResponse { revision: request.revision, ..<_>::default() };
        if request.revision == 0 {
            page.rows = self.own_rows();
        }
        self.etcd.export(is_local, &request.start, &mut page)?;
        assert!(page.rows.is_sorted_by(|a, b| a.key < b.key), "the rows of a file ascend");
        assert!(page.revision > 0, "later pages are told from the first");
        Ok(page)
    }

    /// The rows other than etcd's, in key order.
    pub(super) fn own_rows(&self) -> Vec<KvPair> {
        let mut rows = RowChanges::default();
        for (id, keyspace) in &self.keyspaces.by_id {
            rows.put(&RowKey::Keyspace(*id), keyspace.meta.encode_to_vec());
        }
        for ((id, name), value) in &self.keyspaces.config {
            rows.put(&RowKey::KeyspaceConfig(*id, name.clone()), value.clone());
        }
        for ((group, id), rule) in &self.rules.book.rules {
            rows.put(&RowKey::Rule(group.clone(), id.clone()), rule.encode_to_vec());
        }
        for (id, group) in &self.rules.book.groups {
            rows.put(&RowKey::RuleGroup(id.clone()), group.encode_to_vec());
        }
        for (id, label) in &self.rules.book.labels {
            rows.put(&RowKey::RegionLabel(id.clone()), label.encode_to_vec());
        }
        let life_time = self.chosen_life_time().map(|time| time.to_string());
        let chosen = self.operators.chosen.rows();
        let chosen = chosen.filter(|(name, _)| is_portable(name) && !name.starts_with("gc/"));
        let gc = [(signs::ROW, self.collector_name()), (life_time::ROW, life_time.as_deref())];
        for (name, value) in chosen.chain(gc.into_iter().filter_map(|(n, v)| Some((n, v?)))) {
            rows.put(&RowKey::Setting(name.to_owned()), value.to_owned());
        }
        let rows = rows.iter().filter_map(|(key, value)| Some(pair(key.clone(), value?.clone())));
        let replicas = pair(Bytes::from_static(REPLICAS), self.wanted_copies().to_string());
        let mut rows: Vec<KvPair> = rows.chain([replicas]).collect();
        rows.sort_by(|a, b| a.key.cmp(&b.key));
        rows
    }
}
