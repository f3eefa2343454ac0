//! Requests that only the placement driver's leader can answer, at a node where it does not run:
//! they go on to the leader, and its answer back, as at PD's followers.
//!
//! A request waits for a leader and is then sent once. A sent request may have been carried out, so
//! a connection that breaks afterwards gives status 502. An unreachable leader gives 503, after
//! which clients ask another node.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{
    CONNECTION, EXPECT, HOST, HeaderMap, HeaderName, HeaderValue, TE, TRAILER, TRANSFER_ENCODING,
    UPGRADE,
};
use axum::http::{Uri, Version};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use net::Stream;
use tokio::time::{Instant, timeout};

use super::error::HttpError;
use super::{ShownNode, pd};

/// A request waits so long for a leader, as at PD.
const LEADER_WAIT: Duration = Duration::from_secs(3);
/// Polling interval while a request waits for a leader.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// A connection to the leader must be there in this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// No page takes the leader longer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// Where the placement driver tells what the page for people shows.
pub(super) const PAGE_DATA: &str = "/page/cluster";

/// Marks a request that was passed on, under PD's name: it is not passed on again.
const PASSED_ON: &str = "pd-redirector";

/// Hop-by-hop headers, which describe the connection and not the message.
const OF_CONNECTION: [HeaderName; 6] =
    [CONNECTION, EXPECT, TE, TRAILER, TRANSFER_ENCODING, UPGRADE];

/// Where a request is answered.
enum Way {
    Here,
    /// At this leader, `host:port`.
    There(String, Stream),
}

/// Forwards the requests that this node cannot answer. Any node can list the members.
pub(super) async fn to_leader(
    State(node): State<Arc<ShownNode>>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    let is_pds =
        path.starts_with("/pd/") || path.starts_with("/resource-manager/") || path == PAGE_DATA;
    if !is_pds || pd::members::answers_anywhere(path) {
        return next.run(request).await;
    }
    let was_passed_on = request.headers().contains_key(PASSED_ON);
    let answer = match way(&node, was_passed_on).await {
        Ok(Way::Here) => return next.run(request).await,
        Ok(Way::There(leader, stream)) => {
            pass_on(&leader, stream, &node.process.advertise, request).await
        }
        Err(error) => Err(error),
    };
    answer.unwrap_or_else(IntoResponse::into_response)
}

/// The way to the placement driver, as soon as it runs here or a leader can be reached: one that is
/// gone is known as the leader until there is another.
async fn way(node: &ShownNode, was_passed_on: bool) -> Result<Way, HttpError> {
    let mut leads = node.host.leads();
    let deadline = Instant::now() + LEADER_WAIT;
    loop {
        if *leads.borrow_and_update() {
            return Ok(Way::Here);
        }
        let mut failure = None;
        if let Some(leader) = node.members.leader_elsewhere().await {
            if was_passed_on {
                let text = "[PD:apiutil:ErrRedirectToNotLeader]another node was just elected";
                return Err(HttpError::unavailable(text));
            }
            match timeout(CONNECT_TIMEOUT, node.process.dialer.stream(&leader)).await {
                Ok(Ok(stream)) => return Ok(Way::There(leader, stream)),
                Ok(Err(error)) => failure = Some(unreachable(&leader, &error)),
                Err(late) => failure = Some(unreachable(&leader, &late)),
            }
        }
        if Instant::now() >= deadline {
            // Without a leader the page itself says so.
            return failure.map_or(Ok(Way::Here), Err);
        }
        // Wait for a leadership change or the polling interval.
        let _ = timeout(LOOK_INTERVAL, leads.changed()).await;
    }
}

/// Nothing was sent: the client may ask again, and another node.
fn unreachable(leader: &str, cause: &dyn std::error::Error) -> HttpError {
    HttpError::unavailable(format!("the leader, {leader}, cannot be reached: {cause}"))
}

/// Asks another node for a page of its own.
pub(super) async fn get(
    node: &ShownNode,
    address: &str,
    path: &str,
) -> Result<Response, HttpError> {
    let stream = node.process.dialer.stream(address).await;
    let stream = stream.map_err(|error| unreachable(address, &error))?;
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = path.parse().map_err(|error| unreachable(address, &error))?;
    pass_on(address, stream, &node.process.advertise, request).await
}

async fn pass_on(
    leader: &str,
    stream: Stream,
    us: &str,
    mut request: Request,
) -> Result<Response, HttpError> {
    let (mut sender, connection) = http1::handshake::<_, Body>(TokioIo::new(stream))
        .await
        .map_err(|error| unreachable(leader, &error))?;
    // Ends with the answer, or when nobody reads that any more.
    tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "a request that was passed on");
        }
    });

    // A request of HTTP/2 names the server in its path.
    let path = request.uri().path_and_query().cloned();
    *request.uri_mut() = path.map_or_else(Uri::default, Uri::from);
    *request.version_mut() = Version::HTTP_11;
    remove_connection(request.headers_mut());
    for (name, value) in [(HOST, leader), (HeaderName::from_static(PASSED_ON), us)] {
        let value = HeaderValue::from_str(value).map_err(|error| unreachable(leader, &error))?;
        request.headers_mut().insert(name, value);
    }
    let lost = |cause: String| {
        let text = "it may have done what was asked";
        HttpError::bad_gateway(format!("the leader, {leader}, gave no answer: {cause}; {text}"))
    };
    let mut answer = match timeout(ANSWER_TIMEOUT, sender.send_request(request)).await {
        Ok(answer) => answer.map_err(|error| lost(error.to_string()))?,
        Err(_) => return Err(lost(format!("{} s have passed", ANSWER_TIMEOUT.as_secs()))),
    };
    remove_connection(answer.headers_mut());
    Ok(answer.map(Body::new))
}

fn remove_connection(headers: &mut HeaderMap) {
    for name in OF_CONNECTION {
        headers.remove(name);
    }
}
