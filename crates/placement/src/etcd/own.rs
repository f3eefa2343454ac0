//! The placement driver's own reads and writes of etcd's keys, apart from client requests. Some
//! keys are shared with other programs by convention.

use bytes::Bytes;
use proto::mvccpb::KeyValue;

use super::draft::Draft;
use super::span::Span;
use super::store::EtcdStore;
use super::{EVENT_BYTES, WRITE_BYTES_MAX};
use crate::{PlacementError, RowChanges};

impl EtcdStore {
    /// The key as it is now.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&KeyValue> {
        self.at(key, self.revision)
    }

    /// The keys that begin with `prefix`, in their order. Its last byte must not be the largest.
    pub(crate) fn with_prefix(&self, prefix: &str) -> Vec<&KeyValue> {
        let mut end = prefix.as_bytes().to_vec();
        let last = end.last_mut().expect("a prefix of something");
        assert!(*last < u8::MAX, "the end of the prefix is another one byte on");
        *last += 1;
        let span = Span::new(&Bytes::copy_from_slice(prefix.as_bytes()), &end.into());
        self.in_span(&span, self.revision).collect()
    }

    /// Plans a put as a write of its own, with the next revision.
    pub(crate) fn plan_put(&self, key: &str, value: String, rows: &mut RowChanges) {
        let mut draft = Draft::new(self);
        draft.put(&Bytes::copy_from_slice(key.as_bytes()), &value.into(), 0);
        draft.end_write();
        rows.extend(draft.into_rows());
    }

    /// Plans puts and deletions (`None`) as one write, with the next revision. The deletion of a
    /// missing key is skipped.
    pub(crate) fn plan_changes(
        &self,
        changes: impl IntoIterator<Item = (String, Option<Bytes>)>,
    ) -> Result<RowChanges, PlacementError> {
        let mut draft = Draft::new(self);
        for (key, value) in changes {
            let key = Bytes::from(key);
            match value {
                Some(value) => {
                    let room = draft.check_room(EVENT_BYTES + key.len() + value.len());
                    room.map_err(|error| PlacementError::invalid(error.to_string()))?;
                    draft.put(&key, &value, 0);
                }
                None if draft.now(&key).is_some() => draft.delete(&key),
                None => {}
            }
        }
        if draft.bytes() > WRITE_BYTES_MAX {
            return Err(PlacementError::invalid("too much for one write"));
        }
        draft.end_write();
        Ok(draft.into_rows())
    }
}
