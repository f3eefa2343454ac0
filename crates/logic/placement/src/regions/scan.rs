//! Looking up the regions of one range or of many.

use std::sync::Arc;

use base::KeyRange;
use proto::pdpb;
use proto::pdpb::ErrorType;

use super::{RegionInfo, RegionMap};
use crate::PlacementError;

/// A scan of regions, checked. A host makes the scan and its reply without the placement driver's
/// lock: both grow with the request or the cluster.
#[derive(Debug)]
pub struct Scan<'a> {
    pub(crate) header: Option<&'a pdpb::RequestHeader>,
    /// In order, and none is empty; or what is wrong with them.
    ranges: Result<Vec<KeyRange>, &'static str>,
    limit: usize,
    /// Whether keys without a known region are an error.
    is_whole: bool,
}

impl<'a> Scan<'a> {
    /// The request's header, and the key with which the scan begins.
    pub fn start(&self) -> (Option<&'a pdpb::RequestHeader>, &[u8]) {
        let first = self.ranges.as_ref().ok().and_then(|ranges| ranges.first());
        (self.header, first.map_or(&[], |range| &range.start))
    }
}

impl<'a> From<&'a pdpb::ScanRegionsRequest> for Scan<'a> {
    fn from(request: &'a pdpb::ScanRegionsRequest) -> Self {
        let range = KeyRange::new(request.start_key.clone(), request.end_key.clone());
        let ranges = Ok([range].into_iter().filter(|range| !range.is_empty()).collect());
        let header = request.header.as_ref();
        Self { header, ranges, limit: limit(request.limit), is_whole: false }
    }
}

impl<'a> From<&'a pdpb::BatchScanRegionsRequest> for Scan<'a> {
    fn from(request: &'a pdpb::BatchScanRegionsRequest) -> Self {
        Self {
            header: request.header.as_ref(),
            ranges: checked_ranges(&request.ranges),
            limit: limit(request.limit),
            is_whole: request.contain_all_key_range,
        }
    }
}

/// The regions that a scan found, in order.
#[derive(Debug)]
pub struct Scanned {
    header: pdpb::ResponseHeader,
    regions: Vec<Arc<RegionInfo>>,
}

impl From<Scanned> for pdpb::ScanRegionsResponse {
    fn from(found: Scanned) -> Self {
        let pdpb::BatchScanRegionsResponse { header, regions } = found.into();
        assert!(regions.iter().all(|region| region.leader.is_some()), "clients align the lists");
        Self {
            header,
            // The same once more, for clients from before the field `regions`.
            region_metas: regions.iter().filter_map(|region| region.region.clone()).collect(),
            leaders: regions.iter().filter_map(|region| region.leader).collect(),
            regions,
        }
    }
}

impl From<Scanned> for pdpb::BatchScanRegionsResponse {
    fn from(Scanned { header, regions }: Scanned) -> Self {
        Self { header: Some(header), regions: regions.iter().map(|it| scanned(it)).collect() }
    }
}

impl RegionMap {
    /// ScanRegions and BatchScanRegions: the regions that share a key with any range of the scan.
    pub(crate) fn scan(
        &self,
        scan: &Scan<'_>,
        header: pdpb::ResponseHeader,
    ) -> Result<Scanned, PlacementError> {
        let ranges = scan.ranges.as_ref().map_err(|why| PlacementError::refused(*why))?;
        let (found, is_whole) = self.regions_of(ranges, scan.limit);
        if scan.is_whole && !is_whole {
            let kind = ErrorType::RegionsNotContainAllKeyRange;
            let text = "the known regions do not hold all keys of the ranges";
            return Err(PlacementError::refused_as(kind, text));
        }
        assert!(found.len() <= scan.limit, "more than was asked for");
        Ok(Scanned { header, regions: found.into_iter().cloned().collect() })
    }

    /// Whether the leaders of all regions that the scan would find have reported.
    pub(crate) fn can_scan(&self, scan: &Scan<'_>) -> bool {
        let Ok(ranges) = &scan.ranges else { return true };
        let (found, is_whole) = self.regions_of(ranges, scan.limit);
        is_whole && found.iter().all(|region| region.leader.is_some())
    }

    /// The first regions of the ranges, and whether these leave no gap. Ranges inside of a region
    /// that was found are skipped, so the work grows with the regions and not with the ranges.
    fn regions_of(&self, mut ranges: &[KeyRange], limit: usize) -> (Vec<&Arc<RegionInfo>>, bool) {
        let (mut found, mut is_whole): (Vec<&Arc<RegionInfo>>, _) = (Vec::new(), true);
        while let Some((range, rest)) = ranges.split_first().filter(|_| found.len() < limit) {
            // A region that holds keys of the range before, too, is in the list once.
            let first = self.overlapping(range).next();
            found.pop_if(|last| first.is_some_and(|first| first.id() == last.id()));
            let room = limit - found.len();
            is_whole &= hold(self.overlapping(range), range, room);
            found.extend(self.overlapping(range).take(room));
            let last = found.last().filter(|_| first.is_some()).map(|region| region.range());
            let is_held = |next: &KeyRange| last.as_ref().is_some_and(|last| last.covers(next));
            ranges = &rest[rest.partition_point(is_held)..];
        }
        (found, is_whole)
    }

    /// Whether all keys of a range lie in regions whose leaders have reported; with a `max` above
    /// zero, those of its first regions.
    pub(crate) fn has_leaders(&self, range: &KeyRange, max: i32) -> bool {
        let led = self.overlapping(range).filter(|region| region.leader.is_some());
        range.is_empty() || hold(led, range, limit(max))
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

fn checked_ranges(ranges: &[pdpb::KeyRange]) -> Result<Vec<KeyRange>, &'static str> {
    let mut ranges: Vec<KeyRange> = ranges
        .iter()
        .map(|range| KeyRange::new(range.start_key.clone(), range.end_key.clone()))
        .collect();
    if ranges.iter().any(|range| !range.end.is_empty() && range.start > range.end) {
        return Err("invalid key range: it starts after its end");
    }
    if ranges.windows(2).any(|pair| pair[0].is_before_end(&pair[1].start)) {
        return Err("invalid key ranges: they overlap or are not in order");
    }
    ranges.retain(|range| !range.is_empty());
    Ok(ranges)
}
