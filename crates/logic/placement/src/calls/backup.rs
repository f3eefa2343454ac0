//! Calls of backups and restores: holds, marks, and the cluster's state as rows and back.

use base::{Instant, TimeStamp};
use bytes::Bytes;
use etcd::backup::pair;
use prost::Message;
use proto::keyspacepb::KeyspaceMeta;
use proto::kvrpcpb::KvPair;
use proto::pontoonpb::{self, Adopt, ControlResponse, Export};

use super::{Answer, Plan};
use crate::backup::{
    FILL_MARKS, REPLICAS, Subject, is_local, is_of_placement, is_portable, keyspaces_of_rows,
    row_of_users, row_subject,
};
use crate::config::MARKS;
use crate::gc::{Barrier, life_time, signs};
use crate::keyspaces::new_keyspace;
use crate::rows::{self, RowKey};
use crate::{Change, KEYSPACE_ID_MAX, Placement, PlacementError, RowChanges};

/// The plan for a page of a backup's state.
type Page = Change<ControlResponse>;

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
            replicas: self.cluster.replicas().min(stores.len()) as u32,
            stores,
            keyspaces: self.keyspaces.ids().iter().map(named).collect(),
            unfinished_restores: self.config.names(MARKS).count() as u64,
            marks: self.config.names(MARKS).map(str::to_owned).collect(),
        }
    }

    /// The barrier of a hold, with its id. A name may end in `@` and a subject, and has one subject
    /// at a time.
    fn barrier_of(&self, name: &str, time_ms: u64) -> Option<(&str, Barrier)> {
        let is_named = |id: &str| id.split('@').next() == name.split('@').next();
        self.gc.global_barriers(time_ms).find(|(id, _)| is_named(id))
    }

    /// When the hold of this name ends, in ms since 1970; 0 if there is none.
    pub fn hold_ends_ms(&self, name: &str, time_ms: u64) -> u64 {
        self.barrier_of(name, time_ms).map_or(0, |(_, barrier)| barrier.ends_at_ms)
    }

    /// The timestamp that the hold of this name keeps.
    pub fn held(&self, name: &str, time_ms: u64) -> Option<TimeStamp> {
        self.barrier_of(name, time_ms).map(|(_, barrier)| TimeStamp(barrier.ts))
    }

    /// Sets or ends a hold: a global GC barrier with the name of one backup or watch. A hold that
    /// comes too late is answered with the safe point, and without an end.
    pub fn hold(&self, hold: &pontoonpb::Hold, time_ms: u64) -> Plan<ControlResponse> {
        let mut change = Change { rows: RowChanges::default(), reply: ControlResponse::default() };
        let id = self.barrier_of(&hold.name, time_ms).map_or(&hold.name[..], |(id, _)| id);
        let safe_point = self.gc.highest_txn_safe_point();
        if hold.seconds == 0 {
            self.gc.plan_global_removal(id, &mut change.rows);
        } else if id != hold.name && id.contains('@') {
            return Err(PlacementError::refused(
                "the name belongs to a watch of other keys or of another keyspace: take another \
                 name, or forget that watch",
            ));
        } else if hold.timestamp >= safe_point {
            let (ts, ttl_s) = (hold.timestamp, hold.seconds.into());
            change.rows = self.gc().plan_barrier(None, &hold.name, ts, ttl_s, time_ms)?.rows;
            assert!(!change.rows.is_empty(), "a barrier is a row");
            if id != hold.name {
                self.gc.plan_global_removal(id, &mut change.rows);
            }
            change.reply.hold_ends_ms = time_ms + 1_000 * u64::from(hold.seconds);
        } else {
            change.reply.timestamp = safe_point;
        }
        Ok(change)
    }

    /// Sets, clears or looks at the record that a restore is under way.
    pub fn mark_restore(&self, mark: &pontoonpb::Mark) -> Change<ControlResponse> {
        let name = format!("{MARKS}{}", mark.name);
        let is_marked = mark.set.unwrap_or(self.config.has_row(&name));
        let rows = self.config.plan_mark(name, is_marked.then_some("begun"));
        Change { rows, reply: ControlResponse { is_marked, ..ControlResponse::default() } }
    }

    /// The name of the restore from etcd's snapshot that has begun and not ended.
    pub fn fill_mark(&self) -> Option<String> {
        self.config.names(FILL_MARKS).next().map(str::to_owned)
    }

    /// Begins a page of the state, which the returned function finishes: etcd's values may lie on
    /// the disk. The first page has all rows but etcd's keys, and fixes their revision.
    pub fn export(&self, request: &Export) -> impl FnOnce() -> Answer<ControlResponse> + use<> {
        let mut page = ControlResponse { revision: request.revision, ..<_>::default() };
        if request.revision == 0 {
            let has_users = !self.access.users().is_empty() || !self.access.roles().is_empty();
            let users = has_users.then(|| row_of_users(&self.access.for_backup()));
            page.rows = users.into_iter().chain(self.own_rows()).collect();
        }
        let (keys, start) = (self.etcd(), request.start.clone());
        move || {
            keys.export(is_local, &start, &mut page)?;
            assert!(page.rows.is_sorted_by(|a, b| a.key < b.key), "the rows of a file ascend");
            assert!(page.revision > 0, "later pages are told from the first");
            Ok(page)
        }
    }

    /// The rows other than etcd's, in key order.
    fn own_rows(&self) -> Vec<KvPair> {
        let mut rows = RowChanges::default();
        self.keyspaces.export(&mut rows);
        self.rules.export(&mut rows);
        let life_time = self.gc().chosen_life_time().map(|time| time.to_string());
        let chosen = self.config.rows();
        let chosen = chosen.filter(|(name, _)| is_portable(name) && !name.starts_with("gc/"));
        let gc = [(signs::ROW, self.gc().collector_name()), (life_time::ROW, life_time.as_deref())];
        for (name, value) in chosen.chain(gc.into_iter().filter_map(|(n, v)| Some((n, v?)))) {
            rows.put(&RowKey::Setting(name.to_owned()), value.to_owned());
        }
        let rows = rows.iter().filter_map(|(key, value)| Some(pair(key.clone(), value?.clone())));
        let replicas = pair(Bytes::from_static(REPLICAS), self.cluster.replicas().to_string());
        let mut rows: Vec<KvPair> = rows.chain([replicas]).collect();
        rows.sort_by(|a, b| a.key.cmp(&b.key));
        rows
    }

    /// Plans a page of a backup's state. The rows of placement must come in one page.
    pub fn adopt(&self, page: &Adopt, wall_ms: u64) -> Plan<ControlResponse> {
        if let Some(row) = page.rows.iter().find(|row| row_subject(&row.key).is_none()) {
            return Err(PlacementError::bad_row(&row.key, rows::UNKNOWN));
        }
        let of = |subject| -> Vec<KvPair> {
            page.rows.iter().filter(|row| row_subject(&row.key) == Some(subject)).cloned().collect()
        };
        // A row that cannot be loaded would stop every later leader.
        let loaded = page.rows.iter().filter(|row| RowKey::parse(&row.key).is_some());
        let loaded = loaded.map(|row| (row.key.clone(), row.value.clone()));
        Placement::load(self.cluster.id(), loaded, Instant::ZERO, wall_ms)?;

        let mut plan = Change { rows: RowChanges::default(), reply: ControlResponse::default() };
        self.check_keyspaces(&page.rows)?;
        self.name_keyspaces(&page.keyspaces, &page.rows, wall_ms, &mut plan)?;
        let own = self.own_rows();
        let (mut given, had) = (protection_in(&page.rows), protection_in(&own));
        given.sort_by(|a, b| a.key.cmp(&b.key));
        given.dedup_by(|a, b| a.key == b.key);
        match page.replaces_placement {
            true => self.replace_protection(&given, &had, &mut plan)?,
            false => self.adopt_protection(&given, &had, &mut plan)?,
        }
        let rows =
            [Subject::Keyspaces, Subject::Labels, Subject::Settings].into_iter().flat_map(of);
        for row in rows.filter(|row| !is_of_placement(&row.key)) {
            self.adopt_row(&row, &own, &mut plan);
        }
        for row in of(Subject::Users) {
            self.adopt_users(&row.value, TimeStamp::compose(wall_ms, 0).0, &mut plan)?;
        }
        self.etcd.adopt(is_local, &of(Subject::Etcd), &mut plan)?;
        if page.is_trial {
            plan.rows = RowChanges::default();
        }
        Ok(plan)
    }

    /// Rows are stored under the id, and clients ask by the name.
    fn check_keyspaces(&self, rows: &[KvPair]) -> Answer<()> {
        for (id, name) in keyspaces_of_rows(rows) {
            let here = match (self.keyspaces.get(id), self.keyspaces.ids().get(&name)) {
                (Some(known), _) if known.name != name => {
                    format!("that id belongs to {:?}", known.name)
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
        plan: &mut Page,
    ) -> Answer<()> {
        if !ids.is_empty() && !rows.is_empty() {
            return Err(PlacementError::refused(
                "keyspaces without a name come in a page of their own",
            ));
        }
        for id in ids.iter().filter(|id| **id != crate::DEFAULT_KEYSPACE_ID) {
            let name = format!("restored-{id}");
            let text = match self.keyspaces.get(*id) {
                Some(known) => format!("its rows belong to {:?}", known.name),
                None if *id > KEYSPACE_ID_MAX || self.keyspaces.ids().contains_key(&name) => {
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

    fn adopt_row(&self, row: &KvPair, own: &[KvPair], plan: &mut Page) {
        let known = own.binary_search_by(|own| own.key.cmp(&row.key)).ok().map(|at| &own[at].value);
        let text = String::from_utf8_lossy(&row.value);
        let key = RowKey::parse(&row.key).expect("the subjects were looked at");
        let planned = plan.rows.len();
        match (&key, known) {
            (RowKey::Setting(name), _) if name == signs::ROW => {
                self.gc().plan_restored_collector(&text, &mut plan.rows);
                plan.reply
                    .notices
                    .extend((plan.rows.len() > planned).then(|| kept_longer("collector")));
            }
            (RowKey::Setting(name), _) if name == life_time::ROW => {
                self.gc().plan_restored_life_time(&text, &mut plan.rows);
                plan.reply
                    .notices
                    .extend((plan.rows.len() > planned).then(|| kept_longer("life-time")));
            }
            (RowKey::Setting(name), None) if self.config.is_in_file(name) => {
                let is_same = self.config.has_setting(name, &text, self.cluster.replicas());
                plan.reply.notices.extend((!is_same).then(|| kept(name)));
            }
            (_, None) => plan.rows.put(&key, row.value.clone()),
            (RowKey::Keyspace(_), Some(_)) => {}
            (_, Some(known)) if *known == row.value => {}
            (RowKey::KeyspaceConfig(id, name), _) => {
                plan.reply.notices.push(kept(&format!("config {name:?} of keyspace {id}")));
            }
            _ => plan.reply.notices.push(kept(&row.key.escape_ascii().to_string())),
        }
    }
}

fn protection_in(rows: &[KvPair]) -> Vec<KvPair> {
    rows.iter().filter(|row| is_of_placement(&row.key)).cloned().collect()
}

fn kept(what: &str) -> String {
    format!("not restored, as the cluster has its own: {what}")
}

fn kept_longer(setting: &str) -> String {
    format!("gc-{setting} is now that of the backup, which keeps old versions longer")
}
