//! The way of a simulated node's service to other nodes: its calls are messages that may be late or
//! lost, and what the placement driver answers comes in the product's types.

use std::sync::Arc;
use std::time::Duration;

use base::StoreId;
use client::{LinkError, StoreReply, StoreRequest};
use external::Storage;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, stream};
use node::Network;
use node::network::{Failure, Inbound, PlacementAnswer, PlacementCall};
use proto::backup::storage_backend::Backend;
use proto::deadlock::{DeadlockRequest, DeadlockResponse};
use proto::import_sstpb::import_sst_server::ImportSst;
use proto::pontoonpb::backups_server::Backups;
use proto::pontoonpb::{FollowRequest, FollowResponse, WorkRequest, WorkResponse};
use proto::{import_sstpb, kvrpcpb, metapb, pdpb};
use tokio::sync::mpsc;

use crate::cluster::platform::bucket::Bucket;
use crate::cluster::platform::errand::Errand;
use crate::cluster::platform::executor::{News, Port};
use crate::cluster::platform::messages::{Reply, Reports, Request};

/// A call to the placement driver that is not answered in this time is sent again.
const CALL_PATIENCE: Duration = Duration::from_millis(1_500);

/// Messages of a stream that may wait for the other side.
const STREAM_MESSAGES_MAX: usize = 64;

/// A lost message of a stream is sent again after this time, ...
const SEND_AGAIN: Duration = Duration::from_millis(200);

/// ... so many times before the stream ends.
const SENT_MAX: usize = 10;

/// A message of a stream between stores arrives within this time, or the stream ends.
const STREAM_PATIENCE: Duration = Duration::from_secs(2);

/// The way of a node's service to other nodes.
pub(crate) struct NodeNetwork {
    pub(crate) port: Port,
    /// The bucket of a run with backups.
    pub(crate) bucket: Option<Bucket>,
}

/// Carries messages to a store, in their order, until one is lost or nobody takes them there.
pub(crate) async fn carry<T: Send>(
    port: Port,
    to: StoreId,
    messages: impl Stream<Item = T> + Send + Unpin,
    there: mpsc::Sender<T>,
) {
    // Queued messages travel together.
    let mut messages = messages.ready_chunks(STREAM_MESSAGES_MAX);
    while let Some(batch) = messages.next().await {
        let mut sent = 0;
        while !port.travel(to).await {
            sent += 1;
            if sent == SENT_MAX {
                return;
            }
            port.sleep(SEND_AGAIN).await;
        }
        for message in batch {
            if there.send(message).await.is_err() {
                return;
            }
        }
    }
}

impl Network for NodeNetwork {
    fn store(
        &self,
        to: StoreId,
        request: StoreRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<StoreReply, LinkError>> {
        Box::pin(async move {
            let request = Request::Store(Box::new(request));
            match self.port.call_node(Some(to), request, patience).await {
                Some(Reply::Store(reply)) => Ok(*reply),
                Some(_) => Err(LinkError::Unsent("no connection".to_owned())),
                None => Err(LinkError::Lost("no answer".to_owned())),
            }
        })
    }

    fn check_leaders(
        &self,
        to: StoreId,
        claims: kvrpcpb::CheckLeaderRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Option<kvrpcpb::CheckLeaderResponse>> {
        Box::pin(async move {
            let request = Request::Claims(Box::new(claims));
            match self.port.call_node(Some(to), request, patience).await? {
                Reply::Agreed(agreed) => Some(*agreed),
                _ => None,
            }
        })
    }

    fn has_files(
        &self,
        to: StoreId,
        files: import_sstpb::MultiIngestRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<import_sstpb::IngestResponse, LinkError>> {
        let errand = Errand::request(|node| async move {
            let answer = node.backups.import().multi_ingest(tonic::Request::new(files)).await;
            answer.map(tonic::Response::into_inner)
        });
        Box::pin(
            async move { Errand::outcome(self.port.call_node(Some(to), errand, patience).await) },
        )
    }

    fn work(
        &self,
        to: StoreId,
        task: WorkRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<WorkResponse, LinkError>> {
        let errand = Errand::request(|node| async move {
            node.backups.work(tonic::Request::new(task)).await.map(tonic::Response::into_inner)
        });
        // A lost message stands for a broken connection, which a real node notices soon.
        let patience = patience.min(STREAM_PATIENCE);
        Box::pin(
            async move { Errand::outcome(self.port.call_node(Some(to), errand, patience).await) },
        )
    }

    fn storage(&self, backend: &Backend) -> Result<Arc<dyn Storage>, String> {
        match (&self.bucket, backend) {
            (Some(bucket), Backend::S3(s3)) => Ok(bucket.open(&s3.prefix, &self.port)),
            _ => Err("the run has no such storage".to_owned()),
        }
    }

    fn detector(
        &self,
        at: StoreId,
        reports: mpsc::Receiver<DeadlockRequest>,
    ) -> BoxFuture<'_, Option<Inbound<DeadlockResponse>>> {
        let answers =
            stream::unfold((self.port.clone(), reports), move |(port, mut reports)| async move {
                let waits = Request::Detect(Box::new(reports.recv().await?));
                match port.call_node(Some(at), waits, STREAM_PATIENCE).await? {
                    Reply::Detected(Some(found)) => {
                        Some((stream::iter(found.into_iter().map(Ok)), (port, reports)))
                    }
                    _ => None,
                }
            });
        Box::pin(ready(Some(answers.flatten().boxed())))
    }

    fn placement(
        &self,
        call: PlacementCall,
        patience: Duration,
    ) -> BoxFuture<'_, Result<PlacementAnswer, Failure>> {
        Box::pin(async move {
            let request = Request::Placement(Box::new(call));
            match self.port.call_node(None, request, patience.min(CALL_PATIENCE)).await {
                Some(Reply::Placement(answer)) => *answer,
                _ => Err(Failure::Passing("no answer".to_owned())),
            }
        })
    }

    fn region_heartbeats(
        &self,
        heartbeats: mpsc::Receiver<pdpb::RegionHeartbeatRequest>,
    ) -> BoxFuture<'_, Result<Inbound<pdpb::RegionHeartbeatResponse>, String>> {
        Box::pin(async move {
            let (there, theirs) = mpsc::channel(STREAM_MESSAGES_MAX);
            let (orders, ours) = mpsc::channel(STREAM_MESSAGES_MAX);
            let request = Request::Reports(Reports { heartbeats: theirs, orders });
            match self.port.call_node(None, request, CALL_PATIENCE).await {
                Some(Reply::Connected(to)) => {
                    let port = self.port.clone();
                    self.port.spawn(Box::pin(carry(port, to, received(heartbeats), there)));
                    Ok(received(ours).map(Ok).boxed())
                }
                _ => Err("no connection".to_owned()),
            }
        })
    }

    fn follow_access(
        &self,
        request: FollowRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<FollowResponse, String>> {
        let errand = Errand::request(move |node| async move {
            let answer = node.etcd.host().answer_follower(request).await;
            answer.map_err(|error| tonic::Status::unavailable(error.to_string()))
        });
        Box::pin(async move {
            let answer = Errand::outcome(self.port.call_node(None, errand, patience).await);
            answer.map_err(|error| error.to_string())
        })
    }

    fn forget_placement_leader(&self) {
        self.port.tell(News::NoPlacement);
    }

    fn is_there(&self, store: StoreId) -> BoxFuture<'_, bool> {
        Box::pin(self.port.knock(store))
    }

    fn remember(&self, stores: Vec<metapb::Store>) -> BoxFuture<'_, ()> {
        self.port.tell(News::Knows(stores.iter().map(|store| StoreId(store.id)).collect()));
        Box::pin(ready(()))
    }
}

/// Turns a channel's receiver into a stream.
pub(crate) fn received<T: Send + 'static>(channel: mpsc::Receiver<T>) -> BoxStream<'static, T> {
    let next =
        |mut channel: mpsc::Receiver<T>| async move { Some((channel.recv().await?, channel)) };
    stream::unfold(channel, next).boxed()
}
