//! The threads for what takes long: syncs of the engine, snapshots, checks, removal of data.
//!
//! ```text
//!   store thread ─┐             ┌─ Lane::Disk ──> "disk" thread, which also prepares log segments
//!                 │             ├─ Lane::Build ─> "build" threads, several at once
//!                 ├── JobQueues ┼─ Lane::Check ─> "check" thread
//!   apply thread ─┘             └─ Lane::Range ─> "range" thread; Reclaim: "gc" thread (gc)
//! ```

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use base::{KeyRange, RegionId};
use crossbeam_channel::{Receiver, Sender, unbounded};
use node::local_store::{Gc, GcTask};
use node::metrics::Metrics;
use node::metrics::jobs::BackgroundJob;
use runtime::clock::Clock;
use storage::engine::{Cf, Engine};
use storage::keys;
use storage::log::Preparer;
use store::snapshot::{BUILDS_MAX, DestroyData, SnapshotDir, SnapshotError};
use store::{Fatal, Job, Lane, ShardInput};

use crate::{Mailbox, OnFatal, Parts, spawn, spawn_aside};

/// Work for the thread of a lane.
enum Chore {
    Job(Job),
    /// Prepare the log's next segment, so that the log's writer need not, then clear the flag.
    PrepareSegment(Preparer, Arc<AtomicBool>),
}

/// The queues of the lanes, whose threads end once the queues are dropped.
pub(crate) struct JobQueues {
    disk: Sender<Chore>,
    build: Sender<Chore>,
    check: Sender<Chore>,
    range: Sender<Chore>,
    gc: Gc,
    preparer: Preparer,
    /// Set while the disk thread is asked for a segment.
    segment_asked: Arc<AtomicBool>,
}

impl JobQueues {
    /// Starts the threads of all lanes.
    pub(crate) fn start(
        parts: &Parts,
        store: &Mailbox,
        stopping: &Arc<AtomicBool>,
    ) -> std::io::Result<(Self, Vec<JoinHandle<()>>)> {
        let mut running = Vec::new();
        let mut start = |lane, names: Vec<String>| {
            let (queue, inbox) = unbounded();
            for name in names {
                let thread = JobThread {
                    engine: parts.engine.clone(),
                    snapshots: parts.snapshots.clone(),
                    gc: parts.gc.clone(),
                    metrics: parts.metrics.clone(),
                    clock: parts.clock,
                    inbox: inbox.clone(),
                    store: store.clone(),
                    stopping: stopping.clone(),
                    on_fatal: parts.on_fatal.clone(),
                };
                let spawn = if lane == Lane::Disk { spawn } else { spawn_aside };
                running.push(spawn(&name, move || thread.run())?);
            }
            std::io::Result::Ok(queue)
        };
        let queues = Self {
            disk: start(Lane::Disk, vec!["disk".to_owned()])?,
            build: start(Lane::Build, (0..BUILDS_MAX).map(|at| format!("build-{at}")).collect())?,
            check: start(Lane::Check, vec!["check".to_owned()])?,
            range: start(Lane::Range, vec!["range".to_owned()])?,
            gc: parts.gc.clone(),
            preparer: parts.log_writer.preparer(),
            segment_asked: Arc::default(),
        };
        Ok((queues, running))
    }

    /// Queues a job. The thread of a lane outlives the caller, unless the thread has failed and
    /// told why.
    pub(crate) fn send(&self, lane: Lane, job: Job) {
        if let Job::Reclaim(cf, range) = job {
            return self.gc.ask(GcTask::Compact(cf, range));
        }
        let queue = match lane {
            Lane::Disk => &self.disk,
            Lane::Build => &self.build,
            Lane::Check => &self.check,
            Lane::Range => &self.range,
        };
        let _ = queue.send(Chore::Job(job));
    }

    /// Has the log's next segment prepared, if the log needs one.
    pub(crate) fn prepare_segment(&self) {
        if self.preparer.is_needed() && !self.segment_asked.swap(true, Ordering::AcqRel) {
            let chore = Chore::PrepareSegment(self.preparer.clone(), self.segment_asked.clone());
            let _ = self.disk.send(chore);
        }
    }
}

/// One of the threads.
struct JobThread {
    engine: Arc<dyn Engine>,
    snapshots: SnapshotDir,
    gc: Gc,
    metrics: Arc<Metrics>,
    clock: Clock,
    inbox: Receiver<Chore>,
    store: Mailbox,
    /// The node stops: jobs that have not begun are skipped, except for syncs of the engine.
    stopping: Arc<AtomicBool>,
    on_fatal: OnFatal,
}

impl JobThread {
    /// Runs until the threads that ask are gone.
    fn run(self) {
        for chore in &self.inbox {
            let job = match chore {
                Chore::Job(job) => job,
                Chore::PrepareSegment(preparer, asked) => {
                    let error = preparer.prepare().err();
                    self.tried(BackgroundJob::LogPreparation, None, error.as_ref());
                    if let Some(error) = error {
                        // The writer will try itself, and fail for good if it cannot either.
                        tracing::warn!(%error, "the log's next segment is not prepared");
                    }
                    asked.store(false, Ordering::Release);
                    continue;
                }
            };
            let is_sync = matches!(job, Job::SyncEngine | Job::TrySyncEngine(_));
            if self.stopping.load(Ordering::Relaxed) && !is_sync {
                continue;
            }
            let removed = match &job {
                Job::DestroyData(destroy) => Some(destroy.clone()),
                _ => None,
            };
            match self.run_job(job) {
                Ok(Some(result)) => drop(self.store.tell(result)),
                Ok(None) => {}
                Err(fatal) => return (self.on_fatal)(fatal.to_string()),
            }
            if let Some(DestroyData { region, range }) = removed {
                let (start, end) = keys::data_range(region, &range);
                for cf in Cf::DATA {
                    self.gc.ask(GcTask::Compact(cf, KeyRange::new(start.clone(), end.clone())));
                }
            }
        }
    }

    fn run_job(&self, job: Job) -> Result<Option<ShardInput>, Fatal> {
        let replaces = matches!(job, Job::InstallSnapshot(_) | Job::DestroyData(_));
        let _replacing = replaces.then(|| self.gc.replacing());
        let result = job.run(&*self.engine, &self.snapshots)?;
        result.iter().for_each(|result| self.note(result));
        Ok(result)
    }

    /// Records the outcome of a job that the store tries again after a failure.
    fn note(&self, result: &ShardInput) {
        match result {
            ShardInput::SplitChecked(checked) => {
                let cause = "the region cannot be read; the log has the cause";
                let error = checked.found.is_none().then_some(cause);
                self.tried(BackgroundJob::SizeCheck, Some(checked.region_id), error);
            }
            ShardInput::SnapshotBuilt { region_id, result, .. } => match result {
                Err(SnapshotError::Unwanted(_) | SnapshotError::Taken { .. }) => {}
                // A full disk has its own report.
                _ => {
                    let error = result.as_ref().err().filter(|error| !error.is_full());
                    self.tried(BackgroundJob::SnapshotBuild, Some(*region_id), error);
                }
            },
            ShardInput::SnapshotInstalled { region_id, result: Ok(_) }
            | ShardInput::DataDestroyed(region_id) => self.metrics.jobs().forget_region(*region_id),
            _ => {}
        }
    }

    fn tried(&self, job: BackgroundJob, region: Option<RegionId>, error: Option<impl Display>) {
        self.metrics.jobs().tried(job, region, error, self.clock.now());
    }
}
