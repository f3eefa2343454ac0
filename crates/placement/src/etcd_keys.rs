//! etcd's keys, as the host of the placement driver reads and commits them.

use base::Instant;
use etcd::{EtcdBatch, EtcdChores, EtcdKeys, Prepared};

use crate::{Placement, RowChanges};

impl Placement {
    /// etcd's keys as they are now.
    pub fn etcd(&self) -> EtcdKeys {
        self.etcd.clone()
    }

    /// See [`EtcdKeys::settle`].
    pub fn etcd_settle(&mut self, batch: &EtcdBatch, now: Instant) {
        self.etcd.settle(batch, now);
    }

    /// See [`EtcdKeys::chores_done`].
    pub fn etcd_chores_done(&mut self, chores: &EtcdChores, now: Instant) {
        self.etcd.chores_done(chores, now);
    }

    /// [`commit`](Self::commit), for rows that were [made ready](EtcdKeys::prepare). Should the
    /// keys have changed since, the rows are committed one by one.
    pub fn commit_prepared(&mut self, rows: &RowChanges, prepared: &Prepared) {
        let rest = self.etcd.commit(prepared).unwrap_or(rows);
        self.commit(rest);
    }
}
