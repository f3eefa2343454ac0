//! The process on a node: the actors of a store with their inboxes, and the node's service, which
//! surrounds the actors in production.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::{Arc, Mutex};

use base::{Instant, KeyRange, Prng, StoreId, Term};
use encryption::Keyring;
use storage::disk::MemoryDisk;
use storage::encrypted::EncryptedDisk;
use storage::engine::{GarbageRule, MemoryEngine};
use storage::log::{LogError, LogOptions, LogReader, Preparer, RaftLog};
use store::import::ImportDir;
use store::snapshot::SnapshotDir;
use store::{
    Applier, DiskSpace, Job, LogWrite, LogWriter, Recovered, RegionViews, Shard, ShardConfig,
    WriteResult,
};

use super::boot::Boot;
use super::calls::Calls;
use super::clock::Clock;
use super::drive::crew::{Appliers, Shards};
use super::event::{Actor, Slot};
use super::plan::Plan;
use super::txn::Collecting;

/// Length of a segment of the raft log: short, so that segments come and go.
const SEGMENT_BYTES: u64 = 16 << 10;

/// Answers of the store that somebody waits for, by number.
#[derive(Clone, Default)]
pub(crate) struct Results(Arc<Mutex<Vec<(u64, WriteResult)>>>);

impl Results {
    pub(crate) fn push(&self, number: u64, result: WriteResult) {
        self.0.lock().expect("one thread").push((number, result));
    }

    /// All that came since the last time.
    pub(crate) fn take(&self) -> Vec<(u64, WriteResult)> {
        std::mem::take(&mut *self.0.lock().expect("one thread"))
    }
}

/// The state that outlives a process: the disk and the engine.
#[derive(Clone)]
pub(crate) struct Machine {
    pub(crate) disk: MemoryDisk,
    pub(crate) engine: MemoryEngine,
    /// Empty, unless the seed has encrypted disks.
    pub(crate) keys: Arc<Keyring>,
    /// The disk as snapshots and imports see it.
    files: Arc<EncryptedDisk>,
}

impl Machine {
    pub(crate) fn new() -> Self {
        let (disk, keys) = (MemoryDisk::new(), Arc::new(Keyring::seeded(0)));
        let files =
            Arc::new(EncryptedDisk::new(Arc::new(disk.clone()), Path::new("snap"), keys.clone()));
        Self { disk, engine: MemoryEngine::with_disk(files.clone()), keys, files }
    }

    /// The same with a copy of the disk, from which to open a second log.
    pub(crate) fn with_copied_disk(&self) -> Self {
        Self { disk: self.disk.image(), ..self.clone() }
    }

    /// The same, where this may be dropped.
    pub(crate) fn with_garbage(self, garbage: Arc<dyn GarbageRule>) -> Self {
        Self { engine: self.engine.with_garbage(garbage), ..self }
    }

    pub(crate) fn open_log(&self, salt: u64) -> Result<RaftLog, LogError> {
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, salt, ..LogOptions::default() };
        RaftLog::open_with_keys(
            Arc::new(self.disk.clone()),
            self.keys.clone(),
            Path::new("log"),
            options,
        )
    }

    /// The folder of snapshots, swept but for those that are still to be installed.
    pub(crate) fn open_folder(
        &self,
        recovered: &Recovered,
    ) -> Result<SnapshotDir, store::snapshot::SnapshotError> {
        SnapshotDir::open(self.files.clone(), Path::new("snap"), &recovered.installing())
    }

    /// The process ends; the power may go too.
    pub(crate) fn end(&self, power: Option<&mut Prng>) {
        match power {
            Some(prng) => {
                self.disk.power_loss(prng);
                self.engine.power_loss(prng);
            }
            None => {
                self.disk.kill();
                self.engine.kill();
            }
        }
    }
}

/// A place with a machine, on which a process runs or does not.
pub(crate) struct Node {
    pub(crate) machine: Machine,
    /// The store there, once it has a name.
    pub(crate) store_id: Option<StoreId>,
    /// Other stores that it wrote down, the members of the placement driver's group first.
    pub(crate) known: Vec<StoreId>,
    /// Processes that there were.
    pub(crate) life: u64,
    pub(crate) process: Option<Process>,
    pub(crate) clock: Clock,
    /// The process ends after so many more effects, with the power or alone.
    pub(crate) doomed: Option<(u32, bool)>,
    /// The process is paused until this time.
    pub(crate) paused_until: Instant,
    /// This actor is stalled until the given time.
    pub(crate) stalled: Option<(Actor, Instant)>,
    /// How many times slower than usual the disk is.
    pub(crate) disk_factor: u32,
    /// The data on the disk is damaged: no process runs here until the disk is wiped.
    pub(crate) damaged: bool,
    /// The node must not run for now.
    pub(crate) held: bool,
}

impl Node {
    pub(crate) fn new(drift_ppm: i64) -> Self {
        Self {
            machine: Machine::new(),
            store_id: None,
            known: Vec::new(),
            life: 0,
            process: None,
            clock: Clock::new(drift_ppm),
            doomed: None,
            paused_until: Instant::ZERO,
            stalled: None,
            disk_factor: 1,
            damaged: false,
            held: false,
        }
    }

    pub(crate) fn core(&mut self) -> Option<&mut Core> {
        self.process.as_mut()?.core.as_mut()
    }

    pub(crate) fn views(&self) -> Option<&Arc<RegionViews>> {
        Some(&self.process.as_ref()?.core.as_ref()?.views)
    }
}

/// A running process.
pub(crate) struct Process {
    pub(crate) boot: Boot,
    /// Round-robin position among the known nodes, for finding the placement driver.
    pub(crate) ask: usize,
    /// Where the placement driver answered last.
    pub(crate) driver: Option<Slot>,
    /// Stores from which the node has received a message.
    pub(crate) callers: BTreeSet<StoreId>,
    /// The store, once its id is known.
    pub(crate) core: Option<Core>,
}

/// Work for the thread of a lane.
pub(crate) enum Chore {
    Job(Job),
    PrepareSegment,
}

/// A running store.
pub(crate) struct Core {
    pub(crate) views: Arc<RegionViews>,
    pub(crate) shards: Shards,
    pub(crate) writer: LogWriter,
    pub(crate) appliers: Appliers,
    pub(crate) preparer: Preparer,
    /// Reads the durable part of the log.
    pub(crate) log: LogReader,
    /// Key ranges that were removed or replaced under their readers, in order.
    pub(crate) cleared: Vec<KeyRange>,
    pub(crate) preparing: bool,
    pub(crate) folder: SnapshotDir,
    pub(crate) log_inbox: Vec<LogWrite>,
    /// The queue of each actor that stands for a lane.
    pub(crate) chores: [VecDeque<Chore>; Actor::ALL.len()],
    /// When each actor will run.
    pub(crate) wakes: [Option<Instant>; Actor::ALL.len()],
    /// The latest time for which an event wakes each actor, or has.
    pub(crate) last_wakes: [Option<Instant>; Actor::ALL.len()],
    /// The term in which the placement driver ran here at the last check.
    pub(crate) placement_term: Option<Term>,
    /// The services that clients call.
    pub(crate) calls: Calls,
    pub(crate) disk_room: DiskSpace,
    pub(crate) collecting: Collecting,
}

impl Core {
    pub(crate) fn new(
        machine: &Machine,
        log: RaftLog,
        folder: SnapshotDir,
        config: ShardConfig,
        plan: &Plan,
        calls: Calls,
    ) -> Self {
        let views = calls.views().clone();
        let shards = Shards::new(Shard::several(plan.shards, config, log.reader(), views.clone()));
        let applier = |_| {
            let applier = Applier::new(Arc::new(machine.engine.clone()));
            let applier = applier.with_taps(views.taps().clone());
            applier.with_imports(ImportDir::new(&folder)).with_feed(views.system_feed().clone())
        };
        let reader = log.reader();
        let writer = LogWriter::new(log);
        Self {
            views: views.clone(),
            shards,
            preparer: writer.preparer(),
            log: reader,
            cleared: Vec::new(),
            preparing: false,
            writer,
            appliers: Appliers::new((0..plan.appliers).map(applier).collect()),
            folder,
            log_inbox: Vec::new(),
            chores: Default::default(),
            wakes: [None; Actor::ALL.len()],
            last_wakes: [None; Actor::ALL.len()],
            placement_term: None,
            calls,
            disk_room: DiskSpace::Enough,
            collecting: Collecting::default(),
        }
    }

    /// From when on the actor can do its work, if it has any.
    pub(crate) fn ready_at(&self, actor: Actor) -> Option<Instant> {
        match actor {
            Actor::Shard => self.shards.ready_at(),
            Actor::Log => self.log_inbox.first().map(|_| Instant::ZERO),
            Actor::Applier => self.appliers.ready_at(),
            Actor::Disk | Actor::Build | Actor::Check | Actor::Range => {
                self.chores[actor as usize].front().map(|_| Instant::ZERO)
            }
        }
    }
}
