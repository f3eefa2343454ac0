//! Requests that only the placement driver's leader can answer, at a node where it does not run:
//! they go on to the leader, and its answer back, as at PD's followers.
//!
//! A request waits for a leader and is then sent once. A sent request may have been carried out, so
//! a connection that breaks afterwards gives status 502. An unreachable leader gives 503, after
//! which clients ask another node.
//!
//! With `?store=ID` a node's own pages are those of that store, so that a browser needs to reach
//! one node only. A request names no address: it goes to the address on record.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::rejection::BytesRejection;
use axum::extract::{FromRequest, Request, State};
use axum::http::header::{
    CONNECTION, EXPECT, HOST, HeaderMap, HeaderName, HeaderValue, TE, TRAILER, TRANSFER_ENCODING,
    UPGRADE,
};
use axum::http::{Method, Uri, Version};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use net::{Meant, Stream};
use node::users::{self, AuthInfo};
use tokio::time::{Instant, timeout};

use super::error::HttpError;
use super::query::Query;
use super::{ShownNode, log_level};

/// A request waits so long for a leader, as at PD.
const LEADER_WAIT: Duration = Duration::from_secs(3);
/// Polling interval while a request waits for a leader.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// A connection to the leader must be there in this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// No page takes the leader longer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

const REFUSAL_BYTES_MAX: usize = 1 << 10;

/// Where the placement driver tells what the page for people shows.
pub(super) const PAGE_DATA: &str = "/page/cluster";
pub(super) const PAGE_REGIONS: &str = "/page/regions";

/// PD's paths that every member answers, below the first version's.
const ANYWHERE: [&str; 6] = ["members", "leader", "ping", "version", "status", "admin/log"];

/// The beginnings of the paths that take `?store=ID`. The status port serves none of them.
const OF_A_STORE: [&str; 4] = ["/history/", "/debug/", "/region/", "/store/damage"];

/// Marks a request that was sent to its store's address, for earlier releases: another store there
/// refuses it.
const AT_STORE: &str = "pontoon-at-store";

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
    let is_pds = path.starts_with("/pd/")
        || path.starts_with("/resource-manager/")
        || [PAGE_DATA, PAGE_REGIONS].contains(&path);
    if !is_pds || answers_anywhere(path) {
        return next.run(request).await;
    }
    let request = match is_for_node(request).await {
        Ok((request, true)) => return next.run(request).await,
        Ok((request, false)) => request,
        Err(refusal) => return refusal.into_response(),
    };
    let was_passed_on = request.headers().contains_key(PASSED_ON);
    let answer = match way(&node, was_passed_on).await {
        Ok(Way::Here) => return next.run(request).await,
        Ok(Way::There(leader, stream)) => pass_on(&node, (&leader, None), stream, request).await,
        Err(error) => Err(error),
    };
    answer.unwrap_or_else(IntoResponse::into_response)
}

/// Whether every member answers this path of PD for itself.
fn answers_anywhere(path: &str) -> bool {
    let is_one = |prefix: &str, names: &[&str]| {
        path.strip_prefix(prefix).is_some_and(|name| names.contains(&name))
    };
    path == "/pd/ping"
        || is_one("/pd/api/v1/", &ANYWHERE)
        || is_one("/pd/api/v2/", &["ready", "livez", "readyz"])
}

/// Whether the request changes this node's log. PD's path for settings serves that too, so only
/// the body tells.
async fn is_for_node(request: Request) -> Result<(Request, bool), BytesRejection> {
    if request.method() != Method::POST || request.uri().path() != "/pd/api/v1/config" {
        return Ok((request, false));
    }
    let (head, body) = request.into_parts();
    let body = Bytes::from_request(Request::new(body), &()).await?;
    let is_for_node = serde_json::from_slice(&body).is_ok_and(|it| log_level::is_for_node(&it));
    Ok((Request::from_parts(head, body.into()), is_for_node))
}

/// Forwards the requests for another store's own pages.
pub(super) async fn to_store(
    State(node): State<Arc<ShownNode>>,
    mut request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let (uri, own) = (request.uri(), node.store.store_id().0);
    let store = match OF_A_STORE.iter().any(|path| uri.path().starts_with(path)) {
        true => Query::parse(uri.query().unwrap_or_default())?.number::<u64>("store")?,
        false => None,
    };
    let Some(store) = store.filter(|store| *store != own) else {
        return Ok(next.run(request).await);
    };
    if request.method() != Method::GET {
        return Err(HttpError::method("only GET is passed on to another store"));
    }
    if request.headers().contains_key(AT_STORE) {
        return Err(HttpError::bad_gateway(format!("store {own} answers in place of {store}")));
    }
    let mut stores = (node.process.known_stores)().into_iter();
    let known = stores.find(|known| known.id == store);
    let meant = known.as_ref().map(|known| known.id);
    let address = match known {
        Some(known) => {
            request.headers_mut().insert(AT_STORE, store.into());
            Some(known.address)
        }
        // Only the members know the stores.
        None if request.headers().contains_key(PASSED_ON) => None,
        None => timeout(LEADER_WAIT, node.members.leader_elsewhere()).await.unwrap_or_default(),
    };
    let unknown = || HttpError::not_found(format!("this node knows no store {store}"));
    let address = address.ok_or_else(unknown)?;
    let failed = |cause: String| {
        HttpError::unavailable(format!("store {store} does not answer at {address}: {cause}"))
    };
    let stream = timeout(CONNECT_TIMEOUT, node.process.dialer.stream(&address)).await;
    let stream = stream.map_err(|late| failed(late.to_string()))?;
    let stream = stream.map_err(|error| failed(error.to_string()))?;
    let patience = match request.uri().path().starts_with("/debug/pprof/") {
        true => Duration::from_secs((*profile::SECONDS.end()).into()) + ANSWER_TIMEOUT,
        false => ANSWER_TIMEOUT,
    };
    let sent = send(&node, (&address, meant), stream, request, patience).await;
    sent.map_err(|(Failure::NotSent(cause) | Failure::Lost(cause))| failed(cause))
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
fn unreachable(leader: &str, cause: &dyn std::fmt::Display) -> HttpError {
    HttpError::unavailable(format!("the leader, {leader}, cannot be reached: {cause}"))
}

/// Asks another store for a page of its own.
pub(super) async fn get(
    node: &ShownNode,
    (address, store): (&str, u64),
    path: &str,
) -> Result<Response, HttpError> {
    let stream = node.process.dialer.stream(address).await;
    let stream = stream.map_err(|error| unreachable(address, &error))?;
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = path.parse().map_err(|error| unreachable(address, &error))?;
    pass_on(node, (address, Some(store)), stream, request).await
}

async fn pass_on(
    node: &ShownNode,
    to @ (leader, _): (&str, Option<u64>),
    stream: Stream,
    request: Request,
) -> Result<Response, HttpError> {
    send(node, to, stream, request, ANSWER_TIMEOUT).await.map_err(|failure| match failure {
        Failure::NotSent(cause) => unreachable(leader, &cause),
        Failure::Lost(cause) => {
            let text = "it may have done what was asked";
            HttpError::bad_gateway(format!("the leader, {leader}, gave no answer: {cause}; {text}"))
        }
    })
}

/// Why another node has not answered.
enum Failure {
    NotSent(String),
    Lost(String),
}

/// Sends the request to a store, or to any node of the cluster at the address.
async fn send(
    node: &ShownNode,
    (address, store): (&str, Option<u64>),
    stream: Stream,
    mut request: Request,
    patience: Duration,
) -> Result<Response, Failure> {
    let (mut sender, connection) = http1::handshake::<_, Body>(TokioIo::new(stream))
        .await
        .map_err(|error| Failure::NotSent(error.to_string()))?;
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
    let (us, cluster) = (&node.process, node.store.cluster_id().0);
    let meant = store.map_or(Meant::cluster(cluster), |store| Meant::store(cluster, store));
    let caller = AuthInfo::of(request.extensions()).cloned();
    users::pass_on(caller.as_ref(), us.dialer.credential(), request.headers_mut());
    for (name, value) in [
        (HOST, address),
        (HeaderName::from_static(PASSED_ON), &us.advertise),
        (HeaderName::from_static(Meant::HEADER), &meant.to_string()),
    ] {
        let value =
            HeaderValue::from_str(value).map_err(|error| Failure::NotSent(error.to_string()))?;
        request.headers_mut().insert(name, value);
    }
    let mut answer = match timeout(patience, sender.send_request(request)).await {
        Ok(answer) => answer.map_err(|error| Failure::Lost(error.to_string()))?,
        Err(_) => return Err(Failure::Lost(format!("{} s have passed", patience.as_secs()))),
    };
    if answer.status() == Meant::REFUSED {
        let body = timeout(patience, to_bytes(Body::new(answer.into_body()), REFUSAL_BYTES_MAX));
        let body = body.await.ok().and_then(Result::ok).unwrap_or_default();
        return Err(Failure::NotSent(serde_json::from_slice(&body).unwrap_or_default()));
    }
    remove_connection(answer.headers_mut());
    answer.headers_mut().remove(Meant::HEADER);
    Ok(answer.map(Body::new))
}

fn remove_connection(headers: &mut HeaderMap) {
    for name in OF_CONNECTION {
        headers.remove(name);
    }
}
