//! PD's pages about its members: the nodes that can lead the placement driver, and the one that
//! does.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use base::{RegionId, StoreId};
use bytes::Bytes;
use node::COMPATIBLE_VERSION;
use placement::{Liveness, Member, Members, Operator, Placement};
use proto::pdpb;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use crate::error::HttpError;
use crate::pd::config::shortest;
use crate::query::{Query, json as read_json, number};
use crate::{Node, ShownNode};

/// So long a request waits until a member has left. Less than a node waits that passed it on.
const LEAVE_WAIT: Duration = Duration::from_secs(20);
/// Polling interval while a request waits for a member to leave.
const LEAVE_LOOK: Duration = Duration::from_millis(200);

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/members", get(members))
        .route("/pd/api/v1/members/name/{name}", delete(remove_by_name).post(set_priority))
        .route("/pd/api/v1/members/id/{id}", delete(remove_by_id))
        .route("/pd/api/v1/leader", get(leader))
        .route("/pd/api/v1/leader/resign", post(resign))
        .route("/pd/api/v1/leader/transfer/{name}", post(transfer))
        .route("/pd/api/v1/health", get(health))
        // Older releases of TiCDC ask with the slash.
        .route("/pd/api/v1/health/", get(health))
        .route("/pd/api/v1/ping", get(ping))
        .route("/pd/health", get(health))
        .route("/pd/ping", get(ping))
        .route("/pd/api/v1/version", get(version))
        .route("/pd/api/v1/status", get(status))
        .route("/pd/api/v2/ready", get(ready))
        .route("/pd/api/v2/livez", get(lives))
        .route("/pd/api/v2/readyz", get(lives))
}

async fn members(State(node): Node) -> Result<Json<Value>, HttpError> {
    let members = known_members(&node).await?.get_members();
    // Only the leader knows the members' priorities.
    let priority = |member: &pdpb::Member| {
        let store = StoreId(member.member_id);
        node.host.read(|p| p.store_settings(store).driver_priority).unwrap_or(0.0)
    };
    let page = |member: &pdpb::Member| {
        let mut page = page(member);
        // PD leaves out what is zero.
        if priority(member) > 0.0 {
            page["leader_priority"] = shortest(priority(member));
        }
        page
    };
    let leader = members.leader.as_ref().map(page);
    Ok(Json(json!({
        "header": { "cluster_id": node.host.cluster_id().0 },
        "members": members.members.iter().map(page).collect::<Vec<_>>(),
        "leader": leader,
        "etcd_leader": leader,
    })))
}

/// The member's replica of the placement driver's rows goes to another store.
async fn remove_by_name(
    State(node): Node,
    Path(name): Path<String>,
) -> Result<Json<String>, HttpError> {
    let store = named(&node, &name).await?;
    leave(&node, store).await?;
    Ok(Json(format!("removed, pd: {name}")))
}

async fn remove_by_id(
    State(node): Node,
    Path(id): Path<String>,
) -> Result<Json<String>, HttpError> {
    let id = StoreId(number("member id", &id)?);
    let members = known_members(&node).await?.members;
    if members.iter().all(|member| member.store != id) {
        return Err(HttpError::not_found(format!("not found, pd: {id}")));
    }
    leave(&node, id).await?;
    Ok(Json(format!("removed, pd: {id}")))
}

async fn named(node: &ShownNode, name: &str) -> Result<StoreId, HttpError> {
    let members = known_members(node).await?.members;
    let member = members.iter().find(|member| member.name == name);
    let missing = || HttpError::not_found(format!("not found, pd: {name}"));
    Ok(member.ok_or_else(missing)?.store)
}

/// Returns once the store has no replica any more.
async fn leave(node: &ShownNode, store: StoreId) -> Result<(), HttpError> {
    let deadline = Instant::now() + LEAVE_WAIT;
    let mut reports = node.host.reports();
    while node.host.update(|p| p.leave_driver(store, node.host.now()))?? {
        if Instant::now() >= deadline {
            let text = format!("the replica on store {store} is still moving: ask again");
            return Err(HttpError::unavailable(text));
        }
        let _ = timeout(LEAVE_LOOK, reports.changed()).await;
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Preference {
    leader_priority: Option<f64>,
}

/// The placement driver runs on the member with the highest priority, as long as that is well.
async fn set_priority(
    State(node): Node,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let store = named(&node, &name).await?;
    let Some(priority) = read_json::<Preference>(&body)?.leader_priority else {
        return Err(HttpError::bad_request("bad format leader priority"));
    };
    node.host.write(|p| p.change_store(store, &[("driver-priority", priority)])).await?;
    node.host.look_soon();
    Ok(Json("success"))
}

async fn leader(State(node): Node) -> Result<Json<Value>, HttpError> {
    let members = known_members(&node).await?.get_members();
    let leader = members.leader.ok_or_else(|| HttpError::unavailable("no leader"))?;
    Ok(Json(page(&leader)))
}

/// Hands leadership to another eligible member.
async fn resign(State(node): Node) -> Result<Json<&'static str>, HttpError> {
    let heir = node.placement(Placement::driver_heir)?;
    let heir = heir.ok_or_else(|| HttpError::unavailable("no other member can lead now"))?;
    hand_over(&node, heir)?;
    Ok(Json("The resign command is submitted."))
}

async fn transfer(
    State(node): Node,
    Path(name): Path<String>,
) -> Result<Json<&'static str>, HttpError> {
    hand_over(&node, named(&node, &name).await?)?;
    Ok(Json("The transfer command is submitted."))
}

fn hand_over(node: &ShownNode, heir: StoreId) -> Result<(), HttpError> {
    let now = node.host.now();
    let goal = Operator::TransferLeader(heir);
    node.host.update(|p| p.add_operator(RegionId::SYSTEM, goal, now))??;
    node.host.look_soon();
    Ok(())
}

/// Whether the placement driver knows the regions. A member where it does not run need not.
async fn ready(State(node): Node, query: Query) -> Result<Response, HttpError> {
    let known = node.host.read(|p| (p.has_heard_all(), p.is_bootstrapped()));
    let (is_loaded, is_bootstrapped) = known.unwrap_or((true, true));
    if !is_loaded {
        return Err(HttpError::internal("not all regions are known yet"));
    }
    let page = json!({ "region_loaded": is_loaded, "is_bootstrapped": is_bootstrapped });
    Ok(if query.flag("verbose") { Json(page).into_response() } else { ().into_response() })
}

async fn lives() -> &'static str {
    "ok"
}

/// The leader is healthy, the others are as far as it has heard of them.
async fn health(State(node): Node) -> Result<Json<Value>, HttpError> {
    let members = known_members(&node).await?.members;
    let us = node.store.store_id();
    let now = node.host.now();
    let silent = |store| {
        let is_silent =
            |p: &Placement| p.store(store).is_some_and(|s| s.liveness(now) != Liveness::Up);
        node.host.read(is_silent).unwrap_or(true)
    };
    let health = |member: &Member| {
        let name = &member.name;
        let id = member.store.0;
        let url = &member.client_url;
        let healthy = member.store == us || !silent(member.store);
        json!({ "name": name, "member_id": id, "client_urls": [url], "health": healthy })
    };
    Ok(Json(members.iter().map(health).collect()))
}

async fn ping() {}

async fn version() -> Json<Value> {
    Json(json!({ "version": version_text(), "build_time": "", "hash": "", "branch": "" }))
}

async fn status(State(node): Node) -> Json<Value> {
    Json(json!({
        "build_ts": "",
        "version": version_text(),
        "git_hash": "",
        "start_timestamp": node.started_at_ms() / 1000,
        "kernel_type": "Classic",
    }))
}

/// The release of PD that this node stands in for, as PD writes it.
fn version_text() -> String {
    format!("v{COMPATIBLE_VERSION}")
}

/// The members, and who of them leads as far as this node knows.
async fn known_members(node: &ShownNode) -> Result<Members, HttpError> {
    node.members.now().await.ok_or_else(|| HttpError::unavailable("no leader"))
}

fn page(member: &pdpb::Member) -> Value {
    json!({
        "name": member.name,
        "member_id": member.member_id,
        "peer_urls": member.peer_urls,
        "client_urls": member.client_urls,
        "deploy_path": member.deploy_path,
        "binary_version": member.binary_version,
        "git_hash": member.git_hash,
    })
}
