//! A scheduling round: which regions to examine, what to order, and what to send.
//!
//! ```text
//!   heartbeats, time ──> regions_to_check ──> plan ──> rows: ids of new peers
//!                              ^                          │ applied, committed
//!                              │                          v
//!        the region changed: over <── operators ───── start_orders ──> to the leaders
//! ```
//!
//! A round also ends the eviction of leaders from a store that has restarted.

use std::time::Duration;

use base::{Instant, RegionId, StoreId};

use super::controller::{RecordStatus, Running};
use super::operator::{Next, Operator};
use super::order::{Order, Planned};
use super::stores::Fitness;
use super::view::View;
use super::{Facts, Scheduling, checkers, damage, schedulers};
use crate::config::Config;
use crate::config::schedulers::BALANCE_REGION;
use crate::ids::Ids;
use crate::{Change, PlacementError, RowChanges};

/// Orders that one round makes for single regions.
const ORDERS_MAX: usize = 64;

/// Schedulers look at the stores so often, and at once after something came of it.
const TURN_INTERVAL: Duration = Duration::from_secs(1);

/// ... and less often up to this while nothing does.
const TURN_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// For each store there is so much time between two turns, whatever comes of them.
const TURN_OF_STORE: Duration = Duration::from_millis(1);

/// Balancing begins without the regions that no leader has reported in this time.
const UNKNOWN_MAX: Duration = Duration::from_secs(60);

/// With many stores reports are gathered for so long for each of them: a round begins with all.
const GATHER: Duration = Duration::from_micros(100);

/// With fewer there is a round after each report.
const MANY_STORES: usize = 100;

/// A store that was restarted and has been up for so long is not about to stop any more.
const EVICTED_AFTER_RESTART: Duration = Duration::from_secs(600);

/// When rounds run, and in which of them the schedulers have their turn.
#[derive(Debug, Default)]
pub(super) struct Timer {
    last_round: Instant,
    last_turn: Instant,
    next_turn: Instant,
    /// The pause between those two turns.
    pause: Duration,
    /// Whether schedulers run in this round.
    is_turn: bool,
}

impl Timer {
    /// Begins a round in a cluster of so many stores, unless the last round was too recent.
    fn begin_round(&mut self, stores: usize, now: Instant) -> bool {
        let count = u32::try_from(stores).unwrap_or(u32::MAX);
        self.is_turn = false;
        if stores >= MANY_STORES && now.since(self.last_round) < GATHER.saturating_mul(count) {
            return false;
        }
        self.last_round = now;
        let has_rested = now.since(self.last_turn) >= TURN_OF_STORE.saturating_mul(count);
        self.is_turn = now >= self.next_turn && has_rested;
        if self.is_turn {
            self.pause = (self.pause * 5 / 4).clamp(TURN_INTERVAL, TURN_INTERVAL_MAX);
            (self.last_turn, self.next_turn) = (now, now + self.pause);
        }
        true
    }
}

impl Scheduling {
    /// Schedulers get their turn as soon as possible.
    pub(crate) fn hurry_turn(&mut self) {
        (self.timer.next_turn, self.timer.pause) = (Instant::ZERO, Duration::ZERO);
    }

    /// First part of a round: the regions that changed since the last round, and some of the others
    /// in turn; but no region with an order in flight.
    pub(crate) fn regions_to_check(&mut self, facts: Facts<'_>, now: Instant) -> Vec<RegionId> {
        let Facts { cluster, config, regions, .. } = facts;
        self.tick(now);
        if !self.timer.begin_round(cluster.records().len(), now) {
            return Vec::new();
        }
        if self.timer.is_turn && !self.knows_all {
            self.patrol.hurry(now);
            self.knows_all = cluster.uptime(now) >= UNKNOWN_MAX || regions.is_complete();
        }
        self.patrol.note(self.recent.expire(config.settings().split_merge_interval, now));
        self.patrol.note(self.controller.expire(regions, now));
        self.end_operators(facts, now);
        if self.timer.is_turn {
            self.follow_ground(facts, now);
            self.removals.follow(cluster, regions, now);
        }
        if self.controller.running().len() > 0 {
            self.patrol.hurry(now);
        }
        let mut found = self.unsettled(facts, now);
        found.extend(regions.system().map(|region| region.id()));
        found.extend(self.controller.current().map(|record| record.region_id));
        found.into_iter().filter(|id| self.controller.order(*id).is_none()).collect()
    }

    /// Ends the operators that are done, have failed, or took too long.
    fn end_operators(&mut self, facts: Facts<'_>, now: Instant) {
        let state = |running: &Running| {
            let is_late = now >= running.record.origin.until;
            let waits = if is_late { RecordStatus::Timeout } else { RecordStatus::Running };
            let (status, detail) = match progress(running, facts, now) {
                Next::Done => (RecordStatus::Success, String::new()),
                Next::Failed(why) => (RecordStatus::Failed, why),
                Next::Wait(why) => (waits, why),
                Next::Step(step) => (waits, format!("ordered: {step}")),
            };
            (running.record.region_id, status, detail)
        };
        for (id, status, detail) in self.controller.running().map(state).collect::<Vec<_>>() {
            if status == RecordStatus::Running {
                self.controller.wait(id, detail);
                continue;
            }
            let by = self.controller.end(id, status, detail, now).expect("it was running");
            self.recent.ended(id, by, status, now);
            if status != RecordStatus::Success {
                self.withdraw(id);
            }
        }
    }

    /// Second part: the orders. The rows hold the ids of new peers, and the ends of evictions and
    /// of labels.
    pub(crate) fn plan(
        &self,
        facts: Facts<'_>,
        ids: &Ids,
        regions: &[RegionId],
        now: Instant,
        time_ms: u64,
    ) -> Result<Change<Vec<Planned>>, PlacementError> {
        let mut rows = RowChanges::default();
        if regions.is_empty() && !self.timer.is_turn {
            return Ok(Change { rows, reply: Vec::new() });
        }
        let mut planned = self.decide(View::new(self, facts, now), regions);
        let new_peers: Vec<_> =
            planned.iter_mut().filter_map(|it| it.order.step.new_peer()).collect();
        if !new_peers.is_empty() {
            let first = ids.plan(new_peers.len() as u64, &mut rows)?;
            new_peers.into_iter().zip(first..).for_each(|(peer, id)| peer.0 = id);
        }
        plan_eviction_ends(facts, now, &mut rows);
        facts.rules.plan_expiry(time_ms, &mut rows);
        Ok(Change { rows, reply: planned })
    }

    fn decide(&self, mut view: View<'_>, ids: &[RegionId]) -> Vec<Planned> {
        let View { regions, config, now, .. } = view;
        let mut planned = Vec::new();
        for region in ids.iter().filter_map(|id| regions.known(*id)) {
            if let Some(running) = self.controller.get(region.id()) {
                let target = running.operator().target();
                if target.is_none_or(|target| self.controller.order(target).is_none())
                    && let Next::Step(step) = running.next(regions)
                    && view.allows(region, &step)
                {
                    planned.extend(Planned::step(region, step));
                }
            } else if let Some(found) = checkers::check(&view, region, |it| config.checks(it, now))
            {
                match &found.begins {
                    Some((operator, by)) => view.take(region.id(), operator, by),
                    None => view.take_order(&found.order),
                }
                planned.push(found);
                if planned.len() >= ORDERS_MAX {
                    break;
                }
            }
        }
        if self.timer.is_turn && self.knows_all {
            planned.extend(schedulers::schedule(&mut view));
        }
        planned
    }

    /// Third part: begins the planned orders that still fit. Returns the orders to send now: these,
    /// and older orders that showed no effect.
    pub(crate) fn start_orders(
        &mut self,
        facts: Facts<'_>,
        planned: Vec<Planned>,
        now: Instant,
    ) -> Vec<Order> {
        let mut orders = self.controller.repeat(now);
        for Planned { order, begins } in planned {
            // More may follow from this order.
            self.patrol.hurry(now);
            if begins.is_some() {
                self.hurry_turn();
            }
            let id = order.region_id;
            let region = facts.regions.known(id).filter(|region| order.fits(region));
            let Some(region) = region.filter(|_| self.controller.order(id).is_none()) else {
                continue;
            };
            match begins {
                // A user has added an operator in the meantime.
                Some(_) if self.controller.get(id).is_some() => continue,
                Some((operator, by)) => self.begin(facts.config, region, operator, by, now),
                None => {}
            }
            tracing::info!(region = %id, step = ?order.step, "order");
            self.controller.send(order.clone(), now);
            orders.push(order);
        }
        // A balancing lasts until a turn moves nothing although the limits would allow a move.
        let moves = self.controller.current().any(|record| record.by == BALANCE_REGION);
        let has_ended = self.timer.is_turn && self.limits.are_idle(now);
        self.is_balancing = moves || self.is_balancing && !has_ended;
        orders
    }
}

/// The next action of an operator, given the stores. A scheduler's operator fails with a store that
/// it needs, so that the replica that was begun there can go.
fn progress(running: &Running, facts: Facts<'_>, now: Instant) -> Next {
    let next = running.next(facts.regions);
    let Some(region) = facts.regions.known(running.record.region_id) else { return next };
    let is_lost = |id: &StoreId| {
        facts.cluster.store(*id).is_none_or(|store| facts.fitness(store, now) == Fitness::Lost)
    };
    let lost = running.operator().stores().into_iter().find(is_lost);
    // A user's operator waits for a store that may return. Its wait holds up the region's repair.
    let is_destroyed = |id: &StoreId| {
        facts.cluster.store(*id).is_some_and(|store| store.meta.physically_destroyed)
    };
    if let Some(store) = running.operator().stores().into_iter().find(is_destroyed) {
        return Next::Failed(format!("store {store} is lost"));
    }
    if let Some(why) = damage_in_the_way(running, &next, facts, now) {
        return if running.is_manual() { Next::Wait(why) } else { Next::Failed(why) };
    }
    match (lost.filter(|_| !running.is_manual()), next) {
        (Some(store), _) if facts.cluster.is_disk_failing(store) => {
            Next::Failed(format!("store {store} has a failing disk"))
        }
        (Some(store), _) => Next::Failed(format!("store {store} is lost")),
        (None, next @ (Next::Done | Next::Failed(_))) => next,
        (None, next) => {
            facts.cluster.lost_majority(region, now).map_or(next, |why| Next::Wait(why.join("; ")))
        }
    }
}

/// The damaged replica for which an operator cannot go on. A scheduler's move of replicas ends at
/// once, so that its membership changes do not hold up the repair.
fn damage_in_the_way(
    running: &Running,
    next: &Next,
    facts: Facts<'_>,
    now: Instant,
) -> Option<String> {
    let region = facts.regions.known(running.record.region_id)?;
    let is_light = matches!(running.operator(), Operator::TransferLeader(_) | Operator::Split(_));
    match next {
        Next::Step(_) | Next::Wait(_) if !running.is_manual() && !is_light => {
            let target = running.operator().target().and_then(|id| facts.regions.known(id));
            let of_target = || facts.cluster.damage_in(target?);
            let store = facts.cluster.damage_in(region).or_else(of_target)?;
            Some(format!("a replica on store {store} is damaged"))
        }
        Next::Step(step) => damage::objection(facts.cluster, region, step, now),
        Next::Wait(_) | Next::Done | Next::Failed(_) => None,
    }
}

/// Ends the leader eviction of stores that were restarted and have been up for a while since:
/// the user or tool that requested the eviction has forgotten to end it.
fn plan_eviction_ends(facts: Facts<'_>, now: Instant, rows: &mut RowChanges) {
    for (id, since_ms) in facts.config.evicted() {
        let Some(store) = facts.cluster.store(*id) else { continue };
        let started_s = store.stats.as_ref().map_or(0, |stats| stats.start_time);
        let was_restarted = u64::from(started_s) * 1_000 > *since_ms;
        if was_restarted && now.since(store.up_since) >= EVICTED_AFTER_RESTART {
            tracing::warn!(store = %id, "the store leads again: it was restarted long ago");
            Config::plan_eviction_end(*id, rows);
        }
    }
}
