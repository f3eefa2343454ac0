//! The placement driver's part in the change feed and in the continuous backup.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::pontoonpb::{ControlResponse, LogStatus, Rewrite};
use tokio::sync::{Notify, watch};

use super::{HostError, NotPlacementLeader, PlacementHost};

/// A question for resolved timestamps waits so long for the stores.
const GATHER_WAIT: Duration = Duration::from_secs(7);

/// The status of the continuous backups that run here.
#[derive(Clone, Debug, Default)]
pub struct LogStatuses {
    /// Of the cluster's own schedule.
    pub scheduled: Option<LogStatus>,
    /// Of a task that BR has started.
    pub of_br: Option<LogStatus>,
}

#[derive(Default)]
pub(super) struct Changes {
    /// Held from a rewrite's timestamp until its row is applied, and by each tick. So no tick lies
    /// above a rewrite that the tick does not bring.
    order: Arc<tokio::sync::Mutex<()>>,
    statuses: Mutex<LogStatuses>,
    /// Those who wait for the next gathering of resolved timestamps listen to this sender.
    askers: Mutex<watch::Sender<()>>,
    asked: Notify,
}

impl PlacementHost {
    /// A timestamp, and the rewrites between `after` and that timestamp.
    pub(crate) async fn tick(&self, after: u64) -> Result<ControlResponse, HostError> {
        let _order = self.0.changes.order.lock().await;
        let now = self.timestamps(1).await?;
        Ok(self.read(|placement| placement.tick(after, now))?)
    }

    /// Records a rewrite under a new timestamp.
    pub(crate) async fn note_rewrite(
        &self,
        rewrite: Rewrite,
    ) -> Result<ControlResponse, HostError> {
        let host = self.clone();
        let note = async move {
            let _order = host.0.changes.order.clone().lock_owned().await;
            host.wait_until_loaded().await;
            let first_term = host.term();
            let rewrite = Rewrite { timestamp: host.timestamps(1).await?.0, ..rewrite };
            let turn = host.turn().await?;
            let (term, change) = host.read_in_term(|placement| placement.note_rewrite(&rewrite))?;
            // Another leader may have ticked in between.
            if first_term != Some(term) {
                return Err(NotPlacementLeader.into());
            }
            host.carry_out(turn, term, change).await
        };
        self.runtime().finish(note).await.ok_or(NotPlacementLeader)?
    }

    /// The status of the continuous backups; none unless the placement driver runs here.
    pub fn log_statuses(&self) -> MutexGuard<'_, LogStatuses> {
        self.0.changes.statuses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns when the stores that answer have told the placement driver here their resolved
    /// timestamps as of this call.
    pub async fn gather_resolved(&self) {
        let mut answered = self.askers().subscribe();
        self.0.changes.asked.notify_one();
        self.runtime().timeout(GATHER_WAIT, answered.changed()).await;
    }

    /// Waits for a call of [`gather_resolved`](Self::gather_resolved). The callers so far go on
    /// when the result is dropped.
    pub async fn resolved_wanted(&self) -> watch::Sender<()> {
        self.0.changes.asked.notified().await;
        std::mem::take(&mut *self.askers())
    }

    fn askers(&self) -> MutexGuard<'_, watch::Sender<()>> {
        self.0.changes.askers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
