//! The rules and labels that there are, as rows have them, and what they come to.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{KeyRange, StoreId};
use bytes::Bytes;

use self::labels::LabelRule;
use self::ranges::Ranges;
use self::rule::{PlacementRule, RuleGroup};
use crate::place::Place;
use crate::rows::{self, RowKey};

pub(crate) mod fit;
pub(crate) mod labels;
pub(crate) mod limits;
pub(crate) mod ranges;
pub(crate) mod rule;

/// The name of the default rule, as in PD.
pub(crate) const DEFAULT: (&str, &str) = ("pd", "default");

/// The rules, groups and labels that people have set.
#[derive(Clone, Debug, Default)]
pub(crate) struct Book {
    /// Rules by group and id. The default rule is here only if a user replaced it, or, with a count
    /// of zero, if a user removed it.
    pub(crate) rules: BTreeMap<(String, String), PlacementRule>,
    pub(crate) groups: BTreeMap<String, RuleGroup>,
    pub(crate) labels: BTreeMap<String, LabelRule>,
}

/// All rules and labels, and their effect.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    /// Shared with the copies on which changes are planned and lists are made.
    pub(crate) book: Arc<Book>,
    /// The default rule as the settings make it.
    pub(crate) default: PlacementRule,
    /// Rules and labels, compiled by key range.
    pub(crate) ranges: Ranges,
    /// Where the stores are, by the settings' labels.
    pub(crate) places: BTreeMap<StoreId, Arc<Place>>,
    /// Whether `book` has changed since `ranges` was compiled.
    pub(crate) is_stale: bool,
    /// Whether a store has changed since `places` was made.
    pub(crate) has_stale_places: bool,
    /// How often `ranges` or `places` have changed.
    pub(crate) changes: u64,
}

impl Rules {
    /// The book, for a change after which it is compiled anew.
    pub(crate) fn book_mut(&mut self) -> &mut Book {
        self.is_stale = true;
        Arc::make_mut(&mut self.book)
    }
}

impl Book {
    pub(crate) fn apply(&mut self, row: &RowKey, value: &Bytes) -> Result<(), String> {
        match row {
            RowKey::Rule(group, id) => {
                let rule = rows::read_message(value)?;
                self.rules.insert((group.clone(), id.clone()), rule);
            }
            RowKey::RuleGroup(id) => {
                self.groups.insert(id.clone(), rows::read_message(value)?);
            }
            RowKey::RegionLabel(id) => {
                self.labels.insert(id.clone(), rows::read_message(value)?);
            }
            _ => unreachable!("callers hand over rows of rules"),
        }
        Ok(())
    }

    pub(crate) fn apply_delete(&mut self, row: &RowKey) {
        match row {
            RowKey::Rule(group, id) => drop(self.rules.remove(&(group.clone(), id.clone()))),
            RowKey::RuleGroup(id) => drop(self.groups.remove(id)),
            RowKey::RegionLabel(id) => drop(self.labels.remove(id)),
            _ => unreachable!("callers hand over rows of rules"),
        }
    }

    pub(crate) fn has_own_default(&self) -> bool {
        !self.rules.contains_key(&default_name())
    }

    /// The rules in effect, with the default rule if that is as the settings make it.
    pub(crate) fn all<'a>(
        &'a self,
        default: &'a PlacementRule,
    ) -> impl Iterator<Item = &'a PlacementRule> {
        let own = Some(default).filter(|_| self.has_own_default());
        self.rules.values().filter(|rule| rule.count > 0).chain(own)
    }

    /// Those of [`all`](Self::all) that are of a group, and whose ids begin with `prefix`.
    pub(crate) fn named<'a>(
        &'a self,
        default: &'a PlacementRule,
        group: &'a str,
        prefix: &'a str,
    ) -> impl Iterator<Item = &'a PlacementRule> {
        let is_meant = move |it: &&PlacementRule| it.group == group && it.id.starts_with(prefix);
        let own = Some(default).filter(is_meant).filter(|_| self.has_own_default());
        let from = self.rules.range((group.to_owned(), prefix.to_owned())..);
        from.map(|(_, rule)| rule).take_while(is_meant).filter(|rule| rule.count > 0).chain(own)
    }

    /// The rule's place in the order in which rules apply.
    pub(crate) fn place_of<'a>(&self, rule: &'a PlacementRule) -> (i64, &'a str, i64, &'a str) {
        let group = self.groups.get(&rule.group).map_or(0, |group| group.index);
        (group, &rule.group, rule.index, &rule.id)
    }

    /// Whether the rule's group overrides earlier groups.
    pub(crate) fn group_overrides(&self, rule: &PlacementRule) -> bool {
        self.groups.get(&rule.group).is_some_and(|group| group.overrides)
    }
}

/// The keys between two bounds. Rounded bounds hold the same encoded keys, and all clients can read
/// them as borders of regions.
pub(crate) fn keys_between(start: &Bytes, end: &Bytes, is_rounded: bool) -> KeyRange {
    let bound = |key: &Bytes| match is_rounded && !key.is_empty() {
        true => base::border_from(key),
        false => key.clone(),
    };
    KeyRange::new(bound(start), bound(end))
}

pub(crate) fn default_name() -> (String, String) {
    (DEFAULT.0.to_owned(), DEFAULT.1.to_owned())
}
