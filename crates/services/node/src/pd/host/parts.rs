//! Calls about any number of regions or keys. They take the placement driver's lock for one part at
//! a time, so that timestamps are given out in between.

use std::time::Duration;

use placement::{Placement, PlacementError};
use proto::pdpb;

use super::{HostError, PlacementHost};

/// Regions or keys of one part: some milliseconds of work.
const PART: usize = 1_024;

/// The lock is not fair: without a pause the next part would get it again.
const PAUSE: Duration = Duration::from_millis(1);

impl PlacementHost {
    /// The results of `work` for each part of `items`; no items are one part.
    pub async fn in_parts<T, R>(
        &self,
        items: &[T],
        mut work: impl FnMut(&mut Placement, &[T]) -> Result<R, PlacementError>,
    ) -> Result<Vec<R>, HostError> {
        let (first, rest) = items.split_at(items.len().min(PART));
        let mut results = vec![self.update(|placement| work(placement, first))??];
        for part in rest.chunks(PART) {
            self.runtime().sleep(PAUSE).await;
            results.push(self.update(|placement| work(placement, part))??);
        }
        Ok(results)
    }

    /// ScatterRegion.
    pub async fn scatter(
        &self,
        mut request: pdpb::ScatterRegionRequest,
    ) -> Result<pdpb::ScatterRegionResponse, HostError> {
        let ids = std::mem::take(&mut request.regions_id);
        let scatter = |placement: &mut Placement, part: &[u64]| {
            request.regions_id = part.to_vec();
            placement.scatter_region(&request)
        };
        let mut replies = self.in_parts(&ids, scatter).await?.into_iter();
        let mut reply = replies.next().expect("there is one part at least");
        reply.failed_regions_id.extend(replies.flat_map(|reply| reply.failed_regions_id));
        let done = ids.len() - reply.failed_regions_id.len();
        if let Some(percentage) = (done * 100).checked_div(ids.len()) {
            reply.finished_percentage = percentage as u64;
        }
        self.look_soon();
        Ok(reply)
    }
}
