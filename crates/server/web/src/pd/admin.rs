//! PD's pages for the restore of a whole cluster: marks, and timestamps and ids above those of the
//! backup. And the level of this node's log.
//!
//! ```text
//!   POST admin/log "debug"                                                  of the node asked
//!   GET, POST, DELETE admin/cluster/markers/snapshot-recovering, .../pitr-restore-mode
//!   POST admin/reset-ts {"tso": "450000000000000000", "force-use-larger": true}
//!   POST admin/base-alloc-id {"id": "5000"}              while snapshot-recovering is marked
//! ```

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use base::TimeStamp;
use bytes::Bytes;
use node::pd::host::HostError;
use placement::{PlacementError, RecoveryMark};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::error::HttpError;
use crate::query::json as read_json;
use crate::{Node, ShownNode};

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/admin/log", post(change_log))
        .route(
            "/pd/api/v1/admin/cluster/markers/{name}",
            get(is_marked).post(mark).delete(remove_mark),
        )
        .route("/pd/api/v1/admin/reset-ts", post(raise_timestamps))
        .route("/pd/api/v1/admin/base-alloc-id", post(raise_ids))
}

async fn change_log(State(node): Node, body: Bytes) -> Result<Json<&'static str>, HttpError> {
    let level: String = read_json(&body)?;
    crate::config::change(&node, Map::from_iter([("log.level".to_owned(), level.into())])).await?;
    Ok(Json("The log level is updated."))
}

fn mark_named(name: &str) -> Result<RecoveryMark, HttpError> {
    match name {
        "snapshot-recovering" => Ok(RecoveryMark::Snapshot),
        "pitr-restore-mode" => Ok(RecoveryMark::PointInTime),
        _ => Err(HttpError::not_found(format!("there is no mark {name}"))),
    }
}

async fn is_marked(State(node): Node, Path(name): Path<String>) -> Result<Json<Value>, HttpError> {
    let mark = mark_named(&name)?;
    Ok(Json(json!({ "marked": node.placement(|p| p.is_marked(mark))? })))
}

/// The answer is empty, as in PD.
async fn mark(State(node): Node, Path(name): Path<String>) -> Result<(), HttpError> {
    let mark = mark_named(&name)?;
    Ok(node.host.write(|p| Ok(p.mark(mark, true))).await?)
}

async fn remove_mark(State(node): Node, Path(name): Path<String>) -> Result<(), HttpError> {
    let mark = mark_named(&name)?;
    Ok(node.host.write(|p| Ok(p.mark(mark, false))).await?)
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Timestamp {
    #[serde(default)]
    tso: String,
    #[serde(default)]
    force_use_larger: bool,
}

/// Makes all later timestamps greater than the timestamp in the request.
async fn raise_timestamps(State(node): Node, body: Bytes) -> Result<Json<&'static str>, HttpError> {
    let Timestamp { tso, force_use_larger } = read_json(&body)?;
    let wanted = tso.parse().map_err(|_| HttpError::bad_request("invalid tso value"))?;
    let time_ms = node.host.time_ms().await;
    let plan =
        |p: &placement::Placement| p.raise_timestamps(TimeStamp(wanted), force_use_larger, time_ms);
    if let Some(skipped) = node.host.write(plan).await.map_err(forbidden)? {
        node.host.update(|p| p.skip_timestamps(skipped))?;
    }
    Ok(Json("Reset ts successfully."))
}

#[derive(Deserialize)]
struct Id {
    #[serde(default)]
    id: String,
}

async fn raise_ids(State(node): Node, body: Bytes) -> Result<(), HttpError> {
    let Id { id } = read_json(&body)?;
    let id = id.parse().map_err(|_| HttpError::bad_request("invalid id value"))?;
    node.host.write(|p| p.raise_ids(id)).await.map_err(forbidden)
}

/// Tools that restore look for this status and go on.
fn forbidden(error: HostError) -> HttpError {
    match error {
        HostError::Placement(error @ PlacementError::Refused { .. }) => {
            HttpError::forbidden(error.to_string())
        }
        other => other.into(),
    }
}
