//! Labels of regions: `key=value` on ranges of keys, some of them for a while.
//!
//! Two labels have an effect here: with `schedule=deny` a region moves only out of need, and with
//! `merge_option=deny` a region is not merged. Other labels are only information for clients.

use base::{KeyRange, RegionId};
use prost::Message;
use proto::pdpb::ErrorType;

use crate::rows::RowKey;
use crate::{Change, LabelRule, Placement, PlacementError, RegionLabel, RowChanges};

impl Placement {
    /// The rules of region labels, by id.
    pub fn label_rules(&self) -> impl Iterator<Item = &LabelRule> {
        self.rules.labels.values()
    }

    /// Labels of a region, with the rule that each comes from.
    pub fn region_labels(&self, id: RegionId) -> Vec<(&LabelRule, &RegionLabel)> {
        let Some(region) = self.regions.get(id) else { return Vec::new() };
        let covers = |rule: &&LabelRule| {
            let mut ranges = rule.ranges.iter();
            ranges.any(|range| {
                KeyRange::new(range.start.clone(), range.end.clone()).covers(&region.range())
            })
        };
        let rules = self.label_rules().filter(covers);
        rules.flat_map(|rule| rule.labels.iter().map(move |label| (rule, label))).collect()
    }

    /// Sets and removes rules of region labels: all or none. The time to live of a label counts
    /// from `time_ms` on.
    pub fn change_label_rules(
        &self,
        sets: &[LabelRule],
        deletes: &[String],
        time_ms: u64,
    ) -> Result<Change<()>, PlacementError> {
        if !self.is_bootstrapped() {
            return Err(PlacementError::NotBootstrapped);
        }
        let mut rows = RowChanges::default();
        for id in deletes.iter().filter(|id| self.rules.labels.contains_key(*id)) {
            rows.delete(&RowKey::RegionLabel(id.clone()));
        }
        for rule in sets {
            rule.check().map_err(PlacementError::refused)?;
            let mut rule = rule.clone();
            let mut begun = rule.labels.iter_mut().map(|label| label.begin(time_ms));
            begun.try_for_each(|begun| begun).map_err(PlacementError::refused)?;
            rows.put(&RowKey::RegionLabel(rule.id.clone()), rule.encode_to_vec());
        }
        assert!(rows.len() <= sets.len() + deletes.len(), "one row each");
        Ok(Change { rows, reply: () })
    }

    /// Removes a label rule; fails if the rule does not exist.
    pub fn remove_label_rule(&self, id: &str) -> Result<Change<()>, PlacementError> {
        if !self.rules.labels.contains_key(id) {
            let text = format!("there is no rule {id} of region labels");
            return Err(PlacementError::refused_as(ErrorType::EntryNotFound, text));
        }
        self.change_label_rules(&[], &[id.to_owned()], 0)
    }

    /// Takes labels back whose time is over. A rule without any left goes, too.
    pub(crate) fn end_labels(&self, time_ms: u64, rows: &mut RowChanges) {
        for rule in self.rules.labels.values().filter(|rule| rule.is_over(time_ms)) {
            let key = RowKey::RegionLabel(rule.id.clone());
            let mut rule = rule.clone();
            rule.labels.retain(|label| !(1..=time_ms).contains(&label.ends_ms));
            match rule.labels.is_empty() {
                true => rows.delete(&key),
                false => rows.put(&key, rule.encode_to_vec()),
            }
        }
    }
}
