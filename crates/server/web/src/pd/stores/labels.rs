//! PD's pages about the labels of all stores.
//!
//! ```text
//!   GET labels                               [{"key": "zone", "value": "a"}, ...]
//!   GET labels/stores?name=zone&value=a      the stores that have it; both are patterns
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use placement::StoreInfo;
use regex::{Regex, RegexBuilder};
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::pd::stores::list;
use crate::query::Query;
use crate::{Node, ShownNode};

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/labels", get(labels))
        .route("/pd/api/v1/labels/stores", get(stores))
}

/// Each once.
async fn labels(State(node): Node) -> Result<Json<Vec<Value>>, HttpError> {
    let labels: BTreeSet<(String, String)> = node.placement(|p| {
        let live = p.stores().filter(|store| !store.is_tombstone());
        let labels = live.flat_map(|store| &store.meta.labels);
        labels.map(|label| (label.key.clone(), label.value.clone())).collect()
    })?;
    let page = |(key, value): (String, String)| json!({ "key": key, "value": value });
    Ok(Json(labels.into_iter().map(page).collect()))
}

async fn stores(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let name = pattern(&query, "name")?;
    let value = pattern(&query, "value")?;
    list(&node, |store: &StoreInfo| {
        let mut labels = store.meta.labels.iter();
        !store.is_tombstone()
            && labels.any(|label| name.is_match(&label.key) && value.is_match(&label.value))
    })
}

/// Letters match in any case, as in PD.
fn pattern(query: &Query, name: &str) -> Result<Regex, HttpError> {
    let text = query.text(name)?;
    let pattern = RegexBuilder::new(text).case_insensitive(true).build();
    pattern.map_err(|error| HttpError::bad_request(format!("{name}: {text:?}: {error}")))
}
