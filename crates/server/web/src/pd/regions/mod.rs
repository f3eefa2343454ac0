//! PD's pages about regions: lists, lookups, and sums over a key range.

pub(crate) mod lists;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::Uri;
use axum::routing::get;
use axum::{Json, Router};
use base::{KeyRange, RegionId};
use placement::{Reasons, RegionInfo};
use proto::metapb;
use serde::Serialize;
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::query::{Query, number, unescape};
use crate::text::{PeerPage, peer_page};
use crate::{Node, ShownNode, text};

/// Regions in an answer to a range, if the query does not say how many.
const RANGE_LIMIT: usize = 16;

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/regions", get(all))
        .route("/pd/api/v1/regions/count", get(count))
        .route("/pd/api/v1/regions/key", get(in_range))
        .route("/pd/api/v1/regions/store/{id}", get(on_store))
        .route("/pd/api/v1/region/id/{id}", get(by_id))
        .route("/pd/api/v1/region/id/{id}/why", get(why))
        .route("/pd/api/v1/region/key/", get(by_first_key))
        .route("/pd/api/v1/region/key/{*key}", get(by_key))
        .route("/pd/api/v1/stats/region", get(sums))
}

#[derive(Serialize)]
pub(crate) struct RegionList {
    count: usize,
    regions: Vec<RegionPage>,
}

#[derive(Serialize)]
struct RegionPage {
    id: u64,
    start_key: String,
    end_key: String,
    epoch: EpochPage,
    peers: Vec<PeerPage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<PeerPage>,
    down_peers: Vec<DownPeerPage>,
    pending_peers: Vec<PeerPage>,
    written_bytes: u64,
    read_bytes: u64,
    written_keys: u64,
    read_keys: u64,
    /// In MiB.
    approximate_size: u64,
    /// The same: a region holds nothing but keys and values.
    approximate_kv_size: u64,
    approximate_keys: u64,
}

#[derive(Serialize)]
struct EpochPage {
    conf_ver: u64,
    version: u64,
}

#[derive(Serialize)]
struct DownPeerPage {
    peer: PeerPage,
    down_seconds: u64,
}

/// Regions as they were taken out of the map.
type Found = Vec<Arc<RegionInfo>>;

async fn all(State(node): Node) -> Result<Json<RegionList>, HttpError> {
    let found: Found = node.placement(|p| p.regions().iter().cloned().collect())?;
    Ok(list(&found))
}

async fn count(State(node): Node) -> Result<Json<Value>, HttpError> {
    let count = node.placement(|p| p.regions().len())?;
    Ok(Json(json!({ "count": count, "regions": null })))
}

async fn in_range(State(node): Node, query: Query) -> Result<Json<RegionList>, HttpError> {
    let range = KeyRange::new(query.key("key")?, query.key("end_key")?);
    let limit = match query.number::<i64>("limit")? {
        None => RANGE_LIMIT,
        // A negative limit means no limit.
        Some(limit) => usize::try_from(limit).unwrap_or(usize::MAX),
    };
    let found: Found =
        node.placement(|p| p.regions().overlapping(&range).take(limit).cloned().collect())?;
    Ok(list(&found))
}

/// The regions with a replica on the store; `type` selects leaders, learners or lagging replicas.
async fn on_store(
    State(node): Node,
    Path(id): Path<String>,
    query: Query,
) -> Result<Json<RegionList>, HttpError> {
    type Peers = fn(&RegionInfo) -> Vec<&metapb::Peer>;
    let id: u64 = number("store id", &id)?;
    let peers: Peers = match query.text("type")? {
        "" | "all" => |region| region.meta.peers.iter().collect(),
        "leader" => |region| region.leader.iter().collect(),
        "pending" => |region| region.pending_peers.iter().collect(),
        "learner" => |region| {
            let learns = |peer: &&metapb::Peer| peer.role() == metapb::PeerRole::Learner;
            region.meta.peers.iter().filter(learns).collect()
        },
        other => {
            let text = format!("type: {other:?}: all, leader, learner and pending are known");
            return Err(HttpError::bad_request(text));
        }
    };
    let is_there = |region: &&Arc<RegionInfo>| peers(region).iter().any(|p| p.store_id == id);
    let found: Found =
        node.placement(|p| p.regions().iter().filter(is_there).cloned().collect())?;
    Ok(list(&found))
}

async fn by_id(State(node): Node, Path(id): Path<String>) -> Result<Json<RegionPage>, HttpError> {
    let id = RegionId(number("region id", &id)?);
    let known = |p: &placement::Placement| match id.is_system() {
        true => p.system_region().cloned().map(Arc::new),
        false => p.regions().get(id).cloned(),
    };
    let found = node.placement(known)?;
    let region = found.ok_or_else(|| no_such_region(id))?;
    Ok(Json(page(&region)))
}

/// Explains why a region is not in the desired state.
async fn why(State(node): Node, Path(id): Path<String>) -> Result<Json<Value>, HttpError> {
    let id = RegionId(number("region id", &id)?);
    let now = node.host.now();
    let why = node.placement(|p| p.why_region(id, now))?.map_err(|_| no_such_region(id))?;
    Ok(Json(reasons(&why)))
}

pub(crate) fn reasons(why: &Reasons) -> Value {
    json!({ "summary": why.summary, "reasons": why.reasons })
}

pub(crate) fn no_such_region(id: RegionId) -> HttpError {
    HttpError::not_found(format!("[PD:region:ErrRegionNotFound]region {id} not found"))
}

async fn by_first_key(State(node): Node) -> Result<Json<RegionPage>, HttpError> {
    holder(&node, b"")
}

/// The key is taken from the path as it came: it need not be text.
async fn by_key(State(node): Node, uri: Uri, query: Query) -> Result<Json<RegionPage>, HttpError> {
    let (_, key) = uri.path().split_once("/region/key/").expect("the route has it");
    holder(&node, &query.decode_key(&unescape(key)?)?)
}

fn holder(node: &ShownNode, key: &[u8]) -> Result<Json<RegionPage>, HttpError> {
    let found = node.placement(|p| p.regions().find(key).cloned())?;
    let missing = || HttpError::not_found("no region is known to hold the key");
    let region = found.ok_or_else(missing)?;
    Ok(Json(page(&region)))
}

/// Sums over the regions of a range. With `count`, only how many there are.
async fn sums(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let range = KeyRange::new(query.key("start_key")?, query.key("end_key")?);
    let found: Found = node.placement(|p| p.regions().overlapping(&range).cloned().collect())?;
    if query.get("count").is_some() {
        return Ok(Json(json!({
            "count": found.len(),
            "empty_count": 0,
            "storage_size": 0,
            "storage_keys": 0,
            "store_leader_count": null,
            "store_leader_size": null,
            "store_leader_keys": null,
            "store_peer_count": null,
            "store_peer_size": null,
            "store_peer_keys": null,
        })));
    }
    let sizes = found.iter().map(|region| text::mib(region.approximate_size));
    let empty = sizes.clone().filter(|size| *size <= 1).count();
    let leaders = by_store(&found, |region| region.leader.iter().collect());
    let peers = by_store(&found, |region| region.meta.peers.iter().collect());
    let mut page = json!({
        "count": found.len(),
        "empty_count": empty,
        "storage_size": sizes.sum::<u64>(),
        "storage_keys": found.iter().map(|region| region.approximate_keys).sum::<u64>(),
        "store_leader_count": leaders.counts,
        "store_leader_size": leaders.sizes,
        "store_leader_keys": leaders.keys,
        "store_peer_count": peers.counts,
        "store_peer_size": peers.sizes,
        "store_peer_keys": peers.keys,
    });
    if query.flag("use_hot") {
        add_flow(&node, &found, &mut page)?;
    }
    Ok(Json(page))
}

/// Adds the regions' client reads and writes per second by store, and each store's engine. Requests
/// are not counted by region.
fn add_flow(node: &ShownNode, found: &Found, page: &mut Value) -> Result<(), HttpError> {
    let by_store = |leads: bool, rate: fn(&RegionInfo) -> u64| {
        let mut sums: BTreeMap<u64, u64> = BTreeMap::new();
        for region in found {
            let leader = region.leader.iter().map(|peer| peer.store_id);
            let all = region.meta.peers.iter().map(|peer| peer.store_id);
            let stores: Vec<u64> = if leads { leader.collect() } else { all.collect() };
            stores.into_iter().for_each(|id| *sums.entry(id).or_default() += rate(region));
        }
        json!(sums)
    };
    page["store_write_bytes"] = by_store(false, |region| region.load.rate.written_bytes);
    page["store_write_keys"] = by_store(false, |region| region.load.rate.written_keys);
    // Followers read next to nothing.
    page["store_leader_read_bytes"] = by_store(true, |region| region.load.rate.read_bytes);
    page["store_leader_read_keys"] = by_store(true, |region| region.load.rate.read_keys);
    page["store_peer_read_bytes"] = page["store_leader_read_bytes"].clone();
    page["store_peer_read_keys"] = page["store_leader_read_keys"].clone();
    let engine = |store: &placement::StoreInfo| {
        let engine = store.meta.labels.iter().find(|label| label.key == "engine");
        let engine = engine.map_or("tikv", |label| &label.value);
        (store.meta.id.to_string(), json!(engine))
    };
    let stores: Vec<_> = node.placement(|p| p.stores().cloned().collect())?;
    page["store_engine"] = Value::Object(stores.iter().map(engine).collect());
    Ok(())
}

/// Regions, MiB and keys by store.
#[derive(Default)]
struct StoreSums {
    counts: BTreeMap<u64, u64>,
    sizes: BTreeMap<u64, u64>,
    keys: BTreeMap<u64, u64>,
}

fn by_store(found: &Found, peers: impl Fn(&RegionInfo) -> Vec<&metapb::Peer>) -> StoreSums {
    let mut sums = StoreSums::default();
    for region in found {
        for peer in peers(region) {
            *sums.counts.entry(peer.store_id).or_default() += 1;
            *sums.sizes.entry(peer.store_id).or_default() += text::mib(region.approximate_size);
            *sums.keys.entry(peer.store_id).or_default() += region.approximate_keys;
        }
    }
    sums
}

pub(crate) fn list(found: &Found) -> Json<RegionList> {
    let regions: Vec<_> = found.iter().map(|region| page(region)).collect();
    Json(RegionList { count: regions.len(), regions })
}

fn page(region: &RegionInfo) -> RegionPage {
    let epoch = region.epoch();
    let down = |stats: &proto::pdpb::PeerStats| {
        let down_seconds = stats.down_seconds;
        stats.peer.as_ref().map(|peer| DownPeerPage { peer: peer_page(peer), down_seconds })
    };
    RegionPage {
        id: region.meta.id,
        start_key: text::hex(&region.meta.start_key),
        end_key: text::hex(&region.meta.end_key),
        epoch: EpochPage { conf_ver: epoch.conf_ver, version: epoch.version },
        peers: region.meta.peers.iter().map(peer_page).collect(),
        leader: region.leader.as_ref().map(peer_page),
        down_peers: region.down_peers.iter().filter_map(down).collect(),
        pending_peers: region.pending_peers.iter().map(peer_page).collect(),
        written_bytes: region.flow.written_bytes,
        read_bytes: region.flow.read_bytes,
        written_keys: region.flow.written_keys,
        read_keys: region.flow.read_keys,
        approximate_size: text::mib(region.approximate_size),
        approximate_kv_size: text::mib(region.approximate_size),
        approximate_keys: region.approximate_keys,
    }
}
