//! Plans of changes to placement rules and to the labels of regions.

use prost::Message;
use proto::pdpb::ErrorType;

use super::book::{Book, default_name};
use super::labels::LabelRule;
use super::limits;
use super::ranges::Ranges;
use super::rule::{Ask, PlacementRule, RuleGroup, RuleRole};
use super::rulebook::Rulebook;
use crate::config::settings::REPLICAS_MAX;
use crate::rows::RowKey;
use crate::{PlacementError, RowChanges};

/// Location labels and values of constraints in one rule. A fit of a region reads the whole list.
const NAMES_MAX: usize = 1_024;

/// One change of the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuleChange {
    /// There is this rule from now on.
    Put(PlacementRule),
    /// There is no rule of this group and id.
    Remove(String, String),
    /// The group has no rule whose id begins with this text.
    RemoveNamed(String, String),
    /// The group has this place.
    PutGroup(RuleGroup),
    /// Removes the group's own settings. The group's rules stay.
    RemoveGroup(String),
}

/// A checked change of rules or labels.
#[derive(Debug)]
pub struct RulePlan {
    pub(super) rows: RowChanges,
    /// The default rule, if the change sets it to something that the settings can say.
    pub(super) default: Option<PlacementRule>,
}

/// Whether the rule only says what the settings could say, too.
fn is_plain(rule: &PlacementRule) -> bool {
    let everywhere = rule.start.is_empty() && rule.end.is_empty();
    everywhere && rule.role() == RuleRole::Voter && rule.constraints.is_empty()
}

/// Rules as they will be after some changes.
struct Draft {
    rules: Book,
    default: PlacementRule,
    rows: RowChanges,
}

impl Draft {
    fn take(&mut self, change: &RuleChange) {
        match change {
            RuleChange::Put(rule) => self.put(rule),
            RuleChange::Remove(group, id) => self.remove((group.clone(), id.clone())),
            RuleChange::RemoveNamed(group, prefix) => {
                let named = self.rules.named(&self.default, group, prefix);
                let ids: Vec<String> = named.map(|rule| rule.id.clone()).collect();
                ids.into_iter().for_each(|id| self.remove((group.clone(), id)));
            }
            RuleChange::PutGroup(group) => {
                self.rows.put(&RowKey::RuleGroup(group.id.clone()), group.encode_to_vec());
                self.rules.groups.insert(group.id.clone(), group.clone());
            }
            RuleChange::RemoveGroup(id) => {
                if self.rules.groups.remove(id).is_some() {
                    self.rows.delete(&RowKey::RuleGroup(id.clone()));
                }
            }
        }
    }

    fn put(&mut self, rule: &PlacementRule) {
        let name = (rule.group.clone(), rule.id.clone());
        let key = RowKey::Rule(name.0.clone(), name.1.clone());
        if name == default_name() && is_plain(rule) {
            self.default = rule.clone();
            if self.rules.rules.remove(&name).is_some() {
                self.rows.delete(&key);
            }
            return;
        }
        self.rows.put(&key, rule.encode_to_vec());
        self.rules.rules.insert(name, rule.clone());
    }

    fn remove(&mut self, name: (String, String)) {
        let key = RowKey::Rule(name.0.clone(), name.1.clone());
        if name == default_name() {
            let none = PlacementRule { count: 0, ..self.default.clone() };
            self.rows.put(&key, none.encode_to_vec());
            self.rules.rules.insert(name, none);
        } else if self.rules.rules.remove(&name).is_some() {
            self.rows.delete(&key);
        }
    }
}

impl Rulebook {
    /// Changes rules and groups: all or none. Refused if a rule makes no sense or fits no store, if
    /// some key would be left without a rule for a voter, or beyond a limit.
    pub fn plan(&self, changes: &[RuleChange]) -> Result<RulePlan, PlacementError> {
        let (rules, default) = (Book::clone(&self.book), self.default.clone());
        let mut draft = Draft { rules, default, rows: RowChanges::default() };
        for change in changes {
            if let RuleChange::Put(rule) = change {
                self.check_rule(rule).map_err(PlacementError::refused)?;
            }
            draft.take(change);
        }
        let Draft { rules, default, rows } = draft;
        let adds =
            changes.iter().any(|it| matches!(it, RuleChange::Put(_) | RuleChange::PutGroup(_)));
        if adds {
            limits::check_size(&rules).map_err(PlacementError::refused)?;
        }
        Ranges::compile(&rules, &default, adds).map_err(PlacementError::refused)?;
        Ok(RulePlan { rows, default: (default != self.default).then_some(default) })
    }

    /// Sets and removes rules of region labels: all or none. The time to live of a label counts
    /// from `time_ms` on.
    pub fn plan_labels(
        &self,
        sets: &[LabelRule],
        deletes: &[String],
        time_ms: u64,
    ) -> Result<RulePlan, PlacementError> {
        let mut book = Book::clone(&self.book);
        let mut rows = RowChanges::default();
        for id in deletes.iter().filter(|id| book.labels.remove(*id).is_some()) {
            rows.delete(&RowKey::RegionLabel(id.clone()));
        }
        for rule in sets {
            rule.check().map_err(PlacementError::refused)?;
            let mut rule = rule.clone();
            let mut begun = rule.labels.iter_mut().map(|label| label.begin(time_ms));
            begun.try_for_each(|begun| begun).map_err(PlacementError::refused)?;
            rows.put(&RowKey::RegionLabel(rule.id.clone()), rule.encode_to_vec());
            book.labels.insert(rule.id.clone(), rule);
        }
        if !sets.is_empty() {
            limits::check_size(&book).map_err(PlacementError::refused)?;
        }
        assert!(rows.len() <= sets.len() + deletes.len(), "one row each");
        Ok(RulePlan { rows, default: None })
    }

    /// Removes a label rule; fails if the rule does not exist.
    pub fn plan_label_removal(&self, id: &str) -> Result<RulePlan, PlacementError> {
        if !self.book.labels.contains_key(id) {
            let text = format!("there is no rule {id} of region labels");
            return Err(PlacementError::refused_as(ErrorType::EntryNotFound, text));
        }
        self.plan_labels(&[], &[id.to_owned()], 0)
    }

    fn check_rule(&self, rule: &PlacementRule) -> Result<(), String> {
        let PlacementRule { group, id, count, .. } = rule;
        let wrong = |why: String| Err(format!("rule '{id}' from rule group '{group}': {why}"));
        if group.is_empty() || id.is_empty() {
            return wrong("it needs a group and an id".to_owned());
        }
        if !(1..=REPLICAS_MAX).contains(count) {
            return wrong(format!("it asks for {count} replicas: 1 to {REPLICAS_MAX} can be"));
        }
        if rule.keys().is_empty() {
            return wrong("no key can be in its range".to_owned());
        }
        let values: usize = rule.constraints.iter().map(|one| one.values.len().max(1)).sum();
        let names = values + rule.location_labels.len();
        if names > NAMES_MAX {
            return wrong(format!("it names {names} labels and values: {NAMES_MAX} can be"));
        }
        let level = &rule.isolation_level;
        if !level.is_empty() && !rule.location_labels.contains(level) {
            return wrong(format!("isolation_level: {level:?} is none of its location_labels"));
        }
        let ask = Ask::of(rule);
        if !self.stores.iter().any(|labels| ask.allows(labels)) {
            return Err(format!("rule '{id}' from rule group '{group}' can not match any store"));
        }
        Ok(())
    }
}
