//! [`EtcdKeys`]: what requests are read from and planned on.

use std::sync::Arc;

use base::ClusterId;
use bytes::Bytes;
use proto::mvccpb::KeyValue;

use crate::rows::{self, RowChanges, RowKey};
use crate::store::EtcdStore;

/// etcd's keys, leases and history as they were at one moment.
///
/// A copy costs next to nothing and stays as it is while the original changes. So a host
/// locks the placement driver only to take a copy, and reads and plans without the lock.
#[derive(Clone, Debug)]
pub struct EtcdKeys {
    pub(crate) cluster_id: ClusterId,
    pub(crate) store: Arc<EtcdStore>,
    pub(crate) note: Note,
}

/// Gives a row of the owner's that is written together with a client's change of a key. The second
/// argument says that the key is created or deleted. A batch writes the first such row.
pub type Note = fn(&[u8], bool) -> Option<(Bytes, Bytes)>;

impl EtcdKeys {
    /// No keys, until rows are applied.
    pub fn new(cluster_id: ClusterId, note: Note) -> Self {
        Self { cluster_id, store: Arc::default(), note }
    }

    /// Lets memory follow the put or the deletion of a row. The error says what is wrong with the
    /// row.
    pub fn apply(&mut self, key: &[u8], value: Option<&Bytes>) -> Result<(), String> {
        let row = RowKey::parse(key).ok_or(rows::UNKNOWN)?;
        let store = Arc::make_mut(&mut self.store);
        match value {
            Some(value) => store.apply_put(row, value)?,
            None => store.apply_delete(row),
        }
        Ok(())
    }

    /// Precomputes the effect of `rows`, so that committing them takes no longer than for one row.
    pub fn prepare(&self, rows: &RowChanges) -> Prepared {
        let is_ours = |key: &[u8]| key.starts_with(rows::PREFIX);
        let mut after = self.clone();
        for (key, value) in rows.iter().filter(|(key, _)| is_ours(key)) {
            after.apply(key, value).expect("this struct planned the row");
        }
        Prepared { before: self.store.clone(), after: after.store, others: rows.without(is_ours) }
    }

    /// Commits prepared rows, and returns the owner's rows among them. `None`: the keys have
    /// changed since, and nothing is committed.
    pub fn commit<'p>(&mut self, prepared: &'p Prepared) -> Option<&'p RowChanges> {
        Arc::ptr_eq(&self.store, &prepared.before).then(|| {
            self.store = prepared.after.clone();
            &prepared.others
        })
    }

    /// A key as it is.
    pub fn get(&self, key: &[u8]) -> Option<&KeyValue> {
        self.store.at(key, i64::MAX)
    }

    /// The keys from `start` up to `end`, in order.
    pub fn between<'a>(
        &'a self,
        start: &'a [u8],
        end: &'a [u8],
    ) -> impl Iterator<Item = &'a KeyValue> {
        self.store.from(start).take_while(move |kv| &kv.key[..] < end)
    }
}

/// Prepared rows. Drop this value after releasing the placement driver: the drop takes time in
/// proportion to the number of rows.
#[derive(Debug)]
pub struct Prepared {
    before: Arc<EtcdStore>,
    after: Arc<EtcdStore>,
    /// The owner's rows.
    others: RowChanges,
}
