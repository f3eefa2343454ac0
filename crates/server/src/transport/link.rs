//! The way to one store: connect, stream, and again after a pause.

use std::sync::Arc;
use std::time::Duration;

use base::StoreId;
use futures_util::{Stream, stream};
use proto::tikvpb::BatchRaftMessage;
use store::{alive_to_proto, credit_to_proto, raft_message_to_proto};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::TransportParts;
use super::connect::{LinkError, connect, signed};
use super::queue::{Batch, Queue};

/// The shortest pause before a store is connected to again.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest. A store that comes back is reached within this time: a group may wait for its vote.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A pause is this part of the time for which the store has been away. In a rolling restart the
/// next store stops moments after a store is back, and their groups then need the store.
const PAUSE_PARTS: u32 = 20;

/// A stream that lasts so long has proved itself: neither cluster nor store are the wrong ones.
const SETTLED_AFTER: Duration = Duration::from_millis(500);

/// The task that empties the queue of one store.
pub(super) struct Link {
    store: StoreId,
    queue: Arc<Queue>,
    parts: Arc<TransportParts>,
    /// When the first of the failures since the last settled stream came.
    away_since: Option<Instant>,
}

impl Link {
    pub(super) fn new(store: StoreId, queue: Arc<Queue>, parts: Arc<TransportParts>) -> Self {
        Self { store, queue, parts, away_since: None }
    }

    /// Runs until it is aborted.
    pub(super) async fn run(mut self) {
        loop {
            self.queue.wait_filled().await;
            let error = self.stream().await;
            let lost = self.queue.fail();
            let store = self.store;
            if lost.tell {
                tracing::warn!(%store, %error, dropped = lost.messages, "store is unreachable");
            } else {
                tracing::debug!(%store, %error, dropped = lost.messages, "still unreachable");
            }
            self.parts.note(store, lost);
            let away = self.away_since.get_or_insert_with(Instant::now).elapsed();
            tokio::time::sleep(pause_after(away)).await;
        }
    }

    /// Runs a connection until it ends.
    async fn stream(&mut self) -> LinkError {
        let mut client = match connect(&self.parts, self.store).await {
            Ok(client) => client,
            Err(error) => return error,
        };
        // Once this function returns, the connection takes no more messages from the queue, even if
        // the connection's own task lives on.
        let (_alive, ended) = oneshot::channel();
        let outgoing = batches(self.queue.clone(), self.parts.clone(), ended);
        let call = client.batch_raft(signed(&self.parts, outgoing));
        let mut call = std::pin::pin!(call);
        let outcome = tokio::select! {
            outcome = call.as_mut() => outcome,
            () = tokio::time::sleep(SETTLED_AFTER) => {
                self.away_since = None;
                self.queue.settle();
                tracing::debug!(store = %self.store, "connected");
                call.await
            }
        };
        match outcome {
            Ok(_) => LinkError::Closed,
            Err(status) => status.into(),
        }
    }
}

/// The pause before the next try to reach a store that has been `away` for so long.
fn pause_after(away: Duration) -> Duration {
    (away / PAUSE_PARTS).clamp(PAUSE_MIN, PAUSE_MAX)
}

/// Batches from the queue, until the sender of `ended` is dropped.
fn batches(
    queue: Arc<Queue>,
    parts: Arc<TransportParts>,
    ended: oneshot::Receiver<()>,
) -> impl Stream<Item = BatchRaftMessage> + Send {
    stream::unfold((queue, parts, ended), |(queue, parts, mut ended)| async move {
        let Batch { messages, bytes, alive, credits } = tokio::select! {
            biased;
            _ = &mut ended => return None,
            batch = queue.next_batch() => batch,
        };
        let counters = parts.metrics.transport();
        counters.sent.add(messages.len());
        counters.sent_bytes.add(bytes);
        let messages = messages.into_iter().map(raft_message_to_proto);
        let behind = alive.map(alive_to_proto).into_iter();
        let behind = behind.chain(credits.into_iter().map(credit_to_proto));
        let msgs = messages.chain(behind).collect();
        Some((BatchRaftMessage { msgs, ..Default::default() }, (queue, parts, ended)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restarted_store_is_reached_soon_and_a_dead_store_is_tried_seldom() {
        let pause_ms = |away_s| pause_after(Duration::from_secs(away_s)).as_millis();
        assert_eq!([0, 2, 10, 3_600].map(pause_ms), [50, 100, 500, 1_000]);
    }
}
