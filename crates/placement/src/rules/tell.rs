//! The effect of rules on single regions, for users and tools.

use std::sync::Arc;

use base::{KeyRange, StoreId};
use proto::metapb;

use crate::rulebook::fit;
use crate::rulebook::rule::{Ask, PlacementRule};
use crate::schedule::site::Site;
use crate::schedule::view::View;
use crate::{Placement, RegionInfo};

/// Regions that a hurry takes in at most.
const HURRY_MAX: usize = 10_000;

/// Busy regions that are told of each store.
const BUSY_MAX: usize = 100;

/// Which copies of a region stand for a rule.
#[derive(Clone, Debug, PartialEq)]
pub struct RuleFit {
    /// The rule.
    pub rule: PlacementRule,
    /// The replicas that satisfy the rule.
    pub peers: Vec<metapb::Peer>,
    /// The subset of `peers` with the wrong role: learners that should vote, or the reverse.
    pub wrong: Vec<metapb::Peer>,
}

/// How far regions are from what is asked for them. The names are PD's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Replication {
    /// The regions satisfy their rules.
    Replicated,
    /// Scheduling is working to satisfy the rules.
    InProgress,
    /// Nothing can be done just now.
    Pending,
}

impl Replication {
    /// As PD spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Replicated => "REPLICATED",
            Self::InProgress => "INPROGRESS",
            Self::Pending => "PENDING",
        }
    }
}

impl Placement {
    /// The replicas of a region that match each of [its rules](crate::Rulebook::rules_of), and the
    /// replicas that match no rule.
    pub fn rule_fit(
        &self,
        region: &RegionInfo,
        rules: &[PlacementRule],
    ) -> (Vec<RuleFit>, Vec<metapb::Peer>) {
        let asks: Vec<Ask> = rules.iter().map(Ask::of).collect();
        let labels = |peer: &metapb::Peer| {
            let store = self.cluster.stores.get(&StoreId(peer.store_id));
            store.map_or(&[][..], |store| &store.meta.labels[..])
        };
        let votes = |peer: &metapb::Peer| peer.role() != metapb::PeerRole::Learner;
        let peers = &region.meta.peers;
        let held = peers.iter().map(|p| fit::Held { labels: labels(p), votes: votes(p) });
        let slots = fit::fit(&asks, &held.collect::<Vec<_>>(), None);
        let fit = |(at, rule): (usize, &PlacementRule)| {
            let of_rule = slots.iter().filter(|slot| slot.ask == at);
            let of_rule: Vec<_> =
                of_rule.filter_map(|slot| slot.held).map(|held| peers[held]).collect();
            let wrong = of_rule.iter().filter(|peer| votes(peer) != asks[at].votes());
            RuleFit { rule: rule.clone(), wrong: wrong.copied().collect(), peers: of_rule.clone() }
        };
        let fits = rules.iter().enumerate().map(fit).collect();
        let stands = |at: &usize| slots.iter().any(|slot| slot.held == Some(*at));
        let orphans = (0..peers.len()).filter(|at| !stands(at)).map(|at| peers[at]).collect();
        (fits, orphans)
    }

    /// How far regions are from what is asked for them.
    pub fn replication(&self, regions: &[Arc<RegionInfo>]) -> Replication {
        let view = self.view(self.operators.now);
        let regions = regions.iter().filter_map(|region| self.regions.get(region.id()));
        let states = regions.map(|region| self.replication_of(&view, region));
        states.max().unwrap_or(Replication::Replicated)
    }

    fn replication_of(&self, view: &View<'_>, region: &RegionInfo) -> Replication {
        let is_well = region.pending_peers.is_empty() && region.down_peers.is_empty();
        if is_well && Site::of(view, region).is_whole() {
            return Replication::Replicated;
        }
        let id = region.id();
        let is_busy = self.operators.order(id).is_some() || self.operators.goals.get(id).is_some();
        let can_be_mended = || crate::schedule::look_at(view, region, |_, _| true).is_some();
        match is_busy || !is_well || can_be_mended() {
            true => Replication::InProgress,
            false => Replication::Pending,
        }
    }

    /// Copies that a region should have.
    pub fn copies_wanted(&self, region: &RegionInfo) -> usize {
        let ranges = &self.rules.ranges;
        let copies = ranges.at(region).map_or(0, |at| ranges.demands()[at].copies());
        if copies == 0 { self.wanted_copies() } else { copies }
    }

    /// Copies that have much to do, by store; the busiest of each first.
    pub fn busy_regions(&self) -> Vec<(StoreId, Arc<RegionInfo>)> {
        let index = self.regions.by_store();
        let of = |store: &StoreId| {
            let busy = index.busy(*store).take(BUSY_MAX);
            let regions = busy.filter_map(|(_, id)| self.regions.get(id).cloned());
            regions.map(|region| (*store, region)).collect::<Vec<_>>()
        };
        self.cluster.stores.keys().flat_map(of).collect()
    }

    /// Looks at the regions of a range first.
    pub fn hurry(&mut self, range: &KeyRange) {
        let regions = self.regions.overlapping(range).take(HURRY_MAX).map(|region| region.id());
        self.operators.news.extend(regions);
    }
}
