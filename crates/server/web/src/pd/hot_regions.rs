//! PD's pages about what is busy: regions that clients read and write much, and stores.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use placement::{Flow, read_requests};
use proto::pdpb::StoreStats;
use runtime::clock::utc_time;
use serde_json::{Map, Value, json};

use crate::error::HttpError;
use crate::query::Query;
use crate::{Node, ShownNode};

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/hotspot/regions/read", get(read))
        .route("/pd/api/v1/hotspot/regions/write", get(written))
        .route("/pd/api/v1/hotspot/regions/history", get(no_history))
        .route("/pd/api/v1/hotspot/stores", get(stores))
        .route("/pd/api/v1/hotspot/buckets", get(no_buckets))
}

/// Reads or writes of a region in a second.
#[derive(Clone, Copy, Default, PartialEq)]
struct Rate {
    bytes: u64,
    keys: u64,
    requests: u64,
}

type RateOf = fn(&Flow) -> Rate;

async fn read(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let rate = |flow: &Flow| Rate {
        bytes: flow.read_bytes,
        keys: flow.read_keys,
        requests: flow.read_requests,
    };
    page(&node, &query, rate, true)
}

async fn written(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let rate = |flow: &Flow| Rate {
        bytes: flow.written_bytes,
        keys: flow.written_keys,
        requests: flow.written_keys,
    };
    page(&node, &query, rate, false)
}

/// Leaders read alone; what is written each replica writes.
fn page(
    node: &ShownNode,
    query: &Query,
    rate: RateOf,
    led: bool,
) -> Result<Json<Value>, HttpError> {
    let asked: Vec<u64> = query.numbers("store_id")?;
    let mut busy = node.placement(|p| p.busy_regions())?;
    busy.retain(|(store, region)| {
        (asked.is_empty() || asked.contains(&store.0)) && rate(&region.load.rate) != Rate::default()
    });
    let now = utc_time(node.host.wall_ms());
    let mut leaders = BTreeMap::new();
    let mut peers = BTreeMap::new();
    for (store, region) in &busy {
        let leads = region.leader_store() == Some(*store);
        let rate = rate(&region.load.rate);
        let one = json!({
            "store_id": store.0,
            "region_id": region.meta.id,
            "stores": region.meta.peers.iter().map(|peer| peer.store_id).collect::<Vec<_>>(),
            "is_leader": leads,
            "hot_degree": 1,
            "flow_bytes": rate.bytes,
            "flow_keys": rate.keys,
            "flow_query": rate.requests,
            "last_update_time": now,
        });
        if leads {
            leaders.entry(store.0).or_insert_with(Vec::new).push((rate, one.clone()));
        }
        if leads || !led {
            peers.entry(store.0).or_insert_with(Vec::new).push((rate, one));
        }
    }
    Ok(Json(json!({ "as_peer": by_store(peers), "as_leader": by_store(leaders) })))
}

fn by_store(of: BTreeMap<u64, Vec<(Rate, Value)>>) -> Map<String, Value> {
    let store = |(id, regions): (u64, Vec<(Rate, Value)>)| {
        let page = json!({
            "total_flow_bytes": regions.iter().map(|(rate, _)| rate.bytes).sum::<u64>(),
            "total_flow_keys": regions.iter().map(|(rate, _)| rate.keys).sum::<u64>(),
            "total_flow_query": regions.iter().map(|(rate, _)| rate.requests).sum::<u64>(),
            "regions_count": regions.len(),
            "statistics": regions.into_iter().map(|(_, one)| one).collect::<Vec<_>>(),
        });
        (id.to_string(), page)
    };
    of.into_iter().map(store).collect()
}

/// Each store's traffic rates between its last two heartbeats; 0 for an idle store.
async fn stores(State(node): Node) -> Result<Json<Value>, HttpError> {
    let stats: Vec<StoreStats> = node.placement(|p| {
        p.stores().filter(|it| !it.is_tombstone()).filter_map(|store| store.stats.clone()).collect()
    })?;
    let rates = |sum: fn(&StoreStats) -> u64| -> Map<String, Value> {
        let rate = |stats: &StoreStats| {
            let interval = stats.interval.unwrap_or_default();
            let seconds = interval.end_timestamp.saturating_sub(interval.start_timestamp).max(1);
            (stats.store_id.to_string(), json!(sum(stats) / seconds))
        };
        stats.iter().map(rate).collect()
    };
    Ok(Json(json!({
        "bytes-write-rate": rates(|stats| stats.bytes_written),
        "bytes-read-rate": rates(|stats| stats.bytes_read),
        "keys-write-rate": rates(|stats| stats.keys_written),
        "keys-read-rate": rates(|stats| stats.keys_read),
        "query-write-rate": rates(|stats| stats.keys_written),
        "query-read-rate": rates(|stats| stats.query_stats.as_ref().map_or(0, read_requests)),
    })))
}

/// No history of hot regions is kept.
async fn no_history() -> Json<Value> {
    Json(json!({ "history_hot_region": [] }))
}

/// Regions are not measured in parts.
async fn no_buckets() -> Json<Value> {
    Json(json!({}))
}
