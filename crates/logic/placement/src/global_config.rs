//! The global config: settings that the cluster keeps for whoever asks.
//!
//! They are etcd's keys under one path, so that clients of etcd see and change them as well. Here
//! is what their calls mean there. An older version kept them in rows of their own; those become
//! keys as soon as the placement driver runs.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd::EtcdKeys;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use proto::mvccpb::event::EventType as KeyEvent;
use proto::pdpb::{ErrorType, EventType};
use proto::{mvccpb, pdpb};

use crate::rows::RowKey;
use crate::{PlacementError, RowChanges};

/// Where values live whose request names no path.
const DEFAULT_PATH: &str = "/global/config/";

/// The settings of resource control, which some clients reach by these calls.
const RESOURCE_PATH: &str = "resource_group/controller";

/// A place in the global config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigPath(String);

impl ConfigPath {
    /// The path that a request names; none is the usual one. The other keys of etcd are not reached
    /// by these calls.
    pub fn new(path: &str) -> Result<Self, PlacementError> {
        if path.is_empty() || path == DEFAULT_PATH.trim_end_matches('/') {
            return Ok(Self(DEFAULT_PATH.to_owned()));
        }
        if path.starts_with(DEFAULT_PATH) || path.starts_with(RESOURCE_PATH) {
            return Ok(Self(path.to_owned()));
        }
        let text = format!("config path {path:?} is neither {DEFAULT_PATH} nor below it");
        Err(PlacementError::invalid(text))
    }

    fn key(&self, name: &str) -> Bytes {
        let path = self.0.trim_end_matches('/');
        match name.trim_start_matches('/') {
            "" => path.to_owned().into(),
            name => format!("{path}/{name}").into(),
        }
    }

    /// The first of all keys that begin with the path, and the end of them.
    pub fn keys(&self) -> (Bytes, Bytes) {
        let mut end = self.0.clone().into_bytes();
        // A path is text, of which no byte is the highest.
        *end.last_mut().expect("no path is empty") += 1;
        (self.0.clone().into(), end.into())
    }
}

/// StoreGlobalConfig, as a transaction on etcd's keys.
pub fn config_changes(
    request: &pdpb::StoreGlobalConfigRequest,
) -> Result<TxnRequest, PlacementError> {
    let path = ConfigPath::new(&request.config_path)?;
    let changes = request.changes.iter().map(|item| {
        let key = path.key(&item.name);
        let request = match item.kind() {
            EventType::Put => {
                // Older clients put text into `value`.
                let text = Bytes::copy_from_slice(item.value.as_bytes());
                let value = if text.is_empty() { item.payload.clone() } else { text };
                Request::RequestPut(PutRequest { key, value, ..Default::default() })
            }
            EventType::Delete => {
                Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })
            }
        };
        RequestOp { request: Some(request) }
    });
    Ok(TxnRequest { success: changes.collect(), ..Default::default() })
}

/// LoadGlobalConfig: the named values, or all under the path.
pub fn config_values(
    keys: &EtcdKeys,
    request: &pdpb::LoadGlobalConfigRequest,
) -> Result<pdpb::LoadGlobalConfigResponse, PlacementError> {
    let path = ConfigPath::new(&request.config_path)?;
    let revision = keys.revision();
    if !request.names.is_empty() {
        let items = request.names.iter().map(|name| named(keys, &path, name)).collect();
        return Ok(pdpb::LoadGlobalConfigResponse { items, revision });
    }
    let (first, end) = path.keys();
    let items = keys.between(&first, &end).map(|kv| pdpb::GlobalConfigItem {
        name: text(&kv.key),
        payload: kv.value.clone(),
        ..Default::default()
    });
    Ok(pdpb::LoadGlobalConfigResponse { items: items.collect(), revision })
}

fn named(keys: &EtcdKeys, path: &ConfigPath, name: &str) -> pdpb::GlobalConfigItem {
    let (payload, error) = match keys.get(&path.key(name)) {
        Some(kv) => (kv.value.clone(), None),
        None => {
            let message = format!("global config {name} not found");
            let error = pdpb::Error { r#type: ErrorType::GlobalConfigNotFound.into(), message };
            (Bytes::new(), Some(error))
        }
    };
    pdpb::GlobalConfigItem { name: name.to_owned(), payload, error, ..Default::default() }
}

/// Converts a key's change into an item for watchers of the global config. A deletion carries the
/// previous value; `None` if that value is no longer known.
pub fn config_event(event: mvccpb::Event) -> Option<pdpb::GlobalConfigItem> {
    let (kind, value) = match event.r#type() {
        KeyEvent::Put => (EventType::Put, event.kv.as_ref()?.value.clone()),
        KeyEvent::Delete => (EventType::Delete, event.prev_kv?.value),
    };
    Some(pdpb::GlobalConfigItem {
        name: text(&event.kv?.key),
        kind: kind.into(),
        payload: value,
        ..Default::default()
    })
}

/// Clients of etcd may write any bytes there.
fn text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

/// A row of the older version begins with the revision (8 bytes) and the kind of event (1).
const HEAD_LEN: usize = 9;

/// The rows that the older version left: by full name the value, or `None` for a deletion.
#[derive(Debug, Default)]
pub(crate) struct OldConfig {
    values: BTreeMap<String, Option<Bytes>>,
    /// Of the last change. Watchers may go on from there.
    revision: i64,
}

impl OldConfig {
    pub(crate) fn apply(&mut self, name: &str, value: &Bytes) -> Result<(), String> {
        if value.len() < HEAD_LEN {
            return Err("too short".to_owned());
        }
        let revision = i64::from_be_bytes(value[..8].try_into().expect("eight bytes"));
        let kind = EventType::try_from(i32::from(value[8]));
        let kind = kind.map_err(|_| "of an unknown kind".to_owned())?;
        let value = (kind == EventType::Put).then(|| value.slice(HEAD_LEN..));
        self.values.insert(name.to_owned(), value);
        self.revision = self.revision.max(revision);
        Ok(())
    }

    pub(crate) fn apply_delete(&mut self, name: &str) {
        self.values.remove(name);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Plans to make keys of the rows, or of a part if there are many.
    pub(crate) fn plan_move(&self, keys: &EtcdKeys) -> RowChanges {
        let mut moved = Vec::new();
        let values = self.values.iter().inspect(|(name, _)| moved.push((*name).clone()));
        let pairs = values.filter_map(|(name, value)| Some((name.clone().into(), value.clone()?)));
        // A watcher that goes on after the last revision it heard of misses nothing.
        let mut rows = keys.plan_import(self.revision, pairs);
        moved.into_iter().for_each(|name| rows.delete(&RowKey::Config(name)));
        rows
    }
}
