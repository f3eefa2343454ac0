//! GC on a node: when it learns of safe points, and what then collects.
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
//! ranges holds [`Gc::replacing`], and so does a step.

mod destroy;
mod link;
mod poll;
mod rounds;
mod sweeper;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::{KeyRange, TimeStamp};
use crossbeam_channel::{Receiver, Sender};
use storage::engine::{Cf, GarbageRule};
use storage::keys;
use txn::gc::{GcRule, GcState};
use txn::mvcc::Key;
use txn::{Abort, KeyError};

use crate::errors::Refusal;
use crate::placement_link::PlacementLink;
use crate::runtime::{OnFatal, Task};
use crate::txn::TxnService;

use poll::Poll;
use rounds::Rounds;
pub use sweeper::Sweeper;

/// Tasks that wait for the "gc" thread.
const TASKS_MAX: usize = 1_024;

/// A request to the "gc" thread.
#[derive(Debug)]
pub enum GcTask {
    /// Safe points have moved: look at all regions.
    Sweep,
    /// Much was deleted in this range (engine form): give the space back.
    Compact(Cf, KeyRange),
    /// The node stops.
    Stop,
}

/// The task that asks placement for safe points, once in `interval`.
pub fn poll(link: PlacementLink, interval: Duration, on_fatal: OnFatal) -> Task {
    let gc = link.host().store().gc().clone();
    Box::pin(Poll { link, gc, interval, on_fatal }.run())
}

/// The task that moves safe points where no client does. To be started once placement knows the
/// life time that this store tells.
pub fn rounds(link: PlacementLink, txn: TxnService) -> Task {
    Box::pin(Rounds::new(link, txn).run())
}

fn refused(error: Abort) -> Refusal {
    KeyError::Abort(error).into()
}

/// GC state shared by the parts of a node. Cheap to clone.
#[derive(Clone)]
pub struct Gc {
    state: Arc<GcState>,
    replacing: Arc<Mutex<()>>,
    tasks: (Sender<GcTask>, Receiver<GcTask>),
    stopping: Arc<AtomicBool>,
    sweeps: Arc<AtomicU64>,
}

impl Default for Gc {
    fn default() -> Self {
        Self::new()
    }
}

impl Gc {
    /// Knows of no safe point.
    pub fn new() -> Self {
        Self {
            state: Arc::new(GcState::new()),
            replacing: Arc::default(),
            tasks: crossbeam_channel::bounded(TASKS_MAX),
            stopping: Arc::default(),
            sweeps: Arc::default(),
        }
    }

    /// The safe points known to the store.
    pub fn state(&self) -> &GcState {
        &self.state
    }

    /// Refuses a transaction or a read at `ts` of `key` that comes too late.
    pub(crate) fn check(&self, key: &Key, ts: TimeStamp) -> Result<(), Refusal> {
        self.state.check(key.data(), ts).map_err(refused)
    }

    /// The same for keys from `start` (region form) on, which lie in one keyspace if in any.
    pub(crate) fn check_range(&self, start: &[u8], ts: TimeStamp) -> Result<(), Refusal> {
        self.state.check(&keys::data_key(start), ts).map_err(refused)
    }

    /// For the engine, and for those who compare replicas.
    pub fn rule(&self) -> Arc<dyn GarbageRule> {
        Arc::new(GcRule::new(self.state.clone()))
    }

    /// Held while data of ranges are replaced or removed outside the log, and by a step of a sweep.
    pub fn replacing(&self) -> MutexGuard<'_, ()> {
        self.replacing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hands something to the "gc" thread. If too much waits there already it is left to the engine
    /// and to the next move of a safe point.
    pub fn ask(&self, task: GcTask) {
        if self.tasks.0.try_send(task).is_err() {
            tracing::debug!("the gc thread is busy");
        }
    }

    /// The next task for the "gc" thread, if one waits.
    pub fn next_task(&self) -> Option<GcTask> {
        self.tasks.1.try_recv().ok()
    }

    /// The node stops: nothing more is begun.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.ask(GcTask::Stop);
    }

    /// How often all regions were looked at for old versions.
    pub fn sweeps(&self) -> u64 {
        self.sweeps.load(Ordering::Relaxed)
    }

    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }
}
