//! Looking up the regions of one range or of many.

use std::sync::Arc;

use base::KeyRange;
use proto::pdpb;
use proto::pdpb::ErrorType;

use crate::{Placement, PlacementError, RegionInfo};

impl Placement {
    /// ScanRegions: the regions that share a key with a range, in order.
    pub fn scan_regions(
        &self,
        request: &pdpb::ScanRegionsRequest,
    ) -> Result<pdpb::ScanRegionsResponse, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let range = KeyRange::new(request.start_key.clone(), request.end_key.clone());
        let found = self.regions.overlapping(&range).take(limit(request.limit));
        let regions: Vec<pdpb::Region> = found.map(|region| scanned(region)).collect();
        assert!(regions.len() <= limit(request.limit), "more than was asked for");
        assert!(regions.iter().all(|region| region.leader.is_some()), "clients align the lists");
        Ok(pdpb::ScanRegionsResponse {
            header: Some(self.header()),
            // The same once more, for clients from before the field `regions`.
            region_metas: regions.iter().filter_map(|region| region.region.clone()).collect(),
            leaders: regions.iter().filter_map(|region| region.leader).collect(),
            regions,
        })
    }

    /// BatchScanRegions: the regions that share a key with any of several ranges, which must be in
    /// order and not overlap. With `contain_all_key_range` a gap is an error.
    pub fn batch_scan_regions(
        &self,
        request: &pdpb::BatchScanRegionsRequest,
    ) -> Result<pdpb::BatchScanRegionsResponse, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let ranges = checked_ranges(&request.ranges)?;
        let limit = limit(request.limit);
        let mut found: Vec<&Arc<RegionInfo>> = Vec::new();
        for range in ranges.iter().filter(|range| !range.is_empty()) {
            // A region that holds keys of the range before, too, is in the list once.
            let first = self.regions.overlapping(range).next();
            found.pop_if(|last| first.is_some_and(|first| first.id() == last.id()));
            let room = limit - found.len();
            let regions = || self.regions.overlapping(range);
            if request.contain_all_key_range && !hold(regions(), range, room) {
                let kind = ErrorType::RegionsNotContainAllKeyRange;
                let text = "the known regions do not hold all keys of the ranges";
                return Err(PlacementError::refused_as(kind, text));
            }
            found.extend(regions().take(room));
        }
        assert!(found.len() <= limit, "more than was asked for");
        let regions = found.into_iter().map(|region| scanned(region)).collect();
        Ok(pdpb::BatchScanRegionsResponse { header: Some(self.header()), regions })
    }
}

/// Checks whether the region map is ready for clients. A new placement driver has heard from no
/// leader, and knows only the first region as bootstrapped.
impl Placement {
    /// Whether all keys of a range lie in regions whose leaders have reported; with a `max` above
    /// zero, those of its first regions.
    pub fn has_leaders(&self, range: &KeyRange, max: i32) -> bool {
        let led = self.regions.overlapping(range).filter(|region| region.leader.is_some());
        range.is_empty() || hold(led, range, limit(max))
    }

    /// Whether the leader of a region that was looked up has reported; if none was found, whether
    /// there is none.
    pub fn is_led_or_gone(&self, found: Option<&Arc<RegionInfo>>) -> bool {
        match found {
            Some(region) => region.leader.is_some(),
            None => self.has_leaders(&KeyRange::all(), 0),
        }
    }
}

/// Whether regions, given in order, hold all keys of a range; if there are `limit` or more, up to
/// where the last one of so many ends.
fn hold<'a>(
    regions: impl Iterator<Item = &'a Arc<RegionInfo>>,
    range: &'a KeyRange,
    limit: usize,
) -> bool {
    // The regions so far cover the range up to this key.
    let mut held_to = &range.start;
    let mut looked_at = 0;
    for region in regions.take(limit) {
        if region.meta.start_key > *held_to {
            return false;
        }
        if region.meta.end_key.is_empty() {
            return true;
        }
        (held_to, looked_at) = (&region.meta.end_key, looked_at + 1);
    }
    looked_at == limit || !range.is_before_end(held_to)
}

/// How many regions a request asks for: zero or less means all.
fn limit(limit: i32) -> usize {
    usize::try_from(limit).ok().filter(|&limit| limit > 0).unwrap_or(usize::MAX)
}

/// A region in a list. Its leader is always there, and empty if unknown: clients expect that.
fn scanned(region: &RegionInfo) -> pdpb::Region {
    pdpb::Region {
        region: Some(region.meta.clone()),
        leader: Some(region.leader.unwrap_or_default()),
        down_peers: region.down_peers.clone(),
        pending_peers: region.pending_peers.clone(),
        buckets: None,
    }
}

fn checked_ranges(ranges: &[pdpb::KeyRange]) -> Result<Vec<KeyRange>, PlacementError> {
    let ranges: Vec<KeyRange> = ranges
        .iter()
        .map(|range| KeyRange::new(range.start_key.clone(), range.end_key.clone()))
        .collect();
    if ranges.iter().any(|range| !range.end.is_empty() && range.start > range.end) {
        return Err(PlacementError::refused("invalid key range: it starts after its end"));
    }
    if ranges.windows(2).any(|pair| pair[0].is_before_end(&pair[1].start)) {
        let text = "invalid key ranges: they overlap or are not in order";
        return Err(PlacementError::refused(text));
    }
    Ok(ranges)
}
