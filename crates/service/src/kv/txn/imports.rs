//! Records that come into a region past its log are made known here by the service for imports.

use base::{RegionId, TimeStamp};

use super::TxnService;

impl TxnService {
    /// Records up to `ts` may have come into the region by no command. To be called before anybody
    /// is told that they are there.
    pub fn imported(&self, region: RegionId, ts: TimeStamp) {
        self.state(region).scheduler.imported(region, ts);
    }
}
