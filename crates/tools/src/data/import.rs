//! `pontoon import`: reads, checks and sorts the whole file, then writes its rows. The warnings
//! about a file's contents are in `read.rs`.
//!
//! The expiry times of rows are parsed here.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::Path;
use std::time::SystemTime;

use backup::format::Row;
use backup::job::Target;
use base::KeyRange;
use bytes::Bytes;
use tokio::sync::mpsc;

use super::duplicates::Duplicates;
use super::flags::{Format, ImportArgs, named};
use super::form::Form;
use super::lines::Lines;
use super::read::{self, Record, excerpt};
use super::sort::{Merge, Sorter};
use super::{Session, bar, count_of, key_flag, tell};
use crate::backup::interruption;
use crate::{CommandError, say};

const NONE_FITS: &str = "warning: every row is filtered out: --prefix, --from-key and --to-key \
                         select rows and change no key; --key 'user:{id}' builds keys from columns";

/// Imports a file.
pub fn import(args: &ImportArgs) -> Result<(), CommandError> {
    let args = &key_flag::resolve(args).map_err(CommandError::new)?;
    let range = args.shared.range()?;
    let path = named(args.file.as_deref());
    let name = path.map_or_else(|| "standard input".to_owned(), |path| path.display().to_string());
    let unwritten = |why| CommandError::new(format!("{name}: {why}; nothing was written"));
    let (input, length) = open(path).map_err(|why| unwritten(why.to_string()))?;
    super::run(&args.shared, async {
        let session = Session::open(&args.shared).await.map_err(CommandError::of_writer)?;
        // The connections live on the runtime's worker, while this thread reads.
        let checked = check(args, &session.target, range, input, length).map_err(unwritten)?;
        tell(&checked.notices);
        write(&session, checked).await
    })
}

/// The input, and its length if that is known.
fn open(path: Option<&Path>) -> io::Result<(Box<dyn Read>, Option<u64>)> {
    let Some(path) = path else {
        return match io::stdin().is_terminal() {
            true => Err(io::Error::other("this is a terminal: name a file, or pipe one in")),
            false => Ok((Box::new(io::stdin().lock()), None)),
        };
    };
    let file = File::open(path)?;
    let about = file.metadata()?;
    if about.is_dir() {
        return Err(io::Error::other("this is a folder; `pontoon ctl restore` reads backups"));
    }
    Ok((Box::new(file), about.is_file().then_some(about.len())))
}

/// A file whose rows are all fit to be written.
struct Checked {
    merge: Merge,
    borders: Vec<Bytes>,
    /// With those that a later row of the same key replaces.
    rows: u64,
    notices: Vec<String>,
}

/// Turns the records of a file into rows, and counts them.
struct Intake<'a> {
    target: &'a Target,
    range: KeyRange,
    form: Form,
    now_s: u64,
    /// The target's prefix and the present key.
    key: Vec<u8>,
    rows: u64,
    outside: u64,
    expired: u64,
}

impl Intake<'_> {
    fn take(
        &mut self,
        record: &Record<'_>,
        keep: impl FnOnce(&Row<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let bytes = |text| {
            self.form.decode(text).map_err(|form| format!("{} is not {form}", excerpt(text)))
        };
        let (key, value) = (bytes(record.key)?, bytes(record.value)?);
        let expiry_s = expiry_s(record.expires)?;
        self.rows += 1;
        if !self.range.contains(&key) {
            self.outside += 1;
            return Ok(());
        }
        self.target.check(&key, &value, expiry_s != 0)?;
        self.expired += u64::from((1..=self.now_s).contains(&expiry_s));
        self.key.truncate(self.target.prefix().len());
        self.key.extend_from_slice(&key);
        keep(&Row { key: &self.key, value: &value, expiry_s })
    }

    fn notices(&self) -> impl Iterator<Item = String> {
        let counts =
            [(self.outside, "outside of the range"), (self.expired, "expired, and left out")];
        let counts = counts.into_iter().filter(|(rows, _)| *rows > 0);
        let none_fits = (self.rows > 0 && self.outside == self.rows).then(|| NONE_FITS.to_owned());
        counts.map(|(rows, what)| format!("{what}: {}", count_of(rows))).chain(none_fits)
    }
}

/// An expiry time in seconds since 1970; 0 is never.
fn expiry_s(text: &str) -> Result<u64, String> {
    // Since 2001 a time has ten digits, or thirteen in milliseconds. A smaller number is a
    // duration.
    let is_time = |seconds: &u64| !matches!(seconds.checked_ilog10(), None | Some(..9 | 12));
    if text.is_empty() || text == "0" {
        return Ok(0);
    }
    let of_time = || u64::try_from(text.parse::<jiff::Timestamp>().ok()?.as_second().max(1)).ok();
    let seconds = text.parse().ok().filter(is_time).or_else(of_time);
    let forms = "write it like 2030-01-31T12:00:00Z, or as seconds since 1970";
    seconds.ok_or_else(|| format!("{} is no expiry time: {forms}", excerpt(text)))
}

fn check(
    args: &ImportArgs,
    target: &Target,
    range: KeyRange,
    input: impl Read,
    length: Option<u64>,
) -> Result<Checked, String> {
    let folder = args.temp_dir.clone().unwrap_or_else(std::env::temp_dir);
    let unsorted = |why: io::Error| {
        format!("cannot sort in {}: {why}: name another folder with --temp-dir", folder.display())
    };
    let mut sorter = Sorter::new(folder.clone(), args.shared.page_bytes());
    let now_s = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs());
    let (form, key) = (args.shared.bytes, target.prefix().to_vec());
    let mut intake = Intake { target, range, form, now_s, key, rows: 0, outside: 0, expired: 0 };
    let template = length.map_or("read {bytes}", |_| "read {bar:30} {bytes}/{total_bytes}");
    let input = bar(template, length).wrap_read(input);
    // JSON lines have no header, so an export without rows is an empty file.
    let format = args.layout.format.or(args.file.as_deref().and_then(Format::of_name));
    let may_be_empty = format == Some(Format::Jsonl) || args.layout.no_header;
    let template = args.layout.template.as_ref();
    let mut keys = template.map(|_| Duplicates::new(folder.clone(), args.shared.page_bytes() / 4));
    let mut sink = |record: &Record<'_>| {
        intake.take(record, |row| {
            if let Some(keys) = &mut keys {
                keys.push(record.key, record.line).map_err(unsorted)?;
            }
            sorter.push(row).map_err(unsorted)
        })
    };
    let lines = Lines::open(input, args.encoding);
    let notices = lines.and_then(|lines| read::read(lines, &args.layout, may_be_empty, &mut sink));
    let mut notices = notices.map_err(|bad| bad.to_string())?;
    if let Some(expected) = args.rows.filter(|expected| *expected != intake.rows) {
        return Err(format!("the file has {}, and --rows says {expected}", count_of(intake.rows)));
    }
    if let Some(duplicate) = keys.map_or(Ok(None), Duplicates::find).map_err(unsorted)? {
        return Err(duplicate);
    }
    notices.extend(intake.notices());
    let (merge, borders) = sorter.finish().map_err(unsorted)?;
    // Written, an expired row would take a key away that has been renewed since.
    let merge = merge.unexpired_at(now_s);
    Ok(Checked { merge, borders, rows: intake.rows - intake.outside - intake.expired, notices })
}

async fn write(session: &Session, checked: Checked) -> Result<(), CommandError> {
    let Checked { mut merge, borders, rows, .. } = checked;
    let (pages, taken) = mpsc::channel(1);
    let merging = tokio::task::spawn_blocking(move || {
        while let Some(page) = merge.page()? {
            pages.blocking_send(page).map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
        io::Result::Ok(merge.rows())
    });
    let import = async {
        let imported = session.job.import(&session.target, &borders, taken).await;
        let notices = imported.map_err(|error| error.to_string())?;
        let merged = merging.await.unwrap_or_else(|lost| Err(io::Error::other(lost)));
        let distinct = merged.map_err(|why| format!("the sorted rows cannot be read: {why}"))?;
        match session.progress.rows().0 == distinct {
            true => Ok((notices, distinct)),
            false => Err(format!("the stores have not counted the file's {distinct} keys")),
        }
    };
    let bar = bar("write {bar:30} {human_pos}/{human_len} rows", Some(rows));
    let outcome = tokio::select! {
        outcome = session.showing(bar, import) => outcome,
        () = interruption()? => Err("interrupted".to_owned()),
    };
    session.cluster.link().finish_tasks().await;
    let (mut notices, distinct) = outcome.map_err(|why| {
        let written = session.progress.rows().0;
        CommandError::new(format!(
            "{why}; at least {written} of {rows} rows were written, and the same command may be \
             run again"
        ))
    })?;
    if distinct < rows {
        notices.push(format!(
            "replaced by a later row of the same key: {}",
            count_of(rows - distinct)
        ));
    }
    tell(&notices);
    say(session.summary("imported"));
    Ok(())
}
