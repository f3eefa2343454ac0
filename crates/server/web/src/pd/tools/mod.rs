//! PD's pages for single tools, and for features of PD that do not exist here. Such a feature shows
//! as switched off, and a request to use it is refused with the reason.

mod controller;
mod maintenance;

use std::sync::Arc;

use axum::routing::{any, get, post};
use axum::{Json, Router};
use serde_json::{Value, json};

use crate::ShownNode;
use crate::error::HttpError;

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .merge(controller::routes())
        .merge(maintenance::routes())
        .route("/pd/api/v1/service-middleware/config", get(middleware).post(no_middleware))
        .route("/pd/api/v1/service-middleware/config/{limit}", post(no_middleware))
        .route("/pd/api/v2/affinity-groups", get(affinity_groups).fallback(no_affinity))
        .route("/pd/api/v2/affinity-groups/{id}", get(no_affinity_group).fallback(no_affinity))
        .route("/pd/api/v1/plugin", any(no_plugins))
}

async fn middleware() -> Json<Value> {
    Json(json!({
        "audit": { "enable-audit": "false" },
        "rate-limit": { "enable-rate-limit": "false", "limiter-config": {} },
        "grpc-rate-limit": { "enable-grpc-rate-limit": "false", "grpc-limiter-config": {} },
    }))
}

async fn no_middleware() -> HttpError {
    let text = "the placement driver has no audit log and no rate limits: security.cert-allowed-cn \
                says which clients may call";
    HttpError::bad_request(text)
}

async fn affinity_groups() -> Json<Value> {
    Json(json!({ "affinity_groups": {} }))
}

const NO_AFFINITY: &str =
    "there are no affinity groups here: a placement rule keeps a key range on chosen stores";

async fn no_affinity_group() -> HttpError {
    HttpError::not_found(NO_AFFINITY)
}

async fn no_affinity() -> HttpError {
    HttpError::bad_request(NO_AFFINITY)
}

async fn no_plugins() -> HttpError {
    HttpError::bad_request("the placement driver loads no plugins")
}
