//! Which replica of a region stands for which rule.
//!
//! ```text
//!   asked for                replicas             as many as can be stand for something:
//!   leader where zone is a   on store 1 (a)     leader <- 1
//!   voter                    on store 2 (a)     voter  <- 2
//!   voter                    on store 9 (b)     voter  <- 9
//!   learner on TiFlash       on store 4 (a)     learner: missing; the replica on 4 is left over
//! ```

use std::iter::repeat_n;

use base::StoreId;
use proto::metapb::{self, StoreLabel};

use super::rule::{Ask, PlacementRule, RuleRole};
use crate::RegionInfo;
use crate::cluster::Cluster;
use crate::labels::Location;

/// A replica, or one that could be.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held<'a> {
    /// The labels of its store.
    pub(crate) labels: &'a [StoreLabel],
    pub(crate) votes: bool,
}

/// A replica that a rule asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    /// Index of the rule that asks for the replica.
    pub(crate) ask: usize,
    /// Index of the replica that fills the slot; `None` if the replica is missing.
    pub(crate) held: Option<usize>,
}

/// Finds replicas for as many slots as possible, those of earlier rules first, and of the right
/// role where there are several. With a leader given, that one alone stands for a leader and not
/// for a follower; without, any may.
pub(crate) fn fit(asks: &[Ask], held: &[Held<'_>], leader: Option<usize>) -> Vec<Slot> {
    let slots = asks.iter().enumerate();
    let slots = slots.flat_map(|(ask, of)| repeat_n(Slot { ask, held: None }, of.count));
    let mut fitting = Fitting { asks, held, leader, slots: slots.collect() };
    for at in 0..fitting.slots.len() {
        fitting.place(at, &mut vec![false; held.len()]);
    }
    fitting.slots
}

/// How many replicas stand for something.
pub(crate) fn filled(slots: &[Slot]) -> usize {
    slots.iter().filter(|slot| slot.held.is_some()).count()
}

struct Fitting<'a> {
    asks: &'a [Ask],
    held: &'a [Held<'a>],
    leader: Option<usize>,
    slots: Vec<Slot>,
}

impl Fitting<'_> {
    fn may_stand(&self, ask: &Ask, at: usize) -> bool {
        let leads_right = match (ask.role, self.leader) {
            (RuleRole::Leader, Some(leader)) => at == leader,
            (RuleRole::Follower, Some(leader)) => at != leader,
            _ => true,
        };
        leads_right && ask.allows(self.held[at].labels)
    }

    /// Finds a replica for a slot; one that stands for another may go if there is a third for that.
    fn place(&mut self, slot: usize, seen: &mut [bool]) -> bool {
        let ask = &self.asks[self.slots[slot].ask];
        let holder = |slots: &[Slot], at: usize| slots.iter().position(|s| s.held == Some(at));
        let mut choice: Vec<usize> =
            (0..self.held.len()).filter(|at| !seen[*at] && self.may_stand(ask, *at)).collect();
        choice.sort_by_key(|at| {
            (self.held[*at].votes != ask.votes(), holder(&self.slots, *at).is_some())
        });
        for at in choice {
            if std::mem::replace(&mut seen[at], true) {
                continue;
            }
            let other = holder(&self.slots, at);
            if other.is_none_or(|other| self.place(other, seen)) {
                self.slots[slot].held = Some(at);
                return true;
            }
        }
        false
    }
}

/// How far apart the replicas are: the sum over the pairs that are kept apart by the same labels.
pub(crate) fn isolation(asks: &[Ask], held: &[Held<'_>], slots: &[Slot]) -> u64 {
    let placed = slots.iter().filter_map(|slot| {
        let ask = &asks[slot.ask];
        let labels = held[slot.held?].labels;
        let place = Location::of(labels, &ask.location_labels);
        (!ask.location_labels.is_empty()).then_some((ask, place))
    });
    let placed: Vec<(&Ask, Location)> = placed.collect();
    let mut sum = 0;
    for (at, (ask, place)) in placed.iter().enumerate() {
        let same = |other: &&(&Ask, Location)| {
            other.0.votes() == ask.votes() && other.0.location_labels == ask.location_labels
        };
        sum += placed[at + 1..].iter().filter(same).map(|(_, o)| place.distance(o)).sum::<u64>();
    }
    sum
}

/// How many pairs of replicas share a place although the isolation level of their rule forbids it.
pub(crate) fn crowded(asks: &[Ask], held: &[Held<'_>], slots: &[Slot]) -> usize {
    let mut pairs = 0;
    for (at, slot) in slots.iter().enumerate() {
        let (ask, Some(one)) = (&asks[slot.ask], slot.held) else { continue };
        let mut names = ask.location_labels.iter();
        let Some(level) = names.position(|name| *name == ask.isolation_level) else { continue };
        let place = |held: &Held<'_>| Location::of(held.labels, &ask.location_labels);
        let others = slots[at + 1..].iter().filter(|other| other.ask == slot.ask);
        let shares = |other: &usize| {
            let parted = place(&held[one]).parted_at(&place(&held[*other]));
            parted.is_none_or(|at| at > level)
        };
        pairs += others.filter_map(|other| other.held).filter(shares).count();
    }
    pairs
}

/// Which replicas of a region stand for a rule.
#[derive(Clone, Debug, PartialEq)]
pub struct RuleFit {
    /// The rule.
    pub rule: PlacementRule,
    /// The replicas that satisfy the rule.
    pub peers: Vec<metapb::Peer>,
    /// The subset of `peers` with the wrong role: learners that should vote, or the reverse.
    pub wrong: Vec<metapb::Peer>,
}

/// The replicas of a region that match each of `rules`, and the
/// replicas that match no rule.
pub(crate) fn of_region(
    cluster: &Cluster,
    region: &RegionInfo,
    rules: &[PlacementRule],
) -> (Vec<RuleFit>, Vec<metapb::Peer>) {
    let asks: Vec<Ask> = rules.iter().map(Ask::of).collect();
    let labels = |peer: &metapb::Peer| {
        let store = cluster.records().get(&StoreId(peer.store_id));
        store.map_or(&[][..], |store| &store.meta.labels[..])
    };
    let votes = |peer: &metapb::Peer| peer.role() != metapb::PeerRole::Learner;
    let peers = &region.meta.peers;
    let held = peers.iter().map(|p| Held { labels: labels(p), votes: votes(p) });
    let slots = fit(&asks, &held.collect::<Vec<_>>(), None);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::rule::{ConstraintOp, LabelConstraint};

    fn labels(zone: &str, engine: &str) -> Vec<StoreLabel> {
        let label =
            |key: &str, value: &str| StoreLabel { key: key.to_owned(), value: value.to_owned() };
        let all = [label("zone", zone), label("engine", engine)];
        all.into_iter().filter(|label| !label.value.is_empty()).collect()
    }

    fn ask(role: RuleRole, count: usize, key: &str, values: &[&str]) -> Ask {
        let constraint = LabelConstraint {
            key: key.to_owned(),
            op: ConstraintOp::In.into(),
            values: values.iter().map(|value| (*value).to_owned()).collect(),
        };
        Ask {
            role,
            count,
            constraints: if key.is_empty() { Vec::new() } else { vec![constraint] },
            location_labels: vec!["zone".to_owned()],
            isolation_level: String::new(),
        }
    }

    #[test]
    fn a_replica_makes_way_for_a_rule_that_has_no_other() {
        let a = labels("a", "");
        let b = labels("b", "");
        let held = [&a, &b].map(|labels| Held { labels, votes: true });
        let either = ask(RuleRole::Voter, 1, "zone", &["a", "b"]);
        let only_a = ask(RuleRole::Voter, 1, "zone", &["a"]);
        let slots = fit(&[either, only_a], &held, None);
        assert_eq!(slots.iter().map(|slot| slot.held).collect::<Vec<_>>(), [Some(1), Some(0)]);
    }

    #[test]
    fn leaders_and_tiflash_have_their_own_places() {
        let stores = [labels("a", ""), labels("b", ""), labels("a", "tiflash")];
        let held: Vec<Held<'_>> =
            stores.iter().map(|labels| Held { labels, votes: labels.len() < 2 }).collect();
        let mut asks = [
            ask(RuleRole::Leader, 1, "zone", &["a"]),
            ask(RuleRole::Voter, 2, "", &[]),
            ask(RuleRole::Learner, 1, "engine", &["tiflash"]),
        ];
        let slots = fit(&asks, &held, None);
        assert_eq!(filled(&slots), 3, "a voter is missing, and TiFlash does not stand for one");
        assert_eq!(slots[3].held, Some(2));
        assert_eq!(isolation(&asks, &held, &slots), 1);
        asks[1].count = 1;
        assert_eq!(filled(&fit(&asks, &held, Some(0))), 3);
        assert_eq!(filled(&fit(&asks, &held, Some(1))), 2, "it leads in the wrong zone");
    }
}
