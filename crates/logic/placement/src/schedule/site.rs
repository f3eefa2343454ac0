//! Where a region's replicas lie, judged by what the region asks for: how many of them stand for
//! something, then how far apart they are.
//!
//! No step for balance's sake may make either worse.

use std::cmp::Reverse;

use base::{PeerRole, StoreId};
use proto::metapb::StoreLabel;

use super::operator::Operator;
use super::stores::{ADDS_PER_STORE_MAX, Fitness};
use super::view::{Asked, View};
use crate::RegionInfo;
use crate::rules::fit::{Held, Slot, crowded, filled, fit, isolation};
use crate::rules::{Ask, RuleRole};

/// A replica that is or could be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Replica {
    pub(super) store: StoreId,
    pub(super) votes: bool,
}

/// Better ones are greater: replicas that stand for something; pairs that share a place against the
/// isolation level; how far apart all are.
pub(super) type Worth = (usize, Reverse<usize>, u64);

/// A region's replicas and what it asks for.
pub(super) struct Site<'v> {
    view: &'v View<'v>,
    region: &'v RegionInfo,
    /// Empty where the settings alone say what is asked for.
    asks: &'v [Ask],
    pub(super) replicas: Vec<Replica>,
    now: Worth,
}

impl<'v> Site<'v> {
    pub(super) fn of(view: &'v View<'v>, region: &'v RegionInfo) -> Self {
        let asks = match view.asked(region) {
            Asked::Rules(demand) => &demand.asks[..],
            Asked::Settings | Asked::Divided => &[],
        };
        let replica = |peer: base::Peer| Replica {
            store: peer.store_id,
            votes: peer.role != PeerRole::Learner,
        };
        let replicas: Vec<Replica> = region.peers().into_iter().map(replica).collect();
        let mut site = Self { view, region, asks, replicas, now: Worth::default() };
        site.now = site.worth(&site.replicas);
        site
    }

    fn labels(&self, store: StoreId) -> &'v [StoreLabel] {
        self.view.cluster.records().get(&store).map_or(&[][..], |info| &info.meta.labels[..])
    }

    fn held(&self, replicas: &[Replica]) -> Vec<Held<'v>> {
        replicas.iter().map(|c| Held { labels: self.labels(c.store), votes: c.votes }).collect()
    }

    /// Which of the replicas stands for what; a leader among them is given by its place.
    pub(super) fn fit(&self, replicas: &[Replica], leader: Option<usize>) -> Vec<Slot> {
        fit(self.asks, &self.held(replicas), leader)
    }

    /// The score of a region with these replicas.
    pub(super) fn worth(&self, replicas: &[Replica]) -> Worth {
        if self.asks.is_empty() {
            let stores: Vec<StoreId> = replicas.iter().map(|replica| replica.store).collect();
            return (replicas.len(), Reverse(0), self.view.isolation(&stores));
        }
        let held = self.held(replicas);
        let slots = fit(self.asks, &held, None);
        let crowded = crowded(self.asks, &held, &slots);
        (filled(&slots), Reverse(crowded), isolation(self.asks, &held, &slots))
    }

    /// Whether the region has what it asks for, in the right roles, and nothing else.
    pub(super) fn is_whole(&self) -> bool {
        if self.asks.is_empty() {
            let is_wanted = self.replicas.len() == self.view.wanted;
            return is_wanted && self.replicas.iter().all(|replica| replica.votes);
        }
        let slots = self.fit(&self.replicas, None);
        let right = |slot: &Slot| {
            slot.held.is_some_and(|at| self.replicas[at].votes == self.asks[slot.ask].votes())
        };
        slots.len() == self.replicas.len() && slots.iter().all(right)
    }

    /// The region's score after moving a replica between stores; `None` if the move is not allowed.
    pub(super) fn after(&self, from: StoreId, to: StoreId) -> Option<Worth> {
        // The new replica takes the place of the old one.
        let leads = self.region.leader_store() == Some(from);
        let target = self.view.stores.get(&to)?;
        let keeps_rules = || {
            !self.minds_leader()
                || self.led_among(&moved(&self.replicas, from, to), to) >= self.led_now()
        };
        let may_lead = || !target.evicted && !target.learns && keeps_rules();
        (!leads || may_lead()).then(|| self.swapped(&self.replicas, from, to)).flatten()
    }

    /// The score of a region with `replicas` after such a move.
    pub(super) fn swapped(
        &self,
        replicas: &[Replica],
        from: StoreId,
        to: StoreId,
    ) -> Option<Worth> {
        if replicas.iter().any(|replica| replica.store == to) {
            return None;
        }
        let moved = moved(replicas, from, to);
        if self.asks.is_empty() {
            let others =
                replicas.iter().map(|replica| replica.store).filter(|store| *store != from);
            let others: Vec<StoreId> = others.collect();
            let may = !self.view.stores.get(&to)?.exclusive && self.view.may_join(to, &others);
            return may.then(|| self.worth(&moved));
        }
        let then = self.worth(&moved);
        (then.0 >= self.now.0 && then.1 >= self.now.1).then_some(then)
    }

    /// Whether a replica may go from one store to the other for balance's sake.
    pub(super) fn may_move(&self, from: StoreId, to: StoreId) -> bool {
        self.after(from, to).is_some_and(|then| then >= self.now)
    }

    /// Whether the region is worth more with one replica on another store.
    pub(super) fn gains(&self, from: StoreId, to: StoreId) -> Option<Worth> {
        self.after(from, to).filter(|then| *then > self.now)
    }

    /// The region's current score.
    pub(super) fn now(&self) -> Worth {
        self.now
    }

    /// How far apart the replicas are now.
    pub(super) fn isolation(&self) -> u64 {
        self.now.2
    }

    /// The move of a replica, which keeps its role.
    pub(super) fn transfer(&self, from: StoreId, to: StoreId) -> Operator {
        let replica = self.replicas.iter().find(|replica| replica.store == from);
        match replica.expect("a replica that moves is there").votes {
            true => Operator::TransferPeer(from, to),
            false => Operator::TransferLearner(from, to),
        }
    }

    /// Whether the rules let the replica on this store lead: no fewer replicas stand for something
    /// then.
    pub(super) fn may_lead(&self, store: StoreId) -> bool {
        !self.minds_leader() || self.led_by(store) >= self.led_now()
    }

    /// Whether a rule says which replica leads.
    pub(super) fn minds_leader(&self) -> bool {
        self.asks.iter().any(|ask| matches!(ask.role, RuleRole::Leader | RuleRole::Follower))
    }

    /// How well the rules are kept if the replica on this store leads: whether a leader may be
    /// there, then how many replicas stand for something.
    pub(super) fn led_by(&self, store: StoreId) -> (bool, usize) {
        self.led_among(&self.replicas, store)
    }

    fn led_among(&self, replicas: &[Replica], store: StoreId) -> (bool, usize) {
        let Some(at) = replicas.iter().position(|replica| replica.store == store) else {
            return (false, 0);
        };
        let mut leaders = self.asks.iter().filter(|ask| ask.role == RuleRole::Leader);
        let may_be_there = leaders.all(|ask| ask.allows(self.labels(store)));
        (may_be_there, filled(&self.fit(replicas, Some(at))))
    }

    pub(super) fn led_now(&self) -> (bool, usize) {
        self.region.leader_store().map_or((false, 0), |store| self.led_by(store))
    }
}

/// The replicas after a move between two stores.
fn moved(replicas: &[Replica], from: StoreId, to: StoreId) -> Vec<Replica> {
    let moved = |replica: &Replica| {
        if replica.store == from { Replica { store: to, ..*replica } } else { *replica }
    };
    replicas.iter().map(moved).collect()
}

/// Whether a store can begin with a new replica now, and another give one away.
pub(super) fn are_free(view: &View<'_>, from: StoreId, to: StoreId) -> bool {
    let (Some(from), Some(to)) = (view.stores.get(&from), view.stores.get(&to)) else {
        return false;
    };
    let takes = to.fitness == Fitness::Takes && to.adding < ADDS_PER_STORE_MAX;
    takes && to.may_add && from.may_remove
}
