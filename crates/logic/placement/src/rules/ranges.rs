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
//! The keys at which another rule or label begins are borders: regions are split there, and are not
//! merged across.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use access::ShownKey;
use base::KeyRange;
use bytes::Bytes;
use prost::Message;

use super::book::Book;
use super::labels::{LabelRule, MERGE_OPTION, SCHEDULE};
use super::limits;
use super::rule::{Ask, PlacementRule, RuleRole};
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
    /// Replicas of a region.
    pub(crate) fn replicas(&self) -> usize {
        self.asks.iter().map(|ask| ask.count).sum()
    }
}

/// Which demand holds from each key on.
#[derive(Clone, Debug)]
pub(crate) struct Ranges {
    by_start: BTreeMap<Bytes, usize>,
    demands: Vec<Demand>,
    /// The asks that stand for the default rule beside other rules: demand, and place in it.
    of_default: Vec<(usize, usize)>,
    /// When the first label's time is over, in ms since 1970.
    pub(crate) labels_end_ms: u64,
}

impl Default for Ranges {
    /// The default rule alone.
    fn default() -> Self {
        let by_start = BTreeMap::from([(Bytes::new(), 0)]);
        let demands = vec![Demand::default()];
        Self { by_start, demands, of_default: Vec::new(), labels_end_ms: u64::MAX }
    }
}

/// The number that stands for the default rule of the settings among the numbers of asks.
const OWN_DEFAULT: usize = usize::MAX;

impl Ranges {
    /// Puts rules in the order of keys, in O(n log n) within the [`limits`]. Fails if some key has
    /// no rule for a voter, or two leaders; with `is_limited` also beyond the limits.
    pub(super) fn compile(
        book: &Book,
        default: &PlacementRule,
        is_limited: bool,
    ) -> Result<Self, String> {
        let ends = book.labels.values().filter_map(LabelRule::first_end_ms);
        let mut ranges = Self { labels_end_ms: ends.min().unwrap_or(u64::MAX), ..Self::default() };
        let (asks, mut bytes) = (numbered_asks(book), 0);
        let ask = |rule: &&PlacementRule| match std::ptr::eq(*rule, default) {
            true => OWN_DEFAULT,
            false => asks[&(&rule.group[..], &rule.id[..])],
        };
        let mut demands = BTreeMap::from([((vec![OWN_DEFAULT], false, false), 0)]);
        let mut valid = BTreeMap::new();
        let mut labels = [SCHEDULE, MERGE_OPTION].map(Labelled::new);
        for (start, change) in borders(book, default) {
            for rule in &change.ends {
                valid.remove(&book.place_of(rule));
            }
            valid.extend(change.begins.iter().map(|rule| (book.place_of(rule), *rule)));
            labels.iter_mut().for_each(|label| label.follow(&change));
            let applied = applied(valid.values().copied(), |rule| book.group_overrides(rule));
            if is_limited {
                limits::check_key(valid.len(), &applied)?;
                limits::check_demands(bytes)?;
            }
            check(&start, &applied)?;
            let numbers: Vec<usize> = applied.iter().map(ask).collect();
            let key = (numbers, labels[0].denies(), labels[1].denies());
            let at = demands.entry(key).or_insert_with_key(|(numbers, stays, stays_apart)| {
                let rules = if numbers == &[OWN_DEFAULT] { &[][..] } else { &applied[..] };
                bytes += rules.iter().map(|rule| rule.encoded_len()).sum::<usize>();
                let at = ranges.demands.len();
                let own = rules.iter().position(|rule| std::ptr::eq(*rule, default));
                ranges.of_default.extend(own.map(|own| (at, own)));
                let asks = rules.iter().map(|rule| Ask::of(rule)).collect();
                ranges.demands.push(Demand { asks, stays: *stays, stays_apart: *stays_apart });
                at
            });
            ranges.by_start.insert(start, *at);
        }
        assert_eq!(demands.len(), ranges.demands.len(), "each demand is kept once");
        Ok(ranges)
    }

    /// Follows a change of the settings, which moves no border.
    pub(crate) fn set_default(&mut self, default: &PlacementRule) {
        assert!(default.count > 0 && default.role() == RuleRole::Voter, "every key keeps a voter");
        for (demand, ask) in &self.of_default {
            self.demands[*demand].asks[*ask] = Ask::of(default);
        }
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
    label_begins: Vec<Effects<'a>>,
    label_ends: Vec<Effects<'a>>,
}

/// A label rule's rank, and its labels that have an effect, each with whether it denies.
type Effects<'a> = ((i64, &'a str), [Option<(&'static str, bool)>; 2]);

/// The changes of rules and labels, by key.
fn borders<'a>(book: &'a Book, default: &'a PlacementRule) -> BTreeMap<Bytes, Changes<'a>> {
    let mut borders: BTreeMap<Bytes, Changes<'_>> = BTreeMap::new();
    borders.entry(Bytes::new()).or_default();
    for rule in book.all(default) {
        let KeyRange { start, end } = rule.keys();
        borders.entry(start).or_default().begins.push(rule);
        if !end.is_empty() {
            borders.entry(end).or_default().ends.push(rule);
        }
    }
    for label in book.labels.values() {
        let effect = |name| label.value(name).map(|value| (name, value == "deny"));
        let effects = ((label.index, &label.id[..]), [SCHEDULE, MERGE_OPTION].map(effect));
        for KeyRange { start, end } in label.keys() {
            borders.entry(start).or_default().label_begins.push(effects);
            if !end.is_empty() {
                borders.entry(end).or_default().label_ends.push(effects);
            }
        }
    }
    borders
}

/// A number for each rule, by group and id. Rules with equal asks share a number.
fn numbered_asks(book: &Book) -> BTreeMap<(&str, &str), usize> {
    let mut numbers = BTreeMap::new();
    let rules = book.rules.values().map(|rule| {
        let next = numbers.len();
        ((&rule.group[..], &rule.id[..]), *numbers.entry(Ask::of(rule)).or_insert(next))
    });
    rules.collect()
}

/// The rules that give one label at a key.
struct Labelled<'a> {
    name: &'static str,
    /// By rank and whether they deny: how many ranges of the rule hold the key.
    rules: BTreeMap<((i64, &'a str), bool), usize>,
}

impl<'a> Labelled<'a> {
    fn new(name: &'static str) -> Self {
        Self { name, rules: BTreeMap::new() }
    }

    fn follow(&mut self, change: &Changes<'a>) {
        let name = self.name;
        let key = |(rank, effects): &Effects<'a>| {
            let (_, denies) = effects.iter().flatten().find(|(of, _)| *of == name)?;
            Some((*rank, *denies))
        };
        for key in change.label_begins.iter().filter_map(key) {
            *self.rules.entry(key).or_default() += 1;
        }
        for key in change.label_ends.iter().filter_map(key) {
            match self.rules.get_mut(&key) {
                Some(ranges) if *ranges > 1 => *ranges -= 1,
                _ => drop(self.rules.remove(&key)),
            }
        }
    }

    /// Of several rules that give the label, the rule with the highest index counts.
    fn denies(&self) -> bool {
        self.rules.last_key_value().is_some_and(|((_, denies), _)| *denies)
    }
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
        false => format!("the keys from {} on", ShownKey::of_border(start)),
    };
    if count(|role| matches!(role, RuleRole::Leader | RuleRole::Voter)) == 0 {
        return Err(format!("no rule would ask for a voter that can lead for {}", from()));
    }
    match count(|role| role == RuleRole::Leader) {
        0 | 1 => Ok(()),
        leaders => Err(format!("rules would ask for {leaders} leaders for {}", from())),
    }
}
