//! PD's pages about what moves regions beside operators: checkers and schedulers.
//!
//! ```text
//!   GET    schedulers                               balance-leader-scheduler, ...
//!   POST   schedulers {"name": "evict-leader-scheduler", "store_id": 4}
//!   POST   schedulers/NAME {"delay": 300}           pauses; 0 resumes; the name may be all
//!   DELETE schedulers/NAME, schedulers/evict-leader-scheduler-4
//!   GET    schedulers/diagnostic/balance-region-scheduler
//! ```
//!
//! The settings of single schedulers are in `pd_scheduler_config`.
//!
//! Importers pause the checkers of regions before they begin and resume them afterwards. The work
//! of PD's checkers is done here by one; pausing one of the names keeps it from that part of the
//! work. Orders that were given before stand, and so does what somebody wants by hand.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use base::{KeyRange, StoreId};
use bytes::Bytes;
use placement::{Checker, Placement};
use runtime::clock::utc_time;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::pd::regions::lists::{ids_of, scatter_ids};
use crate::query::{Query, json as read_json, unescape};
use crate::{Node, ShownNode, text};

/// Limit for pauses: a year is long enough in practice, and overflows no clock.
const PAUSE_SECONDS_MAX: u64 = 365 * 24 * 3600;

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/schedulers", get(schedulers).post(add_scheduler))
        .route("/pd/api/v1/schedulers/{name}", post(pause_scheduler).delete(remove_scheduler))
        .route("/pd/api/v1/schedulers/diagnostic/{name}", get(diagnosis))
        .route("/pd/api/v1/checker/{name}", get(checker).post(pause_checker))
}

/// PD has a scheduler for each range of keys that is to be scattered.
const SCATTER_RANGE: &str = "scatter-range-scheduler";

/// Names; with `status`, only those that are `paused` or `disabled`.
async fn schedulers(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let now = node.host.now();
    let known = |p: &Placement| (p.schedulers(now), p.removed_schedulers(), p.scattered_ranges());
    let (there, removed, ranges) = node.placement(known)?;
    let status = query.text("status")?;
    if status == "disabled" {
        return Ok(Json(json!(removed)));
    }
    let asked = there.into_iter().filter(|state| status != "paused" || state.paused.is_some());
    if !query.flag("timestamp") {
        let ranges = ranges.iter().filter(|_| status.is_empty());
        let ranges = ranges.map(|name| format!("{SCATTER_RANGE}-{name}"));
        return Ok(Json(asked.map(|state| state.name.to_owned()).chain(ranges).collect()));
    }
    let wall_s = node.host.wall_ms() / 1_000;
    let times = asked.map(|state| {
        let (paused_s, left_s) = state.paused.unwrap_or_default();
        let paused_at = wall_s.saturating_sub(paused_s.as_secs());
        json!({
            "name": state.name,
            "paused_at": utc_time(paused_at * 1_000),
            "resume_at": utc_time((wall_s + left_s.as_secs()) * 1_000),
        })
    });
    Ok(Json(times.collect()))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NewScheduler {
    name: String,
    store_id: Option<u64>,
    start_key: String,
    end_key: String,
    range_name: String,
}

async fn add_scheduler(State(node): Node, body: Bytes) -> Result<Json<&'static str>, HttpError> {
    let new: NewScheduler = read_json(&body)?;
    if new.name.is_empty() {
        return Err(HttpError::bad_request("missing scheduler name"));
    }
    if new.name == SCATTER_RANGE {
        return scatter_range(&node, &new).await;
    }
    let store = new.store_id.map(StoreId);
    let time_ms = node.host.time_ms().await;
    let is_new = node.host.write(|p| p.add_scheduler(&new.name, store, time_ms)).await?;
    node.host.look_soon();
    Ok(Json(match is_new {
        true => "The scheduler is created.",
        false => "The scheduler has been applied to the store.",
    }))
}

/// Scatters the regions of a range once; balance keeps them apart from then on. The name is told
/// as that of a scheduler until somebody removes it.
async fn scatter_range(
    node: &ShownNode,
    new: &NewScheduler,
) -> Result<Json<&'static str>, HttpError> {
    if new.range_name.is_empty() {
        return Err(HttpError::bad_request("missing range name"));
    }
    let key = |escaped: &str| unescape(escaped).map(Bytes::from);
    let range = KeyRange::new(key(&new.start_key)?, key(&new.end_key)?);
    node.host.write(|p| p.name_scattered_range(&new.range_name, true)).await?;
    scatter_ids(node, ids_of(node, &range)?, new.range_name.clone()).await?;
    Ok(Json("The scheduler is created."))
}

async fn remove_scheduler(
    State(node): Node,
    Path(name): Path<String>,
) -> Result<Json<&'static str>, HttpError> {
    let range = name.strip_prefix(SCATTER_RANGE).and_then(|rest| rest.strip_prefix('-'));
    let was_range = match range {
        Some(range) => node.host.write(|p| p.name_scattered_range(range, false)).await?,
        None => false,
    };
    if !was_range {
        node.host.write(|p| p.remove_scheduler(&name)).await?;
    }
    node.host.look_soon();
    Ok(Json("The scheduler is removed."))
}

async fn diagnosis(State(node): Node, Path(name): Path<String>) -> Result<Json<Value>, HttpError> {
    let now = node.host.now();
    let missing = || {
        let text =
            format!("nothing is told of {name}: balance-leader and balance-region are known");
        HttpError::bad_request(text)
    };
    let found = node.placement(|p| p.diagnose(&name, now))?.ok_or_else(missing)?;
    Ok(Json(json!({
        "name": name,
        "status": found.status,
        "summary": found.summary,
        "timestamp": node.host.wall_ms() / 1_000,
    })))
}

async fn pause_scheduler(
    State(node): Node,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let pause: Pause = read_json(&body)?;
    let time = Duration::from_secs(pause.delay.min(PAUSE_SECONDS_MAX));
    let now = node.host.now();
    node.host.update(|p| p.pause_scheduler(&name, time, now))??;
    Ok(Json("Pause or resume the scheduler successfully."))
}

async fn checker(State(node): Node, Path(name): Path<String>) -> Result<Json<Value>, HttpError> {
    let checker = by_name(&name)?;
    let now = node.host.now();
    let paused = node.placement(|p| p.is_checker_paused(checker, now))?;
    Ok(Json(json!({ "paused": paused })))
}

#[derive(Deserialize)]
struct Pause {
    /// Seconds; zero resumes.
    delay: u64,
}

async fn pause_checker(
    State(node): Node,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<String>, HttpError> {
    let checker = by_name(&name)?;
    let pause: Pause = read_json(&body)?;
    let time = Duration::from_secs(pause.delay.min(PAUSE_SECONDS_MAX));
    let now = node.host.now();
    node.host.update(|p| p.pause_checker(checker, time, now))?;
    node.host.look_soon();
    Ok(Json(match time {
        Duration::ZERO => "Resume the checker successfully.".to_owned(),
        time => format!("Pause the checker successfully, for {}.", text::duration(time)),
    }))
}

fn by_name(name: &str) -> Result<Checker, HttpError> {
    let all = || Checker::ALL.map(Checker::name).join(", ");
    let missing =
        || HttpError::not_found(format!("there is no checker {name}; there are {}", all()));
    Checker::from_name(name).ok_or_else(missing)
}
