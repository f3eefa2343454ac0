//! `/cluster/health`: the state of the cluster, at any node and with or without a majority.
//!
//! ```text
//!   the placement driver runs here ──> probe all stores ──> its judgement
//!   it runs elsewhere, and answers ──> that node's page
//!   else ──> `survivor`: this node's own knowledge, or that of a member
//! ```
//!
//! The status of the answer is 200 whenever there is a judgement, good or bad. With `?here` the
//! node passes the request on to no other node.

mod probe;
mod survivor;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use base::StoreId;
use placement::{Health, Placement, Repair, StoreHealth};
use proto::metapb;
use serde_json::{Value, json};

use self::probe::Told;
pub(crate) use self::survivor::recorded_stores;
use crate::error::HttpError;
use crate::query::Query;
use crate::{Node, ShownNode, boundaries};

const PATH: &str = "/cluster/health";
const HERE: &str = "/cluster/health?here";

/// Another node probes the stores before it answers.
const PAGE_TIMEOUT: Duration = probe::TIMEOUT.saturating_add(Duration::from_secs(2));

/// A leader is found in this time unless members stand still.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn routes() -> Router<Arc<ShownNode>> {
    Router::new().route(PATH, get(health))
}

async fn health(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    if let Some((health, repairs)) = of_driver(&node).await {
        let mut page = page(&node, &health, true);
        page["repairs"] = repairs.iter().map(repair).collect();
        return Ok(Json(page));
    }
    let passes_on = !query.flag("here");
    let leader = tokio::time::timeout(LEADER_TIMEOUT, node.members.leader_elsewhere());
    if passes_on && let Ok(Some(leader)) = leader.await {
        match probe::get(&node, &leader, HERE, PAGE_TIMEOUT).await {
            Ok((200, page)) if is_ours(&node, &page) => return Ok(Json(page)),
            Ok((404, _)) => {
                let text = format!("the placement driver, at {leader}, runs an earlier release");
                return Err(HttpError::not_found(text));
            }
            _ => {}
        }
    }
    Ok(Json(survivor::page(&node, passes_on).await))
}

/// `None` if the placement driver does not run here.
async fn of_driver(node: &ShownNode) -> Option<(Health, Vec<Repair>)> {
    let records = |placement: &Placement| -> Vec<metapb::Store> {
        let stores = placement.stores().filter(|store| !store.is_tombstone());
        stores.map(|store| store.meta.clone()).collect()
    };
    let stores = node.host.read(records).ok()?;
    let sent_at = node.host.now();
    let borders = tokio::time::timeout(probe::TIMEOUT, boundaries::look_for_transactions(node));
    let (probes, _) = tokio::join!(probe::all(node, &stores), borders);
    let now = node.host.now();
    let mut damages = Vec::new();
    let judge = |placement: &mut Placement| {
        for (store, (probe, told)) in stores.iter().zip(probes) {
            let id = StoreId(store.id);
            placement.probed(id, probe, sent_at);
            match told {
                Told::Troubles(troubles) => placement.note_troubles(id, troubles, now),
                Told::Damage(error) => damages.push((id, error)),
                Told::Nothing => {}
            }
        }
        (placement.health(now), placement.repairs(now))
    };
    let (mut health, repairs) = node.host.update(judge).ok()?;
    for (store, error) in damages {
        health.add_damage(store, &error);
    }
    health.advice.extend(beside_regions(node));
    Some((health, repairs))
}

fn repair(repair: &Repair) -> Value {
    json!({
        "store_id": repair.store.0,
        "regions": repair.regions.iter().map(|region| region.0).collect::<Vec<_>>(),
        "state": repair.state.name(),
        "has_sound_copy": repair.has_sound_copy,
        "text": repair.text,
    })
}

/// Troubles that change no status, because a restart of a node must not wait for their end.
fn beside_regions(node: &ShownNode) -> Vec<String> {
    let space = node.host.etcd().keys().ok().map(|keys| keys.space()).filter(|it| it.is_full());
    let mut lines = Vec::from_iter(space.map(|it| format!("etcd's puts are refused, as {it}")));
    let alarm = node.host.read(placement::Placement::raised_alarm).ok().flatten();
    lines.extend(alarm.map(|alarm| {
        let name = alarm.as_str_name();
        format!("a client has raised etcd's alarm {name}: `etcdctl alarm disarm` ends it")
    }));
    let logs = node.host.log_statuses().clone();
    for log in logs.scheduled.into_iter().chain(logs.of_br) {
        if !log.trouble.is_empty() || !log.full_trouble.is_empty() {
            lines.push("a continuous backup fails: `pontoon ctl backup schedule` says why".into());
        }
    }
    lines
}

/// Whether another node's page is about this node's cluster.
fn is_ours(node: &ShownNode, page: &Value) -> bool {
    page["cluster_id"] == node.host.cluster_id().0
}

fn page(node: &ShownNode, health: &Health, has_driver: bool) -> Value {
    let store = |StoreHealth { id, address, absence, .. }: &StoreHealth| {
        let id = id.0;
        json!({ "id": id, "address": address, "missing": absence })
    };
    json!({
        "status": health.status.name(),
        "problems": health.problems,
        "advice": health.advice,
        "cluster_id": node.host.cluster_id().0,
        "seen_from": node.process.advertise,
        "has_placement_driver": has_driver,
        "is_settling": health.is_early,
        "stores": health.stores.iter().map(store).collect::<Vec<_>>(),
        "regions": {
            "count": health.regions.all,
            "unavailable": health.regions.unavailable,
            "under_replicated": health.regions.under_replicated,
        },
    })
}
