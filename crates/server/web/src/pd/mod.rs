//! PD's HTTP API, one file for each subject. Bodies are JSON in PD's shapes, so that a tool that
//! reads PD's answers reads these.

pub(crate) mod admin;
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod gc;
pub(crate) mod hot_regions;
mod indent;
pub(crate) mod keyspaces;
pub(crate) mod labels;
pub(crate) mod members;
pub(crate) mod operators;
pub(crate) mod regions;
pub(crate) mod resource_groups;
pub(crate) mod rules;
pub(crate) mod scheduler_config;
pub(crate) mod scheduling;
pub(crate) mod stores;
pub(crate) mod tools;
pub(crate) mod unsafe_recovery;

use std::sync::Arc;

use axum::Router;

use crate::ShownNode;

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .merge(admin::routes())
        .merge(cluster::routes())
        .merge(config::routes())
        .merge(gc::routes())
        .merge(hot_regions::routes())
        .merge(keyspaces::routes())
        .merge(labels::routes())
        .merge(members::routes())
        .merge(operators::routes())
        .merge(regions::routes())
        .merge(regions::lists::routes())
        .merge(resource_groups::routes())
        .merge(rules::routes())
        .merge(scheduler_config::routes())
        .merge(scheduling::routes())
        .merge(stores::routes())
        .merge(stores::labels::routes())
        .merge(stores::settings::routes())
        .merge(tools::routes())
        .merge(unsafe_recovery::routes())
        .route_layer(axum::middleware::from_fn(indent::answers))
}
