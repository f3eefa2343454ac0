//! Keyspaces: named parts of the key space of API V2.
//!
//! `DEFAULT` has id 0 and is there from the start, also before its row is written (at bootstrap). A
//! keyspace never goes away, it becomes a tombstone, so the next id is one above the largest.

use std::collections::BTreeMap;

use prost::Message;
use proto::keyspacepb::{self, KeyspaceMeta, KeyspaceState, keyspace_meta};
use proto::pdpb::ErrorType;

use crate::keyspaces::{new_keyspace, seconds};
use crate::rows::RowKey;
use crate::{Change, DEFAULT_KEYSPACE_ID, KEYSPACE_ID_MAX, Placement, PlacementError, RowChanges};

const NAME_LEN_MAX: usize = 20;

/// Entries of a keyspace's config, and of one change to them. Each entry is a row.
const CONFIG_MAX: usize = 1_024;

impl Placement {
    /// LoadKeyspace: by name.
    pub fn load_keyspace(
        &self,
        request: &keyspacepb::LoadKeyspaceRequest,
    ) -> Result<keyspacepb::LoadKeyspaceResponse, PlacementError> {
        self.check_cluster(request.header.as_ref())?;
        let keyspace = self.keyspace_named(&request.name)?;
        let header = Some(self.header());
        let keyspace = Some(keyspace);
        Ok(keyspacepb::LoadKeyspaceResponse { header, keyspace })
    }

    /// LookupKeyspace: by name, in any namespace. Names are unique.
    pub fn lookup_keyspace(
        &self,
        request: &keyspacepb::LookupKeyspaceRequest,
    ) -> Result<keyspacepb::LookupKeyspaceResponse, PlacementError> {
        self.check_cluster(request.header.as_ref())?;
        let keyspaces = vec![self.keyspace_named(&request.name)?];
        Ok(keyspacepb::LookupKeyspaceResponse { header: Some(self.header()), keyspaces })
    }

    /// LoadKeyspaceByID.
    pub fn load_keyspace_by_id(
        &self,
        request: &keyspacepb::LoadKeyspaceByIdRequest,
    ) -> Result<keyspacepb::LoadKeyspaceResponse, PlacementError> {
        use keyspacepb::load_keyspace_by_id_request::Keyspace;
        self.check_cluster(request.header.as_ref())?;
        let id = match request.keyspace {
            None => DEFAULT_KEYSPACE_ID,
            Some(Keyspace::Id(id)) => id,
            Some(Keyspace::KeyspaceIdentity(identity)) => identity.keyspace_id,
        };
        let header = Some(self.header());
        let keyspace = Some(self.keyspace_with(id)?);
        Ok(keyspacepb::LoadKeyspaceResponse { header, keyspace })
    }

    /// GetAllKeyspaces: from an id on, at most `limit` (0 means all).
    pub fn get_all_keyspaces(
        &self,
        request: &keyspacepb::GetAllKeyspacesRequest,
    ) -> Result<keyspacepb::GetAllKeyspacesResponse, PlacementError> {
        use keyspacepb::get_all_keyspaces_request::StartKeyspace;
        self.check_cluster(request.header.as_ref())?;
        let start = match request.start_keyspace {
            None => DEFAULT_KEYSPACE_ID,
            Some(StartKeyspace::StartId(id)) => id,
            Some(StartKeyspace::StartKeyspaceIdentity(identity)) => identity.keyspace_id,
        };
        assert!(!self.keyspaces.by_id.is_empty(), "DEFAULT is there always");
        let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
        let ids = self.keyspaces.by_id.range(start..).map(|(id, _)| *id).take(limit);
        let keyspaces = ids.filter_map(|id| self.keyspaces.get(id)).collect();
        Ok(keyspacepb::GetAllKeyspacesResponse { header: Some(self.header()), keyspaces })
    }

    /// WatchKeyspaces: the keyspaces that changed after the point `seen` (0 for all there are) in
    /// the history of this placement driver, and the point reached now.
    pub fn keyspace_changes(&self, seen: u64) -> (keyspacepb::WatchKeyspacesResponse, u64) {
        let changed = self.keyspaces.by_id.iter().filter(|(_, keyspace)| keyspace.changed > seen);
        let keyspaces = changed.filter_map(|(id, _)| self.keyspaces.get(*id)).collect();
        let header = Some(self.header());
        (keyspacepb::WatchKeyspacesResponse { header, keyspaces }, self.keyspaces.changes)
    }

    /// UpdateKeyspaceState: enabled and disabled are a switch; from disabled a keyspace can be
    /// archived, and then become a tombstone.
    pub fn update_keyspace_state(
        &self,
        request: &keyspacepb::UpdateKeyspaceStateRequest,
        wall_ms: u64,
    ) -> Result<Change<keyspacepb::UpdateKeyspaceStateResponse>, PlacementError> {
        use keyspacepb::update_keyspace_state_request::Keyspace;
        self.check_cluster(request.header.as_ref())?;
        let id = match request.keyspace {
            None => DEFAULT_KEYSPACE_ID,
            Some(Keyspace::Id(id)) => id,
            Some(Keyspace::KeyspaceIdentity(identity)) => identity.keyspace_id,
        };
        let mut keyspace = self.keyspace_with(id)?;
        let Ok(to) = KeyspaceState::try_from(request.state) else {
            let text = format!("there is no keyspace state {}", request.state);
            return Err(PlacementError::refused_as(ErrorType::InvalidValue, text));
        };
        let from = keyspace.state();
        if id == DEFAULT_KEYSPACE_ID && from != to {
            return Err(PlacementError::refused("the state of DEFAULT cannot change"));
        }
        if !may_become(from, to) {
            let text = format!("keyspace {id} cannot become {to:?}: it is {from:?}");
            return Err(PlacementError::refused(text));
        }
        let mut rows = RowChanges::default();
        if from != to {
            assert!(id != DEFAULT_KEYSPACE_ID, "refused above");
            keyspace.set_state(to);
            keyspace.state_changed_at = seconds(wall_ms);
            rows.put(&RowKey::Keyspace(id), without_config(&keyspace).encode_to_vec());
        }
        let header = Some(self.header());
        let keyspace = Some(keyspace);
        let reply = keyspacepb::UpdateKeyspaceStateResponse { header, keyspace };
        Ok(Change { rows, reply })
    }

    /// Creates a keyspace. PD's protocol has no call for it; the HTTP API does.
    pub fn create_keyspace(
        &self,
        name: &str,
        config: &BTreeMap<String, String>,
        wall_ms: u64,
    ) -> Result<Change<KeyspaceMeta>, PlacementError> {
        self.create_keyspace_with_id(name, None, config, wall_ms)
    }

    /// The same with a chosen id, such as that of rows in a backup without names.
    pub fn create_keyspace_with_id(
        &self,
        name: &str,
        id: Option<u32>,
        config: &BTreeMap<String, String>,
        wall_ms: u64,
    ) -> Result<Change<KeyspaceMeta>, PlacementError> {
        check_config(name, config.len())?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if name.is_empty() || name.len() > NAME_LEN_MAX || !name.bytes().all(is_allowed) {
            let text = format!("a keyspace cannot be called {name:?}: {NAME_RULE}");
            return Err(PlacementError::refused_as(ErrorType::InvalidValue, text));
        }
        if self.keyspaces.by_name.contains_key(name) {
            let text = format!("[PD:keyspace:ErrKeyspaceExists]keyspace {name} exists");
            return Err(PlacementError::refused_as(ErrorType::DuplicatedEntry, text));
        }
        let (largest, _) = self.keyspaces.by_id.last_key_value().expect("DEFAULT is there");
        let is_free = |id: &u32| *id <= KEYSPACE_ID_MAX && !self.keyspaces.by_id.contains_key(id);
        let id = match id {
            Some(id) if !is_free(&id) => {
                let text = format!("keyspace id {id} is taken, or above {KEYSPACE_ID_MAX}");
                return Err(PlacementError::refused_as(ErrorType::InvalidValue, text));
            }
            Some(id) => id,
            None if is_free(&(largest + 1)) => largest + 1,
            None => return Err(PlacementError::refused("no keyspace ids are left: choose an id")),
        };
        assert!(!self.keyspaces.by_id.contains_key(&id), "keyspace {id} is taken");
        let mut keyspace = new_keyspace(id, name, wall_ms);
        keyspace.config.extend(config.clone());
        let mut rows = RowChanges::default();
        rows.put(&RowKey::Keyspace(id), without_config(&keyspace).encode_to_vec());
        for (name, value) in config {
            rows.put(&RowKey::KeyspaceConfig(id, name.clone()), value.clone());
        }
        Ok(Change { rows, reply: keyspace })
    }

    /// Changes what is set about a keyspace: `None` takes an entry away. All or none, and only if
    /// the entries of `before` are what they say.
    pub fn configure_keyspace(
        &self,
        name: &str,
        changes: &BTreeMap<String, Option<String>>,
        before: &BTreeMap<String, Option<String>>,
    ) -> Result<Change<KeyspaceMeta>, PlacementError> {
        check_config(name, changes.len().max(before.len()))?;
        let mut keyspace = self.keyspace_named(name)?;
        if keyspace.state() != KeyspaceState::Enabled {
            let text = format!("keyspace {name} cannot change: it is {:?}", keyspace.state());
            return Err(PlacementError::refused(text));
        }
        let is_other =
            |(key, value): &(&String, &Option<String>)| keyspace.config.get(*key) != value.as_ref();
        if let Some((key, _)) = before.iter().find(is_other) {
            let text = format!("keyspace {name}: {key} is not what the preconditions say");
            return Err(PlacementError::refused_as(ErrorType::DuplicatedEntry, text));
        }
        let Some(keyspace_meta::Keyspace::Id(id)) = keyspace.keyspace else {
            unreachable!("keyspaces are kept with their ids");
        };
        let mut rows = RowChanges::default();
        for (key, value) in changes {
            let row = RowKey::KeyspaceConfig(id, key.clone());
            match value {
                Some(value) => {
                    rows.put(&row, value.clone());
                    keyspace.config.insert(key.clone(), value.clone());
                }
                None if keyspace.config.remove(key).is_some() => rows.delete(&row),
                None => {}
            }
        }
        if changes.values().any(Option::is_some) {
            check_config(name, keyspace.config.len())?;
        }
        Ok(Change { rows, reply: keyspace })
    }

    fn keyspace_named(&self, name: &str) -> Result<KeyspaceMeta, PlacementError> {
        let id = self.keyspaces.by_name.get(name);
        let keyspace = id.and_then(|id| self.keyspaces.get(*id));
        keyspace.ok_or_else(|| not_found(format!("keyspace {name:?} not found")))
    }

    fn keyspace_with(&self, id: u32) -> Result<KeyspaceMeta, PlacementError> {
        let keyspace = self.keyspaces.get(id);
        keyspace.ok_or_else(|| not_found(format!("keyspace {id} not found")))
    }
}

fn check_config(name: &str, entries: usize) -> Result<(), PlacementError> {
    if entries > CONFIG_MAX {
        let text = format!("keyspace {name}: a config of {entries} entries: {CONFIG_MAX} can be");
        return Err(PlacementError::refused_as(ErrorType::InvalidValue, text));
    }
    Ok(())
}

const NAME_RULE: &str = "1 to 20 letters, digits, '-' and '_'";

fn may_become(from: KeyspaceState, to: KeyspaceState) -> bool {
    use KeyspaceState::{Archived, Disabled, Enabled, Tombstone};
    from == to
        || matches!(
            (from, to),
            (Enabled, Disabled) | (Disabled, Enabled | Archived) | (Archived, Tombstone)
        )
}

/// The value of the keyspace's row. The config has separate rows: the protocol's map is unordered,
/// and equal rows should be equal bytes.
fn without_config(keyspace: &KeyspaceMeta) -> KeyspaceMeta {
    KeyspaceMeta { config: Default::default(), ..keyspace.clone() }
}

/// The refusal for a keyspace that is not there.
pub(crate) fn not_found(text: String) -> PlacementError {
    let text = format!("[PD:keyspace:ErrKeyspaceNotFound]{text}");
    PlacementError::refused_as(ErrorType::EntryNotFound, text)
}
