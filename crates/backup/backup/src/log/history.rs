//! The place of a schedule, and the times that can be restored from there.
//!
//! ```text
//!   PLACE/full-20260101T120000.000Z/  a backup, as `pontoon ctl backup` takes it
//!   PLACE/log/backupmeta              BR's note of the cluster that writes here
//!   PLACE/log/v1/                     the log
//! ```

use std::ops::RangeInclusive;

use base::TimeStamp;

use super::backupmeta::{self, LOG};
use super::files::{self, COMMAND_REQUESTS, runs};
use super::full_backups::{self, Full};
use super::index::IndexName;
use super::time_of;
use crate::destination::{Destination, Destinations};
use crate::format::{GivenKeys, Head};
use crate::{BackupError, for_all};

const GAP_CAUSES: &str = "rows were imported or restored then, the log was stopped or stood still \
                          for too long, or files are missing";

/// The backups and the log in the place of a schedule.
pub struct History {
    pub(crate) root: Destination,
    pub(crate) log: Destination,
    pub(crate) cluster_id: u64,
    is_encrypted: bool,
    /// The timestamps and folders of the whole backups, the oldest first.
    pub fulls: Vec<(TimeStamp, String)>,
    /// The folders whose manifests cannot be read, the oldest first, each with the cause.
    pub(crate) unreadable: Vec<(String, BackupError)>,
    /// In the order of their beginnings.
    pub indexes: Vec<IndexName>,
    /// How far the log was written, whichever indexes are still there.
    pub(crate) written: TimeStamp,
    /// Names the last file that was found to be missing.
    pub missing: Option<String>,
}

/// The part of a place that is read.
#[derive(Clone, Copy)]
pub enum Extent {
    /// All full backups, and the whole log.
    Whole,
    /// The newest full backup, which is likely to be later than this time, and the log since.
    Newest(TimeStamp),
    /// The last two full backups up to a time (`None`: the latest), and the log up to there.
    Before(Option<TimeStamp>),
}

/// The manifests that were read, the oldest first.
#[derive(Default)]
struct Manifests {
    heads: Vec<(Head, String)>,
    unreadable: Vec<(String, BackupError)>,
}

impl Manifests {
    /// `None` if the place has no log.
    async fn of(root: &Destination, extent: Extent) -> Result<Option<Self>, BackupError> {
        let (after, at, wanted) = match extent {
            Extent::Whole => (String::new(), None, usize::MAX),
            Extent::Newest(since) => (full_backups::folder_at(since), None, 1),
            Extent::Before(at) => (String::new(), at, 2),
        };
        let entries = root.entries_between("", &after, None).await?;
        if !entries.iter().any(|entry| entry.name == LOG && entry.size.is_none()) {
            return Ok(None);
        }
        let (mut folders, last) = (full_backups::folders(entries), at.map(full_backups::folder_at));
        folders.retain(|it| wanted == usize::MAX || full_backups::time_in(it).is_some());
        folders.retain(|it| last.as_ref().is_none_or(|last| it <= last));
        let mut found = Self::default();
        while found.heads.len() < wanted && !folders.is_empty() {
            // Before an archived backup lie others.
            let count = if found.unreadable.is_empty() { wanted } else { COMMAND_REQUESTS };
            let newest = folders.split_off(folders.len().saturating_sub(count));
            let read = |name: String| async move { Ok((Full::read(root, &name).await, name)) };
            for (full, name) in for_all(COMMAND_REQUESTS, newest, read).await? {
                match full {
                    Full::Finished(head) if at.is_none_or(|at| head.timestamp <= at.0) => {
                        found.heads.push((head, name));
                    }
                    Full::Unreadable(why) => found.unreadable.push((name, why)),
                    _ => {}
                }
            }
        }
        found.heads.sort_by_key(|(head, _)| head.timestamp);
        found.heads.drain(..found.heads.len().saturating_sub(wanted));
        found.unreadable.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(Some(found))
    }
}

impl History {
    /// Reads the names of all files. `None` if no schedule has used the place.
    pub async fn open(places: &dyn Destinations, name: &str) -> Result<Option<Self>, BackupError> {
        Self::read(places, name, Extent::Whole).await
    }

    /// Reads as much as a restore of `at`, or of the latest time, needs, and leaves out what lacks
    /// a file. Only a time that cannot be restored has the whole place read, for its message.
    pub async fn leading_to(
        places: &dyn Destinations,
        name: &str,
        at: Option<TimeStamp>,
        keys: &GivenKeys,
    ) -> Result<Option<Self>, BackupError> {
        let mut found = None;
        for extent in [Extent::Before(at), Extent::Whole] {
            let Some(history) = Self::read(places, name, extent).await? else { continue };
            let history = found.insert(history);
            history.leave_out_missing(places, keys).await?;
            if at.map_or_else(|| history.latest(), Ok).and_then(|at| history.base_of(at)).is_ok() {
                break;
            }
        }
        Ok(found)
    }

    /// Reads `extent` of the destination `name`; `None` if no schedule has written there.
    pub async fn read(
        places: &dyn Destinations,
        name: &str,
        extent: Extent,
    ) -> Result<Option<Self>, BackupError> {
        let root = places.open(name)?;
        let Some(Manifests { mut heads, unreadable }) = Manifests::of(&root, extent).await? else {
            return Ok(None);
        };
        let log = places.open(&root.child(LOG))?;
        let cluster_id = match (backupmeta::read(&log).await, heads.last()) {
            (Ok(Some(note)), _) => note.cluster_id,
            (_, Some((newest, _))) => newest.cluster_id,
            (Err(error), None) => return Err(error),
            (Ok(None), None) => {
                return unreadable.into_iter().next_back().map_or(Ok(None), |it| Err(it.1));
            }
        };
        heads.retain(|(head, _)| head.cluster_id == cluster_id);
        let is_encrypted = heads.last().is_some_and(|(head, _)| head.key_check.is_some());
        let fulls: Vec<_> = heads.into_iter().map(|it| (TimeStamp(it.0.timestamp), it.1)).collect();
        // Before the indexes, because the log may be growing.
        let checkpoint = files::checkpoint(&log).await?;
        let indexes = match (extent, fulls.first()) {
            (Extent::Whole, _) => files::indexes(&log, TimeStamp(0), None).await?,
            (Extent::Before(Some(at)), Some((from, _))) => {
                let mut indexes = files::indexes(&log, *from, Some(at)).await?;
                indexes.retain(|index| index.after < at);
                indexes
            }
            (_, Some((from, _))) => files::indexes(&log, *from, None).await?,
            (_, None) => Vec::new(),
        };
        let written = indexes.iter().map(|index| index.until).fold(checkpoint, TimeStamp::max);
        let missing = None;
        Ok(Some(Self {
            root,
            log,
            cluster_id,
            is_encrypted,
            fulls,
            unreadable,
            indexes,
            written,
            missing,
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
        let unreadable = self.unreadable.last().map(|(_, why)| why.clone());
        self.missing.clone().map(BackupError).or(unreadable).unwrap_or_else(unfinished)
    }

    /// The fault of the last unreadable full backup that began after `from`, up to `to`.
    pub(crate) fn unreadable_between(
        &self,
        from: TimeStamp,
        to: TimeStamp,
    ) -> Option<&BackupError> {
        let is_between = |ts: TimeStamp| from < ts && ts <= to;
        let found =
            self.unreadable.iter().rfind(|it| full_backups::time_in(&it.0).is_some_and(is_between));
        found.map(|(_, why)| why)
    }

    /// The end of the last span. Fails if the log was written further, behind a gap, or if a later
    /// full backup cannot be read.
    pub fn latest(&self) -> Result<TimeStamp, BackupError> {
        let end = *self.spans().last().ok_or_else(|| self.without_span())?.end();
        if end >= self.written {
            let Some(why) = self.unreadable_between(end, TimeStamp::MAX) else { return Ok(end) };
            return Err(BackupError(format!("{why}; --at {} restores the time before", end.0)));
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
    pub fn base_of(&self, at: TimeStamp) -> Result<&(TimeStamp, String), BackupError> {
        let spans = self.spans();
        if spans.iter().any(|span| span.contains(&at)) {
            return Ok(self
                .fulls
                .iter()
                .rfind(|(ts, _)| *ts <= at)
                .expect("a span begins with a backup"));
        }
        let readable = self.fulls.iter().rfind(|(ts, _)| *ts <= at).map(|(_, folder)| folder);
        let unreadable = self.unreadable.iter().rfind(|it| it.0 <= full_backups::folder_at(at));
        if let Some((_, why)) = unreadable.filter(|(folder, _)| Some(folder) > readable) {
            return Err(BackupError(format!("{} needs {why}", time_of(at))));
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
    use super::*;

    #[test]
    fn a_span_reaches_from_a_full_backup_to_the_next_gap() {
        let indexes =
            [(10, 20), (15, 18), (20, 30), (31, 40), (40, 50), (60, 70)].map(IndexName::of_span);
        assert_eq!(IndexName::parse(&indexes[0].to_string()), Some(indexes[0]));
        let spans = spans([5, 12, 25, 45].map(TimeStamp).into_iter(), &indexes);
        let spans: Vec<_> = spans.iter().map(|span| (span.start().0, span.end().0)).collect();
        assert_eq!(spans, [(5, 5), (12, 30), (45, 50)]);
    }
}
