//! PD's pages about old versions: what holds garbage collection back, and how far locks are
//! resolved.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::routing::{delete, get};
use axum::{Json, Router};
use base::StoreId;
use placement::backup::ALL_HOLDS;
use placement::{GC_WORKER, NATIVE_BR};
use proto::pdpb;
use proto::pontoonpb::Hold;
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::pd::stores::no_such_store;
use crate::query::{Query, number};
use crate::{Node, ShownNode};

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/gc/safepoint", get(safe_points))
        .route("/pd/api/v1/gc/safepoint/{service}", delete(remove_service))
        .route("/pd/api/v1/min-resolved-ts", get(min_resolved_ts))
        .route("/pd/api/v1/min-resolved-ts/{store}", get(store_resolved_ts))
        .route("/pd/api/v2/gc/safepoint/{keyspace}", get(keyspace_safe_point))
}

async fn safe_points(State(node): Node) -> Result<Json<Value>, HttpError> {
    let request = pdpb::GetGcStateRequest {
        header: node.header(),
        include_global_gc_barriers: true,
        ..Default::default()
    };
    let time_ms = node.host.time_ms().await;
    let wall_ms = node.host.wall_ms();
    let answer = node.placement(|p| p.get_gc_state(&request, time_ms))??;
    let state = answer.gc_state.unwrap_or_default();
    let barriers = state.gc_barriers.iter();
    let mut services: Vec<(&str, i64, u64)> = barriers
        .map(|b| (b.barrier_id.as_str(), expiry_s(wall_ms, b.ttl_seconds), b.barrier_ts))
        .collect();
    // A service to its own eyes, though its barrier is one for all keyspaces.
    let global = answer.global_gc_barriers.unwrap_or_default().barriers;
    let backups =
        global.iter().filter(|b| b.barrier_id == NATIVE_BR || b.barrier_id.starts_with(ALL_HOLDS));
    services.extend(
        backups.map(|b| (&b.barrier_id[..], expiry_s(wall_ms, b.ttl_seconds), b.barrier_ts)),
    );
    if state.txn_safe_point > 0 {
        services.push((GC_WORKER, i64::MAX, state.txn_safe_point));
    }
    let lowest = services.iter().map(|(_, _, safe_point)| *safe_point).min().unwrap_or(0);
    Ok(Json(json!({
        "service_gc_safe_points": services.iter().map(service).collect::<Vec<_>>(),
        "min_service_gc_safe_point": lowest,
        "gc_safe_point": state.gc_safe_point,
    })))
}

/// A keyspace without safe points of its own has the cluster's safe point.
async fn keyspace_safe_point(
    State(node): Node,
    Path(keyspace): Path<String>,
) -> Result<Json<Value>, HttpError> {
    let id: u32 = number("keyspace id", &keyspace)?;
    let keyspace = Some(pdpb::keyspace_scope::Keyspace::KeyspaceId(id));
    let request = pdpb::GetGcStateRequest {
        header: node.header(),
        keyspace_scope: Some(pdpb::KeyspaceScope { keyspace }),
        ..Default::default()
    };
    let time_ms = node.host.time_ms().await;
    let state = node.placement(|p| p.get_gc_state(&request, time_ms))??.gc_state;
    Ok(Json(json!({ "keyspace_id": id, "safe_point": state.unwrap_or_default().gc_safe_point })))
}

/// A service that is gone for good holds collection back no longer.
async fn remove_service(
    State(node): Node,
    Path(service): Path<String>,
) -> Result<Json<&'static str>, HttpError> {
    let time_ms = node.host.time_ms().await;
    // A client's service may have such a name too.
    if service.starts_with(ALL_HOLDS) && node.placement(|p| p.held(&service, time_ms))?.is_some() {
        let ended = Hold { name: service, ..Hold::default() };
        node.host.write(|p| p.hold(&ended, time_ms)).await?;
    } else {
        let request = pdpb::UpdateServiceGcSafePointRequest {
            header: node.header(),
            service_id: service.into(),
            ttl: 0,
            safe_point: 0,
        };
        node.host.write(|p| p.update_service_gc_safe_point(&request, time_ms)).await?;
    }
    Ok(Json("Delete service GC safepoint successfully."))
}

fn service(point: &(&str, i64, u64)) -> Value {
    let (id, expired_at, safe_point) = point;
    json!({ "service_id": id, "expired_at": expired_at, "safe_point": safe_point })
}

/// When a barrier with so many seconds left goes away, in seconds since 1970.
fn expiry_s(wall_ms: u64, ttl_s: i64) -> i64 {
    i64::try_from(wall_ms / 1000).unwrap_or(i64::MAX).saturating_add(ttl_s)
}

/// `scope` asks for single stores besides: `cluster` for all, or a list of ids.
async fn min_resolved_ts(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let stores = resolved_by_store(&node).await?;
    // As in PD: a store without leaders, such as a dead store, holds nothing back.
    let loads = node.placement(|placement| placement.regions().store_loads())?;
    let mut leading = stores.clone();
    leading.retain(|id, _| loads.get(&StoreId(*id)).is_some_and(|load| load.leaders > 0));
    let (asked, shown) = match query.text("scope")? {
        "" => (leading, json!(null)),
        "cluster" => (leading, json!(stores)),
        ids => {
            let asked = scope(&stores, ids)?;
            (asked.clone(), json!(asked))
        }
    };
    // A store that has never reported could hold a lock of any age.
    let lowest = asked.values().copied().min().unwrap_or(0);
    let mut page = resolved_page(lowest);
    page["stores_min_resolved_ts"] = shown;
    Ok(Json(page))
}

async fn store_resolved_ts(
    State(node): Node,
    Path(store): Path<String>,
) -> Result<Json<Value>, HttpError> {
    let id = number("store id", &store)?;
    let resolved = resolved_by_store(&node).await?.remove(&id);
    Ok(Json(resolved_page(resolved.ok_or_else(|| no_such_store(StoreId(id)))?)))
}

/// Asks the stores. For a store that does not answer, its last answer stands.
async fn resolved_by_store(node: &ShownNode) -> Result<BTreeMap<u64, u64>, HttpError> {
    node.placement(|_| ())?;
    node.host.gather_resolved().await;
    node.placement(|p| {
        let live = p.stores().filter(|store| !store.is_tombstone());
        live.map(|store| (store.meta.id, store.min_resolved_ts)).collect()
    })
}

fn resolved_page(resolved_ts: u64) -> Value {
    json!({
        "min_resolved_ts": resolved_ts,
        "is_real_time": resolved_ts > 0,
        "persist_interval": if resolved_ts > 0 { "1s" } else { "0s" },
        "stores_min_resolved_ts": null,
    })
}

fn scope(stores: &BTreeMap<u64, u64>, ids: &str) -> Result<BTreeMap<u64, u64>, HttpError> {
    let mut asked = BTreeMap::new();
    for id in ids.split(',') {
        let id = number("scope", id)?;
        asked.insert(id, *stores.get(&id).ok_or_else(|| no_such_store(StoreId(id)))?);
    }
    Ok(asked)
}
