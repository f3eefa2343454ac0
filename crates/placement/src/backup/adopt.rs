//! The state in a backup becomes the cluster's.

use base::Instant;
use prost::Message;
use proto::keyspacepb::KeyspaceMeta;
use proto::kvrpcpb::KvPair;
use proto::metapb;
use proto::pontoonpb::{Adopt, ControlResponse};

use super::export::{keyspaces_of_rows, row_subject};
use super::{REPLICAS, Subject, is_local};
use crate::cluster::PEERS_PER_REGION;
use crate::gc::life_time;
use crate::gc::signs;
use crate::keyspaces::new_keyspace;
use crate::rows::{self, RowKey};
use crate::{Change, KEYSPACE_ID_MAX, Placement, PlacementError, RowChanges};

type Plan = Change<ControlResponse>;

impl Placement {
    /// Plans a page of a backup's state. The rules and their groups must come in one page.
    pub fn adopt(&self, page: &Adopt, wall_ms: u64) -> Result<Plan, PlacementError> {
        if let Some(row) = page.rows.iter().find(|row| row_subject(&row.key).is_none()) {
            return Err(PlacementError::bad_row(&row.key, rows::UNKNOWN));
        }
        let of = |subject| -> Vec<KvPair> {
            page.rows.iter().filter(|row| row_subject(&row.key) == Some(subject)).cloned().collect()
        };
        // A row that cannot be loaded would stop every later leader.
        let loaded = page.rows.iter().filter(|row| RowKey::parse(&row.key).is_some());
        let loaded = loaded.map(|row| (row.key.clone(), row.value.clone()));
        Placement::load(self.cluster_id, loaded, Instant::ZERO, wall_ms)?;

        let mut plan = Change { rows: RowChanges::default(), reply: ControlResponse::default() };
        self.check_keyspaces(&page.rows)?;
        self.name_keyspaces(&page.keyspaces, &page.rows, wall_ms, &mut plan)?;
        let own = self.own_rows();
        self.adopt_rules(&of(Subject::Rules), &own, &mut plan);
        for row in [Subject::Keyspaces, Subject::Labels, Subject::Settings].into_iter().flat_map(of)
        {
            self.adopt_row(&row, &own, &mut plan)?;
        }
        self.etcd.adopt(is_local, &of(Subject::Etcd), &mut plan)?;
        if page.is_trial {
            plan.rows = RowChanges::default();
        }
        Ok(plan)
    }

    /// Rows are stored under the id, and clients ask by the name.
    fn check_keyspaces(&self, rows: &[KvPair]) -> Result<(), PlacementError> {
        for (id, name) in keyspaces_of_rows(rows) {
            let here = match (self.keyspaces.by_id.get(&id), self.keyspaces.by_name.get(&name)) {
                (Some(known), _) if known.meta.name != name => {
                    format!("that id belongs to {:?}", known.meta.name)
                }
                (_, Some(known)) if *known != id => format!("that name has id {known}"),
                _ if id > KEYSPACE_ID_MAX => "no keyspace can have that id".to_owned(),
                _ => continue,
            };
            let text =
                format!("keyspace {name:?} has id {id} in the backup, and in the cluster {here}");
            return Err(PlacementError::refused(text));
        }
        Ok(())
    }

    /// Takes the ids of rows whose keyspace has no name, so that no new keyspace gets these rows.
    fn name_keyspaces(
        &self,
        ids: &[u32],
        rows: &[KvPair],
        wall_ms: u64,
        plan: &mut Plan,
    ) -> Result<(), PlacementError> {
        if !ids.is_empty() && !rows.is_empty() {
            return Err(PlacementError::refused(
                "keyspaces without a name come in a page of their own",
            ));
        }
        for id in ids.iter().filter(|id| **id != crate::DEFAULT_KEYSPACE_ID) {
            let name = format!("restored-{id}");
            let text = match self.keyspaces.by_id.get(id) {
                Some(known) => format!("its rows belong to {:?}", known.meta.name),
                None if *id > KEYSPACE_ID_MAX || self.keyspaces.by_name.contains_key(&name) => {
                    return Err(PlacementError::refused(format!("keyspace {id} cannot be named")));
                }
                None => {
                    let keyspace: KeyspaceMeta = new_keyspace(*id, &name, wall_ms);
                    plan.rows.put(&RowKey::Keyspace(*id), keyspace.encode_to_vec());
                    format!("it is called {name:?}")
                }
            };
            plan.reply.notices.push(format!("the backup has no name for keyspace {id}: {text}"));
        }
        Ok(())
    }

    fn adopt_rules(&self, rules: &[KvPair], own: &[KvPair], plan: &mut Plan) {
        let own: Vec<&KvPair> =
            own.iter().filter(|row| row_subject(&row.key) == Some(Subject::Rules)).collect();
        assert_eq!(own.len(), self.rules.book.rules.len() + self.rules.book.groups.len());
        if own.is_empty() {
            for row in rules {
                plan.rows.put(&RowKey::parse(&row.key).expect("it is a rule"), row.value.clone());
            }
        } else if !rules.is_empty() && !own.into_iter().eq(rules) {
            plan.reply.notices.push(kept("placement rules"));
        }
    }

    fn adopt_row(
        &self,
        row: &KvPair,
        own: &[KvPair],
        plan: &mut Plan,
    ) -> Result<(), PlacementError> {
        let known = own.binary_search_by(|own| own.key.cmp(&row.key)).ok().map(|at| &own[at].value);
        let text = String::from_utf8_lossy(&row.value);
        let Some(key) = RowKey::parse(&row.key) else {
            assert_eq!(row.key, REPLICAS, "the subjects were looked at");
            return self.adopt_replicas(&text, plan);
        };
        let planned = plan.rows.len();
        match (&key, known) {
            (RowKey::Setting(name), _) if name == signs::ROW => {
                self.plan_restored_collector(&text, &mut plan.rows);
                plan.reply
                    .notices
                    .extend((plan.rows.len() > planned).then(|| kept_longer("collector")));
            }
            (RowKey::Setting(name), _) if name == life_time::ROW => {
                self.plan_restored_life_time(&text, &mut plan.rows);
                plan.reply
                    .notices
                    .extend((plan.rows.len() > planned).then(|| kept_longer("life-time")));
            }
            (_, None) => plan.rows.put(&key, row.value.clone()),
            (RowKey::Keyspace(_), Some(_)) => {}
            (_, Some(known)) if *known == row.value => {}
            (RowKey::KeyspaceConfig(id, name), _) => {
                plan.reply.notices.push(kept(&format!("config {name:?} of keyspace {id}")));
            }
            _ => plan.reply.notices.push(kept(&row.key.escape_ascii().to_string())),
        }
        Ok(())
    }

    fn adopt_replicas(&self, text: &str, plan: &mut Plan) -> Result<(), PlacementError> {
        let count = text.parse().ok().filter(|count| *count > 0);
        let count: u32 =
            count.ok_or_else(|| PlacementError::bad_row(REPLICAS, "not a number above 0"))?;
        let meta = self.cluster.meta.ok_or(PlacementError::NotBootstrapped)?;
        if meta.max_peer_count == PEERS_PER_REGION && count != PEERS_PER_REGION {
            let meta = metapb::Cluster { max_peer_count: count, ..meta };
            plan.rows.put(&RowKey::Cluster, meta.encode_to_vec());
        } else if meta.max_peer_count != count {
            plan.reply.notices.push(kept("max-replicas"));
        }
        Ok(())
    }
}

fn kept(what: &str) -> String {
    format!("not restored, as the cluster has its own: {what}")
}

fn kept_longer(setting: &str) -> String {
    format!("gc-{setting} is now that of the backup, which keeps old versions longer")
}
