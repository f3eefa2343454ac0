//! A copy of the rules, for work that takes long: the placement driver is not held up by it.
//!
//! ```text
//!   locked      rulebook()            finish_rule_plan()               commit_rules()
//!   not locked      └─> plan ─> RulePlan ─┘   └─> rows, applied ─> prepare ─┘
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use base::KeyRange;
use proto::metapb::StoreLabel;

use super::book::Book;
use super::labels::{LabelRule, RegionLabel};
use super::ranges::{Demand, Ranges, applied};
use super::rule::{Ask, PlacementRule, RuleGroup};
use crate::RowChanges;
use crate::rows::{RowKey, is_row_of_rules};

/// The rules and labels of one moment. Cheap to take.
#[derive(Clone, Debug)]
pub struct Rulebook {
    pub(super) book: Arc<Book>,
    pub(super) default: PlacementRule,
    /// The labels of each store that is no tombstone.
    pub(super) stores: Vec<Vec<StoreLabel>>,
}

/// The rules after some rows, compiled. After the commit this holds the earlier rules, to be
/// dropped without the lock.
#[derive(Debug)]
pub struct PreparedRules {
    pub(super) before: Arc<Book>,
    pub(super) after: Arc<Book>,
    pub(super) default: PlacementRule,
    pub(super) ranges: Result<Ranges, String>,
}

impl Rulebook {
    /// Applies the rows of rules among `rows`, and compiles the result.
    pub fn prepare(self, rows: &RowChanges) -> PreparedRules {
        let mut book = Book::clone(&self.book);
        for (key, value) in rows.iter().filter(|(key, _)| is_row_of_rules(key)) {
            let row = RowKey::parse(key).expect("the row was planned here");
            match value {
                Some(value) => book.apply(&row, value).expect("the row was planned here"),
                None => book.apply_delete(&row),
            }
        }
        let ranges = Ranges::compile(&book, &self.default, false);
        PreparedRules { before: self.book, after: Arc::new(book), default: self.default, ranges }
    }

    /// Why the rules of `rows` would protect some key less than the default rule alone does.
    pub(crate) fn harm_of(self, rows: &RowChanges) -> Option<String> {
        let (stores, default) = (self.stores.clone(), Ask::of(&self.default));
        let PreparedRules { after, ranges, .. } = self.prepare(rows);
        if !after.has_own_default() {
            return Some("they replace the rule pd/default".to_owned());
        }
        let harm = |demand: &Demand| {
            let voters = || demand.asks.iter().filter(|ask| ask.votes());
            let count: usize = voters().map(|ask| ask.count).sum();
            let lacks_store = |ask: &&Ask| !stores.iter().any(|labels| ask.allows(labels));
            if demand.asks.is_empty() {
                None
            } else if count < default.count {
                Some(format!("some keys would have {count} of {} voters", default.count))
            } else if !voters().all(|ask| ask.spreads_like(&default)) {
                Some("some keys would lose the location-labels or the isolation-level".to_owned())
            } else {
                voters().find(lacks_store).map(|ask| format!("no store can be a {}", ask.text()))
            }
        };
        ranges.map_or_else(Some, |ranges| ranges.demands().iter().find_map(harm))
    }

    /// The rules that pass `wanted`, in order of application.
    pub fn rules(&self, wanted: impl Fn(&PlacementRule) -> bool) -> Vec<&PlacementRule> {
        let mut rules: Vec<_> = self.book.all(&self.default).filter(|rule| wanted(rule)).collect();
        rules.sort_by_cached_key(|rule| self.book.place_of(rule));
        rules
    }

    /// The rules of a group, in order of application.
    pub fn rules_of_group<'a>(&'a self, group: &'a str) -> Vec<&'a PlacementRule> {
        let mut rules: Vec<_> = self.book.named(&self.default, group, "").collect();
        rules.sort_by_key(|rule| (rule.index, &rule.id));
        rules
    }

    /// The rules that apply to all keys of a range, in their order.
    pub fn rules_of(&self, range: &KeyRange) -> Vec<&PlacementRule> {
        let valid = self.rules(|rule| rule.keys().covers(range));
        applied(valid.into_iter(), |rule| self.book.group_overrides(rule))
    }

    /// The group of this name; a group without settings of its own gets the default index.
    pub fn group(&self, id: &str) -> RuleGroup {
        let unknown = || RuleGroup { id: id.to_owned(), index: 0, overrides: false };
        self.book.groups.get(id).cloned().unwrap_or_else(unknown)
    }

    /// The groups that have rules or a place, in their order.
    pub fn groups(&self) -> Vec<RuleGroup> {
        let names = self.book.all(&self.default).map(|rule| &rule.group);
        let names: BTreeSet<&String> = names.chain(self.book.groups.keys()).collect();
        let mut groups: Vec<_> = names.into_iter().map(|name| self.group(name)).collect();
        groups.sort_by_key(|group| group.index);
        groups
    }

    /// The rules of region labels, by id.
    pub fn label_rules(&self) -> impl Iterator<Item = &LabelRule> {
        self.book.labels.values()
    }

    /// The labels that hold for all keys of a range.
    pub fn labels_of(&self, range: &KeyRange) -> Vec<&RegionLabel> {
        let rules = self.label_rules().filter(|rule| rule.keys().any(|keys| keys.covers(range)));
        rules.flat_map(|rule| &rule.labels).collect()
    }
}
