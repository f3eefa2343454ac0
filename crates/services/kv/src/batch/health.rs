//! The store's health, which clients read from the messages of a stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node::StoreHandle;
use proto::kvrpcpb;

/// The store's health, as clients are told of it.
#[derive(Clone)]
pub(crate) struct Health {
    store: StoreHandle,
    /// Number of the last answer. Clients drop answers with a lower number than the last one, also
    /// after a restart of the store: so the first number is the time.
    sequence: Arc<AtomicU64>,
}

impl Health {
    pub(crate) fn new(store: StoreHandle) -> Self {
        let sequence = Arc::new(AtomicU64::new(store.runtime().wall_ms()));
        Self { store, sequence }
    }

    /// How it is now.
    pub(crate) fn feedback(&self) -> kvrpcpb::HealthFeedback {
        kvrpcpb::HealthFeedback {
            store_id: self.store.store_id().0,
            feedback_seq_no: self.sequence.fetch_add(1, Ordering::Relaxed) + 1,
            slow_score: self.store.metrics().slow_score(self.store.runtime().now()).into(),
        }
    }

    /// The answer to `GetHealthFeedback`.
    pub(crate) fn answer(&self) -> kvrpcpb::GetHealthFeedbackResponse {
        let health_feedback = Some(self.feedback());
        kvrpcpb::GetHealthFeedbackResponse { health_feedback, ..Default::default() }
    }
}
