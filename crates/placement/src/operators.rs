//! Operators: orders that were given and whose effect has not shown yet, at most one a region; and
//! what else is remembered between two looks at the cluster.
//!
//! An operator waits for its region to be another one than the order says (members, range or
//! leader). That ends it, whether the order did it or not: the region is looked at anew, and what
//! it needs then is told from how it is then. Orders that show no effect are given again after two
//! seconds and given up after thirty. All of it is memory: a placement driver that takes over
//! plans from what the leaders tell it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Instant, RegionId, StoreId};

use crate::RegionInfo;
use crate::checkers::Pauses;
use crate::chosen::{Chosen, Pace, move_cost};
use crate::goals::Goal;
use crate::order::Order;
use crate::removals::Removals;
use crate::rounds::Patrol;
use crate::scattered::Scattered;
use crate::schedule::view::Rest;
use crate::schedule::wish::{BALANCE_REGION, LOCATION};
use crate::standing::{BY_HAND, Goals, RecordStatus};

/// An order without effect is given again after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(2);
/// ... and given up after this.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);
const _: () = assert!(REPEAT_AFTER.as_nanos() < GIVE_UP_AFTER.as_nanos());

/// Schedulers leave a region alone for this long after a scheduler's goal for it failed.
const FAILED_REST: Duration = Duration::from_secs(120);
/// Schedulers leave a region alone for this long after a manual change.
const BY_HAND_REST: Duration = Duration::from_secs(600);

/// Balance prefers regions of which no copy has moved for so long.
const MOVED_REST: Duration = Duration::from_secs(3_600);
/// Interval between scans for expired entries in `young`, `moved` and `left`.
const TIDY_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of entries in `moved`, and in `left`.
const MOVED_MAX: usize = 100_000;

/// An order that was given.
#[derive(Debug)]
struct Operator {
    order: Order,
    started_at: Instant,
    sent_at: Instant,
}

/// All operators, and which regions to look at next.
#[derive(Debug, Default)]
pub(crate) struct Operators {
    pub(crate) chosen: Chosen,
    pub(crate) goals: Goals,
    pub(crate) pauses: Pauses,
    running: BTreeMap<RegionId, Operator>,
    resting: BTreeMap<RegionId, Rest>,
    /// Regions that were cut since the last look, and before; with the time.
    pub(crate) cut: BTreeSet<RegionId>,
    young: BTreeMap<RegionId, Instant>,
    /// Regions of which a copy moved for balance's sake, and when.
    moved: BTreeMap<RegionId, Instant>,
    /// Stores that a region has left for a better location, and when.
    left: BTreeMap<(RegionId, StoreId), Instant>,
    /// Of each store: when it may get, and give away, a copy.
    paces: BTreeMap<StoreId, (Pace, Pace)>,
    pub(crate) removals: Removals,
    pub(crate) scattered: Scattered,
    /// When `young` and `moved` were looked through last.
    tidied_at: Instant,
    /// The latest time that is known.
    pub(crate) now: Instant,
    /// Heard of, or let go, since the last look.
    pub(crate) news: BTreeSet<RegionId>,
    pub(crate) patrol: Patrol,
    /// When the last look was.
    pub(crate) last_look: Instant,
    /// When schedulers last looked at the stores.
    pub(crate) last_turn: Instant,
    /// When schedulers next look at the stores.
    pub(crate) turn_at: Instant,
    /// The pause between those two turns.
    pub(crate) turn_pause: Duration,
    /// Whether schedulers look at the stores in this look.
    pub(crate) is_turn: bool,
    /// Every region's leader has reported once since this placement driver began.
    pub(crate) knows_all: bool,
    /// Data have begun to move for balance, and the stores are not even yet.
    pub(crate) is_balancing: bool,
}

impl Operators {
    /// A leader reported: its operator is over if the region is not what it was.
    pub(crate) fn heard(&mut self, region: &RegionInfo, is_news: bool) {
        let id = region.id();
        if self.running.get(&id).is_some_and(|operator| !operator.order.fits(region)) {
            self.running.remove(&id);
        }
        if is_news {
            self.news.insert(id);
        }
        assert!(self.running.get(&id).is_none_or(|o| o.order.fits(region)), "it goes on in vain");
    }

    /// Schedulers look at the stores as soon as possible.
    pub(crate) fn hurry_turn(&mut self) {
        (self.turn_at, self.turn_pause) = (Instant::ZERO, Duration::ZERO);
    }

    /// The order that region `id` is given.
    pub(crate) fn order(&self, id: RegionId) -> Option<&Order> {
        self.running.get(&id).map(|operator| &operator.order)
    }

    /// All orders whose effect has not shown yet.
    pub(crate) fn orders(&self) -> impl Iterator<Item = &Order> {
        self.running.values().map(|operator| &operator.order)
    }

    /// Withdraws the region's running order, and queues the region for another look.
    pub(crate) fn withdraw(&mut self, id: RegionId) {
        self.running.remove(&id);
        self.news.insert(id);
    }

    /// Makes way for a manual goal, which overrides the schedulers' plans for the region.
    pub(crate) fn make_way(&mut self, id: RegionId) {
        self.withdraw(id);
        let source = self.goals.merges_into(id).map(|(source, _)| source);
        for id in source.into_iter().chain([id]) {
            let why = "somebody wants something else by hand".to_owned();
            let ended = self.goals.end(id, RecordStatus::Cancel, why, self.now);
            assert!(ended.is_none_or(|goal| goal.by != BY_HAND), "callers look for goals by hand");
        }
    }

    /// Ends a goal. Schedulers leave the region alone for a while if the goal failed or was manual.
    pub(crate) fn end_goal(
        &mut self,
        id: RegionId,
        status: RecordStatus,
        detail: String,
        now: Instant,
    ) {
        let Some(ended) = self.goals.end(id, status, detail, now) else { return };
        if status != RecordStatus::Success {
            self.withdraw(id);
        }
        if ended.by == BALANCE_REGION && self.moved.len() < MOVED_MAX {
            self.moved.insert(id, now);
        }
        if ended.by == BY_HAND {
            self.resting.insert(id, Rest::ByHand(now + BY_HAND_REST));
        } else if status != RecordStatus::Success {
            self.resting.insert(id, Rest::Failed(now + FAILED_REST));
        }
    }

    /// Regions that were cut a short time ago, and when.
    pub(crate) fn young(&self) -> &BTreeMap<RegionId, Instant> {
        &self.young
    }

    /// Regions of which a copy moved for balance's sake lately, and when.
    pub(crate) fn moved(&self) -> &BTreeMap<RegionId, Instant> {
        &self.moved
    }

    /// Stores that a region has lately left for a better location, and when.
    pub(crate) fn left(&self) -> &BTreeMap<(RegionId, StoreId), Instant> {
        &self.left
    }

    /// Regions that schedulers leave alone.
    pub(crate) fn resting(&self) -> &BTreeMap<RegionId, Rest> {
        &self.resting
    }

    /// Forgets what is over by now.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.chosen.expire(now);
        let interval = self.chosen.settings().split_merge_interval;
        // Regions whose rest has ended are looked at again.
        let rested = self.resting.extract_if(.., |_, rest| rest.until() <= now);
        self.news.extend(rested.map(|(id, _)| id));
        if now.since(self.tidied_at) >= TIDY_INTERVAL {
            self.tidied_at = now;
            let grown = self.young.extract_if(.., |_, cut_at| now.since(*cut_at) >= interval);
            self.news.extend(grown.map(|(id, _)| id));
            self.moved.retain(|_, at| now.since(*at) < MOVED_REST);
            self.left.retain(|_, at| now.since(*at) < MOVED_REST);
        }
        self.young.extend(std::mem::take(&mut self.cut).into_iter().map(|id| (id, now)));
        let is_late = |operator: &Operator| now.since(operator.started_at) >= GIVE_UP_AFTER;
        let late = self.running.iter().filter(|(_, operator)| is_late(operator));
        let late: Vec<RegionId> = late.map(|(id, _)| *id).collect();
        for id in late {
            let operator = self.running.remove(&id).expect("found above");
            tracing::info!(region = %id, order = operator.order.name(), "order given up");
            self.news.insert(id);
        }
    }

    /// Nothing is ordered of regions that left the map, by a merge most likely.
    pub(crate) fn forget(&mut self, is_known: impl Fn(RegionId) -> bool) {
        self.running.retain(|id, _| is_known(*id));
    }

    /// The orders that have waited long enough to be given again.
    pub(crate) fn repeat(&mut self, now: Instant) -> Vec<Order> {
        let due = |operator: &&mut Operator| now.since(operator.sent_at) >= REPEAT_AFTER;
        let again = self.running.values_mut().filter(due);
        again
            .map(|operator| {
                operator.sent_at = now;
                operator.order.clone()
            })
            .collect()
    }

    pub(crate) fn start(&mut self, order: Order, now: Instant) {
        let operator = Operator { order, started_at: now, sent_at: now };
        let other = self.running.insert(operator.order.region_id, operator);
        assert!(other.is_none(), "two operators on one region");
    }

    /// A scheduler's goal for a region begins.
    pub(crate) fn begin(
        &mut self,
        region: &RegionInfo,
        goal: Goal,
        by: &'static str,
        now: Instant,
    ) {
        if let Goal::TransferPeer(from, to) | Goal::TransferLearner(from, to) = goal {
            let cost = move_cost(region.approximate_size);
            let limit = |id| self.chosen.store(id);
            let removes = limit(from).remove_limit;
            let adds = limit(to).add_limit;
            self.paces.entry(from).or_default().1.spend(cost, removes, now);
            self.paces.entry(to).or_default().0.spend(cost, adds, now);
            if by == LOCATION && self.left.len() < MOVED_MAX {
                self.left.insert((region.id(), from), now);
            }
        }
        self.goals.begin(region, goal, by, now);
    }

    /// After the orders of a look: a balancing lasts until a turn moves nothing although the limits
    /// would allow a move.
    pub(crate) fn follow_balancing(&mut self, now: Instant) {
        let moves = self.goals.iter().any(|(_, goal)| goal.by == BALANCE_REGION);
        let is_free = |(adds, removes): &(Pace, Pace)| adds.allows(now) && removes.allows(now);
        let has_ended = self.is_turn && self.paces.values().all(is_free);
        self.is_balancing = moves || self.is_balancing && !has_ended;
    }

    /// Whether the limits let the store get, and give away, a copy now.
    pub(crate) fn allows(&self, store: StoreId, now: Instant) -> (bool, bool) {
        let (adds, removes) = self.paces.get(&store).copied().unwrap_or_default();
        let limits = self.chosen.store(store);
        let allows = |pace: Pace, limit: f64| limit > 0.0 && pace.allows(now);
        (allows(adds, limits.add_limit), allows(removes, limits.remove_limit))
    }
}
