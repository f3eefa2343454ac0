//! Active goals, and the records of finished goals.
//!
//! ```text
//!   by hand, by a scheduler ──> Standing ── every look: Goal::next ──> order, ... ──> reached
//!                                   │                                             ├──> impossible
//!                                   └── taken back, or not reached in time ───────┴──> Record
//! ```
//!
//! Goals are kept in memory only, so a new placement driver starts without goals. A client that set
//! a goal then finds no [`Record`]; schedulers plan again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use base::{Epoch, Instant, KeyRange, RegionId, StoreId};

use crate::goals::{Goal, Next};
use crate::{RegionInfo, RegionMap};

/// A goal that was not reached in this time is given up.
const GOAL_TIMEOUT: Duration = Duration::from_secs(600);

/// ... with so much more for each MiB of a region that is to be copied.
const COPY_TIME: Duration = Duration::from_secs(6);

/// A leader that a scheduler moves has moved by then, or there is something in the way.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Goals that are over and still remembered.
const RECORDS_MAX: usize = 256;

/// The requester's name for a manual goal.
pub(crate) const BY_HAND: &str = "admin";

/// An active goal.
#[derive(Clone, Debug)]
pub(crate) struct Standing {
    pub(crate) goal: Goal,
    /// [`BY_HAND`], or a scheduler.
    pub(crate) by: &'static str,
    began: Epoch,
    /// The keys when it was set: where to look for what became of them.
    range: KeyRange,
    origin: Origin,
    /// The reason for waiting, while no order is given.
    waits: String,
}

/// The time and the state of the region at which a goal was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// When the goal was set.
    pub at: Instant,
    /// When the goal is given up.
    pub until: Instant,
    /// The store that led the region.
    pub leader: Option<StoreId>,
    /// The stores of the region's replicas.
    pub stores: Vec<StoreId>,
    /// The region's size.
    pub bytes: u64,
}

/// The progress or the outcome of a goal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The region.
    pub region_id: RegionId,
    /// The goal.
    pub goal: Goal,
    /// The requester: `admin`, or a scheduler.
    pub by: &'static str,
    /// The goal's status.
    pub status: RecordStatus,
    /// The reason why the goal is waiting, or why it ended.
    pub detail: String,
    /// Where the goal began.
    pub origin: Origin,
    /// When the goal ended.
    pub ended_at: Option<Instant>,
}

/// The status of a goal. The names are PD's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordStatus {
    /// The goal is in progress.
    Running,
    /// The goal was reached.
    Success,
    /// The goal was cancelled.
    Cancel,
    /// The goal was not reached in time.
    Timeout,
    /// The goal cannot be reached.
    Failed,
}

impl RecordStatus {
    /// As PD spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "RUNNING",
            Self::Success => "SUCCESS",
            Self::Cancel => "CANCEL",
            Self::Timeout => "TIMEOUT",
            Self::Failed => "FAILED",
        }
    }

    /// As PD counts it.
    fn event(self) -> &'static str {
        match self {
            Self::Running => "create",
            Self::Success => "finish",
            Self::Timeout => "timeout",
            Self::Cancel | Self::Failed => "cancel",
        }
    }
}

/// All goals.
#[derive(Debug, Default)]
pub(crate) struct Goals {
    standing: BTreeMap<RegionId, Standing>,
    records: VecDeque<Record>,
    /// How many of each name began, and ended in each way.
    counts: GoalCounts,
}

/// Goals by name, and by what became of them: `create`, or how they ended.
pub type GoalCounts = BTreeMap<(&'static str, &'static str), u64>;

impl Goals {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (RegionId, &Standing)> {
        self.standing.iter().map(|(id, standing)| (*id, standing))
    }

    pub(crate) fn get(&self, id: RegionId) -> Option<&Standing> {
        self.standing.get(&id)
    }

    /// The number of active goals.
    pub(crate) fn len(&self) -> usize {
        self.standing.len()
    }

    /// The number of active manual goals.
    pub(crate) fn by_hand(&self) -> usize {
        self.standing.values().filter(|standing| standing.by == BY_HAND).count()
    }

    /// How many there were since this placement driver began.
    pub(crate) fn counts(&self) -> &GoalCounts {
        &self.counts
    }

    /// Goals that are over, the latest last.
    pub(crate) fn records(&self) -> impl DoubleEndedIterator<Item = &Record> {
        self.records.iter()
    }

    /// The region that is to become a part of `target`.
    pub(crate) fn merges_into(&self, target: RegionId) -> Option<(RegionId, &Standing)> {
        let merges = |standing: &Standing| standing.goal.target() == Some(target);
        self.iter().find(|(_, standing)| merges(standing))
    }

    /// A goal stands from now on.
    pub(crate) fn begin(
        &mut self,
        region: &RegionInfo,
        goal: Goal,
        by: &'static str,
        now: Instant,
    ) {
        let mib = u32::try_from(region.approximate_size >> 20).unwrap_or(u32::MAX);
        let time = match goal {
            Goal::TransferLeader(_) if by != BY_HAND => LEADER_TIMEOUT,
            _ => GOAL_TIMEOUT.max(COPY_TIME.saturating_mul(mib)),
        };
        *self.counts.entry((goal.name(), "create")).or_default() += 1;
        let began = region.epoch();
        let range = region.range();
        let origin = Origin {
            at: now,
            until: now + time,
            leader: region.leader_store(),
            stores: region.meta.peers.iter().map(|peer| StoreId(peer.store_id)).collect(),
            bytes: region.approximate_size,
        };
        let standing = Standing { goal, by, began, range, origin, waits: String::new() };
        let other = self.standing.insert(region.id(), standing);
        assert!(other.is_none(), "two goals for one region: {other:?}");
    }

    /// A goal is over. Returns it.
    pub(crate) fn end(
        &mut self,
        region_id: RegionId,
        status: RecordStatus,
        detail: String,
        now: Instant,
    ) -> Option<Standing> {
        let standing = self.standing.remove(&region_id)?;
        let by = standing.by;
        let goal = standing.goal.clone();
        tracing::info!(region = %region_id, ?goal, by, status = status.name(), detail, "goal over");
        *self.counts.entry((goal.name(), status.event())).or_default() += 1;
        if self.records.len() == RECORDS_MAX {
            self.records.pop_front();
        }
        let origin = standing.origin.clone();
        let ended_at = Some(now.max(origin.at));
        self.records.push_back(Record { region_id, goal, by, status, detail, origin, ended_at });
        Some(standing)
    }

    /// Takes down what a goal waits for.
    pub(crate) fn wait(&mut self, region_id: RegionId, waits: String) {
        if let Some(standing) = self.standing.get_mut(&region_id) {
            standing.waits = waits;
        }
    }
}

impl Standing {
    pub(crate) fn next(&self, region: &RegionInfo, regions: &RegionMap) -> Next {
        self.goal.next(region, self.began, regions)
    }

    /// Whether its time is over.
    pub(crate) fn is_late(&self, now: Instant) -> bool {
        now >= self.origin.until
    }

    /// The next action after the region has left the map, which is how a merge ends.
    pub(crate) fn without_region(&self, regions: &RegionMap) -> Next {
        let holder = regions.find(&self.range.start).map(|region| region.id());
        match (&self.goal, holder) {
            (Goal::Merge(target) | Goal::Join(target), Some(holder)) if holder == *target => {
                Next::Done
            }
            (_, None) => Next::Wait("the region is not known just now".to_owned()),
            (_, Some(holder)) => Next::Failed(format!("its keys are those of region {holder} now")),
        }
    }

    pub(crate) fn record(&self, region_id: RegionId) -> Record {
        let goal = self.goal.clone();
        let detail = self.waits.clone();
        let (status, origin) = (RecordStatus::Running, self.origin.clone());
        Record { region_id, goal, by: self.by, status, detail, origin, ended_at: None }
    }
}
