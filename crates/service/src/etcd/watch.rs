//! `etcdserverpb.Watch`: a stream of watches, told of changes as they are committed.
//!
//! The stream ends with an error that clients come again after: when the placement driver leaves
//! this node, and when the node stops. They go on at the revision after the last that they heard.

use std::future::ready;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use placement::Placement;
use placement::etcd::Watches;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::watch_server::Watch;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::watch;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::Etcd;
use super::status::{leader_changed, stopped};

/// Watches that want to hear of progress are looked at this often.
const PROGRESS_LOOK: Duration = Duration::from_secs(30);

#[tonic::async_trait]
impl Watch for Etcd {
    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<BoxStream<WatchResponse>>, Status> {
        Ok(Response::new(Box::pin(self.watching(Box::pin(request.into_inner())).answers())))
    }
}

impl Etcd {
    /// The responses of a single watch, until the watch is cancelled or fails.
    pub(crate) fn watch_one(
        &self,
        create: WatchCreateRequest,
    ) -> impl Stream<Item = Result<WatchResponse, Status>> + Send + use<> {
        let request_union = Some(RequestUnion::CreateRequest(create));
        let request = ready(Ok(WatchRequest { request_union }));
        self.watching(Box::pin(stream::once(request))).answers()
    }

    fn watching(&self, requests: BoxStream<WatchRequest>) -> Watching {
        Watching {
            etcd: self.clone(),
            requests,
            requests_ended: false,
            watches: Watches::default(),
            changed: self.queue.changed(),
            leads: self.queue.host().leads(),
            closed: self.closed.clone(),
        }
    }
}

struct Watching {
    etcd: Etcd,
    requests: BoxStream<WatchRequest>,
    /// The client has ended its side. Its watches go on.
    requests_ended: bool,
    watches: Watches,
    changed: watch::Receiver<()>,
    leads: watch::Receiver<bool>,
    closed: watch::Receiver<bool>,
}

impl Watching {
    fn answers(self) -> impl Stream<Item = Result<WatchResponse, Status>> + Send {
        // The state `None` ends the stream.
        stream::unfold(Some(self), |state| async move {
            let mut watching = state?;
            let answer = watching.next().await?;
            let next = answer.is_ok().then_some(watching);
            Some((answer, next))
        })
    }

    /// The next answer; `None` when the client has ended its side and no watch is left.
    async fn next(&mut self) -> Option<Result<WatchResponse, Status>> {
        let runtime = self.etcd.runtime().clone();
        loop {
            self.changed.mark_unchanged();
            self.leads.mark_unchanged();
            let host = self.etcd.queue.host();
            let watches = &mut self.watches;
            match host.read(Placement::etcd).map(|keys| watches.next(&keys, host.now())) {
                Ok(Some(mut answer)) => {
                    self.etcd.complete(&mut answer.header);
                    return Some(Ok(answer));
                }
                Ok(None) if self.requests_ended && self.watches.is_empty() => return None,
                Ok(None) => {}
                Err(_) => return Some(Err(leader_changed())),
            }
            tokio::select! {
                _ = self.closed.wait_for(|closed| *closed) => return Some(Err(stopped())),
                // The senders live as long as the node.
                _ = self.leads.changed() => {}
                _ = self.changed.changed() => {}
                () = runtime.sleep(PROGRESS_LOOK) => {}
                request = self.requests.next(), if !self.requests_ended => {
                    let request = match request {
                        Some(Ok(request)) => request,
                        Some(Err(status)) => return Some(Err(status)),
                        None => {
                            self.requests_ended = true;
                            continue;
                        }
                    };
                    let host = self.etcd.queue.host();
                    let watches = &mut self.watches;
                    match host.read(Placement::etcd) {
                        Ok(keys) => watches.take(&keys, request, host.now()),
                        Err(_) => return Some(Err(leader_changed())),
                    }
                }
            }
        }
    }
}
