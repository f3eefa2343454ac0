//! Rules by keys: what a region at some place asks for, found in one step however many rules there
//! are.
//!
//! ```text
//!   rules       ├──── default ───────────────────────────────────────────────>
//!                          ├── table 7: override ──┤
//!   from key    ""         7                       8
//!   demand      0          1                       0        equal ones are kept once
//! ```
//!
//! The keys at which another rule or label begins are borders: regions are cut there, and are not
//! merged across.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use base::KeyRange;
use bytes::Bytes;

use super::labels::{LabelRule, MERGE_OPTION, SCHEDULE};
use super::rule::{Ask, PlacementRule, RuleGroup, RuleRole};
use crate::RegionInfo;

/// The requirements on the regions of a key range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Demand {
    /// Empty: what the default rule asks for, and that rule is as the settings make it.
    pub(crate) asks: Vec<Ask>,
    /// The label `schedule=deny`: the regions move for need only.
    pub(crate) stays: bool,
    /// The label `merge_option=deny`.
    pub(crate) stays_apart: bool,
}

impl Demand {
    /// Copies of a region.
    pub(crate) fn copies(&self) -> usize {
        self.asks.iter().map(|ask| ask.count).sum()
    }
}

/// Which demand holds from each key on.
#[derive(Clone, Debug)]
pub(crate) struct Ranges {
    by_start: BTreeMap<Bytes, usize>,
    demands: Vec<Demand>,
}

impl Default for Ranges {
    /// The default rule alone.
    fn default() -> Self {
        let by_start = BTreeMap::from([(Bytes::new(), 0)]);
        Self { by_start, demands: vec![Demand::default()] }
    }
}

/// The sort key of the rules that are valid at a key: the order in which the rules apply.
type Order<'a> = (i64, &'a str, i64, &'a str);

impl Ranges {
    /// Puts rules in the order of keys. `own_default`: the default rule is as the settings make it.
    /// Fails if some key has no rule for a voter, or two leaders.
    pub(crate) fn compile(
        rules: &[&PlacementRule],
        groups: &BTreeMap<String, RuleGroup>,
        labels: &[&LabelRule],
        own_default: Option<&PlacementRule>,
    ) -> Result<Self, String> {
        let mut ranges = Self { by_start: BTreeMap::new(), demands: vec![Demand::default()] };
        let order = |rule: &PlacementRule| -> (i64, bool) {
            groups.get(&rule.group).map_or((0, false), |group| (group.index, group.overrides))
        };
        let mut valid = BTreeMap::new();
        let mut labelled = Vec::new();
        for (start, change) in borders(rules.iter().copied().chain(own_default), labels) {
            for rule in change.ends {
                valid.remove(&place_of(rule, order(rule).0));
            }
            for rule in change.begins {
                valid.insert(place_of(rule, order(rule).0), rule);
            }
            // A label may hold in several ranges side by side.
            for label in change.label_ends {
                let at = labelled.iter().position(|other: &&LabelRule| other.id == label.id);
                at.map(|at| labelled.remove(at));
            }
            labelled.extend(change.label_begins);
            let applied = applied(valid.values().copied(), |rule| order(rule).1);
            check(&start, &applied)?;
            let is_own = |rule: &PlacementRule| own_default.is_some_and(|o| std::ptr::eq(o, rule));
            let is_default = applied.len() == 1 && is_own(applied[0]);
            let asks = if is_default { &[][..] } else { &applied[..] };
            let demand = Demand {
                asks: asks.iter().map(|rule| Ask::of(rule)).collect(),
                stays: value(&labelled, SCHEDULE) == Some("deny"),
                stays_apart: value(&labelled, MERGE_OPTION) == Some("deny"),
            };
            ranges.insert(start, demand);
        }
        Ok(ranges)
    }

    fn insert(&mut self, start: Bytes, demand: Demand) {
        let known = self.demands.iter().position(|known| *known == demand);
        let at = known.unwrap_or_else(|| {
            self.demands.push(demand);
            self.demands.len() - 1
        });
        let other = self.by_start.insert(start, at);
        assert!(other.is_none(), "two demands from one key on");
    }

    /// The number of the region's demand. `None`: the region lies across a border.
    pub(crate) fn at(&self, region: &RegionInfo) -> Option<usize> {
        if self.by_start.len() == 1 {
            return self.by_start.first_key_value().map(|(_, at)| *at);
        }
        let range = region.range();
        let before = (Bound::Unbounded, Bound::Included(&range.start[..]));
        let (_, at) = self.by_start.range::<[u8], _>(before).next_back().expect("from no key on");
        self.borders(&range).next().is_none().then_some(*at)
    }

    /// Whether something else may hold from this key on than before it.
    pub(crate) fn has_border(&self, key: &[u8]) -> bool {
        self.by_start.contains_key(key)
    }

    /// The borders inside of a range.
    pub(crate) fn borders<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = &'a Bytes> {
        let after = (Bound::Excluded(&range.start[..]), Bound::Unbounded);
        let borders = self.by_start.range::<[u8], _>(after).map(|(key, _)| key);
        borders.take_while(|key| range.is_before_end(key))
    }

    /// All demands by number.
    pub(crate) fn demands(&self) -> &[Demand] {
        &self.demands
    }
}

/// The rules and labels that begin or end at a key.
#[derive(Default)]
struct Changes<'a> {
    begins: Vec<&'a PlacementRule>,
    ends: Vec<&'a PlacementRule>,
    label_begins: Vec<&'a LabelRule>,
    label_ends: Vec<&'a LabelRule>,
}

/// The changes of rules and labels, by key.
fn borders<'a>(
    rules: impl Iterator<Item = &'a PlacementRule>,
    labels: &[&'a LabelRule],
) -> BTreeMap<Bytes, Changes<'a>> {
    let mut borders: BTreeMap<Bytes, Changes<'_>> = BTreeMap::new();
    borders.entry(Bytes::new()).or_default();
    for rule in rules {
        borders.entry(rule.start.clone()).or_default().begins.push(rule);
        if !rule.end.is_empty() {
            borders.entry(rule.end.clone()).or_default().ends.push(rule);
        }
    }
    for label in labels.iter().copied() {
        for range in &label.ranges {
            borders.entry(range.start.clone()).or_default().label_begins.push(label);
            if !range.end.is_empty() {
                borders.entry(range.end.clone()).or_default().label_ends.push(label);
            }
        }
    }
    borders
}

fn place_of(rule: &PlacementRule, group_index: i64) -> Order<'_> {
    (group_index, &rule.group, rule.index, &rule.id)
}

/// Filters out overridden rules. `valid` must be in the order in which the rules apply.
pub(crate) fn applied<'a>(
    valid: impl Iterator<Item = &'a PlacementRule>,
    group_overrides: impl Fn(&PlacementRule) -> bool,
) -> Vec<&'a PlacementRule> {
    let mut applied: Vec<&PlacementRule> = Vec::new();
    let mut seen: BTreeSet<&str> = BTreeSet::new();
    for rule in valid {
        if seen.insert(&rule.group) && group_overrides(rule) {
            applied.clear();
        }
        if rule.overrides {
            applied.retain(|other| other.group != rule.group);
        }
        applied.push(rule);
    }
    applied
}

fn check(start: &Bytes, applied: &[&PlacementRule]) -> Result<(), String> {
    let count = |is: fn(RuleRole) -> bool| -> u32 {
        applied.iter().filter(|rule| is(rule.role())).map(|rule| rule.count).sum()
    };
    let from = || match start.is_empty() {
        true => "the first keys".to_owned(),
        false => format!("the keys from {} on", start.escape_ascii()),
    };
    if count(|role| matches!(role, RuleRole::Leader | RuleRole::Voter)) == 0 {
        return Err(format!("no rule would ask for a voter that can lead for {}", from()));
    }
    match count(|role| role == RuleRole::Leader) {
        0 | 1 => Ok(()),
        leaders => Err(format!("rules would ask for {leaders} leaders for {}", from())),
    }
}

/// The value of a label: of several rules that give it the one with the highest index counts.
fn value<'a>(labelled: &[&'a LabelRule], name: &str) -> Option<&'a str> {
    let with = labelled.iter().filter(|rule| rule.value(name).is_some());
    with.max_by_key(|rule| (rule.index, &rule.id)).and_then(|rule| rule.value(name))
}
