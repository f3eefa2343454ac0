//! The few sums over all kinds of calls from which a node's curves are drawn.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use super::series::{Durations, Tally};
use super::{Metrics, add, get};

/// The service of etcd's reads and writes.
const ETCD_KEYS: &str = "/etcdserverpb.KV/";

/// Counted since the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    /// Calls that read data.
    pub reads: Tally,
    /// Calls that change data.
    pub writes: Tally,
    /// Writes and syncs of the raft log.
    pub log_writes: Tally,
    /// Calls that failed, and writes that were refused as busy.
    pub errors: u64,
    /// Writes, and reads without a lease, that met another leader or a changed region.
    pub retries: u64,
}

/// The calls on etcd's keys.
#[derive(Debug, Default)]
pub(super) struct EtcdCalls {
    reads: Durations,
    writes: Durations,
    failed: AtomicU64,
}

impl Metrics {
    /// A call that is not TiKV's has ended. Only the calls on etcd's keys count.
    pub fn other_call(&self, path: &str, took: Duration, failed: bool) {
        match path.strip_prefix(ETCD_KEYS) {
            Some("Range") => self.etcd.reads.add(took),
            Some(_) => self.etcd.writes.add(took),
            None => return,
        }
        add(&self.etcd.failed, u64::from(failed));
    }

    /// A write to etcd's keys that came in a bundle has ended.
    pub(crate) fn bundled_write(&self, took: Duration, failed: bool) {
        self.etcd.writes.add(took);
        add(&self.etcd.failed, u64::from(failed));
    }

    /// The sums at this moment.
    pub fn totals(&self) -> Totals {
        let (reads, writes, failed) = self.calls.totals();
        let (refused, retries) = self.work.refusals();
        Totals {
            reads: reads.plus(self.etcd.reads.tally()),
            writes: writes.plus(self.etcd.writes.tally()),
            log_writes: self.log_times.tally(),
            errors: failed + refused + get(&self.etcd.failed),
            retries,
        }
    }
}
