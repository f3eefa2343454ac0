//! Timestamps from the placement driver on another node. Requests that arrive during one call
//! share the next, so each timestamp is still taken after its request has begun.

use std::time::Duration;

use client::{LinkError, Task};
use membership::Remote;
use proto::pdpb::{RequestHeader, Timestamp, TsoRequest, TsoResponse};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

/// Requests that share a call. Further requests wait.
const BATCH_MAX: usize = 1_024;

/// About an election: after it the leader is looked for anew.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

type Waiter = oneshot::Sender<Result<Timestamp, LinkError>>;

pub(super) struct Timestamps(mpsc::Sender<Waiter>);

impl Timestamps {
    /// The task makes the calls.
    pub(super) fn new(remote: Remote) -> (Self, Task) {
        let (sender, waiters) = mpsc::channel(BATCH_MAX);
        (Self(sender), Box::pin(Leader { remote, stream: None }.serve(waiters)))
    }

    pub(super) async fn next(&self) -> Result<TsoResponse, LinkError> {
        let stopped = || LinkError::Unsent("the node stops".to_owned());
        let (waiter, answer) = oneshot::channel();
        self.0.send(waiter).await.map_err(|_| stopped())?;
        let timestamp = Some(answer.await.map_err(|_| stopped())??);
        Ok(TsoResponse { count: 1, timestamp, ..Default::default() })
    }
}

struct Leader {
    remote: Remote,
    /// Has no unanswered request: a call takes it, and puts it back only with its answer.
    stream: Option<(mpsc::UnboundedSender<TsoRequest>, Streaming<TsoResponse>)>,
}

impl Leader {
    async fn serve(mut self, mut waiters: mpsc::Receiver<Waiter>) {
        let mut batch = Vec::new();
        while waiters.recv_many(&mut batch, BATCH_MAX).await > 0 {
            let last = tokio::time::timeout(CALL_TIMEOUT, self.take(batch.len() as u32)).await;
            let last = last.unwrap_or_else(|_| Err("no timestamp in time".to_owned()));
            let last = last.map_err(LinkError::Lost).inspect_err(|_| self.remote.forget_leader());
            for (below, waiter) in (0..).zip(batch.drain(..).rev()) {
                let own = last.clone().map(|it| Timestamp { logical: it.logical - below, ..it });
                // A request that has stopped waiting needs none.
                let _ = waiter.send(own);
            }
        }
    }

    /// The last of `count` timestamps, which share their millisecond.
    async fn take(&mut self, count: u32) -> Result<Timestamp, String> {
        let (cluster_id, caller_id) = (self.remote.cluster_id().0, proto::OWN_CALLER.to_owned());
        let header = Some(RequestHeader { cluster_id, caller_id, ..Default::default() });
        let failed = |status: Status| LinkError::from(&status).to_string();
        let ended = "the stream of timestamps has ended";
        let (requests, mut answers) = match self.stream.take() {
            Some(open) => open,
            None => {
                let (requests, outbound) = mpsc::unbounded_channel();
                let mut leader = self.remote.leader().await?;
                let answers = leader.tso(UnboundedReceiverStream::new(outbound)).await;
                (requests, answers.map_err(failed)?.into_inner())
            }
        };
        requests.send(TsoRequest { header, count, ..Default::default() }).map_err(|_| ended)?;
        let answer = answers.message().await.map_err(failed)?;
        let last = answer.and_then(|answer| answer.timestamp).ok_or(ended)?;
        self.stream = Some((requests, answers));
        Ok(last)
    }
}
