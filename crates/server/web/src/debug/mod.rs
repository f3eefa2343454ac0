//! For an incident: where this node's processor time and memory go, and the end of its log.

pub(crate) mod memory;
mod profile;

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::X_CONTENT_TYPE_OPTIONS;
use axum::response::IntoResponse;
use axum::routing::get;

use crate::error::HttpError;
use crate::{Node, ShownNode};

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/debug/log", get(log))
        .route("/debug/memory", get(memory::page))
        .route("/debug/pprof/profile", get(profile::take))
        .route("/debug/pprof/heap", get(no_heap_profile))
}

/// The lines may quote users' text, which no browser is to take for a page.
async fn log(State(node): Node) -> Result<impl IntoResponse, HttpError> {
    let text = tokio::task::spawn_blocking(node.process.log).await;
    let text = text.map_err(|_| HttpError::unavailable("the node is stopping"))?;
    Ok(([(X_CONTENT_TYPE_OPTIONS, "nosniff")], text))
}

async fn no_heap_profile() -> HttpError {
    HttpError::not_found("the allocator keeps no heap profile: /debug/memory has memory by owner")
}
