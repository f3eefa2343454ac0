//! The metrics of etcd's keys, under etcd's names where etcd has them.

use base::RegionId;
use node::metrics::series::Series;

use crate::ShownNode;
use crate::dashboards::tikv::one;

/// A node without a replica of the system region has none of them.
pub(crate) fn series(node: &ShownNode) -> Vec<Series> {
    let Ok(keys) = node.host.etcd().keys() else { return Vec::new() };
    let view = node.host.store().views().get(RegionId::SYSTEM);
    let has_leader = view.is_some_and(|view| view.leader.is_some());
    let (size, (streams, watches)) = (keys.size(), node.host.etcd().watch_counts());
    let (quota, revision, compacted) = (keys.limits.quota, keys.revision(), keys.compacted());
    [
        ("etcd_server_has_leader", "Whether a leader is known", f64::from(u8::from(has_leader))),
        ("etcd_server_quota_backend_bytes", "The quota of live keys", quota as f64),
        ("etcd_mvcc_db_total_size_in_bytes", "Keys and their history", size.bytes as f64),
        ("etcd_mvcc_db_total_size_in_use_in_bytes", "Live keys", size.live_bytes as f64),
        ("etcd_debugging_mvcc_keys_total", "Live keys", size.keys as f64),
        ("etcd_debugging_mvcc_current_revision", "The newest revision", revision as f64),
        ("etcd_debugging_mvcc_compact_revision", "The compacted revision", compacted as f64),
        ("etcd_debugging_mvcc_watch_stream_total", "Streams of watches", streams as f64),
        ("etcd_debugging_mvcc_watcher_total", "Watches", watches as f64),
        ("pontoon_etcd_index_bytes", "Memory of the index of etcd's keys", size.memory as f64),
        ("pontoon_etcd_space_ratio", "Use of the nearest bound; 1 is full", keys.space().share()),
    ]
    .map(|(name, help, value)| Series::gauge(name, help, one(value)))
    .into()
}
