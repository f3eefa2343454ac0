//! Unsafe recovery: stores are lost for ever, and with them the majority of some regions, which go
//! on with their surviving replicas.
//!
//! ```text
//!   begin ──> each store that lives reports its replicas ──> the plan (`round`) ── confirmed ──>
//!         ──> stores are told: a replica leads and takes the votes of the lost ones; keys without
//!             a replica become an empty region ──> the next round, until every key has a leader
//! ```
//!
//! A store counts as lost only if a user names it and the store is silent. A region that has a
//! majority without the lost stores is never touched. The state of a recovery is in
//! memory only. A new placement driver starts without that state and can be asked again; recovered
//! regions need no further work.
//!
//! The messages are those of PD's protocol: `StoreReport` with the heartbeat of a store, and
//! `RecoveryPlan` in its answer.

mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use base::{Instant, RegionId, StoreId};
use bytes::Bytes;
use proto::raft_serverpb::PeerState;
use proto::{metapb, pdpb};

use self::plan::Plan;
use crate::PlacementError;
use crate::cluster::absence::decides_without;
use crate::cluster::{Cluster, Liveness};
use crate::regions::{RegionInfo, RegionMap};

/// Stores that live have spoken to a new placement driver in this time.
const GREETING: Duration = Duration::from_secs(5);

/// How an unsafe recovery stands.
#[derive(Clone, Debug, PartialEq)]
pub struct UnsafeRecoveryState {
    /// The stores that are lost.
    pub lost: Vec<StoreId>,
    /// Whether somebody has confirmed the plan.
    pub is_confirmed: bool,
    /// Whether its time is over.
    pub is_late: bool,
    /// Stores that have not reported yet; the plan is there once there are none.
    pub awaited: Vec<StoreId>,
    /// The regions.
    pub regions: Vec<Stranded>,
    /// Keys of which no store that lives has a replica.
    pub gone: Vec<(Bytes, Bytes)>,
    /// Replicas that newer regions have replaced or that have lost their data, and are dropped.
    pub outdated: Vec<(StoreId, RegionId)>,
    /// Keys that cannot become an empty region yet, with the reason.
    pub obstacles: Vec<(Bytes, Bytes, String)>,
    /// Whether every key has a region with a leader and a majority again.
    pub is_finished: bool,
}

impl UnsafeRecoveryState {
    /// Whether the plan is there.
    pub fn is_planned(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Whether all is done that can be.
    pub fn is_done(&self) -> bool {
        self.is_finished
    }
}

/// A region that cannot decide without the lost stores.
#[derive(Clone, Debug, PartialEq)]
pub struct Stranded {
    /// As it was last.
    pub region: metapb::Region,
    /// Stores that live and have a replica.
    pub left: Vec<StoreId>,
    /// Whether it is led again.
    pub is_led: bool,
}

/// An unsafe recovery that a user began.
#[derive(Debug)]
pub(crate) struct UnsafeRecovery {
    lost: Vec<StoreId>,
    /// Distinguishes a round from all earlier rounds, those of the previous recovery too.
    step: u64,
    is_confirmed: bool,
    until: Instant,
    is_finished: bool,
    /// The replicas reported in this round, by store.
    reports: BTreeMap<StoreId, Vec<metapb::Region>>,
    /// The reported replicas that are lost: they have a log and no data, and cannot go on.
    without_data: BTreeSet<(StoreId, u64)>,
    /// Stores of an earlier release, which report only their replicas without a majority.
    partial: BTreeSet<StoreId>,
    /// Unused ids for empty regions and their peers.
    ids: Range<u64>,
    /// The result of the last round.
    plan: Option<Plan>,
}

impl UnsafeRecovery {
    /// Begins in the place of the recovery `before`. Refused if a `lost` store lives.
    pub(crate) fn begin(
        before: Option<&Self>,
        cluster: &Cluster,
        lost: &[StoreId],
        is_confirmed: bool,
        patience: Duration,
        now: Instant,
    ) -> Result<Self, PlacementError> {
        if lost.is_empty() {
            return Err(PlacementError::refused("no store is named"));
        }
        for id in lost {
            let store = cluster.known_store(id.0)?;
            // One that lives speaks to a new placement driver at once.
            let was_heard = store.stats.is_some() || now.since(store.heard_at) < GREETING;
            if was_heard && store.liveness(now) == Liveness::Up && !store.is_tombstone() {
                let silent = now.since(store.heard_at).as_secs();
                let text =
                    format!("store {id} is not lost: it was heard {silent} s ago, less than 20 s");
                return Err(PlacementError::refused(text));
            }
        }
        let step = before.map_or(1, |before| before.step + 1);
        Ok(Self {
            lost: lost.to_vec(),
            step,
            is_confirmed,
            until: now + patience,
            is_finished: false,
            reports: BTreeMap::new(),
            without_data: BTreeSet::new(),
            partial: BTreeSet::new(),
            ids: 0..0,
            plan: None,
        })
    }

    /// Without ids for empty regions no hole is filled.
    pub(crate) fn give_ids(&mut self, ids: Range<u64>) {
        self.ids = ids;
    }

    pub(crate) fn state(
        &self,
        cluster: &Cluster,
        map: &RegionMap,
        now: Instant,
    ) -> UnsafeRecoveryState {
        let none = Plan::default();
        let plan = self.plan.as_ref().unwrap_or(&none);
        let mut regions = plan.stranded.clone();
        for stranded in &mut regions {
            stranded.is_led |= self.is_recovered(map, stranded);
        }
        let gone = plan.filled.iter().chain(plan.holes.iter().map(|hole| &hole.range));
        let obstacles = plan.holes.iter().filter_map(|hole| {
            Some((hole.range.start.clone(), hole.range.end.clone(), hole.waits.clone()?))
        });
        UnsafeRecoveryState {
            lost: self.lost.clone(),
            is_confirmed: self.is_confirmed,
            is_late: now >= self.until && !self.is_finished,
            awaited: if self.plan.is_some() { Vec::new() } else { self.awaited(cluster, now) },
            gone: gone.map(|range| (range.start.clone(), range.end.clone())).collect(),
            outdated: plan.outdated.clone(),
            obstacles: obstacles.collect(),
            is_finished: self.is_finished,
            regions,
        }
    }

    /// Whether the recovery still has work for the store.
    pub(crate) fn concerns(&self, store: StoreId, now: Instant) -> bool {
        let is_shown = self.plan.is_some() && !self.is_confirmed;
        !is_shown && !self.is_finished && now < self.until && !self.lost.contains(&store)
    }

    /// Takes the heartbeat of a store that the recovery concerns, and returns the store's orders.
    /// An empty region goes to the first of the `takers` that has reported.
    pub(crate) fn heartbeat(
        &mut self,
        request: &pdpb::StoreHeartbeatRequest,
        cluster: &Cluster,
        map: &mut RegionMap,
        takers: &[StoreId],
        now: Instant,
    ) -> Option<pdpb::RecoveryPlan> {
        let (stats, report) = (request.stats.as_ref()?, request.store_report.as_ref());
        let store = StoreId(stats.store_id);
        if let Some(report) = report.filter(|report| report.step == self.step) {
            let states = report.peer_reports.iter().filter_map(|peer| peer.region_state.as_ref());
            let lost = states.clone().filter(|it| it.state() == PeerState::Unavailable);
            self.without_data.retain(|(at, _)| *at != store);
            self.without_data.extend(lost.filter_map(|it| Some((store, it.region.as_ref()?.id))));
            let regions = states.filter_map(|state| state.region.clone());
            self.reports.insert(store, regions.collect());
            if report.peer_reports.len() < stats.region_count as usize {
                self.partial.insert(store);
            }
        }
        if self.awaited(cluster, now).is_empty() {
            self.plan_round(cluster, map, takers, now);
            self.is_finished = self.is_confirmed && self.serves_all_keys(map);
            self.step += 1;
            self.reports.clear();
            self.without_data.clear();
            self.partial.clear();
        }
        self.concerns(store, now).then(|| self.orders(map, store))
    }

    fn orders(&self, map: &RegionMap, store: StoreId) -> pdpb::RecoveryPlan {
        let none = Plan::default();
        let plan = self.plan.as_ref().unwrap_or(&none);
        assert!(self.plan.is_none() || self.is_confirmed, "a plan is shown before it is done");
        let here = plan.stranded.iter().filter(|it| !it.is_led && it.left.contains(&store));
        let waits = here.filter(|stranded| !self.is_recovered(map, stranded));
        let force_leader = Some(pdpb::ForceLeader {
            failed_stores: self.lost.iter().map(|id| id.0).collect(),
            enter_force_leaders: waits.map(|stranded| stranded.region.id).collect(),
        });
        let free = plan.holes.iter().filter(|hole| hole.waits.is_none());
        let empty = free.filter_map(|hole| hole.filling.clone());
        let outdated = plan.outdated.iter().filter(|(at, _)| *at == store);
        pdpb::RecoveryPlan {
            step: self.step,
            force_leader,
            creates: empty.filter(|region| region.peers[0].store_id == store.0).collect(),
            tombstones: outdated.map(|(_, region)| region.0).collect(),
            ..Default::default()
        }
    }

    /// Whether the last round found no work, and leaders have reported all keys. Backups, garbage
    /// collection and the removal of stores visit every region, and need no more than that.
    fn serves_all_keys(&self, map: &RegionMap) -> bool {
        let is_done = |plan: &Plan| {
            let is_led = plan.stranded.iter().all(|stranded| stranded.is_led);
            is_led && plan.holes.is_empty() && plan.outdated.is_empty()
        };
        self.plan.as_ref().is_some_and(is_done)
            && map.holes().is_empty()
            && map.iter().all(|region| self.serves(region))
    }

    /// Stores that live and have not reported.
    fn awaited(&self, cluster: &Cluster, now: Instant) -> Vec<StoreId> {
        let live =
            cluster.stores().filter(|s| s.liveness(now) == Liveness::Up && !s.is_tombstone());
        let live = live.map(|store| StoreId(store.meta.id));
        let is_awaited = |id: &StoreId| !self.lost.contains(id) && !self.reports.contains_key(id);
        live.filter(is_awaited).collect()
    }

    /// Whether a leader has reported the region without votes on lost stores.
    fn is_recovered(&self, map: &RegionMap, stranded: &Stranded) -> bool {
        let region = map.get(RegionId(stranded.region.id));
        region.is_some_and(|region| self.serves(region))
    }

    fn serves(&self, region: &RegionInfo) -> bool {
        let is_led = region.leader_store().is_some_and(|leader| !self.lost.contains(&leader));
        is_led && decides_without(&region.meta, &self.lost)
    }
}

/// Whether the store may yet speak to this placement driver for the first time.
pub(crate) fn may_greet(cluster: &Cluster, id: StoreId, now: Instant) -> bool {
    let store = cluster.store(id).filter(|store| store.stats.is_none() && !store.is_tombstone());
    store.is_some_and(|store| now.since(store.heard_at) < GREETING)
}
