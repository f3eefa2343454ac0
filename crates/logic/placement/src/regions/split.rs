//! Splits: a leader asks for the ids of the regions to be born, splits, and reports.
//!
//! The leader only gets ids here. The map learns of the new regions from their heartbeats, in any
//! order: a split report may already be outdated on arrival.

use base::RegionId;
use proto::pdpb::ErrorType;
use proto::{epoch_from_proto, metapb, pdpb};

use super::RegionMap;
use crate::ids::Ids;
use crate::{PlacementError, RowChanges};

/// Most regions that one call may ask ids for.
const SPLIT_COUNT_MAX: u32 = 1 << 16;

impl RegionMap {
    /// Plans the ids of `count` new regions, and of their peers in the order of the region's own.
    pub(crate) fn plan_split(
        &self,
        ids: &Ids,
        region: Option<&metapb::Region>,
        count: u32,
        rows: &mut RowChanges,
    ) -> Result<Vec<pdpb::SplitId>, PlacementError> {
        let Some(region) = region else {
            let kind = ErrorType::RegionNotFound;
            return Err(PlacementError::refused_as(kind, "no region to split in the request"));
        };
        self.check_is_current(region)?;
        if count > SPLIT_COUNT_MAX {
            let text = format!("cannot split into {count} regions at once");
            return Err(PlacementError::refused(text));
        }
        let peers = region.peers.len() as u64;
        let total = u64::from(count) * (1 + peers);
        if total == 0 {
            return Ok(Vec::new());
        }
        let first = ids.plan(total, rows)?;
        let split = |at: u64| {
            let new_region_id = first + at * (1 + peers);
            let new_peer_ids = (new_region_id + 1..=new_region_id + peers).collect();
            pdpb::SplitId { new_region_id, new_peer_ids }
        };
        let ids: Vec<_> = (0..u64::from(count)).map(split).collect();
        let last = ids.last().expect("there is one at least");
        assert_eq!(last.new_region_id + peers, first + total - 1, "every id is used once");
        Ok(ids)
    }

    fn check_is_current(&self, region: &metapb::Region) -> Result<(), PlacementError> {
        let Some(known) = self.get(RegionId(region.id)) else {
            return Err(PlacementError::refused(format!("region {} is not known", region.id)));
        };
        let epoch = epoch_from_proto(&region.region_epoch.unwrap_or_default());
        if epoch.is_behind(&known.epoch()) || region.peers.len() != known.meta.peers.len() {
            let text = format!(
                "region {} has epoch {epoch} and {} peers in the request, known are {} and {}",
                region.id,
                region.peers.len(),
                known.epoch(),
                known.meta.peers.len()
            );
            return Err(PlacementError::refused(text));
        }
        Ok(())
    }
}

/// Checks that at least two regions were reported and each ends where the next begins.
pub(crate) fn check_siblings(regions: &[&metapb::Region]) -> Result<(), PlacementError> {
    let adjacent = |pair: &[&metapb::Region]| {
        !pair[0].end_key.is_empty() && pair[0].end_key == pair[1].start_key
    };
    if regions.len() >= 2 && regions.windows(2).all(adjacent) {
        return Ok(());
    }
    Err(PlacementError::refused("invalid split: the regions are not side by side"))
}
