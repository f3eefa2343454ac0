//! The continuous backup: a log of all committed changes, in the formats of BR's log backup.
//!
//! ```text
//!   the placement driver's node:  watch of all keys ──▶ writer ──▶ segments: parts, then an index
//!                                 schedule: a full backup now and then; old files go
//!   pontoon ctl restore --at:     history ──▶ a full backup, then the segments up to that time
//! ```
//!
//! | module | subject |
//! | --- | --- |
//! | `writer`, `doubts` | from a watch to segments; deletions that have overtaken the watch |
//! | `schedule`, `br` | the cluster's own task, and a task that BR has put into etcd |
//! | `maintenance` | a schedule's routine work on its destination: surveys, merges, deletions |
//! | `local_cluster` | the node as a client of its cluster |
//! | `service` | `logbackup.LogBackup`, for TiDB's advancer |
//!
//! [`backup::log`] has the files, and reads them for a restore. [`Intervals`], in this file, has
//! the times and sizes.
//!
//! Invariants:
//! 1. An index has all changes of its span, which its name tells, and is written after its parts.
//! 2. A time can be restored only if indexes cover all time since a full backup. An import ends a
//!    span just below its timestamp, and the next span begins above that timestamp.
//! 3. Garbage collection is held at the last index, for at most a day.
//! 4. The cluster records how far it will write before it writes. A log that reaches further is
//!    that of a copy of the cluster, and is left alone.
//! 5. An index that a time still needs is deleted only if a whole index covers its span.
//!
//! Two writers at once, as after a change of the leader, write equal changes for equal times.

mod br;
mod doubts;
mod local_cluster;
mod maintenance;
mod schedule;
mod service;
mod writer;

use std::time::Duration;

use futures_util::future::join;
use node::pd::host::LogStatuses;
use runtime::Task;
use tokio::sync::watch;

pub use self::local_cluster::Node;
pub use self::service::server;

/// Garbage collection waits so long for a log that does not move, as it does in TiKV.
const HOLD_TIME: Duration = Duration::from_secs(24 * 3_600);

/// The times and sizes of the continuous backup.
#[derive(Clone, Copy, Debug)]
pub struct Intervals {
    /// Between two indexes, and between two tries after a failure.
    pub flush: Duration,
    /// Between two looks at the schedule and at BR's task.
    pub look: Duration,
    /// After an import, the full backup waits until no further import has come for so long.
    pub quiet: Duration,
    /// A segment ends early with so many bytes.
    pub segment_bytes: usize,
}

impl Default for Intervals {
    fn default() -> Self {
        let [flush, look, quiet] = [5, 1, 10].map(Duration::from_secs);
        Self { flush, look, quiet, segment_bytes: 16 << 20 }
    }
}

/// The task that keeps the logs while the placement driver runs here, until `closed` turns true.
pub fn task(node: Node, pace: Intervals, mut closed: watch::Receiver<bool>) -> Task {
    Box::pin(async move {
        let host = node.link.host().clone();
        let lead = async {
            let mut leads = host.leads();
            while leads.wait_for(|leads| *leads).await.is_ok() {
                let logs = join(schedule::follow(&node, pace), br::follow(&node, pace));
                tokio::select! {
                    biased;
                    _ = leads.wait_for(|leads| !*leads) => {}
                    _ = Box::pin(logs) => {}
                }
                *host.log_statuses() = LogStatuses::default();
            }
        };
        tokio::select! {
            biased;
            _ = closed.wait_for(|is_closed| *is_closed) => {}
            () = lead => {}
        }
    })
}
