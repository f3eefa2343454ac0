//! Where a region's copies lie, judged by what the region asks for: how many of them stand for
//! something, then how far apart they are.
//!
//! No step for balance's sake may make either worse.

use std::cmp::Reverse;

use base::{PeerRole, StoreId};
use proto::metapb::StoreLabel;

use super::view::{ADDS_PER_STORE_MAX, Asked, Fitness, View};
use crate::RegionInfo;
use crate::goals::Goal;
use crate::rulebook::fit::{Held, Slot, crowded, filled, fit, isolation};
use crate::rulebook::rule::{Ask, RuleRole};

/// A copy that is or could be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Copy {
    pub(crate) store: StoreId,
    pub(crate) votes: bool,
}

/// Better ones are greater: copies that stand for something; pairs that share a place against the
/// isolation level; how far apart all are.
pub(crate) type Worth = (usize, Reverse<usize>, u64);

/// A region's copies and what it asks for.
pub(crate) struct Site<'v> {
    view: &'v View<'v>,
    region: &'v RegionInfo,
    /// Empty where the settings alone say what is asked for.
    asks: &'v [Ask],
    pub(crate) copies: Vec<Copy>,
    now: Worth,
}

impl<'v> Site<'v> {
    pub(crate) fn of(view: &'v View<'v>, region: &'v RegionInfo) -> Self {
        let asks = match view.asked(region) {
            Asked::Rules(demand) => &demand.asks[..],
            Asked::Settings | Asked::Divided => &[],
        };
        let copy =
            |peer: base::Peer| Copy { store: peer.store_id, votes: peer.role != PeerRole::Learner };
        let copies: Vec<Copy> = region.peers().into_iter().map(copy).collect();
        let mut site = Self { view, region, asks, copies, now: Worth::default() };
        site.now = site.worth(&site.copies);
        site
    }

    fn labels(&self, store: StoreId) -> &'v [StoreLabel] {
        self.view.infos.get(&store).map_or(&[][..], |info| &info.meta.labels[..])
    }

    fn held(&self, copies: &[Copy]) -> Vec<Held<'v>> {
        copies.iter().map(|c| Held { labels: self.labels(c.store), votes: c.votes }).collect()
    }

    /// Which of the copies stands for what; a leader among them is given by its place.
    pub(crate) fn fit(&self, copies: &[Copy], leader: Option<usize>) -> Vec<Slot> {
        fit(self.asks, &self.held(copies), leader)
    }

    /// The score of a region with these replicas.
    pub(crate) fn worth(&self, copies: &[Copy]) -> Worth {
        if self.asks.is_empty() {
            let stores: Vec<StoreId> = copies.iter().map(|copy| copy.store).collect();
            return (copies.len(), Reverse(0), self.view.isolation(&stores));
        }
        let held = self.held(copies);
        let slots = fit(self.asks, &held, None);
        let crowded = crowded(self.asks, &held, &slots);
        (filled(&slots), Reverse(crowded), isolation(self.asks, &held, &slots))
    }

    /// Whether the region has what it asks for, in the right roles, and nothing else.
    pub(crate) fn is_whole(&self) -> bool {
        if self.asks.is_empty() {
            let is_wanted = self.copies.len() == self.view.wanted;
            return is_wanted && self.copies.iter().all(|copy| copy.votes);
        }
        let slots = self.fit(&self.copies, None);
        let right = |slot: &Slot| {
            slot.held.is_some_and(|at| self.copies[at].votes == self.asks[slot.ask].votes())
        };
        slots.len() == self.copies.len() && slots.iter().all(right)
    }

    /// The region's score after moving a replica between stores; `None` if the move is not allowed.
    pub(crate) fn after(&self, from: StoreId, to: StoreId) -> Option<Worth> {
        // The new copy takes the place of the old one.
        let leads = self.region.leader_store() == Some(from);
        let target = self.view.stores.get(&to)?;
        let keeps_rules = || {
            !self.minds_leader()
                || self.led_among(&moved(&self.copies, from, to), to) >= self.led_now()
        };
        let may_lead = || !target.evicted && !target.learns && keeps_rules();
        (!leads || may_lead()).then(|| self.swapped(&self.copies, from, to)).flatten()
    }

    /// The score of a region with `copies` after such a move.
    pub(crate) fn swapped(&self, copies: &[Copy], from: StoreId, to: StoreId) -> Option<Worth> {
        if copies.iter().any(|copy| copy.store == to) {
            return None;
        }
        let moved = moved(copies, from, to);
        if self.asks.is_empty() {
            let others = copies.iter().map(|copy| copy.store).filter(|store| *store != from);
            let others: Vec<StoreId> = others.collect();
            let may = !self.view.stores.get(&to)?.exclusive && self.view.may_join(to, &others);
            return may.then(|| self.worth(&moved));
        }
        let then = self.worth(&moved);
        (then.0 >= self.now.0 && then.1 >= self.now.1).then_some(then)
    }

    /// Whether a copy may go from one store to the other for balance's sake.
    pub(crate) fn may_move(&self, from: StoreId, to: StoreId) -> bool {
        self.after(from, to).is_some_and(|then| then >= self.now)
    }

    /// Whether the region is worth more with one copy on another store.
    pub(crate) fn gains(&self, from: StoreId, to: StoreId) -> Option<Worth> {
        self.after(from, to).filter(|then| *then > self.now)
    }

    /// The region's current score.
    pub(crate) fn now(&self) -> Worth {
        self.now
    }

    /// How far apart the copies are now.
    pub(crate) fn isolation(&self) -> u64 {
        self.now.2
    }

    /// The move of a copy, which keeps its role.
    pub(crate) fn transfer(&self, from: StoreId, to: StoreId) -> Goal {
        let copy = self.copies.iter().find(|copy| copy.store == from);
        match copy.expect("a copy that moves is there").votes {
            true => Goal::TransferPeer(from, to),
            false => Goal::TransferLearner(from, to),
        }
    }

    /// Whether the rules let the copy on this store lead: no fewer copies stand for something then.
    pub(crate) fn may_lead(&self, store: StoreId) -> bool {
        !self.minds_leader() || self.led_by(store) >= self.led_now()
    }

    /// Whether a rule says which copy leads.
    pub(crate) fn minds_leader(&self) -> bool {
        self.asks.iter().any(|ask| matches!(ask.role, RuleRole::Leader | RuleRole::Follower))
    }

    /// How well the rules are kept if the copy on this store leads: whether a leader may be there,
    /// then how many copies stand for something.
    pub(crate) fn led_by(&self, store: StoreId) -> (bool, usize) {
        self.led_among(&self.copies, store)
    }

    fn led_among(&self, copies: &[Copy], store: StoreId) -> (bool, usize) {
        let Some(at) = copies.iter().position(|copy| copy.store == store) else {
            return (false, 0);
        };
        let mut leaders = self.asks.iter().filter(|ask| ask.role == RuleRole::Leader);
        let may_be_there = leaders.all(|ask| ask.allows(self.labels(store)));
        (may_be_there, filled(&self.fit(copies, Some(at))))
    }

    pub(crate) fn led_now(&self) -> (bool, usize) {
        self.region.leader_store().map_or((false, 0), |store| self.led_by(store))
    }
}

/// The replicas after a move between two stores.
fn moved(copies: &[Copy], from: StoreId, to: StoreId) -> Vec<Copy> {
    let moved = |copy: &Copy| if copy.store == from { Copy { store: to, ..*copy } } else { *copy };
    copies.iter().map(moved).collect()
}

/// Whether a store can begin with a new copy now, and another give one away.
pub(crate) fn are_free(view: &View<'_>, from: StoreId, to: StoreId) -> bool {
    let (Some(from), Some(to)) = (view.stores.get(&from), view.stores.get(&to)) else {
        return false;
    };
    let takes = to.fitness == Fitness::Takes && to.adding < ADDS_PER_STORE_MAX;
    takes && to.may_add && from.may_remove
}
