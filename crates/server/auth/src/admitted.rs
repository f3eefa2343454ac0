//! An admitted call: a stream ends when its caller may have it no longer, and an administrative act
//! is recorded with its outcome.

use std::pin::Pin;
use std::task::{Context, Poll};

use access::Need;
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::HeaderMap;
use hyper::body::{Body as HttpBody, Frame};
use node::users::{AuthInfo, Identity};
use tonic::Status;

use crate::grpc_permissions::{FOR_NAMELESS, Rule};

/// The gate's part in a call that it has admitted.
pub struct AdmittedCall {
    /// For a stream: returns when the stream must end.
    revoked: Option<BoxFuture<'static, Status>>,
    act: Option<Act>,
}

/// Recorded when dropped, so that a caller that hangs up leaves a record too.
struct Act {
    caller: AuthInfo,
    name: String,
    outcome: String,
}

impl AdmittedCall {
    pub(crate) fn new(
        caller: &AuthInfo,
        rule: Rule,
        name: &str,
        act: Option<String>,
        needs_logins: bool,
    ) -> Self {
        let is_open = rule.need == Need::Nothing && !FOR_NAMELESS.contains(&name);
        let is_watched = rule.is_stream && !is_open;
        let watch = || {
            let is_on = caller.copy().table().is_on();
            revoked(caller.clone(), rule.need, name.to_owned(), needs_logins, is_on).boxed()
        };
        let act = act.map(|name| Act { caller: caller.clone(), name, outcome: "given up".into() });
        Self { revoked: is_watched.then(watch), act }
    }

    /// Awaits the answer to the call.
    pub async fn around(mut self, answer: Pin<&mut impl Future<Output = Response>>) -> Response {
        let response = match &mut self.revoked {
            None => answer.await,
            Some(revoked) => tokio::select! {
                biased;
                status = revoked => return status.into_http(),
                response = answer => response,
            },
        };
        let status = || Status::from_header_map(response.headers());
        if let Some(act) = &mut self.act {
            let of_page = || response.status().to_string();
            act.outcome = status().map_or_else(of_page, |status| format!("{:?}", status.code()));
        }
        // A refusal is all in the head, and must leave as such.
        match self.revoked.filter(|_| status().is_none()) {
            Some(revoked) => response.map(|body| Body::new(Watched(Some((body, revoked))))),
            None => response,
        }
    }

    /// Returns when a stream must end.
    pub async fn revoked(self) {
        match self.revoked {
            Some(revoked) => drop(revoked.await),
            None => std::future::pending().await,
        }
    }
}

impl Drop for Act {
    fn drop(&mut self) {
        self.caller.witness().acted(self.caller.identity(), &self.name, &self.outcome);
    }
}

/// A stream that began while logins were off ends as if its node had gone: its caller may have a
/// login, and comes again with it.
async fn revoked(
    caller: AuthInfo,
    need: Need,
    name: String,
    needs_logins: bool,
    mut was_on: bool,
) -> Status {
    let copy = caller.copy();
    let is_client = !matches!(caller.identity(), Identity::Node(_));
    loop {
        let table = copy.table();
        match caller.grant().meets(need) {
            Ok(()) if needs_logins && !table.is_on() => {
                return Status::unavailable("logins were switched off");
            }
            Ok(()) => {
                was_on = table.is_on();
                copy.clone().changed_from(table.version()).await;
            }
            Err(_) if !was_on || !is_client => {
                return Status::unavailable("logins were switched on");
            }
            Err(denied) => {
                caller.witness().refused(&name, &denied);
                return match name.starts_with("/etcdserverpb.") {
                    true => etcd_api::denied(&denied),
                    false => Status::permission_denied(denied.to_string()),
                };
            }
        }
    }
}

/// The body of a stream; `None` once the stream is ended.
struct Watched(Option<(Body, BoxFuture<'static, Status>)>);

impl HttpBody for Watched {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some((body, revoked)) = &mut self.0 else { return Poll::Ready(None) };
        let Poll::Ready(status) = revoked.poll_unpin(context) else {
            return Pin::new(body).poll_frame(context);
        };
        self.0 = None;
        let mut trailers = HeaderMap::new();
        // The text is escaped, and there are no details, so a header can carry the status.
        let _ = status.add_header(&mut trailers);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }
}
