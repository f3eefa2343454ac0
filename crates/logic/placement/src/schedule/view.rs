//! The one value from which everything is decided: the cluster as it is, plus what running orders
//! will change.
//!
//! A scheduler that wants several things at once works on a copy and takes down there what it has
//! planned so far, so that its second operator knows of the first.
//!
//! The delay of hot-region balancing after a change of PD's leader is set here.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Instant, PeerChange, PeerId, Prng, RegionId, StoreId};
use proto::metapb;

use super::controller::OperatorController;
use super::operator::Operator;
use super::order::{Order, Step};
use super::recent::Recent;
use super::site::Site;
use super::store_limit::move_cost;
use super::stores::{Fitness, StoreView};
use super::{Facts, Scheduling};
use crate::cluster::Cluster;
use crate::config::Config;
use crate::config::schedulers::{BALANCE_HOT, BALANCE_REGION, LOCATION, MERGE, SCATTER, SPLIT};
use crate::config::settings::Settings;
use crate::regions::{EMPTY_REGION_MAX, RegionInfo, RegionMap};
use crate::rules::{Demand, Ranges};

/// The load of a region is known from its second report on. Until all regions have sent that, the
/// stores whose regions reported first would look hot.
const LOAD_KNOWN_AFTER: Duration = Duration::from_secs(70);

/// With fewer regions than this also empty ones count: as in PD.
const FEW_REGIONS: usize = 100;

/// The cluster, as far as schedulers care.
#[derive(Clone, Debug)]
pub(crate) struct View<'a> {
    pub(super) now: Instant,
    pub(super) cluster: &'a Cluster,
    pub(super) config: &'a Config,
    pub(super) settings: &'a Settings,
    pub(super) regions: &'a RegionMap,
    pub(super) stores: BTreeMap<StoreId, StoreView>,
    /// Replicas that a region should have where no placement rule says otherwise.
    pub(super) wanted: usize,
    /// Placement rules and labels, by key range.
    pub(super) rules: &'a Ranges,
    /// How far apart replicas can be, for each demand of `rules`: found when a region needs it.
    pub(super) reachable: &'a [OnceCell<u64>],
    /// Regions to which something is being done, or was in vain a short time ago.
    pub(super) busy: BTreeSet<RegionId>,
    /// Whether a merge is under way.
    pub(super) merging: bool,
    /// Whether data have begun to move for balance, and the stores are not even yet.
    pub(super) is_balancing: bool,
    /// Whether the leaders of all regions have reported.
    pub(super) knows_all: bool,
    pub(super) recent: &'a Recent,
    pub(super) controller: &'a OperatorController,
    /// Moves that may still begin.
    pub(super) moves: Moves,
}

/// How many moves of each kind may begin beside those under way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Moves {
    pub(super) leaders: usize,
    pub(super) regions: usize,
    pub(super) locations: usize,
    pub(super) merges: usize,
    pub(super) hot: usize,
    /// Moves of the schedulers without a limit.
    pub(super) others: usize,
}

impl Moves {
    pub(super) fn new(scheduling: &Scheduling, facts: Facts<'_>, now: Instant) -> Self {
        let settings = facts.config.settings();
        let left = |limit: u64| usize::try_from(limit).unwrap_or(usize::MAX);
        // Splits from before this placement driver began are unknown.
        let runs = facts.cluster.uptime(now);
        let merges = if runs < settings.split_merge_interval { 0 } else { settings.merge_limit };
        let mut moves = Moves {
            leaders: left(settings.leader_limit),
            regions: left(settings.region_limit),
            locations: left(settings.replica_limit),
            merges: left(merges),
            hot: if runs < LOAD_KNOWN_AFTER { 0 } else { left(settings.hot_limit) },
            others: usize::MAX,
        };
        for running in scheduling.controller.running().filter(|running| !running.is_manual()) {
            let left = moves.left(running.record.by);
            *left = left.saturating_sub(1);
        }
        moves
    }

    /// The number of moves that the scheduler of this name may still begin.
    pub(super) fn left(&mut self, scheduler: &str) -> &mut usize {
        match scheduler {
            BALANCE_REGION => &mut self.regions,
            LOCATION => &mut self.locations,
            MERGE => &mut self.merges,
            BALANCE_HOT => &mut self.hot,
            SPLIT | SCATTER => &mut self.others,
            _ => &mut self.leaders,
        }
    }
}

impl<'a> View<'a> {
    pub(crate) fn new(scheduling: &'a Scheduling, facts: Facts<'a>, now: Instant) -> Self {
        let Facts { cluster, config, regions, rules } = facts;
        let controller = &scheduling.controller;
        let store = |store: &_| StoreView::of(store, scheduling, facts, now);
        let mut view = Self {
            now,
            cluster,
            config,
            settings: config.settings(),
            regions,
            stores: cluster.stores().map(|it| (StoreId(it.meta.id), store(it))).collect(),
            wanted: cluster.replicas(),
            rules: rules.ranges(),
            reachable: scheduling.patrol.reachable(),
            busy: BTreeSet::new(),
            merging: controller.running().any(|running| running.operator().target().is_some()),
            is_balancing: scheduling.is_balancing,
            knows_all: scheduling.knows_all,
            recent: &scheduling.recent,
            controller,
            moves: Moves::new(scheduling, facts, now),
        };
        for running in controller.running() {
            let id = running.record.region_id;
            view.busy.extend([id].into_iter().chain(running.operator().target()));
            regions.known(id).inspect(|region| view.expect(region, running.operator()));
        }
        controller.orders().for_each(|order| view.take_order(order));
        view
    }

    /// The stores, beginning with the store that suits a new, empty region best.
    pub(crate) fn emptiest_first(&self) -> Vec<StoreId> {
        let mut stores: Vec<_> = self.stores.iter().collect();
        let unfit = |fitness| (fitness == Fitness::Lost, fitness != Fitness::Takes);
        stores.sort_by_key(|(_, it)| (it.exclusive, unfit(it.fitness), it.replicas));
        stores.into_iter().map(|(id, _)| *id).collect()
    }

    pub(super) fn fitness(&self, store: StoreId) -> Fitness {
        self.stores.get(&store).map_or(Fitness::Lost, |store| store.fitness)
    }

    /// The size of a replica for space balancing. When regions are few or empty on average, an
    /// empty region counts as a small region, so that a new store takes its share of empty regions
    /// too.
    pub(super) fn size(&self, region: &RegionInfo) -> u64 {
        let least = if self.counts_empty_regions() { EMPTY_REGION_MAX } else { 0 };
        region.approximate_size.max(least)
    }

    /// Whether a replica of the region is worth a move for balance's sake. While regions are merged
    /// an empty one may be the next, and what is even now is not even afterwards.
    pub(super) fn is_worth_moving(&self, region: &RegionInfo) -> bool {
        let counts_empty_ones = || !self.merging && self.counts_empty_regions();
        region.approximate_size > EMPTY_REGION_MAX || counts_empty_ones()
    }

    fn counts_empty_regions(&self) -> bool {
        counts_empty_regions(self.regions)
    }

    /// The region, if a scheduler may move it for balance's sake: nothing is being done to it, and
    /// all its replicas are there and well.
    pub(super) fn movable(&self, id: RegionId) -> Option<&RegionInfo> {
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
    pub(super) fn is_calm(&self, region: &RegionInfo) -> bool {
        let id = region.id();
        let is_free = !self.busy.contains(&id) && !self.recent.resting.contains_key(&id);
        let is_well = region.pending_peers.is_empty() && region.down_peers.is_empty();
        is_free && is_well && self.cluster.damage_in(region).is_none()
    }

    /// The region's replica requirements.
    pub(super) fn asked(&self, region: &RegionInfo) -> Asked<'_> {
        match self.demand(region) {
            Some(demand) if demand.asks.is_empty() => Asked::Settings,
            Some(demand) => Asked::Rules(demand),
            None => Asked::Divided,
        }
    }

    /// The demand of the region's keys. `None`: they lie across a border of rules or labels.
    pub(super) fn demand(&self, region: &RegionInfo) -> Option<&Demand> {
        let demands = self.rules.demands();
        match region.id().is_system() {
            true => demands.first(),
            false => self.rules.at(region).map(|at| &demands[at]),
        }
    }

    /// How far apart the region's replicas could be.
    pub(super) fn reachable(&self, region: &RegionInfo) -> u64 {
        let at = if region.id().is_system() { Some(0) } else { self.rules.at(region) };
        let known = at.and_then(|at| self.reachable.get(at).zip(self.rules.demands().get(at)));
        known.map_or(0, |(known, demand)| *known.get_or_init(|| self.isolation_for(demand)))
    }

    /// Whether the label `schedule=deny` keeps the region where it is.
    pub(super) fn is_pinned(&self, region: &RegionInfo) -> bool {
        self.demand(region).is_none_or(|demand| demand.stays)
    }

    /// Whether the store has been up for so long that clients have found it.
    pub(super) fn is_steady(&self, id: StoreId) -> bool {
        self.stores.get(&id).is_some_and(|store| store.steady)
    }

    /// A store's fitness for regions whose rules do not name the store.
    pub(super) fn plain_fitness(&self, store: StoreId) -> Fitness {
        match self.stores.get(&store) {
            Some(store) if !store.exclusive => store.fitness,
            _ => Fitness::Lost,
        }
    }

    /// Where to begin to look for a region: somewhere else each time, so that none is forgotten.
    pub(super) fn first(&self, salt: StoreId) -> u64 {
        Prng::new(self.now.0 ^ salt.0.rotate_left(32)).next_u64()
    }

    /// Takes down that a store will get a replica, so that the next region goes elsewhere.
    fn gain(&mut self, store: StoreId, size: u64) {
        // A store that somebody named may be fuller or busier than a scheduler would choose.
        if let Some(store) = self.stores.get_mut(&store) {
            store.replicas += 1;
            store.adding += 1;
            store.bytes += size;
        }
    }

    /// Takes down an operator that a scheduler begins.
    pub(super) fn take(&mut self, id: RegionId, operator: &Operator, by: &str) {
        let region = self.regions.known(id).expect("operators are for regions of the view");
        self.busy.extend([id].into_iter().chain(operator.target()));
        self.expect(region, operator);
        if let Operator::TransferPeer(from, to) | Operator::TransferLearner(from, to) = operator {
            let has_cost = move_cost(region.approximate_size) > 0.0;
            self.stores.entry(*from).and_modify(|store| store.may_remove &= !has_cost);
            self.stores.entry(*to).and_modify(|store| store.may_add &= !has_cost);
        }
        let left = self.moves.left(by);
        *left = left.saturating_sub(1);
    }

    fn lose(&mut self, store: StoreId, size: u64) {
        if let Some(store) = self.stores.get_mut(&store) {
            store.replicas = store.replicas.saturating_sub(1);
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

    /// Takes down what will have changed when the operator is reached.
    fn expect(&mut self, region: &RegionInfo, operator: &Operator) {
        let size = self.size(region);
        let has = |store: &StoreId| region.meta.peers.iter().any(|peer| peer.store_id == store.0);
        match operator {
            Operator::TransferLeader(to) => self.move_leader(region, *to),
            Operator::AddPeer(to) | Operator::AddLearner(to) if !has(to) => self.gain(*to, size),
            Operator::RemovePeer(from) if has(from) => self.lose(*from, size),
            Operator::TransferPeer(from, to) | Operator::TransferLearner(from, to) => {
                if region.leader_store() == Some(*from) {
                    // The new replica takes its place.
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
            Operator::TransferRegion(stores) => self.expect_on(region, stores),
            Operator::Scatter(stores, leader) => {
                self.expect_on(region, stores);
                self.move_leader(region, *leader);
            }
            Operator::Join(target) => {
                let target = self.regions.get(*target);
                let stores = target.map(|target| stores_of(target)).unwrap_or_default();
                self.expect_on(region, &stores);
            }
            Operator::AddPeer(_) | Operator::AddLearner(_) | Operator::RemovePeer(_) => {}
            Operator::Split(_) | Operator::Merge(_) => {}
        }
    }

    /// The region will be on these stores and no others.
    fn expect_on(&mut self, region: &RegionInfo, stores: &[StoreId]) {
        let size = self.size(region);
        let here = stores_of(region);
        stores.iter().filter(|to| !here.contains(to)).for_each(|to| self.gain(*to, size));
        here.iter().filter(|from| !stores.contains(from)).for_each(|from| self.lose(*from, size));
    }

    /// Takes down an order, unless the region's operator was taken down.
    pub(super) fn take_order(&mut self, order: &Order) {
        let id = order.region_id;
        let Some(region) = self.regions.known(id).filter(|_| self.busy.insert(id)) else { return };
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
pub(super) enum Asked<'a> {
    /// As many voters as the settings say.
    Settings,
    /// The requirements of placement rules.
    Rules(&'a Demand),
    /// Requirements differ within the region, which must be split first.
    Divided,
}

/// The stores of a region's replicas.
pub(super) fn stores_of(region: &RegionInfo) -> Vec<StoreId> {
    region.meta.peers.iter().map(|peer| StoreId(peer.store_id)).collect()
}

/// Whether empty regions count in the balance of space.
pub(super) fn counts_empty_regions(regions: &RegionMap) -> bool {
    regions.len() < FEW_REGIONS || regions.mean_size() <= EMPTY_REGION_MAX
}
