//! The HTTP half of the port: pages for people and monitoring, and the paths of PD that clients and
//! tools ask for.
//!
//! ```text
//!   /status /ready /config /metrics ...    this node        status, config, metrics
//!   / /page/... /keys                      the cluster      console, for people with a browser
//!   /cluster/health                        the cluster      health, even without a majority
//!   /history/...                           this node        history: its charts and events
//!   /debug/...                             this node        debug: profiles, memory, the log
//!   /store/damage                          this node        damage: files, keys, failing jobs
//!   /region/{id}                           a replica here   region
//!   /pd/api/v1, /pd/api/v2                 the cluster      pd; where the placement driver is not:
//!                                                           forward
//! ```
//!
//! Most of it is a read of what other parts hold. Keyspaces can be made and switched here, stores
//! removed, operators given, schedulers set and paused, replicas compared. Bodies are JSON in PD's
//! shapes: a tool that reads PD's answers reads these. A failure is a JSON string that says why.
//!
//! A PD feature for which this cluster has no data (the history of hot regions) returns an empty
//! list. Unsupported actions are not served.
//!
//! Invariant: nothing is turned into JSON while the placement driver is locked. Pages take out what
//! they show, which is cheap, and render it afterwards: timestamps do not wait for a list of
//! regions.
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `profile`.
//!
//! Where to start: [`router`], then the table of `index`.

mod boundaries;
mod config;
mod console;
mod damage;
mod dashboards;
mod debug;
mod error;
mod forward;
mod health;
mod history;
mod index;
mod log_level;
mod meant;
mod metrics;
mod pd;
mod query;
mod region;
mod status;
mod text;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use axum::extract::State;
use axum::http::{Method, Uri};
use axum::response::IntoResponse;
use axum::{Router, middleware};
use net::Dialer;
use node::metrics::series::Series;
use node::pd::members::Membership;
use node::{PlacementHost, StoreHandle};
use placement::Placement;
use proto::pdpb;
use serde_json::Value;

use self::error::HttpError;

pub use self::config::{NodeSettings, NotChanged};
pub use self::history::Recorder;
pub use self::log_level::{SetLogLevel, let_log_level_change, set_log_level};

/// Information about the process for the pages, and the means to reach other nodes.
pub struct Process {
    /// How this node opens connections to others.
    pub dialer: Dialer,
    /// Where this node is reached, `host:port`.
    pub advertise: String,
    /// The response of `/config` at the start.
    pub config: Value,
    /// The settings that may have changed since.
    pub settings: Box<dyn NodeSettings>,
    /// Bytes that the node may use; 0 if unknown.
    pub memory_limit: u64,
    /// Bytes that the process has in memory, if the system tells.
    pub resident: fn() -> Option<u64>,
    /// The stores as the local replica of the system region has them; none without a replica.
    pub known_stores: Box<dyn Fn() -> Vec<proto::metapb::Store> + Send + Sync>,
    /// The last known addresses of other nodes.
    pub known_addresses: Box<dyn Fn() -> Vec<String> + Send + Sync>,
    /// Bytes of the disk, and those that are free.
    pub disk_space: Box<dyn Fn() -> (u64, u64) + Send + Sync>,
    /// The latest lines of the log.
    pub log: fn() -> String,
    /// Metrics that only the process has.
    pub series: Box<dyn Fn() -> Vec<Series> + Send + Sync>,
    /// Where the curves and events are kept for the next start.
    pub history_folder: PathBuf,
}

/// The router for every HTTP path, and the task that gives its curves their points.
pub fn router(
    host: &PlacementHost,
    members: Arc<dyn Membership>,
    process: Process,
) -> (Router, Recorder) {
    let uptime = host.now().since(base::Instant::ZERO);
    let node = Arc::new(ShownNode {
        store: host.store().clone(),
        host: host.clone(),
        members,
        process,
        slow: console::Gathered::default(),
        history: Mutex::default(),
        started_at_ms: host.wall_ms().saturating_sub(uptime.as_millis() as u64),
    });
    let router = Router::new()
        .merge(index::routes())
        .merge(status::routes())
        .merge(health::routes())
        .merge(damage::routes())
        .merge(region::routes())
        .merge(boundaries::routes())
        .merge(config::routes())
        .merge(metrics::routes())
        .merge(history::routes())
        .merge(debug::routes())
        .merge(console::routes())
        .merge(pd::routes())
        .fallback(no_such_path)
        .method_not_allowed_fallback(no_such_method)
        .layer(middleware::from_fn_with_state(node.clone(), forward::to_leader))
        .layer(middleware::from_fn_with_state(node.clone(), forward::to_store))
        .layer(middleware::from_fn_with_state(node.clone(), meant::only))
        .with_state(node.clone());
    (router, Recorder(node))
}

/// The node's state, from which the pages are rendered.
struct ShownNode {
    store: StoreHandle,
    host: PlacementHost,
    members: Arc<dyn Membership>,
    process: Process,
    /// The slowest requests of all nodes.
    slow: console::Gathered,
    history: Mutex<history::History>,
    started_at_ms: u64,
}

/// The extractor through which a handler gets the node.
type Node = State<Arc<ShownNode>>;

impl ShownNode {
    /// Takes out of the placement driver what a page needs.
    fn placement<R>(&self, take: impl FnOnce(&Placement) -> R) -> Result<R, HttpError> {
        Ok(self.host.read(take)?)
    }

    /// The header of a call to the placement driver.
    fn header(&self) -> Option<pdpb::RequestHeader> {
        node::pd::link::header(self.host.cluster_id())
    }

    /// When the node started, in ms since 1970. Always the same: alerts take another value for a
    /// restart.
    fn started_at_ms(&self) -> u64 {
        self.started_at_ms
    }

    fn uptime(&self) -> std::time::Duration {
        self.host.now().since(base::Instant::ZERO)
    }
}

async fn no_such_path(uri: Uri) -> impl IntoResponse {
    HttpError::not_found(format!("no such path: {}", uri.path()))
}

async fn no_such_method(method: Method, uri: Uri) -> impl IntoResponse {
    HttpError::method(format!("{} does not take {method}", uri.path()))
}
