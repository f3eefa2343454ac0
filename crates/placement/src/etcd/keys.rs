//! [`EtcdKeys`]: what requests are read from and planned on.

use std::sync::Arc;

use base::ClusterId;
use proto::mvccpb::KeyValue;

use super::store::EtcdStore;
use crate::RowChanges;

/// etcd's keys, leases and history as they were at one moment.
///
/// A copy costs next to nothing and stays as it is while the placement driver goes on. So a host
/// holds the placement driver only to take a copy, and reads and plans without it.
#[derive(Clone, Debug)]
pub struct EtcdKeys {
    pub(crate) cluster_id: ClusterId,
    pub(crate) store: Arc<EtcdStore>,
}

impl EtcdKeys {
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

    /// Precomputes the effect of `rows`, so that committing them takes no longer than for one row.
    pub fn prepare(&self, rows: &RowChanges) -> Prepared {
        let mut after = self.store.clone();
        let store = Arc::make_mut(&mut after);
        for (row, value) in rows.etcd_rows() {
            match value {
                Some(value) => store.apply_put(&row, value).expect("this struct planned the row"),
                None => store.apply_delete(&row),
            }
        }
        Prepared { before: self.store.clone(), after, others: rows.without_etcd() }
    }
}

/// Prepared rows. Drop this value after releasing the placement driver: the drop takes time in
/// proportion to the number of rows.
#[derive(Debug)]
pub struct Prepared {
    pub(crate) before: Arc<EtcdStore>,
    pub(crate) after: Arc<EtcdStore>,
    /// The rows of other things.
    pub(crate) others: RowChanges,
}
