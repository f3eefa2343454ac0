//! How well a region of the model fits its placement rules, computed without the schedulers' code.

use base::{KeyRange, StoreId};
use pontoon_placement::{ConstraintOp, LabelConstraint, PlacementRule, RuleRole};
use proto::metapb;

use crate::model::Model;

/// A region's replicas beside its rules. Only replicas on sound stores count.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fit {
    /// Replicas that the rules ask for.
    pub(crate) wanted: usize,
    /// Replicas that the region has.
    pub(crate) held: usize,
    /// Wanted replicas that have a store with the right labels.
    pub(crate) filled: usize,
    /// Voters that the rules ask for and the region lacks.
    pub(crate) voters_missing: usize,
    /// The leader's store is sound, and has the labels that a leader rule asks for.
    pub(crate) is_led: bool,
}

impl Fit {
    pub(crate) fn is_perfect(&self) -> bool {
        let is_full = self.held == self.wanted && self.filled == self.wanted;
        is_full && self.voters_missing == 0 && self.is_led
    }

    pub(crate) fn is_worse_than(&self, before: &Self) -> bool {
        self.filled < before.filled
            || self.voters_missing > before.voters_missing
            || before.is_led && !self.is_led
    }
}

impl Model {
    /// Whether the store is neither silent nor being removed.
    pub(crate) fn is_sound(&self, store: u64) -> bool {
        let meta = &self.host.placement.store(StoreId(store)).unwrap().meta;
        !self.disks[&store].silent && meta.state() == metapb::StoreState::Up
    }

    pub(crate) fn rules_of(&self, id: u64) -> Vec<PlacementRule> {
        let meta = &self.groups[&id].meta;
        let range = KeyRange::new(meta.start_key.clone(), meta.end_key.clone());
        self.host.placement.rulebook().rules_of(&range).into_iter().cloned().collect()
    }

    /// Whether the store has the labels that the rule asks for. A store with the label `engine`
    /// serves only rules that name the label.
    pub(crate) fn suits(&self, store: u64, rule: &PlacementRule) -> bool {
        let labels = &self.host.placement.store(StoreId(store)).unwrap().meta.labels;
        let value = |key: &str| labels.iter().find(|label| label.key == key).map(|l| &l.value);
        let holds = |constraint: &LabelConstraint| {
            assert_eq!(constraint.op(), ConstraintOp::In, "the model knows no other operator");
            value(&constraint.key).is_some_and(|value| constraint.values.contains(value))
        };
        let names_engine = rule.constraints.iter().any(|constraint| constraint.key == "engine");
        rule.constraints.iter().all(holds) && (names_engine || value("engine").is_none())
    }

    pub(crate) fn fit(&self, id: u64) -> Fit {
        let group = &self.groups[&id];
        let rules = self.rules_of(id);
        let slots: Vec<&PlacementRule> =
            rules.iter().flat_map(|rule| (0..rule.count).map(move |_| rule)).collect();
        let peers = group.meta.peers.iter().filter(|peer| self.is_sound(peer.store_id));
        let suited = |peer: &metapb::Peer| -> Vec<usize> {
            (0..slots.len()).filter(|at| self.suits(peer.store_id, slots[*at])).collect()
        };
        let choices: Vec<Vec<usize>> = peers.clone().map(suited).collect();
        let voters = peers.filter(|peer| peer.role() != metapb::PeerRole::Learner).count();
        let voting = slots.iter().filter(|rule| rule.role() != RuleRole::Learner).count();
        let leader = group.leader.store_id;
        let mut leading = rules.iter().filter(|rule| rule.role() == RuleRole::Leader);
        Fit {
            wanted: slots.len(),
            held: choices.len(),
            filled: most_filled(&choices, 0),
            voters_missing: voting.saturating_sub(voters),
            is_led: self.is_sound(leader) && leading.all(|rule| self.suits(leader, rule)),
        }
    }
}

/// The most slots that replicas can fill, given each replica's choices and the bits of the slots
/// that are taken.
fn most_filled(choices: &[Vec<usize>], taken: u64) -> usize {
    let Some((first, others)) = choices.split_first() else { return 0 };
    let mut most = 0;
    for slot in first.iter().filter(|slot| taken & (1 << **slot) == 0) {
        most = most.max(1 + most_filled(others, taken | (1 << slot)));
        if most == choices.len() {
            return most;
        }
    }
    most.max(most_filled(others, taken))
}
