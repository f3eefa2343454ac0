//! The node's port while the node is empty, and the question to another node's port. The path is
//! `/status`, where a store names its cluster.

use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use base::ClusterId;
use net::http::{HttpFailure, exchange};
use net::{Dialer, Meant};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::decision::{Answer, Empty, Member};

/// A node serves `/status` from memory.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

const WAITS: &str = "this node is empty, and waits for the nodes of --join: its log says why";

/// The pages of a node without an identity. They call it empty only while `own` has a ticket.
pub(super) fn pages(own: watch::Receiver<Option<Empty>>) -> Router {
    let status = move || {
        let empty = own.borrow().clone();
        // Without a store id, a cluster would take the answer for that of the store it expects.
        let page = json!({ "store_id": 0, "empty": empty });
        std::future::ready((StatusCode::SERVICE_UNAVAILABLE, Json(page)))
    };
    let other = || std::future::ready((StatusCode::SERVICE_UNAVAILABLE, Json(WAITS)));
    Router::new().route("/status", get(status)).fallback(other)
}

/// Asks the node at `address` whether it is empty.
pub(super) async fn ask(dialer: &Dialer, address: &str) -> Answer {
    let mut page = match request(dialer, address, "GET /status", STATUS_TIMEOUT).await {
        Ok((_, page)) if page.is_object() => page,
        Ok((status, page)) => return Answer::Silent(refusal(status, &page)),
        Err(cause) => return Answer::Silent(cause),
    };
    if let Some(cluster) = page["cluster_id"].as_u64() {
        let advertise = page["address"].as_str().unwrap_or_default().to_owned();
        let join = serde_json::from_value(page["join"].take()).unwrap_or_default();
        return Answer::Member(Member { cluster: ClusterId(cluster), advertise, join });
    }
    if page["store_id"] == 0 && page["empty"].is_null() {
        return Answer::Silent("that node is joining a cluster".to_owned());
    }
    match serde_json::from_value(page["empty"].take()) {
        Ok(empty) => Answer::Empty(empty),
        Err(_) => Answer::Silent("the answer names no cluster, and is not an empty node's".into()),
    }
}

/// The status and the JSON of an answer. `line` is a method and a path.
pub(crate) async fn request(
    dialer: &Dialer,
    address: &str,
    line: &str,
    timeout: Duration,
) -> Result<(u16, Value), String> {
    request_of(None, dialer, address, line, timeout).await
}

/// The same. A node of another cluster than the one that is meant refuses the request.
pub(super) async fn request_of(
    meant: Option<ClusterId>,
    dialer: &Dialer,
    address: &str,
    line: &str,
    timeout: Duration,
) -> Result<(u16, Value), String> {
    let meant = meant.map(|it| format!("{}: {}\r\n", Meant::HEADER, Meant::cluster(it.0)));
    let meant = meant.unwrap_or_default();
    let head = format!("{line} HTTP/1.1\r\nhost: {address}\r\n{meant}connection: close\r\n\r\n");
    match exchange(dialer, address, &head, &[], timeout).await {
        Ok(answer) => Ok((answer.status, serde_json::from_slice(&answer.body).unwrap_or_default())),
        Err(HttpFailure::Unreachable { cause, .. } | HttpFailure::Lost { cause, .. }) => Err(cause),
    }
}

/// A node refuses with a JSON string.
pub(crate) fn refusal(status: u16, page: &Value) -> String {
    page.as_str().map_or_else(|| format!("an answer with HTTP status {status}"), str::to_owned)
}
