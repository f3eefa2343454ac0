//! Has the old locks that hold subscribers back pushed or ended, once for all subscribers.

use std::collections::BTreeSet;
use std::time::Duration;

use base::{KeyRange, Region, RegionId, TimeStamp};

use crate::{ChangeFeed, locked};

/// Between two passes over a range, unless a pass takes longer.
const PAUSE: Duration = Duration::from_millis(500);

/// The parts of regions that are being passed, or have just been.
pub(crate) type Overdue = BTreeSet<(RegionId, KeyRange)>;

impl ChangeFeed {
    /// Begins a pass over each part that is due.
    pub(crate) fn pass_old_locks(&self, parts: Vec<(Region, KeyRange)>, now: TimeStamp) {
        for (region, range) in parts {
            let part = (region.id, range.clone());
            if !locked(&self.0.overdue).insert(part.clone()) {
                continue;
            }
            let feed = self.clone();
            self.store().runtime().spawn(async move {
                let runtime = feed.store().runtime();
                let pass = async {
                    let began = runtime.now();
                    feed.0.old_locks.pass(&region, range, now, Some(now)).await;
                    runtime.sleep(runtime.now().since(began).clamp(PAUSE, 4 * PAUSE)).await;
                };
                tokio::select! {
                    biased;
                    () = feed.closed() => {}
                    () = Box::pin(pass) => {}
                }
                locked(&feed.0.overdue).remove(&part);
            });
        }
    }
}
