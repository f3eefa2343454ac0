//! Cancellation of snapshots. The requester may cancel at any time, and the builders run on other
//! threads, so they poll.

use std::sync::{Arc, Weak};

/// Somebody wants a snapshot, as long as this exists.
#[derive(Debug, Default)]
pub struct Wish(Arc<()>);

impl Wish {
    /// A handle for the builder to poll.
    pub fn seen(&self) -> WishSeen {
        WishSeen(Arc::downgrade(&self.0))
    }
}

/// The builder's handle on a [`Wish`].
#[derive(Clone, Debug)]
pub struct WishSeen(Weak<()>);

impl WishSeen {
    /// Whether the snapshot is still wanted. Cheap enough to poll often.
    pub fn stands(&self) -> bool {
        self.0.strong_count() > 0
    }
}
