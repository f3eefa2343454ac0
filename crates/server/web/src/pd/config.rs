//! PD's pages about configuration: of the cluster, of scheduling, of where replicas go.
//!
//! ```text
//!   GET  config, config/schedule, config/replicate, config/pd-server    what is in effect
//!   POST the same {"leader-schedule-limit": 8, ...}   all of it or nothing; kept in rows
//!   POST config?ttlSecond=300 {...}                   for a while; 0 takes it back
//!   POST config {"log.level": "debug"}                of the node that is asked
//!   GET  config/default                               what is in effect where nobody sets anything
//!   GET, POST config/cluster-version, config/replication-mode, config/label-property
//! ```
//!
//! PD writes switches as text, and takes them so; here they may also be JSON's.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use node::COMPATIBLE_VERSION;
use placement::{Section, SettingValue};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::error::HttpError;
use crate::log_level::{is_for_node, is_of_log};
use crate::query::{Query, json as read_json};
use crate::{Node, ShownNode};

/// How writes are replicated: most replicas have them.
const MAJORITY: &str = "majority";

/// Limit for temporary settings: a year is long enough in practice, and overflows no clock.
const TTL_SECONDS_MAX: u64 = 365 * 24 * 3600;

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/config", get(config).post(change))
        .route("/pd/api/v1/config/default", get(defaults))
        .route("/pd/api/v1/config/pd-server", get(pd_server).post(change))
        .route("/pd/api/v1/config/cluster-version", get(cluster_version).post(set_cluster_version))
        .route(
            "/pd/api/v1/config/replication-mode",
            get(replication_mode).post(set_replication_mode),
        )
        .route("/pd/api/v1/config/label-property", get(label_property).post(set_label_property))
        .route("/pd/api/v1/replication_mode/status", get(replication_status))
        .route("/pd/api/v1/config/schedule", get(schedule).post(change))
        .route("/pd/api/v1/config/replicate", get(replicate).post(change))
}

async fn config(State(node): Node) -> Result<Json<Value>, HttpError> {
    let url = node.process.dialer.url(&node.process.advertise);
    let gc = node.placement(|p| p.gc_settings())?.map(|(name, value)| (name.into(), json!(value)));
    let mut config = json!({
        "name": format!("pontoon-{}", node.store.store_id()),
        "data-dir": node.process.config["data-dir"],
        "client-urls": url,
        "peer-urls": url,
        "advertise-client-urls": url,
        "advertise-peer-urls": url,
        "cluster-version": COMPATIBLE_VERSION,
        "schedule": page(&node, Section::Schedule)?,
        "replication": page(&node, Section::Replication)?,
        "pd-server": page(&node, Section::Server)?,
        "replication-mode": { "replication-mode": MAJORITY },
        "label-property": {},
        "gc": serde_json::Map::from_iter(gc),
    });
    if let Some(log) = crate::config::in_force(&node).get("log") {
        config["log"] = log.clone();
    }
    Ok(Json(config))
}

async fn defaults() -> Json<Value> {
    let settings = placement::default_settings();
    Json(json!({
        "schedule": of_section(&settings, Section::Schedule),
        "replication": of_section(&settings, Section::Replication),
        "pd-server": of_section(&settings, Section::Server),
    }))
}

async fn pd_server(State(node): Node) -> Result<Json<Value>, HttpError> {
    Ok(Json(page(&node, Section::Server)?))
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct ClusterVersion {
    #[serde(default)]
    cluster_version: String,
}

/// The version follows from the stores' binaries. Setting the current version is a no-op.
async fn set_cluster_version(body: Bytes) -> Result<Json<&'static str>, HttpError> {
    let ClusterVersion { cluster_version } = read_json(&body)?;
    match cluster_version.strip_prefix('v').unwrap_or(&cluster_version) {
        "" => Err(HttpError::bad_request("not set cluster-version")),
        COMPATIBLE_VERSION => Ok(Json("The cluster version is updated.")),
        other => {
            let text = format!("{other:?}: the cluster's version is {COMPATIBLE_VERSION} here");
            Err(HttpError::bad_request(text))
        }
    }
}

async fn replication_mode() -> Json<Value> {
    Json(json!({ "replication-mode": MAJORITY }))
}

async fn replication_status() -> Json<Value> {
    Json(json!({ "mode": MAJORITY }))
}

/// There is one mode. Fields that nobody knows are passed over, as in PD: TiUP sends some.
async fn set_replication_mode(body: Bytes) -> Result<Json<&'static str>, HttpError> {
    let body: Map<String, Value> = read_json(&body)?;
    match body.get("replication-mode") {
        Some(mode) if mode != MAJORITY => {
            let text = format!("replication-mode: {mode}: there is {MAJORITY:?} alone here");
            Err(HttpError::bad_request(text))
        }
        _ => Ok(Json("The replication mode config is updated.")),
    }
}

async fn label_property() -> Json<Value> {
    Json(json!({}))
}

async fn set_label_property() -> HttpError {
    let text = "there are no label properties here: a placement rule of the role follower keeps \
                leaders away from stores with a label";
    HttpError::bad_request(text)
}

async fn cluster_version() -> Json<&'static str> {
    Json(COMPATIBLE_VERSION)
}

async fn schedule(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    Ok(Json(asked(page(&node, Section::Schedule)?, &query)))
}

async fn replicate(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    Ok(Json(asked(page(&node, Section::Replication)?, &query)))
}

/// With `effective`, as people ask, without what is only kept for tools.
fn asked(mut page: Value, query: &Query) -> Value {
    if let Some(page) = page.as_object_mut().filter(|_| query.flag("effective")) {
        page.retain(|name, _| placement::has_effect(name));
    }
    page
}

fn page(node: &ShownNode, section: Section) -> Result<Value, HttpError> {
    let (settings, removed) =
        node.placement(|p| p.all_settings().map(|settings| (settings, p.removed_schedulers())))??;
    let mut page = of_section(&settings, section);
    if section == Section::Schedule {
        // PD lists the default schedulers that somebody removed as disabled.
        let disabled = |name| json!({ "type": name, "args": null, "disable": true });
        let disabled: Vec<_> = removed.into_iter().map(disabled).collect();
        page.insert("schedulers-v2".to_owned(), json!(disabled));
    }
    Ok(Value::Object(page))
}

/// The settings of one page.
fn of_section(
    settings: &[(Section, &'static str, SettingValue)],
    section: Section,
) -> Map<String, Value> {
    let here = settings.iter().filter(|(of, ..)| *of == section);
    here.map(|(_, name, setting)| ((*name).to_owned(), value(setting))).collect()
}

pub(crate) fn value(setting: &SettingValue) -> Value {
    match setting {
        SettingValue::Number(number) => json!(number),
        SettingValue::Ratio(ratio) => shortest(*ratio),
        SettingValue::Text(text) => json!(text),
    }
}

/// A number without a fraction is written without one: 1, not 1.0.
pub(crate) fn shortest(number: f64) -> Value {
    const EXACT: f64 = 9e15;
    match number.fract() == 0.0 && (0.0..EXACT).contains(&number) {
        true => json!(number as u64),
        false => json!(number),
    }
}

async fn change(
    State(node): Node,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let body: Map<String, Value> = read_json(&body)?;
    if is_for_node(&body) {
        let ttl = query.number::<u64>("ttlSecond")?.map(|_| "ttlSecond");
        let other = body.keys().map(String::as_str).find(|name| !is_of_log(name));
        if let Some(other) = other.or(ttl) {
            let text = format!("the log is a setting of one node: change it without {other}");
            return Err(HttpError::bad_request(text));
        }
        return crate::config::change(&node, body).await.map(|()| Json("The config is updated."));
    }
    let mut changes = Vec::new();
    flatten(&body, &mut changes)?;
    let changes: Vec<_> = changes.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    let Some(seconds) = query.number::<u64>("ttlSecond")? else {
        node.host.write(|p| p.change_settings(&changes)).await?;
        node.host.look_soon();
        return Ok(Json("The config is updated."));
    };
    let time = Duration::from_secs(seconds.min(TTL_SECONDS_MAX));
    let now = node.host.now();
    node.host.update(|p| p.change_settings_for(&changes, time, now))??;
    node.host.look_soon();
    Ok(Json(match seconds {
        0 => "The ttl config is deleted.",
        _ => "The ttl config is updated.",
    }))
}

/// Names and values, also of objects in the place of a section: `{"schedule": {...}}`.
pub(crate) fn flatten(
    body: &Map<String, Value>,
    into: &mut Vec<(String, String)>,
) -> Result<(), HttpError> {
    for (name, value) in body {
        let text = match value {
            Value::Object(section)
                if ["schedule", "replication", "pd-server"].contains(&&name[..]) =>
            {
                flatten(section, into)?;
                continue;
            }
            Value::String(text) => text.clone(),
            Value::Number(_) | Value::Bool(_) => value.to_string(),
            // A list of labels.
            Value::Array(names) if names.iter().all(Value::is_string) => {
                names.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",")
            }
            _ => return Err(HttpError::bad_request(format!("{name}: {value} is no value for it"))),
        };
        into.push((name.clone(), text));
    }
    Ok(())
}
