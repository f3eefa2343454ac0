//! The output of backups: a line of progress on a terminal, and the outcome.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::Chain;
use backup::job::{Found, Progress, Restored, Taken, Verified};
use backup::log::{History, time_of};
use backup::storage::OnWait;
use base::TimeStamp;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::table::Table;
use crate::{complain, say};

const MEGABYTE: f64 = 1e6;

const DRAW_INTERVAL: Duration = Duration::from_millis(200);

/// Nothing is drawn where standard error is no terminal.
pub(super) struct Screen {
    bar: ProgressBar,
    drawing: JoinHandle<()>,
    began: Instant,
    json: bool,
}

/// A text that may hold a user's or a server's words, without control characters.
pub(crate) fn one_line(text: &str) -> String {
    let shown = |c: char| if c.is_control() { c.escape_default().collect() } else { c.to_string() };
    text.chars().map(shown).collect()
}

pub(crate) fn megabytes(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / MEGABYTE)
}

impl Screen {
    pub(super) fn new(progress: Arc<Progress>, json: bool) -> Self {
        let style = ProgressStyle::with_template("{prefix} {bar:30} {pos}/{len}  {msg}");
        let bar = ProgressBar::new(0).with_style(style.expect("the template is right"));
        let drawn = bar.clone();
        let drawing = tokio::spawn(async move {
            while !drawn.is_hidden() {
                tokio::time::sleep(DRAW_INTERVAL).await;
                let ((done, steps), (rows, bytes)) = (progress.steps(), progress.rows());
                drawn.set_prefix(progress.phase());
                drawn.set_length(steps);
                drawn.set_position(done);
                drawn.set_message(format!("{rows} rows, {}", megabytes(bytes)));
            }
        });
        Self { bar, drawing, began: Instant::now(), json }
    }

    /// Tells a person at a terminal why nothing moves, once for each cause in a row.
    pub(super) fn on_wait(&self) -> OnWait {
        let (bar, last) = (self.bar.clone(), std::sync::Mutex::new(String::new()));
        Arc::new(move |why| {
            if last
                .lock()
                .is_ok_and(|mut last| std::mem::replace(&mut *last, why.to_owned()) != why)
            {
                bar.println(format!("pontoon: waiting for the storage: {}", one_line(why)));
            }
        })
    }

    fn speed(&self, (rows, bytes): (u64, u64)) -> String {
        let seconds = self.began.elapsed().as_secs_f64();
        let speed = bytes as f64 / MEGABYTE / seconds.max(1e-3);
        format!("{rows} rows, {} in {seconds:.1} s ({speed:.1} MB/s)", megabytes(bytes))
    }

    fn end(&self, notices: &[String], text: &str) {
        self.drawing.abort();
        self.bar.finish_and_clear();
        notices.iter().for_each(|notice| complain(format_args!("pontoon: {}", one_line(notice))));
        say(text);
    }

    /// Ends a command that only looks.
    fn end_look(&self, notices: &[String], text: &str, json: &Value) {
        if self.json { self.end(notices, &format!("{json:#}")) } else { self.end(notices, text) }
    }

    pub(super) fn taken(&self, place: &str, earlier: Option<&Chain>, taken: &Taken) {
        let Taken { head, read, rows, files, notices } = taken;
        let changed = earlier.map(|chain| format!(", changed since {}: {rows}", chain.taken()));
        let (done, changed, ts) = (self.speed(*read), changed.unwrap_or_default(), head.timestamp);
        self.end(
            notices,
            &format!("{place}: {done}{changed}, files: {files}, as of timestamp {ts}"),
        );
    }

    pub(super) fn restored(&self, chain: &Chain, at: Option<TimeStamp>, restored: &Restored) {
        let Restored { rows, files, files_before, notices } = restored;
        let before =
            (*files_before > 0).then(|| format!("files that are in already: {files_before}\n"));
        let (before, done) = (before.unwrap_or_default(), self.speed(*rows));
        let at = at.map(|ts| format!(", and the log up to {} (timestamp {})", time_of(ts), ts.0));
        let (place, at) = (chain.place(), at.unwrap_or_default());
        self.end(notices, &format!("{before}{place}: {done}, files: {files}{at}"));
    }

    pub(super) fn users_restored(&self, notices: &[String]) {
        self.end(notices, "the users and roles whose names were free are restored");
    }

    pub(super) fn placement_restored(&self, notices: &[String]) {
        self.end(
            notices,
            "replicas, placement rules and location settings are those of the backup",
        );
    }

    pub(super) fn verified(
        &self,
        chain: &Chain,
        Verified { backups, files, rows }: &Verified,
        history: Option<&History>,
    ) {
        let text = format!(
            "{}: whole, {}, backups: {backups}, files: {files}\n{}",
            chain.taken(),
            self.speed(*rows),
            history.map(restorable).unwrap_or_default()
        );
        let json = json!({
            "head": chain.head(), "backups": backups, "files": files,
            "rows": rows.0, "bytes": rows.1,
        });
        let mut notices = history.map(History::gaps).unwrap_or_default();
        notices.extend(chain.head().warning());
        self.end_look(&notices, text.trim_end(), &json);
    }

    /// The place of a schedule has a `history`.
    pub(super) fn listed(&self, found: &[Found], history: Option<&History>) {
        let spans = history.map(History::spans).unwrap_or_default();
        let headings = ["backup", "taken", "id", "api", "since", "files", "rows", "size", "state"];
        let mut table = Table::new(&headings);
        found
            .iter()
            .for_each(|found| table.row(cells(found).iter().map(|it| one_line(it)).collect()));
        let entry = |Found { name, head, files, is_partial, fault }: &Found| {
            let taken = head.as_ref().map(|head| TimeStamp(head.timestamp));
            let span = spans.iter().find(|it| taken.is_some_and(|ts| it.contains(&ts)));
            json!({
                "restorable_until": span.map(|span| span.end().0),
                "name": name, "head": head, "partial": is_partial, "fault": fault,
                "files": files.map(|it| it.0), "rows": files.map(|it| it.1),
                "bytes": files.map(|it| it.2),
            })
        };
        let text = table.text() + &history.map(restorable).unwrap_or_default();
        let gaps = history.map(History::gaps).unwrap_or_default();
        self.end_look(&gaps, text.trim_end(), &found.iter().map(entry).collect());
    }
}

/// A line for each span that can be restored.
fn restorable(history: &History) -> String {
    let line = |span: &RangeInclusive<TimeStamp>| {
        let (from, to) = (*span.start(), last_whole_millisecond(*span.end()));
        match from <= to {
            true => format!("restorable from {} to {}\n", time_of(from), time_of(to)),
            false => format!("restorable at timestamp {}\n", span.end().0),
        }
    };
    match &history.spans()[..] {
        [] => "nothing is restorable yet".to_owned(),
        spans => spans.iter().map(line).collect(),
    }
}

/// A time in `--at` stands for the end of its millisecond.
fn last_whole_millisecond(ts: TimeStamp) -> TimeStamp {
    TimeStamp::compose(ts.physical_ms().saturating_sub(1), TimeStamp::LOGICAL_MAX)
}

fn cells(Found { name, head, files, is_partial, fault }: &Found) -> [String; 9] {
    let or_none = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    let head = head.as_ref();
    let state = [
        Some(fault.as_deref().unwrap_or("finished")),
        is_partial.then_some("some keys"),
        head.filter(|head| head.half_restored).map(|_| "of a half-restored cluster"),
        head.and_then(|head| head.key_check.as_ref()).map(|_| "encrypted"),
    ];
    [
        name.clone(),
        or_none(head.map(backup::format::Head::time)),
        or_none(head.map(|head| head.id.clone())),
        or_none(head.map(|head| head.api_version.clone())),
        or_none(head.and_then(|head| Some(head.since.as_ref()?.place.clone()))),
        or_none(files.map(|(files, ..)| files.to_string())),
        or_none(files.map(|(_, rows, _)| rows.to_string())),
        or_none(files.map(|(.., bytes)| megabytes(bytes))),
        state.into_iter().flatten().collect::<Vec<_>>().join(", "),
    ]
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.drawing.abort();
        self.bar.finish_and_clear();
    }
}
