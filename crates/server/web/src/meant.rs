//! Refuses misdirected requests (see [`Meant`]) before they reach a page.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use net::Meant;

use crate::ShownNode;
use crate::error::HttpError;

pub(super) async fn only(
    State(node): State<Arc<ShownNode>>,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let Some(value) = request.headers().get(Meant::HEADER).cloned() else {
        return Ok(next.run(request).await);
    };
    let unread = || HttpError::bad_request(format!("{} is not CLUSTER/STORE", Meant::HEADER));
    let meant = value.to_str().ok().and_then(Meant::parse).ok_or_else(unread)?;
    let (cluster, store) = (node.store.cluster_id(), node.store.store_id());
    meant.check(cluster.0, store.0).map_err(HttpError::misdirected)?;
    let mut answer = next.run(request).await;
    answer.headers_mut().insert(Meant::HEADER, value);
    Ok(answer)
}
