//! Garbage collection (GC) on a node: when it learns of safe points, and what then collects.
//!
//! ```text
//!   placement ── safe points, every gc.poll-interval ──> GcState ──> RocksDB's compactions ask it
//!                                          │
//!                                          └─ moved? ──> "gc" thread: sweeps region after region
//!   jobs (data of a region removed), DeleteRange, UnsafeDestroyRange ──> "gc" thread: compacts
//!
//!   where the placement driver runs, and no client moves safe points: `rounds` does
//! ```
//!
//! `txn::gc` defines garbage and explains why each replica may drop it independently. The threads
//! of a node follow one rule: a sweep step reads the engine and then deletes the garbage found, and
//! a region's data must not be replaced in between. Code that replaces or removes the data of
//! ranges holds [`Gc::replacing`](node::local_store::Gc::replacing), and so does a step.
//!
//! Layer `services`: may use `common`, `client`, `engine`, `logic`, `backup` and other services,
//! but nothing of `server`. Of the services it uses `node`, which holds the safe points, and `kv`.
//!
//! Where to start: [`poll()`] for safe points, [`Sweeper`] for the "gc" thread, then [`rounds()`].

mod pause;
pub mod poll;
mod reclaims;
pub mod rounds;
mod sweeper;

use std::time::Duration;

use kv::txn::TxnService;
use node::PlacementLink;
use runtime::{OnFatal, Task};
pub use txn::gc::RATIO_THRESHOLD;

pub use self::pause::{paused_label, set_ratio_threshold};
use self::poll::Poll;
use self::rounds::Rounds;
pub use self::sweeper::Sweeper;

/// The task that asks placement for safe points, once in `interval`, and tells it of pauses.
pub fn poll(link: PlacementLink, interval: Duration, on_fatal: OnFatal) -> Task {
    let gc = link.host().store().gc().clone();
    let pauses = pause::tell_changes(link.clone());
    Box::pin(async move {
        tokio::select! {
            biased;
            () = Poll { link, gc, interval, on_fatal }.run() => {}
            () = pauses => {}
        }
    })
}

/// The task that moves safe points where no client does. To be started once placement knows the
/// life time that this store tells.
pub fn rounds(link: PlacementLink, txn: TxnService) -> Task {
    Box::pin(Rounds::new(link, txn).run())
}
