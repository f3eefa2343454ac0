//! The way to one store: connect, send, and again after a pause.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::StoreId;
use futures_util::stream;
use proto::tikvpb::tikv_client::TikvClient;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::TransportParts;
use crate::connect::{LinkError, Way, connect_for_messages, signed};
use crate::outlet::Outlet;
use crate::wire::{FrameReader, await_end};

/// The shortest pause before a store is connected to again.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest. A store that comes back is reached within this time: a group may wait for its vote.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A pause is this part of the time for which the store has been away. In a rolling restart the
/// next store stops moments after a store is back, and their groups then need the store.
const PAUSE_PARTS: u32 = 20;

/// A connection that lasts so long has proved itself: neither cluster nor store are the wrong ones.
const SETTLED_AFTER: Duration = Duration::from_millis(500);

/// The stores that the log has called unreachable. All lanes share the set, so that an outage is
/// one line.
pub(crate) type Absent = Arc<Mutex<BTreeSet<StoreId>>>;

/// The task that empties the queue of one store.
pub(crate) struct Link {
    store: StoreId,
    outlet: Arc<Outlet>,
    parts: Arc<TransportParts>,
    absent: Absent,
    /// When the first of the failures since the last settled connection came.
    away_since: Option<Instant>,
}

impl Link {
    pub(crate) fn new(
        store: StoreId,
        outlet: Arc<Outlet>,
        parts: Arc<TransportParts>,
        absent: Absent,
    ) -> Self {
        Self { store, outlet, parts, absent, away_since: None }
    }

    /// Runs until it is aborted.
    pub(crate) async fn run(mut self) {
        loop {
            self.outlet.queue.wait_filled().await;
            let error = self.connection().await;
            let lost = self.outlet.queue.fail();
            let store = self.store;
            if self.absent().insert(store) {
                tracing::warn!(%store, %error, dropped = lost.messages, "store is unreachable");
            } else {
                tracing::debug!(%store, %error, dropped = lost.messages, "still unreachable");
            }
            self.parts.note(store, lost);
            let away = self.away_since.get_or_insert_with(Instant::now).elapsed();
            tokio::time::sleep(pause_after(away)).await;
        }
    }

    fn absent(&self) -> MutexGuard<'_, BTreeSet<StoreId>> {
        self.absent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a connection until it ends.
    async fn connection(&mut self) -> LinkError {
        let outlet = self.outlet.clone();
        match connect_for_messages(&self.parts, self.store).await {
            Ok(Way::Wire(reader, writer)) => {
                outlet.set_wire(Some(writer)).await;
                let error = self.settling(over_wire(&outlet, reader)).await;
                outlet.set_wire(None).await;
                error
            }
            Ok(Way::Grpc(client)) => {
                let parts = self.parts.clone();
                self.settling(over_grpc(outlet, &parts, client)).await
            }
            Err(error) => error,
        }
    }

    /// Waits for the end of a connection, and notes when the connection has proved itself.
    async fn settling(&mut self, connection: impl Future<Output = LinkError>) -> LinkError {
        if self.absent().contains(&self.store) {
            self.parts.returns.note();
        }
        let mut connection = std::pin::pin!(connection);
        if let Ok(error) = tokio::time::timeout(SETTLED_AFTER, connection.as_mut()).await {
            return error;
        }
        self.away_since = None;
        self.outlet.queue.settle();
        match self.absent().remove(&self.store) {
            true => tracing::info!(store = %self.store, "store is reachable again"),
            false => tracing::debug!(store = %self.store, "connected"),
        }
        connection.await
    }
}

async fn over_wire(outlet: &Outlet, reader: FrameReader) -> LinkError {
    LinkError::Wire(tokio::select! {
        biased;
        why = await_end(reader) => why,
        Err(error) = outlet.write_rest() => error.to_string(),
    })
}

async fn over_grpc(
    outlet: Arc<Outlet>,
    parts: &TransportParts,
    mut client: TikvClient<Channel>,
) -> LinkError {
    // Once this function returns, the connection takes no more messages from the queue, even if
    // the connection's own task lives on.
    let (_alive, ended) = oneshot::channel::<()>();
    let batches = stream::unfold((outlet, ended), |(outlet, mut ended)| async move {
        let batch = tokio::select! {
            biased;
            _ = &mut ended => return None,
            batch = outlet.queue.next_batch() => batch,
        };
        Some((outlet.encode(batch), (outlet, ended)))
    });
    match client.batch_raft(signed(parts, batches)).await {
        Ok(_) => LinkError::Closed,
        Err(status) => status.into(),
    }
}

/// The pause before the next try to reach a store that has been `away` for so long.
fn pause_after(away: Duration) -> Duration {
    (away / PAUSE_PARTS).clamp(PAUSE_MIN, PAUSE_MAX)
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
