//! Labels of regions: `key=value` on ranges of keys, some of them for a while.
//!
//! Two labels have an effect here: with `schedule=deny` a region moves only out of need, and with
//! `merge_option=deny` a region is not merged. Other labels are only information for clients.

use prost::Message;
use proto::pdpb::ErrorType;

use super::copy::{RulePlan, Rulebook};
use crate::rows::RowKey;
use crate::rulebook::{Book, limits};
use crate::{Change, LabelRule, Placement, PlacementError, RowChanges};

/// Rules whose labels one look takes back.
const ENDED_MAX: usize = 1_024;

impl Rulebook {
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
}

impl Placement {
    /// [`Rulebook::plan_labels`] in one step, for a host that serves nobody meanwhile.
    pub fn change_label_rules(
        &self,
        sets: &[LabelRule],
        deletes: &[String],
        time_ms: u64,
    ) -> Result<Change<()>, PlacementError> {
        self.finish_rule_plan(self.rulebook().plan_labels(sets, deletes, time_ms)?)
    }

    /// Takes labels back whose time is over. A rule without any left goes, too.
    pub(crate) fn end_labels(&self, time_ms: u64, rows: &mut RowChanges) {
        if time_ms < self.rules.ranges.labels_end_ms {
            return;
        }
        let is_over = |rule: &&LabelRule| rule.first_end_ms().is_some_and(|end| end <= time_ms);
        for rule in self.rules.book.labels.values().filter(is_over).take(ENDED_MAX) {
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
