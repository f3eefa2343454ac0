//! PD's pages for the loss of a majority: stores are lost for ever, and regions go on without them.
//!
//! ```text
//!   POST remove-failed-stores {"stores": [1, 2]}                       begins
//!                             {"stores": [1, 2], "plan-only": true}    only finds out what is
//!   GET  remove-failed-stores/show      POST remove-failed-stores/abort
//! ```
//!
//! The placement driver's own region may have lost its majority, too. Then no node can tell of
//! others, and the node that is asked recovers that region first, if it has a replica: the same
//! request is to be sent again until it is accepted.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::routing::{get, post};
use axum::{Json, Router};
use base::{Peer, PeerRole, RegionId, StoreId};
use bytes::Bytes;
use placement::{
    Change, Placement, RowChanges, StoreHealth, Stranded, UnsafeRecoveryState, decides_without,
};
use proto::{pdpb, region_to_proto};
use runtime::clock::utc_time;
use serde::Deserialize;
use serde_json::{Value, json};
use store::{RescueRequest, ShardInput};

use crate::error::HttpError;
use crate::health::recorded_stores;
use crate::query::json as read_json;
use crate::{Node, ShownNode, text};

const PATH: &str = "/pd/api/v1/admin/unsafe/remove-failed-stores";

/// Without a `timeout` in the request: seconds, as at PD.
const TIMEOUT_S: u64 = 300;

/// Numbers that the lost stores may have known as given out, and the others not.
const IDS_SKIPPED: u32 = 10_000;

/// Numbers for empty regions and their peers. More holes need another request.
const IDS_OF_HOLES: u32 = 10_000;

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route(PATH, post(begin))
        .route("/pd/api/v1/admin/unsafe/remove-failed-stores/show", get(show))
        .route("/pd/api/v1/admin/unsafe/remove-failed-stores/abort", post(abort))
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Request {
    stores: Vec<u64>,
    timeout: Option<u64>,
    auto_detect: bool,
    plan_only: bool,
}

async fn begin(State(node): Node, body: Bytes) -> Result<Json<String>, HttpError> {
    let request: Request = read_json(&body)?;
    if request.auto_detect || request.stores.is_empty() {
        return Err(HttpError::bad_request("name the stores that are lost: {\"stores\": [4, 5]}"));
    }
    let mut lost: Vec<StoreId> = request.stores.iter().copied().map(StoreId).collect();
    lost.sort_unstable();
    lost.dedup();
    if node.host.read(|_| ()).is_err() {
        return recover_driver(&node, lost, request.plan_only).await.map(Json);
    }
    let now = node.host.now();
    let is_confirmed = !request.plan_only;
    for id in &lost {
        if node.placement(|p| p.may_greet(*id, now))? {
            let text = "the placement driver has just begun, and waits for a word of it";
            return Err(HttpError::unavailable(format!("store {id}: {text}")));
        }
    }
    let patience = Duration::from_secs(request.timeout.unwrap_or(TIMEOUT_S));
    node.host.update(|p| p.begin_unsafe_recovery(&lost, is_confirmed, patience, now))??;
    if is_confirmed {
        let ids = pdpb::AllocIdRequest { header: node.header(), count: IDS_SKIPPED + IDS_OF_HOLES };
        let end = node.host.write(|p| p.alloc_id(&ids)).await?.id + 1;
        node.host.update(|p| p.give_recovery_ids(end - u64::from(IDS_OF_HOLES)..end))?;
        for id in lost {
            // An earlier request's removal may end at any moment, so the write itself looks.
            let remove = |p: &Placement| match p.store(id).is_some_and(|s| !s.is_tombstone()) {
                true => p.remove_store(id, true),
                false => Ok(Change { rows: RowChanges::default(), reply: () }),
            };
            node.host.write(remove).await?;
        }
        node.host.look_soon();
    }
    Ok(Json("Request has been accepted.".to_owned()))
}

/// There is no placement driver. If its region has lost its majority with these stores, the replica
/// here goes on without them.
async fn recover_driver(
    node: &ShownNode,
    lost: Vec<StoreId>,
    plan_only: bool,
) -> Result<String, HttpError> {
    let view = node.store.views().get(RegionId::SYSTEM);
    let Some(region) = view.map(|view| region_to_proto(&view.region)) else {
        let text =
            "there is no placement driver, and no replica of its data here: ask another node";
        return Err(HttpError::unavailable(text));
    };
    let stores = recorded_stores(node).await;
    let known = (node.process.known_stores)();
    if let Some(id) = lost.iter().find(|id| known.iter().all(|store| store.id != id.0)) {
        return Err(HttpError::bad_request(format!("the cluster has no store {id}")));
    }
    let (silent, there): (Vec<_>, Vec<_>) = stores.iter().partition(|it| it.absence.is_some());
    if let Some(StoreHealth { id, address, .. }) = there.iter().find(|it| lost.contains(&it.id)) {
        return Err(HttpError::bad_request(format!(
            "store {id} is not lost: it answers at {address}"
        )));
    }
    let is_member = |id: &StoreId| region.peers.iter().any(|peer| peer.store_id == id.0);
    let silent: Vec<StoreId> = silent.iter().map(|store| store.id).collect();
    if let Some(id) = silent.iter().find(|id| is_member(id) && !lost.contains(id))
        && !decides_without(&region, &[&lost[..], &silent].concat())
    {
        let text = format!("store {id} does not answer either: start it, or name it as lost too");
        return Err(HttpError::bad_request(text));
    }
    if decides_without(&region, &lost) {
        let text = "there is no placement driver just now: it needs none of these stores";
        return Err(HttpError::unavailable(text));
    }
    if plan_only {
        return Ok(format!("The placement driver: {}", replicas(&region, &lost)));
    }
    let request =
        |reply| ShardInput::Rescue(RescueRequest { region_id: RegionId::SYSTEM, lost, reply });
    node.store.ask(request).await.map_err(|error| HttpError::unavailable(error.to_string()))?;
    Ok("The placement driver goes on without these stores. Ask again for the regions.".to_owned())
}

async fn abort(State(node): Node) -> Result<Json<&'static str>, HttpError> {
    match node.host.update(|p| p.abort_unsafe_recovery())? {
        true => Ok(Json("Request has been accepted.")),
        false => Err(HttpError::not_found("nothing is being done about lost stores")),
    }
}

/// The stages, each with what there is to say of it.
async fn show(State(node): Node) -> Result<Json<Vec<Value>>, HttpError> {
    let now = node.host.now();
    let state = node.placement(|p| p.unsafe_recovery(now))?;
    let time = utc_time(node.host.wall_ms());
    let stage = |(info, details): Stage| json!({ "info": info, "time": time, "details": details });
    let none = || vec![("No on-going recovery.".to_owned(), Vec::new())];
    Ok(Json(state.as_ref().map_or_else(none, stages).into_iter().map(stage).collect()))
}

/// A headline, and lines below.
type Stage = (String, Vec<String>);

fn stages(state: &UnsafeRecoveryState) -> Vec<Stage> {
    if !state.is_planned() {
        let info = match state.is_late {
            true => "Unsafe recovery Failed: not all stores have reported",
            false => "Collecting reports of the stores",
        };
        let waits = |id: &StoreId| format!("store {id} has not reported yet");
        return vec![(info.to_owned(), state.awaited.iter().map(waits).collect())];
    }
    let mut plan: Vec<String> = state.regions.iter().map(|s| line(s, &state.lost)).collect();
    let keys = |start: &Bytes, end: &Bytes| {
        format!("keys from {:?} to {:?}", text::hex(start), text::hex(end))
    };
    plan.extend(state.outdated.iter().map(|(store, region)| {
        format!(
            "region {region}: newer regions have its keys; the replica on store {store} is dropped"
        )
    }));
    plan.extend(state.gone.iter().map(|(start, end)| {
        let flags = key_flag("from", start) + &key_flag("to", end);
        let remedy = format!("ctl restore --data-only --from PLACE{flags} fills it from a backup");
        format!("{}: no replica is left; they become an empty region; {remedy}", keys(start, end))
    }));
    let obstacles = state.obstacles.iter();
    let obstacles = obstacles.map(|(start, end, why)| format!("{} wait: {why}", keys(start, end)));
    let obstacles: Vec<String> = obstacles.collect();
    plan.extend(obstacles.iter().cloned());
    let mut stages = vec![("Plan".to_owned(), plan)];
    let left = state.regions.iter().filter(|region| !region.is_led).count();
    if state.is_done() {
        stages.push(("Unsafe recovery Finished".to_owned(), Vec::new()));
    } else if state.is_confirmed {
        let info = match state.is_late {
            true => "Unsafe recovery Failed: some regions are not led again",
            false => "Regions go on without the lost stores",
        };
        let left = format!("{left} of {} left", state.regions.len());
        stages.push((info.to_owned(), [vec![left], obstacles].concat()));
    }
    stages
}

/// A flag of `ctl restore`, quoted for a shell; nothing for an open end.
fn key_flag(side: &str, border: &[u8]) -> String {
    let escaped = border.iter().map(|byte| match byte.is_ascii_alphanumeric() {
        true => char::from(*byte).to_string(),
        false => format!("\\x{byte:02x}"),
    });
    let key: String = escaped.collect();
    if key.is_empty() { key } else { format!(" --{side}-key '{key}'") }
}

fn line(stranded: &Stranded, lost: &[StoreId]) -> String {
    let region = &stranded.region;
    let start = text::hex(&region.start_key);
    let end = text::hex(&region.end_key);
    let done = if stranded.is_led { "; it is led again" } else { "" };
    format!(
        "region {}, keys from {start:?} to {end:?}: {}{done}",
        region.id,
        replicas(region, lost)
    )
}

/// How many of a region's voters are left, and the stores with any replica of the region.
fn replicas(region: &proto::metapb::Region, lost: &[StoreId]) -> String {
    let peers = || region.peers.iter().map(proto::peer_from_proto);
    let is_left = |peer: &Peer| !lost.contains(&peer.store_id);
    let stores = |learns: bool| -> Vec<String> {
        let left =
            peers().filter(|peer| is_left(peer) && (peer.role == PeerRole::Learner) == learns);
        left.map(|peer| peer.store_id.to_string()).collect()
    };
    let voting = stores(false);
    let learning = stores(true);
    let of = peers().filter(|peer| peer.role != PeerRole::Learner).count();
    let mut text = format!("{} of {of} voting replicas left", voting.len());
    if !voting.is_empty() {
        text += &format!(", on store {}", voting.join(", "));
    }
    if !learning.is_empty() {
        text += &format!("; replicas without a vote on store {}", learning.join(", "));
    }
    text
}
