//! `pontoon export`: a thread writes each page as text, while the job reads the next.

use std::io::{self, IsTerminal};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use indicatif::ProgressBar;
use service::backup::Row;
use tokio::sync::{mpsc, oneshot};

use super::flags::{ExportArgs, Format, named};
use super::output::Output;
use super::write::Style;
use super::{Session, bar, count_of, tell};
use crate::backup::interruption;
use crate::{CommandError, complain, say};

/// After a failure, the reader of a pipe has this time to take the last line.
const LAST_WORDS: Duration = Duration::from_secs(2);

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
    let is_file = output.is_file();
    let writer = Writer { output, name, style, prefix: session.target.prefix().len(), expiring: 0 };
    let ((pages, taken), (all_read, is_all_read)) = (mpsc::channel(1), oneshot::channel());
    let mut writing = tokio::task::spawn_blocking(move || writer.run(taken, is_all_read));
    let bar = match path.is_none() && io::stdout().is_terminal() {
        true => ProgressBar::hidden(),
        false => bar("export {human_pos} rows", None),
    };
    let read = session.job.export(&session.target, &range, pages, interruption()?);
    let read = session.showing(bar, Box::pin(read)).await;
    // The writer may have ended already, and then has the cause.
    let _ = all_read.send(read.is_ok());
    let written = tokio::select! {
        written = &mut writing => written.unwrap_or_else(|lost| Err(lost.to_string())),
        () = tokio::time::sleep(LAST_WORDS), if read.is_err() => Ok(0),
        () = interruption()? => Err("interrupted".to_owned()),
    };
    let left = if is_file { "no file was written" } else { "the output is incomplete" };
    let failed = |why: String| CommandError::new(format!("{why}; {left}"));
    let (expiring, mut exported) = (written.map_err(failed)?, read.map_err(|it| failed(it.0))?);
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

struct Writer {
    output: Output,
    name: String,
    style: Style,
    /// The length of the mode and keyspace before each key.
    prefix: usize,
    /// Rows that have an expiry time.
    expiring: u64,
}

impl Writer {
    /// Writes all pages, and ends the output as `is_all_read` says. Returns the count of the rows
    /// that expire.
    fn run(
        mut self,
        pages: mpsc::Receiver<Bytes>,
        is_all_read: oneshot::Receiver<bool>,
    ) -> Result<u64, String> {
        let written = self.write_all(pages);
        if written.is_ok() && is_all_read.blocking_recv() == Ok(true) {
            self.output.finish().map_err(|why| format!("cannot write {}: {why}", self.name))?;
        } else {
            self.output.give_up();
        }
        written.map(|()| self.expiring)
    }

    fn write_all(&mut self, mut pages: mpsc::Receiver<Bytes>) -> Result<(), String> {
        let mut text = Vec::new();
        self.style.header(&mut text);
        loop {
            self.output.write(&text).map_err(|why| format!("cannot write {}: {why}", self.name))?;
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
