//! What a seed decides about backups.

use std::time::Duration;

use backup_api::log::Intervals;
use txn::ApiVersion;

use crate::cluster::platform::bucket::Bucket;
use crate::cluster::platform::ms;

/// How long old versions stay: backups meet both kept and collected history.
pub(crate) const LIFE_TIME: Duration = Duration::from_secs(6);

/// The part of a cluster's plan that is about backups.
#[derive(Clone, Debug)]
pub(crate) struct BackupPlan {
    pub(crate) api: ApiVersion,
    pub(crate) bucket: Bucket,
    pub(crate) page_bytes: u64,
    pub(crate) is_encrypted: bool,
    /// The nodes follow a schedule of backups.
    pub(crate) has_log: bool,
}

impl BackupPlan {
    /// The pace of the nodes' own backups, if they take any.
    pub(crate) fn pace(&self) -> Option<Intervals> {
        let segment_bytes = self.page_bytes as usize;
        self.has_log.then_some(Intervals {
            flush: ms(1_000),
            look: ms(500),
            quiet: ms(1_000),
            segment_bytes,
        })
    }
}
