//! Calls about regions: heartbeats, look-ups and splits.
//!
//! The limit on the keys of one `QueryRegion` is set here.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{KeyRange, RegionId, StoreId, limits};
use bytes::Bytes;
use proto::pdpb::ErrorType;
use proto::{metapb, pdpb};
use semver::Version;

use super::{Answer, Plan};
use crate::regions::{HeatMap, RegionInfo, RegionMap, Scan, Scanned, check_siblings};
use crate::{Change, Order, Placement, PlacementError, RowChanges, Step};

/// Keys and ids in one message of QueryRegion. PD's Go client sends up to 10,000.
const QUERIED_MAX: usize = 20_000;

/// The first version whose stores know batch splits.
const BATCH_SPLIT_SINCE: Version = Version::new(2, 1, 0);

/// Busy regions that are told of each store.
const BUSY_MAX: usize = 100;

/// How far the regions are split at keys that somebody asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Borders {
    /// The regions that end at one of the keys.
    pub left: Vec<u64>,
    /// Keys at which no region begins.
    pub missing: usize,
    /// For the leaders of the regions that hold these.
    pub orders: Vec<Order>,
}

impl Placement {
    /// The region map, as heard from heartbeats.
    pub fn regions(&self) -> &RegionMap {
        &self.regions
    }

    /// The system region, once its leader has reported.
    pub fn system_region(&self) -> Option<&RegionInfo> {
        self.regions.system()
    }

    /// Replicas of regions on the store, as far as their leaders have told.
    pub fn replicas_on(&self, id: StoreId) -> usize {
        self.regions.replicas_on(id)
    }

    /// RegionHeartbeat: takes in what a leader tells about its region.
    ///
    /// `Ok` needs no answer. `Refused` (a stale or malformed report) goes back in a header and the
    /// stream goes on; `NotBootstrapped` goes back in a header and ends the stream; anything else
    /// fails it, such as a leader on a store that nobody knows.
    pub fn region_heartbeat(&mut self, request: &pdpb::RegionHeartbeatRequest) -> Answer<()> {
        self.check_bootstrapped(request.header.as_ref())?;
        let store_id = request.leader.as_ref().map_or(0, |leader| leader.store_id);
        if self.store(StoreId(store_id)).is_none() {
            let text = format!("invalid store ID {store_id}, not found");
            return Err(PlacementError::invalid(text));
        }
        let region = RegionInfo::reported(request)
            .map_err(|what| PlacementError::refused(format!("invalid region: {what}")))?;
        let id = region.id();
        let before = self.regions.get(id).map(|known| known.range());
        let was_split =
            !id.is_system() && before.is_none_or(|before| !region.range().covers(&before));
        let now = self.scheduling.now();
        let is_news = self.regions.report(region, now);
        let is_news = is_news.map_err(|stale| PlacementError::refused(stale.to_string()))?;
        let known = self.regions.known(id).expect("it was just taken in");
        if !id.is_system() {
            self.traffic.add(known, now);
        }
        self.scheduling.heard(known, is_news, was_split);
        Ok(())
    }

    /// Adds regions as the replicas on this node know them. Until a region's leader reports,
    /// clients get this information and retry: some clients treat a key without a region as a
    /// failure or, worse, as having no work to do.
    pub fn recall(&mut self, regions: impl IntoIterator<Item = metapb::Region>) {
        if !self.is_bootstrapped() {
            return;
        }
        let now = self.scheduling.now();
        for region in regions {
            // Another one may be newer, and hold the keys.
            let _ = RegionInfo::new(region).map(|region| self.regions.report(region, now));
        }
    }

    /// Heartbeats of the regions led on each store, since this placement driver began.
    pub fn region_heartbeats(&self) -> &BTreeMap<StoreId, u64> {
        self.traffic.heartbeats()
    }

    /// Client traffic of the last hour, by key range.
    pub fn heat_map(&self) -> HeatMap {
        self.traffic.heat_map(&self.regions)
    }

    /// Replicas that have much to do, by store; the busiest of each first.
    pub fn busy_regions(&self) -> Vec<(StoreId, Arc<RegionInfo>)> {
        let index = self.regions.by_store();
        let of = |store: &StoreId| {
            let busy = index.busy(*store).take(BUSY_MAX);
            let regions = busy.filter_map(|(_, id)| self.regions.get(id).cloned());
            regions.map(|region| (*store, region)).collect::<Vec<_>>()
        };
        self.cluster.records().keys().flat_map(of).collect()
    }

    /// GetRegion: the region that holds a key. An answer without a region says that none is known.
    pub fn get_region(&self, request: &pdpb::GetRegionRequest) -> Answer<pdpb::GetRegionResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        Ok(self.found(self.regions.find(&request.region_key)))
    }

    /// GetPrevRegion: the region right before the one that holds a key.
    pub fn get_prev_region(
        &self,
        request: &pdpb::GetRegionRequest,
    ) -> Answer<pdpb::GetRegionResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        Ok(self.found(self.regions.find_before(&request.region_key)))
    }

    /// GetRegionByID.
    pub fn get_region_by_id(
        &self,
        request: &pdpb::GetRegionByIdRequest,
    ) -> Answer<pdpb::GetRegionResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        Ok(self.found(self.regions.get(RegionId(request.region_id))))
    }

    /// QueryRegion: one message of the stream, which asks for many regions at once. The two lists
    /// of ids are aligned with the lists of keys; 0 where no region is known.
    pub fn query_region(
        &self,
        request: &pdpb::QueryRegionRequest,
    ) -> Answer<pdpb::QueryRegionResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let count = request.keys.len() + request.prev_keys.len() + request.ids.len();
        if count > QUERIED_MAX {
            let text = format!("a query for {count} regions: {QUERIED_MAX} can be asked at once");
            return Err(PlacementError::refused(text));
        }
        let by_key: Vec<_> = request.keys.iter().map(|key| self.regions.find(key)).collect();
        let by_next: Vec<_> =
            request.prev_keys.iter().map(|key| self.regions.find_before(key)).collect();
        let by_id = request.ids.iter().map(|id| self.regions.get(RegionId(*id)));
        let found = by_key.iter().chain(&by_next).copied().chain(by_id).flatten();
        let found: BTreeMap<u64, _> = found.map(|region| (region.meta.id, region)).collect();
        assert_eq!(by_key.len(), request.keys.len(), "aligned with the request");
        assert_eq!(by_next.len(), request.prev_keys.len(), "aligned with the request");
        let ids = |regions: &[Option<&Arc<RegionInfo>>]| {
            regions.iter().map(|region| region.map_or(0, |region| region.meta.id)).collect()
        };
        Ok(pdpb::QueryRegionResponse {
            header: Some(self.header()),
            key_id_map: ids(&by_key),
            prev_key_id_map: ids(&by_next),
            regions_by_id: found.into_iter().map(|(id, region)| (id, queried(region))).collect(),
        })
    }

    fn found(&self, region: Option<&Arc<RegionInfo>>) -> pdpb::GetRegionResponse {
        let header = Some(self.header());
        let Some(region) = region else {
            return pdpb::GetRegionResponse { header, ..Default::default() };
        };
        assert!(region.meta.region_epoch.is_some(), "clients cannot do without");
        pdpb::GetRegionResponse {
            header,
            region: Some(region.told()),
            leader: region.leader,
            down_peers: region.down_peers.clone(),
            pending_peers: region.pending_peers.clone(),
            buckets: None,
        }
    }

    /// ScanRegions and BatchScanRegions: the regions that share a key with any range of the scan.
    pub fn scan(&self, scan: &Scan<'_>) -> Answer<Scanned> {
        self.check_bootstrapped(scan.header)?;
        self.regions.scan(scan, self.header())
    }

    /// Whether the leaders of all regions that the scan would find have reported.
    pub fn can_scan(&self, scan: &Scan<'_>) -> bool {
        self.regions.can_scan(scan)
    }

    /// Whether all keys of a range lie in regions whose leaders have reported; with a `max` above
    /// zero, those of its first regions.
    pub fn has_leaders(&self, range: &KeyRange, max: i32) -> bool {
        self.regions.has_leaders(range, max)
    }

    /// Whether the leader of a region that was looked up has reported; if none was found, whether
    /// there is none.
    pub fn is_led_or_gone(&self, found: Option<&Arc<RegionInfo>>) -> bool {
        match found {
            Some(region) => region.leader.is_some(),
            None => self.has_leaders(&KeyRange::all(), 0),
        }
    }

    /// SplitRegions: how far the regions are split at `keys`, which are in the form in which
    /// regions are split and ascend, and what is to be told to whom so that they are.
    pub fn borders(&self, header: Option<&pdpb::RequestHeader>, keys: &[Bytes]) -> Answer<Borders> {
        self.check_bootstrapped(header)?;
        limits::check_borders(keys).map_err(PlacementError::refused)?;
        assert!(keys.is_sorted(), "keys ascend");
        let mut borders = Borders::default();
        let mut inside: BTreeMap<RegionId, Vec<Bytes>> = BTreeMap::new();
        for key in keys {
            match self.regions.find(key) {
                Some(region) if region.meta.start_key == *key => {
                    borders.left.extend(self.regions.find_before(key).map(|left| left.id().0));
                }
                found => {
                    borders.missing += 1;
                    if let Some(region) = found {
                        inside.entry(region.id()).or_default().push(key.clone());
                    }
                }
            }
        }
        let order = |(id, keys)| Order::new(self.regions.get(id)?, Step::Split(keys));
        borders.orders.extend(inside.into_iter().filter_map(order));
        assert!(borders.orders.len() <= borders.missing, "one order a region at most");
        Ok(borders)
    }

    /// AskBatchSplit: ids for `split_count` new regions and their peers, these in the order of the
    /// region's own.
    pub fn ask_batch_split(
        &self,
        request: &pdpb::AskBatchSplitRequest,
    ) -> Plan<pdpb::AskBatchSplitResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        if self.cluster.version().is_none_or(|version| version < &BATCH_SPLIT_SINCE) {
            let version = self.cluster.version_text();
            let text = format!("stores of version {version} cannot split into many at once");
            return Err(PlacementError::refused_as(ErrorType::IncompatibleVersion, text));
        }
        let mut rows = RowChanges::default();
        let ids = self.regions.plan_split(
            &self.ids,
            request.region.as_ref(),
            request.split_count,
            &mut rows,
        )?;
        assert_eq!(ids.len(), request.split_count as usize, "one for each new region");
        let reply = pdpb::AskBatchSplitResponse { header: Some(self.header()), ids };
        Ok(Change { rows, reply })
    }

    /// AskSplit: the older form, for one new region.
    pub fn ask_split(&self, request: &pdpb::AskSplitRequest) -> Plan<pdpb::AskSplitResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let mut rows = RowChanges::default();
        let mut ids = self.regions.plan_split(&self.ids, request.region.as_ref(), 1, &mut rows)?;
        assert!(ids.len() == 1 && !rows.is_empty(), "ids leave only after they are saved");
        let id = ids.pop().expect("one was asked for");
        let reply = pdpb::AskSplitResponse {
            header: Some(self.header()),
            new_region_id: id.new_region_id,
            new_peer_ids: id.new_peer_ids,
        };
        Ok(Change { rows, reply })
    }

    /// ReportBatchSplit: the regions that a split made, from left to right.
    pub fn report_batch_split(
        &self,
        request: &pdpb::ReportBatchSplitRequest,
    ) -> Answer<pdpb::ReportBatchSplitResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        check_siblings(&request.regions.iter().collect::<Vec<_>>())?;
        Ok(pdpb::ReportBatchSplitResponse { header: Some(self.header()) })
    }

    /// ReportSplit: the older form, for two halves.
    pub fn report_split(
        &self,
        request: &pdpb::ReportSplitRequest,
    ) -> Answer<pdpb::ReportSplitResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        check_siblings(&request.left.iter().chain(&request.right).collect::<Vec<_>>())?;
        Ok(pdpb::ReportSplitResponse { header: Some(self.header()) })
    }
}

fn queried(region: &RegionInfo) -> pdpb::RegionResponse {
    assert!(region.meta.region_epoch.is_some(), "clients cannot do without");
    pdpb::RegionResponse {
        region: Some(region.told()),
        leader: region.leader,
        down_peers: region.down_peers.clone(),
        pending_peers: region.pending_peers.clone(),
        buckets: None,
    }
}
