//! The one value from which everything is decided: the cluster as it is, plus what running orders
//! will change.
//!
//! A scheduler that wants several things at once works on a copy and takes down there what it has
//! wanted so far, so that its second wish knows of the first.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::{Instant, PeerChange, PeerId, Prng, RegionId, StoreId};
use proto::metapb;

use super::site::Site;
use super::wish::{Act, BALANCE_HOT, BALANCE_REGION, CUT, LOCATION, MERGE, SCATTER, Wish};
use crate::chosen::{StoreSettings, move_cost};
use crate::goals::Goal;
use crate::need::Need;
use crate::order::{Order, Step};
use crate::place::Place;
use crate::rulebook::ranges::{Demand, Ranges};
use crate::settings::Settings;
use crate::store_index::EMPTY_REGION_MAX;
use crate::{RegionInfo, RegionMap, StoreInfo};

/// New copies that a store may be catching up with at once.
pub(crate) const ADDS_PER_STORE_MAX: u64 = 8;

/// With fewer regions than this also empty ones count: as in PD.
const FEW_REGIONS: usize = 100;

/// A store's fitness for holding replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fitness {
    /// The store may get new replicas.
    Takes,
    /// The store's replicas count, but the store gets no more: it is silent, new, or short of
    /// space.
    Keeps,
    /// The store's replicas do not count and are replaced.
    Lost,
}

/// A store, as far as schedulers care.
#[derive(Clone, Debug)]
pub(crate) struct StoreView {
    pub(crate) fitness: Fitness,
    /// The store is reporting.
    pub(crate) up: bool,
    /// The store has been up for a while, and takes part in balancing.
    pub(crate) steady: bool,
    /// The store must not lead: a user said so, the store is about to stop, or its disk is slow.
    pub(crate) evicted: bool,
    /// A label reserves the store for rules that name the label.
    pub(crate) exclusive: bool,
    /// The store holds only learners (TiFlash).
    pub(crate) learns: bool,
    /// Number of replicas, including incoming replicas.
    pub(crate) copies: u64,
    /// Number of replicas that are catching up or incoming.
    pub(crate) adding: u64,
    /// Number of leaders, including incoming leaders.
    pub(crate) leaders: u64,
    /// Size of the replicas in bytes, including incoming replicas.
    pub(crate) bytes: u64,
    /// Client load per second, in requests, keys and KiB.
    pub(crate) work: u64,
    /// Bytes available to regions: their current size plus the free space.
    pub(crate) room: u64,
    /// Whether its limits let it get, or give away, another copy now.
    pub(crate) may_add: bool,
    pub(crate) may_remove: bool,
    pub(crate) settings: StoreSettings,
    pub(crate) place: Arc<Place>,
}

/// The cluster, as far as schedulers care.
#[derive(Clone, Debug)]
pub(crate) struct View<'a> {
    pub(crate) now: Instant,
    pub(crate) settings: &'a Settings,
    pub(crate) regions: &'a RegionMap,
    /// The placement driver's own region, once its leader has reported.
    pub(crate) system: Option<&'a RegionInfo>,
    pub(crate) stores: BTreeMap<StoreId, StoreView>,
    /// The stores' own reports.
    pub(crate) infos: &'a BTreeMap<StoreId, StoreInfo>,
    /// Copies that a region should have where no placement rule says otherwise.
    pub(crate) wanted: usize,
    /// Placement rules and labels, by key range.
    pub(crate) rules: &'a Ranges,
    /// How far apart copies can be, for each demand of `rules`: found when a region needs it.
    pub(crate) reachable: &'a [OnceCell<u64>],
    /// Regions to which something is being done, or was in vain a short time ago.
    pub(crate) busy: BTreeSet<RegionId>,
    /// Whether a merge is under way.
    pub(crate) merging: bool,
    /// Whether data have begun to move for balance, and the stores are not even yet.
    pub(crate) is_balancing: bool,
    /// Regions that schedulers leave alone for a while.
    pub(crate) resting: &'a BTreeMap<RegionId, Rest>,
    /// Regions of which a copy moved for balance's sake lately, and when.
    pub(crate) moved: &'a BTreeMap<RegionId, Instant>,
    /// Stores that a region has lately left for a better location: balance brings no replica back.
    pub(crate) left: &'a BTreeMap<(RegionId, StoreId), Instant>,
    /// Regions that were cut a short time ago, and when.
    pub(crate) young: &'a BTreeMap<RegionId, Instant>,
    /// Moves that may still begin.
    pub(crate) moves: Moves,
}

/// Why schedulers leave a region alone, and until when. The region is still repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rest {
    /// A scheduler's goal was not reached.
    Failed(Instant),
    /// A user changed the region by hand.
    ByHand(Instant),
}

impl Rest {
    pub(crate) fn until(self) -> Instant {
        match self {
            Self::Failed(until) | Self::ByHand(until) => until,
        }
    }
}

/// How many moves of each kind may begin beside those under way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Moves {
    pub(crate) leaders: usize,
    pub(crate) regions: usize,
    pub(crate) places: usize,
    pub(crate) merges: usize,
    pub(crate) hot: usize,
    /// Moves of the schedulers without a limit.
    pub(crate) others: usize,
}

impl Moves {
    /// The number of moves that the scheduler of this name may still begin.
    pub(crate) fn left(&mut self, scheduler: &str) -> &mut usize {
        match scheduler {
            BALANCE_REGION => &mut self.regions,
            LOCATION => &mut self.places,
            MERGE => &mut self.merges,
            BALANCE_HOT => &mut self.hot,
            CUT | SCATTER => &mut self.others,
            _ => &mut self.leaders,
        }
    }
}

impl View<'_> {
    pub(crate) fn fitness(&self, store: StoreId) -> Fitness {
        self.stores.get(&store).map_or(Fitness::Lost, |store| store.fitness)
    }

    /// The size of a replica for space balancing. When regions are few or empty on average, an
    /// empty region counts as a small region, so that a new store takes its share of empty regions
    /// too.
    pub(crate) fn size(&self, region: &RegionInfo) -> u64 {
        let least = if self.counts_empty_regions() { EMPTY_REGION_MAX } else { 0 };
        region.approximate_size.max(least)
    }

    /// Whether a copy of the region is worth a move for balance's sake. While regions are merged an
    /// empty one may be the next, and what is even now is not even afterwards.
    pub(crate) fn is_worth_moving(&self, region: &RegionInfo) -> bool {
        let counts_empty_ones = || !self.merging && self.counts_empty_regions();
        region.approximate_size > EMPTY_REGION_MAX || counts_empty_ones()
    }

    fn counts_empty_regions(&self) -> bool {
        counts_empty_regions(self.regions)
    }

    /// The region, if a scheduler may move it for balance's sake: nothing is being done to it, and
    /// all its copies are there and well.
    pub(crate) fn movable(&self, id: RegionId) -> Option<&RegionInfo> {
        let region = self.regions.get(id).filter(|region| self.is_calm(region))?;
        let is_whole = match self.asked(region) {
            // No site is made for what is right, as most are.
            Asked::Settings => {
                let votes = |peer: &metapb::Peer| peer.role() == metapb::PeerRole::Voter;
                region.meta.peers.len() == self.wanted && region.meta.peers.iter().all(votes)
            }
            Asked::Rules(_) => Site::of(self, region).is_whole(),
            Asked::Divided => false,
        };
        is_whole.then_some(&**region)
    }

    /// Whether nothing is being done to the region, and the replicas that it has are well.
    pub(crate) fn is_calm(&self, region: &RegionInfo) -> bool {
        let id = region.id();
        let is_free = !self.busy.contains(&id) && !self.resting.contains_key(&id);
        is_free && region.pending_peers.is_empty() && region.down_peers.is_empty()
    }

    /// The region's replica requirements.
    pub(crate) fn asked(&self, region: &RegionInfo) -> Asked<'_> {
        match self.demand(region) {
            Some(demand) if demand.asks.is_empty() => Asked::Settings,
            Some(demand) => Asked::Rules(demand),
            None => Asked::Divided,
        }
    }

    /// The demand of the region's keys. `None`: they lie across a border of rules or labels.
    pub(crate) fn demand(&self, region: &RegionInfo) -> Option<&Demand> {
        let demands = self.rules.demands();
        match region.id().is_system() {
            true => demands.first(),
            false => self.rules.at(region).map(|at| &demands[at]),
        }
    }

    /// How far apart the region's copies could be.
    pub(crate) fn reachable(&self, region: &RegionInfo) -> u64 {
        let at = if region.id().is_system() { Some(0) } else { self.rules.at(region) };
        let known = at.and_then(|at| self.reachable.get(at).zip(self.rules.demands().get(at)));
        known.map_or(0, |(known, demand)| *known.get_or_init(|| self.isolation_for(demand)))
    }

    /// Whether the label `schedule=deny` keeps the region where it is.
    pub(crate) fn is_pinned(&self, region: &RegionInfo) -> bool {
        self.demand(region).is_none_or(|demand| demand.stays)
    }

    /// A store's fitness for regions whose rules do not name the store.
    pub(crate) fn plain_fitness(&self, store: StoreId) -> Fitness {
        match self.stores.get(&store) {
            Some(store) if !store.exclusive => store.fitness,
            _ => Fitness::Lost,
        }
    }

    /// Where to begin to look for a region: somewhere else each time, so that none is forgotten.
    pub(crate) fn first(&self, salt: StoreId) -> u64 {
        Prng::new(self.now.0 ^ salt.0.rotate_left(32)).next_u64()
    }

    /// Takes down that a store will get a copy, so that the next region goes elsewhere.
    pub(crate) fn gain(&mut self, store: StoreId, size: u64) {
        // A store that somebody named may be fuller or busier than a scheduler would choose.
        if let Some(store) = self.stores.get_mut(&store) {
            store.copies += 1;
            store.adding += 1;
            store.bytes += size;
        }
    }

    /// Takes down what a scheduler wishes.
    pub(crate) fn take(&mut self, wish: &Wish, by: &str) {
        let region = match wish.region.is_system() {
            true => self.system,
            false => self.regions.get(wish.region).map(|region| &**region),
        };
        let region = region.expect("wishes are for regions of the view");
        self.busy.insert(wish.region);
        let goal = match &wish.act {
            Act::Need(Need::AddLearner(store)) => return self.gain(*store, self.size(region)),
            Act::Need(Need::TransferLeader(to)) => return self.move_leader(region, to.store_id),
            Act::Need(_) => return,
            Act::Goal(goal) => goal,
        };
        self.expect(region, goal);
        match goal {
            Goal::TransferPeer(from, to) | Goal::TransferLearner(from, to) => {
                let has_cost = move_cost(region.approximate_size) > 0.0;
                self.stores.entry(*from).and_modify(|store| store.may_remove &= !has_cost);
                self.stores.entry(*to).and_modify(|store| store.may_add &= !has_cost);
            }
            Goal::Merge(target) | Goal::Join(target) => {
                self.busy.insert(*target);
            }
            _ => {}
        }
        let left = self.moves.left(by);
        *left = left.saturating_sub(1);
    }

    fn lose(&mut self, store: StoreId, size: u64) {
        if let Some(store) = self.stores.get_mut(&store) {
            store.copies = store.copies.saturating_sub(1);
            store.bytes = store.bytes.saturating_sub(size);
        }
    }

    fn move_leader(&mut self, region: &RegionInfo, to: StoreId) {
        let Some(from) = region.leader_store().filter(|from| *from != to) else { return };
        if let Some(store) = self.stores.get_mut(&from) {
            store.leaders = store.leaders.saturating_sub(1);
        }
        if let Some(store) = self.stores.get_mut(&to) {
            store.leaders += 1;
        }
        self.move_work(from, to, region.load.leading());
    }

    fn move_work(&mut self, from: StoreId, to: StoreId, work: u64) {
        if let Some(store) = self.stores.get_mut(&from) {
            store.work = store.work.saturating_sub(work);
        }
        if let Some(store) = self.stores.get_mut(&to) {
            store.work += work;
        }
    }

    /// Takes down what will have changed when the goal is reached.
    pub(crate) fn expect(&mut self, region: &RegionInfo, goal: &Goal) {
        let size = self.size(region);
        let has = |store: &StoreId| region.meta.peers.iter().any(|peer| peer.store_id == store.0);
        match goal {
            Goal::TransferLeader(to) => self.move_leader(region, *to),
            Goal::AddPeer(to) | Goal::AddLearner(to) if !has(to) => self.gain(*to, size),
            Goal::RemovePeer(from) if has(from) => self.lose(*from, size),
            Goal::TransferPeer(from, to) | Goal::TransferLearner(from, to) => {
                if region.leader_store() == Some(*from) {
                    // The new copy takes its place.
                    self.move_leader(region, *to);
                }
                self.move_work(*from, *to, region.load.following());
                if !has(to) {
                    self.gain(*to, size);
                }
                if has(from) {
                    self.lose(*from, size);
                }
            }
            Goal::TransferRegion(stores) => self.expect_on(region, stores),
            Goal::Scatter(stores, leader) => {
                self.expect_on(region, stores);
                self.move_leader(region, *leader);
            }
            Goal::Join(target) => {
                let target = self.regions.get(*target);
                let stores = target.map(|target| stores_of(target)).unwrap_or_default();
                self.expect_on(region, &stores);
            }
            Goal::AddPeer(_) | Goal::AddLearner(_) | Goal::RemovePeer(_) => {}
            Goal::Split(_) | Goal::Merge(_) => {}
        }
    }

    /// The region will be on these stores and no others.
    fn expect_on(&mut self, region: &RegionInfo, stores: &[StoreId]) {
        let size = self.size(region);
        let here = stores_of(region);
        stores.iter().filter(|to| !here.contains(to)).for_each(|to| self.gain(*to, size));
        here.iter().filter(|from| !stores.contains(from)).for_each(|from| self.lose(*from, size));
    }

    /// The same for an order of the checkers, which have no goal.
    pub(crate) fn expect_order(&mut self, region: &RegionInfo, order: &Order) {
        let size = self.size(region);
        let on = |id: PeerId| region.meta.peers.iter().find(|peer| peer.id == id.0);
        match &order.step {
            Step::TransferLeader(to) => self.move_leader(region, to.store_id),
            Step::ChangePeers(changes) => {
                for change in changes {
                    match change {
                        PeerChange::AddLearner(peer) if on(peer.id).is_none() => {
                            self.gain(peer.store_id, size);
                        }
                        PeerChange::Remove(id) => {
                            let from = on(*id).map(|peer| StoreId(peer.store_id));
                            from.into_iter().for_each(|from| self.lose(from, size));
                        }
                        PeerChange::AddLearner(_) | PeerChange::AddVoter(_) => {}
                    }
                }
            }
            Step::Split(_) | Step::Merge(_) => {}
        }
    }
}

/// The replica requirements of a region.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Asked<'a> {
    /// As many voters as the settings say.
    Settings,
    /// The requirements of placement rules.
    Rules(&'a Demand),
    /// Requirements differ within the region, which must be split first.
    Divided,
}

/// The stores of a region's copies.
pub(crate) fn stores_of(region: &RegionInfo) -> Vec<StoreId> {
    region.meta.peers.iter().map(|peer| StoreId(peer.store_id)).collect()
}

/// Whether empty regions count in the balance of space.
pub(crate) fn counts_empty_regions(regions: &RegionMap) -> bool {
    regions.len() < FEW_REGIONS || regions.mean_size() <= EMPTY_REGION_MAX
}
