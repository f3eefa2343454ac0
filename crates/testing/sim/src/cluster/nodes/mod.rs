//! The process on a node: the actors of a store with their inboxes, and the node's services, which
//! surround the actors in production.

pub(crate) mod actors;
pub(crate) mod network;
pub(crate) mod runtime;
pub(crate) mod services;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use base::{Instant, KeyRange, RegionId, StoreId, Term};
use storage::log::{LogReader, Preparer, RaftLog};
use store::import::ImportDir;
use store::snapshot::SnapshotDir;
use store::{Applier, DiskSpace, Job, Lane, LogWrite, LogWriter, RegionViews, Shard, ShardConfig};
use txn::gc::Sweep;

use self::actors::{Appliers, Shards};
use self::services::Calls;
use super::plan::Plan;
use super::platform::Slot;
use super::platform::clock::Clock;
use super::platform::machine::Machine;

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

/// The parts of a node that take turns, each on a thread of its own in production.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Actor {
    Shard,
    Log,
    Applier,
    Disk,
    Build,
    Check,
    Range,
}

impl Actor {
    pub(crate) const ALL: [Self; 7] =
        [Self::Shard, Self::Log, Self::Applier, Self::Disk, Self::Build, Self::Check, Self::Range];

    pub(crate) fn of(lane: Lane) -> Self {
        match lane {
            Lane::Disk => Self::Disk,
            Lane::Build => Self::Build,
            Lane::Check => Self::Check,
            Lane::Range => Self::Range,
        }
    }
}

/// How far the start is.
pub(crate) enum Boot {
    /// It asks whether there is a cluster to join.
    Looking,
    /// It asks for a store id.
    Joining,
    /// The replicas run, and the service goes through what is left of the start.
    Starting,
    /// It runs.
    Ready,
}

impl Boot {
    /// For people.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Looking => "looking",
            Self::Joining => "joining",
            Self::Starting => "starting",
            Self::Ready => "ready",
        }
    }
}

/// The garbage collection in progress on a store.
#[derive(Default)]
pub(crate) struct Collecting {
    /// Regions that are still to be swept.
    pub(crate) rest: VecDeque<RegionId>,
    pub(crate) sweep: Option<Sweep>,
}
