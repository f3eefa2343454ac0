//! Plans of new keyspaces, and of changes to their state and config.

use std::collections::BTreeMap;

use prost::Message;
use proto::keyspacepb::{KeyspaceMeta, KeyspaceState, keyspace_meta};
use proto::pdpb::ErrorType;

use super::{DEFAULT_KEYSPACE_ID, KEYSPACE_ID_MAX, Keyspaces, new_keyspace, seconds};
use crate::rows::RowKey;
use crate::{Change, PlacementError, RowChanges};

const NAME_LEN_MAX: usize = 20;

const NAME_RULE: &str = "1 to 20 letters, digits, '-' and '_'";

/// Entries of a keyspace's config, and of one change to them. Each entry is a row.
const CONFIG_MAX: usize = 1_024;

impl Keyspaces {
    /// Plans another state: enabled and disabled are a switch; from disabled a keyspace can be
    /// archived, and then become a tombstone.
    pub(crate) fn plan_state(
        &self,
        id: u32,
        state: i32,
        wall_ms: u64,
    ) -> Result<Change<KeyspaceMeta>, PlacementError> {
        let mut keyspace = self.with_id(id)?;
        let Ok(to) = KeyspaceState::try_from(state) else {
            let text = format!("there is no keyspace state {state}");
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
        Ok(Change { rows, reply: keyspace })
    }

    /// Plans a keyspace with this id, or with the next.
    pub(crate) fn plan_creation(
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
        if self.by_name.contains_key(name) {
            let text = format!("[PD:keyspace:ErrKeyspaceExists]keyspace {name} exists");
            return Err(PlacementError::refused_as(ErrorType::DuplicatedEntry, text));
        }
        let (largest, _) = self.by_id.last_key_value().expect("DEFAULT is there");
        let is_free = |id: &u32| *id <= KEYSPACE_ID_MAX && !self.by_id.contains_key(id);
        let id = match id {
            Some(id) if !is_free(&id) => {
                let text = format!("keyspace id {id} is taken, or above {KEYSPACE_ID_MAX}");
                return Err(PlacementError::refused_as(ErrorType::InvalidValue, text));
            }
            Some(id) => id,
            None if is_free(&(largest + 1)) => largest + 1,
            None => return Err(PlacementError::refused("no keyspace ids are left: choose an id")),
        };
        assert!(!self.by_id.contains_key(&id), "keyspace {id} is taken");
        let mut keyspace = new_keyspace(id, name, wall_ms);
        keyspace.config.extend(config.clone());
        let mut rows = RowChanges::default();
        rows.put(&RowKey::Keyspace(id), without_config(&keyspace).encode_to_vec());
        for (name, value) in config {
            rows.put(&RowKey::KeyspaceConfig(id, name.clone()), value.clone());
        }
        Ok(Change { rows, reply: keyspace })
    }

    /// Plans changes of the config: `None` takes an entry away. All or none, and only if
    /// the entries of `before` are what they say.
    pub(crate) fn plan_config(
        &self,
        name: &str,
        changes: &BTreeMap<String, Option<String>>,
        before: &BTreeMap<String, Option<String>>,
    ) -> Result<Change<KeyspaceMeta>, PlacementError> {
        check_config(name, changes.len().max(before.len()))?;
        let mut keyspace = self.named(name)?;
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
}

fn check_config(name: &str, entries: usize) -> Result<(), PlacementError> {
    if entries > CONFIG_MAX {
        let text = format!("keyspace {name}: a config of {entries} entries: {CONFIG_MAX} can be");
        return Err(PlacementError::refused_as(ErrorType::InvalidValue, text));
    }
    Ok(())
}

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
