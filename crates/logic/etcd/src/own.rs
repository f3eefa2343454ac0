//! The owner's reads and writes, apart from clients' requests. Some keys are shared with other
//! programs by convention.

use bytes::Bytes;
use proto::mvccpb::KeyValue;

use crate::draft::Draft;
use crate::{BATCH_BYTES_MAX, EtcdError, EtcdKeys, RowChanges, WRITE_BYTES_MAX};

impl EtcdKeys {
    /// The owner's keys that begin with `prefix`, in their order.
    pub fn with_prefix(&self, prefix: &str) -> Vec<&KeyValue> {
        let prefix = prefix.as_bytes();
        assert!((self.store.is_own)(prefix), "the values may lie on the disk");
        self.store
            .from(prefix)
            .map(|put| &put.kv)
            .take_while(|kv| kv.key.starts_with(prefix))
            .collect()
    }

    /// Plans a put that a full store takes too, as a write of its own.
    pub fn plan_put(&self, key: String, value: String) -> RowChanges {
        let mut draft = Draft::new(self);
        draft.put(&key.into(), &value.into(), 0);
        draft.end_write();
        draft.into_rows()
    }

    /// Plans a put or a deletion (`None`) as a write of its own. A missing key is not deleted.
    pub fn plan_change(&self, key: String, value: Option<Bytes>) -> Result<RowChanges, EtcdError> {
        let (mut draft, key) = (Draft::new(self), Bytes::from(key));
        match value {
            Some(value) => {
                draft.check_room(&key)?;
                draft.put(&key, &value, 0);
            }
            None if draft.now(&key).is_some() => draft.delete(&key),
            None => {}
        }
        if draft.bytes() > WRITE_BYTES_MAX {
            return Err(EtcdError::TooLarge);
        }
        draft.end_write();
        Ok(draft.into_rows())
    }

    /// Plans puts as one write whose revision lies above `revision`. Takes from `pairs` as many as
    /// fit into a batch.
    pub fn plan_import(
        &self,
        revision: i64,
        mut pairs: impl Iterator<Item = (Bytes, Bytes)>,
    ) -> RowChanges {
        let mut draft = Draft::new(self);
        draft.skip_to(revision);
        while draft.bytes() <= BATCH_BYTES_MAX
            && let Some((key, value)) = pairs.next()
        {
            draft.put(&key, &value, 0);
        }
        draft.end_write();
        draft.into_rows()
    }
}
