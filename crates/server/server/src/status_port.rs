//! `--status-listen`: a port in plain text for probes and Prometheus, which have no certificate.
//!
//! The port opens before the node does, so a node that waits for others is alive and not ready.
//!
//! Invariant: only the paths named here are served. They change nothing, and show no key.

use std::net::SocketAddr;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use connection::side_port;
use net::Acceptor;
use node::StoreHandle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tower::ServiceExt;

/// Connections that may wait.
const BACKLOG: u32 = 128;

const STARTS: &str = "not ready: the node of this status port starts, or waits for other nodes";
const PATHS: &str = "the status port has /live, /ready, /status and /metrics";

/// The parts of a running node that the port shows.
#[derive(Clone)]
pub(crate) struct Shown {
    /// All pages of the node's own port.
    pub(crate) pages: Router,
    pub(crate) store: StoreHandle,
    pub(crate) stopping: watch::Receiver<bool>,
}

type Seen = State<watch::Receiver<Option<Shown>>>;

/// A port that is open until the value is dropped.
pub(crate) struct StatusPort {
    shown: watch::Sender<Option<Shown>>,
    _serving: JoinSet<std::convert::Infallible>,
}

impl StatusPort {
    pub(crate) fn open(address: SocketAddr) -> std::io::Result<Self> {
        let port = connection::bind(address)?.listen(BACKLOG)?;
        let (shown, seen) = watch::channel(None);
        let pages = Router::new()
            .route("/live", get(|| async { Json("live") }))
            .route("/ready", get(ready))
            .route("/status", get(page_of_node))
            .route("/metrics", get(page_of_node))
            .fallback(|| async { (StatusCode::NOT_FOUND, Json(PATHS)) })
            .with_state(seen);
        let mut serving = JoinSet::new();
        serving.spawn(side_port::serve(port, Acceptor::default(), pages));
        Ok(Self { shown, _serving: serving })
    }

    /// Shows the node until the future is dropped.
    pub(crate) fn show(self, node: Shown) -> impl Future<Output = ()> {
        self.shown.send_replace(Some(node));
        async move {
            let _open = self;
            std::future::pending().await
        }
    }
}

/// Unlike on the node's own port, a store without replicas is ready: a fourth node may get none for
/// a long time, and would hold up a rolling upgrade.
async fn ready(State(seen): Seen) -> Response {
    let Some(node) = seen.borrow().clone() else { return unavailable(STARTS) };
    if *node.stopping.borrow() {
        return unavailable("not ready: the node stops");
    }
    match node.store.views().all().iter().find(|view| view.leader.is_none()) {
        Some(view) => unavailable(&format!("not ready: region {} has no leader", view.region.id)),
        None => Json("ready").into_response(),
    }
}

async fn page_of_node(State(seen): Seen, request: Request) -> Response {
    let Some(node) = seen.borrow().clone() else { return unavailable(STARTS) };
    node.pages.oneshot(request).await.into_response()
}

fn unavailable(why: &str) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, Json(why)).into_response()
}
