//! The cluster's own continuous backup: the log, a full backup now and then, and the end of both.

use std::convert::Infallible;
use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::{Instant, TimeStamp};
use client::Link;
use external::{Storage, StorageError};
use futures_util::future::join;
use prost::Message;
use proto::backup::BackupMeta;
use proto::pontoonpb::{LogStatus, Schedule};

use super::history::{
    FULL, History, LOG, NOTE, checkpoint_in, indexes_in, note_of, outdated, owner_of, runs, time_of,
};
use super::index::{INDEXES, Index};
use super::node::{Below, Node};
use super::segment::LogKey;
use super::writer::{Ended, Owner, Writer};
use super::{HOLD_TIME, Pace};
use crate::backup::format::MANIFEST;
use crate::backup::job::{BackupError, Job, JobOptions, Keys, Place, Places, TakeOrder};
use crate::backup::{GivenKeys, MasterKey};

/// The name of the log's hold on garbage collection.
const HOLD: &str = "pontoon-log";

/// A full backup that has failed is tried again after so many times [`Pace::flush`].
const RETRY_FLUSHES: u32 = 6;

/// The place is read anew after so many times [`Pace::flush`], and a further one for each
/// [`FILES_A_FLUSH`]: two busy weeks take about a thousand requests, and are read once an hour.
const SURVEY_FLUSHES: u32 = 4;
const FILES_A_FLUSH: usize = 333;

/// Makes a place ready for the schedule of a cluster: an empty place, or one that the cluster has
/// used before.
pub async fn prepare(
    places: &dyn Places,
    root: &Place,
    cluster_id: u64,
    now: TimeStamp,
) -> Result<(), BackupError> {
    let log = places.open(&root.child(LOG))?;
    match owner_of(&log).await? {
        Some(owner) if owner == cluster_id => return Ok(()),
        Some(owner) => {
            return Err(root.failed(format_args!(
                "it holds the backups of cluster {owner}: name another place"
            )));
        }
        None => {}
    }
    if root.entries().await?.iter().any(|entry| entry.name != LOG && entry.name != "lost+found") {
        return Err(root.failed("it holds other files: name an empty place"));
    }
    let note = BackupMeta { cluster_id, start_version: now.0, ..BackupMeta::default() };
    match log.patient().put_new(NOTE, note.encode_to_vec().into()).await {
        Err(StorageError::Exists) if owner_of(&log).await? == Some(cluster_id) => Ok(()),
        Err(StorageError::Exists) => Err(root.failed("another cluster has just taken it")),
        put => put.map_err(|why| log.failed(format_args!("{NOTE}: {why}"))),
    }
}

/// Carries out whichever schedule is set. Runs until it is dropped.
pub(super) async fn follow(node: &Node, pace: Pace) {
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
            Box::pin(join(run.keep_log(), run.keep_full_backups())).await.0
        };
        tokio::select! {
            biased;
            () = changed => {}
            never = work => match never {},
        }
    }
}

/// The outcome of a look at the place.
struct Survey {
    /// The timestamp of the newest full backup; 0 if there is none.
    newest: TimeStamp,
    valid_until: Instant,
}

/// A schedule at work.
struct Run<'a> {
    node: &'a Node,
    pace: Pace,
    schedule: &'a Schedule,
    places: Below,
    key: Option<MasterKey>,
    /// Since when the log has no gap, once the log is being written.
    whole_since: Mutex<Option<TimeStamp>>,
    /// From then on, the timestamp in the log's note, which tells this log from others.
    begun: AtomicU64,
}

impl<'a> Run<'a> {
    fn new(node: &'a Node, pace: Pace, schedule: &'a Schedule) -> Self {
        let places = node.places(&schedule.name, schedule.backend.clone());
        let key = (!schedule.key.is_empty()).then(|| MasterKey::of_secret(&schedule.key));
        let (whole_since, begun) = Default::default();
        Self { node, pace, schedule, places, key, whole_since, begun }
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
        let log = self.places.open(&format!("/{LOG}"))?;
        let is_ours = |note: &BackupMeta| note.cluster_id == self.node.cluster_id();
        let Some(note) = note_of(&log).await?.filter(is_ours) else {
            let store = self.node.store_id();
            let why =
                format!("store {store} does not find {NOTE}: all nodes must see the same place");
            return Err(log.failed(why).into());
        };
        self.begun.store(note.start_version, Ordering::Relaxed);
        self.check_alone().await?;
        let now = self.node.timestamp().await?;
        let is_recent = |ts: &TimeStamp| {
            ts.physical_ms() + HOLD_TIME.as_millis() as u64 > now.physical_ms() && *ts < now
        };
        // Without an index every try begins at the same time, before the first full backup.
        let set_at = TimeStamp(self.schedule.timestamp);
        let last = runs(&indexes_in(&self.places, &log).await?).pop().or(Some(set_at..=set_at));
        let run = last.filter(|run| !is_lost && is_recent(run.end())).unwrap_or(now..=now);
        *self.whole_since() = Some(*run.start());
        let key = self.key.as_ref().map(|key| LogKey::of_schedule(key, self.node.cluster_id()));
        Writer::new(self.node, self.pace, log, key, self, HOLD).run(*run.end()).await
    }

    /// Fails if the log has changes that this cluster has not written. A copy of the data folders
    /// has the cluster's id and its schedule, and would mix two histories.
    async fn check_alone(&self) -> Result<(), BackupError> {
        let log = self.places.open(&format!("/{LOG}"))?;
        let written = checkpoint_in(&self.places, &log).await?;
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

    async fn look_at_full_backups(&self, survey: &mut Option<Survey>) -> Result<(), BackupError> {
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
            self.prune(TimeStamp::compose(now_ms.saturating_sub(self.schedule.keep_ms), 0)).await?;
        }
        Ok(())
    }

    /// Finds out about files that were removed. A new full backup then begins the next span.
    async fn survey(&self) -> Result<Survey, BackupError> {
        let mut history = self.history().await?;
        let keys = GivenKeys::new(self.key.clone());
        let files = history.leave_out_missing(&self.places, &keys).await?;
        let History { fulls, indexes, missing, .. } = history;
        let (since, known) = (runs(&indexes).pop().map(|run| *run.start()), *self.whole_since());
        let newest = fulls.last().map_or(TimeStamp(0), |(ts, _)| *ts);
        if let Some(since) = since.filter(|since| Some(*since) > known && *since > newest) {
            tracing::warn!(
                before = time_of(since),
                missing,
                "files of the log of changes are missing"
            );
            self.broken_at(since);
        }
        let flushes = SURVEY_FLUSHES + (files / FILES_A_FLUSH) as u32;
        Ok(Survey { newest, valid_until: self.node.now() + self.pace.flush * flushes })
    }

    async fn history(&self) -> Result<History, BackupError> {
        let missing = || {
            self.show(|status| status.full_backup = 0);
            BackupError(format!(
                "{}: {LOG}/{NOTE} is missing, so nothing can be restored: bring the place's files \
                 back, or set the schedule again",
                self.schedule.name
            ))
        };
        History::open(&self.places, "/").await?.filter(|it| it.has_note).ok_or_else(missing)
    }

    async fn take(&self) -> Result<TimeStamp, BackupError> {
        let (cluster, runtime) = (Arc::new(self.node.clone()), self.node.runtime().clone());
        let options =
            JobOptions { page_bytes: self.pace.segment_bytes as u64, ..JobOptions::default() };
        let job = Job::begin(cluster, runtime, options, Arc::default()).await?;
        let now = self.node.timestamp().await?;
        let time: String = time_of(now).chars().filter(|c| !"-:".contains(*c)).collect();
        let place = self.places.open(&format!("/{FULL}{time}"))?;
        let order = TakeOrder { place, since: None, keys: Keys::default(), key: self.key.clone() };
        let taken = Box::pin(job.take(&order, pending())).await?;
        tracing::info!(place = %order.place, rows = taken.rows, "a scheduled backup is taken");
        Ok(TimeStamp(taken.head.timestamp))
    }

    /// Deletes what no time from `oldest` on needs. The manifest goes first, and an index last, so
    /// that an interrupted run leaves nothing that passes for whole, and nothing unnamed.
    async fn prune(&self, oldest: TimeStamp) -> Result<(), BackupError> {
        let History { root, log, fulls, unfinished, indexes, .. } = self.history().await?;
        let kept = fulls.iter().rposition(|(ts, _)| *ts <= oldest).unwrap_or(0);
        // Names sort by time. A later run may be another leader's.
        let dead =
            unfinished.iter().filter(|name| fulls.last().is_some_and(|last| **name < last.1));
        for folder in fulls[..kept].iter().map(|(_, name)| name).chain(dead) {
            let place = self.places.open(&root.child(folder))?;
            delete(&root, &format!("{folder}/{MANIFEST}")).await?;
            for entry in place.entries().await? {
                delete(&root, &format!("{folder}/{}", entry.name)).await?;
            }
        }
        let first = fulls.get(kept).map_or(TimeStamp(0), |(ts, _)| *ts);
        for name in outdated(indexes, first) {
            if !name.is_blank() {
                // The objects of a damaged index stay.
                let index = Index::read(&log, name).await;
                for group in index.iter().flat_map(|index| &index.metadata.file_groups) {
                    delete(&log, &group.path).await?;
                }
            }
            delete(&log, &format!("{INDEXES}/{name}")).await?;
        }
        Ok(())
    }
}

async fn delete(place: &Place, name: &str) -> Result<(), BackupError> {
    place.patient().delete(name).await.map_err(|why| place.failed(format_args!("{name}: {why}")))
}

impl Owner for Run<'_> {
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
