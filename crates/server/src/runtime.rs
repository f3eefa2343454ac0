//! The threads that drive a store's actors, and the mailboxes between them. The store thread and
//! the apply thread are hosts of [`store::Router`], which delivers the actors' outboxes.
//!
//! ```text
//!   callers ──mailbox──> [store thread: Shard + LogWriter] ──> [apply thread: Applier] ──> callers
//!                           ^  │  write + fdatasync inline             │
//!                           ├──┼─────── applied notices ───────────────┤
//!                           │  ├─ jobs <──────────────────────── jobs ─┘
//!                           │  ▼
//!                           ├─ [disk thread]: engine syncs, the log's next segment
//!                           ├─ [job threads]: snapshots are made and installed, data is removed
//!   other stores <── Transport ── messages, snapshots ──> other stores
//! ```
//!
//! While the store thread sleeps in `fdatasync`, proposals pile up in its mailbox; its next turn
//! makes them one entry and one sync. That is the group commit, and there is no timer in it. The
//! applier has a thread of its own, so that an engine that stalls does not stop ticks and
//! heartbeats.
//!
//! Applied notices do not wake the store thread unless somebody waits for them: with one client a
//! wake-up more would be a good part of a put's price.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use base::{ClusterId, StoreId};
use service::mailbox::channel::{Sender, channel};
pub(crate) use service::mailbox::{Mailbox, StoreInput};
pub(crate) use service::runtime::OnFatal;
use storage::engine::Engine;
use store::import::ImportFolder;
use store::snapshot::SnapshotFolder;
use store::{Applier, ApplyInput, LeaderEvent, LogWriter, RaftMessage, Report, Shard, ShardInput};
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;

use crate::clock::Clock;
use crate::gc::Gc;
use crate::metrics::Metrics;
use crate::transport::{Inbox, QueueLimits, Resolver, SnapshotLimits, Transport, TransportParts};
use apply_thread::ApplyThread;
use job_threads::JobQueues;
use store_thread::{Pending, StoreThread};

mod apply_thread;
mod gc_thread;
mod job_threads;
mod store_thread;

pub(crate) use gc_thread::{SweeperThread, processor_time};

/// Callback for a store's reports to the placement driver.
pub(crate) type OnReport = Box<dyn Fn(Report) + Send>;

/// Callback for leadership events, for components that keep in-memory state of regions led here.
/// Called on the store thread, so the callback must be quick and must not block.
pub(crate) type OnLeading = Box<dyn Fn(LeaderEvent) + Send>;

impl Inbox for Mailbox {
    // A store that has stopped needs to know nothing more.
    fn messages(&self, messages: Vec<RaftMessage>, credit: OwnedSemaphorePermit) {
        let _ = self.inputs().send(StoreInput::Messages(messages, credit));
    }

    fn tell(&self, input: ShardInput) {
        let _ = Mailbox::tell(self, input);
    }
}

/// The running threads of a store. They end in order when this is dropped, which waits for that:
/// what was proposed before is written, what was committed is applied.
pub(crate) struct Threads {
    // Dropped in this order: all that the threads wait for is gone before they are waited for.
    _stop: StopOnDrop,
    _apply: Sender<ApplyInput>,
    _jobs: JobQueues,
    _running: Running,
    mailbox: Mailbox,
}

/// Threads that end without being stopped. Dropping the value joins the threads, because a process
/// that exits while the engine is closing is aborted by the engine.
pub(crate) struct Running(pub(crate) Vec<JoinHandle<()>>);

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
    inputs: Sender<StoreInput>,
    stopping: Arc<AtomicBool>,
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Relaxed);
        // The store thread may have ended by itself.
        let _ = self.inputs.send(StoreInput::Stop);
    }
}

/// The components that the threads run.
pub(crate) struct Parts {
    pub(crate) shard: Shard,
    pub(crate) log_writer: LogWriter,
    pub(crate) engine: Arc<dyn Engine>,
    /// Opened after recovery: it must know which received snapshots are still to be installed.
    pub(crate) snapshots: SnapshotFolder,
    pub(crate) gc: Gc,
    pub(crate) peers: Peers,
    pub(crate) clock: Clock,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) on_report: OnReport,
    pub(crate) on_leading: OnLeading,
    pub(crate) on_fatal: OnFatal,
}

/// Settings of the transport to other stores.
pub(crate) struct Peers {
    pub(crate) cluster_id: ClusterId,
    pub(crate) store_id: StoreId,
    /// The store's advertised address, `host:port`.
    pub(crate) advertise: String,
    /// May return `None` while no node can be asked; messages are dropped meanwhile. Called before
    /// each connection, so the resolver should answer from memory or ask placement anew, not cache
    /// an address for ever.
    pub(crate) resolver: Resolver,
}

impl Threads {
    /// Starts them, and the transport: to be called from within a tokio runtime, on which its tasks
    /// will run.
    ///
    /// `Node::open` gives each of these the same [`SnapshotFolder`], opened with the engine's disk
    /// and the keys of the regions found Applying: [`Parts::snapshots`], and the `StoreHandle` from
    /// which the services take it for what arrives.
    pub(crate) fn start(parts: Parts) -> std::io::Result<Self> {
        let (mailbox, store_inbox) = Mailbox::new();
        let (apply, apply_inbox) = channel();
        let stopping = Arc::new(AtomicBool::new(false));
        // From here on: those that run already end, too, if another one cannot be started.
        let stop = StopOnDrop { inputs: mailbox.inputs().clone(), stopping: stopping.clone() };
        let (jobs, mut running) = JobQueues::start(&parts, &mailbox, &stopping)?;
        let apply_thread = ApplyThread {
            applier: Applier::new(parts.engine.clone())
                .with_imports(ImportFolder::new(&parts.snapshots)),
            inbox: apply_inbox,
            store: mailbox.inputs().clone(),
            jobs: jobs.clone(),
            clock: parts.clock,
            metrics: parts.metrics.clone(),
            on_fatal: parts.on_fatal.clone(),
        };
        let store_thread = StoreThread {
            transport: start_transport(&parts, &mailbox),
            shard: parts.shard,
            log_writer: parts.log_writer,
            clock: parts.clock,
            metrics: parts.metrics,
            inbox: store_inbox,
            requests: mailbox.requests().clone(),
            apply: apply.clone(),
            jobs: jobs.clone(),
            on_report: parts.on_report,
            on_leading: parts.on_leading,
            on_fatal: parts.on_fatal,
            pending: Pending::default(),
        };
        running.push(spawn("apply", move || _ = apply_thread.run())?);
        running.push(spawn("store", move || _ = store_thread.run())?);
        let running = Running(running);
        Ok(Self { _stop: stop, _apply: apply, _jobs: jobs, _running: running, mailbox })
    }

    /// The way in.
    pub(crate) fn mailbox(&self) -> &Mailbox {
        &self.mailbox
    }
}

fn start_transport(parts: &Parts, mailbox: &Mailbox) -> Transport {
    let Peers { cluster_id, store_id, advertise, resolver } = &parts.peers;
    let parts = TransportParts {
        cluster_id: *cluster_id,
        store_id: *store_id,
        advertise: advertise.clone(),
        resolver: resolver.clone(),
        inbox: Arc::new(mailbox.clone()),
        snapshots: parts.snapshots.clone(),
        metrics: parts.metrics.clone(),
        queue_limits: QueueLimits::default(),
        snapshot_limits: SnapshotLimits::default(),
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
pub(crate) fn step_aside() {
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
