//! After a restore or an unsafe recovery, no number is given out that a client may have seen.

use std::sync::atomic::Ordering;

use base::{RegionId, TimeStamp};
use placement::{Change, Placement, PlacementError};

use super::{HostError, NotPlacementLeader, PlacementHost, Turn};

impl PlacementHost {
    /// After an unsafe recovery of the system region, the leader's first write skips the numbers of
    /// lost writes. A new leader gives out no timestamp and no revision before it has written.
    /// Returns the turn, unless it was used up.
    pub(super) async fn pass_lost_writes(&self, turn: Turn) -> Result<Option<Turn>, HostError> {
        let view = self.store().views().get(RegionId::SYSTEM);
        let term = view.filter(|view| view.leads_after_loss).map(|view| view.term);
        let Some(term) = term.filter(|term| *term != self.0.skipped_in.load(Ordering::SeqCst))
        else {
            return Ok(Some(turn));
        };
        let wall_ms = self.wall_ms();
        let plan = |placement: &Placement, time_ms| placement.pass_lost_writes(wall_ms, time_ms);
        Box::pin(self.skip(turn, plan)).await?;
        self.0.skipped_in.store(term, Ordering::SeqCst);
        Ok(None)
    }

    /// Timestamps go on above those that the cluster of a backup may have given out.
    pub(crate) async fn pass_backup(&self, taken: TimeStamp) -> Result<(), HostError> {
        self.skip(self.turn().await?, |placement, time_ms| placement.pass_backup(taken, time_ms))
            .await
    }

    async fn skip(
        &self,
        turn: Turn,
        plan: impl FnOnce(&Placement, u64) -> Result<Change<Option<TimeStamp>>, PlacementError>,
    ) -> Result<(), HostError> {
        let time_ms = self.time_ms().await;
        let (term, planned) = self.read_in_term(|placement| plan(placement, time_ms))?;
        let Change { rows, reply: Some(skipped) } = planned? else { return Ok(()) };
        let (host, mut leads) = (self.clone(), self.leads());
        // Within the turn, for which those wait who need a timestamp.
        let written = self.runtime().finish(async move {
            let _turn = turn;
            host.write_rows(&rows, term).await?;
            Ok(host.update(|placement| placement.skip_timestamps(skipped))?)
        });
        tokio::select! {
            biased;
            written = written => written.ok_or(NotPlacementLeader)?,
            _ = leads.wait_for(|leads| !*leads) => Err(NotPlacementLeader.into()),
        }
    }
}
