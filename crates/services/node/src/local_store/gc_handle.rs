//! The safe points of a store, and the queue of its "gc" thread. Crate `gc` does the work.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::{KeyRange, TimeStamp};
use crossbeam_channel::{Receiver, Sender};
use storage::engine::{Cf, GarbageRule};
use storage::keys;
use tokio::sync::watch;
use txn::gc::{GcRule, GcState};
use txn::mvcc::Key;
use txn::{Abort, KeyError};

use crate::errors::Refusal;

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

fn refused(error: Abort) -> Refusal {
    KeyError::Abort(error).into()
}

/// GC state shared by the parts of a node. Cheap to clone.
#[derive(Clone)]
pub struct Gc {
    state: Arc<GcState>,
    replacing: Arc<Mutex<()>>,
    /// Both ends of the queue of the "gc" thread.
    pub tasks: (Sender<GcTask>, Receiver<GcTask>),
    stopping: Arc<AtomicBool>,
    /// Counts the completed sweeps of all regions.
    pub sweeps: Arc<AtomicU64>,
    removals: Arc<AtomicU64>,
    is_out_of_room: Arc<AtomicBool>,
    /// Set when the ratio has changed, until the placement driver knows.
    pub is_untold: watch::Sender<bool>,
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
            removals: Arc::default(),
            is_out_of_room: Arc::default(),
            is_untold: watch::Sender::new(false),
        }
    }

    /// The safe points known to the store.
    pub fn state(&self) -> &GcState {
        &self.state
    }

    /// Refuses a transaction or a read at `ts` of `key` that comes too late.
    pub fn check(&self, key: &Key, ts: TimeStamp) -> Result<(), Refusal> {
        self.state.check(key.data(), ts).map_err(refused)
    }

    /// The same for keys from `start` (region form) on, which lie in one keyspace if in any.
    pub fn check_range(&self, start: &[u8], ts: TimeStamp) -> Result<(), Refusal> {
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
        if matches!(task, GcTask::Compact(..)) {
            self.count_removal();
        }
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

    /// How often a sweep has deleted records, or a range was deleted.
    pub fn removals(&self) -> u64 {
        self.removals.load(Ordering::Relaxed)
    }

    /// Counts one for [`removals`](Self::removals).
    pub fn count_removal(&self) {
        self.removals.fetch_add(1, Ordering::Relaxed);
    }

    /// Says whether the disk is too full for the deletions that a sweep writes.
    pub fn set_out_of_room(&self, is_out: bool) {
        self.is_out_of_room.store(is_out, Ordering::Relaxed);
    }

    /// Whether the disk is too full for the deletions that a sweep writes.
    pub fn is_out_of_room(&self) -> bool {
        self.is_out_of_room.load(Ordering::Relaxed)
    }

    /// Whether [`stop`](Self::stop) was called.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }
}
