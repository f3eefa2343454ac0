//! Manual operators: a user sets a [`Goal`] for a region, queries its progress, or cancels it.
//!
//! A manual goal takes precedence over schedulers, which also leave the region alone for a while
//! afterwards.

use std::cmp::Reverse;

use base::{Instant, RegionId, StoreId};
use proto::metapb;

use crate::goals::{Goal, Next};
use crate::schedule::leaders::is_well;
use crate::schedule::level;
use crate::schedule::site::Site;
use crate::schedule::view::{Fitness, StoreView, stores_of};
use crate::standing::{BY_HAND, GoalCounts, Record, RecordStatus};
use crate::{Placement, PlacementError};

/// Goals that may stand at once by hand.
const GOALS_MAX: usize = 1_024;

impl Placement {
    /// Sets a goal for a region, in the place of what is being done to it. Refused if the region or
    /// a store that it needs is not known or does not serve, if somebody has set a goal for it
    /// already, or if it is plain now that the goal cannot be reached.
    pub fn set_goal(
        &mut self,
        id: RegionId,
        goal: Goal,
        now: Instant,
    ) -> Result<(), PlacementError> {
        if !self.is_bootstrapped() {
            return Err(PlacementError::NotBootstrapped);
        }
        let Some(region) = self.known_region(id) else {
            return Err(PlacementError::refused(format!("region {id} is not known")));
        };
        for store in goal.stores() {
            let known = self.live_store(store.0)?;
            if known.meta.node_state() != metapb::NodeState::Serving {
                let text = format!("store {store} is being removed");
                return Err(PlacementError::refused(text));
            }
        }
        let mut involved = vec![id];
        involved.extend(goal.target());
        if let Some(text) = involved.iter().find_map(|id| self.occupied(*id)) {
            return Err(PlacementError::refused(text));
        }
        if self.operators.goals.by_hand() >= GOALS_MAX {
            return Err(PlacementError::refused(format!("there are {GOALS_MAX} goals already")));
        }
        if id.is_system() && matches!(goal, Goal::Split(_) | Goal::Merge(_) | Goal::Join(_)) {
            return Err(PlacementError::refused("the system region is neither split nor merged"));
        }
        if let Next::Failed(why) = goal.next(region, region.epoch(), &self.regions) {
            return Err(PlacementError::refused(format!("region {id}: {why}")));
        }
        for id in involved {
            self.operators.make_way(id);
        }
        let region = self.known_region(id).expect("found above").clone();
        self.operators.goals.begin(&region, goal, BY_HAND, now);
        Ok(())
    }

    /// Why nothing is to be done to region `id` beside what somebody wants of it: two merges at
    /// once of one region would undo each other.
    fn occupied(&self, id: RegionId) -> Option<String> {
        let goals = &self.operators.goals;
        if let Some(standing) = goals.get(id).filter(|standing| standing.by == BY_HAND) {
            return Some(format!("region {id} has a goal already: {}", standing.goal.name()));
        }
        let (source, _) = goals.merges_into(id).filter(|(_, standing)| standing.by == BY_HAND)?;
        Some(format!("region {source} is about to become a part of region {id}"))
    }

    /// Takes a goal back. Orders that were given may still take effect. Returns whether there was
    /// one.
    pub fn cancel_goal(&mut self, id: RegionId) -> bool {
        self.operators.withdraw(id);
        let (why, now) = ("taken back".to_owned(), self.operators.now);
        let ended = self.operators.goals.end(id, RecordStatus::Cancel, why, now);
        ended.is_some()
    }

    /// The goal that stands for a region, or else the last one that ended.
    pub fn goal(&self, id: RegionId) -> Option<Record> {
        let goals = &self.operators.goals;
        let standing = goals.get(id).map(|standing| standing.record(id));
        standing.or_else(|| goals.records().rev().find(|r| r.region_id == id).cloned())
    }

    /// A candidate for the next placement driver: the store of another voter that has caught up.
    pub fn driver_heir(&self) -> Option<StoreId> {
        let region = self.system_region()?;
        let heirs = region.meta.peers.iter().filter(|peer| is_well(region, peer));
        heirs.map(|peer| StoreId(peer.store_id)).next()
    }

    /// Moves the copy of the placement driver's rows from a store to another one. Returns whether
    /// there is one, as far as is known. Refused if no other store can take it.
    pub fn leave_driver(&mut self, from: StoreId, now: Instant) -> Result<bool, PlacementError> {
        // Its leader reports soon.
        let Some(region) = self.system_region() else { return Ok(true) };
        if !stores_of(region).contains(&from) {
            return Ok(false);
        }
        if self.operators.goals.get(RegionId::SYSTEM).is_some_and(|goal| goal.by == BY_HAND) {
            return Ok(true);
        }
        let view = self.view(now);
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
        self.set_goal(RegionId::SYSTEM, Goal::TransferPeer(from, to), now)?;
        Ok(true)
    }

    /// Whether the leaders of all regions have reported since this placement driver began, or had
    /// the time for it.
    pub fn has_heard_all(&self) -> bool {
        self.operators.knows_all
    }

    /// The active goals.
    pub fn goals(&self) -> impl Iterator<Item = Record> {
        self.operators.goals.iter().map(|(id, standing)| standing.record(id))
    }

    /// How many goals there were since this placement driver began.
    pub fn goal_counts(&self) -> &GoalCounts {
        self.operators.goals.counts()
    }

    /// Goals that are over, the latest last.
    pub fn goal_records(&self) -> impl Iterator<Item = &Record> {
        self.operators.goals.records()
    }
}
