//! Placement rules as people and tools set them.

use std::sync::Arc;

use prost::Message;
use proto::metapb;

use super::copy::{RulePlan, Rulebook};
use crate::place::Place;
use crate::rows::RowKey;
use crate::rulebook::ranges::Ranges;
use crate::rulebook::rule::{self, Ask, PlacementRule, RuleGroup, RuleRole};
use crate::rulebook::{Book, DEFAULT, default_name, limits};
use crate::settings::REPLICAS_MAX;
use crate::{Change, Placement, PlacementError, RowChanges};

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

    fn check_rule(&self, rule: &PlacementRule) -> Result<(), String> {
        let PlacementRule { group, id, count, .. } = rule;
        let wrong = |why: String| Err(format!("rule '{id}' from rule group '{group}': {why}"));
        if group.is_empty() || id.is_empty() {
            return wrong("it needs a group and an id".to_owned());
        }
        if !(1..=REPLICAS_MAX).contains(count) {
            return wrong(format!("it asks for {count} copies: 1 to {REPLICAS_MAX} can be"));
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

impl Placement {
    fn default_rule(&self) -> PlacementRule {
        let settings = self.settings();
        PlacementRule {
            group: DEFAULT.0.to_owned(),
            id: DEFAULT.1.to_owned(),
            role: RuleRole::Voter.into(),
            count: u32::try_from(self.wanted_copies()).expect("it was one"),
            location_labels: settings.location_labels.clone(),
            isolation_level: settings.isolation_level.clone(),
            ..Default::default()
        }
    }

    /// After each change of rules, labels, settings and stores.
    pub(crate) fn refresh_rules(&mut self) {
        let default = self.default_rule();
        let rules = &mut self.rules;
        let has_new_default = default != rules.default;
        if !rules.is_stale && !rules.has_stale_places && !has_new_default {
            return;
        }
        let names = &default.location_labels;
        let stores = self.cluster.stores.iter();
        let places = stores.map(|(id, s)| (*id, Arc::new(Place::of(&s.meta.labels, names))));
        rules.places = places.collect();
        rules.changes += 1;
        if rules.is_stale {
            match Ranges::compile(&rules.book, &default, false) {
                Ok(ranges) => rules.ranges = ranges,
                Err(why) => tracing::warn!(why, "placement rules without effect"),
            }
        } else if has_new_default {
            rules.ranges.set_default(&default);
        }
        (rules.default, rules.is_stale, rules.has_stale_places) = (default, false, false);
    }

    /// The rows of a plan that was made on a [copy](Self::rulebook) in this turn of writing.
    pub fn finish_rule_plan(&self, plan: RulePlan) -> Result<Change<()>, PlacementError> {
        if !self.is_bootstrapped() {
            return Err(PlacementError::NotBootstrapped);
        }
        let RulePlan { mut rows, default } = plan;
        if let Some(default) = default {
            self.plan_default(&default, &mut rows)?;
        }
        Ok(Change { rows, reply: () })
    }

    /// [`Rulebook::plan`] in one step, for a host that serves nobody meanwhile.
    pub fn change_rules(&self, changes: &[RuleChange]) -> Result<Change<()>, PlacementError> {
        if !self.is_bootstrapped() {
            return Err(PlacementError::NotBootstrapped);
        }
        self.finish_rule_plan(self.rulebook().plan(changes)?)
    }

    /// A plain default rule is kept as settings.
    fn plan_default(
        &self,
        default: &PlacementRule,
        rows: &mut RowChanges,
    ) -> Result<(), PlacementError> {
        let now = &self.rules.default;
        let labels = default.location_labels.join(",");
        let copies = default.count.to_string();
        let mut changes = Vec::new();
        if default.count != now.count {
            changes.push(("max-replicas", &copies[..]));
        }
        if default.location_labels != now.location_labels {
            changes.push(("location-labels", &labels[..]));
        }
        if default.isolation_level != now.isolation_level {
            changes.push(("isolation-level", &default.isolation_level[..]));
        }
        rows.extend(self.plan_settings(&changes)?);
        Ok(())
    }

    /// Whether somebody has made something else of the default rule than settings can say.
    pub(crate) fn check_own_default(&self) -> Result<(), PlacementError> {
        if self.rules.book.has_own_default() {
            return Ok(());
        }
        let text = "the placement rule pd/default was replaced: change the rules instead";
        Err(PlacementError::refused(text))
    }

    /// Whether a store has all labels that say where it is, and no others: with
    /// `strictly-match-label` a store is let in only so.
    pub(crate) fn check_labels(&self, store: &metapb::Store) -> Result<(), PlacementError> {
        let settings = self.settings();
        let is_own = |key: &str| crate::store_admission::is_own_label(key);
        if !settings.strict_labels || rule::only_learns(&store.labels) {
            return Ok(());
        }
        let names = &settings.location_labels;
        let has = |name: &&String| rule::value_of(&store.labels, name).is_some();
        if let Some(name) = names.iter().find(|name| !has(name)) {
            let text = format!("store {} lacks the label {name}: strictly-match-label", store.id);
            return Err(PlacementError::refused(text));
        }
        let known = |key: &str| names.iter().any(|name| name.eq_ignore_ascii_case(key));
        let mut labels = store.labels.iter().map(|label| &label.key[..]);
        match labels.find(|key| !known(key) && !is_own(key)) {
            Some(key) => {
                let text = format!(
                    "store {} has the label {key}, which is none of the location-labels: \
                     strictly-match-label",
                    store.id
                );
                Err(PlacementError::refused(text))
            }
            None => Ok(()),
        }
    }
}
