//! Metrics of TiKV's usual dashboards besides the durations of `work`: waits between the store's
//! threads, changes of regions, stages of commands, steps of plans.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use base::Instant;
use store::{ReplyTo, ShardInput, WriteResult};

use super::series::{Amounts, Durations, Labels, Series};
use super::writes::Steps;
use super::{Metrics, add, get};

/// Something waits for a thread since this time; zero: nothing does. Of several that wait together
/// only the first is measured.
#[derive(Debug, Default)]
struct Wait {
    since: AtomicU64,
    took: Durations,
}

impl Wait {
    fn begin(&self, now: Instant) {
        // Most of the time others wait already, and reading costs less than writing.
        if get(&self.since) == 0 {
            let _ = self.since.compare_exchange(0, now.0, Ordering::Relaxed, Ordering::Relaxed);
        }
    }

    fn end(&self, now: Instant) {
        if get(&self.since) != 0 {
            let since = self.since.swap(0, Ordering::Relaxed);
            self.took.add(now.since(Instant(since)));
        }
    }
}

/// Changes of regions, as the boards call them.
const CHANGES: [&str; 4] = ["conf_change", "batch-split", "prepare_merge", "transfer_leader"];

/// Stages of commands of transactions, as the boards call them.
const STAGES: [&str; 8] = [
    "new",
    "snapshot_ok",
    "snapshot_err",
    "lock_wait",
    "read_finish",
    "write",
    "write_finish",
    "async_write_err",
];

/// The steps with which plans begin. Their counters are exported from the start.
const SCANS: [&str; 2] = ["batch_table_scan", "batch_index_scan"];

/// A stage of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The command arrived.
    New = 0,
    /// The command holds its latches, and has data to read.
    Started = 1,
    /// The command was refused before running.
    Refused = 2,
    /// The command waits for the lock of another transaction.
    WaitsForLock = 3,
    /// The command was answered without a write.
    Read = 4,
    /// The command's writes were proposed.
    Writes = 5,
    /// They are in the engine.
    Written = 6,
    /// They were refused, or lost.
    NotWritten = 7,
}

/// Counted since the start.
#[derive(Debug)]
pub(super) struct Rounds {
    for_store: Wait,
    for_applier: Wait,
    /// From the raft log here until a majority had the entry.
    spreading: Durations,
    /// Entries that the last member of a region lacks.
    lags: Amounts,
    /// Asked for, and done.
    changes: [[AtomicU64; 2]; CHANGES.len()],
    stages: [AtomicU64; STAGES.len()],
    /// Steps of plans, by name.
    steps: Mutex<BTreeMap<&'static str, u64>>,
}

impl Default for Rounds {
    fn default() -> Self {
        Self {
            for_store: Wait::default(),
            for_applier: Wait::default(),
            spreading: Durations::default(),
            lags: Amounts::from(2),
            changes: Default::default(),
            stages: Default::default(),
            steps: Mutex::default(),
        }
    }
}

impl Metrics {
    /// The store thread takes what waits for it.
    pub fn store_takes(&self, now: Instant) {
        self.rounds.for_store.end(now);
    }

    /// The store thread has work for the applier.
    pub fn applier_awaited(&self, now: Instant) {
        self.rounds.for_applier.begin(now);
    }

    /// The last member of a region that is led here lacks so many entries.
    pub fn lag(&self, entries: u64) {
        self.rounds.lags.add(entries);
    }

    /// So many commands are at this stage now.
    pub fn stage(&self, stage: Stage, commands: usize) {
        add(&self.rounds.stages[stage as usize], commands as u64);
    }

    /// A plan with these steps has run.
    pub fn steps(&self, names: &[&'static str]) {
        let mut steps = self.rounds.steps.lock().unwrap_or_else(PoisonError::into_inner);
        names.iter().for_each(|name| *steps.entry(name).or_default() += 1);
    }

    /// Counts a change of a region, and what becomes of it.
    pub(crate) fn watched(self: &Arc<Self>, mut input: ShardInput) -> ShardInput {
        let (kind, reply) = match &mut input {
            ShardInput::ChangePeers(request) => (0, &mut request.reply),
            ShardInput::Split(request) => (1, &mut request.reply),
            ShardInput::Merge(request) => (2, &mut request.reply),
            ShardInput::TransferLeader(request) => (3, &mut request.reply),
            _ => return input,
        };
        add(&self.rounds.changes[kind][0], 1);
        let metrics = self.clone();
        let told = std::mem::replace(reply, ReplyTo::new(|_| ()));
        *reply = ReplyTo::new(move |result: WriteResult| {
            add(&metrics.rounds.changes[kind][1], u64::from(result.is_ok()));
            told.answer(result);
        });
        input
    }
}

fn of_type(kind: &str) -> Labels {
    vec![("type", kind.to_owned())]
}

impl Rounds {
    pub(super) fn proposal_waits(&self, now: Instant) {
        self.for_store.begin(now);
    }

    pub(super) fn applier_begins(&self, now: Instant) {
        self.for_applier.end(now);
    }

    pub(super) fn committed(&self, steps: &Steps) {
        self.spreading.add(steps.committing.saturating_sub(steps.syncing));
    }

    pub(super) fn series(&self) -> Vec<Series> {
        let histogram = |name, help, took| Series::histogram(name, help, [(vec![], took)]);
        let mut all = vec![
            histogram(
                "tikv_raftstore_request_wait_time_duration_secs",
                "Writes, until the store thread takes them",
                &self.for_store.took,
            ),
            histogram(
                "tikv_raftstore_apply_wait_time_duration_secs",
                "What is committed, until the applier takes it",
                &self.for_applier.took,
            ),
            histogram(
                "tikv_raftstore_commit_log_duration_seconds",
                "Writes, from the raft log here until a majority has them",
                &self.spreading,
            ),
            Series::amounts(
                "tikv_raftstore_log_lag",
                "Entries that the last member of a region lacks",
                [(vec![], &self.lags)],
            ),
        ];
        all.extend(self.counters());
        all
    }

    fn counters(&self) -> [Series; 4] {
        let with = |kind: &str, label: &'static str, value: &str| -> Labels {
            vec![("type", kind.to_owned()), (label, value.to_owned())]
        };
        let changes = CHANGES.iter().zip(&self.changes).flat_map(|(kind, counts)| {
            let counts = ["all", "success"].into_iter().zip(counts);
            counts.map(|(status, count)| (with(kind, "status", status), get(count) as f64))
        });
        let checks = ["all", "success"].into_iter().zip(&self.changes[1]);
        let checks = checks.map(|(kind, count)| (of_type(kind), get(count) as f64));
        let stages = STAGES.iter().zip(&self.stages);
        let stages = stages.map(|(stage, count)| (with("all", "stage", stage), get(count) as f64));
        let mut steps: BTreeMap<_, _> = SCANS.iter().map(|scan| (*scan, 0)).collect();
        steps.extend(self.steps.lock().unwrap_or_else(PoisonError::into_inner).iter());
        let steps = steps.into_iter().map(|(name, count)| (of_type(name), count as f64));
        [
            Series::counter("tikv_raftstore_admin_cmd", "Changes of regions led here", changes),
            Series::counter("tikv_raftstore_check_split", "Splits of regions", checks),
            Series::counter("tikv_scheduler_stage", "Commands of transactions, by stage", stages),
            Series::count("tikv_coprocessor_executor_count", "Steps of plans", steps),
        ]
    }
}
