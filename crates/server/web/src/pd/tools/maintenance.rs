//! The lock of rolling maintenance. Tools that stop nodes take the lock first; the lock binds
//! nobody else.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};
use axum::{Json, Router};
use bytes::Bytes;
use placement::{Maintenance, Placement};
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::{Node, ShownNode};

const NONE_OF_TYPE: &str = "No maintenance task is running for this type";

pub(super) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v2/maintenance", get(all))
        .route("/pd/api/v2/maintenance/{kind}", get(of_type))
        .route("/pd/api/v2/maintenance/{kind}/{id}", put(begin).delete(end))
}

fn page(Maintenance { kind, id, began_s, description }: Maintenance) -> Value {
    json!({ "type": kind, "id": id, "start_timestamp": began_s, "description": description })
}

fn conflict(error: &str, task: Maintenance) -> Response {
    let body = json!({ "error": error, "existing_task": page(task) });
    (StatusCode::CONFLICT, Json(body)).into_response()
}

async fn all(State(node): Node) -> Result<Json<[Value; 1]>, HttpError> {
    let task = node.placement(Placement::maintenance)?;
    let task = task.ok_or_else(|| HttpError::not_found("No maintenance task is running"))?;
    Ok(Json([page(task)]))
}

async fn of_type(State(node): Node, Path(kind): Path<String>) -> Result<Json<Value>, HttpError> {
    let task = node.placement(Placement::maintenance)?.filter(|task| task.kind == kind);
    Ok(Json(page(task.ok_or_else(|| HttpError::not_found(NONE_OF_TYPE))?)))
}

/// The body is the description.
async fn begin(
    State(node): Node,
    Path((kind, id)): Path<(String, String)>,
    body: Bytes,
) -> Result<Response, HttpError> {
    let description = String::from_utf8_lossy(&body).into_owned();
    let task = Maintenance { kind, id, began_s: node.host.wall_ms() / 1_000, description };
    Ok(match node.host.write(|p| p.begin_maintenance(&task)).await? {
        Some(other) => conflict("Another maintenance task is already running", other),
        None => Json("Maintenance task started successfully.").into_response(),
    })
}

async fn end(
    State(node): Node,
    Path((kind, id)): Path<(String, String)>,
) -> Result<Response, HttpError> {
    let task = node.host.write(|p| Ok(p.end_maintenance(&kind, &id))).await?;
    Ok(match task.ok_or_else(|| HttpError::not_found(NONE_OF_TYPE))? {
        task if task.id == id => Json("Maintenance task deleted successfully.").into_response(),
        other => conflict("Task ID does not match the current task", other),
    })
}
