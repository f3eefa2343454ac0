//! An administrator who edits users under all faults, and a user who reads at every node.
//!
//! Each permission is on a key of its own, and is granted once and revoked once. So an edit without
//! an answer leaves one key in doubt, whenever the edit takes effect.
//!
//! The checks:
//! 1. A node allows exactly the keys that the model allows at the version of the node's copy.
//! 2. A store never goes back to an older copy, also across a loss of power.
//! 3. When logins go on, every store of the cluster has the secret.
//! 4. After the faults, every node gets the last edit.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use access::{AccessError, Denied, Edit, ROOT, Table};
use base::StoreId;
use bytes::Bytes;
use node::PlacementHost;
use node::pd::host::EditError;
use node::users::{AuditSink, AuthInfo, Identity};
use proto::authpb::Permission;
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_server::Kv;
use tonic::{Code, Request};

use super::link::{Client, Failure};
use crate::cluster::platform::Slot;
use crate::cluster::platform::errand::Services;

const READER: &str = "reader";

/// The model of one key's permission: a version of the table that holds each acknowledged edit.
#[derive(Clone, Copy, Default)]
struct Key {
    granted: Option<u64>,
    /// The revocation was sent.
    is_doomed: bool,
    revoked: Option<u64>,
}

struct Administrator {
    client: Client,
    keys: Vec<Key>,
    /// The version that each store was last seen with.
    seen: BTreeMap<StoreId, u64>,
    /// For each secret that was sent, the stores that the cluster had. The answer does not matter:
    /// a switch that leaves a store out is slow, and its answer comes too late.
    sent: Arc<Mutex<BTreeMap<Bytes, Vec<StoreId>>>>,
    /// Of the last time that logins were seen to go on: the table, and those stores.
    enabled: Option<(Arc<Table>, Vec<StoreId>)>,
}

pub(super) async fn administer(client: Client) {
    let mut admin = Administrator {
        client,
        keys: Vec::new(),
        seen: BTreeMap::new(),
        sent: Arc::default(),
        enabled: None,
    };
    let user =
        |name: &str| Edit::AddUser { name: name.into(), hash: "".into(), has_no_password: true };
    let grant = |name: &str| Edit::GrantRole { user: name.into(), role: name.into() };
    let role = Edit::AddRole { name: READER.into() };
    for edit in [user(ROOT), grant(ROOT), user(READER), role, grant(READER)] {
        while admin.edit(edit.clone()).await.is_none() {
            admin.client.think(500).await;
        }
    }
    while !admin.client.is_calm() {
        admin.step().await;
        for node in 0..admin.client.nodes {
            admin.look_at(node).await;
        }
        admin.client.think(1_500).await;
    }
    let last = admin.seen.values().max().copied().unwrap_or_default();
    for node in 0..admin.client.nodes {
        while admin.look_at(node).await.is_none_or(|version| version < last) {
            admin.client.think(500).await;
        }
    }
}

impl Administrator {
    async fn step(&mut self) {
        let live = self.keys.iter().position(|key| key.granted.is_some() && !key.is_doomed);
        match (self.client.prng.below(8), live) {
            (0, _) => drop(self.edit(Edit::Disable).await),
            (1..=3, _) => self.enable().await,
            (4 | 5, Some(at)) => {
                self.keys[at].is_doomed = true;
                let (role, key) = (READER.into(), key(at));
                let edit = Edit::RevokePermission { role, key, range_end: Bytes::new() };
                self.keys[at].revoked = self.edit(edit).await;
            }
            _ => {
                let permission = Some(Permission { key: key(self.keys.len()), ..<_>::default() });
                let edit = Edit::GrantPermission { role: READER.into(), permission };
                let granted = self.edit(edit).await;
                self.keys.push(Key { granted, ..Key::default() });
            }
        }
    }

    /// Returns a version that holds the edit, if the edit is acknowledged.
    async fn edit(&mut self, edit: Edit) -> Option<u64> {
        let work = |node: Services| async move {
            let host = node.etcd.host();
            match host.edit_access(edit).await {
                // An earlier try had no answer.
                Ok(())
                | Err(EditError::Refused(AccessError::UserExists | AccessError::RoleExists)) => {}
                Err(EditError::Refused(refusal)) => panic!("users: an edit is refused: {refusal}"),
                Err(EditError::Host(_)) => return Err(Failure::Unknown),
            }
            Ok(table_of(host)?.version())
        };
        self.client.at_leader(work).await.ok()
    }

    async fn enable(&mut self) {
        let secret = Bytes::from(self.client.number().to_string());
        let sent = self.sent.clone();
        let work = |node: Services| async move {
            let host = node.etcd.host();
            let stores = host.read(|placement| {
                let stores = placement.stores().filter(|store| !store.is_tombstone());
                stores.map(|store| StoreId(store.meta.id)).collect()
            });
            let stores = stores.map_err(|_| Failure::NotTaken)?;
            sent.lock().expect("one thread").insert(secret.clone(), stores);
            host.enable_logins(secret).await.map_err(|_| Failure::Unknown)?;
            table_of(host)
        };
        if let Ok(table) = self.client.at_leader(work).await {
            self.note_switch(&table);
        }
    }

    fn note_switch(&mut self, table: &Arc<Table>) {
        let is_news =
            self.enabled.as_ref().is_none_or(|(last, _)| last.version() < table.version());
        if table.is_on()
            && is_news
            && let Some(stores) = self.sent.lock().expect("one thread").remove(table.secret())
        {
            self.client.history().counts.enabled += 1;
            self.enabled = Some((table.clone(), stores));
        }
    }

    /// Has the reader try a key at a node. Returns the version of the node's copy.
    async fn look_at(&mut self, node: Slot) -> Option<u64> {
        let at = self.keys.len().saturating_sub(self.client.prng.below(6) as usize);
        let (store, table, is_allowed) =
            self.client.at(node, move |node| read(node, at)).await.ok()?;
        let version = table.version();
        let before = self.seen.insert(store, version).unwrap_or_default();
        assert!(before <= version, "users: store {store} went back from {before} to {version}");
        self.note_switch(&table);
        if let Some((enabled, stores)) = &self.enabled {
            let has_secret = table.secret() == enabled.secret() || version > enabled.version();
            assert!(has_secret || !stores.contains(&store), "users: store {store} is locked out");
        }
        let has = |edit: Option<u64>| edit.is_some_and(|edit| edit <= version);
        let wanted = match self.keys.get(at) {
            _ if !table.is_on() => true,
            Some(key) if has(key.granted) && !key.is_doomed => true,
            Some(key) if !has(key.revoked) => return Some(version),
            _ => false,
        };
        assert_eq!(is_allowed, wanted, "users: store {store} at version {version}, key {at}");
        self.client.history().counts.judged += u64::from(table.is_on());
        Some(version)
    }
}

/// Whether the node lets the reader have a key, and the copy by which the node has judged.
async fn read(node: Services, at: usize) -> Result<(StoreId, Arc<Table>, bool), Failure> {
    let host = node.etcd.host();
    let (identity, table) = (Identity::Named(READER.into()), host.access().table());
    let mut request =
        Request::new(RangeRequest { key: key(at), serializable: true, ..<_>::default() });
    request.extensions_mut().insert(AuthInfo::new(identity, host.access().clone(), Arc::new(Deaf)));
    let answer = node.api.range(request).await;
    let is_denied = answer.is_err_and(|status| status.code() == Code::PermissionDenied);
    Ok((host.store().store_id(), table, !is_denied))
}

fn table_of(leader: &PlacementHost) -> Result<Arc<Table>, Failure> {
    leader.read(|placement| placement.access().clone()).map_err(|_| Failure::Unknown)
}

fn key(at: usize) -> Bytes {
    format!("secret/{at}").into()
}

struct Deaf;

impl AuditSink for Deaf {
    fn refused(&self, _: &str, _: &Denied) {}

    fn acted(&self, _: &Identity, _: &str, _: &str) {}
}
