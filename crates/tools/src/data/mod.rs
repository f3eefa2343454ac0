//! `pontoon import` and `pontoon export`: keys and values from and to CSV, TSV and JSON lines.
//!
//! ```text
//!   import:  file ─ lines ─ read (cells, JSON) ─ sort ─ pages ──▶ backup_api ──▶ stores
//!   export:  file ◀─ output ◀─ write ◀────────────────── pages ── backup_api ◀── stores
//! ```
//!
//! `form` encodes bytes as text, hex or base64. `write` quotes cells, and guards them against
//! spreadsheets.
//!
//! Invariants:
//! 1. An import writes nothing before it has read and checked the whole file.
//! 2. Of rows with one key, the last is written. With a `template`, `duplicates` are refused.
//! 3. A failed export leaves no file, or a stream whose last line an import refuses.

mod cells;
mod duplicates;
mod export;
mod flags;
mod form;
mod import;
mod key_flag;
mod lines;
mod output;
mod read;
pub(crate) mod sort;
mod template;
mod write;

use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::format::Kind;
use backup::job::{Job, JobOptions, Progress, Target};
use client::remote;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use runtime::Runtime;
use runtime::clock::Clock;

pub use self::export::export;
use self::flags::Shared;
pub use self::flags::{ExportArgs, ImportArgs};
pub use self::import::import;
use crate::backup::{GrpcCluster, megabytes, one_line};
use crate::outage::{SLOW_AFTER, Watch};
use crate::{CommandError, complain, keyspaces};

const DRAW_INTERVAL: Duration = Duration::from_millis(200);

/// The parts of one command's run.
struct Session {
    cluster: Arc<GrpcCluster>,
    job: Job<GrpcCluster>,
    target: Target,
    progress: Arc<Progress>,
    began: Instant,
}

impl Session {
    async fn open(flags: &Shared) -> Result<Self, CommandError> {
        let dialer = flags.tls.dialer(flags.addr.split(','))?;
        let patience = Duration::from_secs(flags.timeout.into());
        let link = remote::link_over(&dialer, &flags.addr, 1).await?;
        let cluster = Arc::new(GrpcCluster::new(link, patience));
        let options =
            JobOptions { patience, page_bytes: flags.page_bytes() as u64, ..JobOptions::default() };
        let (runtime, progress) = (Runtime::tokio(Clock::start()), Arc::new(Progress::default()));
        let job = Job::begin_transfer(cluster.clone(), runtime, options, progress.clone()).await?;
        let kind = if flags.txn { Kind::Txn } else { Kind::Raw };
        let target = job.target(kind, flags.keyspace.as_deref())?;
        if let Some(name) = &flags.keyspace {
            keyspaces::usable_id(cluster.link().placement(), name).await?;
        }
        Ok(Self { cluster, job, target, progress, began: Instant::now() })
    }

    /// Runs `work`, and shows the job's rows on `bar` meanwhile.
    async fn showing<T>(&self, bar: ProgressBar, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        loop {
            match tokio::time::timeout(DRAW_INTERVAL, &mut work).await {
                Ok(outcome) => return outcome,
                Err(_) => bar.set_position(self.progress.rows().0),
            }
        }
    }

    /// The rows, bytes and time so far, for people.
    fn summary(&self, verb: &str) -> String {
        let ((rows, bytes), seconds) = (self.progress.rows(), self.began.elapsed().as_secs_f64());
        format!("{} {verb}, {} in {seconds:.1} s", count_of(rows), megabytes(bytes))
    }
}

/// Runs a command's work to its end. A thread that still waits for a pipe is left behind.
fn run(
    flags: &Shared,
    work: impl Future<Output = Result<(), CommandError>>,
) -> Result<(), CommandError> {
    let addresses = flags.addr.split(',');
    let dialer = flags.tls.dialer(addresses.clone())?;
    let watch = Watch::new(&dialer, addresses.map(str::to_owned).collect(), None);
    let slow_after = SLOW_AFTER.min(Duration::from_secs(flags.timeout.max(1).into()) / 4);
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.map_err(|why| CommandError::new(format!("cannot start: {why}")))?;
    let outcome = runtime.block_on(watch.explain(slow_after, Box::pin(work)));
    runtime.shutdown_background();
    outcome.map_err(|error| CommandError::new(one_line(&error.to_string())))
}

/// A line of progress that is cleared on drop, and not drawn unless standard error is a terminal.
fn bar(template: &str, length: Option<u64>) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the template is right");
    let bar = length.map_or_else(ProgressBar::no_length, ProgressBar::new);
    bar.with_style(style).with_finish(ProgressFinish::AndClear)
}

fn count_of(rows: u64) -> String {
    if rows == 1 { "1 row".to_owned() } else { format!("{rows} rows") }
}

fn tell(notices: &[String]) {
    notices.iter().for_each(|notice| complain(format_args!("pontoon: {}", one_line(notice))));
}
