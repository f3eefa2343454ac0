//! PD's pages about resource groups. Clients change these by gRPC.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::routing::get;
use axum::{Json, Router};
use proto::resource_manager::ResourceGroup;
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::{Node, ShownNode};

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/resource-manager/api/v1/config/groups", get(all))
        .route("/resource-manager/api/v1/config/group/{name}", get(one))
}

async fn all(State(node): Node) -> Result<Json<Vec<Value>>, HttpError> {
    let groups = node.placement(|p| p.resource_groups(None, false))?;
    Ok(Json(groups.iter().map(page).collect()))
}

async fn one(State(node): Node, Path(name): Path<String>) -> Result<Json<Value>, HttpError> {
    Ok(Json(page(&node.placement(|p| p.resource_group(None, &name, false))??)))
}

fn page(group: &ResourceGroup) -> Value {
    let bucket = group.r_u_settings.as_ref().and_then(|units| units.r_u.as_ref());
    let settings = bucket.and_then(|bucket| bucket.settings).unwrap_or_default();
    let limits = json!({
        "fill_rate": settings.fill_rate,
        "burst_limit": settings.burst_limit,
    });
    json!({
        "name": group.name,
        "mode": group.mode,
        "r_u_settings": { "r_u": { "settings": limits } },
        "priority": group.priority,
    })
}
