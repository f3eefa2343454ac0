//! After a restore or an unsafe recovery, no number is given out that a client may have seen.

use std::sync::atomic::Ordering;

use base::TimeStamp;
use placement::{Change, Placement, PlacementError};

use super::{HostError, NotPlacementLeader, PlacementHost, Turn};

impl PlacementHost {
    /// The system region is about to go on without replicas that may have had later writes. If the
    /// placement driver then runs here, its first write skips their numbers. A new leader gives out
    /// neither a timestamp nor a revision before it has written.
    pub fn expect_lost_writes(&self) {
        self.0.lost_at_ms.store(self.wall_ms(), Ordering::SeqCst);
    }

    /// Returns the turn, unless it was used up for lost writes.
    pub(super) async fn pass_lost_writes(&self, turn: Turn) -> Result<Option<Turn>, HostError> {
        let lost_at_ms = self.0.lost_at_ms.load(Ordering::SeqCst);
        if lost_at_ms == 0 {
            return Ok(Some(turn));
        }
        let plan = |placement: &Placement, time_ms| placement.pass_lost_writes(lost_at_ms, time_ms);
        Box::pin(self.skip(turn, plan)).await?;
        self.0.lost_at_ms.store(0, Ordering::SeqCst);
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
