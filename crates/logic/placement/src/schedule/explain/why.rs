//! Why: the obstacles that keep a region or a store from being as it should, in words for people.

use std::time::Duration;

use base::{RegionId, StoreId};

use super::obstacles;
use crate::config::Checker;
use crate::config::schedulers::{BALANCE_LEADER, BALANCE_REGION};
use crate::config::settings::span_text;
use crate::schedule::checkers::offers::Offer;
use crate::schedule::checkers::{replicas, ruled};
use crate::schedule::controller::Running;
use crate::schedule::level::Levels;
use crate::schedule::recent::Rest;
use crate::schedule::schedulers::{hot_regions, leaders, regions};
use crate::schedule::site::Site;
use crate::schedule::stores::{Fitness, StoreView};
use crate::schedule::view::{Asked, View, stores_of};
use crate::{PlacementError, RegionInfo, StoreInfo};

/// Regions that are named where many have the same trouble.
const EXAMPLES_MAX: usize = 3;

/// The explanation for a region or a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reasons {
    /// The current state.
    pub summary: String,
    /// The obstacles to the desired state; empty if there is no problem.
    pub reasons: Vec<String>,
}

impl View<'_> {
    /// How a region is, and what keeps it from being as it should.
    pub(crate) fn why_region(&self, id: RegionId) -> Result<Reasons, PlacementError> {
        let Some(region) = self.regions.known(id) else {
            return Err(PlacementError::refused(format!("region {id} is not known")));
        };
        let stores: Vec<String> = stores_of(region).iter().map(ToString::to_string).collect();
        let leader = match region.leader_store() {
            Some(store) => format!("led on store {store}"),
            None => "without a known leader".to_owned(),
        };
        let count = stores.len();
        let wanted = wanted(self, region);
        let summary = format!("{count} of {wanted} replicas, on {}, {leader}", stores.join(", "));
        // The last report is of the past, and no scheduler can help.
        if let Some(reasons) = self.cluster.lost_majority(region, self.now) {
            let summary = format!("unavailable; when last reported: {summary}");
            return Ok(Reasons { summary, reasons });
        }
        let mut reasons = Vec::new();
        if region.leader.is_none() {
            reasons.push("no leader has reported it: most of its replicas may be down".to_owned());
        }
        reasons.extend(self.being_done(id));
        reasons.extend(self.damaged_replicas(region));
        reasons.extend(self.weak_replicas(region));
        let lacks = lacks(self, region);
        if !lacks.is_empty() {
            reasons.extend(lacks);
            reasons.extend(self.no_takers(region));
        }
        reasons.extend(location(region, self));
        if reasons.is_empty() {
            reasons.extend(misfits(region, self));
        }
        if !reasons.is_empty() && self.demand(region).is_some_and(|demand| demand.stays) {
            reasons.push("its label schedule=deny keeps it from moving for balance".to_owned());
        }
        if !reasons.is_empty() {
            reasons.extend(self.paused());
        }
        Ok(Reasons { summary, reasons })
    }

    fn being_done(&self, id: RegionId) -> Option<String> {
        if let Some(Running { record, .. }) = self.controller.get(id) {
            let detail = if record.detail.is_empty() { "begins" } else { &record.detail };
            return Some(format!("{} for {}: {detail}", record.goal.name(), record.by));
        }
        let order = self.controller.order(id)?;
        Some(format!("ordered: {}", order.name()))
    }

    /// Replicas that are lost, silent or behind.
    fn weak_replicas(&self, region: &RegionInfo) -> Vec<String> {
        let mut reasons = Vec::new();
        let limit = self.settings.max_store_down;
        for id in stores_of(region) {
            let Some(store) = self.cluster.store(id) else {
                reasons.push(format!("the replica on store {id} counts as lost: no such store"));
                continue;
            };
            let silent = self.now.since(store.heard_at);
            if self.fitness(id) == Fitness::Lost {
                let why = state_of(store, silent);
                reasons
                    .push(format!("the replica on store {id} is to be replaced: the store {why}"));
            } else if self.stores.get(&id).is_some_and(|store| !store.up) {
                let left = span_text(limit.saturating_sub(silent));
                let silent = span_text(silent);
                let text = format!("store {id} is silent for {silent}: replaced in {left}");
                reasons.push(text);
            } else {
                reasons.extend(store.absence(self.now).into_iter().take(1));
            }
        }
        let is_there =
            |id| self.cluster.store(id).is_some_and(|store| store.absence(self.now).is_empty());
        for peer in region.pending_peers.iter().filter(|peer| is_there(StoreId(peer.store_id))) {
            let (region, id) = (region.id(), StoreId(peer.store_id));
            if self.cluster.is_damaged(region, id) {
                continue;
            }
            reasons.push(match self.cluster.store(id).is_some_and(StoreInfo::is_full) {
                true => format!(
                    "the replica on store {id} cannot catch up, as the disk is full: make room, or \
                     run pontoon ctl remove-peer {region} {id}"
                ),
                false => format!("the replica on store {id} is catching up"),
            });
        }
        reasons
    }

    /// Why each store that has no replica does not get one.
    fn no_takers(&self, region: &RegionInfo) -> Vec<String> {
        let offers = replicas::offers(self, region);
        let has = stores_of(region);
        let others = self.stores.iter().filter(|(id, _)| !has.contains(id));
        let mut reasons = Vec::new();
        for (id, store) in others {
            let Some(info) = self.cluster.store(*id).filter(|info| !info.is_tombstone()) else {
                continue;
            };
            let why = match offers.iter().find(|(offered, _)| offered == id) {
                Some((_, offer)) => self.offer_text(region, info, store, *offer),
                None if store.fitness == Fitness::Lost => {
                    state_of(info, self.now.since(info.heard_at))
                }
                None => self.why_not_taking(info, store),
            };
            reasons.push(format!("store {id} {why}"));
        }
        if reasons.is_empty() {
            reasons.push("there is no other store".to_owned());
        }
        reasons
    }

    fn offer_text(
        &self,
        region: &RegionInfo,
        info: &StoreInfo,
        store: &StoreView,
        offer: Offer,
    ) -> String {
        let is_ruled = matches!(self.asked(region), Asked::Rules(_));
        match offer {
            Offer::Unfit => "has labels that do not fit what is asked for".to_owned(),
            Offer::TooNear if is_ruled => {
                "is nearer to another replica than a rule's isolation level allows".to_owned()
            }
            Offer::TooNear => {
                format!("shares its {} with another replica", self.settings.isolation_level)
            }
            _ if !info.absence(self.now).is_empty() => "is missing".to_owned(),
            Offer::Worse => "could take one, but another store is in a better place".to_owned(),
            Offer::Busy => format!("is catching up with {} replicas already", store.adding),
            Offer::Best if store.settings.add_limit <= 0.0 => {
                "can take one, but its add-peer limit is 0".to_owned()
            }
            Offer::Best if region.leader.is_none() || !self.paused().is_empty() => {
                "can take one".to_owned()
            }
            Offer::Best => "can take one, and soon will".to_owned(),
        }
    }

    fn why_not_taking(&self, info: &StoreInfo, store: &StoreView) -> String {
        let Some(stats) = info.stats.as_ref() else { return "has not reported yet".to_owned() };
        if !store.up {
            return "is silent".to_owned();
        }
        if stats.is_stopping {
            return "is about to stop".to_owned();
        }
        let full = 100.0 * (1.0 - stats.available as f64 / stats.capacity.max(1) as f64);
        let limit = 100.0 * self.settings.low_space_ratio;
        format!("is {full:.0} % full: more than {limit:.0} %")
    }

    pub(super) fn paused(&self) -> Vec<String> {
        let paused = Checker::ALL.into_iter().filter(|c| self.config.is_paused(c.name(), self.now));
        let mut reasons: Vec<String> =
            paused.map(|checker| format!("the {} checker is paused", checker.name())).collect();
        if self.settings.halt {
            reasons.push("halt-scheduling is true".to_owned());
        }
        reasons
    }

    /// How a store is, and what keeps it from having its share.
    pub(crate) fn why_store(&self, id: StoreId) -> Result<Reasons, PlacementError> {
        let info = self.cluster.known_store(id.0)?;
        let store = &self.stores[&id];
        let leaders = leaders::levels(self);
        let space = regions::levels(self, store.exclusive);
        let summary = format!(
            "{} regions, {} of them led here{}",
            store.replicas,
            store.leaders,
            share_text(&leaders, id)
        );
        let mut reasons = info.absence(self.now);
        reasons.extend(self.findings(Some(id)).problems);
        if store.fitness == Fitness::Lost {
            let why = state_of(info, self.now.since(info.heard_at));
            reasons.push(format!("it {why}"));
            reasons.extend(self.stuck(id));
            return Ok(Reasons { summary, reasons });
        }
        if store.fitness == Fitness::Keeps {
            let why = self.why_not_taking(info, store);
            reasons.push(format!("it gets no new replicas: it {why}"));
        }
        if store.evicted {
            reasons.push(format!("it is to lead nothing: {}", self.why_evicted(id, info)));
        } else if store.up && !store.steady && info.absence(self.now).is_empty() {
            reasons.push("it has been up for a few seconds only".to_owned());
        }
        if store.exclusive {
            let text = "it has a label of its own (engine, exclusive or $...): only placement \
                        rules that name the label put replicas here";
            reasons.push(text.to_owned());
        } else if !store.location.is_known() {
            let labels = self.settings.location_labels.join(", ");
            let text =
                format!("it lacks some of the labels {labels}: stores that have them go first");
            reasons.push(text);
        }
        reasons.extend(self.uneven(id, &leaders, BALANCE_LEADER));
        reasons.extend(self.uneven(id, &space, BALANCE_REGION));
        reasons.extend(hot_regions::excess(self, id));
        Ok(Reasons { summary, reasons })
    }

    fn why_evicted(&self, id: StoreId, info: &StoreInfo) -> String {
        let score = info.stats.as_ref().map_or(0, |stats| stats.slow_score);
        if info.stats.as_ref().is_some_and(|stats| stats.is_stopping) {
            "it is about to stop".to_owned()
        } else if self.config.evicted().contains_key(&id) {
            "evict-leader-scheduler is set for it".to_owned()
        } else {
            format!("its disk is slow, or was a short time ago (score {score} of 100)")
        }
    }

    /// Regions that keep a store from being empty.
    fn stuck(&self, id: StoreId) -> Vec<String> {
        let regions = self.regions.by_store().regions(id, 0);
        let mut reasons = Vec::new();
        for region in regions.take(EXAMPLES_MAX) {
            if let Ok(Reasons { reasons: why, .. }) = self.why_region(region) {
                reasons.push(format!("region {region} is still here: {}", why.join("; ")));
            }
        }
        reasons
    }

    /// Why a store's level differs from the levels of the other stores.
    fn uneven(&self, id: StoreId, levels: &Levels, scheduler: &str) -> Option<String> {
        let order = levels.high_first();
        let highest = *order.first()?;
        let lowest = *order.last()?;
        let more = levels.are_uneven(id, lowest);
        if !more && !levels.are_uneven(highest, id) {
            return None;
        }
        let is_leaders = scheduler == BALANCE_LEADER;
        let what = if is_leaders { "leaders" } else { "data" };
        let less = if is_leaders { "fewer" } else { "less" };
        let side = if more { "more" } else { less };
        let (from, to) = if more { (id, lowest) } else { (highest, id) };
        let stopped = || zero_limit(self, from, to).filter(|_| !is_leaders);
        let why = self.idle(scheduler).or_else(stopped).unwrap_or_else(|| {
            let moves = obstacles::moves(self, scheduler, id);
            let obstacle = match is_leaders {
                true => obstacles::of_leaders(self, levels, from, to),
                false => obstacles::of_data(self, levels, from, to),
            };
            match (moves, obstacle) {
                (0, Some(why)) => format!("beside store {}, {why}", if more { to } else { from }),
                (0, None) => "the next move begins as soon as limits allow".to_owned(),
                (moves, _) => format!("{moves} on the way, and more as limits allow"),
            }
        });
        Some(format!("it has {side} {what} than others: {why}"))
    }

    /// Why a balancing scheduler does nothing at all.
    fn idle(&self, scheduler: &str) -> Option<String> {
        let settings = self.settings;
        let is_leaders = scheduler == BALANCE_LEADER;
        let limit = if is_leaders { settings.leader_limit } else { settings.region_limit };
        Some(if self.config.is_removed(scheduler) {
            format!("{scheduler} was removed")
        } else if self.config.is_paused(scheduler, self.now) {
            format!("{scheduler} is paused")
        } else if settings.halt {
            "halt-scheduling is true".to_owned()
        } else if limit == 0 {
            let name = if is_leaders { "leader" } else { "region" };
            format!("{name}-schedule-limit is 0")
        } else if !self.knows_all {
            "the placement driver has just begun, and waits for all leaders to report".to_owned()
        } else {
            return None;
        })
    }
}

/// Names a store limit of zero that stops moves between two stores. Only an earlier release can
/// have saved such a limit.
fn zero_limit(view: &View<'_>, from: StoreId, to: StoreId) -> Option<String> {
    let limits = [
        (from, "remove-peer", view.stores.get(&from)?.settings.remove_limit),
        (to, "add-peer", view.stores.get(&to)?.settings.add_limit),
    ];
    let (store, name, _) = limits.into_iter().find(|(.., limit)| *limit <= 0.0)?;
    Some(format!("the {name} limit of store {store} is 0"))
}

fn share_text(levels: &Levels, id: StoreId) -> String {
    match levels.share(id) {
        Some((_, share)) => format!(" (its share: {share:.0})"),
        None => String::new(),
    }
}

/// Why the replicas of a store count as lost.
fn state_of(store: &StoreInfo, silent: Duration) -> String {
    match store.meta.state() {
        proto::metapb::StoreState::Up if store.is_disk_failing() => "has a failing disk".to_owned(),
        proto::metapb::StoreState::Up => format!("is silent for {}", span_text(silent)),
        proto::metapb::StoreState::Offline => "is being removed".to_owned(),
        proto::metapb::StoreState::Tombstone => "was removed".to_owned(),
    }
}

/// Replicas that the region should have.
fn wanted(view: &View<'_>, region: &RegionInfo) -> usize {
    match view.asked(region) {
        Asked::Rules(demand) => demand.replicas(),
        Asked::Settings | Asked::Divided => view.wanted,
    }
}

/// Describes the replicas that the region lacks.
fn lacks(view: &View<'_>, region: &RegionInfo) -> Vec<String> {
    match view.asked(region) {
        Asked::Rules(demand) => {
            let missing = ruled::lacks(view, region, &demand.asks).into_iter();
            missing.map(|what| format!("it lacks a replica: {what}")).collect()
        }
        Asked::Divided => {
            let text = "it lies across the border of a placement rule or a region label: it is \
                        split there first";
            vec![text.to_owned()]
        }
        Asked::Settings => {
            let stores = stores_of(region).into_iter();
            let good = stores.filter(|id| view.plain_fitness(*id) != Fitness::Lost).count();
            if good < view.wanted { vec!["it lacks a replica".to_owned()] } else { Vec::new() }
        }
    }
}

/// Describes surplus replicas, wrong roles and a misplaced leader of an otherwise healthy region.
fn misfits(region: &RegionInfo, view: &View<'_>) -> Vec<String> {
    let site = Site::of(view, region);
    let count = stores_of(region).len();
    let wanted = wanted(view, region);
    let mut misfits = Vec::new();
    if count > wanted {
        misfits.push(format!("it has {count} replicas and needs {wanted}: the others go in turn"));
    } else if !site.is_whole() {
        misfits.push(
            "a replica has a vote and needs none, or the other way round: it changes soon".into(),
        );
    }
    if site.minds_leader() && !site.led_now().0 {
        let led = |store: &StoreId| site.led_by(*store).0;
        misfits.push(match stores_of(region).iter().find(|store| led(store)) {
            Some(store) => {
                format!("a rule wants it led elsewhere: on store {store}, once that is well")
            }
            None => "a rule wants it led where it has no replica".to_owned(),
        });
    }
    misfits
}

/// Whether its replicas could be farther apart, and why they are not.
fn location(region: &RegionInfo, view: &View<'_>) -> Option<String> {
    let site = Site::of(view, region);
    let stores = stores_of(region);
    if site.isolation() >= view.reachable(region) || stores.len() < wanted(view, region) {
        return None;
    }
    let takers = || view.stores.iter().filter(|(_, store)| store.fitness == Fitness::Takes);
    let moves = stores.iter().flat_map(|from| takers().map(|(to, _)| (*from, *to)));
    let better = moves.filter(|(from, to)| site.gains(*from, *to).is_some());
    // `None` is the minimum: a move that no limit stops.
    let stopped = better.map(|(from, to)| zero_limit(view, from, to)).min();
    let why = if !view.settings.location_replacement {
        "enable-location-replacement is false"
    } else if view.settings.replica_limit == 0 {
        "replica-schedule-limit is 0"
    } else if matches!(view.recent.resting.get(&region.id()), Some(Rest::Failed(_))) {
        "a move has failed, and is tried again in two minutes"
    } else if let Some(stopped) = &stopped {
        stopped.as_deref().unwrap_or("a replica moves as soon as limits allow")
    } else {
        "no store in another place takes a replica"
    };
    let labels = view.settings.location_labels.join(", ");
    let by = if labels.is_empty() { String::new() } else { format!(" by {labels}") };
    Some(format!("its replicas could be farther apart{by}: {why}"))
}
