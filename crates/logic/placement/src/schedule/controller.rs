//! The operator controller: running operators, the orders in flight, and the records of both.
//!
//! ```text
//!   by hand, by a scheduler ──> running ── each round: Operator::next ──> order, ... ──> done
//!                                  │                                                ├──> failed
//!                                  └── cancelled, or not done in time ──────────────┴──> Record
//! ```
//!
//! A region has at most one operator, and one order in flight. An order ends when its region has
//! other members, keys or another leader, whether the order caused that or not. An order without
//! effect is repeated after two seconds, and given up after thirty.
//!
//! Operators are not stored. A new placement driver starts without any: a client then finds no
//! [`Record`], and schedulers plan again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use base::{Epoch, Instant, KeyRange, RegionId, StoreId};

use super::operator::{Next, Operator};
use super::order::Order;
use crate::{RegionInfo, RegionMap};

/// An order without effect is given again after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(2);

/// ... and given up after this.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// An operator that was not reached in this time is given up.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(600);

/// ... with so much more for each MiB of a region that is to be copied.
const COPY_TIME: Duration = Duration::from_secs(6);

/// A leader that a scheduler moves has moved by then, or there is something in the way.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Operators that are over and still remembered.
const RECORDS_MAX: usize = 256;

/// The requester's name for a manual operator.
pub(super) const BY_HAND: &str = "admin";

/// The time and the state of the region at which an operator was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// When the operator was set.
    pub at: Instant,
    /// When the operator is given up.
    pub until: Instant,
    /// The store that led the region.
    pub leader: Option<StoreId>,
    /// The stores of the region's replicas.
    pub stores: Vec<StoreId>,
    /// The region's size.
    pub bytes: u64,
}

/// The progress or the outcome of an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The region.
    pub region_id: RegionId,
    /// The operator.
    pub goal: Operator,
    /// The requester: `admin`, or a scheduler.
    pub by: &'static str,
    /// The operator's status.
    pub status: RecordStatus,
    /// The reason why the operator is waiting, or why it ended.
    pub detail: String,
    /// Where the operator began.
    pub origin: Origin,
    /// When the operator ended.
    pub ended_at: Option<Instant>,
}

/// The status of an operator. The names are PD's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordStatus {
    /// The operator is in progress.
    Running,
    /// The operator was reached.
    Success,
    /// The operator was cancelled.
    Cancel,
    /// The operator was not reached in time.
    Timeout,
    /// The operator cannot be reached.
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

/// Operators by name, and by what became of them: `create`, or how they ended.
pub type OperatorCounts = BTreeMap<(&'static str, &'static str), u64>;

/// An operator that has not ended.
#[derive(Clone, Debug)]
pub(super) struct Running {
    pub(super) record: Record,
    began: Epoch,
    /// The region's keys at the beginning: where to look for what became of the region.
    range: KeyRange,
}

impl Running {
    pub(super) fn operator(&self) -> &Operator {
        &self.record.goal
    }

    pub(super) fn is_manual(&self) -> bool {
        self.record.by == BY_HAND
    }

    /// The next action. A region that has left the map may have merged.
    pub(super) fn next(&self, regions: &RegionMap) -> Next {
        if let Some(region) = regions.known(self.record.region_id) {
            return self.operator().next(region, self.began, regions);
        }
        match regions.find(&self.range.start).map(|region| region.id()) {
            None => Next::Wait("the region is not known just now".to_owned()),
            holder if holder == self.operator().target() => Next::Done,
            Some(holder) => Next::Failed(format!("its keys are those of region {holder} now")),
        }
    }
}

/// An order whose effect has not shown yet.
#[derive(Debug)]
struct InFlight {
    order: Order,
    started_at: Instant,
    sent_at: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct OperatorController {
    running: BTreeMap<RegionId, Running>,
    orders: BTreeMap<RegionId, InFlight>,
    /// Of operators that have ended, the latest last.
    records: VecDeque<Record>,
    counts: OperatorCounts,
}

impl OperatorController {
    pub(super) fn running(&self) -> impl ExactSizeIterator<Item = &Running> {
        self.running.values()
    }

    pub(super) fn get(&self, id: RegionId) -> Option<&Running> {
        self.running.get(&id)
    }

    /// The operator that merges a region into `target`.
    pub(super) fn merges_into(&self, target: RegionId) -> Option<&Running> {
        self.running().find(|running| running.operator().target() == Some(target))
    }

    /// The records of the running operators.
    pub(crate) fn current(&self) -> impl Iterator<Item = &Record> {
        self.running().map(|running| &running.record)
    }

    /// The records of operators that have ended, the latest last.
    pub(crate) fn ended(&self) -> impl Iterator<Item = &Record> {
        self.records.iter()
    }

    /// The region's running operator, or else its last.
    pub(crate) fn record(&self, id: RegionId) -> Option<&Record> {
        let running = self.get(id).map(|running| &running.record);
        running.or_else(|| self.records.iter().rfind(|record| record.region_id == id))
    }

    pub(crate) fn counts(&self) -> &OperatorCounts {
        &self.counts
    }

    pub(super) fn begin(
        &mut self,
        region: &RegionInfo,
        operator: Operator,
        by: &'static str,
        now: Instant,
    ) {
        let mib = u32::try_from(region.approximate_size >> 20).unwrap_or(u32::MAX);
        let time = match operator {
            Operator::TransferLeader(_) if by != BY_HAND => LEADER_TIMEOUT,
            _ => OPERATOR_TIMEOUT.max(COPY_TIME.saturating_mul(mib)),
        };
        *self.counts.entry((operator.name(), "create")).or_default() += 1;
        let origin = Origin {
            at: now,
            until: now + time,
            leader: region.leader_store(),
            stores: region.meta.peers.iter().map(|peer| StoreId(peer.store_id)).collect(),
            bytes: region.approximate_size,
        };
        let (region_id, status, detail) = (region.id(), RecordStatus::Running, String::new());
        let record =
            Record { region_id, goal: operator, by, status, detail, origin, ended_at: None };
        let running = Running { record, began: region.epoch(), range: region.range() };
        let other = self.running.insert(region_id, running);
        assert!(other.is_none(), "two operators for one region: {other:?}");
    }

    /// Notes what the region's operator waits for.
    pub(super) fn wait(&mut self, id: RegionId, detail: String) {
        self.running.entry(id).and_modify(|running| running.record.detail = detail);
    }

    /// Ends the region's operator, and returns who had requested the operator.
    pub(super) fn end(
        &mut self,
        id: RegionId,
        status: RecordStatus,
        detail: String,
        now: Instant,
    ) -> Option<&'static str> {
        let record = self.running.remove(&id)?.record;
        let (operator, by, how) = (&record.goal, record.by, status.name());
        tracing::info!(region = %id, ?operator, by, status = how, detail, "operator ended");
        *self.counts.entry((operator.name(), status.event())).or_default() += 1;
        if self.records.len() == RECORDS_MAX {
            self.records.pop_front();
        }
        let ended_at = Some(now.max(record.origin.at));
        self.records.push_back(Record { status, detail, ended_at, ..record });
        Some(by)
    }

    /// The region's order in flight.
    pub(crate) fn order(&self, id: RegionId) -> Option<&Order> {
        self.orders.get(&id).map(|sent| &sent.order)
    }

    /// All orders in flight, by region.
    pub(crate) fn orders(&self) -> impl Iterator<Item = &Order> {
        self.orders.values().map(|sent| &sent.order)
    }

    pub(super) fn send(&mut self, order: Order, now: Instant) {
        let sent = InFlight { order, started_at: now, sent_at: now };
        let other = self.orders.insert(sent.order.region_id, sent);
        assert!(other.is_none(), "two orders for one region");
    }

    /// The orders that have waited long enough to be given again.
    pub(super) fn repeat(&mut self, now: Instant) -> Vec<Order> {
        let due = self.orders.values_mut().filter(|sent| now.since(sent.sent_at) >= REPEAT_AFTER);
        let again = due.map(|sent| {
            sent.sent_at = now;
            sent.order.clone()
        });
        again.collect()
    }

    pub(super) fn withdraw(&mut self, id: RegionId) {
        self.orders.remove(&id);
    }

    /// Drops the orders that took too long, and those of regions that have left the map. Returns
    /// the regions of the former.
    pub(super) fn expire(&mut self, regions: &RegionMap, now: Instant) -> Vec<RegionId> {
        self.orders.retain(|id, _| regions.known(*id).is_some());
        let late =
            self.orders.extract_if(.., |_, sent| now.since(sent.started_at) >= GIVE_UP_AFTER);
        let late = late.map(|(id, sent)| {
            tracing::info!(region = %id, order = sent.order.name(), "order given up");
            id
        });
        late.collect()
    }
}
