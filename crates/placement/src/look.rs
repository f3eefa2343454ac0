//! A look at the cluster: which regions to look at, what is to be done, what is told to whom.
//!
//! ```text
//!   heartbeats, time ──> regions_to_check ──> plan_orders ──> rows: ids of new peers
//!                              ^                                  │ applied, committed
//!                              │                                  v
//!        the region changed: over <── orders, goals ────────── start_orders ──> to the leaders
//! ```
//!
//! The table of [`schedule`](crate::schedule) decides on actions from a single [`View`], which this
//! module builds.

use std::collections::BTreeSet;
use std::time::Duration;

use base::{Instant, PeerId, RegionId, StoreId};
use proto::{metapb, pdpb};

use crate::goals::{Goal, Next};
use crate::need::Need;
use crate::order::Order;
use crate::rulebook::rule::{is_exclusive, only_learns};
use crate::schedule::view::{Fitness, Moves, StoreView, View, counts_empty_regions};
use crate::schedule::wish::{Act, EVICT_SLOW, Wish};
use crate::schedule::{self, Scheduler};
use crate::standing::{BY_HAND, RecordStatus, Standing};
use crate::{
    Change, Liveness, Placement, PlacementError, RegionInfo, RowChanges, Settings, StoreInfo,
};

/// Orders that one look makes for single regions.
const ORDERS_MAX: usize = 64;

/// Schedulers look at the stores so often, and at once after something came of it.
const TURN_INTERVAL: Duration = Duration::from_secs(1);
/// ... and less often up to this while nothing does.
const TURN_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// For each store there is so much time between two turns, whatever comes of them.
const TURN_OF_STORE: Duration = Duration::from_millis(1);
/// A store takes part in balancing once it has been up for so long.
const STEADY_AFTER: Duration = Duration::from_secs(10);
/// Balancing begins without the regions that no leader has reported in this time.
const UNKNOWN_MAX: Duration = Duration::from_secs(60);
/// The load of a region is known from its second report on. Until all regions have sent that, the
/// stores whose regions reported first would look hot.
const LOAD_KNOWN_AFTER: Duration = Duration::from_secs(70);

/// As in PD, a large disk with few regions may be fuller: other data fill it, and there is room.
const FEW_REGIONS: u64 = 100;
const MUCH_SPACE: u64 = 8 << 30;
/// But not fuller than this.
const LEAST_SPACE_PARTS: u64 = 20;
/// Unless too few stores have more room: a copy on a full disk is better than none.
const LITTLE_SPACE: u64 = 1 << 30;

/// The plan for one region: an order, and the goal that the order begins, if any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    order: Order,
    goal: Option<(Goal, &'static str)>,
}

impl Placement {
    /// Sets the base settings from the node's configuration. Settings made by users take
    /// precedence.
    pub fn configure(&mut self, settings: Settings) {
        self.operators.chosen.configure(settings);
        self.refresh_rules();
    }

    /// The orders whose effect has not shown yet, by region.
    pub fn orders(&self) -> impl Iterator<Item = &Order> {
        self.operators.orders()
    }

    /// The system region, once its leader has reported.
    pub fn system_region(&self) -> Option<&RegionInfo> {
        self.system_region.as_deref()
    }

    pub(crate) fn known_region(&self, id: RegionId) -> Option<&RegionInfo> {
        if id.is_system() {
            return self.system_region();
        }
        self.regions.get(id).map(|region| &**region)
    }

    /// Copies that a region should have.
    pub(crate) fn wanted_copies(&self) -> usize {
        let copies = self.cluster.meta.map_or(1, |meta| meta.max_peer_count as usize);
        assert!(copies > 0, "a region without copies");
        copies
    }

    /// First part of a look: which regions to look at. Those that were heard of since the last
    /// look, some of the others in turn; not those that have an operator, unless it is given up
    /// now.
    pub fn regions_to_check(&mut self, now: Instant) -> Vec<RegionId> {
        self.operators.now = self.operators.now.max(now);
        self.operators.is_turn = false;
        if !self.may_look(now) {
            return Vec::new();
        }
        self.take_turn(now);
        self.operators.expire(now);
        self.refresh_rules();
        self.end_goals(now);
        let regions = &self.regions;
        self.operators.forget(|id| id.is_system() || regions.get(id).is_some());
        if self.operators.is_turn {
            self.look_around(now);
            self.follow_removals(now);
        }
        if self.operators.goals.iter().next().is_some() {
            self.operators.patrol.hurry(now);
        }
        let may_merge = self.moves_left(now).merges > 0;
        let mut regions = self.operators.patrol.next(&self.regions, may_merge, now);
        regions.append(&mut self.operators.news);
        let mut regions = self.unsettled(regions, may_merge, now);
        regions.extend(self.system_region().map(RegionInfo::id));
        regions.extend(self.operators.goals.iter().map(|(id, _)| id));
        regions.retain(|id| self.operators.order(*id).is_none());
        regions.into_iter().collect()
    }

    /// Whether it is the schedulers' turn to look at the stores.
    fn take_turn(&mut self, now: Instant) {
        let stores = u32::try_from(self.cluster.stores.len()).unwrap_or(u32::MAX);
        let may = now.since(self.operators.last_turn) >= TURN_OF_STORE.saturating_mul(stores);
        let is_due = now >= self.operators.turn_at && may;
        if is_due {
            self.operators.last_turn = now;
            let pause = &mut self.operators.turn_pause;
            *pause = (*pause * 5 / 4).clamp(TURN_INTERVAL, TURN_INTERVAL_MAX);
            self.operators.turn_at = now + *pause;
        }
        if is_due && !self.operators.knows_all {
            self.operators.patrol.hurry(now);
            let waited = now.since(self.cluster.loaded_at) >= UNKNOWN_MAX;
            self.operators.knows_all = waited || self.knows_all_regions();
        }
        self.operators.is_turn = is_due;
    }

    /// Ends the goals that are reached, cannot be, or took too long.
    fn end_goals(&mut self, now: Instant) {
        let next = |id: RegionId, goal: &Standing| match self.known_region(id) {
            Some(_) if let Some(store) = self.lost_store(goal, now) => {
                Next::Failed(format!("store {store} is lost"))
            }
            Some(region) => match goal.next(region, &self.regions) {
                next @ (Next::Done | Next::Failed(_)) => next,
                next => self.lost_majority(region, now).map_or(next, |w| Next::Wait(w.join("; "))),
            },
            None => goal.without_region(&self.regions),
        };
        let goals = self.operators.goals.iter();
        let goals = goals.map(|(id, goal)| (id, next(id, goal), goal.is_late(now)));
        for (id, next, is_late) in goals.collect::<Vec<_>>() {
            let waits = match next {
                Next::Done => {
                    self.operators.end_goal(id, RecordStatus::Success, String::new(), now);
                    continue;
                }
                Next::Failed(why) => {
                    self.operators.end_goal(id, RecordStatus::Failed, why, now);
                    continue;
                }
                Next::Wait(why) => why,
                Next::Step(step) => format!("ordered: {step:?}"),
                Next::Need(need) => format!("ordered: {need:?}"),
            };
            match is_late {
                true => self.operators.end_goal(id, RecordStatus::Timeout, waits, now),
                false => self.operators.goals.wait(id, waits),
            }
        }
    }

    /// A store that a scheduler's goal needs and that is no longer there: the copy that was begun
    /// on it is to go.
    fn lost_store(&self, goal: &Standing, now: Instant) -> Option<StoreId> {
        let stores = goal.goal.stores().into_iter().filter(|_| goal.by != BY_HAND);
        let is_lost = |id: &StoreId| match self.store(*id) {
            Some(store) => self.fitness(store, 0, now) == Fitness::Lost,
            None => true,
        };
        stores.into_iter().find(is_lost)
    }

    /// Second part: what is to be done. The rows hold the ids of new peers; the orders may leave by
    /// way of [`start_orders`](Self::start_orders) once they are committed.
    pub fn plan_orders(
        &self,
        regions: &[RegionId],
        now: Instant,
    ) -> Result<Change<Vec<Planned>>, PlacementError> {
        let mut rows = RowChanges::default();
        if !self.is_bootstrapped() {
            return Ok(Change { rows, reply: Vec::new() });
        }
        if regions.is_empty() && !self.operators.is_turn {
            return Ok(Change { rows, reply: Vec::new() });
        }
        let steps = self.steps(regions, now);
        let adds = steps.iter().filter(|(_, next, _)| is_add(next)).count();
        let mut peer_id = match adds {
            0 => 0,
            adds => self.ids.plan(adds as u64, &mut rows)?,
        };
        assert_eq!(adds == 0, rows.is_empty(), "ids leave only after they are saved");
        self.end_evictions(now, &mut rows);
        self.end_labels(self.time.at(now, 0), &mut rows);
        let mut planned = Vec::with_capacity(steps.len());
        for (region, next, goal) in steps {
            let new = PeerId(peer_id);
            peer_id += u64::from(is_add(&next));
            let step = match next {
                Next::Need(need) => need.step(new),
                Next::Step(step) => step,
                Next::Wait(_) | Next::Done | Next::Failed(_) => continue,
            };
            let order = Order::new(region, step);
            planned.extend(order.map(|order| Planned { order, goal }));
        }
        Ok(Change { rows, reply: planned })
    }

    /// The next step for each region that needs a step, with the goal that the step begins.
    fn steps(&self, regions: &[RegionId], now: Instant) -> Vec<PlannedStep<'_>> {
        let mut view = self.view(now);
        let mut steps = Vec::new();
        for region in regions.iter().filter_map(|id| self.known_region(*id)) {
            if let Some(goal) = self.operators.goals.get(region.id()) {
                steps.extend(self.goal_step(region, goal).map(|next| (region, next, None)));
                continue;
            }
            let works = |scheduler: &Scheduler, act: &Act| self.may_do(scheduler, Some(act), now);
            let Some((act, by)) = schedule::look_at(&view, region, works) else { continue };
            let wish = Wish { region: region.id(), act };
            view.take(&wish, by);
            steps.extend(self.first_step(wish, by));
            if steps.len() >= ORDERS_MAX {
                break;
            }
        }
        if self.operators.is_turn && self.operators.knows_all {
            let works = |scheduler: &Scheduler| self.may_do(scheduler, None, now);
            for (wish, by) in schedule::look_at_stores(&mut view, works) {
                steps.extend(self.first_step(wish, by));
            }
        }
        steps
    }

    /// Whether the scheduler may run: not paused, removed or halted.
    fn may_do(&self, scheduler: &Scheduler, act: Option<&Act>, now: Instant) -> bool {
        let pauses = &self.operators.pauses;
        let chosen = &self.operators.chosen;
        let is_forbidden = match act {
            Some(Act::Need(need)) => pauses.forbid(*need, now),
            _ => pauses.any(scheduler.rests_with, now),
        };
        let is_off = pauses.pause_of(scheduler.name, now).is_some()
            || chosen.is_removed(scheduler.name)
            || chosen.settings().halt;
        !is_forbidden && !is_off
    }

    fn first_step(&self, wish: Wish, by: &'static str) -> Option<PlannedStep<'_>> {
        let region = self.known_region(wish.region)?;
        match wish.act {
            Act::Need(need) => Some((region, Next::Need(need), None)),
            Act::Goal(goal) => {
                let next = goal.next(region, region.epoch(), &self.regions);
                Some((region, next, Some((goal, by))))
            }
        }
    }

    fn goal_step(&self, region: &RegionInfo, goal: &Standing) -> Option<Next> {
        if goal.goal.target().is_some_and(|target| self.operators.order(target).is_some()) {
            return None;
        }
        let next = goal.next(region, &self.regions);
        matches!(next, Next::Need(_) | Next::Step(_)).then_some(next)
    }

    /// Third part: begins operators for the orders that still fit. Returns the orders to give now:
    /// these, and older ones that showed no effect.
    pub fn start_orders(&mut self, planned: Vec<Planned>, now: Instant) -> Vec<Order> {
        let mut orders = self.operators.repeat(now);
        if !planned.is_empty() {
            self.operators.patrol.hurry(now);
        }
        if planned.iter().any(|planned| planned.goal.is_some()) {
            // There may be more to do.
            self.operators.hurry_turn();
        }
        for Planned { order, goal } in planned {
            let id = order.region_id;
            let region = self.known_region(id).filter(|region| order.fits(region)).cloned();
            let Some(region) = region.filter(|_| self.operators.order(id).is_none()) else {
                continue;
            };
            if let Some((goal, by)) = goal {
                // A user may have set a goal in the meantime.
                if self.operators.goals.get(id).is_some() {
                    continue;
                }
                self.operators.begin(&region, goal, by, now);
            }
            tracing::info!(region = %id, step = ?order.step, "order");
            self.operators.start(order.clone(), now);
            orders.push(order);
        }
        self.operators.follow_balancing(now);
        orders
    }

    /// Builds the view on which schedulers decide.
    pub(crate) fn view(&self, now: Instant) -> View<'_> {
        let operators = &self.operators;
        let settings = self.operators.chosen.settings();
        let stores = self.stores().map(|store| self.store_view(store, now)).collect();
        let mut view = View {
            now,
            settings,
            regions: &self.regions,
            system: self.system_region(),
            stores,
            infos: &self.cluster.stores,
            wanted: self.wanted_copies(),
            rules: &self.rules.ranges,
            reachable: &operators.patrol.reachable,
            busy: BTreeSet::new(),
            merging: operators.goals.iter().any(|(_, goal)| goal.goal.target().is_some()),
            is_balancing: operators.is_balancing,
            resting: operators.resting(),
            moved: operators.moved(),
            left: operators.left(),
            young: operators.young(),
            moves: self.moves_left(now),
        };
        for (id, standing) in operators.goals.iter() {
            view.busy.extend([id].into_iter().chain(standing.goal.target()));
            if let Some(region) = self.known_region(id) {
                view.expect(region, &standing.goal);
            }
        }
        for order in operators.orders() {
            let region = self.known_region(order.region_id);
            if let Some(region) = region.filter(|_| view.busy.insert(order.region_id)) {
                view.expect_order(region, order);
            }
        }
        view
    }

    /// How many moves may begin beside those under way.
    fn moves_left(&self, now: Instant) -> Moves {
        let settings = self.operators.chosen.settings();
        let left = |limit: u64| usize::try_from(limit).unwrap_or(usize::MAX);
        // Splits from before this placement driver began are unknown.
        let runs = now.since(self.cluster.loaded_at);
        let merges = if runs < settings.split_merge_interval { 0 } else { settings.merge_limit };
        let mut moves = Moves {
            leaders: left(settings.leader_limit),
            regions: left(settings.region_limit),
            places: left(settings.replica_limit),
            merges: left(merges),
            hot: if runs < LOAD_KNOWN_AFTER { 0 } else { left(settings.hot_limit) },
            others: usize::MAX,
        };
        for (_, standing) in self.operators.goals.iter().filter(|(_, goal)| goal.by != BY_HAND) {
            let left = moves.left(standing.by);
            *left = left.saturating_sub(1);
        }
        moves
    }

    fn store_view(&self, store: &StoreInfo, now: Instant) -> (StoreId, StoreView) {
        let id = StoreId(store.meta.id);
        let index = self.regions.by_store();
        let load = index.load(id);
        let chosen = &self.operators.chosen;
        let padding = match counts_empty_regions(&self.regions) {
            true => index.padding(id),
            false => 0,
        };
        let stats = store.stats.as_ref();
        let is_up = store.liveness(now) == Liveness::Up;
        let (may_add, may_remove) = self.operators.allows(id, now);
        let is_slow = store.slowness.is_slow() && self.relieves_slow_stores(now);
        let labels = &store.meta.labels;
        let view = StoreView {
            fitness: self.fitness(store, load.regions, now),
            up: is_up,
            steady: stats.is_some() && is_up && now.since(store.up_since) >= STEADY_AFTER,
            evicted: chosen.evicted().contains_key(&id)
                || stats.is_some_and(|stats| stats.is_stopping)
                || is_slow,
            exclusive: labels.iter().any(is_exclusive),
            learns: only_learns(labels),
            copies: load.regions,
            adding: load.pending,
            leaders: load.leaders,
            bytes: load.region_size + padding,
            work: load.work,
            room: stats.map_or(0, |stats| stats.available.saturating_add(stats.used_size)),
            may_add,
            may_remove,
            settings: chosen.store(id),
            place: self.rules.places.get(&id).cloned().unwrap_or_default(),
        };
        (id, view)
    }

    /// Whether stores with a slow disk give their leaders away.
    pub(crate) fn relieves_slow_stores(&self, now: Instant) -> bool {
        let is_paused = self.operators.pauses.pause_of(EVICT_SLOW, now).is_some();
        !is_paused && !self.operators.chosen.is_removed(EVICT_SLOW)
    }

    pub(crate) fn fitness(&self, store: &StoreInfo, regions: u64, now: Instant) -> Fitness {
        let serves = store.meta.state() == metapb::StoreState::Up
            && store.meta.node_state() == metapb::NodeState::Serving;
        let silent = now.since(store.heard_at);
        let settings = self.operators.chosen.settings();
        if !serves || silent >= settings.max_store_down {
            return Fitness::Lost;
        }
        let Some(stats) = &store.stats else { return Fitness::Keeps };
        let is_up = store.liveness(now) == Liveness::Up && !stats.is_stopping;
        let has_space = has_space(stats, regions, settings.low_space_ratio);
        match is_up && (has_space || self.makes_do(stats, regions, now)) {
            true => Fitness::Takes,
            false => Fitness::Keeps,
        }
    }

    /// Whether a store with few regions takes copies although it has little room: the stores with
    /// more are too few for all copies of a region.
    fn makes_do(&self, stats: &pdpb::StoreStats, regions: u64, now: Instant) -> bool {
        if regions >= FEW_REGIONS || stats.available < LITTLE_SPACE {
            return false;
        }
        let full = self.operators.chosen.settings().low_space_ratio;
        let has_more = |store: &&StoreInfo| {
            let regions = self.regions.by_store().load(StoreId(store.meta.id)).regions;
            let has_space = |stats: &pdpb::StoreStats| has_space(stats, regions, full);
            store.liveness(now) == Liveness::Up && store.stats.as_ref().is_some_and(has_space)
        };
        let wanted = self.wanted_copies();
        self.stores().filter(has_more).take(wanted).count() < wanted
    }
}

/// A region, what comes next for it, and the goal that begins with that.
type PlannedStep<'a> = (&'a RegionInfo, Next, Option<(Goal, &'static str)>);

fn is_add(next: &Next) -> bool {
    matches!(next, Next::Need(Need::AddLearner(_)))
}

/// Whether there is room for another copy on a store that has copies of so many regions:
/// compactions need some as well.
fn has_space(stats: &pdpb::StoreStats, regions: u64, full: f64) -> bool {
    if regions < FEW_REGIONS && stats.available > MUCH_SPACE {
        return stats.available >= stats.capacity / LEAST_SPACE_PARTS;
    }
    // Rounded: 0.8 has no exact form.
    let least = (stats.capacity as f64 * (1.0 - full)).round();
    stats.available as f64 >= least
}
