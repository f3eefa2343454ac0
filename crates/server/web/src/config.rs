//! `/config`: the configuration in effect, under the names of the file, and its change.

use std::fmt;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use futures_util::future::BoxFuture;
use serde_json::{Map, Value};

use super::error::HttpError;
use super::query::json as read_json;
use super::{Node, ShownNode};

/// The settings of this node that can change while it runs.
pub trait NodeSettings: Send + Sync {
    /// The values in force, by their dotted names.
    fn in_force(&self) -> Vec<(&'static str, Value)>;

    /// Changes all of these settings, given as names and texts, or none.
    fn change(&self, given: Vec<(String, String)>) -> BoxFuture<'static, Result<(), NotChanged>>;
}

/// Why no setting has changed. The text names the setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotChanged {
    /// The caller must ask for something else.
    Refused(String),
    /// The caller may try again.
    Failed(String),
}

impl fmt::Display for NotChanged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(text) | Self::Failed(text)) = self;
        f.write_str(text)
    }
}

pub(super) fn routes() -> Router<Arc<ShownNode>> {
    Router::new().route("/config", get(config).post(post))
}

async fn config(State(node): Node) -> Json<Value> {
    Json(in_force(&node))
}

/// The whole configuration, in sections.
pub(crate) fn in_force(node: &ShownNode) -> Value {
    let mut config = node.process.config.clone();
    for (name, value) in node.process.settings.in_force() {
        *name.split('.').fold(&mut config, |section, key| &mut section[key]) = value;
    }
    config
}

async fn post(State(node): Node, body: Bytes) -> Result<(), HttpError> {
    change(&node, read_json(&body)?).await
}

/// Takes TiKV's form: an object of dotted names, with texts, numbers or switches.
pub(crate) async fn change(node: &ShownNode, given: Map<String, Value>) -> Result<(), HttpError> {
    let as_text = |(name, value): (String, Value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Number(_) | Value::Bool(_) => Ok((name, value.to_string())),
        Value::Null | Value::Array(_) | Value::Object(_) => Err(HttpError::bad_request(format!(
            "{name}: a text, a number or a switch is needed, as in {{\"log.level\": \"debug\"}}"
        ))),
    };
    let given = given.into_iter().map(as_text).collect::<Result<_, _>>()?;
    node.process.settings.change(given).await.map_err(|error| match error {
        NotChanged::Refused(text) => HttpError::bad_request(text),
        NotChanged::Failed(text) => HttpError::internal(text),
    })
}
