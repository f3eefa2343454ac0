//! `/config`: the configuration in effect, under the names of the file.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use serde_json::{Map, Value, json};
use service::gc;

use super::error::HttpError;
use super::query::json as read_json;
use super::{Node, ShownNode};

/// The only setting that can change while the node runs.
const RATIO: &str = "gc.ratio-threshold";

pub(super) fn routes() -> Router<Arc<ShownNode>> {
    Router::new().route("/config", get(config).post(change))
}

async fn config(State(node): Node) -> Json<Value> {
    let mut config = node.process.config.clone();
    config["gc"]["ratio-threshold"] = json!(node.store.gc().state().ratio_threshold());
    Json(config)
}

/// Takes TiKV's form: an object of dotted names. A refused request changes no setting.
async fn change(State(node): Node, body: Bytes) -> Result<(), HttpError> {
    let mut ratio = None;
    for (name, value) in read_json::<Map<String, Value>>(&body)? {
        if name.replace('_', "-") != RATIO {
            let text = format!("{name} cannot change while the node runs: only {RATIO} can");
            return Err(HttpError::bad_request(text));
        }
        let number = match &value {
            // BR puts an empty text back where it found no value.
            Value::String(text) if text.is_empty() => Some(gc::RATIO_THRESHOLD),
            Value::String(text) => text.trim().parse().ok(),
            other => other.as_f64(),
        };
        let no_number = || HttpError::bad_request(format!("{RATIO}: {value} is no number"));
        ratio = Some(number.filter(|number| number.is_finite()).ok_or_else(no_number)?);
    }
    let Some(ratio) = ratio else { return Ok(()) };
    gc::set_ratio_threshold(&node.store, ratio).await.map_err(HttpError::internal)
}
