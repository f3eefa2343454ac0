//! Records that come into a region past its log: fences around them, and the notice that they came.

use std::time::Duration;

use base::{KeyRange, RegionId, TimeStamp};
use node::errors::Refusal;
use node::pd::rewrites;
use proto::kvrpcpb::Context;
use store::{ReadFrom, RegionView};
use txn::mvcc::Reader;

use super::TxnService;
use super::run_command::under;
use super::source::Source;

/// The commands from before a fence get so many pauses to end.
const SETTLE_PAUSES: u32 = 100;
const SETTLE_PAUSE: Duration = Duration::from_millis(2);

/// A fence that is shut. It is taken down on drop.
pub struct ShutFence {
    service: TxnService,
    region: RegionId,
    id: TimeStamp,
}

impl Drop for ShutFence {
    fn drop(&mut self) {
        self.service.state(self.region).scheduler.drop_fence(self.id);
    }
}

impl TxnService {
    /// Records up to `ts` may have come into the region by no command. To be called before anybody
    /// is told that they are there.
    pub fn imported(&self, region: RegionId, ts: TimeStamp) {
        self.state(region).scheduler.imported(region, ts);
    }

    /// Tells listeners that records from the versioned key `first` to `last` have come in without a
    /// fence, perhaps below their resolved timestamps.
    pub async fn report_import(&self, first: &[u8], last: &[u8]) -> Result<(), Refusal> {
        rewrites::imported(&self.shared.link, first, last).await
    }

    /// Raises a fence around `range` (region form). Returns false if transactions are at work
    /// there. `id` is a fresh timestamp.
    pub async fn raise_fence(
        &self,
        context: &Context,
        range: KeyRange,
        id: TimeStamp,
    ) -> Result<bool, Refusal> {
        let target = self.target(context)?;
        let region = target.header.region_id;
        let guard = self.store().guard(&target.header, ReadFrom::Leader).await?;
        let leadership = under(guard.view());
        if !self.state(region).scheduler.raise_fence(id, leadership, range.clone()) {
            return Ok(false);
        }
        let is_free = async {
            if !self.settle_fence(region, id).await {
                return Ok(false);
            }
            let in_memory = self.state(region).scheduler.all_memory_locks(leadership);
            let guard = self.store().guard(&target.header, ReadFrom::Leader).await?;
            let scan = move |reader: &mut Reader<'_>| reader.scan_locks(&range, 1, |_, _| true);
            Ok(Source::new(&target, guard, in_memory)?.read_once(scan).await?.locks.is_empty())
        };
        let is_free: Result<bool, Refusal> = is_free.await;
        if !matches!(is_free, Ok(true)) {
            self.state(region).scheduler.drop_fence(id);
        }
        is_free
    }

    async fn settle_fence(&self, region: RegionId, id: TimeStamp) -> bool {
        for _ in 0..SETTLE_PAUSES {
            let is_settled = self.state(region).scheduler.settle_fence(id);
            match is_settled {
                Some(false) => self.runtime().sleep(SETTLE_PAUSE).await,
                Some(true) => return true,
                None => return false,
            }
        }
        false
    }

    /// Closes the fence's range for the ingestion of records of `commit_ts`. `None`: a transaction
    /// has met the range, or the leader has changed.
    pub fn shut_fence(
        &self,
        id: TimeStamp,
        view: &RegionView,
        commit_ts: TimeStamp,
    ) -> Option<ShutFence> {
        let region = view.region.id;
        let is_shut = self.state(region).scheduler.shut_fence(id, under(view), commit_ts);
        is_shut.then(|| ShutFence { service: self.clone(), region, id })
    }
}
