//! The place of a schedule, and the times that can be restored from there.
//!
//! ```text
//!   PLACE/full-20260101T120000Z-ID/   a backup, as `pontoon ctl backup` takes it
//!   PLACE/log/backupmeta              BR's note of the cluster that writes here
//!   PLACE/log/v1/                     the log
//! ```

use std::ops::RangeInclusive;

use base::TimeStamp;
use prost::Message;
use proto::backup::BackupMeta;

use super::index::{CHECKPOINTS, INDEXES, IndexName};
use crate::backup::format::{Head, MANIFEST};
use crate::backup::job::{BackupError, Place, Places};

pub(super) const LOG: &str = "log";
pub(super) const NOTE: &str = "backupmeta";
pub(super) const FULL: &str = "full-";

const GAP_CAUSES: &str = "rows were imported or restored then, the log was stopped or stood still \
                          for too long, or files are missing";

/// The backups and the log in the place of a schedule.
pub struct History {
    pub(crate) root: Place,
    pub(crate) log: Place,
    pub(crate) cluster_id: u64,
    /// Without the log's note, the newest backup names the cluster.
    pub(super) has_note: bool,
    is_encrypted: bool,
    /// The timestamps and folders of the whole backups, the oldest first.
    pub(crate) fulls: Vec<(TimeStamp, String)>,
    /// The folders of backups without a manifest.
    pub(super) unfinished: Vec<String>,
    /// In the order of their beginnings.
    pub(crate) indexes: Vec<IndexName>,
    /// How far the log was written, whichever indexes are still there.
    written: TimeStamp,
    /// Names the last file that was found to be missing.
    pub(super) missing: Option<String>,
}

/// The time of a timestamp, in UTC.
pub fn time_of(ts: TimeStamp) -> String {
    let time = jiff::Timestamp::from_millisecond(ts.physical_ms() as i64);
    time.map_or_else(|_| format!("timestamp {}", ts.0), |time| format!("{time:.3}"))
}

/// The indexes of the log at `log`, in the order of their beginnings.
pub(super) async fn indexes_in(
    places: &dyn Places,
    log: &Place,
) -> Result<Vec<IndexName>, BackupError> {
    let entries = places.open(&log.child(INDEXES))?.entries().await?;
    let mut names: Vec<_> =
        entries.iter().filter_map(|entry| IndexName::parse(&entry.name)).collect();
    names.sort();
    Ok(names)
}

/// The newest checkpoint that a store has noted in the log at `log`.
pub(super) async fn checkpoint_in(
    places: &dyn Places,
    log: &Place,
) -> Result<TimeStamp, BackupError> {
    let (folder, mut newest) = (places.open(&log.child(CHECKPOINTS))?, 0);
    for entry in folder.entries().await?.iter().filter(|entry| entry.name.ends_with(".ts")) {
        let bytes = folder.peek(&entry.name).await?.and_then(|it| it.bytes[..].try_into().ok());
        newest = newest.max(bytes.map_or(0, u64::from_le_bytes));
    }
    Ok(TimeStamp(newest))
}

/// The cluster that the log's note names, if there is a note.
pub(super) async fn owner_of(log: &Place) -> Result<Option<u64>, BackupError> {
    Ok(note_of(log).await?.map(|note| note.cluster_id))
}

pub(super) async fn note_of(log: &Place) -> Result<Option<BackupMeta>, BackupError> {
    let note = log.peek(NOTE).await?.map(|note| BackupMeta::decode(note.bytes));
    note.transpose().map_err(|_| log.failed(format_args!("{NOTE} is damaged")))
}

impl History {
    /// `None` if no schedule has used the place.
    pub async fn open(places: &dyn Places, name: &str) -> Result<Option<Self>, BackupError> {
        let root = places.open(name)?;
        let entries = root.entries().await?;
        if !entries.iter().any(|entry| entry.name == LOG && entry.size.is_none()) {
            return Ok(None);
        }
        let log = places.open(&root.child(LOG))?;
        let (mut heads, mut unfinished) = (Vec::new(), Vec::new());
        for entry in entries.into_iter().filter(|it| it.size.is_none() && it.name.starts_with(FULL))
        {
            match places.open(&root.child(&entry.name))?.peek(MANIFEST).await? {
                None => unfinished.push(entry.name),
                Some(first) => heads.extend(Head::decode(&first.bytes).map(|it| (it, entry.name))),
            }
        }
        heads.sort_by_key(|(head, _)| head.timestamp);
        let (owner, newest) = (owner_of(&log).await?, heads.last().map(|it| it.0.cluster_id));
        let Some(cluster_id) = owner.or(newest) else { return Ok(None) };
        heads.retain(|(head, _)| head.cluster_id == cluster_id);
        let is_encrypted = heads.last().is_some_and(|(head, _)| head.key_check.is_some());
        let fulls = heads.into_iter().map(|(head, name)| (TimeStamp(head.timestamp), name));
        // Before the indexes, because the log may be growing.
        let checkpoint = checkpoint_in(places, &log).await?;
        let mut indexes = indexes_in(places, &log).await?;
        if indexes.iter().all(|index| index.until < checkpoint) {
            // A listing may miss both a blank index and the index that replaces it.
            indexes = indexes_in(places, &log).await?;
        }
        let written = indexes.iter().map(|index| index.until).fold(checkpoint, TimeStamp::max);
        Ok(Some(Self {
            root,
            log,
            cluster_id,
            has_note: owner.is_some(),
            is_encrypted,
            fulls: fulls.collect(),
            unfinished,
            indexes,
            written,
            missing: None,
        }))
    }

    /// Whether the newest full backup is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// The spans that can be restored, the earliest first. Between two spans the log has a gap.
    pub fn spans(&self) -> Vec<RangeInclusive<TimeStamp>> {
        spans(self.fulls.iter().map(|(ts, _)| *ts), &self.indexes)
    }

    /// Whether the index has changes that are later than the first full backup.
    pub(crate) fn is_needed(&self, name: IndexName) -> bool {
        !name.is_blank() && self.fulls.first().is_some_and(|(first, _)| name.until > *first)
    }

    fn causes(&self) -> String {
        self.missing
            .as_ref()
            .map_or(GAP_CAUSES.into(), |file| format!("{GAP_CAUSES} (for one, {file})"))
    }

    fn without_span(&self) -> BackupError {
        let unfinished = || self.root.failed("no full backup is finished yet");
        self.missing.clone().map_or_else(unfinished, BackupError)
    }

    /// The end of the last span. Fails if the log was written further, behind a gap.
    pub(crate) fn latest(&self) -> Result<TimeStamp, BackupError> {
        let end = *self.spans().last().ok_or_else(|| self.without_span())?.end();
        if end >= self.written {
            return Ok(end);
        }
        let causes = self.causes();
        Err(self.root.failed(format_args!(
            "the log was written up to {}, but has a gap after {}: {causes}; --at {} restores \
             the last time before the gap",
            time_of(self.written),
            time_of(end),
            end.0
        )))
    }

    /// A sentence for each gap of the log. A full backup that the log has yet to reach makes none.
    pub fn gaps(&self) -> Vec<String> {
        let spans = self.spans();
        let next = spans.iter().skip(1).map(|span| *span.start()).chain([self.written]);
        let gaps = spans.iter().map(|span| *span.end()).zip(next);
        let causes = self.causes();
        let say = |(from, to)| {
            format!("the log has a gap from {} to {}: {causes}", time_of(from), time_of(to))
        };
        gaps.filter(|(from, _)| *from < self.written).map(say).collect()
    }

    /// The newest full backup from which the log leads to `at`. The error names the spans.
    pub(crate) fn base_of(&self, at: TimeStamp) -> Result<&(TimeStamp, String), BackupError> {
        let spans = self.spans();
        if spans.iter().any(|span| span.contains(&at)) {
            return Ok(self
                .fulls
                .iter()
                .rfind(|(ts, _)| *ts <= at)
                .expect("a span begins with a backup"));
        }
        let (Some(first), Some(last)) = (spans.first(), spans.last()) else {
            return Err(self.without_span());
        };
        if *last.end() < at && at <= self.written {
            self.latest()?;
        }
        let causes = self.causes();
        let why = match (
            spans.iter().rfind(|it| *it.end() < at),
            spans.iter().find(|it| *it.start() > at),
        ) {
            (Some(before), Some(behind)) => format!(
                "lies in a gap of the log, from {} to {}: {causes}",
                time_of(*before.end()),
                time_of(*behind.start())
            ),
            _ => {
                let nearest = if at < *first.start() { first } else { last };
                let [from, to] = [*nearest.start(), *nearest.end()].map(time_of);
                format!("lies outside the span from {from} to {to}")
            }
        };
        Err(self.root.failed(format_args!("{} {why}", time_of(at))))
    }
}

/// The spans of time that the log covers without a gap, as ranges of timestamps.
pub(super) fn runs(indexes: &[IndexName]) -> Vec<RangeInclusive<TimeStamp>> {
    let mut runs: Vec<RangeInclusive<TimeStamp>> = Vec::new();
    for index in indexes {
        match runs.last_mut().filter(|run| index.after <= *run.end()) {
            Some(run) => *run = *run.start()..=index.until.max(*run.end()),
            None => runs.push(index.after..=index.until),
        }
    }
    runs
}

/// The indexes that end before the oldest full backup. The log's last index is never among them:
/// the next writer goes on from there, and the versions before it may be collected.
pub(super) fn outdated(mut indexes: Vec<IndexName>, oldest_full: TimeStamp) -> Vec<IndexName> {
    let end = indexes.iter().map(|index| index.until).max().unwrap_or_default();
    indexes.retain(|index| index.until < oldest_full.min(end));
    indexes
}

fn spans(
    fulls: impl Iterator<Item = TimeStamp>,
    indexes: &[IndexName],
) -> Vec<RangeInclusive<TimeStamp>> {
    let (runs, mut spans) = (runs(indexes), Vec::<RangeInclusive<TimeStamp>>::new());
    for full in fulls {
        if spans.last().is_none_or(|span| full > *span.end()) {
            let run = runs.iter().find(|run| run.contains(&full));
            spans.push(full..=run.map_or(full, |run| *run.end()));
        }
    }
    spans
}

#[cfg(test)]
mod tests {
    use proto::pontoonpb::IndexTail;

    use super::*;
    use crate::backup::log::Index;

    fn index((after, until): (u64, u64)) -> IndexName {
        Index::new(1, vec![], IndexTail { after, until, ..<_>::default() }, None).name()
    }

    #[test]
    fn a_log_that_lags_behind_the_oldest_full_backup_keeps_its_last_index() {
        let indexes = [(10, 20), (20, 30), (30, 40)].map(index);
        for (oldest_full, count) in [(20, 0), (25, 1), (40, 2), (50, 2)] {
            assert_eq!(outdated(indexes.to_vec(), TimeStamp(oldest_full)), indexes[..count]);
        }
    }

    #[test]
    fn a_span_reaches_from_a_full_backup_to_the_next_gap() {
        let indexes = [(10, 20), (15, 18), (20, 30), (31, 40), (40, 50), (60, 70)].map(index);
        assert_eq!(IndexName::parse(&indexes[0].to_string()), Some(indexes[0]));
        let spans = spans([5, 12, 25, 45].map(TimeStamp).into_iter(), &indexes);
        let spans: Vec<_> = spans.iter().map(|span| (span.start().0, span.end().0)).collect();
        assert_eq!(spans, [(5, 5), (12, 30), (45, 50)]);
    }
}
