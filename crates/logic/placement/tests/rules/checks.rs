//! Invariants of the model.
//!
//! | invariant | checked |
//! | --- | --- |
//! | a region has at most one replica on a store, and keeps its quorum | after each step |
//! | a region has no more replicas than it wants and is moving | at each new replica; when calm |
//! | no step makes a region fit its rules or its location labels worse | after each step |
//! | no leader goes to an evicted, silent or leaving store | at each transfer |
//! | no replica goes to a nearly full store while another store may take it | at each new replica |
//! | a region has one order at a time; stores keep their limits | at each look; at each move |
//! | a cluster that reached its goal takes no step for an hour | by `stay_calm` |
//! | no replica moves back | at each move |
//! | a region that breaks a rule has a reason | every ten minutes |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Instant, RegionId, StoreId};
use pontoon_placement::Operator;
use proto::metapb;

use crate::fit::Fit;
use crate::model::{MIB, Model, SYSTEM, Steps};

/// A copy up to this size costs a store's limit less than a whole one.
const SMALL: u64 = 20 * MIB;

/// A region that breaks a rule has a reason after so long at the latest.
const REASON_INTERVAL: Duration = Duration::from_secs(600);

/// Moves for balance's sake: none takes back another, and stores' limits are kept.
const FOR_BALANCE: [&str; 3] =
    ["balance-region-scheduler", "balance-hot-region-scheduler", "location-checker"];

/// Observations since the last change that justifies moves.
#[derive(Debug)]
pub(crate) struct Checks {
    /// Copies that left a store: region and store.
    left: BTreeSet<(u64, u64)>,
    /// When the moves for balance of the last minute began, by store and name of the limit.
    begun: BTreeMap<(u64, &'static str), Vec<Instant>>,
    /// When the reasons of all regions were last checked.
    explained_at: Instant,
    /// The finished steps at that time; `None` if the cluster was changed since.
    explained_steps: Option<Steps>,
    /// How many replicas may come, and how many may go, in a minute.
    pub(crate) limit: f64,
    /// How far apart the copies of a region were when it was whole.
    isolation: BTreeMap<u64, u64>,
    /// The labels that say where stores are, and the stores' values.
    pub(crate) places: BTreeMap<u64, Vec<String>>,
}

impl Default for Checks {
    fn default() -> Self {
        Self {
            left: BTreeSet::new(),
            begun: BTreeMap::new(),
            explained_at: Instant::ZERO,
            explained_steps: None,
            limit: 15.0,
            isolation: BTreeMap::new(),
            places: BTreeMap::new(),
        }
    }
}

impl Checks {
    /// From now on things may move that have moved before.
    pub(crate) fn begin(&mut self) {
        self.left.clear();
        self.isolation.clear();
        self.explained_steps = None;
    }

    /// Regions were merged: stores have other shares now.
    pub(crate) fn merged(&mut self) {
        self.left.clear();
    }

    /// Counts a move against one of a store's limits.
    fn spend(&mut self, store: StoreId, limit: &'static str, now: Instant) {
        let begun = self.begun.entry((store.0, limit)).or_default();
        begun.retain(|at| now.since(*at) < Duration::from_secs(60));
        begun.push(now);
        // One may have been left over from before.
        let most = self.limit + 1.0;
        assert!(begun.len() as f64 <= most, "{limit} of store {store}: {} a minute", begun.len());
    }

    /// A copy of the region leaves a store.
    pub(crate) fn leaves(&mut self, region: u64, store: u64, by: &str) {
        if FOR_BALANCE.contains(&by) {
            self.left.insert((region, store));
        }
    }

    /// The sum over the pairs of stores: 100 for each level that a difference is above the last.
    fn isolation(&self, stores: &BTreeSet<u64>) -> u64 {
        let place = |store: &u64| self.places.get(store);
        let mut sum = 0;
        for one in stores {
            for other in stores.range(one + 1..) {
                let (Some(one), Some(other)) = (place(one), place(other)) else { continue };
                let parted = one.iter().zip(other).position(|(a, b)| a != b);
                sum += parted.map_or(0, |at| 100_u64.pow((one.len() - 1 - at) as u32));
            }
        }
        sum
    }
}

impl Model {
    /// The labels by which copies are to be kept apart; a store that lacks one counts nowhere.
    pub(crate) fn keep_apart(&mut self, names: &[&str]) {
        self.set(&[("location-labels", &names.join(","))]);
        let stores = self.host.placement.stores();
        let place = |meta: &metapb::Store| -> Option<Vec<String>> {
            let value = |name: &&str| meta.labels.iter().find(|label| label.key == **name);
            names.iter().map(|name| value(name).map(|label| label.value.clone())).collect()
        };
        let places = stores.filter_map(|store| Some((store.meta.id, place(&store.meta)?)));
        self.checks.places = places.collect();
    }

    /// Checks the store that is about to lead a region.
    pub(crate) fn check_heir(&self, store: StoreId, by: &str) {
        assert!(self.is_sound(store.0), "a leader for silent or leaving store {store}, by {by}");
        assert!(!self.disks[&store.0].stopping, "a leader for stopping store {store}, by {by}");
        let is_evicted = self.host.placement.evicted_stores().contains(&store);
        assert!(!is_evicted, "a leader for evicted store {store}, by {by}");
    }

    /// Checks a replica that has just been added to a region.
    pub(crate) fn check_arrival(&mut self, id: u64, store: u64, goal: Option<&Operator>, by: &str) {
        assert!(self.is_sound(store), "a replica for silent or leaving store {store}, by {by}");
        if id == SYSTEM {
            return;
        }
        let Fit { wanted, held, .. } = self.fit(id);
        let moves_all = matches!(goal, Some(Operator::Join(_) | Operator::Scatter(..)));
        let moving = if moves_all { wanted } else { 1 };
        assert!(held <= wanted + moving, "region {id} has {held} of {wanted} replicas, by {by}");
        // The neighbour's stores are the only choice for a merge.
        if !matches!(goal, Some(Operator::Join(_))) && !self.has_room(store) {
            let other = self.other_taker(id, store);
            assert_eq!(other, None, "region {id} goes to store {store}, which is full, by {by}");
        }
        if !FOR_BALANCE.contains(&by) {
            return;
        }
        let is_back = self.checks.left.contains(&(id, store));
        assert!(!is_back, "region {id} goes back to store {store} for {by}");
        if let Some(Operator::TransferPeer(from, to) | Operator::TransferLearner(from, to)) = goal
            && self.sizes[&id] > SMALL
        {
            self.checks.spend(*from, "remove-peer", self.host.now);
            self.checks.spend(*to, "add-peer", self.host.now);
        }
    }

    /// Whether a fifth of the store's disk was free at its last report.
    fn has_room(&self, store: u64) -> bool {
        let stats = &self.host.placement.store(StoreId(store)).unwrap().stats;
        stats.as_ref().is_some_and(|stats| stats.available >= stats.capacity / 5)
    }

    /// A store with room that could hold the region's replica instead of `store`.
    fn other_taker(&self, id: u64, store: u64) -> Option<u64> {
        let rules = self.rules_of(id);
        let peers = &self.groups[&id].meta.peers;
        let takes = |other: &u64| {
            let suits = rules.iter().any(|r| self.suits(store, r) && self.suits(*other, r));
            let is_free = peers.iter().all(|peer| peer.store_id != *other);
            suits && is_free && self.is_sound(*other) && self.has_room(*other)
        };
        self.disks.keys().copied().find(takes)
    }

    /// Checks that a step has not made its region fit the rules worse.
    pub(crate) fn check_fit(&self, id: u64, before: &Fit, by: &str) {
        let after = self.fit(id);
        let is_worse = id != SYSTEM && after.is_worse_than(before);
        assert!(!is_worse, "region {id}, by {by}: {before:?} -> {after:?}");
    }

    fn user_regions(&self) -> impl Iterator<Item = u64> {
        self.groups.keys().copied().filter(|id| *id != SYSTEM)
    }

    /// Checks that no move has left a replica behind.
    pub(crate) fn check_no_surplus(&self) {
        for id in self.user_regions() {
            let fit = self.fit(id);
            assert!(fit.held <= fit.wanted, "region {id} has a replica left over: {fit:?}");
        }
    }

    /// Every ten minutes, checks that each region that breaks a rule has a reason.
    pub(crate) fn check_reasons(&mut self) {
        let now = self.host.now;
        if now.since(self.checks.explained_at) < REASON_INTERVAL {
            return;
        }
        self.checks.explained_at = now;
        let is_same = self.checks.explained_steps == Some(self.steps);
        let mut all_fit = true;
        for id in self.user_regions().filter(|_| !is_same) {
            let fit = self.fit(id);
            if !fit.is_perfect() {
                all_fit = false;
                let why = self.host.placement.why_region(RegionId(id), now).unwrap();
                assert!(!why.reasons.is_empty(), "region {id} has no reason: {fit:?}, {why:?}");
            }
        }
        self.checks.explained_steps = all_fit.then_some(self.steps);
    }

    /// Checks a region after a change of its members.
    pub(crate) fn check(&mut self, id: u64) {
        let group = &self.groups[&id];
        let peers = &group.meta.peers;
        let stores: BTreeSet<u64> = peers.iter().map(|peer| peer.store_id).collect();
        assert_eq!(stores.len(), peers.len(), "region {id}: two copies on one store");
        let voters = peers.iter().filter(|peer| peer.role() == metapb::PeerRole::Voter);
        let silent = |peer: &&metapb::Peer| self.disks[&peer.store_id].silent;
        let count = voters.clone().count();
        let lost = voters.filter(silent).count();
        assert!(2 * lost < count, "region {id} lost its quorum");
        if self.checks.places.is_empty() || peers.len() != 3 || !group.pending.is_empty() {
            return;
        }
        let now = self.checks.isolation(&stores);
        let before = self.checks.isolation.insert(id, now).unwrap_or(0);
        assert!(now >= before, "region {id}: {before} -> {now}, on {stores:?}");
    }

    /// Every region has its copies, or there is a reason that a person can read.
    pub(crate) fn explained(&self, copies: usize) {
        for (id, group) in self.groups.iter().filter(|(id, _)| **id != u64::MAX) {
            let region = RegionId(*id);
            if group.meta.peers.len() != copies {
                let why = self.host.placement.why_region(region, self.host.now).unwrap();
                assert!(
                    !why.reasons.is_empty(),
                    "region {id} has {} copies",
                    group.meta.peers.len()
                );
            }
        }
    }
}
