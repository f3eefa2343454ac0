//! Pages about this node: identity, readiness, and region count.

use std::sync::Arc;

use axum::extract::{RawQuery, State};
use axum::routing::get;
use axum::{Json, Router};
use node::COMPATIBLE_VERSION;
use serde_json::{Value, json};
use store::RegionView;

use super::error::HttpError;
use super::{Node, ShownNode};

pub(super) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/status", get(status))
        .route("/ready", get(ready))
        .route("/engine_type", get(engine_type))
}

/// `?store-at=ADDRESS` asks which store the cluster has on record there.
async fn status(State(node): Node, RawQuery(query): RawQuery) -> Json<Value> {
    let store_at =
        query.as_deref().and_then(|it| it.strip_prefix("store-at=")).and_then(|address| {
            let mut stores = (node.process.known_stores)().into_iter();
            let is_gone = |state| state == proto::metapb::StoreState::Tombstone;
            stores.find(|it| it.address.eq_ignore_ascii_case(address) && !is_gone(it.state()))
        });
    let regions = regions_of_clients(&node);
    let leaders = regions.iter().filter(|view| view.is_leader()).count();
    Json(json!({
        "version": env!("CARGO_PKG_VERSION"),
        "compatible_version": COMPATIBLE_VERSION,
        "start_timestamp": node.started_at_ms() / 1000,
        "uptime_seconds": node.uptime().as_secs(),
        "address": &node.process.advertise,
        "join": &node.process.config["join"],
        "store_at": store_at.map(|store| store.id),
        "store_id": node.store.store_id().0,
        "cluster_id": node.store.cluster_id().0,
        "api_version": node.store.api_version().name(),
        "regions": regions.len(),
        "leaders": leaders,
        "disk_is_full": node.store.views().is_disk_full(),
        "damage": damage(&node),
        "has_troubles": crate::damage::has_troubles(&node),
        "leads_placement": node.host.read(|_| ()).is_ok(),
    }))
}

/// The error of a damaged file of the engine, with the number of further such files.
fn damage(node: &ShownNode) -> Option<String> {
    match &node.store.engine().damage()[..] {
        [] => None,
        [only] => Some(only.to_string()),
        [first, rest @ ..] => Some(format!("{first} (and {} more)", rest.len())),
    }
}

/// Every group with a replica here has a leader, or the first that has none.
async fn ready(State(node): Node) -> Result<Json<&'static str>, HttpError> {
    let views = node.store.views().all();
    if let Some(view) = views.iter().find(|view| view.leader.is_none()) {
        let text = format!("not ready: region {} has no leader", view.region.id);
        return Err(HttpError::unavailable(text));
    }
    if views.is_empty() {
        return Err(HttpError::unavailable("not ready: no regions yet"));
    }
    Ok(Json("ready"))
}

/// TiKV's name for one engine that holds the data of all regions.
async fn engine_type() -> &'static str {
    "raft-kv"
}

/// All regions with a replica here, without the one of the placement driver.
pub(super) fn regions_of_clients(node: &ShownNode) -> Vec<Arc<RegionView>> {
    let mut views = node.store.views().all();
    views.retain(|view| !view.region.id.is_system());
    views
}
