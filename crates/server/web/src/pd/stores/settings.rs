//! PD's pages for per-store settings: labels, weights, limits.
//!
//! ```text
//!   POST   store/4/label {"zone": "b"}               an empty value removes; ?force: all others go
//!   DELETE store/4/label "zone"
//!   POST   store/4/weight {"leader": 1, "region": 2}
//!   POST   store/4/limit, stores/limit {"rate": 15, "type": "add-peer"}      no type: both
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use base::StoreId;
use bytes::Bytes;
use placement::StoreInfo;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::pd::config::shortest;
use crate::pd::stores::known;
use crate::query::{Query, json as read_json, number};
use crate::{Node, ShownNode};

/// The two kinds of limits, as they are spelled.
const LIMITS: [&str; 2] = ["add-peer", "remove-peer"];

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/store/{id}/label", post(set_labels).delete(remove_label))
        .route("/pd/api/v1/store/{id}/weight", post(set_weight))
        .route("/pd/api/v1/store/{id}/limit", post(set_limit))
        .route("/pd/api/v1/stores/limit", get(limits).post(set_limits))
}

fn id_of(node: &ShownNode, id: &str) -> Result<StoreId, HttpError> {
    let id = StoreId(number("store id", id)?);
    known(node, id)?;
    Ok(id)
}

async fn set_labels(
    State(node): Node,
    Path(id): Path<String>,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let id = id_of(&node, &id)?;
    let labels: BTreeMap<String, String> = read_json(&body)?;
    let replace = query.flag("force");
    node.host.write(|p| p.set_labels(id, &labels, replace)).await?;
    node.host.look_soon();
    Ok(Json("The store's label is updated."))
}

async fn remove_label(
    State(node): Node,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<Json<String>, HttpError> {
    let id = id_of(&node, &id)?;
    let name: String = read_json(&body)?;
    let labels = BTreeMap::from([(name.clone(), String::new())]);
    node.host.write(|p| p.set_labels(id, &labels, false)).await?;
    node.host.look_soon();
    Ok(Json(format!("The label {name} is deleted for store {id}.")))
}

#[derive(Deserialize)]
struct Weights {
    leader: Option<f64>,
    region: Option<f64>,
}

async fn set_weight(
    State(node): Node,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let id = id_of(&node, &id)?;
    let weights: Weights = read_json(&body)?;
    let unset = |what: &str| HttpError::bad_request(format!("{what} weight unset"));
    let leader = weights.leader.ok_or_else(|| unset("leader"))?;
    let region = weights.region.ok_or_else(|| unset("region"))?;
    let changes = [("leader-weight", leader), ("region-weight", region)];
    node.host.write(|p| p.change_store(id, &changes)).await?;
    node.host.look_soon();
    Ok(Json("The store's weight is updated."))
}

#[derive(Deserialize)]
struct Limit {
    rate: Option<f64>,
    #[serde(rename = "type", default)]
    kind: String,
}

impl Limit {
    fn changes(&self) -> Result<Vec<(&'static str, f64)>, HttpError> {
        let rate = self.rate.ok_or_else(|| HttpError::bad_request("rate unset"))?;
        let meant = LIMITS.iter().filter(|kind| self.kind.is_empty() || self.kind == **kind);
        let changes: Vec<_> = meant.map(|kind| (*kind, rate)).collect();
        if changes.is_empty() {
            let text = format!("unknown type {:?}: add-peer and remove-peer are known", self.kind);
            return Err(HttpError::bad_request(text));
        }
        Ok(changes)
    }
}

async fn set_limit(
    State(node): Node,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let id = id_of(&node, &id)?;
    let changes = read_json::<Limit>(&body)?.changes()?;
    node.host.write(|p| p.change_store(id, &changes)).await?;
    node.host.look_soon();
    Ok(Json("The store's limit is updated."))
}

/// Sets the limits of all stores, including stores that join later.
async fn set_limits(State(node): Node, body: Bytes) -> Result<Json<&'static str>, HttpError> {
    let changes = read_json::<Limit>(&body)?.changes()?;
    node.host.write(|p| p.change_all_stores(&changes)).await?;
    node.host.look_soon();
    Ok(Json("Set store limit successfully."))
}

async fn limits(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let all = query.flag("include_tombstone");
    let is_asked = |store: &&StoreInfo| all || !store.is_tombstone();
    let limits: Vec<_> = node.placement(|p| {
        let ids = p.stores().filter(is_asked).map(|store| StoreId(store.meta.id));
        ids.map(|id| (id, p.store_settings(id))).collect()
    })?;
    let page = |(id, settings): (StoreId, placement::StoreSettings)| {
        let [add, remove] = [settings.add_limit, settings.remove_limit].map(shortest);
        (id.to_string(), json!({ "add-peer": add, "remove-peer": remove }))
    };
    Ok(Json(Value::Object(limits.into_iter().map(page).collect())))
}
