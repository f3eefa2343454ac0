//! The global config as an older version stored it, until the move to etcd's keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::pdpb::EventType;

/// A row of the older version begins with the revision (8 bytes) and the kind of event (1).
const HEAD_LEN: usize = 9;

/// The rows that the older version left: by full name the value, or `None` for a deletion.
#[derive(Debug, Default)]
pub(crate) struct OldConfig {
    pub(crate) values: BTreeMap<String, Option<Bytes>>,
    /// Of the last change. Watchers may go on from there.
    pub(crate) revision: i64,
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
}
