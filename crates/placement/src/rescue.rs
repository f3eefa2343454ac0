//! Stores are lost for ever, and with them the majority of some regions: these go on with what is
//! left of them.
//!
//! ```text
//!   begin ──> each store that lives reports its replicas ──> the plan (`round`) ── confirmed ──>
//!         ──> stores are told: a replica leads and takes the votes of the lost ones; keys without
//!             a replica become an empty region ──> the next round, until every key has a leader
//! ```
//!
//! A store counts as lost only if a user names it and the store is silent. A region that has a
//! majority without the lost stores is never touched. The state of a rescue is in
//! memory only. A new placement driver starts without that state and can be asked again; rescued
//! regions need no further work.
//!
//! The messages are those of PD's protocol: `StoreReport` with the heartbeat of a store, and
//! `RecoveryPlan` in its answer.

mod round;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use base::{Instant, PeerRole, RegionId, StoreId};
use bytes::Bytes;
use proto::{metapb, pdpb, peer_from_proto};

use crate::stranded::{Plan, Rescue};
use crate::{Liveness, Placement, PlacementError, RegionInfo, Stranded};

/// Stores that live have spoken to a new placement driver in this time.
const GREETING: Duration = Duration::from_secs(5);

/// How a rescue stands.
#[derive(Clone, Debug, PartialEq)]
pub struct RescueState {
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
    /// Keys of which no store that lives has a copy.
    pub gone: Vec<(Bytes, Bytes)>,
    /// Replicas that newer regions have replaced, and that are dropped.
    pub outdated: Vec<(StoreId, RegionId)>,
    /// Keys that cannot become an empty region yet, with the reason.
    pub obstacles: Vec<(Bytes, Bytes, String)>,
    /// Whether every key has a region with a leader and a majority again.
    pub is_finished: bool,
}

impl RescueState {
    /// Whether the plan is there.
    pub fn is_planned(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Whether all is done that can be.
    pub fn is_done(&self) -> bool {
        self.is_finished
    }
}

/// Whether the region's voters on other stores than these are a majority, during a change of
/// members in both groups of voters.
pub fn decides_without(region: &metapb::Region, lost: &[StoreId]) -> bool {
    let peers = || region.peers.iter().map(peer_from_proto);
    let decides = |roles: [PeerRole; 2]| {
        let voters = peers().filter(|peer| roles.contains(&peer.role));
        let left = voters.clone().filter(|peer| !lost.contains(&peer.store_id));
        2 * left.count() > voters.count()
    };
    decides([PeerRole::Voter, PeerRole::IncomingVoter])
        && decides([PeerRole::Voter, PeerRole::DemotingVoter])
}

impl Placement {
    /// Begins to find out which regions need the lost stores, and with `is_confirmed` to let them
    /// go on without. Takes the place of an earlier one.
    pub fn begin_rescue(
        &mut self,
        lost: &[StoreId],
        is_confirmed: bool,
        patience: Duration,
        now: Instant,
    ) -> Result<(), PlacementError> {
        if !self.is_bootstrapped() {
            return Err(PlacementError::NotBootstrapped);
        }
        if lost.is_empty() {
            return Err(PlacementError::refused("no store is named"));
        }
        for id in lost {
            let store = self.known_store(id.0)?;
            // One that lives speaks to a new placement driver at once.
            let was_heard = store.stats.is_some() || now.since(store.heard_at) < GREETING;
            if was_heard && store.liveness(now) == Liveness::Up && !store.is_tombstone() {
                let silent = now.since(store.heard_at).as_secs();
                let text = format!("store {id} is not lost: it was heard {silent} s ago");
                return Err(PlacementError::refused(text));
            }
        }
        let step = self.rescue.as_ref().map_or(1, |before| before.step + 1);
        self.rescue = Some(Rescue {
            lost: lost.to_vec(),
            step,
            is_confirmed,
            until: now + patience,
            is_finished: false,
            reports: BTreeMap::new(),
            partial: BTreeSet::new(),
            ids: 0..0,
            plan: None,
        });
        Ok(())
    }

    /// Gives the rescue allocated ids for empty regions. Without ids no hole is filled.
    pub fn give_rescue_ids(&mut self, ids: Range<u64>) {
        assert!(ids.end <= self.ids.last + 1, "ids are used only after they are saved");
        if let Some(rescue) = &mut self.rescue {
            rescue.ids = ids;
        }
    }

    /// Whether it is too early to say that the store is lost: the placement driver has just begun.
    pub fn may_greet(&self, id: StoreId, now: Instant) -> bool {
        let store = self.store(id).filter(|store| store.stats.is_none() && !store.is_tombstone());
        store.is_some_and(|store| now.since(store.heard_at) < GREETING)
    }

    /// Aborts the rescue without undoing steps that have begun. Returns whether there was a rescue.
    pub fn abort_rescue(&mut self) -> bool {
        self.rescue.take().is_some()
    }

    /// The state of the last rescue, if there was any.
    pub fn rescue(&self, now: Instant) -> Option<RescueState> {
        let rescue = self.rescue.as_ref()?;
        let none = Plan::default();
        let plan = rescue.plan.as_ref().unwrap_or(&none);
        let mut regions = plan.stranded.clone();
        for stranded in &mut regions {
            stranded.is_led |= self.is_rescued(rescue, stranded);
        }
        let gone = plan.filled.iter().chain(plan.holes.iter().map(|hole| &hole.range));
        let obstacles = plan.holes.iter().filter_map(|hole| {
            Some((hole.range.start.clone(), hole.range.end.clone(), hole.waits.clone()?))
        });
        Some(RescueState {
            lost: rescue.lost.clone(),
            is_confirmed: rescue.is_confirmed,
            is_late: now >= rescue.until && !rescue.is_finished,
            awaited: if rescue.plan.is_some() { Vec::new() } else { self.awaited(rescue, now) },
            gone: gone.map(|range| (range.start.clone(), range.end.clone())).collect(),
            outdated: plan.outdated.clone(),
            obstacles: obstacles.collect(),
            is_finished: rescue.is_finished,
            regions,
        })
    }

    /// Takes a store's report on its replicas, and returns the recovery plan for that store.
    pub(crate) fn rescue_with(
        &mut self,
        stats: &pdpb::StoreStats,
        report: Option<&pdpb::StoreReport>,
        now: Instant,
    ) -> Option<pdpb::RecoveryPlan> {
        let store = StoreId(stats.store_id);
        let goes_on = |rescue: &Rescue| {
            let is_shown = rescue.plan.is_some() && !rescue.is_confirmed;
            !is_shown && !rescue.is_finished && now < rescue.until && !rescue.lost.contains(&store)
        };
        let mut rescue = self.rescue.take_if(|rescue| goes_on(rescue))?;
        if let Some(report) = report.filter(|report| report.step == rescue.step) {
            let states = report.peer_reports.iter().filter_map(|peer| peer.region_state.as_ref());
            let regions = states.filter_map(|state| state.region.clone());
            rescue.reports.insert(store, regions.collect());
            if report.peer_reports.len() < stats.region_count as usize {
                rescue.partial.insert(store);
            }
        }
        if self.awaited(&rescue, now).is_empty() {
            self.plan_round(&mut rescue, now);
            rescue.is_finished = rescue.is_confirmed && self.serves_all_keys(&rescue);
            rescue.step += 1;
            rescue.reports.clear();
            rescue.partial.clear();
        }
        let orders = goes_on(&rescue).then(|| self.rescue_orders(&rescue, store));
        self.rescue = Some(rescue);
        orders
    }

    fn rescue_orders(&self, rescue: &Rescue, store: StoreId) -> pdpb::RecoveryPlan {
        let none = Plan::default();
        let plan = rescue.plan.as_ref().unwrap_or(&none);
        assert!(rescue.plan.is_none() || rescue.is_confirmed, "a plan is shown before it is done");
        let here = plan.stranded.iter().filter(|it| !it.is_led && it.left.contains(&store));
        let waits = here.filter(|stranded| !self.is_rescued(rescue, stranded));
        let force_leader = Some(pdpb::ForceLeader {
            failed_stores: rescue.lost.iter().map(|id| id.0).collect(),
            enter_force_leaders: waits.map(|stranded| stranded.region.id).collect(),
        });
        let free = plan.holes.iter().filter(|hole| hole.waits.is_none());
        let empty = free.filter_map(|hole| hole.filling.clone());
        let outdated = plan.outdated.iter().filter(|(at, _)| *at == store);
        pdpb::RecoveryPlan {
            step: rescue.step,
            force_leader,
            creates: empty.filter(|region| region.peers[0].store_id == store.0).collect(),
            tombstones: outdated.map(|(_, region)| region.0).collect(),
            ..Default::default()
        }
    }

    /// Whether the last round found no work, and leaders have reported all keys. Backups, garbage
    /// collection and the removal of stores visit every region, and need no more than that.
    fn serves_all_keys(&self, rescue: &Rescue) -> bool {
        let is_done = |plan: &Plan| {
            let is_led = plan.stranded.iter().all(|stranded| stranded.is_led);
            is_led && plan.holes.is_empty() && plan.outdated.is_empty()
        };
        rescue.plan.as_ref().is_some_and(is_done)
            && self.regions.holes().is_empty()
            && self.regions.iter().all(|region| serves(rescue, region))
    }

    /// Stores that live and have not reported.
    fn awaited(&self, rescue: &Rescue, now: Instant) -> Vec<StoreId> {
        let live = self.stores().filter(|s| s.liveness(now) == Liveness::Up && !s.is_tombstone());
        let live = live.map(|store| StoreId(store.meta.id));
        let is_awaited =
            |id: &StoreId| !rescue.lost.contains(id) && !rescue.reports.contains_key(id);
        live.filter(is_awaited).collect()
    }

    /// Whether a leader has reported the region without votes on lost stores.
    fn is_rescued(&self, rescue: &Rescue, stranded: &Stranded) -> bool {
        let region = self.regions.get(RegionId(stranded.region.id));
        region.is_some_and(|region| serves(rescue, region))
    }
}

fn serves(rescue: &Rescue, region: &RegionInfo) -> bool {
    let is_led = region.leader_store().is_some_and(|leader| !rescue.lost.contains(&leader));
    is_led && decides_without(&region.meta, &rescue.lost)
}
