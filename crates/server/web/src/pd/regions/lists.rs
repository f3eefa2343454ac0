//! PD's lists of regions that have something in common, and what somebody wants for many at once.
//!
//! ```text
//!   GET  regions/check/miss-peer, extra-peer, down-peer, pending-peer, learner-peer, offline-peer,
//!        empty-region, oversized-region, undersized-region
//!   GET  regions/check/hist-size?bound=10, hist-keys?bound=10000       how many of which size
//!   GET  regions/writeflow, readflow, size, keys, version, confver?limit=16      the largest first
//!   GET  regions/sibling/5, regions/range-holes, regions/keyspace/id/1
//!   POST regions/scatter {"regions_id": [1, 2], "group": "t"}
//!   POST regions/split {"split_keys": ["7480"]}
//!   POST regions/accelerate-schedule {"start_key": "7480", "end_key": "7481"}
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use base::{KeyRange, RegionId, StoreId};
use bytes::Bytes;
use node::lifecycle::keyspace_boundaries::borders;
use node::pd::split::split as split_regions;
use placement::{KEYSPACE_ID_MAX, Placement, RegionInfo};
use proto::metapb::{PeerRole, StoreState};
use proto::pdpb::ScatterRegionRequest;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::pd::regions::{RegionList, list, no_such_region};
use crate::pd::rules::unhex;
use crate::query::{Query, json as read_json, number};
use crate::text::{hex, mib};
use crate::{Node, ShownNode};

/// Regions of a list by size, if the query does not say how many, and at most.
const TOP: usize = 16;
const TOP_MAX: usize = 10_240;

/// A region of this size counts as empty, as in PD.
const EMPTY_MAX: u64 = 1 << 20;

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/regions/check/{kind}", get(check))
        .route("/pd/api/v1/regions/check/hist-size", get(sizes))
        .route("/pd/api/v1/regions/check/hist-keys", get(key_counts))
        .route("/pd/api/v1/regions/keyspace/id/{id}", get(of_keyspace))
        .route("/pd/api/v1/regions/{top}", get(top))
        .route("/pd/api/v1/regions/sibling/{id}", get(siblings))
        .route("/pd/api/v1/regions/range-holes", get(holes))
        .route("/pd/api/v1/regions/scatter", post(scatter_regions))
        .route("/pd/api/v1/regions/split", post(split))
        .route("/pd/api/v1/regions/accelerate-schedule", post(hurry))
        .route("/pd/api/v1/regions/accelerate-schedule/batch", post(hurry_all))
}

/// The kinds by which regions can be listed.
pub(crate) const KINDS: [&str; 9] = [
    "miss-peer",
    "extra-peer",
    "pending-peer",
    "down-peer",
    "learner-peer",
    "offline-peer",
    "empty-region",
    "oversized-region",
    "undersized-region",
];

async fn check(State(node): Node, Path(kind): Path<String>) -> Result<Json<RegionList>, HttpError> {
    if !KINDS.contains(&&kind[..]) {
        return Err(HttpError::not_found(format!("there is no check {kind} of regions")));
    }
    let found = node.placement(|p| {
        let regions = p.regions().iter().filter(|region| is_of_kind(p, region, &kind));
        regions.cloned().collect::<Vec<_>>()
    })?;
    Ok(list(&found))
}

async fn sizes(State(node): Node, query: Query) -> Result<Json<Vec<Value>>, HttpError> {
    histogram(&node, &query, 1, |region| mib(region.approximate_size))
}

async fn key_counts(State(node): Node, query: Query) -> Result<Json<Vec<Value>>, HttpError> {
    histogram(&node, &query, 1_000, |region| region.approximate_keys)
}

/// How many regions there are in each span of `bound`, the smallest first.
fn histogram(
    node: &ShownNode,
    query: &Query,
    least: u64,
    value: fn(&RegionInfo) -> u64,
) -> Result<Json<Vec<Value>>, HttpError> {
    let bound = query.number::<u64>("bound")?.unwrap_or(least).max(least);
    let mut counts: BTreeMap<u64, u64> = BTreeMap::new();
    for value in node.placement(|p| p.regions().iter().map(|r| value(r)).collect::<Vec<_>>())? {
        *counts.entry(value / bound).or_default() += 1;
    }
    let span = |(at, count): (u64, u64)| {
        let start = at * bound;
        let end = at.saturating_add(1).saturating_mul(bound) - 1;
        json!({ "start": start, "end": end, "count": count })
    };
    Ok(Json(counts.into_iter().map(span).collect()))
}

/// Those of a keyspace of API V2: of its raw keys, then of its transactional ones.
async fn of_keyspace(
    State(node): Node,
    Path(id): Path<String>,
    query: Query,
) -> Result<Json<RegionList>, HttpError> {
    let id: u32 = number("keyspace id", &id)?;
    if id > KEYSPACE_ID_MAX {
        return Err(HttpError::bad_request(format!("keyspace id {id} is above {KEYSPACE_ID_MAX}")));
    }
    let limit = query.number::<usize>("limit")?.unwrap_or(TOP).min(TOP_MAX);
    let borders = borders(id);
    let found = node.placement(|p| {
        let mut found = Vec::new();
        for ends in borders.chunks_exact(2) {
            let range = KeyRange::new(ends[0].clone(), ends[1].clone());
            let left = limit - found.len();
            found.extend(p.regions().overlapping(&range).take(left).cloned());
            // One region may have keys of both kinds.
            found.dedup_by_key(|region| region.id());
        }
        found
    })?;
    Ok(list(&found))
}

/// Whether a region is of one of the [`KINDS`].
pub(crate) fn is_of_kind(placement: &Placement, region: &RegionInfo, kind: &str) -> bool {
    let settings = placement.settings();
    let leaves = |id: u64| {
        let store = placement.store(StoreId(id));
        store.is_some_and(|store| store.meta.state() == StoreState::Offline)
    };
    let peers = &region.meta.peers;
    let size = region.approximate_size;
    match kind {
        "miss-peer" => peers.len() < placement.replicas_wanted(region),
        "extra-peer" => peers.len() > placement.replicas_wanted(region),
        "pending-peer" => !region.pending_peers.is_empty(),
        "down-peer" => !region.down_peers.is_empty(),
        "learner-peer" => peers.iter().any(|peer| peer.role() == PeerRole::Learner),
        "offline-peer" => peers.iter().any(|peer| leaves(peer.store_id)),
        "empty-region" => size <= EMPTY_MAX,
        "oversized-region" => size >= settings.region_bytes / 2 * 3,
        "undersized-region" => size <= settings.merge_size_mib << 20,
        _ => false,
    }
}

async fn top(
    State(node): Node,
    Path(by): Path<String>,
    query: Query,
) -> Result<Json<RegionList>, HttpError> {
    let limit = query.number::<usize>("limit")?.unwrap_or(TOP).min(TOP_MAX);
    let value: fn(&RegionInfo) -> u64 = match &by[..] {
        "writeflow" => |region| region.flow.written_bytes,
        "readflow" => |region| region.flow.read_bytes,
        // A written key counts as a request.
        "writequery" => |region| region.flow.written_keys,
        "readquery" => |region| region.flow.read_requests,
        "size" => |region| region.approximate_size,
        "keys" => |region| region.approximate_keys,
        "version" => |region| region.epoch().version,
        "confver" => |region| region.epoch().conf_ver,
        "cpu" => {
            let text = "stores do not measure the processor time of regions: see regions/readquery \
                        and regions/writequery";
            return Err(HttpError::bad_request(text));
        }
        _ => return Err(HttpError::not_found(format!("no list of regions by {by}"))),
    };
    let mut found = node.placement(|p| p.regions().iter().cloned().collect::<Vec<_>>())?;
    found.sort_by_key(|region| std::cmp::Reverse(value(region)));
    found.truncate(limit);
    Ok(list(&found))
}

/// The neighbours of a region.
async fn siblings(
    State(node): Node,
    Path(id): Path<String>,
) -> Result<Json<RegionList>, HttpError> {
    let id = RegionId(number("region id", &id)?);
    let found = node.placement(|p| {
        let meta = &p.regions().get(id)?.meta;
        let after = Some(&meta.end_key).filter(|end| !end.is_empty());
        let after = after.and_then(|end| p.regions().find(end));
        let before = p.regions().find_before(&meta.start_key);
        Some(before.into_iter().chain(after).cloned().collect::<Vec<_>>())
    })?;
    Ok(list(&found.ok_or_else(|| no_such_region(id))?))
}

/// Keys of which no region is known.
async fn holes(State(node): Node) -> Result<Json<Vec<[String; 2]>>, HttpError> {
    let found = node.placement(|p| p.regions().holes())?;
    Ok(Json(found.iter().map(|(start, end)| [hex(start), hex(end)]).collect()))
}

#[derive(Deserialize)]
struct Split {
    split_keys: Vec<String>,
}

/// Answers once the regions are cut, or after ten seconds with how far that went.
async fn split(State(node): Node, body: Bytes) -> Result<Json<Value>, HttpError> {
    let Split { split_keys } = read_json(&body)?;
    let keys = split_keys.iter().map(|key| unhex("split_keys", key));
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    crate::boundaries::check_split(&node, &keys).await?;
    let outcome = split_regions(&node.host, node.header().as_ref(), keys).await?;
    Ok(Json(json!({ "processed-percentage": outcome.percentage, "regions-id": outcome.new })))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Scatter {
    #[serde(alias = "region_ids")]
    regions_id: Vec<u64>,
    start_key: String,
    end_key: String,
    group: String,
}

async fn scatter_regions(State(node): Node, body: Bytes) -> Result<Json<Value>, HttpError> {
    scatter(&node, &body).await
}

/// Regions by their numbers, or those of a range.
pub(crate) async fn scatter(node: &ShownNode, body: &[u8]) -> Result<Json<Value>, HttpError> {
    let Scatter { regions_id, start_key, end_key, group } = read_json(body)?;
    let range = KeyRange::new(unhex("start_key", &start_key)?, unhex("end_key", &end_key)?);
    let ids = if regions_id.is_empty() { ids_of(node, &range)? } else { regions_id };
    let percentage = scatter_ids(node, ids, group).await?;
    Ok(Json(json!({ "processed-percentage": percentage })))
}

pub(crate) fn ids_of(node: &ShownNode, range: &KeyRange) -> Result<Vec<u64>, HttpError> {
    node.placement(|p| p.regions().overlapping(range).map(|region| region.meta.id).collect())
}

/// Returns the percentage of the regions that are scattered or on their way.
pub(crate) async fn scatter_ids(
    node: &ShownNode,
    regions_id: Vec<u64>,
    group: String,
) -> Result<u64, HttpError> {
    if regions_id.is_empty() {
        return Ok(100);
    }
    let request =
        ScatterRegionRequest { header: node.header(), regions_id, group, ..<_>::default() };
    Ok(node.host.scatter(request).await?.finished_percentage)
}

#[derive(Deserialize)]
struct Range {
    start_key: String,
    end_key: String,
}

impl Range {
    fn hurry(&self, node: &ShownNode) -> Result<String, HttpError> {
        let Self { start_key, end_key } = self;
        let range = KeyRange::new(unhex("start_key", start_key)?, unhex("end_key", end_key)?);
        node.host.update(|p| p.hurry(&range))?;
        node.host.look_soon();
        Ok(format!("[{start_key},{end_key})"))
    }
}

async fn hurry(State(node): Node, body: Bytes) -> Result<String, HttpError> {
    let range = read_json::<Range>(&body)?.hurry(&node)?;
    Ok(format!("Accelerate regions scheduling in a given range {range}"))
}

async fn hurry_all(State(node): Node, body: Bytes) -> Result<String, HttpError> {
    let ranges: Vec<Range> = read_json(&body)?;
    let mut told = Vec::new();
    for range in ranges {
        told.push(range.hurry(&node)?);
        // Each range may hold thousands of regions.
        tokio::task::yield_now().await;
    }
    Ok(format!("Accelerate regions scheduling in given ranges {}", told.join(" ")))
}
