//! Small writes to etcd's keys go to the leader in bundles. A call that is passed on alone costs
//! the two nodes more than its write costs the cluster.
//!
//! ```text
//!   Put, DeleteRange, Txn ──> the caller's next bundle ──> one call ──> an outcome for each
//! ```
//!
//! Each caller has one bundle on its way, and the next one gathers meanwhile. The leader makes one
//! batch at a time, so the writes would wait as long there. A write that finds no room goes alone.
//!
//! Invariant: a write goes alone only if no bundle can have made the write.

use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use etcd_api::{BUNDLE_WRITES_MAX, leader_changed, lost_with_leader, refused_outcome};
use etcd_gateway::loopback::framed;
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use node::memory::COUNTED_BYTES;
use node::users::ON_BEHALF;
use prost::Message;
use proto::etcdserverpb::RequestOp;
use proto::etcdserverpb::request_op::Request as Write;
use proto::etcdserverpb::response_op::Response as Written;
use proto::pontoonpb::etcd_bundles_client::EtcdBundlesClient;
use proto::pontoonpb::{EtcdBundle, EtcdOutcome};
use tokio::sync::oneshot;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// The call that carries a bundle.
pub(super) const BUNDLE: &str = "/pontoonpb.EtcdBundles/Write";

/// A bundle stays a small message, which never waits for the leader's memory.
const BUNDLE_BYTES_MAX: usize = COUNTED_BYTES - 1;

/// The tag and the length of a write in a bundle take at most so much.
const FIELD_BYTES: usize = 4;

/// With these codes a leader refuses a whole bundle, before any write.
const REFUSALS: [Code; 3] = [Code::Unimplemented, Code::PermissionDenied, Code::InvalidArgument];

/// The fate of a write that was offered to a bundle.
pub(super) enum Fate {
    /// The write is made, or refused.
    Answered(EtcdOutcome),
    /// Nothing is written, and the call must be passed on by itself.
    Alone,
    /// The connection or the leader is gone. The write may have been made.
    Lost,
}

impl Fate {
    /// Nothing is written, and the client may try again.
    fn unled() -> Self {
        Self::Answered(refused_outcome(&leader_changed()))
    }
}

/// The bundles on one connection to the leader. Cheap to clone.
#[derive(Clone)]
pub(super) struct Bundles(Arc<Shared>);

struct Shared {
    channel: Channel,
    /// An entry for each caller with a bundle on its way, by the caller's name in the headers.
    next: Mutex<HashMap<Option<HeaderValue>, Bundle>>,
    /// The leader is of a release without bundles.
    are_unknown: AtomicBool,
}

#[derive(Default)]
struct Bundle {
    /// With the node's proof and the caller's name.
    headers: HeaderMap,
    writes: Vec<(RequestOp, oneshot::Sender<Fate>)>,
    bytes: usize,
}

impl Bundles {
    pub(super) fn new(channel: Channel) -> Self {
        let (next, are_unknown) = Default::default();
        Self(Arc::new(Shared { channel, next, are_unknown }))
    }

    /// Sends a write with the next bundle of the caller that `signed` names.
    pub(super) async fn send(&self, write: Write, signed: HeaderMap) -> Fate {
        let Some(fate) = self.add(RequestOp { request: Some(write) }, signed) else {
            return Fate::Alone;
        };
        fate.await.unwrap_or(Fate::Lost)
    }

    fn add(&self, write: RequestOp, signed: HeaderMap) -> Option<oneshot::Receiver<Fate>> {
        let bytes = write.encoded_len() + FIELD_BYTES;
        if self.0.are_unknown.load(Ordering::Relaxed) || bytes > BUNDLE_BYTES_MAX {
            return None;
        }
        let caller = signed.get(ON_BEHALF).cloned();
        let mut next = self.next();
        let bundle = next.entry(caller).or_insert_with_key(|caller| {
            tokio::spawn(self.clone().send_all(caller.clone()));
            Bundle::default()
        });
        if bundle.writes.len() == BUNDLE_WRITES_MAX || bundle.bytes + bytes > BUNDLE_BYTES_MAX {
            return None;
        }
        let (tell, fate) = oneshot::channel();
        bundle.writes.push((write, tell));
        bundle.bytes += bytes;
        bundle.headers = signed;
        Some(fate)
    }

    /// Sends a caller's bundles, until no write waits or the leader is lost.
    async fn send_all(self, caller: Option<HeaderValue>) {
        while let Some(bundle) = self.take(&caller) {
            if let Err(status) = self.call(bundle).await {
                tracing::debug!(%status, "a bundle of writes to etcd's keys was not passed on");
                // The next bundle would wait as long for a leader that has vanished.
                let unsent = self.next().remove(&caller).unwrap_or_default().writes;
                return unsent.into_iter().for_each(|(_, tell)| drop(tell.send(Fate::unled())));
            }
        }
    }

    fn take(&self, caller: &Option<HeaderValue>) -> Option<Bundle> {
        let mut next = self.next();
        let mut bundle = std::mem::take(next.get_mut(caller)?);
        // A caller that gave up must not find its write made later.
        bundle.writes.retain(|(_, tell)| !tell.is_closed());
        if bundle.writes.is_empty() {
            next.remove(caller);
            return None;
        }
        Some(bundle)
    }

    async fn call(&self, Bundle { headers, writes, .. }: Bundle) -> Result<(), Status> {
        let (writes, mut tells): (Vec<_>, Vec<_>) = writes.into_iter().unzip();
        let mut request = tonic::Request::new(EtcdBundle { writes });
        *request.metadata_mut() = MetadataMap::from_headers(headers);
        let mut leader =
            EtcdBundlesClient::new(self.0.channel.clone()).max_decoding_message_size(usize::MAX);
        let all_gave_up = async {
            for tell in &mut tells {
                tell.closed().await;
            }
        };
        let answer = tokio::select! {
            biased;
            answer = leader.write(request) => answer,
            () = all_gave_up => return Ok(()),
        };
        let fates: Vec<_> = match answer {
            Ok(answer) => answer.into_inner().outcomes.into_iter().map(Fate::Answered).collect(),
            Err(status) if status.message() == leader_changed().message() => {
                tells.iter().map(|_| Fate::unled()).collect()
            }
            Err(status) if REFUSALS.contains(&status.code()) => {
                let is_unknown = status.code() == Code::Unimplemented;
                self.0.are_unknown.fetch_or(is_unknown, Ordering::Relaxed);
                tells.iter().map(|_| Fate::Alone).collect()
            }
            Err(status) => return Err(status),
        };
        // A caller may have gone away.
        tells.into_iter().zip(fates).for_each(|(tell, fate)| drop(tell.send(fate)));
        Ok(())
    }

    fn next(&self) -> MutexGuard<'_, HashMap<Option<HeaderValue>, Bundle>> {
        self.0.next.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The answer to the call whose write had this outcome.
pub(super) fn answer(EtcdOutcome { response, code, message }: EtcdOutcome) -> Response {
    let reply = match response.and_then(|response| response.response) {
        Some(Written::ResponsePut(put)) => framed(&put),
        Some(Written::ResponseDeleteRange(delete)) => framed(&delete),
        Some(Written::ResponseTxn(txn)) => framed(&txn),
        None if code != 0 => return Status::new(code.into(), message).into_http(),
        Some(Written::ResponseRange(_)) | None => return lost_with_leader().into_http(),
    };
    let ok = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let frames = [Frame::data(reply), Frame::trailers(ok)];
    let mut response = Response::new(Body::new(Frames(frames.into_iter())));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

/// A reply and its trailers.
struct Frames(std::array::IntoIter<Frame<Bytes>, 2>);

impl hyper::body::Body for Frames {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.next().map(Ok))
    }
}

#[cfg(test)]
mod tests;
