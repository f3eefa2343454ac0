//! The "gc" thread: sweeps, and compacts where much was deleted.
//!
//! It takes its time: after each step it rests for several times as long as the step kept a
//! processor busy, so that it costs a fraction of a core however much there is, and gets on as fast
//! on a busy machine. A region is read when enough of it must be garbage by now: how much that is
//! follows from what the last sweep left there, and from what was written since.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::{Instant, KeyRange, RegionId, TimeStamp};
use crossbeam_channel::RecvTimeoutError;
use node::local_store::{Gc, GcTask, Mailbox};
use node::metrics::Metrics;
use node::metrics::jobs::BackgroundJob;
use runtime::OnFatal;
use runtime::clock::Clock;
use storage::engine::{Cf, Engine, EngineError, EngineErrorKind};
use storage::keys;
use store::{RECLAIM_BYTES_MIN, RegionView, RegionViews, ShardInput};
use txn::gc::{Outlook, SafePoints, Sweep};

use crate::reclaims::Reclaims;

/// Records that a step looks at.
const STEP_RECORDS: u64 = 4_096;

/// A step is followed by a rest of so many times the processor time that it took ...
const REST_FACTOR: u32 = 4;
/// ... or by this factor if half of the records seen were garbage.
const REST_FACTOR_BUSY: u32 = 1;

/// Time between two looks at the deleted ranges that wait.
const RECLAIM_LOOK: Duration = Duration::from_millis(100);

/// A region is swept when one in so many of its records or bytes may be garbage: a sweep reads all
/// records ...
const GARBAGE_SHARE: u64 = 4;
/// ... or if the last time was so long ago ...
const SWEEP_INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// ... or if the disk is full, or the region has so few records that it does not matter.
const RECORDS_FEW: u64 = 10_000;

/// So many records that the thread has deleted are worth merging away, as they slow reads down.
/// The room of large values comes back without this, by the files' share of dead bytes.
const COMPACT_DEAD_MIN: u64 = 10_000;
/// The deleted records must also be one for so many that are left. In a region that is written to,
/// RocksDB has reasons of its own to merge, and there must be as many as are left.
const COMPACT_DEAD_SHARE: u64 = 4;

/// Where the thread works.
pub struct Sweeper {
    /// The safe points and the thread's requests.
    pub gc: Gc,
    /// The engine to sweep.
    pub engine: Arc<dyn Engine>,
    /// The regions.
    pub views: Arc<RegionViews>,
    /// The node's clock.
    pub clock: Clock,
    /// Told of sweeps and compactions that fail.
    pub metrics: Arc<Metrics>,
    /// Told where much is gone.
    pub mailbox: Mailbox,
    /// Processor time used by the calling thread, excluding time spent waiting for a processor.
    pub processor_time: fn() -> Duration,
    /// Told if the engine fails.
    pub on_fatal: OnFatal,
}

/// State that the thread keeps between sweeps.
#[derive(Default)]
struct Memory {
    regions: BTreeMap<RegionId, Swept>,
    /// Safe points moved while it was sweeping.
    again: bool,
    deleted: Reclaims,
}

/// A region that was swept.
struct Swept {
    generation: (u64, u32),
    version: u64,
    /// Keys that were written to it before.
    written: u64,
    at: Instant,
    outlook: Outlook,
    /// Records that the thread has deleted, and that may still lie in files.
    dead: u64,
    /// Keys that were written when the thread came by the last time.
    seen_written: u64,
}

impl Swept {
    fn is_of(&self, view: &RegionView) -> bool {
        (self.generation, self.version) == (view.generation, view.region.epoch.version)
    }

    /// Whether what was deleted should be merged away now that `written` keys were written.
    fn is_littered(&mut self, written: u64) -> bool {
        let is_quiet = std::mem::replace(&mut self.seen_written, written) == written;
        let share = if is_quiet { COMPACT_DEAD_SHARE } else { 1 };
        self.dead >= COMPACT_DEAD_MIN && self.dead * share >= self.outlook.records()
    }
}

/// The sweeper's next action.
enum Then {
    GoOn,
    Stop,
}

impl Sweeper {
    /// The work of the thread. Ends when the node stops.
    pub fn run(self) {
        let mut memory = Memory::default();
        loop {
            match self.take_next(&mut memory) {
                Ok(Then::GoOn) if !self.gc.is_stopping() => {}
                Ok(_) => return,
                // The engine has noted the file, and the store repairs it.
                Err(error) if error.kind == EngineErrorKind::Corrupt => {}
                Err(error) => return (self.on_fatal)(error.to_string()),
            }
        }
    }

    fn take_next(&self, memory: &mut Memory) -> Result<Then, EngineError> {
        if std::mem::take(&mut memory.again) {
            return self.sweep(memory);
        }
        let task = match memory.deleted.is_empty() {
            true => Ok(self.gc.tasks.1.recv().expect("its own sender lives")),
            false => self.gc.tasks.1.recv_timeout(RECLAIM_LOOK),
        };
        match task {
            Ok(GcTask::Stop) => return Ok(Then::Stop),
            Ok(GcTask::Compact(cf, range)) => self.take_deleted(cf, range, memory)?,
            Ok(GcTask::Sweep) => memory.again = true,
            Err(_) => {}
        }
        self.reclaim_due(memory).map(|()| Then::GoOn)
    }

    /// Whether a region should be swept again.
    fn is_due(
        &self,
        swept: &Swept,
        view: &RegionView,
        safe_point: TimeStamp,
    ) -> Result<bool, EngineError> {
        let garbage = swept.outlook.garbage(safe_point, view.written - swept.written);
        if garbage == 0 {
            return Ok(false);
        }
        let range = data_range(view);
        let size = |cf| self.engine.approximate_size(cf, &range);
        Ok(self.views.is_disk_full()
            || self.clock.now().since(swept.at) >= SWEEP_INTERVAL_MAX
            || is_much(garbage, &swept.outlook, size(Cf::Write)?, size(Cf::Default)?))
    }

    /// Queues a deleted range for a compaction, if the range is worth that.
    fn take_deleted(
        &self,
        cf: Cf,
        range: KeyRange,
        memory: &mut Memory,
    ) -> Result<(), EngineError> {
        match self.is_large(cf, &range)? && memory.deleted.has_room() {
            true => memory.deleted.push(cf, range),
            // Whole files may have gone before.
            false => self.reclaimed(&range),
        }
        Ok(())
    }

    /// Compacts the deleted ranges whose time has come.
    fn reclaim_due(&self, memory: &mut Memory) -> Result<(), EngineError> {
        while !self.gc.is_stopping()
            && let Some((cf, range)) =
                memory.deleted.take_due(self.clock.now(), self.views.is_disk_full())
        {
            // Another compaction may have passed over the range while it waited.
            if self.is_large(cf, &range)? {
                let began = self.clock.now();
                if !self.compact(cf, &range) {
                    memory.deleted.retry(cf, range, self.clock.now());
                    continue;
                }
                memory.deleted.rest_after(began, self.clock.now());
            }
            self.reclaimed(&range);
        }
        Ok(())
    }

    /// False if the compaction has to be tried again. The data are intact then, and an engine that
    /// cannot go on fails the next write.
    fn compact(&self, cf: Cf, range: &KeyRange) -> bool {
        let error = self.engine.compact_range(cf, range).err();
        let lasting = error.as_ref().filter(|error| error.kind != EngineErrorKind::Full);
        self.metrics.jobs().tried(BackgroundJob::GcSweep, None, lasting, self.clock.now());
        let Some(error) = error else { return true };
        match error.kind {
            EngineErrorKind::Full => tracing::info!(%error, "a compaction waits for room"),
            _ => tracing::warn!(%error, "a compaction has failed, and will be tried again"),
        }
        false
    }

    fn is_large(&self, cf: Cf, range: &KeyRange) -> Result<bool, EngineError> {
        Ok(self.engine.approximate_size(cf, range)? >= RECLAIM_BYTES_MIN)
    }

    /// A store that has stopped need not know.
    fn reclaimed(&self, range: &KeyRange) {
        let _ = self.mailbox.tell(ShardInput::Reclaimed(range.clone()));
    }

    /// Comes by every region once.
    fn sweep(&self, memory: &mut Memory) -> Result<Then, EngineError> {
        let points = self.gc.state().used();
        if points.is_zero() {
            // Collection is paused. The end of the pause asks for a sweep, of every region.
            memory.regions.clear();
            return Ok(Then::GoOn);
        }
        memory.regions.retain(|id, _| self.views.get(*id).is_some());
        for view in self.views.all() {
            let id = view.region.id;
            if id.is_system() || !view.has_data {
                continue;
            }
            let visited = self.visit(&view, &points, memory);
            let error = visited.as_ref().err();
            self.metrics.jobs().tried(BackgroundJob::GcSweep, Some(id), error, self.clock.now());
            match visited {
                Ok(Then::GoOn) => {}
                // A damaged region must not keep the garbage of all regions behind it.
                Err(error) if error.kind == EngineErrorKind::Corrupt => {
                    tracing::debug!(region = %id, %error, "not swept");
                }
                ended => return ended,
            }
        }
        self.gc.sweeps.fetch_add(1, Ordering::Relaxed);
        Ok(Then::GoOn)
    }

    /// Sweeps and compacts a region, as far as that is due.
    fn visit(
        &self,
        view: &RegionView,
        points: &Arc<SafePoints>,
        memory: &mut Memory,
    ) -> Result<Then, EngineError> {
        let id = view.region.id;
        let before = memory.regions.remove(&id).filter(|swept| swept.is_of(view));
        let mut swept = match before {
            Some(swept) if !self.is_due(&swept, view, points.latest())? => swept,
            before => match self.sweep_region(view, points, memory)? {
                Some(swept) => {
                    // Compactions may have dropped the garbage for which the sweep was due.
                    if swept.dead > 0 || before.is_some() {
                        self.reclaimed(&data_range(view));
                    }
                    let dead = before.map_or(0, |before| before.dead);
                    Swept { dead: swept.dead + dead, ..swept }
                }
                None => return Ok(Then::Stop),
            },
        };
        let written = self.views.get(id).map_or(view.written, |view| view.written);
        if swept.is_littered(written) {
            if self.compact_littered(&data_range(view), memory)? {
                return Ok(Then::Stop);
            }
            swept.dead = 0;
        }
        memory.regions.insert(id, swept);
        Ok(Then::GoOn)
    }

    /// Merges away the records that sweeps have deleted, and rests unless the disk is full. True:
    /// the node stops.
    fn compact_littered(&self, range: &KeyRange, memory: &mut Memory) -> Result<bool, EngineError> {
        let began = self.clock.now();
        for cf in [Cf::Write, Cf::Default] {
            if !self.compact(cf, range) && memory.deleted.has_room() {
                memory.deleted.retry(cf, range.clone(), self.clock.now());
            }
        }
        self.reclaimed(range);
        let factor = if self.views.is_disk_full() { 0 } else { REST_FACTOR };
        self.rest(self.clock.now().since(began) * factor, memory)
    }

    /// Reads all records of a region and deletes garbage; `None`: the node stops.
    fn sweep_region(
        &self,
        view: &RegionView,
        points: &Arc<SafePoints>,
        memory: &mut Memory,
    ) -> Result<Option<Swept>, EngineError> {
        let mut sweep = Sweep::new(data_range(view), points.clone());
        let mut records = 0;
        let mut dead = 0;
        while !sweep.is_done() {
            if self.gc.is_out_of_room() {
                match self.rest(RECLAIM_LOOK, memory)? {
                    true => return Ok(None),
                    false => continue,
                }
            }
            let began = (self.processor_time)();
            let step = {
                let _replacing = self.gc.replacing();
                if self.gc.state().is_paused() {
                    memory.again = true;
                    break;
                }
                let step = sweep.step(&*self.engine.snapshot(), STEP_RECORDS)?;
                if !step.batch.is_empty() {
                    self.engine.write(&step.batch)?;
                    self.gc.count_removal();
                }
                step
            };
            records += step.records;
            dead += step.gone;
            let busy = step.gone * 2 > step.records;
            let factor = if busy { REST_FACTOR_BUSY } else { REST_FACTOR };
            let factor = if self.views.is_disk_full() { 0 } else { factor };
            if self.rest(((self.processor_time)() - began) * factor, memory)? {
                return Ok(None);
            }
        }
        let outlook = *sweep.outlook();
        tracing::debug!(region = %view.region.id, records, gone = dead, ?outlook, "swept");
        let generation = view.generation;
        let version = view.region.epoch.version;
        let written = view.written;
        let at = self.clock.now();
        let seen_written = view.written;
        Ok(Some(Swept { generation, version, written, at, outlook, dead, seen_written }))
    }

    /// Rests, and does what else is asked for meanwhile. True: the node stops.
    fn rest(&self, time: Duration, memory: &mut Memory) -> Result<bool, EngineError> {
        self.reclaim_due(memory)?;
        let until = self.clock.now() + time;
        loop {
            match self.gc.tasks.1.recv_timeout(until.since(self.clock.now())) {
                Ok(_) if self.gc.is_stopping() => return Ok(true),
                Ok(GcTask::Stop) | Err(RecvTimeoutError::Disconnected) => return Ok(true),
                Ok(GcTask::Compact(cf, range)) => self.take_deleted(cf, range, memory)?,
                Ok(GcTask::Sweep) => memory.again = true,
                Err(RecvTimeoutError::Timeout) => return Ok(false),
            }
        }
    }
}

fn data_range(view: &RegionView) -> KeyRange {
    let (start, end) = keys::data_range(view.region.id, &view.region.range);
    KeyRange::new(start, end)
}

/// Whether so many records of garbage are worth a sweep of a region whose families `write` and
/// `default` have these sizes. Any of the records may own a long value.
fn is_much(garbage: u64, outlook: &Outlook, write_bytes: u64, default_bytes: u64) -> bool {
    let records = outlook.records();
    let long_share = garbage as f64 / outlook.long_values().max(garbage) as f64;
    let bytes = (default_bytes as f64 * long_share) as u64;
    garbage * GARBAGE_SHARE >= records
        || records <= RECORDS_FEW
        || bytes >= RECLAIM_BYTES_MIN && bytes * GARBAGE_SHARE >= write_bytes + default_bytes
}

#[cfg(test)]
mod tests {
    use storage::engine::{MemoryEngine, WriteBatch};
    use txn::mvcc::{Key, Write, WriteKind};

    use super::*;

    #[test]
    fn few_records_are_worth_a_sweep_if_their_values_may_be_much_of_the_region() {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        for number in 0..20_000 {
            let short = (number % 1_000 != 0).then(|| "v".into());
            let key = Key::new(format!("{number:05}"));
            let key = [key.data(), &(!2u64).to_be_bytes()].concat();
            batch.put(Cf::Write, &key, &Write::new(WriteKind::Put, TimeStamp(1), short).encode());
        }
        engine.write(&batch).unwrap();
        let mut sweep = Sweep::new(KeyRange::new("z", "{"), Arc::default());
        sweep.step(&*engine.snapshot(), u64::MAX).unwrap();
        let is_much = |garbage, default_mib: u64| {
            is_much(garbage, sweep.outlook(), 1 << 20, default_mib << 20)
        };
        assert!(is_much(7, 100), "7 of 20 large values");
        assert!(!is_much(2, 100) && !is_much(7, 1));
        assert!(is_much(5_000, 0));
    }
}
