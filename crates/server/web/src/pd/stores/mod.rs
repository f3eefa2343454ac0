//! PD's pages about stores.

pub(crate) mod labels;
pub(crate) mod settings;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use base::{Instant, StoreId};
use placement::{Liveness, StoreInfo, StoreLoad, StoreSettings};
use proto::{metapb, pdpb};
use runtime::clock::utc_time;
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::pd::config::shortest;
use crate::pd::regions;
use crate::query::{Query, number};
use crate::{Node, ShownNode, text};

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/stores", get(all))
        .route("/pd/api/v1/stores/check", get(check))
        .route("/pd/api/v1/stores/progress", get(progress))
        .route("/pd/api/v1/stores/remove-tombstone", delete(forget))
        .route("/pd/api/v1/store/{id}", get(by_id).delete(remove))
        .route("/pd/api/v1/store/{id}/state", post(set_state))
        .route("/pd/api/v1/store/{id}/why", get(why))
}

/// Lists the stores in any `state` that the query names by number; by default, every store except
/// tombstones.
async fn all(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let states: Vec<i32> = query.numbers("state")?;
    list(&node, |store| match states.is_empty() {
        true => !store.is_tombstone(),
        false => states.contains(&store.meta.state),
    })
}

/// Lists the stores whose state name is in the query.
async fn check(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    const STATES: [&str; 5] = ["Up", "Offline", "Tombstone", "Disconnected", "Down"];
    let asked = query.texts("state");
    let now = node.host.now();
    if let Some(unknown) = asked.iter().find(|state| !STATES.contains(&&state[..])) {
        return Err(HttpError::bad_request(format!("unknown StoreState: {unknown}")));
    }
    list(&node, |store| asked.iter().any(|state| state == state_name(store, now)))
}

pub(crate) fn list(
    node: &ShownNode,
    is_asked: impl Fn(&StoreInfo) -> bool,
) -> Result<Json<Value>, HttpError> {
    let (stores, loads) = node.placement(|p| {
        let asked = p.stores().filter(|store| is_asked(store)).cloned();
        let settings = |store: StoreInfo| (p.store_settings(StoreId(store.meta.id)), store);
        (asked.map(settings).collect::<Vec<_>>(), p.regions().store_loads())
    })?;
    let load = |store: &StoreInfo| loads.get(&StoreId(store.meta.id)).copied().unwrap_or_default();
    let pages = stores.iter().map(|(settings, store)| page(node, store, &load(store), settings));
    let pages: Vec<_> = pages.collect();
    Ok(Json(json!({ "count": pages.len(), "stores": pages })))
}

/// Strikes removed stores off the lists.
async fn forget(State(node): Node) -> Result<Json<&'static str>, HttpError> {
    node.host.write(placement::Placement::forget_tombstones).await?;
    Ok(Json("Remove tombstone successfully."))
}

/// How far the removal of a store is, or of all that are being removed.
async fn progress(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let id = query.number::<u64>("id")?;
    let action = query.text("action")?;
    if id.is_none() && action.is_empty() {
        return Err(HttpError::bad_request("need query parameters"));
    }
    let mut removals = node.placement(|p| p.removals())?;
    removals.retain(|removal| id.is_none_or(|id| removal.store.0 == id));
    if removals.is_empty() || !["", "removing"].contains(&action) {
        // New stores serve at once.
        let of = id.map_or_else(|| format!("action {action}"), |id| format!("store {id}"));
        let text = format!("[PD:cluster:ErrProgressNotFound]no progress found for {of}");
        return Err(HttpError::not_found(text));
    }
    let count = removals.len() as f64;
    let left = removals.iter().map(|removal| removal.left).max().flatten();
    let all_move = removals.iter().all(|removal| removal.left.is_some());
    // A removal that makes no progress never finishes.
    let left_seconds = left.filter(|_| all_move).map_or(f64::from(f32::MAX), |t| t.as_secs_f64());
    let mut page = json!({
        "action": "removing",
        "progress": removals.iter().map(|removal| removal.done).sum::<f64>() / count,
        "current_speed": removals.iter().map(|r| r.speed / f64::from(1 << 20)).sum::<f64>(),
        "left_seconds": left_seconds.round(),
    });
    if let Some(id) = id {
        page["store_id"] = json!(id);
    }
    Ok(Json(page))
}

async fn by_id(State(node): Node, Path(id): Path<String>) -> Result<Json<Value>, HttpError> {
    let id = StoreId(number("store id", &id)?);
    let (store, loads, settings) = node
        .placement(|p| (p.store(id).cloned(), p.regions().store_loads(), p.store_settings(id)))?;
    let store = store.ok_or_else(|| no_such_store(id))?;
    let load = loads.get(&id).copied().unwrap_or_default();
    Ok(Json(page(&node, &store, &load, &settings)))
}

/// Explains why a store does not have its share.
async fn why(State(node): Node, Path(id): Path<String>) -> Result<Json<Value>, HttpError> {
    let id = StoreId(number("store id", &id)?);
    let now = node.host.now();
    known(&node, id)?;
    let why = node.placement(|p| p.why_store(id, now))??;
    Ok(Json(regions::reasons(&why)))
}

/// Begins to remove a store. With `force` its disk is gone for good.
async fn remove(
    State(node): Node,
    Path(id): Path<String>,
    query: Query,
) -> Result<Json<String>, HttpError> {
    let id = StoreId(number("store id", &id)?);
    let destroyed = query.flag("force");
    known(&node, id)?;
    node.host.write(|p| p.remove_store(id, destroyed)).await?;
    node.host.look_soon();
    Ok(Json("The store is set as Offline.".to_owned()))
}

/// `state=Up` takes a removal back, `state=Offline` begins one.
async fn set_state(
    State(node): Node,
    Path(id): Path<String>,
    query: Query,
) -> Result<Json<String>, HttpError> {
    let id = StoreId(number("store id", &id)?);
    known(&node, id)?;
    match query.text("state")? {
        "Up" => node.host.write(|p| p.restore_store(id)).await?,
        "Offline" => node.host.write(|p| p.remove_store(id, false)).await?,
        other => {
            let text = format!("invalid state {other:?}: Up and Offline can be set");
            return Err(HttpError::bad_request(text));
        }
    }
    node.host.look_soon();
    Ok(Json("The store's state is updated.".to_owned()))
}

pub(crate) fn known(node: &ShownNode, id: StoreId) -> Result<(), HttpError> {
    node.placement(|p| p.store(id).is_some())?.then_some(()).ok_or_else(|| no_such_store(id))
}

pub(crate) fn no_such_store(id: StoreId) -> HttpError {
    HttpError::not_found(format!("[PD:core:ErrStoreNotFound]store {id} not found"))
}

fn page(node: &ShownNode, store: &StoreInfo, load: &StoreLoad, settings: &StoreSettings) -> Value {
    let now = node.host.now();
    // A heartbeat from before this placement driver began says nothing about the store's current
    // state.
    let silent_ms = now.since(store.heard_at).as_millis() as u64;
    let heard_ms = store.stats.as_ref().map(|_| node.host.wall_ms().saturating_sub(silent_ms));
    let status = status(store, load, settings, heard_ms);
    json!({ "store": meta(store, now, heard_ms), "status": status })
}

/// `heard_ms`: when the store last reported, in ms since 1970.
fn meta(store: &StoreInfo, now: Instant, heard_ms: Option<u64>) -> Value {
    let meta = &store.meta;
    let label = |label: &metapb::StoreLabel| json!({ "key": label.key, "value": label.value });
    json!({
        "id": meta.id,
        "address": meta.address,
        "peer_address": meta.peer_address,
        "status_address": meta.status_address,
        "labels": meta.labels.iter().map(label).collect::<Vec<_>>(),
        "version": meta.version,
        "git_hash": meta.git_hash,
        "start_timestamp": meta.start_timestamp,
        "deploy_path": meta.deploy_path,
        "last_heartbeat": heard_ms.unwrap_or(0) * 1_000_000,
        "state": meta.state,
        "state_name": state_name(store, now),
        "node_state": meta.node_state,
        "node_state_name": meta.node_state().as_str_name(),
    })
}

/// The state, and for a store that is up what its silence means.
pub(crate) fn state_name(store: &StoreInfo, now: Instant) -> &'static str {
    match (store.meta.state(), store.liveness(now)) {
        (metapb::StoreState::Up, Liveness::Up) => "Up",
        (metapb::StoreState::Up, Liveness::Disconnected) => "Disconnected",
        (metapb::StoreState::Up, Liveness::Down) => "Down",
        (state, _) => state.as_str_name(),
    }
}

/// Scores are plain sums by weight.
fn status(
    store: &StoreInfo,
    load: &StoreLoad,
    settings: &StoreSettings,
    heard_ms: Option<u64>,
) -> Value {
    let score = |amount: u64, weight: f64| shortest((amount as f64 / weight.max(1e-9)).round());
    let empty = pdpb::StoreStats::default();
    let stats = store.stats.as_ref().unwrap_or(&empty);
    let mut status = json!({
        "capacity": text::size(stats.capacity),
        "available": text::size(stats.available),
        "used_size": text::size(stats.used_size),
        "leader_count": load.leaders,
        "leader_weight": shortest(settings.leader_weight),
        "leader_score": score(load.leaders, settings.leader_weight),
        "leader_size": text::mib(load.leader_size),
        "region_count": load.regions,
        "region_weight": shortest(settings.region_weight),
        "region_score": score(text::mib(load.region_size), settings.region_weight),
        "region_size": text::mib(load.region_size),
        "pending_peer_count": load.pending,
        "is_busy": stats.is_busy,
    });
    // PD leaves out what is zero.
    for (name, count) in [
        ("slow_score", stats.slow_score),
        ("sending_snap_count", stats.sending_snap_count.into()),
        ("receiving_snap_count", stats.receiving_snap_count.into()),
    ] {
        if count > 0 {
            status[name] = json!(count);
        }
    }
    // Times that are not known are left out.
    let started_s = u64::try_from(store.meta.start_timestamp).unwrap_or(0);
    if started_s > 0 {
        status["start_ts"] = json!(utc_time(started_s.saturating_mul(1000)));
    }
    if let Some(heard_ms) = heard_ms {
        status["last_heartbeat_ts"] = json!(utc_time(heard_ms));
        let uptime = Duration::from_secs((heard_ms / 1000).saturating_sub(started_s));
        status["uptime"] = json!(text::duration(uptime));
    }
    status
}
