//! The data from which a transactional read is answered, and the thread on which the read runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use node::errors::{Refusal, txn_refusal};
use node::local_store::ReadGuard;
use node::memory::AnswerMeter;
use node::metering::Stopwatch;
use storage::engine::{EngineErrorKind, Snapshot};
use txn::mvcc::{Key, Lock, Reader};
use txn::{ApiVersion, NoRoom, TxnError};

use crate::read_pool::{read_in_turn, read_on_pool};
use crate::request::{INLINE_MAX, Target};

/// Nothing that happens to the region matters any more: the snapshot was taken in time.
pub(super) struct Source {
    target: Target,
    guard: ReadGuard,
    snapshot: Arc<dyn Snapshot>,
    /// The leader's locks in memory, for reads that look for locks.
    locks: BTreeMap<Key, Lock>,
}

impl Source {
    pub(super) fn new(
        target: &Target,
        guard: ReadGuard,
        locks: BTreeMap<Key, Lock>,
    ) -> Result<Self, Refusal> {
        let snapshot = guard.snapshot();
        guard.check()?;
        Ok(Self { target: *target, guard, snapshot, locks })
    }

    /// Reads on the caller's thread. `None`: the read needs files, more time, or a wait for memory.
    pub(super) fn read_now<T>(
        &self,
        read: impl FnOnce(&mut Reader<'_>) -> Result<T, TxnError>,
    ) -> Option<Result<T, Refusal>> {
        let store = self.guard.store();
        let started = store.runtime().now();
        let is_long = || store.runtime().now().since(started) >= INLINE_MAX;
        let in_memory = self.snapshot.in_memory();
        let snapshot = in_memory.as_deref().unwrap_or(&*self.snapshot);
        match self.read(snapshot, &is_long, &store.memory().answer(), read) {
            Err(TxnError::Interrupted | TxnError::NoRoom(NoRoom::Busy)) => None,
            Err(TxnError::Engine(error)) if error.kind == EngineErrorKind::Uncached => None,
            found => Some(found.map_err(|error| txn_refusal(error, self.guard.region()))),
        }
    }

    /// Reads where it may take long. A read that had to wait for memory runs again.
    pub(super) async fn read_later<T: Send + 'static>(
        self,
        read: impl Fn(&mut Reader<'_>) -> Result<T, TxnError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let (store, target) = (self.guard.store().clone(), self.target);
        read_in_turn(&store, &target, move |meter| self.read_in_time(meter, &read)).await
    }

    /// The same for a read that cannot run again, and bounds its own memory.
    pub(super) async fn read_once<T: Send + 'static>(
        self,
        read: impl FnOnce(&mut Reader<'_>) -> Result<T, TxnError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let (store, target) = (self.guard.store().clone(), self.target);
        let meter = store.memory().answer().with_priority(target.priority);
        read_on_pool(&store, &target, move || self.read_in_time(&meter, read)).await
    }

    fn read_in_time<T>(
        &self,
        meter: &AnswerMeter,
        read: impl FnOnce(&mut Reader<'_>) -> Result<T, TxnError>,
    ) -> Result<T, Refusal> {
        let is_late = || self.target.is_late(self.guard.store().runtime());
        let found = self.read(&*self.snapshot, &is_late, meter, read);
        found.map_err(|error| txn_refusal(error, self.guard.region()))
    }

    fn read<T>(
        &self,
        snapshot: &dyn Snapshot,
        interrupted: &dyn Fn() -> bool,
        meter: &AnswerMeter,
        read: impl FnOnce(&mut Reader<'_>) -> T,
    ) -> T {
        let stopwatch = self.guard.store().metering().stopwatch(self.target.account);
        let interrupted = || {
            stopwatch.iter().for_each(Stopwatch::lap);
            interrupted()
        };
        let room = |bytes| meter.reach(bytes);
        let has_raw_keys = self.guard.store().api_version() != ApiVersion::V2;
        let reader = Reader::new(snapshot, self.guard.region()).with_memory_locks(&self.locks);
        let reader = reader.interrupted_by(&interrupted).within(&room);
        read(&mut reader.filling_cache(self.target.fills_cache).beside_raw_keys(has_raw_keys))
    }
}
