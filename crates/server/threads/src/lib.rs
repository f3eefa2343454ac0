//! The threads that drive a store's actors, and the mailboxes between them. Each thread is a host
//! of [`store::Router`], which delivers the actors' outboxes.
//!
//! ```text
//!   callers ──mailbox──> [store threads: Shard] ──────────> [apply threads: Applier] ──> callers
//!                           ^  │  │                                    │
//!                           ├──┼──┴─> [log thread]: write + fdatasync  │
//!                           ├──┼─────── applied notices ───────────────┤
//!                           │  ├─ jobs <──────────────────────── jobs ─┘
//!                           │  ▼
//!                           ├─ [disk thread]: engine syncs, the log's next segment
//!                           ├─ [job threads]: snapshots are made and installed, data is removed
//!   other stores <── Transport ── messages, snapshots ──> other stores
//! ```
//!
//! While the log is in `fdatasync`, the writes of all shards pile up; the next sync serves them
//! all. That is the group commit; a write on a quiet node waits for no timer. Appliers have threads
//! of their own, so that an engine that stalls does not stop ticks and heartbeats.
//!
//! Locks are taken in one order: appliers, then shards, each in the order of their places.
//!
//! Applied notices do not wake a store thread unless somebody waits for them: with one client a
//! wake-up more would be a good part of a put's price.
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `config` and `transport`.
//!
//! Where to start: [`Threads::start`], then `store_thread`. Each kind of thread has a module.

mod apply_thread;
mod gc_thread;
mod job_threads;
mod log_thread;
mod store_thread;
mod thread_pool;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use base::{ClusterId, StoreId};
use config::Queues;
use node::local_store::Gc;
use node::local_store::mailbox::channel::channel;
use node::metrics::Metrics;
use runtime::clock::Clock;
use storage::engine::Engine;
use store::import::ImportDir;
use store::snapshot::SnapshotDir;
use store::{Applier, Effect, LeaderEvent, LogWriter, Report, Shard};
use tokio::runtime::Handle;
use transport::{QueueLimits, Resolver, Returns, SnapshotLimits, Transport, TransportParts};

use self::apply_thread::ApplyThread;
use self::job_threads::JobQueues;
use self::log_thread::{Log, LogThread};
use self::store_thread::{LogWay, Shards, StoreThread};
use self::thread_pool::ThreadPool;

pub use self::gc_thread::{SweeperThread, processor_time};
pub use node::local_store::Mailbox;
pub use runtime::OnFatal;

/// From now on new locks count how long they are held, and `/metrics` shows the times.
pub fn time_locks() {
    base::lock::time_locks(processor_time);
}

/// The most connections to a store. A connection is the work of one task, and a cluster has
/// so many for each pair of stores.
const LANES_MAX: usize = 8;

/// Callback for a store's reports to the placement driver.
pub type OnReport = Box<dyn Fn(Report) + Send + Sync>;

/// Callback for leadership events, for components that keep in-memory state of regions led here.
/// Called on a store thread, so the callback must be quick and must not block.
pub type OnLeading = Box<dyn Fn(LeaderEvent) + Send + Sync>;

/// The running threads of a store. They end in order when this is dropped, which waits for that:
/// what was proposed before is written, what was committed is applied.
pub struct Threads {
    // Dropped in this order: the threads are told to end before they are waited for.
    _stop: StopOnDrop,
    _running: Running,
    mailbox: Mailbox,
    /// Tells of other stores that have just come back.
    pub returns: Returns,
}

/// Threads that end without being stopped. Dropping the value joins the threads, because a process
/// that exits while the engine is closing is aborted by the engine.
pub struct Running(pub Vec<JoinHandle<()>>);

impl Drop for Running {
    fn drop(&mut self) {
        for thread in self.0.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the store panicked");
            }
        }
    }
}

/// Tells the threads to end.
struct StopOnDrop {
    mailbox: Mailbox,
    stopping: Arc<AtomicBool>,
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.mailbox.stop();
    }
}

/// The components that the threads run.
pub struct Parts {
    /// Where the system region's changes go, for the placement driver.
    pub feed: store::SystemFeed,
    /// Where the entries of other regions go, for listeners to changes.
    pub taps: store::taps::Taps,
    /// Each gets a thread, and there are as many appliers.
    pub shards: Vec<Shard>,
    /// The one writer of the Raft log, for all shards.
    pub log_writer: LogWriter,
    /// Holds the data of all regions.
    pub engine: Arc<dyn Engine>,
    /// Opened after recovery: it must know which received snapshots are still to be installed.
    pub snapshots: SnapshotDir,
    /// The GC state that the node's parts share.
    pub gc: Gc,
    /// How other stores are reached.
    pub peers: Peers,
    /// The bounds of the queues, in bytes.
    pub queues: Queues,
    /// The time that the actors are given.
    pub clock: Clock,
    /// Where the threads count their work.
    pub metrics: Arc<Metrics>,
    /// Takes the store's reports to the placement driver.
    pub on_report: OnReport,
    /// Told of changes of leadership. Runs on a store thread and must not block.
    pub on_leading: OnLeading,
    /// Told of a failure after which the node must stop.
    pub on_fatal: OnFatal,
}

/// Settings of the transport to other stores.
pub struct Peers {
    /// Sent with each call, so that a store of another cluster refuses it.
    pub cluster_id: ClusterId,
    /// This store.
    pub store_id: StoreId,
    /// The store's advertised address, `host:port`.
    pub advertise: String,
    /// May return `None` while no node can be asked; messages are dropped meanwhile. Called before
    /// each connection, so the resolver should answer from memory or ask placement anew, not cache
    /// an address for ever.
    pub resolver: Resolver,
}

/// The shared destinations of effects. The transport's tasks and the job threads end when the
/// last actor's thread has ended.
struct Wiring {
    mailbox: Mailbox,
    transport: Transport,
    jobs: JobQueues,
    clock: Clock,
    metrics: Arc<Metrics>,
    on_report: OnReport,
    on_leading: OnLeading,
    on_fatal: OnFatal,
}

impl Wiring {
    fn deliver(&self, effect: Effect<'_>) {
        match effect {
            Effect::Fatal(fatal) => (self.on_fatal)(fatal.to_string()),
            Effect::Shard(notices) => self.mailbox.notify(notices),
            Effect::Job(lane, job) => self.jobs.send(lane, job),
            Effect::Send(messages) => self.transport.send(messages),
            Effect::Alive(alive) => self.transport.send_alive(alive),
            Effect::Credit(credit) => self.transport.send_credit(credit),
            Effect::Report(report) => (self.on_report)(report),
            Effect::Leading(event) => (self.on_leading)(event),
            Effect::AllShards(_) | Effect::Applier(_) | Effect::LogWriter(_) => {
                unreachable!("the thread that causes the effect knows the way")
            }
        }
    }
}

impl Threads {
    /// Starts them, and the transport: to be called from within a tokio runtime, on which its tasks
    /// will run.
    ///
    /// `Node::open` gives each of these the same [`SnapshotDir`], opened with the engine's disk
    /// and the keys of the regions found Applying: [`Parts::snapshots`], and the `StoreHandle` from
    /// which the services take it for what arrives.
    pub fn start(parts: Parts) -> std::io::Result<Self> {
        parts.taps.limit(parts.queues.tapped);
        let count = parts.shards.len();
        let (mailbox, ends) = Mailbox::of_shards(count);
        let stopping = Arc::new(AtomicBool::new(false));
        // From here on: those that run already end, too, if another one cannot be started.
        let stop = StopOnDrop { mailbox: mailbox.clone(), stopping: stopping.clone() };
        let (jobs, mut running) = JobQueues::start(&parts, &mailbox, &stopping)?;
        let applier = |_| {
            let applier = Applier::new(parts.engine.clone()).with_feed(parts.feed.clone());
            applier.with_taps(parts.taps.clone()).with_imports(ImportDir::new(&parts.snapshots))
        };
        let appliers = Arc::new(ThreadPool::new("all appliers", (0..count).map(applier).collect()));
        let returns = Returns::default();
        let wiring = Arc::new(Wiring {
            transport: start_transport(&parts, &mailbox, returns.clone()),
            mailbox: mailbox.clone(),
            jobs,
            clock: parts.clock,
            metrics: parts.metrics,
            on_report: parts.on_report,
            on_leading: parts.on_leading,
            on_fatal: parts.on_fatal,
        });
        let shards = Arc::new(Shards { crew: ThreadPool::new("all shards", parts.shards), ends });
        let name =
            |kind: &str, at| if count == 1 { kind.to_owned() } else { format!("{kind}-{at}") };
        let (to_appliers, inboxes): (Vec<_>, Vec<_>) = (0..count).map(|_| channel()).unzip();
        for (at, inbox) in inboxes.into_iter().enumerate() {
            let (appliers, shards) = (appliers.clone(), Arc::downgrade(&shards));
            let thread = ApplyThread { at, appliers, inbox, shards, wiring: wiring.clone() };
            running.push(spawn(&name("apply", at), move || _ = thread.run())?);
        }
        let log = Log::new(parts.log_writer, wiring.clone());
        let mut logs = Vec::new();
        if count == 1 {
            logs.push(LogWay::Own(Box::new(log)));
        } else {
            let (thread, queue) = LogThread::new(log);
            running.push(spawn("log", move || thread.run())?);
            logs.resize_with(count, || LogWay::Shared(queue.clone()));
        }
        for (at, log) in logs.into_iter().enumerate() {
            let shards = shards.clone();
            let thread = StoreThread::new(at, wiring.clone(), log, to_appliers.clone());
            running.push(spawn(&name("store", at), move || thread.run(&shards))?);
        }
        Ok(Self { _stop: stop, _running: Running(running), mailbox, returns })
    }

    /// The way in.
    pub fn mailbox(&self) -> &Mailbox {
        &self.mailbox
    }
}

fn start_transport(parts: &Parts, mailbox: &Mailbox, returns: Returns) -> Transport {
    let Peers { cluster_id, store_id, advertise, resolver } = &parts.peers;
    let lanes = parts.shards.len().min(LANES_MAX);
    let parts = TransportParts {
        cluster_id: *cluster_id,
        store_id: *store_id,
        advertise: advertise.clone(),
        resolver: resolver.clone(),
        inbox: Arc::new(mailbox.clone()),
        snapshots: parts.snapshots.clone(),
        metrics: parts.metrics.clone(),
        lanes,
        queue_limits: QueueLimits::of_lane(parts.queues.unsent, lanes),
        snapshot_limits: SnapshotLimits::default(),
        returns,
    };
    Transport::start(parts, Handle::current())
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> std::io::Result<JoinHandle<()>> {
    thread::Builder::new().name(name.to_owned()).spawn(run)
}

/// The nice value of background threads: a tenth of the weight of a thread that serves requests.
/// The lowest priority would give them a seventieth, too little to keep up on a busy machine.
const ASIDE: i32 = 10;

/// Lets threads that serve requests go before the calling thread.
pub fn step_aside() {
    // On Linux this applies to the calling thread alone.
    if let Err(error) = rustix::process::setpriority_process(None, ASIDE) {
        tracing::debug!(%error, "a thread keeps its priority");
    }
}

/// A background thread, which yields to threads that serve requests.
pub(crate) fn spawn_aside(
    name: &str,
    run: impl FnOnce() + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    spawn(name, move || {
        step_aside();
        run();
    })
}
