//! The settings of clients' resource control: the cost of requests, and how long a request waits
//! for tokens. Clients watch them as a key of etcd, and obey them.

use std::sync::Arc;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use placement::Placement;
use serde_json::{Map, Value, json};

use crate::error::HttpError;
use crate::query::json as read_json;
use crate::{Node, ShownNode, text};

/// The section of the costs.
const COSTS: &str = "request-unit";

/// Go reads this switch from a text.
const TRACE: &str = "enable-controller-trace-log";

/// The longest wait that can be set, which no client's clock overflows.
const WAIT_SECONDS_MAX: u64 = 365 * 24 * 3_600;

pub(super) fn routes() -> Router<Arc<ShownNode>> {
    Router::new().route("/resource-manager/api/v1/config/controller", get(show).post(change))
}

/// The defaults of PD's Go client, which hold while there is no key.
fn defaults() -> Value {
    json!({
        "degraded-mode-wait-duration": "0s",
        "ltb-max-wait-duration": "30s",
        "ltb-token-rpc-max-delay": "1s",
        COSTS: {
            "read-base-cost": 0.125,
            "read-per-batch-base-cost": 0.5,
            "read-cost-per-byte": 1.0 / 65_536.0,
            "write-base-cost": 1,
            "write-per-batch-base-cost": 1,
            "write-cost-per-byte": 1.0 / 1_024.0,
            "read-cpu-ms-cost": 1.0 / 3.0,
        },
        TRACE: "false",
    })
}

/// The defaults, overlaid with the key. Clients of etcd may write any bytes there.
fn in_effect(stored: Option<Bytes>) -> Value {
    let stored = stored.and_then(|json| serde_json::from_slice::<Map<_, _>>(&json).ok());
    let mut all = defaults();
    for (name, value) in stored.unwrap_or_default() {
        match value {
            Value::Object(costs) if name == COSTS => {
                costs.into_iter().for_each(|(name, cost)| all[COSTS][name] = cost);
            }
            _ if name == COSTS => {}
            value => all[name] = value,
        }
    }
    all
}

async fn show(State(node): Node) -> Result<Json<Value>, HttpError> {
    Ok(Json(in_effect(node.placement(Placement::controller_settings)?)))
}

/// The place of a setting in the JSON, and its value as clients read it. A cost may be named with
/// or without its section.
fn checked(name: &str, value: &Value) -> Result<(String, Value), HttpError> {
    let wrong = |rule: &str| HttpError::bad_request(format!("{name}: {value}: it must be {rule}"));
    let (defaults, short) = (defaults(), name.strip_prefix("request-unit.").unwrap_or(name));
    let given = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    if defaults[COSTS][short].is_number() {
        let cost = value.as_f64().filter(|cost| *cost >= 0.0);
        return Ok((
            format!("/{COSTS}/{short}"),
            cost.ok_or_else(|| wrong("a number from 0 on"))?.into(),
        ));
    }
    let value = if name == TRACE {
        given.parse::<bool>().map_err(|_| wrong("true or false"))?.to_string()
    } else if defaults[name].is_string() {
        let wait = base::parse_duration(&given).ok().filter(|it| it.as_secs() <= WAIT_SECONDS_MAX);
        let wait = wait.ok_or_else(|| wrong("a time of up to a year, such as 30s"))?;
        match wait.subsec_nanos() {
            0 => text::duration(wait),
            _ => format!("{}s", wait.as_secs_f64()),
        }
    } else {
        return Err(HttpError::bad_request(format!("config item {name} not found")));
    };
    Ok((format!("/{name}"), value.into()))
}

/// A refused request changes no setting.
async fn change(State(node): Node, body: Bytes) -> Result<&'static str, HttpError> {
    let body: Map<String, Value> = read_json(&body)?;
    let changes = body.iter().map(|(name, value)| checked(name, value));
    let changes = changes.collect::<Result<Vec<_>, _>>()?;
    let plan = |p: &Placement| {
        let mut all = in_effect(p.controller_settings());
        for (place, value) in changes {
            *all.pointer_mut(&place).expect("the defaults have the place") = value;
        }
        p.set_controller_settings(all.to_string())
    };
    node.host.write(plan).await?;
    Ok("Success!")
}
