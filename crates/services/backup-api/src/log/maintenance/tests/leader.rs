//! The work of a schedule without a cluster: each flush has one change, whose value is its number.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::time::Duration;

use backup::format::{GivenKeys, Head, MANIFEST, Manifest, Scope};
use backup::log::backupmeta::prepare;
use backup::log::keys::{LogKey, LogKeys};
use backup::log::reader::{Reader, Step};
use backup::log::segment::Segment;
use backup::log::{History, files, full_backups};
use backup::{BackupError, Destinations};
use base::TimeStamp;
use client::{Change, Commit};
use futures_util::FutureExt;
use futures_util::future::join3;
use proto::pontoonpb::Schedule;
use txn::ApiVersion;

use super::world::World;
use crate::log::Intervals;
use crate::log::maintenance::{Maintenance, Merger};

pub(super) const DAY: Duration = Duration::from_hours(24);
const CLUSTER: u64 = 7;

pub(super) struct Leader {
    pub(super) world: World,
    pub(super) schedule: Schedule,
    pub(super) pace: Intervals,
    store: Cell<u64>,
    pub(super) merges: bool,
    /// The timestamps of all changes, also of those that no index has yet.
    commits: RefCell<Vec<TimeStamp>>,
    pub(super) failures: RefCell<Vec<String>>,
}

impl Leader {
    /// A schedule with a full backup a day.
    pub(super) fn new(flush: Duration, keep: Duration) -> Self {
        let world = World::default();
        let [every_ms, keep_ms] = [DAY, keep].map(|time| time.as_millis() as u64);
        let set_at = world.timestamp();
        let root = world.open("/").expect("a place");
        world.run(prepare(&world, &root, CLUSTER, set_at)).expect("the place is empty");
        let schedule = Schedule { every_ms, keep_ms, timestamp: set_at.0, ..Schedule::default() };
        let (pace, (store, commits, failures)) =
            (Intervals { flush, ..Intervals::default() }, <_>::default());
        Self { world, schedule, pace, store, merges: true, commits, failures }
    }

    pub(super) fn upkeep(&self) -> Maintenance<'_> {
        Maintenance::new(&self.world, &self.schedule, CLUSTER, self.pace).expect("a place")
    }

    /// Leads as a new store, beside `other`, until that ends.
    pub(super) fn lead_during<T>(&self, other: impl Future<Output = T>) -> T {
        self.store.set(self.store.get() + 1);
        let work = join3(self.keep_log(), self.keep_full_backups(), self.keep_merging());
        self.world.run(async {
            tokio::select! {
                biased;
                output = other => output,
                (never, ..) = Box::pin(work) => match never {},
            }
        })
    }

    pub(super) fn lead_for(&self, time: Duration) {
        self.lead_during(self.pass(time));
    }

    pub(super) async fn pass(&self, time: Duration) {
        self.world.pass(time).await;
    }

    fn note<T>(&self, outcome: Result<T, BackupError>) -> Option<T> {
        outcome.map_err(|error| self.failures.borrow_mut().push(error.0)).ok()
    }

    async fn keep_log(&self) -> Infallible {
        loop {
            self.note(self.write_log().await);
            self.pass(self.pace.flush).await;
        }
    }

    async fn write_log(&self) -> Result<Infallible, BackupError> {
        let (upkeep, store) = (self.upkeep(), self.store.get());
        let key = upkeep.key().map(|key| LogKey::of_schedule(&key, CLUSTER));
        upkeep.begun(self.schedule.timestamp).await?.expect("the place is the cluster's");
        let run = upkeep.last_run(self.world.timestamp()).await?.expect("the log is recent");
        let (mut after, mut due) = (*run.end(), self.world.elapsed());
        loop {
            let (until, mut segment) = (self.world.timestamp(), Segment::new(after));
            self.commits.borrow_mut().push(until);
            let first = self.commits.borrow().partition_point(|ts| *ts <= after);
            for (number, ts) in self.commits.borrow().iter().enumerate().skip(first) {
                // Now and then a long value, and a key of TiDB's schemas.
                let digits = if number % 7 == 0 { 300 } else { 1 };
                let key = if number % 11 == 0 { "mkey" } else { "key" }.into();
                let value = Some(format!("{number:0digits$}").into());
                let changes = vec![Change { key, value, old_value: None }];
                segment.add(Commit { start_ts: TimeStamp(ts.0 - 1), commit_ts: *ts, changes });
            }
            let (objects, index) = segment.finish(until, (store, 1), key.as_ref());
            files::checkpoint(&upkeep.log).await?;
            files::put_segment(&upkeep.log, objects, &index).await?;
            files::put_checkpoint(&upkeep.log, store, until).await?;
            (after, due) = (until, due + self.pace.flush);
            self.pass(due.saturating_sub(self.world.elapsed())).await;
        }
    }

    async fn keep_full_backups(&self) -> Infallible {
        loop {
            let rest = self.note(self.look_at_full_backups().await);
            self.pass(rest.unwrap_or(6 * self.pace.flush)).await;
        }
    }

    async fn look_at_full_backups(&self) -> Result<Duration, BackupError> {
        let upkeep = self.upkeep();
        upkeep.begun(self.schedule.timestamp).await?.expect("the place is the cluster's");
        let (survey, now) = (upkeep.survey(self.world.timestamp()).await?, self.world.timestamp());
        assert_eq!(survey.gap_until, None, "{:?}", survey.missing);
        let age = Duration::from_millis(now.physical_ms() - survey.newest.physical_ms());
        if age < DAY {
            return Ok(survey.valid_for.min(DAY - age));
        }
        let head = Head {
            format: 2,
            program: "test".to_owned(),
            id: format!("{:016x}", now.0),
            cluster_id: CLUSTER,
            api_version: "1".to_owned(),
            timestamp: now.0,
            since: None,
            key_check: None,
            half_restored: false,
        };
        let manifest =
            Manifest { head, scope: Scope::all(ApiVersion::V1), files: vec![], pieces: vec![] };
        let path = format!("{}/{MANIFEST}", full_backups::folder_at(now));
        upkeep.root.put(&path, manifest.encode(None)).await?;
        upkeep.prune(now).await.map(|()| survey.valid_for)
    }

    async fn keep_merging(&self) -> Infallible {
        let mut merger = Merger::new(self.store.get(), self.pace, DAY);
        loop {
            self.pass(merger.rest()).await;
            if self.merges {
                self.note(merger.round(&self.upkeep(), self.world.timestamp()).await);
            }
        }
    }

    /// The timestamp of so long after the schedule was set.
    pub(super) fn at(&self, time: Duration) -> TimeStamp {
        let set_at = TimeStamp(self.schedule.timestamp);
        TimeStamp::compose(set_at.physical_ms() + time.as_millis() as u64, 0)
    }

    /// Reads the log as a restore does, with a pause before each batch, and compares the changes
    /// with those that were made. Returns their number.
    pub(super) async fn restore(
        &self,
        at: Option<TimeStamp>,
        pause: Duration,
    ) -> Result<usize, BackupError> {
        let given = GivenKeys::new(self.upkeep().key());
        let history = History::leading_to(&self.world, "/", at, &given).await?.expect("a log");
        let at = at.map_or_else(|| history.latest(), Ok)?;
        let (from, keys) = (history.base_of(at)?.0, LogKeys::of_schedule(&given, CLUSTER));
        let (mut reader, mut found) = (Reader::new(&history, &(from..=at), &keys), Vec::new());
        while let Some(segments) = self.pass(pause).then(|()| reader.next()).await? {
            for step in segments.into_iter().flatten() {
                let Step::Change(change) = step else { panic!("no range was deleted") };
                let value = change.value.expect("no key was deleted");
                found.push(str::from_utf8(&value).ok().and_then(|it| it.parse().ok()));
            }
        }
        let count = |until| self.commits.borrow().partition_point(|ts| *ts <= until);
        assert!(found.iter().copied().eq((count(from)..count(at)).map(Some)), "up to {at}");
        Ok(found.len())
    }
}
