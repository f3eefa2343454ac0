//! The slowest requests of the last minutes: each node knows its own, and the node that makes the
//! page asks them all, at most once in some seconds whatever the number of people who look.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::to_bytes;
use axum::extract::State;
use base::{Instant, StoreId};
use futures_util::future::join_all;
use node::metrics::slow::{LoggedKey, SlowRequest};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::error::HttpError;
use crate::{Node, ShownNode, forward};

/// Where a node tells its own.
pub(super) const HERE: &str = "/page/slow";

/// Other nodes are asked so often.
const ASK_INTERVAL: Duration = Duration::from_secs(8);
/// ... and answer within this time, or their requests are missing for once.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);
/// Nodes that are asked, and the longest answer of one.
const NODES_MAX: usize = 64;
const ANSWER_BYTES_MAX: usize = 256 << 10;

/// Requests that are shown.
const SHOWN_MAX: usize = 20;

/// A request as the page shows it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Slow {
    store: u64,
    /// When it was answered, in ms since 1970.
    ended_ms: u64,
    call: String,
    pub(super) region: u64,
    /// As in the log: hex digits, or hidden.
    key: String,
    took_ms: f64,
    /// Where the time went.
    #[serde(default)]
    parts: Parts,
}

/// In ms.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Parts {
    queue: f64,
    latch: f64,
    lock: f64,
    engine: f64,
    disk: f64,
    /// Without the time of the disk here.
    raft: f64,
    apply: f64,
}

/// The slow requests of all nodes, and when the nodes were asked.
pub(crate) type Gathered = Mutex<Option<(Instant, Arc<Vec<Slow>>)>>;

/// The slowest requests of this node.
pub(super) async fn here(State(node): Node) -> Json<Vec<Slow>> {
    Json(of(&node))
}

fn of(node: &ShownNode) -> Vec<Slow> {
    let now = node.host.now();
    let wall_ms = node.host.wall_ms();
    let ms = |time: Duration| (time.as_secs_f64() * 1e5).round() / 100.0;
    let page = |request: &SlowRequest| Slow {
        store: node.store.store_id().0,
        ended_ms: wall_ms.saturating_sub(now.since(request.ended).as_millis() as u64),
        call: request.call.clone(),
        region: request.target.region,
        key: LoggedKey(&request.target.key).to_string(),
        took_ms: ms(request.took),
        parts: Parts {
            queue: ms(request.spent.queue),
            latch: ms(request.spent.latch),
            lock: ms(request.spent.lock),
            engine: ms(request.spent.engine),
            disk: ms(request.spent.disk),
            raft: ms(request.spent.raft.saturating_sub(request.spent.disk)),
            apply: ms(request.spent.apply),
        },
    };
    node.store.metrics().slowest().now(now).iter().take(SHOWN_MAX).map(page).collect()
}

/// The slowest requests of this node and of `others`, at their addresses.
pub(super) async fn everywhere(node: &ShownNode, others: Vec<(StoreId, String)>) -> Arc<Vec<Slow>> {
    let mut gathered = node.slow.lock().await;
    let now = node.host.now();
    if let Some((asked_at, slow)) = &*gathered
        && now.since(*asked_at) < ASK_INTERVAL
    {
        return slow.clone();
    }
    let asked = others.into_iter().take(NODES_MAX).map(|(store, address)| async move {
        let answer = timeout(ASK_TIMEOUT, ask(node, store, &address)).await;
        let failure = match answer {
            Ok(Ok(slow)) => return slow,
            Ok(Err(error)) => format!("{error:?}"),
            Err(late) => late.to_string(),
        };
        tracing::debug!(%store, failure, "no slow requests from another node");
        Vec::new()
    });
    let mut all: Vec<Slow> = join_all(asked).await.into_iter().flatten().collect();
    all.extend(of(node));
    all.sort_by(|a, b| b.took_ms.total_cmp(&a.took_ms));
    all.truncate(SHOWN_MAX);
    let all = Arc::new(all);
    *gathered = Some((now, all.clone()));
    all
}

async fn ask(node: &ShownNode, store: StoreId, address: &str) -> Result<Vec<Slow>, HttpError> {
    let answer = forward::get(node, (address, store.0), HERE).await?;
    let wrong = |error: &dyn std::error::Error| HttpError::bad_gateway(error.to_string());
    let body = to_bytes(answer.into_body(), ANSWER_BYTES_MAX).await.map_err(|e| wrong(&e))?;
    serde_json::from_slice(&body).map_err(|error| wrong(&error))
}
