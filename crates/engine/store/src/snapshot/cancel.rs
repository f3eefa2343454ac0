//! Cancellation of snapshots. The requester may cancel at any time, and the builders run on other
//! threads, so they poll.

use std::sync::{Arc, Weak};

/// Held by the requester of a snapshot. Dropping the value cancels the build.
#[derive(Debug, Default)]
pub struct CancelOnDrop(Arc<()>);

impl CancelOnDrop {
    /// A handle for the builder to poll.
    pub fn token(&self) -> CancelToken {
        CancelToken(Arc::downgrade(&self.0))
    }
}

/// The builder's handle on a [`CancelOnDrop`].
#[derive(Clone, Debug)]
pub struct CancelToken(Weak<()>);

impl CancelToken {
    /// Whether the requester has cancelled. Cheap enough to poll often.
    pub fn is_cancelled(&self) -> bool {
        self.0.strong_count() == 0
    }
}
