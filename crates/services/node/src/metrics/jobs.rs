//! Background jobs that keep failing. Each job logs its own failures; this registry tells health
//! and the alerts of those that do not pass.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::{Instant, RegionId};

use super::Metrics;

/// A job is failing after so many failures in a row.
const FAILURES_MIN: u32 = 3;

/// A job that has not been tried for so long has no work left, and is forgotten.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(300);

/// A kind of periodic work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum BackgroundJob {
    /// Measuring a region for a split.
    SizeCheck,
    /// Building a region's snapshot for another replica.
    SnapshotBuild,
    /// Flushing the memtables of an idle store.
    Flush,
    /// RocksDB's own flushes and compactions.
    Compaction,
    /// A pass that gives back the space of deleted and expired data.
    SpaceReclamation,
    /// Merging small SST files, collecting blob files, and rewriting files for encryption.
    FileRewrite,
    /// Removing a region's old versions, and compacting after that.
    GcSweep,
    /// Resolving old locks and advancing the safe point.
    GcRound,
    /// Replacing an old data key.
    KeyRotation,
    /// Preparing the next file of the Raft log.
    LogPreparation,
    /// Verifying the checksums of the files.
    Scrub,
}

impl BackgroundJob {
    /// All kinds.
    pub const ALL: &[Self] = &[
        Self::SizeCheck,
        Self::SnapshotBuild,
        Self::Flush,
        Self::Compaction,
        Self::SpaceReclamation,
        Self::FileRewrite,
        Self::GcSweep,
        Self::GcRound,
        Self::KeyRotation,
        Self::LogPreparation,
        Self::Scrub,
    ];

    /// As metrics and pages name the job.
    pub fn name(self) -> &'static str {
        match self {
            Self::SizeCheck => "size-check",
            Self::SnapshotBuild => "snapshot-build",
            Self::Flush => "flush",
            Self::Compaction => "compaction",
            Self::SpaceReclamation => "space-reclamation",
            Self::FileRewrite => "file-rewrite",
            Self::GcSweep => "gc-sweep",
            Self::GcRound => "gc-round",
            Self::KeyRotation => "key-rotation",
            Self::LogPreparation => "raft-log-preparation",
            Self::Scrub => "scrub",
        }
    }
}

/// The failures in a row of one job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailingJob {
    /// The job.
    pub job: BackgroundJob,
    /// Its region, if the job runs for each region.
    pub region: Option<RegionId>,
    /// The number of failures.
    pub failures: u32,
    /// The time of the first failure.
    pub since: Instant,
    /// The last error.
    pub error: String,
    failed_at: Instant,
}

type Key = (Option<RegionId>, BackgroundJob);

/// The jobs whose last try has failed. One region's success does not hide another's failure.
#[derive(Debug, Default)]
pub struct Jobs(Mutex<BTreeMap<Key, FailingJob>>);

impl Jobs {
    fn failed(&self) -> MutexGuard<'_, BTreeMap<Key, FailingJob>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a try of the job: its error, or `None` for a success.
    pub fn tried(
        &self,
        job: BackgroundJob,
        region: Option<RegionId>,
        error: Option<impl Display>,
        now: Instant,
    ) {
        let error = error.map(|error| error.to_string());
        let mut failed = self.failed();
        let before = failed.remove(&(region, job)).filter(|before| before.is_recent(now));
        if let Some(error) = error {
            let (failures, since) =
                before.map_or((1, now), |it| (it.failures.saturating_add(1), it.since));
            let failing = FailingJob { job, region, failures, since, error, failed_at: now };
            failed.insert((region, job), failing);
        }
    }

    /// Forgets the failures of a job that no longer runs on this node.
    pub fn forget(&self, job: BackgroundJob) {
        self.failed().remove(&(None, job));
    }

    /// Forgets the failures of a region whose data were replaced or removed.
    pub fn forget_region(&self, region: RegionId) {
        let mut failed = self.failed();
        for job in BackgroundJob::ALL {
            failed.remove(&(Some(region), *job));
        }
    }

    /// The jobs that keep failing.
    pub fn failing(&self, now: Instant) -> Vec<FailingJob> {
        let mut failed = self.failed();
        failed.retain(|_, job| job.is_recent(now));
        failed.values().filter(|job| job.failures >= FAILURES_MIN).cloned().collect()
    }
}

impl FailingJob {
    fn is_recent(&self, now: Instant) -> bool {
        now.since(self.failed_at) < FORGOTTEN_AFTER
    }
}

impl Metrics {
    /// The outcomes of background jobs.
    pub fn jobs(&self) -> &Jobs {
        &self.jobs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: BackgroundJob = BackgroundJob::SizeCheck;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn a_job_is_failing_from_its_third_failure_until_its_own_success() {
        let jobs = Jobs::default();
        let (bad, good) = (Some(RegionId(2)), Some(RegionId(3)));
        for second in 1..=3 {
            assert_eq!(jobs.failing(at(second)), []);
            jobs.tried(JOB, bad, Some(format!("error {second}")), at(second));
            jobs.tried(JOB, good, None::<&str>, at(second));
        }
        let [failing] = &jobs.failing(at(4))[..] else { panic!("{jobs:?}") };
        assert_eq!((failing.region, failing.since, &*failing.error), (bad, at(1), "error 3"));
        jobs.tried(JOB, bad, None::<&str>, at(5));
        jobs.tried(JOB, bad, Some("again"), at(6));
        assert_eq!(jobs.failing(at(6)), []);
    }

    #[test]
    fn a_job_that_is_no_longer_tried_is_forgotten() {
        let jobs = Jobs::default();
        let fail = |second| jobs.tried(JOB, Some(RegionId(2)), Some("error"), at(second));
        [0, 400, 800].into_iter().for_each(fail);
        assert_eq!(jobs.failing(at(800)), [], "rare failures do not add up");
        [801, 802].into_iter().for_each(fail);
        assert_eq!([1_000, 1_200].map(|second| jobs.failing(at(second)).len()), [1, 0]);
        [1_300, 1_301, 1_302].into_iter().for_each(fail);
        jobs.forget_region(RegionId(2));
        assert_eq!(jobs.failing(at(1_302)), []);
    }
}
