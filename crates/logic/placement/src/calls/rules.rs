//! Calls about placement rules and labels of regions.

use proto::metapb;

use super::{Plan, of_rows};
use crate::rules::fit::{self, RuleFit};
use crate::rules::{LabelRule, PlacementRule, PreparedRules, RuleChange, RulePlan, Rulebook};
use crate::{Placement, RegionInfo};

impl Placement {
    /// The rules as they are now.
    pub fn rulebook(&self) -> Rulebook {
        self.rules.rulebook(&self.cluster)
    }

    /// The rows of a plan that was made on a [copy](Self::rulebook) in this turn of writing.
    pub fn finish_rule_plan(&self, plan: RulePlan) -> Plan<()> {
        self.require_bootstrap()?;
        self.rules.finish(plan, &self.cluster, &self.config).map(of_rows)
    }

    /// Commits the rows of rules that were prepared in this turn of writing. The change's
    /// [other rows](crate::is_row_of_rules) are committed next.
    pub fn commit_rules(&mut self, prepared: &mut PreparedRules) {
        self.rules.commit(prepared);
        self.scheduling.hurry_turn();
    }

    /// [`Rulebook::plan`] in one step, for a host that serves nobody meanwhile.
    pub fn change_rules(&self, changes: &[RuleChange]) -> Plan<()> {
        self.require_bootstrap()?;
        self.finish_rule_plan(self.rulebook().plan(changes)?)
    }

    /// [`Rulebook::plan_labels`] in one step, for a host that serves nobody meanwhile.
    pub fn change_label_rules(
        &self,
        sets: &[LabelRule],
        deletes: &[String],
        time_ms: u64,
    ) -> Plan<()> {
        self.finish_rule_plan(self.rulebook().plan_labels(sets, deletes, time_ms)?)
    }

    /// The replicas of a region that match each of [its rules](crate::Rulebook::rules_of), and the
    /// replicas that match no rule.
    pub fn rule_fit(
        &self,
        region: &RegionInfo,
        rules: &[PlacementRule],
    ) -> (Vec<RuleFit>, Vec<metapb::Peer>) {
        fit::of_region(&self.cluster, region, rules)
    }

    /// Replicas that a region should have.
    pub fn replicas_wanted(&self, region: &RegionInfo) -> usize {
        let ranges = self.rules.ranges();
        let replicas = ranges.at(region).map_or(0, |at| ranges.demands()[at].replicas());
        if replicas == 0 { self.cluster.replicas() } else { replicas }
    }
}
