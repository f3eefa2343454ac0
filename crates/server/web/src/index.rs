//! `/`: what there is to ask for; in a browser the page for people.

use std::sync::Arc;

use axum::Router;
use axum::http::HeaderMap;
use axum::http::header::VARY;
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use super::ShownNode;
use crate::console;

/// The paths that somebody may want to look at in a browser, and what they tell.
const PATHS: &[(&str, &str)] = &[
    ("/status", "this node: version, uptime, ids, number of regions"),
    ("/ready", "200 once every region here has a leader"),
    ("/cluster/health", "missing stores, troubled regions and remedies, even without a majority"),
    ("/api/v1/openapi.json", "the HTTP API for keys, transactions and watches"),
    ("/version", "the release of etcd whose API this is; POST /v3/... is that API as JSON"),
    ("/health", "whether etcd's API works here; likewise /livez and /readyz"),
    ("/config", "the configuration in effect; POST {\"name\": value} changes it"),
    ("/metrics", "counters for Prometheus"),
    ("/history/curves?span=hour", "this node's load, latency, memory and disk; or span=day"),
    ("/history/events", "its starts and stops, and what it saw of the cluster"),
    ("/debug/log", "the last 4 MiB of its log"),
    ("/debug/memory", "its memory by owner"),
    ("/debug/pprof/profile?seconds=10", "its processor time: a flame graph, or format=pprof"),
    ("/encryption", "its files by data key; POST .../rotate, .../rewrite: see pontoon ctl"),
    ("/access", "users and roles; /audit: its latest refusals and administrative acts"),
    ("/engine_type", "how data is stored"),
    ("/region/{id}", "a region as this node sees it; POST .../check, .../compact: see pontoon ctl"),
    ("/store/keys", "whether this store holds raw keys or transactions"),
    ("/store/damage", "its damaged files and their keys, and background jobs that keep failing"),
    ("/pd/api/v1/cluster", "the cluster's id and number of replicas"),
    ("/pd/api/v1/cluster/status", "since when it exists"),
    ("/pd/api/v1/members", "the nodes that can lead it"),
    ("/pd/api/v1/leader", "the one that does"),
    ("/pd/api/v1/health", "how they are"),
    ("/pd/api/v1/stores", "all stores, with space and load"),
    ("/pd/api/v1/store/{id}", "one of them"),
    ("/pd/api/v1/store/{id}/why", "what keeps it from having its share"),
    ("/pd/api/v1/stores/progress?action=removing", "how far removals are"),
    ("/pd/api/v1/labels", "the labels of all stores"),
    ("/pd/api/v1/operators", "the running operators; POST {\"name\": ...} adds an operator"),
    ("/pd/api/v1/operators/records", "what was done"),
    ("/pd/api/v1/checker/{name}", "whether it is paused; POST {\"delay\": seconds} pauses"),
    ("/pd/api/v1/regions", "all regions"),
    ("/pd/api/v1/regions/key?key=&end_key=&limit=", "those of a key range"),
    ("/pd/api/v1/regions/store/{id}", "those of a store"),
    ("/pd/api/v1/regions/check/{kind}", "those with something amiss: miss-peer, down-peer, ..."),
    ("/pd/api/v1/region/id/{id}", "one region"),
    ("/pd/api/v1/region/id/{id}/why", "what keeps it from being as it should"),
    ("/pd/api/v1/region/key/{key}", "the region that holds a key"),
    ("/pd/api/v1/stats/region?start_key=&end_key=", "sums over the regions of a key range"),
    ("/pd/api/v1/gc/safepoint", "what holds garbage collection back"),
    ("/pd/api/v1/min-resolved-ts?scope=", "how far locks are resolved"),
    ("/pd/api/v1/schedulers", "the schedulers; POST adds one, DELETE removes one"),
    ("/pd/api/v1/config/rules", "placement rules"),
    ("/pd/api/v1/config/region-label/rules", "labels of regions"),
    ("/pd/api/v1/hotspot/regions/read", "hot regions by reads; the same for write"),
    ("/pd/api/v1/config", "the cluster's configuration; POST {\"name\": value} changes it"),
    ("/pd/api/v1/version", "what the placement driver is compatible with"),
    ("/pd/api/v2/keyspaces", "all keyspaces; POST {\"name\": ...} makes one"),
    ("/pd/api/v2/keyspaces/{name}", "one of them"),
    ("/resource-manager/api/v1/config/groups", "resource groups; changed by gRPC"),
];

pub(super) fn routes() -> Router<Arc<ShownNode>> {
    Router::new().route("/", get(index))
}

async fn index(headers: HeaderMap) -> Response {
    if console::is_wanted(&headers) {
        return console::page();
    }
    let version = env!("CARGO_PKG_VERSION");
    let mut text = format!("Pontoon {version}\n\n");
    for (path, what) in PATHS {
        text += &format!("{path:44}  {what}\n");
    }
    ([(VARY, "accept")], text).into_response()
}
