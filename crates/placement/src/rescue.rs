//! Stores are lost for ever, and with them the majority of some regions: these go on with what is
//! left of them.
//!
//! ```text
//!   begin ──> each store that lives reports its copies of regions that cannot decide any more
//!         ──> the plan: which regions, and who has copies ── confirmed ──> stores are told, region
//!         by region ──> one copy leads and takes the votes of the lost ones ──> its leader reports
//! ```
//!
//! A store counts as lost only if a user names it and the store is silent. A region that has a
//! leader, or a majority without the lost stores, is never touched. The state of a rescue is in
//! memory only. A new placement driver starts without that state and can be asked again; rescued
//! regions need no further work.
//!
//! The messages are those of PD's protocol: `StoreReport` with the heartbeat of a store, and
//! `RecoveryPlan` in its answer.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Instant, PeerRole, RegionId, StoreId};
use bytes::Bytes;
use proto::{epoch_from_proto, metapb, pdpb, peer_from_proto};

use crate::region_map::holes;
use crate::stranded::Rescue;
use crate::{Liveness, Placement, PlacementError, Stranded};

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
}

impl RescueState {
    /// Whether the plan is there.
    pub fn is_planned(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Whether all is done that can be.
    pub fn is_done(&self) -> bool {
        self.is_confirmed && self.is_planned() && self.regions.iter().all(|region| region.is_led)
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
        let lost = lost.to_vec();
        let until = now + patience;
        let reports = BTreeMap::new();
        self.rescue = Some(Rescue { lost, step, is_confirmed, until, reports, plan: None });
        Ok(())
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
        let is_planned = rescue.plan.is_some();
        let mut regions = rescue.plan.clone().unwrap_or_default();
        for stranded in &mut regions {
            stranded.is_led = self.is_rescued(rescue, stranded);
        }
        Some(RescueState {
            lost: rescue.lost.clone(),
            is_confirmed: rescue.is_confirmed,
            is_late: now >= rescue.until && !regions.iter().all(|region| region.is_led),
            awaited: if is_planned { Vec::new() } else { self.awaited(rescue, now) },
            gone: if is_planned { self.gone(rescue) } else { Vec::new() },
            regions,
        })
    }

    /// Takes a store's report on its replicas, and returns the recovery plan for that store.
    pub(crate) fn rescue_with(
        &mut self,
        store: StoreId,
        report: Option<&pdpb::StoreReport>,
        now: Instant,
    ) -> Option<pdpb::RecoveryPlan> {
        let mut rescue = self.rescue.take()?;
        if let Some(report) = report.filter(|report| report.step == rescue.step) {
            let states = report.peer_reports.iter().filter_map(|peer| peer.region_state.as_ref());
            let regions = states.filter_map(|state| state.region.clone());
            rescue.reports.insert(store, regions.collect());
        }
        if rescue.plan.is_none() && self.awaited(&rescue, now).is_empty() {
            rescue.plan = Some(self.stranded(&rescue));
        }
        let orders = self.rescue_orders(&rescue, store, now);
        self.rescue = Some(rescue);
        orders
    }

    fn rescue_orders(
        &self,
        rescue: &Rescue,
        store: StoreId,
        now: Instant,
    ) -> Option<pdpb::RecoveryPlan> {
        if rescue.lost.contains(&store) || now >= rescue.until {
            return None;
        }
        let regions: Vec<u64> = match &rescue.plan {
            None => Vec::new(),
            Some(_) if !rescue.is_confirmed => return None,
            Some(plan) => {
                let here = plan.iter().filter(|stranded| stranded.left.contains(&store));
                let waits = here.filter(|stranded| !self.is_rescued(rescue, stranded));
                waits.map(|stranded| stranded.region.id).collect()
            }
        };
        if rescue.plan.is_some() && regions.is_empty() {
            return None;
        }
        let failed_stores = rescue.lost.iter().map(|id| id.0).collect();
        let force_leader = Some(pdpb::ForceLeader { failed_stores, enter_force_leaders: regions });
        Some(pdpb::RecoveryPlan { step: rescue.step, force_leader, ..Default::default() })
    }

    /// Stores that live and have not reported.
    fn awaited(&self, rescue: &Rescue, now: Instant) -> Vec<StoreId> {
        let live = self.stores().filter(|s| s.liveness(now) == Liveness::Up && !s.is_tombstone());
        let live = live.map(|store| StoreId(store.meta.id));
        let is_awaited =
            |id: &StoreId| !rescue.lost.contains(id) && !rescue.reports.contains_key(id);
        live.filter(is_awaited).collect()
    }

    /// The regions that cannot decide, by the newest of their copies.
    fn stranded(&self, rescue: &Rescue) -> Vec<Stranded> {
        let mut newest: BTreeMap<u64, Stranded> = BTreeMap::new();
        for (store, regions) in &rescue.reports {
            for region in regions {
                let found = Stranded { region: region.clone(), left: vec![*store], is_led: false };
                let Some(known) = newest.get_mut(&region.id) else {
                    newest.insert(region.id, found);
                    continue;
                };
                let epoch = |region: &metapb::Region| {
                    epoch_from_proto(&region.region_epoch.unwrap_or_default())
                };
                let ours = epoch(region);
                let theirs = epoch(&known.region);
                if ours == theirs {
                    known.left.push(*store);
                } else if theirs.is_behind(&ours) {
                    *known = found;
                }
            }
        }
        let is_stranded = |stranded: &Stranded| {
            let id = RegionId(stranded.region.id);
            // A leader that has lost its majority reports like the others.
            let leader = self.regions.get(id).and_then(|region| region.leader_store());
            let leads = |store: StoreId| {
                let reports = rescue.reports.get(&store);
                reports.is_some_and(|reports| reports.iter().all(|region| region.id != id.0))
            };
            !leader.is_some_and(leads) && !decides_without(&stranded.region, &rescue.lost)
        };
        newest.into_values().filter(is_stranded).collect()
    }

    /// Whether a leader has reported the region without votes on lost stores.
    fn is_rescued(&self, rescue: &Rescue, stranded: &Stranded) -> bool {
        let region = self.regions.get(RegionId(stranded.region.id));
        region.is_some_and(|region| {
            let leader = region.leader_store();
            let is_led = leader.is_some_and(|leader| !rescue.lost.contains(&leader));
            is_led && decides_without(&region.meta, &rescue.lost)
        })
    }

    /// Keys that belong to no region with a copy on a store that is left.
    fn gone(&self, rescue: &Rescue) -> Vec<(Bytes, Bytes)> {
        let has_copy = |region: &metapb::Region| {
            region.peers.iter().any(|peer| !rescue.lost.contains(&StoreId(peer.store_id)))
        };
        let known = self.regions.iter().map(|region| &region.meta).filter(|meta| has_copy(meta));
        let planned = rescue.plan.iter().flatten().map(|stranded| &stranded.region);
        let mut left: Vec<&metapb::Region> = known.chain(planned).collect();
        left.sort_unstable_by(|a, b| a.start_key.cmp(&b.start_key));
        holes(left.into_iter())
    }
}
