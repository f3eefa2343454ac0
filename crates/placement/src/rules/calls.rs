//! Placement rules as people and tools set them.

use std::sync::Arc;

use base::KeyRange;
use prost::Message;
use proto::metapb;

use crate::place::Place;
use crate::rows::RowKey;
use crate::rulebook::rule::{self, Ask, PlacementRule, RuleGroup, RuleRole};
use crate::rulebook::{DEFAULT, Rules, default_name};
use crate::settings::REPLICAS_MAX;
use crate::{Change, Placement, PlacementError, RowChanges};

/// One change of the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuleChange {
    /// There is this rule from now on.
    Put(PlacementRule),
    /// There is no rule of this group and id.
    Remove(String, String),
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
    rules: Rules,
    default: PlacementRule,
    rows: RowChanges,
}

impl Draft {
    fn new(now: &Rules) -> Self {
        let rules = now.rules.clone();
        let groups = now.groups.clone();
        let rules = Rules { rules, groups, labels: now.labels.clone(), ..Default::default() };
        Self { rules, default: now.default.clone(), rows: RowChanges::default() }
    }

    fn take(&mut self, change: &RuleChange) {
        match change {
            RuleChange::Put(rule) => self.put(rule),
            RuleChange::Remove(group, id) => self.remove((group.clone(), id.clone())),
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
        if !self.rules.is_stale && default == self.rules.default {
            return;
        }
        let names = &default.location_labels;
        let stores = self.cluster.stores.iter();
        let places = stores.map(|(id, s)| (*id, Arc::new(Place::of(&s.meta.labels, names))));
        self.rules.places = places.collect();
        self.rules.changes += 1;
        match self.rules.compile(&default) {
            Ok(ranges) => self.rules.ranges = ranges,
            Err(why) => tracing::warn!(why, "placement rules without effect"),
        }
        (self.rules.default, self.rules.is_stale) = (default, false);
    }

    /// Every rule, in order of application.
    pub fn rules(&self) -> Vec<PlacementRule> {
        let own = Some(&self.rules.default).filter(|_| self.rules.has_own_default());
        let kept = self.rules.rules.values().filter(|rule| rule.count > 0);
        let mut rules: Vec<PlacementRule> = kept.chain(own).cloned().collect();
        let place = |rule: &PlacementRule| self.rule_group(&rule.group).index;
        rules.sort_by(|a, b| {
            let order = |rule: &PlacementRule| (place(rule), rule.group.clone(), rule.index);
            order(a).cmp(&order(b)).then_with(|| a.id.cmp(&b.id))
        });
        rules
    }

    /// The group of this name; a group without settings of its own gets the default index.
    pub fn rule_group(&self, id: &str) -> RuleGroup {
        let unknown = || RuleGroup { id: id.to_owned(), index: 0, overrides: false };
        self.rules.groups.get(id).cloned().unwrap_or_else(unknown)
    }

    /// The groups that have rules or a place, in their order.
    pub fn rule_groups(&self) -> Vec<RuleGroup> {
        let names = self.rules().into_iter().map(|rule| rule.group);
        let names = names.chain(self.rules.groups.keys().cloned());
        let mut groups: Vec<_> = names.map(|name| self.rule_group(&name)).collect();
        groups.sort_by(|a, b| (a.index, &a.id).cmp(&(b.index, &b.id)));
        groups.dedup();
        groups
    }

    /// Changes rules and groups: all or none. Refused if a rule makes no sense or fits no store, or
    /// if some key would be left without a rule for a voter.
    pub fn change_rules(&self, changes: &[RuleChange]) -> Result<Change<()>, PlacementError> {
        if !self.is_bootstrapped() {
            return Err(PlacementError::NotBootstrapped);
        }
        let mut draft = Draft::new(&self.rules);
        for change in changes {
            if let RuleChange::Put(rule) = change {
                self.check_rule(rule).map_err(PlacementError::refused)?;
            }
            draft.take(change);
        }
        let Draft { rules, default, mut rows } = draft;
        rules.compile(&default).map_err(PlacementError::refused)?;
        self.plan_default(&default, &mut rows)?;
        Ok(Change { rows, reply: () })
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
        if self.rules.has_own_default() {
            return Ok(());
        }
        let text = "the placement rule pd/default was replaced: change the rules instead";
        Err(PlacementError::refused(text))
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
        if KeyRange::new(rule.start.clone(), rule.end.clone()).is_empty() {
            return wrong("no key can be in its range".to_owned());
        }
        let level = &rule.isolation_level;
        if !level.is_empty() && !rule.location_labels.contains(level) {
            return wrong(format!("isolation_level: {level:?} is none of its location_labels"));
        }
        let ask = Ask::of(rule);
        let mut live = self.stores().filter(|store| !store.is_tombstone());
        if !live.any(|store| ask.allows(&store.meta.labels)) {
            return Err(format!("rule '{id}' from rule group '{group}' can not match any store"));
        }
        Ok(())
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
