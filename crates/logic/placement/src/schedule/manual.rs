//! Manual operators: a user adds an [`Operator`] for a region, or cancels it.
//!
//! A manual operator takes precedence over schedulers, which also leave the region alone for a
//! while afterwards.

use std::cmp::Reverse;

use base::{Instant, RegionId, StoreId};
use proto::metapb;

use super::controller::{BY_HAND, RecordStatus, Running};
use super::operator::{Next, Operator};
use super::schedulers::leaders::is_well;
use super::site::Site;
use super::stores::{Fitness, StoreView};
use super::view::{View, stores_of};
use super::{Facts, Scheduling, level};
use crate::{PlacementError, RegionMap};

/// Manual operators that may run at once.
const MANUAL_MAX: usize = 1_024;

impl Scheduling {
    /// Begins a manual operator.
    pub(crate) fn add(
        &mut self,
        facts: Facts<'_>,
        id: RegionId,
        operator: Operator,
        now: Instant,
    ) -> Result<(), PlacementError> {
        let Some(region) = facts.regions.known(id) else {
            return Err(PlacementError::refused(format!("region {id} is not known")));
        };
        for store in operator.stores() {
            let known = facts.cluster.live_store(store.0)?;
            if known.meta.node_state() != metapb::NodeState::Serving {
                let text = format!("store {store} is being removed");
                return Err(PlacementError::refused(text));
            }
            let is_new = !stores_of(region).contains(&store);
            if known.is_disk_failing() && (is_new || operator == Operator::TransferLeader(store)) {
                return Err(PlacementError::refused(format!("store {store} has a failing disk")));
            }
        }
        let mut involved = vec![id];
        involved.extend(operator.target());
        if let Some(text) = involved.iter().find_map(|id| self.occupied(*id)) {
            return Err(PlacementError::refused(text));
        }
        if self.controller.running().filter(|running| running.is_manual()).count() >= MANUAL_MAX {
            return Err(PlacementError::refused(format!(
                "there are {MANUAL_MAX} operators already"
            )));
        }
        if id.is_system()
            && matches!(operator, Operator::Split(_) | Operator::Merge(_) | Operator::Join(_))
        {
            return Err(PlacementError::refused("the system region is neither split nor merged"));
        }
        if let Operator::Split(keys) = &operator {
            base::limits::check_borders(keys).map_err(PlacementError::refused)?;
        }
        if let Next::Failed(why) = operator.next(region, region.epoch(), facts.regions) {
            return Err(PlacementError::refused(format!("region {id}: {why}")));
        }
        for id in involved {
            // A manual operator overrides the schedulers' plans for the region.
            self.withdraw(id);
            let source = self.controller.merges_into(id).map(|running| running.record.region_id);
            for id in source.into_iter().chain([id]) {
                let why = "a manual operator takes its place".to_owned();
                let by = self.controller.end(id, RecordStatus::Cancel, why, self.now);
                assert!(by != Some(BY_HAND), "a manual operator was in the way");
            }
        }
        self.controller.begin(region, operator, BY_HAND, now);
        Ok(())
    }

    /// The manual operator that keeps other operators from region `id`: two merges of one region at
    /// once would undo each other.
    fn occupied(&self, id: RegionId) -> Option<String> {
        if let Some(running) = self.controller.get(id).filter(|running| running.is_manual()) {
            let name = running.operator().name();
            return Some(format!("region {id} has an operator already: {name}"));
        }
        let source = self.controller.merges_into(id).filter(|running| running.is_manual())?;
        Some(format!("region {} is about to become a part of region {id}", source.record.region_id))
    }

    /// Returns whether the region had an operator.
    pub(crate) fn cancel(&mut self, id: RegionId) -> bool {
        self.withdraw(id);
        self.controller.end(id, RecordStatus::Cancel, "taken back".to_owned(), self.now).is_some()
    }

    /// Moves the replica of the placement driver's rows from a store to another one. Returns
    /// whether there is one, as far as is known. Refused if no other store can take it.
    pub(crate) fn leave_driver(
        &mut self,
        facts: Facts<'_>,
        from: StoreId,
        now: Instant,
    ) -> Result<bool, PlacementError> {
        // Its leader reports soon.
        let Some(region) = facts.regions.system() else { return Ok(true) };
        if !stores_of(region).contains(&from) {
            return Ok(false);
        }
        if self.controller.get(RegionId::SYSTEM).is_some_and(Running::is_manual) {
            return Ok(true);
        }
        let view = View::new(self, facts, now);
        let site = Site::of(&view, region);
        let fit = |store: &StoreView| store.fitness == Fitness::Takes && !store.exclusive;
        let takes = view.stores.iter().filter(|(_, store)| fit(store) && !store.evicted);
        let places = takes.filter_map(|(to, _)| {
            let emptiest = Reverse(level::fullness(&view, *to));
            Some((site.after(from, *to)?, emptiest, *to))
        });
        let Some((.., to)) = places.max() else {
            let text = format!("store {from} stays a member: no other store can take its place");
            return Err(PlacementError::refused(text));
        };
        self.add(facts, RegionId::SYSTEM, Operator::TransferPeer(from, to), now)?;
        Ok(true)
    }
}

/// A candidate for the next placement driver: the store of another voter that has caught up.
pub(crate) fn driver_heir(regions: &RegionMap) -> Option<StoreId> {
    let region = regions.system()?;
    let heirs = region.meta.peers.iter().filter(|peer| is_well(region, peer));
    heirs.map(|peer| StoreId(peer.store_id)).next()
}
