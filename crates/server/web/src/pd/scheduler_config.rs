//! PD's pages about what is set about single schedulers.
//!
//! ```text
//!   GET    scheduler-config, scheduler-config/NAME/list
//!   POST   scheduler-config/evict-leader-scheduler/config {"store_id": 4}
//!   DELETE scheduler-config/evict-leader-scheduler/delete/4
//!   POST   scheduler-config/balance-leader-scheduler/config {"batch": 8}
//! ```

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use base::StoreId;
use bytes::Bytes;
use placement::SettingValue;
use serde_json::{Map, Value, json};

use crate::error::HttpError;
use crate::pd::config::{flatten, value};
use crate::query::{json as read_json, number};
use crate::{Node, ShownNode};

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/scheduler-config", get(all))
        .route("/pd/api/v1/scheduler-config/{name}/list", get(of_one))
        .route("/pd/api/v1/scheduler-config/{name}/config", post(change))
        .route("/pd/api/v1/scheduler-config/{name}/delete/{store}", delete(take_store))
}

const EVICT_LEADER: &str = "evict-leader-scheduler";
const GRANT_LEADER: &str = "grant-leader-scheduler";
const BALANCE_LEADER: &str = "balance-leader-scheduler";

/// Lists in PD's answers, texts with commas here.
const LISTS: &str = "-priorities";

/// A scheduler's name, its settings, and the stores to which it applies.
type Known = (&'static str, Vec<(&'static str, SettingValue)>, Vec<StoreId>);

fn known(node: &ShownNode) -> Result<Vec<Known>, HttpError> {
    let now = node.host.now();
    node.placement(|p| {
        let names = p.schedulers(now).into_iter().map(|state| state.name);
        names.map(|name| (name, p.scheduler_settings(name), p.stores_of_scheduler(name))).collect()
    })
}

async fn all(State(node): Node) -> Result<Json<Value>, HttpError> {
    let pages = known(&node)?.into_iter().map(|known| (known.0.to_owned(), page(known)));
    Ok(Json(Value::Object(pages.collect())))
}

async fn of_one(State(node): Node, Path(name): Path<String>) -> Result<Json<Value>, HttpError> {
    let found = known(&node)?.into_iter().find(|(known, ..)| *known == name);
    Ok(Json(page(found.ok_or_else(no_config)?)))
}

fn page(known: Known) -> Value {
    let (scheduler, settings, stores) = known;
    let setting = |(name, setting): (&str, SettingValue)| {
        let value = match value(&setting) {
            Value::String(text) if name.ends_with(LISTS) => text.split(',').collect(),
            other => other,
        };
        (name.to_owned(), value)
    };
    let mut page: Map<_, _> = settings.into_iter().map(setting).collect();
    let everything = json!([{ "start-key": "", "end-key": "" }]);
    if names_stores(scheduler) {
        let ranges = stores.into_iter().map(|id| (id.to_string(), everything.clone()));
        page.insert("store-id-ranges".to_owned(), Value::Object(ranges.collect()));
    } else if scheduler == BALANCE_LEADER {
        page.insert("ranges".to_owned(), everything);
    }
    Value::Object(page)
}

async fn change(
    State(node): Node,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let mut body: Map<String, Value> = read_json(&body)?;
    // pd-ctl names the scheduler here, too.
    body.remove("name");
    let store = if names_stores(&name) { body.remove("store_id") } else { None };
    if let Some(store) = &store {
        let bad = || HttpError::bad_request(format!("store_id: {store} is no number"));
        let store = store.as_u64().ok_or_else(bad)?;
        let time_ms = node.host.time_ms().await;
        node.host.write(|p| p.add_scheduler(&name, Some(StoreId(store)), time_ms)).await?;
        node.host.look_soon();
    }
    let mut changes = Vec::new();
    flatten(&body, &mut changes)?;
    for (name, value) in &mut changes {
        // pd-ctl takes every 1 and 0 for a switch.
        let is_number = name == "batch";
        match &value[..] {
            "true" if is_number => "1".clone_into(value),
            "false" if is_number => "0".clone_into(value),
            _ => {}
        }
    }
    let changes: Vec<_> = changes.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    node.host.write(|p| p.change_scheduler(&name, &changes)).await?;
    Ok(Json(match store {
        Some(_) => "The scheduler has been applied to the store.",
        None => "The config is updated.",
    }))
}

async fn take_store(
    State(node): Node,
    Path((name, store)): Path<(String, String)>,
) -> Result<Json<&'static str>, HttpError> {
    let store: u64 = number("store id", &store)?;
    if !node.placement(|p| p.stores_of_scheduler(&name).contains(&StoreId(store)))? {
        return Err(no_config());
    }
    node.host.write(|p| p.remove_scheduler(&format!("{name}-{store}"))).await?;
    node.host.look_soon();
    Ok(Json("The scheduler is removed."))
}

fn names_stores(scheduler: &str) -> bool {
    [EVICT_LEADER, GRANT_LEADER].contains(&scheduler)
}

fn no_config() -> HttpError {
    HttpError::not_found("the config does not exist")
}
