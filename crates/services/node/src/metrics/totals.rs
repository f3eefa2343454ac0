//! The few sums over all kinds of calls from which a node's curves are drawn.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use super::series::{Durations, Series, Tally};
use super::{Metrics, add, get};

/// The service of etcd's reads and writes.
const ETCD_KEYS: &str = "/etcdserverpb.KV/";

/// Clients of etcd 3.0 to 3.15 are counted apart.
const MINOR_VERSIONS: usize = 16;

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
    /// Write conflicts, and failed validations of serializable transactions.
    pub conflicts: u64,
}

/// The calls on etcd's keys.
#[derive(Debug, Default)]
pub(super) struct EtcdCalls {
    reads: Durations,
    writes: Durations,
    failed: AtomicU64,
    /// Single calls and streams, by the minor version of their clients; the last for all others.
    by_version: [[AtomicU64; MINOR_VERSIONS + 1]; 2],
}

impl Metrics {
    /// A client has begun a call of etcd. `version` is its header `client-api-version`.
    pub fn etcd_request(&self, is_stream: bool, version: &[u8]) {
        let minor =
            version.strip_prefix(b"3.").and_then(|it| str::from_utf8(it).ok()?.parse().ok());
        let at = minor.map_or(MINOR_VERSIONS, |minor: usize| minor.min(MINOR_VERSIONS));
        add(&self.etcd.by_version[usize::from(is_stream)][at], 1);
    }

    /// Those calls, under etcd's name.
    pub fn etcd_requests(&self) -> Series {
        let mut counts = Vec::new();
        for (kind, by_version) in ["unary", "stream"].into_iter().zip(&self.etcd.by_version) {
            for (minor, count) in by_version.iter().map(get).enumerate() {
                let is_known = minor < MINOR_VERSIONS;
                let version = if is_known { format!("3.{minor}") } else { "unknown".to_owned() };
                let labels = vec![("client_api_version", version), ("type", kind.to_owned())];
                counts.extend((count > 0 || !is_known).then_some((labels, count as f64)));
            }
        }
        Series::counter("etcd_server_client_requests", "Calls by their clients' versions", counts)
    }

    /// A call that is not TiKV's has ended. Only the calls on etcd's keys count.
    pub fn other_call(&self, path: &str, took: Duration, failed: bool) {
        match path.strip_prefix(ETCD_KEYS) {
            Some("Range" | "RangeStream") => self.etcd.reads.add(took),
            Some(_) => self.etcd.writes.add(took),
            None => return,
        }
        add(&self.etcd.failed, u64::from(failed));
    }

    /// A write to etcd's keys that came in a bundle has ended.
    pub fn bundled_write(&self, took: Duration, failed: bool) {
        self.etcd.writes.add(took);
        add(&self.etcd.failed, u64::from(failed));
    }

    /// The sums at this moment.
    pub fn totals(&self) -> Totals {
        let (reads, writes, failed) = self.calls.totals();
        let (http_reads, http_writes, http_failed) = self.http.totals();
        let (refused, retries) = self.work.refusals();
        Totals {
            reads: reads.plus(self.etcd.reads.tally()).plus(http_reads),
            writes: writes.plus(self.etcd.writes.tally()).plus(http_writes),
            log_writes: self.log_times.tally(),
            errors: failed + refused + get(&self.etcd.failed) + http_failed,
            retries,
            conflicts: get(&self.txn_conflicts),
        }
    }
}
