//! The parts of etcd's API that are clients of its gRPC services: the JSON gateway, the paths of
//! probes, and the lock and election services ([`lock_service`]).
//!
//! ```text
//!   POST /v3/kv/put ── paths ── requests: JSON to protobuf ──▶ loopback: the way of a gRPC call
//!                               replies: protobuf to JSON  ◀──┘
//!   GET /version /health /livez /readyz ── probes
//! ```
//!
//! The gateway knows no call by name, and decides nothing about keys: the descriptors give the
//! shape of a call, and the services answer. This file gives answers and refusals their form in
//! HTTP.
//!
//! Layer `server`: it may use all lower layers. It uses no crate of its own layer.
//!
//! Where to start: [`answer`], then [`loopback`].

pub mod lock_service;
pub mod loopback;
mod paths;
mod probes;
mod replies;
mod requests;

use std::convert::Infallible;
use std::future::ready;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use node::StoreHandle;
use prost_reflect::{MessageDescriptor, MethodDescriptor};
use serde_json::json;
use tokio::sync::oneshot;
use tonic::{Code, Status};

use self::requests::Requests;
use crate::loopback::{Loopback, Replies};

/// Converting more bytes takes over a millisecond, and is kept away from the threads of the
/// network.
const HEAVY_BYTES: usize = 256 << 10;

/// Whether [`answer`] takes the requests for `path`.
pub fn serves(path: &str) -> bool {
    paths::below_root(path).is_some() || is_probe(path)
}

/// Whether `path` is that of a probe, or of etcd's version.
pub fn is_probe(path: &str) -> bool {
    probes::PATHS.contains(&path)
}

/// Answers a request at a path that the gateway [`serves`].
pub async fn answer(request: Request<Body>, loopback: Loopback, store: StoreHandle) -> Response {
    let (head, body) = request.into_parts();
    let Some(path) = paths::below_root(head.uri.path()) else {
        return probes::answer(&head, &loopback, &store).await;
    };
    let Some((path, method)) = paths::call_at(path) else {
        return refusal(&Status::not_found("Not Found"));
    };
    if head.method != Method::POST {
        return refusal(&Status::unimplemented("Method Not Allowed"));
    }
    let requests = Requests::new(body, method.input(), store.clone());
    let call = Call { loopback, path, method, store };
    match call.method.is_server_streaming() {
        true => call.streamed(requests).await,
        false => call.single(requests).await.map_or_else(|status| refusal(&status), success),
    }
}

/// The gRPC call that a request stands for.
struct Call {
    loopback: Loopback,
    path: &'static str,
    method: MethodDescriptor,
    store: StoreHandle,
}

impl Call {
    async fn single(self, requests: Requests) -> Result<Body, Status> {
        let request = stream::once(ready(requests.only().await?));
        let reply = self.loopback.open(self.path, request).await?.only().await?;
        Ok(written(reply, self.method.output(), ("", ""), &self.store).await?.into())
    }

    /// The head waits for the first reply: a call that fails before has its error's HTTP status.
    async fn streamed(self, requests: Requests) -> Response {
        let begun = async {
            let mut lines = self.open(requests).await?;
            Ok::<_, Status>((lines.next().await?, lines))
        };
        let (first, lines) = match begun.await {
            Ok((Some(first), lines)) => (first, lines),
            Ok((None, _)) => return success(Body::empty()),
            Err(status) => return json(http_status(status.code()), last_line(&status).into()),
        };
        // The state `None` ends the stream.
        let rest = stream::unfold(Some(lines), |state| async move {
            let mut lines = state?;
            match lines.next().await {
                Ok(line) => Some((line?, Some(lines))),
                Err(status) => Some((last_line(&status), None)),
            }
        });
        success(Body::from_stream(stream::once(ready(first)).chain(rest).map(Ok::<_, Infallible>)))
    }

    async fn open(self, requests: Requests) -> Result<Lines, Status> {
        let (refuse, refused) = oneshot::channel();
        let requests = match self.method.is_client_streaming() {
            true => requests.all(refuse).boxed(),
            false => stream::once(ready(requests.only().await?)).boxed(),
        };
        let replies = self.loopback.open(self.path, requests).await?;
        Ok(Lines { replies, refused, kind: self.method.output(), store: self.store })
    }
}

/// The replies of a stream. Each is one chunk, because some clients parse chunk by chunk.
struct Lines {
    replies: Replies,
    /// Tells of a request that could not be read.
    refused: oneshot::Receiver<Status>,
    kind: MessageDescriptor,
    store: StoreHandle,
}

impl Lines {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let is_read = self.refused.is_terminated();
        let reply = tokio::select! {
            biased;
            reply = self.replies.next() => reply?,
            Ok(refusal) = &mut self.refused, if !is_read => return Err(refusal),
        };
        let Some(reply) = reply else { return self.refused.try_recv().map_or(Ok(None), Err) };
        written(reply, self.kind.clone(), ("{\"result\":", "}\n"), &self.store).await.map(Some)
    }
}

/// A reply as JSON, between two texts.
async fn written(
    reply: Bytes,
    kind: MessageDescriptor,
    (before, after): (&'static str, &'static str),
    store: &StoreHandle,
) -> Result<Bytes, Status> {
    let is_heavy = reply.len() > HEAVY_BYTES;
    // Until the connection counts the text, which is about twice as long.
    let _counted = is_heavy.then(|| store.memory().unsent(3 * reply.len()));
    convert(is_heavy, move || {
        let mut text = before.to_owned();
        replies::write(&mut text, &kind, &reply)
            .ok_or_else(|| Status::internal(format!("a damaged {}", kind.name())))?;
        Ok((text + after).into())
    })
    .await
}

async fn convert(
    is_heavy: bool,
    work: impl FnOnce() -> Result<Bytes, Status> + Send + 'static,
) -> Result<Bytes, Status> {
    match is_heavy {
        true => tokio::task::spawn_blocking(work).await.map_err(|_| etcd_api::stopped())?,
        false => work(),
    }
}

fn json(status: StatusCode, body: Body) -> Response {
    (status, [(CONTENT_TYPE, "application/json")], body).into_response()
}

fn success(body: Body) -> Response {
    json(StatusCode::OK, body)
}

/// Clients of etcd 3.5 read the text in `error`, those of later releases in `message`.
fn refusal(status: &Status) -> Response {
    let (code, text) = (status.code(), status.message());
    let body = json!({ "error": text, "code": code as i32, "message": text });
    json(http_status(code), body.to_string().into())
}

/// The failure of a stream, likewise with the fields of both.
fn last_line(status: &Status) -> Bytes {
    let (code, http) = (status.code() as i32, http_status(status.code()));
    let error = json!({
        "code": code,
        "message": status.message(),
        "grpc_code": code,
        "http_code": http.as_u16(),
        "http_status": http.canonical_reason(),
    });
    format!("{}\n", json!({ "error": error })).into()
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}
