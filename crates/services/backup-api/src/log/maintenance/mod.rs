//! The routine work on a schedule's destination. No step lists or reads more as the backup ages.
//!
//! | step | reads |
//! | --- | --- |
//! | [`Maintenance::last_run`] | the names of a day's indexes |
//! | [`Maintenance::survey`] | the newest full backup, and the names of the log's files since |
//! | [`Merger`] | the names of a day's indexes, and the small segments of the last hour |
//! | [`Maintenance::prune`] | the oldest and the newest backups, and the names of what it deletes |

mod merge;
mod prune;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;
use std::time::Duration;

use backup::format::{GivenKeys, MasterKey};
use backup::log::backupmeta::{self, LOG};
use backup::log::files::{self, runs};
use backup::log::history::{Extent, History};
use backup::{BackupError, Destination, Destinations};
use base::TimeStamp;
use proto::backup::BackupMeta;
use proto::pontoonpb::Schedule;

pub(super) use self::merge::Merger;
use super::{HOLD_TIME, Intervals};

/// The destination is read anew after so many times [`Intervals::flush`], one more for each
/// [`FILES_A_FLUSH`], and one more for each hour since the full backup, as each has a directory.
const SURVEY_FLUSHES: u32 = 4;
const FILES_A_FLUSH: usize = 333;

/// The place of a schedule.
pub(super) struct Maintenance<'a> {
    places: &'a dyn Destinations,
    root: Destination,
    pub(super) log: Destination,
    schedule: &'a Schedule,
    cluster_id: u64,
    pace: Intervals,
}

/// The outcome of a look at the place.
#[derive(Default)]
pub(super) struct Survey {
    /// The timestamp of the newest full backup; 0 if there is none, or it lacks a file.
    pub(super) newest: TimeStamp,
    /// The end of the last gap since that backup.
    pub(super) gap_until: Option<TimeStamp>,
    /// Names a file that is missing.
    pub(super) missing: Option<String>,
    pub(super) valid_for: Duration,
}

fn before(ts: TimeStamp, time: Duration) -> TimeStamp {
    TimeStamp::compose(ts.physical_ms().saturating_sub(time.as_millis() as u64), 0)
}

impl<'a> Maintenance<'a> {
    /// `places` has the schedule's place at `/`.
    pub(super) fn new(
        places: &'a dyn Destinations,
        schedule: &'a Schedule,
        cluster_id: u64,
        pace: Intervals,
    ) -> Result<Self, BackupError> {
        let (root, log) = (places.open("/")?, places.open(&format!("/{LOG}"))?);
        Ok(Self { places, root, log, schedule, cluster_id, pace })
    }

    pub(super) fn key(&self) -> Option<MasterKey> {
        (!self.schedule.key.is_empty()).then(|| MasterKey::of_secret(&self.schedule.key))
    }

    /// The timestamp in the log's note, which tells this log from others; `None` if the place is
    /// not this cluster's. A note that has expired is written anew, with `begun`.
    pub(super) async fn begun(&self, begun: u64) -> Result<Option<u64>, BackupError> {
        let Self { root, log, cluster_id, .. } = self;
        let own = BackupMeta { cluster_id: *cluster_id, start_version: begun, ..<_>::default() };
        let note = backupmeta::read_or_mend(root, log, own).await?;
        Ok(note.filter(|note| note.cluster_id == *cluster_id).map(|note| note.start_version))
    }

    /// The times up to the log's end that have no gap, if a writer can go on from there. A run that
    /// is older than the hold on garbage collection begins at 0: a survey finds its true beginning.
    pub(super) async fn last_run(
        &self,
        now: TimeStamp,
    ) -> Result<Option<RangeInclusive<TimeStamp>>, BackupError> {
        let oldest = before(now, HOLD_TIME);
        // Without an index every try begins at the same time, before the first full backup.
        let set_at = TimeStamp(self.schedule.timestamp);
        let last = runs(&files::indexes(&self.log, oldest, None).await?).pop();
        let (start, end) = last.unwrap_or(set_at..=set_at).into_inner();
        let start = if start < oldest { TimeStamp(0) } else { start };
        Ok((oldest <= end && end < now).then_some(start..=end))
    }

    /// Finds out about files that were removed from the newest span.
    pub(super) async fn survey(&self, now: TimeStamp) -> Result<Survey, BackupError> {
        let recent = before(now, Duration::from_millis(self.schedule.every_ms.saturating_mul(2)));
        let mut found = History::read(self.places, "/", Extent::Newest(recent)).await?;
        if found.as_ref().is_some_and(|history| history.fulls.is_empty()) {
            found = History::read(self.places, "/", Extent::Newest(TimeStamp(0))).await?;
        }
        let valid_for = self.pace.flush * SURVEY_FLUSHES;
        let Some(mut history) = found else { return Ok(Survey { valid_for, ..Survey::default() }) };
        let files = history.leave_out_missing(self.places, &GivenKeys::new(self.key())).await?;
        let newest = history.fulls.last().map(|(ts, _)| *ts);
        let last_run = runs(&history.indexes).pop().map(|run| *run.start());
        let hours =
            now.physical_ms().saturating_sub(newest.unwrap_or(now).physical_ms()) / 3_600_000;
        Ok(Survey {
            newest: newest.unwrap_or_default(),
            gap_until: last_run.filter(|start| Some(*start) > newest),
            missing: history.missing,
            valid_for: valid_for
                + self.pace.flush * ((files / FILES_A_FLUSH) as u32 + hours as u32),
        })
    }
}
