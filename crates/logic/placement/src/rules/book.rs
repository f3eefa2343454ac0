//! The rules, groups and labels that users have set, as rows have them.

use std::collections::BTreeMap;

use base::KeyRange;
use bytes::Bytes;

use super::labels::LabelRule;
use super::rule::{PlacementRule, RuleGroup};
use crate::rows::{self, RowKey};

/// The name of the default rule, as in PD.
pub(super) const DEFAULT: (&str, &str) = ("pd", "default");

/// The rules, groups and labels that people have set.
#[derive(Clone, Debug, Default)]
pub(super) struct Book {
    /// Rules by group and id. The default rule is here only if a user replaced it, or, with a count
    /// of zero, if a user removed it.
    pub(super) rules: BTreeMap<(String, String), PlacementRule>,
    pub(super) groups: BTreeMap<String, RuleGroup>,
    pub(super) labels: BTreeMap<String, LabelRule>,
}

impl Book {
    pub(super) fn apply(&mut self, row: &RowKey, value: &Bytes) -> Result<(), String> {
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

    pub(super) fn apply_delete(&mut self, row: &RowKey) {
        match row {
            RowKey::Rule(group, id) => drop(self.rules.remove(&(group.clone(), id.clone()))),
            RowKey::RuleGroup(id) => drop(self.groups.remove(id)),
            RowKey::RegionLabel(id) => drop(self.labels.remove(id)),
            _ => unreachable!("callers hand over rows of rules"),
        }
    }

    pub(super) fn has_own_default(&self) -> bool {
        !self.rules.contains_key(&default_name())
    }

    /// The rules in effect, with the default rule if that is as the settings make it.
    pub(super) fn all<'a>(
        &'a self,
        default: &'a PlacementRule,
    ) -> impl Iterator<Item = &'a PlacementRule> {
        let own = Some(default).filter(|_| self.has_own_default());
        self.rules.values().filter(|rule| rule.count > 0).chain(own)
    }

    /// Those of [`all`](Self::all) that are of a group, and whose ids begin with `prefix`.
    pub(super) fn named<'a>(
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
    pub(super) fn place_of<'a>(&self, rule: &'a PlacementRule) -> (i64, &'a str, i64, &'a str) {
        let group = self.groups.get(&rule.group).map_or(0, |group| group.index);
        (group, &rule.group, rule.index, &rule.id)
    }

    /// Whether the rule's group overrides earlier groups.
    pub(super) fn group_overrides(&self, rule: &PlacementRule) -> bool {
        self.groups.get(&rule.group).is_some_and(|group| group.overrides)
    }
}

/// The keys between two bounds. Rounded bounds hold the same encoded keys, and all clients can read
/// them as borders of regions.
pub(super) fn keys_between(start: &Bytes, end: &Bytes, is_rounded: bool) -> KeyRange {
    let bound = |key: &Bytes| match is_rounded && !key.is_empty() {
        true => base::border_from(key),
        false => key.clone(),
    };
    KeyRange::new(bound(start), bound(end))
}

pub(super) fn default_name() -> (String, String) {
    (DEFAULT.0.to_owned(), DEFAULT.1.to_owned())
}
