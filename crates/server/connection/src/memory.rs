//! The node's memory, as a connection uses it. The large frames of an answer count until the
//! connection has sent them. Has the timeout after which a client that leaves responses unread is
//! disconnected.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use node::memory::{COUNTED_BYTES, MemoryBudget, Unsent};
use runtime::Runtime;

/// A client that leaves an answer unread for so long, while reads of other clients wait for its
/// memory, loses its connection.
pub const UNREAD_MAX: Duration = Duration::from_secs(30);

/// The node's budget, for one connection.
pub struct Memory {
    /// Shared by all connections of the node.
    pub budget: MemoryBudget,
    pub(crate) runtime: Runtime,
    /// Shared with each counted frame that was made since the last look at unread frames.
    period: Mutex<Arc<()>>,
}

impl Memory {
    /// The account of a new connection.
    pub fn new(budget: MemoryBudget, runtime: Runtime) -> Arc<Self> {
        Arc::new(Self { budget, runtime, period: Mutex::default() })
    }

    /// Returns when a frame is unsent for at least `patience` while large reads wait for clients.
    pub async fn until_stalled(&self, patience: Duration) {
        let mut earlier: Vec<Arc<()>> = Vec::new();
        loop {
            earlier.push(std::mem::take(&mut *self.period()));
            self.runtime.sleep(patience).await;
            earlier.retain(|period| Arc::strong_count(period) > 1);
            if !earlier.is_empty() && self.budget.waits_for_clients() {
                return;
            }
        }
    }

    fn count(&self, data: Bytes) -> Bytes {
        if data.len() < COUNTED_BYTES {
            return data;
        }
        let charged = self.budget.unsent(data.len());
        Bytes::from_owner(CountedFrame { data, _charged: charged, _period: self.period().clone() })
    }

    fn period(&self) -> MutexGuard<'_, Arc<()>> {
        self.period.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The body of an answer.
pub struct Counted {
    /// The frames, as the service produces them.
    pub body: Body,
    /// The account that large frames are charged to.
    pub memory: Arc<Memory>,
    /// Counts a heavy reply until its frame does: further reads would begin while it is encoded.
    pub encoding: Option<Unsent>,
}

/// h2 drops a frame when its last byte is written, or when the client has gone.
struct CountedFrame {
    data: Bytes,
    _charged: Unsent,
    _period: Arc<()>,
}

impl AsRef<[u8]> for CountedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let _encoded = self.encoding.take();
        Poll::Ready(frame).map_ok(|frame| frame.map_data(|data| self.memory.count(data)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use runtime::clock::Clock;

    use super::*;

    #[tokio::test]
    async fn only_a_connection_whose_unread_answer_holds_up_reads_is_stalled() {
        let (budget, runtime) = (MemoryBudget::default(), Runtime::tokio(Clock::start()));
        budget.set(8 << 20, 8 << 20);
        let [slow, quick] = [(); 2].map(|()| Memory::new(budget.clone(), runtime.clone()));
        let is_stalled = async |memory: &Memory| {
            let stalled = memory.until_stalled(Duration::from_millis(1));
            runtime.timeout(Duration::from_millis(50), stalled).await.is_some()
        };
        let _first = slow.count(vec![0; 1 << 20].into());
        assert!(!is_stalled(&slow).await, "no read waits");
        let _second = slow.count(vec![0; 1 << 20].into());
        drop(quick.count(vec![0; 1 << 20].into()));
        assert!(!is_stalled(&quick).await && is_stalled(&slow).await);
    }
}
