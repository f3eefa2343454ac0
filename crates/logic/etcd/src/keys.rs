//! [`EtcdKeys`]: what requests are read from and planned on.

use std::sync::Arc;

use base::ClusterId;
use bytes::Bytes;
use proto::mvccpb::KeyValue;

use crate::leader::Leader;
use crate::rows::{self, RowKey};
use crate::store::event::{Event, Values};
use crate::store::{EtcdStore, IsOwn};
use crate::{EtcdError, Limits, Rows, Space};

/// etcd's keys, leases and history as they were at one moment.
///
/// A copy costs next to nothing and stays as it is while the original changes. So a host
/// takes a lock only for a copy, and reads and plans without the lock.
#[derive(Clone, Debug)]
pub struct EtcdKeys {
    pub(crate) cluster_id: ClusterId,
    pub(crate) store: Arc<EtcdStore>,
    pub(crate) leader: Arc<Leader>,
    pub(crate) note: Note,
    /// `None`: the index holds all values.
    pub(crate) rows: Option<Arc<dyn Rows>>,
    /// Whether a call may wait for the disk and take long. Otherwise such a call is deferred.
    pub(crate) may_wait: bool,
    /// Whether every replica can read the row of a removal.
    pub(crate) may_remove: bool,
    /// The bounds of this node.
    pub limits: Limits,
}

/// Gives a row of the owner's that is written together with a client's change of a key. The second
/// argument says that the key is created or deleted. A batch writes the first such row.
pub type Note = fn(&[u8], bool) -> Option<(Bytes, Bytes)>;

impl EtcdKeys {
    /// No keys, until rows are applied. The index holds all values.
    pub fn new(cluster_id: ClusterId, note: Note, is_own: IsOwn) -> Self {
        Self {
            cluster_id,
            store: Arc::new(EtcdStore::new(is_own)),
            leader: Arc::default(),
            note,
            rows: None,
            may_wait: true,
            may_remove: false,
            limits: Limits::default(),
        }
    }

    /// Leaves large values in `rows`, which answer without waiting or not at all. A call that needs
    /// more is [deferred](EtcdError::Deferred).
    pub fn quick(self, rows: Arc<dyn Rows>) -> Self {
        Self { rows: Some(rows), may_wait: false, ..self }
    }

    /// The same keys for a thread that may wait: no call is deferred.
    pub fn patient(self, rows: Arc<dyn Rows>) -> Self {
        Self { rows: Some(rows), may_wait: true, ..self }
    }

    /// Says whether every replica, present or to come, can read the row of a large deletion.
    /// Otherwise a deletion must fit into a proposal.
    pub fn with_removals(self, may_remove: bool) -> Self {
        Self { may_remove, ..self }
    }

    /// Lets the index follow the put or the deletion of a row. Rows come as they were written, or
    /// in the order of their keys. The error says what is wrong with the row.
    pub fn apply(&mut self, key: &[u8], value: Option<&Bytes>) -> Result<(), String> {
        let row = RowKey::parse(key).ok_or(rows::UNKNOWN)?;
        let store = Arc::make_mut(&mut self.store);
        match value {
            Some(value) => store.apply_put(row, value, self.rows.is_some()),
            None => store.apply_delete(row),
        }
    }

    /// Whether nobody else has this state, so that a change need not copy parts of the index.
    pub fn is_only_copy(&self) -> bool {
        Arc::strong_count(&self.store) == 1
    }

    /// Takes the index of a replica, and keeps what only a leader knows. Returns the keys as they
    /// were: drop them after releasing the lock, since that takes time for every change.
    #[must_use]
    pub fn follow(&mut self, replica: Self) -> Self {
        let leader = self.leader.clone();
        let before = std::mem::replace(self, Self { leader, ..replica });
        Self { leader: Arc::default(), ..before }
    }

    /// The bound that is nearest.
    pub fn space(&self) -> Space {
        self.limits.nearest(&self.store)
    }

    /// A reader of values, for one call.
    pub(crate) fn values(&self) -> Values<'_> {
        Values::new(self.rows.as_deref(), self.may_wait, self.limits.memory / 4)
    }

    /// The key's state after an event, for a caller that holds one value at a time.
    pub(crate) fn state_after(&self, event: &Event) -> Result<KeyValue, EtcdError> {
        let values = self.values();
        let kv = values.whole(event);
        values.check().map(|()| kv)
    }

    /// A key of the owner's, as it is.
    pub fn get(&self, key: &[u8]) -> Option<&KeyValue> {
        assert!((self.store.is_own)(key), "the value may lie on the disk");
        self.store.at(key, i64::MAX).map(|put| &put.kv)
    }

    /// The owner's keys from `start` up to `end`, in order.
    pub fn between<'a>(
        &'a self,
        start: &'a [u8],
        end: &'a [u8],
    ) -> impl Iterator<Item = &'a KeyValue> {
        assert!((self.store.is_own)(start), "the values may lie on the disk");
        self.store.from(start).map(|put| &put.kv).take_while(move |kv| &kv.key[..] < end)
    }
}
