//! The cluster's own continuous backup: the log, a full backup now and then, and the end of both.

use std::convert::Infallible;
use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use backup::job::{Job, JobOptions, Keys, TakeOrder};
use backup::log::backupmeta::{LOG, NOTE};
use backup::log::keys::LogKey;
use backup::log::{files, full_backups, time_of};
use backup::{BackupError, Destinations};
use base::{Instant, TimeStamp};
use client::Link;
use futures_util::future::join3;
use proto::pontoonpb::{LogStatus, Schedule};

use super::Intervals;
use super::local_cluster::Node;
use super::maintenance::{Maintenance, Merger, Survey};
use super::writer::{Ended, Owner, Writer, memory_part};
use crate::storage::Below;

/// The name of the log's hold on garbage collection.
const HOLD: &str = "pontoon-log";

/// A full backup that has failed is tried again after so many times [`Intervals::flush`].
const RETRY_FLUSHES: u32 = 6;

/// Carries out whichever schedule is set. Runs until it is dropped.
pub(super) async fn follow(node: &Node, pace: Intervals) {
    let current = || node.host().read(placement::Placement::backup_schedule).ok().flatten();
    loop {
        let schedule = current();
        node.host().log_statuses().scheduled = schedule.as_ref().map(|schedule| LogStatus {
            name: schedule.name.clone(),
            checkpoint: schedule.timestamp,
            ..LogStatus::default()
        });
        let changed = async {
            while current() == schedule {
                node.runtime().sleep(pace.look).await;
            }
        };
        let work = async {
            let Some(schedule) = &schedule else {
                node.release(HOLD).await;
                return pending().await;
            };
            let run = Run::new(node, pace, schedule);
            Box::pin(join3(run.keep_log(), run.keep_full_backups(), run.keep_merging())).await.0
        };
        tokio::select! {
            biased;
            () = changed => {}
            never = work => match never {},
        }
    }
}

/// The outcome of the last survey, and of the backups since.
struct Known {
    /// The timestamp of the newest full backup; 0 if there is none.
    newest: TimeStamp,
    valid_until: Instant,
}

/// A schedule at work.
struct Run<'a> {
    node: &'a Node,
    pace: Intervals,
    schedule: &'a Schedule,
    places: Below,
    /// Since when the log has no gap, once the log is being written.
    whole_since: Mutex<Option<TimeStamp>>,
    /// From then on, the timestamp in the log's note, which tells this log from others.
    begun: AtomicU64,
}

impl<'a> Run<'a> {
    fn new(node: &'a Node, pace: Intervals, schedule: &'a Schedule) -> Self {
        let places = Below::new(&node.link, &schedule.name, schedule.backend.clone());
        let (whole_since, begun) = (Mutex::default(), AtomicU64::new(schedule.timestamp));
        Self { node, pace, schedule, places, whole_since, begun }
    }

    fn upkeep(&self) -> Result<Maintenance<'_>, BackupError> {
        Maintenance::new(&self.places, self.schedule, self.node.cluster_id(), self.pace)
    }

    fn whole_since(&self) -> MutexGuard<'_, Option<TimeStamp>> {
        self.whole_since.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn show(&self, change: impl FnOnce(&mut LogStatus)) {
        self.node.host().log_statuses().scheduled.as_mut().map(change);
    }

    async fn keep_log(&self) -> Infallible {
        let time_ms = self.node.host().time_ms().await;
        if let Ok(Some(held)) = self.node.host().read(|placement| placement.held(HOLD, time_ms)) {
            self.show(|status| status.checkpoint = held.0.max(self.schedule.timestamp));
        }
        let mut is_lost = false;
        loop {
            let Err(ended) = self.write_log(is_lost).await;
            is_lost = matches!(ended, Ended::Lost(_));
            match ended {
                Ended::Lost(why) => tracing::warn!(%why, "the log of changes gets a gap"),
                Ended::Passing(error) => {
                    self.stalled(error.0);
                    self.node.runtime().sleep(self.pace.flush).await;
                }
            }
        }
    }

    /// Goes on from the last index, unless the changes since then are lost.
    async fn write_log(&self, is_lost: bool) -> Result<Infallible, Ended> {
        let upkeep = self.upkeep()?;
        let Some(begun) = upkeep.begun(self.begun.load(Ordering::Relaxed)).await? else {
            let store = self.node.store_id();
            let why =
                format!("store {store} does not find {NOTE}: all nodes must see the same place");
            return Err(upkeep.log.failed(why).into());
        };
        self.begun.store(begun, Ordering::Relaxed);
        self.check_alone().await?;
        let now = self.node.timestamp().await?;
        let run = upkeep.last_run(now).await?.filter(|_| !is_lost).unwrap_or(now..=now);
        let known = *self.whole_since();
        *self.whole_since() = known.max(Some(*run.start()));
        let key = upkeep.key().map(|key| LogKey::of_schedule(&key, self.node.cluster_id()));
        Writer::new(self.node, self.pace, upkeep.log, key, self, HOLD).run(*run.end()).await
    }

    /// Fails if the log has changes that this cluster has not written. A copy of the data folders
    /// has the cluster's id and its schedule, and would mix two histories.
    async fn check_alone(&self) -> Result<(), BackupError> {
        let log = self.places.open(&format!("/{LOG}"))?;
        let written = files::checkpoint(&log).await?;
        let (begun, time_ms) =
            (self.begun.load(Ordering::Relaxed), self.node.host().time_ms().await);
        // A place that was emptied gets a new note, while the log goes on.
        let logged = self.node.host().read(|it| {
            it.logged(begun).or_else(|| it.logged_anywhere()).or_else(|| it.held(HOLD, time_ms))
        });
        if written <= logged.map_err(|why| BackupError(why.to_string()))?.unwrap_or_default() {
            return Ok(());
        }
        Err(log.failed(format_args!(
            "a copy of this cluster has written there up to {}, or this cluster is such a copy, \
             or was set back: name another place",
            time_of(written)
        )))
    }

    async fn keep_full_backups(&self) -> Infallible {
        let mut survey = None;
        loop {
            self.node.runtime().sleep(self.pace.look).await;
            let trouble = self.look_at_full_backups(&mut survey).await.err().map(|error| error.0);
            self.show(|status| status.full_trouble = trouble.clone().unwrap_or_default());
            if let Some(why) = trouble {
                tracing::warn!(%why, "a scheduled backup has failed");
                self.node.runtime().sleep(self.pace.flush * RETRY_FLUSHES).await;
            }
        }
    }

    async fn look_at_full_backups(&self, survey: &mut Option<Known>) -> Result<(), BackupError> {
        let survey = match survey.take().filter(|it| it.valid_until > self.node.now()) {
            Some(valid) => survey.insert(valid),
            None if self.whole_since().is_none() => return Ok(()),
            None => survey.insert(self.survey().await?),
        };
        let (last, whole_since) = (survey.newest, self.whole_since().unwrap_or_default());
        self.show(|status| status.full_backup = if last >= whole_since { last.0 } else { 0 });
        let now_ms = self.node.host().time_ms().await;
        let age = |ts: TimeStamp| Duration::from_millis(now_ms.saturating_sub(ts.physical_ms()));
        // A new schedule may have a new key.
        let is_first = last.0 < self.schedule.timestamp;
        let is_behind_gap = last < whole_since && age(whole_since) >= self.pace.quiet;
        if is_first || is_behind_gap || age(last) >= Duration::from_millis(self.schedule.every_ms) {
            self.check_alone().await?;
            survey.newest = self.take().await?;
            self.show(|status| status.full_backup = survey.newest.0);
            self.check_alone().await?;
            self.upkeep()?.prune(TimeStamp::compose(now_ms, 0)).await?;
        }
        Ok(())
    }

    /// After a gap, a new full backup begins the next span.
    async fn survey(&self) -> Result<Known, BackupError> {
        let upkeep = self.upkeep()?;
        if upkeep.begun(self.begun.load(Ordering::Relaxed)).await?.is_none() {
            self.show(|status| status.full_backup = 0);
            return Err(BackupError(format!(
                "{}: {LOG}/{NOTE} is missing, so nothing can be restored: bring the place's files \
                 back, or set the schedule again",
                self.schedule.name
            )));
        }
        let Survey { newest, gap_until, missing, valid_for } =
            upkeep.survey(self.node.timestamp().await?).await?;
        if let Some(until) = gap_until.filter(|until| Some(*until) > *self.whole_since()) {
            tracing::warn!(before = time_of(until), missing, "the log of changes has a gap");
            self.broken_at(until);
        }
        Ok(Known { newest, valid_until: self.node.now() + valid_for })
    }

    async fn take(&self) -> Result<TimeStamp, BackupError> {
        let (cluster, runtime) = (Arc::new(self.node.clone()), self.node.runtime().clone());
        let options =
            JobOptions { page_bytes: self.pace.segment_bytes as u64, ..JobOptions::default() };
        let job = Job::begin(cluster, runtime, options, Arc::default()).await?;
        let folder = full_backups::folder_at(self.node.timestamp().await?);
        let (place, key) = (self.places.open(&format!("/{folder}"))?, self.upkeep()?.key());
        let order = TakeOrder { place, since: None, keys: Keys::default(), key };
        let taken = Box::pin(job.take(&order, pending())).await?;
        tracing::info!(place = %order.place, rows = taken.rows, "a scheduled backup is taken");
        Ok(TimeStamp(taken.head.timestamp))
    }

    /// A failure costs requests and no data, so it is only logged.
    async fn keep_merging(&self) -> Infallible {
        let segment_bytes = memory_part(self.node, self.pace.segment_bytes);
        let every = Duration::from_millis(self.schedule.every_ms);
        let mut merger =
            Merger::new(self.node.store_id().0, Intervals { segment_bytes, ..self.pace }, every);
        loop {
            self.node.runtime().sleep(merger.rest()).await;
            // The writer has found the place to be this cluster's.
            if self.whole_since().is_none() {
                continue;
            }
            let round = async {
                self.check_alone().await?;
                merger.round(&self.upkeep()?, self.node.timestamp().await?).await
            };
            if let Err(BackupError(why)) = Box::pin(round).await {
                tracing::warn!(%why, "small files of the log of changes are not merged");
            }
        }
    }
}

impl Owner for Run<'_> {
    const HAS_BLANK_INDEXES: bool = true;

    fn wants(&self, _: &[u8]) -> bool {
        true
    }

    async fn intends(&self, until: TimeStamp) -> Result<(), BackupError> {
        self.check_alone().await?;
        let begun = self.begun.load(Ordering::Relaxed);
        let noted = self.node.host().write(|it| Ok(it.note_logged(begun, until))).await;
        noted.map_err(|why| BackupError(why.to_string()))
    }

    async fn reached(&self, checkpoint: TimeStamp) -> Result<(), BackupError> {
        self.show(|status| (status.checkpoint, status.trouble) = (checkpoint.0, String::new()));
        Ok(())
    }

    fn broken_at(&self, ts: TimeStamp) {
        *self.whole_since() = Some(ts);
        self.show(|status| status.full_backup = 0);
    }

    fn stalled(&self, why: String) {
        self.show(|status| {
            if status.trouble != why {
                tracing::warn!(%why, "the log of changes does not move");
            }
            status.trouble = why;
        });
    }
}
