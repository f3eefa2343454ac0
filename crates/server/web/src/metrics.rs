//! `/metrics`: the node's counters, for Prometheus to scrape, and what it knows of the process and
//! the cluster (`boards`).

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use node::metrics::series;

use super::{Node, ShownNode, dashboards};

/// The form of the text, as its version 1 names itself.
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

pub(super) fn routes() -> Router<Arc<ShownNode>> {
    Router::new().route("/metrics", get(metrics))
}

async fn metrics(State(node): Node) -> impl IntoResponse {
    if let Some(certificates) = node.process.dialer.certificates() {
        certificates.refresh().await;
    }
    let store = &node.store;
    let engine = node.store.engine().properties();
    let mut text = store.metrics().text(&engine, store.runtime().now());
    let mut known = dashboards::tikv::series(&node, &engine);
    known.extend(dashboards::pd::series(&node));
    known.extend(dashboards::etcd::series(&node));
    known.push(store.metrics().etcd_requests());
    known.extend(dashboards::changes::series(&node));
    known.extend(crate::damage::series(&node));
    known.extend((node.process.series)());
    series::write(&mut text, known);
    series::end(&mut text);
    ([(CONTENT_TYPE, OPENMETRICS)], with_whole_numbers_of_etcd(&text))
}

/// etcd prints `1` and not `1.0`, and scripts compare the text.
fn with_whole_numbers_of_etcd(page: &str) -> String {
    let lines = page.lines().map(|line| match line.starts_with("etcd_") {
        true => line.strip_suffix(".0").unwrap_or(line),
        false => line,
    });
    lines.flat_map(|line| [line, "\n"]).collect()
}
