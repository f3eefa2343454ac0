//! Placement rules and labels of regions: which replicas of which keys lie where, as TiDB's
//! placement policies, TiFlash and people ask for it.
//!
//! ```text
//!   rows rule/.., rule_group/.., region_label/.. ──> Rules ── compile ──> Ranges
//!                                                                         from each key on: Demand
//!                                                                              │ fit
//!                                             schedulers: does a region have what it asks for?
//! ```
//!
//! A rule asks for replicas of the keys in its range: their number, their role, and the labels of
//! their stores. Rules apply in the order of their groups and ids. Unless a user sets rules, only
//! the *default rule* applies: `max-replicas` voters anywhere. The default rule is not stored: it
//! is derived from the settings, and changing the rule changes the settings.
//!
//! Labels of regions are `key=value` on ranges of keys, some of them for a while. With
//! `schedule=deny` a region moves only out of need, and with `merge_option=deny` a region is not
//! merged. Other labels are only information for clients.
//!
//! There may be many rules, and timestamps wait while the placement driver is locked. A host
//! therefore lists rules, plans their changes and compiles them on a [`Rulebook`].
//!
//! Invariant: every key has a rule that asks for a voter, and at most one leader. A change after
//! which this would not hold is refused as a whole.

mod book;
mod changes;
pub(crate) mod fit;
mod labels;
mod limits;
mod ranges;
mod rule;
mod rulebook;

use std::collections::BTreeMap;
use std::sync::Arc;

use base::StoreId;
use bytes::Bytes;
use prost::Message;

use self::book::{Book, DEFAULT};
pub use self::changes::{RuleChange, RulePlan};
pub use self::labels::{LabelRange, LabelRule, RegionLabel};
pub(crate) use self::ranges::{Demand, Ranges};
pub(crate) use self::rule::Ask;
pub use self::rule::{ConstraintOp, LabelConstraint, PlacementRule, RuleGroup, RuleRole};
pub use self::rulebook::{PreparedRules, Rulebook};
use crate::cluster::Cluster;
use crate::config::Config;
use crate::labels::Location;
use crate::rows::RowKey;
use crate::{PlacementError, RowChanges};

/// Rules whose labels one round takes back.
const ENDED_MAX: usize = 1_024;

/// All rules and labels, and their effect.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    /// Shared with the copies on which changes are planned and lists are made.
    book: Arc<Book>,
    /// The default rule as the settings make it.
    default: PlacementRule,
    /// Rules and labels, compiled by key range.
    ranges: Ranges,
    /// Where the stores are, by the settings' labels.
    locations: BTreeMap<StoreId, Arc<Location>>,
    /// Whether `book` has changed since `ranges` was compiled.
    is_stale: bool,
    /// Whether a store has changed since `locations` was made.
    has_stale_locations: bool,
    /// How often `ranges` or `locations` have changed.
    changes: u64,
}

impl Rules {
    pub(crate) fn ranges(&self) -> &Ranges {
        &self.ranges
    }

    pub(crate) fn location(&self, store: StoreId) -> Arc<Location> {
        self.locations.get(&store).cloned().unwrap_or_default()
    }

    /// How often the ranges or the locations have changed.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// Applies the put or the deletion of a row. [`refresh`](Self::refresh) gives it its effect.
    pub(crate) fn apply(&mut self, row: &RowKey, value: Option<&Bytes>) -> Result<(), String> {
        self.is_stale = true;
        let book = Arc::make_mut(&mut self.book);
        match value {
            Some(value) => book.apply(row, value)?,
            None => book.apply_delete(row),
        }
        Ok(())
    }

    /// A store's labels may have changed.
    pub(crate) fn store_changed(&mut self) {
        self.has_stale_locations = true;
    }

    /// To be called after each change of rules, labels, settings and stores.
    pub(crate) fn refresh(&mut self, cluster: &Cluster, config: &Config) {
        let default = PlacementRule {
            group: DEFAULT.0.to_owned(),
            id: DEFAULT.1.to_owned(),
            role: RuleRole::Voter.into(),
            count: u32::try_from(cluster.replicas()).expect("it was one"),
            location_labels: config.settings().location_labels.clone(),
            isolation_level: config.settings().isolation_level.clone(),
            ..Default::default()
        };
        let has_new_default = default != self.default;
        if !self.is_stale && !self.has_stale_locations && !has_new_default {
            return;
        }
        let names = &default.location_labels;
        let stores = cluster.records().iter();
        let locations = stores.map(|(id, s)| (*id, Arc::new(Location::of(&s.meta.labels, names))));
        self.locations = locations.collect();
        self.changes += 1;
        if self.is_stale {
            match Ranges::compile(&self.book, &default, false) {
                Ok(ranges) => self.ranges = ranges,
                Err(why) => tracing::warn!(why, "placement rules without effect"),
            }
        } else if has_new_default {
            self.ranges.set_default(&default);
        }
        (self.default, self.is_stale, self.has_stale_locations) = (default, false, false);
    }

    /// The rules as they are now.
    pub(crate) fn rulebook(&self, cluster: &Cluster) -> Rulebook {
        let live = cluster.stores().filter(|store| !store.is_tombstone());
        Rulebook {
            book: self.book.clone(),
            default: self.default.clone(),
            stores: live.map(|store| store.meta.labels.clone()).collect(),
        }
    }

    /// Commits the rows that were prepared in this turn of writing.
    pub(crate) fn commit(&mut self, prepared: &mut PreparedRules) {
        assert!(Arc::ptr_eq(&self.book, &prepared.before), "rules changed out of turn");
        self.book = prepared.after.clone();
        match &mut prepared.ranges {
            Ok(ranges) => std::mem::swap(&mut self.ranges, ranges),
            Err(why) => tracing::warn!(why, "placement rules without effect"),
        }
        if prepared.default != self.default {
            self.ranges.set_default(&self.default);
        }
        self.changes += 1;
    }

    /// The rows of a plan. A plain default rule is kept as settings.
    pub(crate) fn finish(
        &self,
        plan: RulePlan,
        cluster: &Cluster,
        config: &Config,
    ) -> Result<RowChanges, PlacementError> {
        let RulePlan { mut rows, default } = plan;
        let Some(default) = default else { return Ok(rows) };
        let now = &self.default;
        let labels = default.location_labels.join(",");
        let replicas = default.count.to_string();
        let mut changes = Vec::new();
        if default.count != now.count {
            changes.push(("max-replicas", &replicas[..]));
        }
        if default.location_labels != now.location_labels {
            changes.push(("location-labels", &labels[..]));
        }
        if default.isolation_level != now.isolation_level {
            changes.push(("isolation-level", &default.isolation_level[..]));
        }
        rows.extend(config.plan(cluster.meta(), &changes)?);
        Ok(rows)
    }

    /// Fails if a user has made more of the default rule than settings can say.
    pub(crate) fn check_own_default(&self) -> Result<(), PlacementError> {
        if self.book.has_own_default() {
            return Ok(());
        }
        let text = "the placement rule pd/default was replaced: change the rules instead";
        Err(PlacementError::refused(text))
    }

    /// Plans to take labels back whose time is over. A rule without any left goes, too.
    pub(crate) fn plan_expiry(&self, time_ms: u64, rows: &mut RowChanges) {
        if time_ms < self.ranges.labels_end_ms {
            return;
        }
        let is_over = |rule: &&LabelRule| rule.first_end_ms().is_some_and(|end| end <= time_ms);
        for rule in self.book.labels.values().filter(is_over).take(ENDED_MAX) {
            let key = RowKey::RegionLabel(rule.id.clone());
            let mut rule = rule.clone();
            rule.labels.retain(|label| !(1..=time_ms).contains(&label.ends_ms));
            match rule.labels.is_empty() {
                true => rows.delete(&key),
                false => rows.put(&key, rule.encode_to_vec()),
            }
        }
    }

    /// Adds the rows of all rules, groups and labels.
    pub(crate) fn export(&self, rows: &mut RowChanges) {
        for ((group, id), rule) in &self.book.rules {
            rows.put(&RowKey::Rule(group.clone(), id.clone()), rule.encode_to_vec());
        }
        for (id, group) in &self.book.groups {
            rows.put(&RowKey::RuleGroup(id.clone()), group.encode_to_vec());
        }
        for (id, label) in &self.book.labels {
            rows.put(&RowKey::RegionLabel(id.clone()), label.encode_to_vec());
        }
    }
}
