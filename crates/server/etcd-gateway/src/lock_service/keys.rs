//! etcd's keys as a contender uses them: calls and watches that outlast a change of leader. Has the
//! TTL of the lease for a caller that brings none.

use std::collections::VecDeque;
use std::time::Instant;

use etcd_api::{LEADER_TIMEOUT, LOOK_INTERVAL, no_leader, stopped};
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, RangeRequest, RangeResponse, ResponseHeader, TxnRequest,
    TxnResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use proto::mvccpb::Event;
use tokio::sync::watch;
use tonic::{Code, Status};

use crate::loopback::{Loopback, Replies, decode};

/// The time of the lease that a contender without a lease gets.
const LEASE_SECONDS: i64 = 60;

/// The way to the keys, for one call. Cheap to clone.
#[derive(Clone)]
pub(super) struct Keys {
    loopback: Loopback,
    closed: watch::Receiver<bool>,
}

impl Keys {
    pub(super) fn new(loopback: Loopback, closed: watch::Receiver<bool>) -> Self {
        Self { loopback, closed }
    }

    pub(super) async fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Status> {
        self.call("/etcdserverpb.KV/Range", request).await
    }

    /// Runs a transaction that does no harm if it runs twice.
    pub(super) async fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, Status> {
        self.call("/etcdserverpb.KV/Txn", request).await
    }

    /// The lease that a client named, or for 0 a new lease, which is not renewed.
    pub(super) async fn lease(&self, named: i64) -> Result<i64, Status> {
        if named != 0 {
            return Ok(named);
        }
        let request = LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 };
        Ok(self.call::<LeaseGrantResponse>("/etcdserverpb.Lease/LeaseGrant", &request).await?.id)
    }

    /// The changes that `watch` asks for. The watch names its first revision.
    pub(super) fn changes(&self, watch: WatchCreateRequest) -> Changes {
        Changes { keys: self.clone(), watch, replies: None, heard: VecDeque::new() }
    }

    /// Pauses after a `failure` that a new leader mends, and returns any other failure.
    pub(super) async fn outlast(&self, failure: Status) -> Result<(), Status> {
        // Only a client that asked not to wait hears `no leader`.
        if failure.code() != Code::Unavailable || failure.message() == no_leader().message() {
            return Err(failure);
        }
        self.until_closed(async {
            tokio::time::sleep(LOOK_INTERVAL).await;
            Ok(())
        })
        .await
    }

    /// Whether the node stops.
    pub(super) fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Repeats a call for as long as other calls wait for a leader.
    async fn call<R: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<R, Status> {
        let began = Instant::now();
        loop {
            match self.until_closed(self.loopback.call(path, request)).await {
                Err(failure) if began.elapsed() < LEADER_TIMEOUT => self.outlast(failure).await?,
                answer => return answer,
            }
        }
    }

    /// Ends `work` when the node stops, and gives a refusal the code that it has in these services.
    async fn until_closed<T>(
        &self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let mut closed = self.closed.clone();
        tokio::select! {
            biased;
            _ = closed.wait_for(|closed| *closed) => Err(stopped()),
            done = work => done.map_err(|status| match status.code() {
                Code::Unavailable => status,
                _ => Status::unknown(status.message()),
            }),
        }
    }
}

/// A watch that goes on where it was, whenever its stream breaks.
pub(super) struct Changes {
    keys: Keys,
    /// Begins behind the last event that was heard.
    watch: WatchCreateRequest,
    replies: Option<Replies>,
    heard: VecDeque<(Option<ResponseHeader>, Event)>,
}

impl Changes {
    /// The next event, with the header that it came with. `None`: its revision is compacted.
    pub(super) async fn next(&mut self) -> Result<Option<(Option<ResponseHeader>, Event)>, Status> {
        let keys = self.keys.clone();
        while self.heard.is_empty() {
            match keys.until_closed(self.receive()).await {
                Ok(reply) if reply.compact_revision != 0 => return Ok(None),
                Ok(reply) if reply.canceled => return Err(Status::unknown(reply.cancel_reason)),
                Ok(WatchResponse { header, events, .. }) => {
                    if let Some(last) = events.last().and_then(|event| event.kv.as_ref()) {
                        self.watch.start_revision = last.mod_revision + 1;
                    }
                    self.heard.extend(events.into_iter().map(|event| (header, event)));
                }
                Err(failure) => keys.outlast(failure).await?,
            }
        }
        Ok(self.heard.pop_front())
    }

    async fn receive(&mut self) -> Result<WatchResponse, Status> {
        let mut replies = match self.replies.take() {
            Some(replies) => replies,
            None => {
                let request_union = Some(RequestUnion::CreateRequest(self.watch.clone()));
                let request = WatchRequest { request_union };
                self.keys.loopback.open_with("/etcdserverpb.Watch/Watch", &request).await?
            }
        };
        let reply = replies.next().await?.ok_or_else(stopped)?;
        self.replies = Some(replies);
        decode(reply)
    }
}
