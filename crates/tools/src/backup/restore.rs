//! Restores a backup: looks at all files first, then puts them in, several at a time.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::{KeyRange, TimeStamp};
use tokio::task::JoinSet;

use super::chain::Chain;
use super::files;
use super::import::Importer;
use super::manifest::{Listed, version_name};
use super::pace::Pace;
use super::plan::{self, Step};
use super::progress::Progress;
use super::record::Record;
use super::room;
use super::source::Source;
use super::{RestoreArgs, Way, all_of, bytes_of, unix_seconds};
use crate::shell::{quote, read_key};
use crate::{CommandError, complain, say};

/// Files on their way at a time, each in memory.
const WRITERS: usize = 4;

/// Borders in one call.
const BORDERS_A_CALL: usize = 250;

/// Files that are named when many are missing.
const NAMED_MAX: usize = 5;

/// The state that the writers share.
struct Shared {
    chain: Arc<Chain>,
    range: KeyRange,
    source: Source,
    record: Record,
    /// When all rows of transactions will have been committed.
    ts: TimeStamp,
    patience: Duration,
    /// The remaining steps, in reverse order.
    steps: Mutex<Vec<Step>>,
    progress: Progress,
    pace: Pace,
}

/// Restores a backup.
pub(crate) async fn run(way: &Way<'_>, args: &RestoreArgs) -> Result<(), CommandError> {
    let key =
        |key: &Option<String>| key.as_ref().map_or(Ok(Vec::new()), |key| read_key(key, false));
    let range = KeyRange::new(key(&args.from_key)?, key(&args.to_key)?);
    if range.is_empty() {
        return Err(CommandError::new("--from-key must lie below --to-key"));
    }
    let chain = Arc::new(Chain::open(&args.from).await?);
    let files = chain.files(&range);
    check_all(&chain, &files).await?;

    let source = Source::open(way).await?;
    let head = &chain.last().manifest.head;
    let taken_of = &head.api_version;
    let served = version_name(source.served());
    if *taken_of != served {
        let text = format!("the backup is of API version {taken_of}, the cluster serves {served}");
        return Err(CommandError::new(text));
    }
    let record = Record::of(source.placement(), &head.id, &range).await?;
    let bytes = (!args.skip_space_check).then(|| room::bytes_to_restore(&files, &range));
    let done = begin(&source, &record, &range, bytes).await?;
    let mut steps = plan::steps(&files);
    steps.retain(|step| !done.contains(&step.name));
    match done.len() {
        0 => cut_regions(&source, &files).await,
        count => say(format_args!("files that are in already: {count}")),
    }
    steps.reverse();
    let progress = Progress::begin("restore", steps.len());
    let count = steps.len();
    let steps = Mutex::new(steps);
    let patience = way.patience;
    let pace = Pace::new(args.limit);
    let ts = source.new_timestamp().await?;
    let place = chain.last().place.to_string();
    let shared = Shared { chain, range, source, record, ts, patience, steps, progress, pace };
    let shared = Arc::new(shared);
    write_all(&shared).await.map_err(incomplete)?;
    shared.record.end().await.map_err(incomplete)?;
    say(format_args!("{place}: {}, files: {count}", shared.progress.done()));
    Ok(())
}

/// Adds to an error that the cluster may hold a part of the backup.
fn incomplete(error: CommandError) -> CommandError {
    CommandError::new(format!("{error}; the restore is incomplete, the same command resumes it"))
}

/// Looks whether all files are there and whole, before anything is written.
async fn check_all(chain: &Arc<Chain>, files: &[Vec<Listed>]) -> Result<(), CommandError> {
    let files = plan::in_order(files).into_iter().rev();
    let left: Vec<_> = files.map(|(number, file)| (number, file.clone())).collect();
    let progress = Arc::new(Progress::begin("check", left.len()));
    let left = Arc::new(Mutex::new(left));
    let bad = Arc::new(Mutex::new(Vec::new()));
    let mut readers = JoinSet::new();
    for _ in 0..WRITERS {
        let chain = chain.clone();
        let left = left.clone();
        let bad = bad.clone();
        let progress = progress.clone();
        readers.spawn(async move {
            loop {
                let file = left.lock().expect("no holder of this lock panics").pop();
                let Some((number, file)) = file else { return Ok(()) };
                if let Err(why) = chain.check(number, &file).await {
                    bad.lock().expect("no holder of this lock panics").push(why);
                }
                progress.add(file.about.rows, file.about.bytes);
                progress.step();
            }
        });
    }
    all_of(readers).await?;
    let mut bad = std::mem::take(&mut *bad.lock().expect("no holder of this lock panics"));
    if bad.is_empty() {
        return Ok(());
    }
    bad.sort();
    let more = match bad.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        more => format!("; and {more} more"),
    };
    bad.truncate(NAMED_MAX);
    let text = format!("nothing is restored, as files are damaged: {}{more}", bad.join("; "));
    Err(CommandError::new(text))
}

/// The files that an earlier run has restored. Without an earlier run the range must be empty,
/// and the stores must have room for `bytes` of rows.
async fn begin(
    source: &Source,
    record: &Record,
    range: &KeyRange,
    bytes: Option<u64>,
) -> Result<BTreeSet<String>, CommandError> {
    if let Some(done) = record.files().await? {
        return Ok(done);
    }
    if let Some(key) = source.any_key(range).await? {
        let key = quote(&key);
        let text =
            format!("the cluster has data there, such as the key {key}: nothing is restored");
        return Err(CommandError::new(text));
    }
    if let Some(bytes) = bytes {
        room::check(source.placement(), bytes).await?;
    }
    record.begin().await?;
    Ok(BTreeSet::new())
}

/// Makes regions for much data, so that many stores and threads take it in. Without them regions
/// are cut later, as they grow.
async fn cut_regions(source: &Source, files: &[Vec<Listed>]) {
    for borders in plan::borders(files, source.served()).chunks(BORDERS_A_CALL) {
        if let Err(error) = source.placement().split(borders).await {
            complain(format_args!("pontoon: regions are not cut beforehand: {error}"));
            return;
        }
    }
}

async fn write_all(shared: &Arc<Shared>) -> Result<(), CommandError> {
    let mut writers = JoinSet::new();
    for _ in 0..WRITERS {
        let shared = shared.clone();
        writers.spawn(async move {
            let placement = shared.source.placement();
            let served = shared.source.served();
            let importer = Importer::new(placement, served, shared.ts, shared.patience);
            loop {
                let step = shared.steps.lock().expect("no holder of this lock panics").pop();
                let Some(step) = step else { return Ok(()) };
                shared.write(&importer, &step).await?;
                shared.progress.step();
            }
        });
    }
    all_of(writers).await
}

impl Shared {
    async fn write(&self, importer: &Importer<'_>, step: &Step) -> Result<(), CommandError> {
        let mut found = self.chain.rows(step.kind, &step.range.intersect(&self.range));
        while let Some(mut rows) = found.page().await? {
            let now_s = unix_seconds();
            rows.retain(|row| files::is_alive(row, now_s));
            let count = rows.len() as u64;
            let size = bytes_of(&rows);
            self.pace.spend(size).await;
            importer.put(step.kind, rows).await?;
            self.progress.add(count, size);
        }
        self.record.add(&step.name).await
    }
}
