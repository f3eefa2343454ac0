//! `pontoon export`: a thread writes each page as text, while the job reads the next.

use std::io::{self, IsTerminal};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use backup::format::Row;
use backup::job::Exported;
use bytes::Bytes;
use indicatif::ProgressBar;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::flags::{ExportArgs, Format, Shared, named};
use super::output::Output;
use super::write::Style;
use super::{Session, bar, count_of, tell};
use crate::backup::Interruptions;
use crate::{CommandError, complain, say};

/// After a failure, a wait for the reader of a pipe is told after this time.
const SILENT_WAIT: Duration = Duration::from_secs(2);

/// The writer looks for a failure after so many bytes, which a pipe holds.
const PART_BYTES: usize = 64 << 10;

/// Endings of formats that an export cannot write.
const FOREIGN: [&str; 8] = ["xlsx", "xls", "ods", "parquet", "zip", "zst", "xz", "bz2"];

/// Exports keys and values.
pub fn export(args: &ExportArgs) -> Result<(), CommandError> {
    let path = named(args.file.as_deref());
    let style = Style {
        format: args.format.or(path.and_then(Format::of_name)).unwrap_or(Format::Csv),
        form: args.shared.bytes,
        is_for_spreadsheet: args.spreadsheet,
        has_expiry: args.expiry,
    };
    if style.is_for_spreadsheet && style.format == Format::Jsonl {
        return Err(CommandError::new("--spreadsheet needs CSV or TSV"));
    }
    if let Some(ending) = FOREIGN.iter().find(|ending| ends_with(path, ending)) {
        let ours = "name the file .csv, .tsv or .jsonl, with .gz to compress it";
        return Err(CommandError::new(format!("an export cannot write .{ending}: {ours}")));
    }
    super::run(&args.shared, run(args, path, style))
}

fn ends_with(path: Option<&Path>, ending: &str) -> bool {
    path.and_then(Path::extension).is_some_and(|it| it.eq_ignore_ascii_case(ending))
}

async fn run(args: &ExportArgs, path: Option<&Path>, style: Style) -> Result<(), CommandError> {
    let range = args.shared.range()?;
    let name = path.map_or_else(|| "standard output".to_owned(), |path| path.display().to_string());
    let output = Output::open(path, args.gzip || ends_with(path, "gz"));
    let output = output.map_err(|why| CommandError::new(format!("cannot write {name}: {why}")))?;
    let session = match Session::open(&args.shared).await {
        Ok(session) => session,
        Err(error) => {
            // Without a header, an empty stream would be taken for a cluster without rows.
            output.give_up();
            return Err(error);
        }
    };
    let (is_file, mut signals) = (output.is_file(), Interruptions::listen()?);
    let has_failed = Arc::new(AtomicBool::new(false));
    let prefix = session.target.prefix().len();
    let writer =
        Writer { output, name, style, prefix, expiring: 0, has_failed: has_failed.clone() };
    let (pages, taken) = mpsc::channel(1);
    let writing = tokio::task::spawn_blocking(move || writer.run(taken));
    let bar = match path.is_none() && io::stdout().is_terminal() {
        true => ProgressBar::hidden(),
        false => bar("export {human_pos} rows", None),
    };
    let read = session.job.export(&session.target, &range, pages.clone(), signals.next());
    let read = session.showing(bar, Box::pin(read)).await.map_err(|error| error.0);
    let read = read.and_then(|exported| of_the_meant_kind(&args.shared, exported));
    has_failed.store(read.is_err(), Ordering::Relaxed);
    // The writer takes the end of the pages for success, unless the flag is set by then.
    drop(pages);
    let written = wait_for(writing, &has_failed, signals).await;
    let left = if is_file { "no file was written" } else { "the output is incomplete" };
    let failed = |why: String| CommandError::new(format!("{why}; {left}"));
    let (expiring, mut exported) = (written.map_err(failed)?, read.map_err(failed)?);
    let expiring = expiring.ok_or_else(|| failed("interrupted".to_owned()))?;
    if expiring > 0 && !style.has_expiry {
        let rows = count_of(expiring);
        exported.notices.push(format!("expiry times left out: {rows} (--expiry writes them)"));
    }
    tell(&exported.notices);
    let as_of = exported.timestamp.map(|ts| format!(", as of timestamp {}", ts.0));
    let summary = session.summary("exported") + &as_of.unwrap_or_default();
    if is_file {
        say(summary);
    } else if io::stderr().is_terminal() {
        complain(summary);
    }
    Ok(())
}

/// Raw keys are only the default. An empty file in place of the transactions' keys would pass for
/// their export.
fn of_the_meant_kind(flags: &Shared, mut exported: Exported) -> Result<Exported, String> {
    let hint = match flags.txn {
        true => "there are raw keys only: leave --txn out to export those",
        false => "there are keys of transactions only: --txn exports those",
    };
    match exported.has_other_kind_only {
        true if !flags.raw && !flags.txn => return Err(format!("{hint}, and --raw none")),
        true => exported.notices.push(hint.to_owned()),
        false => {}
    }
    Ok(exported)
}

/// Waits for the writer's end. A stream that is left within a row may look whole, so the first
/// signal only makes the writer give up, and the second leaves the writer behind.
async fn wait_for(
    mut writing: JoinHandle<Written>,
    has_failed: &AtomicBool,
    mut signals: Interruptions,
) -> Written {
    let mut is_told = false;
    loop {
        let gives_up = has_failed.load(Ordering::Relaxed);
        tokio::select! {
            written = &mut writing => return written.unwrap_or_else(|lost| Err(lost.to_string())),
            () = tokio::time::sleep(SILENT_WAIT), if gives_up && !is_told => {
                complain("pontoon: waiting for the reader to take the last line; Ctrl-C ends that");
                is_told = true;
            }
            () = signals.next() => if has_failed.swap(true, Ordering::Relaxed) {
                return Ok(None);
            },
        }
    }
}

/// The count of the rows that expire; `None` if the output was given up.
type Written = Result<Option<u64>, String>;

struct Writer {
    output: Output,
    name: String,
    style: Style,
    /// The length of the mode and keyspace before each key.
    prefix: usize,
    /// Rows that have an expiry time.
    expiring: u64,
    has_failed: Arc<AtomicBool>,
}

impl Writer {
    /// Writes all pages and ends the output.
    fn run(mut self, pages: mpsc::Receiver<Bytes>) -> Written {
        let written = self.write_all(pages);
        if written.is_err() || self.has_failed.load(Ordering::Relaxed) {
            self.output.give_up();
            return written.map(|()| None);
        }
        self.output.finish().map_err(|why| format!("cannot write {}: {why}", self.name))?;
        Ok(Some(self.expiring))
    }

    fn write_all(&mut self, mut pages: mpsc::Receiver<Bytes>) -> Result<(), String> {
        let mut text = Vec::new();
        self.style.header(&mut text);
        loop {
            for part in text.chunks(PART_BYTES) {
                if self.has_failed.load(Ordering::Relaxed) {
                    return Ok(());
                }
                self.output
                    .write(part)
                    .map_err(|why| format!("cannot write {}: {why}", self.name))?;
            }
            text.clear();
            let Some(page) = pages.blocking_recv() else { return Ok(()) };
            let mut rest = &page[..];
            while let Some(row) = Row::take(&mut rest) {
                let key = row.key.get(self.prefix..).unwrap_or_default();
                self.style.row(&Row { key, ..row }, &mut text)?;
                self.expiring += u64::from(row.expiry_s != 0);
            }
        }
    }
}
