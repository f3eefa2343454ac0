//! Placement rules and region labels. Work that grows with their number runs on a copy and on
//! another thread, so neither timestamps nor the network wait for it.

use placement::{Placement, PlacementError, PreparedRules, RowChanges, RulePlan, Rulebook};

use super::{HostError, NotPlacementLeader, PlacementHost};

impl PlacementHost {
    /// Answers from the rules as they are now.
    pub async fn read_rules<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Rulebook) -> R + Send + 'static,
    ) -> Result<R, NotPlacementLeader> {
        let book = self.read(Placement::rulebook)?;
        self.runtime().block(move || read(&book)).await.ok_or(NotPlacementLeader)
    }

    /// [`write`](Self::write) for rules, which change only in the turn of a write.
    pub async fn write_rules(
        &self,
        plan: impl FnOnce(&Rulebook) -> Result<RulePlan, PlacementError> + Send + 'static,
    ) -> Result<(), HostError> {
        let turn = self.turn().await?;
        let (term, is_founded) = self.read_in_term(Placement::is_bootstrapped)?;
        if !is_founded {
            return Err(PlacementError::NotBootstrapped.into());
        }
        let plan = self.read_rules(plan).await??;
        let change = self.read(|placement| placement.finish_rule_plan(plan))??;
        self.carry_out(turn, term, change).await
    }

    /// Compiles the rules as they are after `rows`, if these change any.
    pub(super) async fn prepare_rules(
        &self,
        rows: &RowChanges,
    ) -> Result<Option<PreparedRules>, NotPlacementLeader> {
        if !rows.iter().any(|(key, _)| placement::is_row_of_rules(key)) {
            return Ok(None);
        }
        let rows = rows.clone();
        self.read_rules(move |book| book.clone().prepare(&rows)).await.map(Some)
    }
}
