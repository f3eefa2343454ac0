//! The curves and events of a node's last day, so that an incident can be looked into without any
//! monitoring.
//!
//! ```text
//!   every 10 s: counters ──> curves ──┬─> /history/curves?span=hour|day
//!               states ────> events ──┼─> /history/events
//!                                     └─> files: history/ in the data folder, for the next start
//! ```
//!
//! Each node keeps its own, outside of any raft group: they are written without a majority, too.
//! Events of the whole cluster are noted by the node on which the placement driver runs.

mod charts;
mod events;
mod files;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use placement::Placement;
use proto::metapb::StoreState;
use serde_json::{Value, json};
use storage::engine::EngineProperties;
use tokio::sync::watch;

use self::charts::{Charts, ChartsPage, Levels, Reading, Span};
use self::events::{ClusterSeen, Events, Seen, Standing, StoreSeen};
use self::files::Files;
use crate::error::HttpError;
use crate::query::Query;
use crate::{Node, ShownNode, dashboards};

/// The node's curves and events.
#[derive(Default)]
pub(crate) struct History {
    curves: Charts,
    events: Events,
}

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new().route("/history/curves", get(curves)).route("/history/events", get(events))
}

fn lock(history: &Mutex<History>) -> MutexGuard<'_, History> {
    history.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn curves(State(node): Node, query: Query) -> Result<Json<ChartsPage>, HttpError> {
    let span = match query.text("span")? {
        "hour" => Span::Hour,
        "" | "day" => Span::Day,
        other => return Err(HttpError::bad_request(format!("span: {other:?} is not hour or day"))),
    };
    Ok(Json(lock(&node.history).curves.page(span, node.host.wall_ms() / 1_000)))
}

async fn events(State(node): Node) -> Json<Value> {
    Json(json!({ "events": lock(&node.history).events.all() }))
}

/// Fills the history of a node.
#[derive(Clone)]
pub struct Recorder(pub(crate) Arc<ShownNode>);

impl Recorder {
    /// Takes up the history of earlier runs, and records until the node is `closed`.
    pub async fn run(self, mut closed: watch::Receiver<bool>) {
        let node = &*self.0;
        let (mut files, mut history) = Files::open(node.process.history_folder.clone()).await;
        let last_ms = history.curves.latest_s().map(|seconds| seconds * 1_000);
        history.events.start(node.host.wall_ms(), last_ms, env!("CARGO_PKG_VERSION"));
        *lock(&node.history) = history;
        let mut leads = node.host.leads();
        loop {
            files.save(self.look()).await;
            // The wall clock sets the moments, so the points of different nodes line up.
            let step_ms = Span::Hour.step_s() * 1_000;
            let pause = Duration::from_millis(step_ms - node.host.wall_ms() % step_ms + 5);
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                Ok(()) = leads.changed() => {}
                _ = closed.wait_for(|closed| *closed) => break,
            }
        }
        let events = {
            let events = &mut lock(&node.history).events;
            events.stop(node.host.wall_ms());
            events.take_changed()
        };
        files.save(files::Changes { points: Vec::new(), events }).await;
    }

    fn look(&self) -> files::Changes {
        let node = &*self.0;
        let engine = node.store.engine().properties();
        let cluster = node.host.read(|placement| cluster(node, placement)).ok();
        let seen = Seen {
            leads: cluster.is_some(),
            is_disk_full: node.store.views().is_disk_full(),
            is_memory_full: node.store.memory().refuses(),
            are_writes_stopped: engine.write_stopped,
            cluster: cluster.flatten(),
        };
        let reading = reading(node, &engine, seen.cluster.as_ref());
        let wall_ms = node.host.wall_ms();
        let mut history = lock(&node.history);
        history.events.see(wall_ms, seen);
        let points = history.curves.add(wall_ms / 1_000, &reading);
        files::Changes { points, events: history.events.take_changed() }
    }
}

/// `None` while leaders have yet to report to a new placement driver.
fn cluster(node: &ShownNode, placement: &Placement) -> Option<ClusterSeen> {
    let health = Some(placement.health(node.host.now())).filter(|health| !health.is_early)?;
    let stores = placement.stores().map(|store| {
        let probed = health.stores.iter().find(|probed| probed.id.0 == store.meta.id);
        let standing = match store.meta.state() {
            StoreState::Tombstone => Standing::Removed,
            StoreState::Offline => Standing::Leaving,
            StoreState::Up => Standing::Serving,
        };
        let absence = probed.and_then(|probed| probed.absence.clone());
        (store.meta.id, StoreSeen { address: store.meta.address.clone(), standing, absence })
    });
    Some(ClusterSeen {
        stores: stores.collect(),
        unavailable: health.regions.unavailable,
        under_replicated: health.regions.under_replicated,
    })
}

fn reading(node: &ShownNode, engine: &EngineProperties, cluster: Option<&ClusterSeen>) -> Reading {
    let (capacity, available) = (node.process.disk_space)();
    let levels = Levels {
        memory: (node.process.resident)().map_or(f32::NAN, |bytes| bytes as f32),
        data: engine.file_bytes as f32,
        disk_share: 1.0 - available as f32 / capacity as f32,
        unavailable: cluster.map_or(f32::NAN, |cluster| cluster.unavailable as f32),
        under_replicated: cluster.map_or(f32::NAN, |cluster| cluster.under_replicated as f32),
    };
    Reading {
        uptime: node.uptime(),
        processor_s: dashboards::tikv::processor_seconds(),
        totals: node.store.metrics().totals(),
        levels,
    }
}
