//! How the store's work goes, step by step, as the boards of TiKV ask for it: what becomes of
//! writes and of reads that ask the group, and what is said to the placement driver.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use base::{Instant, RegionId};
use store::{RegionError, WriteResult};

use super::series::{Amounts, Durations, Labels, Series};
use super::writes::Steps;
use super::{Metrics, add, get, set};

/// The dashboards' labels for the outcomes of requests.
const OUTCOMES: [&str; 8] = [
    "success",
    "err_not_leader",
    "err_epoch_not_match",
    "err_stale_command",
    "err_server_is_busy",
    "err_region_not_found",
    "err_key_not_in_region",
    "err_other",
];

/// The place of those that were refused for want of room.
const BUSY: usize = 4;

/// The place of the errors without a label of their own.
const OTHER: usize = 7;

/// The dashboards' labels for heartbeat responses; the first label means no order.
const ORDERS: [&str; 5] = ["noop", "change peer", "transfer leader", "split region", "merge"];

/// Labels of coprocessor requests, by request type number.
const PLANS: [(i64, &str); 3] = [(103, "select"), (104, "analyze"), (105, "checksum")];

fn outcome(result: &WriteResult) -> usize {
    match result {
        Ok(()) => 0,
        Err(RegionError::NotLeader { .. }) => 1,
        Err(RegionError::EpochNotMatch { .. }) => 2,
        Err(RegionError::StaleCommand(_)) => 3,
        Err(RegionError::ServerIsBusy { .. }) => BUSY,
        Err(RegionError::RegionNotFound(_)) => 5,
        Err(RegionError::KeyNotInRegion { .. }) => 6,
        Err(_) => OTHER,
    }
}

/// Requests to regions of one kind.
#[derive(Debug, Default)]
struct Requests {
    took: Durations,
    outcomes: [AtomicU64; OUTCOMES.len()],
}

/// An order that came with the answer to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ordered {
    /// None.
    Nothing = 0,
    /// To add or remove copies.
    ChangePeers = 1,
    /// To give the leadership away.
    TransferLeader = 2,
    /// To cut the region.
    Split = 3,
    /// To join the region to a neighbour.
    Merge = 4,
}

/// Counted since the start.
#[derive(Debug)]
pub struct Work {
    writes: Requests,
    /// Reads that asked the group.
    asked: Requests,
    /// From the proposal to the commit, and from there into the engine.
    committing: Durations,
    applying: Durations,
    /// Of the store thread.
    turns: Durations,
    latches: Durations,
    /// Commands of transactions that are not answered.
    commands: AtomicU64,
    region_sizes: Amounts,
    orders: [AtomicU64; ORDERS.len()],
    timestamps: Durations,
    /// Calls of the placement driver, by name. Such calls are rare.
    placement: Mutex<BTreeMap<&'static str, Arc<Durations>>>,
    plans: [Plans; PLANS.len()],
}

/// Plans of the coprocessor of one kind.
#[derive(Debug)]
struct Plans {
    took: Durations,
    waited: Durations,
    ran: Durations,
    keys: Amounts,
    failed: AtomicU64,
}

impl Default for Plans {
    fn default() -> Self {
        Self {
            took: Durations::default(),
            waited: Durations::default(),
            ran: Durations::default(),
            keys: Amounts::from(1),
            failed: AtomicU64::new(0),
        }
    }
}

impl Default for Work {
    fn default() -> Self {
        Self {
            writes: Requests::default(),
            asked: Requests::default(),
            committing: Durations::default(),
            applying: Durations::default(),
            turns: Durations::default(),
            latches: Durations::default(),
            commands: AtomicU64::new(0),
            region_sizes: Amounts::from(1 << 20),
            orders: Default::default(),
            timestamps: Durations::default(),
            placement: Mutex::default(),
            plans: Default::default(),
        }
    }
}

impl Metrics {
    /// A read asked its group from `then` to `now`.
    pub fn asked_group(&self, region: RegionId, then: Instant, now: Instant, result: &WriteResult) {
        self.read(region, [then, now, now, now]);
        self.work.asked.took.add(now.since(then));
        add(&self.work.asked.outcomes[outcome(result)], 1);
    }

    /// The store thread has had a turn.
    pub fn store_turn(&self, took: Duration) {
        self.work.turns.add(took);
    }

    /// A command has waited so long for others on the same keys.
    pub fn latched(&self, waited: Duration) {
        self.work.latches.add(waited);
    }

    /// So many commands of transactions are not answered yet.
    pub fn commands(&self, count: usize) {
        set(&self.work.commands, count as u64);
    }

    /// The unanswered commands of one of several schedulers have changed from `before` to `now`.
    pub fn commands_change(&self, before: usize, now: usize) {
        if before != now {
            add(&self.work.commands, (now as u64).wrapping_sub(before as u64));
        }
    }

    /// A leader has told the size of its region.
    pub fn region_size(&self, bytes: u64) {
        self.work.region_sizes.add(bytes);
    }

    /// A heartbeat was sent, or an order came.
    pub fn ordered(&self, what: Ordered) {
        add(&self.work.orders[what as usize], 1);
    }

    /// Timestamps were given out after so long.
    pub fn gave_timestamps(&self, took: Duration) {
        self.work.timestamps.add(took);
    }

    /// The placement driver was called, and answered after so long.
    pub fn called_placement(&self, name: &'static str, took: Duration) {
        let mut calls = self.work.placement.lock().unwrap_or_else(PoisonError::into_inner);
        calls.entry(name).or_default().add(took);
    }

    /// A plan of the coprocessor came, began to run and ended at these times, and read so many
    /// keys; `None` if it failed.
    pub fn plan(
        &self,
        kind: i64,
        came: Instant,
        began: Instant,
        ended: Instant,
        keys: Option<u64>,
    ) {
        let Some(at) = PLANS.iter().position(|(known, _)| *known == kind) else { return };
        let plans = &self.work.plans[at];
        plans.took.add(ended.since(came));
        plans.waited.add(began.since(came));
        plans.ran.add(ended.since(began));
        match keys {
            Some(keys) => plans.keys.add(keys),
            None => add(&plans.failed, 1),
        }
    }
}

fn of(label: &'static str, value: &str) -> Labels {
    vec![(label, value.to_owned())]
}

impl Work {
    pub(super) fn written(&self, took: Duration, steps: &Steps, result: &WriteResult) {
        self.writes.took.add(took);
        add(&self.writes.outcomes[outcome(result)], 1);
        if result.is_ok() {
            self.committing.add(steps.committing);
            self.applying.add(steps.applying);
        }
    }

    /// Requests to regions that were refused as busy or have failed, and those that the client is
    /// to send elsewhere or again.
    pub(super) fn refusals(&self) -> (u64, u64) {
        let count = |at: usize| get(&self.writes.outcomes[at]) + get(&self.asked.outcomes[at]);
        let all: u64 = (1..OUTCOMES.len()).map(count).sum();
        let failed = count(BUSY) + count(OTHER);
        let plans: u64 = self.plans.iter().map(|plans| get(&plans.failed)).sum();
        (failed + plans, all.saturating_sub(failed))
    }

    /// `reads` were answered without asking the group.
    pub(super) fn series(&self, reads: u64) -> Vec<Series> {
        let mut all = self.requests(reads);
        all.extend(self.steps());
        all.extend(self.placement());
        all.extend(self.coprocessor());
        all
    }

    fn requests(&self, reads: u64) -> Vec<Series> {
        let kinds = [("write", &self.writes), ("snapshot", &self.asked)];
        let outcomes = kinds.iter().flat_map(|(kind, requests)| {
            let count = |(status, count): (&&str, &AtomicU64)| {
                let labels = [of("type", kind), of("status", status)].concat();
                (labels, get(count) as f64)
            };
            let all = [of("type", kind), of("status", "all")].concat();
            let all = (all, requests.took.count() as f64);
            OUTCOMES.iter().zip(&requests.outcomes).map(count).chain([all]).collect::<Vec<_>>()
        });
        let normal = self.writes.took.count();
        let asked = self.asked.took.count();
        let proposals = [
            ("all", normal + asked + reads),
            ("normal", normal),
            ("read_index", asked),
            ("local_read", reads),
        ];
        vec![
            Series::histogram(
                "tikv_storage_engine_async_request_duration_seconds",
                "Writes until they are applied, and reads that ask their group",
                kinds.iter().map(|(kind, requests)| (of("type", kind), &requests.took)),
            ),
            Series::counter(
                "tikv_storage_engine_async_request",
                "What became of writes, and of reads that ask their group",
                outcomes.collect::<Vec<_>>(),
            ),
            Series::counter(
                "tikv_raftstore_proposal",
                "Requests to regions",
                proposals.map(|(kind, count)| (of("type", kind), count as f64)),
            ),
        ]
    }

    fn steps(&self) -> Vec<Series> {
        let all = || of("type", "all");
        let histogram = |name, help, labels, took| Series::histogram(name, help, [(labels, took)]);
        vec![
            histogram(
                "tikv_raftstore_store_duration_secs",
                "Writes, from their proposal until they are committed",
                vec![],
                &self.committing,
            ),
            histogram(
                "tikv_raftstore_apply_duration_secs",
                "Writes, from their commit until they are in the engine",
                vec![],
                &self.applying,
            ),
            histogram(
                "tikv_raftstore_raft_process_duration_secs",
                "Turns of the store thread",
                of("type", "ready"),
                &self.turns,
            ),
            histogram(
                "tikv_scheduler_latch_wait_duration_seconds",
                "Commands that wait for others on the same keys",
                all(),
                &self.latches,
            ),
            Series::counter(
                "tikv_scheduler_too_busy",
                "Writes that were refused because too much was under way",
                [(all(), get(&self.writes.outcomes[BUSY]) as f64)],
            ),
            Series::gauge(
                "tikv_scheduler_contex_total",
                "Commands of transactions under way",
                [(vec![], get(&self.commands) as f64)],
            ),
            Series::amounts(
                "tikv_raftstore_region_size",
                "Sizes of regions, as their leaders tell them",
                [(vec![], &self.region_sizes)],
            ),
        ]
    }

    fn placement(&self) -> Vec<Series> {
        let mut calls = self.placement.lock().unwrap_or_else(PoisonError::into_inner).clone();
        // Every store makes this call, so its series is there from the start.
        calls.entry("StoreHeartbeat").or_default();
        let orders = ORDERS.iter().zip(&self.orders);
        vec![
            Series::counter(
                "tikv_pd_heartbeat_message",
                "Heartbeats of regions (noop), and orders that came back",
                orders.map(|(kind, count)| (of("type", kind), get(count) as f64)),
            ),
            Series::histogram(
                "tikv_pd_request_duration_seconds",
                "Calls of the placement driver",
                calls.iter().map(|(name, took)| (of("type", &snake(name)), &**took)),
            ),
            Series::histogram(
                "pd_server_handle_tso_duration_seconds",
                "Requests for timestamps",
                [(of("group", "default"), &self.timestamps)],
            ),
        ]
    }

    fn coprocessor(&self) -> Vec<Series> {
        let kinds =
            || PLANS.iter().zip(&self.plans).map(|((_, name), plans)| (of("req", name), plans));
        let with = |labels: Labels, more: Labels| [labels, more].concat();
        vec![
            Series::histogram(
                "tikv_coprocessor_request_duration_seconds",
                "Plans of the coprocessor",
                kinds().map(|(labels, plans)| (labels, &plans.took)),
            ),
            Series::histogram(
                "tikv_coprocessor_request_wait_seconds",
                "Plans, until they run",
                kinds().map(|(labels, plans)| (with(labels, of("type", "all")), &plans.waited)),
            ),
            Series::histogram(
                "tikv_coprocessor_request_handle_seconds",
                "Plans, while they run",
                kinds().map(|(labels, plans)| (labels, &plans.ran)),
            ),
            Series::amounts(
                "tikv_coprocessor_scan_keys",
                "Keys that a plan reads",
                kinds().map(|(labels, plans)| (with(labels, of("kind", "total")), &plans.keys)),
            ),
            Series::count(
                "tikv_coprocessor_request_error",
                "Plans that failed",
                kinds().map(|(labels, plans)| {
                    (with(labels, of("reason", "other")), get(&plans.failed) as f64)
                }),
            ),
        ]
    }
}

/// `GetRegionByID` as the boards have it: `get_region_by_id`.
pub(super) fn snake(name: &str) -> String {
    let mut label = String::new();
    let mut was_lower = false;
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && was_lower {
            label.push('_');
        }
        was_lower = letter.is_ascii_lowercase();
        label.push(letter.to_ascii_lowercase());
    }
    label
}
