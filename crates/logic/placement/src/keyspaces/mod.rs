//! Keyspaces: named parts of the key space of API V2.
//!
//! `DEFAULT` has id 0 and is there from the start, also before its row is written (at bootstrap). A
//! keyspace never goes away, it becomes a tombstone, so the next id is one above the largest.
//!
//! The valid names, and the limit on a keyspace's config, are in `changes`.

mod changes;

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use proto::keyspacepb::{KeyspaceMeta, KeyspaceState, keyspace_meta};
use proto::pdpb::ErrorType;
pub(crate) use resource_groups::NULL_KEYSPACE;

use crate::rows::{self, RowKey};
use crate::{PlacementError, RowChanges};

/// The keyspace of clients that name none.
pub const DEFAULT_KEYSPACE_ID: u32 = 0;

/// The name of that keyspace.
pub const DEFAULT_KEYSPACE_NAME: &str = "DEFAULT";

/// Ids have three bytes in a key.
pub const KEYSPACE_ID_MAX: u32 = 0xff_ffff;

/// The config entry, and its values, now and in older clients, by which a keyspace asks for safe
/// points of its own.
const GC_TYPE: &str = "gc_management_type";

const GC_TYPES_OWN: [&str; 2] = ["keyspace_level", "keyspace_level_gc"];

#[derive(Debug)]
pub(crate) struct Keyspaces {
    /// The keyspaces by id, without their config.
    by_id: BTreeMap<u32, Tracked>,
    by_name: BTreeMap<String, u32>,
    config: BTreeMap<(u32, String), String>,
    /// Counts the rows that were applied, for watchers.
    changes: u64,
}

#[derive(Debug)]
struct Tracked {
    meta: KeyspaceMeta,
    /// The value of `changes` at the keyspace's last change.
    changed: u64,
}

impl Keyspaces {
    pub(crate) fn new(wall_ms: u64) -> Self {
        let default = new_keyspace(DEFAULT_KEYSPACE_ID, DEFAULT_KEYSPACE_NAME, wall_ms);
        let mut keyspaces = Self {
            by_id: BTreeMap::new(),
            by_name: BTreeMap::new(),
            config: BTreeMap::new(),
            changes: 0,
        };
        keyspaces.put(DEFAULT_KEYSPACE_ID, default).expect("it is the only one");
        keyspaces
    }

    pub(crate) fn apply(&mut self, row: &RowKey, value: &Bytes) -> Result<(), String> {
        match row {
            RowKey::Keyspace(id) => {
                let meta: KeyspaceMeta = rows::read_message(value)?;
                if meta.keyspace != Some(keyspace_meta::Keyspace::Id(*id)) {
                    return Err("holds another keyspace".to_owned());
                }
                if !meta.config.is_empty() {
                    return Err("holds config, which has rows of its own".to_owned());
                }
                self.put(*id, meta)?;
            }
            RowKey::KeyspaceConfig(id, name) => {
                self.config.insert((*id, name.clone()), rows::read_text(value)?);
                self.touch(*id);
            }
            _ => unreachable!("{row:?} is no row of this module"),
        }
        Ok(())
    }

    /// Only what is set about a keyspace goes away.
    pub(crate) fn apply_delete(&mut self, row: &RowKey) {
        let RowKey::KeyspaceConfig(id, name) = row else { unreachable!("{row:?} stays") };
        self.config.remove(&(*id, name.clone()));
        self.touch(*id);
    }

    /// Watchers are told of the keyspace.
    fn touch(&mut self, id: u32) {
        self.changes += 1;
        if let Some(keyspace) = self.by_id.get_mut(&id) {
            keyspace.changed = self.changes;
        }
    }

    fn put(&mut self, id: u32, meta: KeyspaceMeta) -> Result<(), &'static str> {
        let known = self.by_id.get(&id);
        if known.is_some_and(|known| known.meta.name != meta.name) {
            return Err("has another name than before");
        }
        let other = self.by_name.insert(meta.name.clone(), id);
        if other.is_some_and(|other| other != id) {
            return Err("has the name of another keyspace");
        }
        self.changes += 1;
        self.by_id.insert(id, Tracked { meta, changed: self.changes });
        assert_eq!(self.by_name.len(), self.by_id.len(), "the two indexes differ");
        Ok(())
    }

    /// Plans the row of the default keyspace.
    pub(crate) fn plan_default(&self, rows: &mut RowChanges) {
        let default = &self.by_id.get(&DEFAULT_KEYSPACE_ID).expect("it is there always").meta;
        assert_eq!(default.name, DEFAULT_KEYSPACE_NAME, "nobody renames it");
        rows.put(&RowKey::Keyspace(DEFAULT_KEYSPACE_ID), default.encode_to_vec());
    }

    /// Whether the keyspace has safe points of its own; `None` if there is no such keyspace.
    pub(crate) fn has_own_gc(&self, id: u32) -> Option<bool> {
        self.by_id.get(&id)?;
        let gc_type = self.config.get(&(id, GC_TYPE.to_owned()));
        Some(gc_type.is_some_and(|gc_type| GC_TYPES_OWN.contains(&gc_type.as_str())))
    }

    /// The keyspaces with safe points of their own, but for tombstones.
    pub(crate) fn with_own_gc(&self) -> impl Iterator<Item = u32> {
        let live = self
            .by_id
            .iter()
            .filter(|(_, keyspace)| keyspace.meta.state() != KeyspaceState::Tombstone);
        live.map(|(id, _)| *id).filter(|id| self.has_own_gc(*id) == Some(true))
    }

    /// The enabled keyspaces, and whether each has safe points of its own.
    pub(crate) fn enabled(&self) -> impl Iterator<Item = (u32, bool)> {
        let enabled = self
            .by_id
            .iter()
            .filter(|(_, keyspace)| keyspace.meta.state() == KeyspaceState::Enabled);
        enabled.map(|(id, _)| (*id, self.has_own_gc(*id) == Some(true)))
    }

    /// The ids of the keyspaces, by name.
    pub(crate) fn ids(&self) -> &BTreeMap<String, u32> {
        &self.by_name
    }

    /// The keyspaces from an id on.
    pub(crate) fn from(&self, start: u32) -> impl Iterator<Item = KeyspaceMeta> {
        self.by_id.range(start..).filter_map(|(id, _)| self.get(*id))
    }

    /// The keyspaces that changed after the point `seen`, and the point reached now.
    pub(crate) fn changed(&self, seen: u64) -> (Vec<KeyspaceMeta>, u64) {
        let changed = self.by_id.iter().filter(|(_, keyspace)| keyspace.changed > seen);
        (changed.filter_map(|(id, _)| self.get(*id)).collect(), self.changes)
    }

    /// Adds the rows of all keyspaces.
    pub(crate) fn export(&self, rows: &mut RowChanges) {
        for (id, keyspace) in &self.by_id {
            rows.put(&RowKey::Keyspace(*id), keyspace.meta.encode_to_vec());
        }
        for ((id, name), value) in &self.config {
            rows.put(&RowKey::KeyspaceConfig(*id, name.clone()), value.clone());
        }
    }

    pub(crate) fn named(&self, name: &str) -> Result<KeyspaceMeta, PlacementError> {
        let id = self.by_name.get(name);
        let keyspace = id.and_then(|id| self.get(*id));
        keyspace.ok_or_else(|| not_found(format!("keyspace {name:?} not found")))
    }

    pub(crate) fn with_id(&self, id: u32) -> Result<KeyspaceMeta, PlacementError> {
        let keyspace = self.get(id);
        keyspace.ok_or_else(|| not_found(format!("keyspace {id} not found")))
    }

    /// The keyspace with this id, including its config.
    pub(crate) fn get(&self, id: u32) -> Option<KeyspaceMeta> {
        let keyspace = self.by_id.get(&id)?;
        assert!(keyspace.meta.config.is_empty(), "it has rows of its own");
        let config = self.config.range((id, String::new())..).take_while(|((of, _), _)| *of == id);
        Some(KeyspaceMeta {
            config: config.map(|((_, name), value)| (name.clone(), value.clone())).collect(),
            ..keyspace.meta.clone()
        })
    }
}

/// The record of a keyspace that is created now: enabled, and without config.
pub(crate) fn new_keyspace(id: u32, name: &str, wall_ms: u64) -> KeyspaceMeta {
    let created_at = seconds(wall_ms);
    KeyspaceMeta {
        name: name.to_owned(),
        state: KeyspaceState::Enabled.into(),
        created_at,
        state_changed_at: created_at,
        keyspace: Some(keyspace_meta::Keyspace::Id(id)),
        ..Default::default()
    }
}

fn seconds(wall_ms: u64) -> i64 {
    i64::try_from(wall_ms / 1_000).expect("a thousandth fits")
}

/// The refusal for a keyspace that is not there.
pub(crate) fn not_found(text: String) -> PlacementError {
    let text = format!("[PD:keyspace:ErrKeyspaceNotFound]{text}");
    PlacementError::refused_as(ErrorType::EntryNotFound, text)
}
