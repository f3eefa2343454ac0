//! Keeps the versions that a backup reads. The renewals also show that the backup's run lives. Sets
//! how long a killed backup holds back GC, and when its lock on the destination counts as stale.

use std::time::Duration;

use base::TimeStamp;
use placement::backup::HOLDS;
use proto::pontoonpb::Hold;
use proto::pontoonpb::control_request::Task;

use super::{Cluster, Job};
use crate::BackupError;

/// If the command is killed, garbage collection goes on after so many seconds.
const HOLD_S: u32 = 300;

const RENEW_INTERVAL: Duration = Duration::from_secs(1);

/// A run that has not renewed its hold in this time is taken for dead. A mistake costs that run
/// its place, and never a backup.
const SILENCE: Duration = Duration::from_secs(5);

const LOOK_INTERVAL: Duration = Duration::from_millis(250);

fn hold_name(id: &str) -> String {
    format!("{HOLDS}{id}")
}

fn hold(id: &str, ts: TimeStamp, seconds: u32) -> Task {
    Task::Hold(Hold { name: hold_name(id), timestamp: ts.0, seconds })
}

impl<C: Cluster> Job<C> {
    /// Keeps the versions from `ts` on for the backup `id`. Returns false if they are gone already.
    pub(super) async fn hold(&self, id: &str, ts: TimeStamp) -> Result<bool, BackupError> {
        Ok(self.control(hold(id, ts, HOLD_S)).await?.hold_ends_ms > 0)
    }

    /// Never returns. If renewals fail until versions go, the reads say so.
    pub(super) async fn keep_holding<T>(&self, id: &str, ts: TimeStamp) -> T {
        loop {
            self.runtime.sleep(RENEW_INTERVAL).await;
            let _ = self.hold(id, ts).await;
        }
    }

    /// The hold ends by itself if the placement driver does not answer soon.
    pub(super) async fn release(&self, id: &str) {
        self.runtime.timeout(SILENCE, self.control(hold(id, TimeStamp(0), 0))).await;
    }

    /// Whether the run of backup `id` goes on renewing its hold.
    pub(super) async fn is_running(&self, id: &str) -> Result<bool, BackupError> {
        let look = || self.control(Task::LookAtHold(hold_name(id)));
        let first = look().await?.hold_ends_ms;
        let began = self.runtime.now();
        while first > 0 && self.runtime.now().since(began) < SILENCE {
            self.runtime.sleep(LOOK_INTERVAL).await;
            let ends_ms = look().await?.hold_ends_ms;
            if ends_ms != first {
                return Ok(ends_ms > 0);
            }
        }
        Ok(false)
    }
}
