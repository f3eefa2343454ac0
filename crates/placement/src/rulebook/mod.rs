//! The rules and labels that there are, as rows have them, and what they come to.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::StoreId;
use bytes::Bytes;

use self::labels::LabelRule;
use self::ranges::Ranges;
use self::rule::{PlacementRule, RuleGroup};
use crate::PlacementError;
use crate::place::Place;
use crate::rows::{self, RowKey};

pub(crate) mod fit;
pub(crate) mod labels;
pub(crate) mod ranges;
pub(crate) mod rule;

/// The name of the default rule, as in PD.
pub(crate) const DEFAULT: (&str, &str) = ("pd", "default");

/// All rules and labels.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    /// Rules by group and id. The default rule is here only if a user replaced it, or, with a count
    /// of zero, if a user removed it.
    pub(crate) rules: BTreeMap<(String, String), PlacementRule>,
    pub(crate) groups: BTreeMap<String, RuleGroup>,
    pub(crate) labels: BTreeMap<String, LabelRule>,
    /// The default rule as the settings make it.
    pub(crate) default: PlacementRule,
    /// Rules and labels, compiled by key range.
    pub(crate) ranges: Ranges,
    /// Where the stores are, by the settings' labels.
    pub(crate) places: BTreeMap<StoreId, Arc<Place>>,
    /// Whether an input has changed since `ranges` was compiled.
    pub(crate) is_stale: bool,
    /// How often `ranges` was compiled anew.
    pub(crate) changes: u64,
}

impl Rules {
    pub(crate) fn apply(&mut self, row: &RowKey, value: &Bytes) -> Result<(), PlacementError> {
        self.is_stale = true;
        match row {
            RowKey::Rule(group, id) => {
                let rule = rows::read_message(row, value)?;
                self.rules.insert((group.clone(), id.clone()), rule);
            }
            RowKey::RuleGroup(id) => {
                self.groups.insert(id.clone(), rows::read_message(row, value)?);
            }
            RowKey::RegionLabel(id) => {
                self.labels.insert(id.clone(), rows::read_message(row, value)?);
            }
            _ => unreachable!("callers hand over rows of rules"),
        }
        Ok(())
    }

    pub(crate) fn apply_delete(&mut self, row: &RowKey) {
        self.is_stale = true;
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

    pub(crate) fn compile(&self, default: &PlacementRule) -> Result<Ranges, String> {
        let rules: Vec<_> = self.rules.values().filter(|rule| rule.count > 0).collect();
        let labels: Vec<_> = self.labels.values().collect();
        let own = Some(default).filter(|_| self.has_own_default());
        Ranges::compile(&rules, &self.groups, &labels, own)
    }
}

pub(crate) fn default_name() -> (String, String) {
    (DEFAULT.0.to_owned(), DEFAULT.1.to_owned())
}
