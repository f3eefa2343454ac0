//! The region map: which region holds which keys, as far as the leaders' heartbeats have told.
//!
//! ```text
//!    by start key   ├── region 2 ──┤├───── region 8 ─────┤        ├── region 5 ─────>
//!                   ""             "d"                   "m" gap  "q"
//!    by id          2 -> the same Arc     5 -> ...     8 -> ...
//! ```
//!
//! Regions never overlap. When a split-off region reports first, it takes its keys from the parent,
//! and the parent keeps the remainder under the old epoch. Gaps are possible: if the parent reports
//! first, the split-off keys have no region here until the new region reports. A region's entry is
//! immutable; a heartbeat replaces the entry, so readers can keep a value without a lock.
//!
//! Heartbeats travel by different ways and may come late or from a leader of the past. One is
//! stale, and changes nothing, if the map knows its region with a higher version, conf version or
//! term, or if it overlaps another region of a higher version. Otherwise it is the news, and what
//! it overlaps must be older: it leaves the map, or what is left of it stays.
//!
//! | file | subject |
//! | --- | --- |
//! | `info`, `store_index` | a region as its leader reported it; the regions of each store |
//! | `load`, `traffic` | the load of a region now; traffic by key range over the last hour |
//! | `scan`, `split` | the regions of ranges; ids for new regions |
//! | `repeats` | which reports of idle regions a store sends |

mod info;
mod load;
mod repeats;
mod scan;
mod split;
mod store_index;
mod traffic;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use base::{Instant, KeyRange, RegionId, StoreId};
use bytes::Bytes;
use proto::metapb;

use self::info::Stale;
pub use self::info::{RegionInfo, read_requests};
pub use self::load::{Flow, Load};
pub use self::repeats::Repeats;
pub use self::scan::{Scan, Scanned};
pub(crate) use self::split::check_siblings;
pub(crate) use self::store_index::EMPTY_REGION_MAX;
use self::store_index::StoreIndex;
pub use self::store_index::StoreLoad;
pub(crate) use self::traffic::Traffic;
pub use self::traffic::{HeatMap, HeatRound};

/// The remainder of an older region after `new` was split off. Until the older region reports,
/// clients that ask for its keys are sent there under the old epoch, and learn of the split.
/// Otherwise these keys would have no region in the meantime.
fn rest(old: &RegionInfo, new: &RegionInfo) -> Option<RegionInfo> {
    if old.id() == new.id() || old.epoch().version >= new.epoch().version {
        return None;
    }
    let mut range = old.range();
    let taken = new.range();
    let mut began_at = old.began_at.clone();
    if !taken.end.is_empty() && range.is_before_end(&taken.end) {
        began_at.get_or_insert(range.start);
        range.start = taken.end;
    } else if range.start < taken.start {
        range.end = taken.start;
    } else {
        return None;
    }
    assert!(!range.is_empty() && !range.overlaps(&new.range()), "what is left is beside it");
    let meta = metapb::Region { start_key: range.start, end_key: range.end, ..old.meta.clone() };
    Some(RegionInfo { meta, began_at, load: new.load, ..old.clone() })
}

/// The keys that none of these regions has, which are in the order of their start keys.
pub(crate) fn holes<'a>(regions: impl Iterator<Item = &'a metapb::Region>) -> Vec<(Bytes, Bytes)> {
    let mut holes = Vec::new();
    let mut next = Some(Bytes::new());
    for region in regions {
        let Some(from) = next.take() else { break };
        if from < region.start_key {
            holes.push((from.clone(), region.start_key.clone()));
        }
        // An empty end is the last of all.
        let end = Some(region.end_key.clone()).filter(|end| !end.is_empty());
        next = end.map(|end| end.max(from));
    }
    holes.extend(next.map(|from| (from, Bytes::new())));
    holes
}

/// The regions by id and by start key. No two overlap.
#[derive(Clone, Debug, Default)]
pub struct RegionMap {
    by_id: BTreeMap<RegionId, Arc<RegionInfo>>,
    by_start: BTreeMap<Bytes, Arc<RegionInfo>>,
    by_store: StoreIndex,
    /// The placement driver's own region. Clients have no business with it, so it is in no index.
    system: Option<Arc<RegionInfo>>,
    /// Approximate size of all regions in bytes, counting each region once.
    size: u64,
}

impl RegionMap {
    /// How many regions are known.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether none is known.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The region with this id.
    pub fn get(&self, id: RegionId) -> Option<&Arc<RegionInfo>> {
        self.by_id.get(&id)
    }

    /// The system region, once its leader has reported.
    pub(crate) fn system(&self) -> Option<&RegionInfo> {
        self.system.as_deref()
    }

    /// The region with this id, which may be the system region.
    pub(crate) fn known(&self, id: RegionId) -> Option<&RegionInfo> {
        if id.is_system() { self.system() } else { self.get(id).map(|region| &**region) }
    }

    /// Replicas of regions on the store, as far as their leaders have told.
    pub(crate) fn replicas_on(&self, id: StoreId) -> usize {
        let here = |meta: &metapb::Region| meta.peers.iter().any(|peer| peer.store_id == id.0);
        let regions = self.by_store().load(id).regions;
        let regions = usize::try_from(regions).expect("they are in memory");
        regions + usize::from(self.system().is_some_and(|region| here(&region.meta)))
    }

    /// Whether every key's region, and the system region, was reported by a leader to this
    /// placement driver. Until then the places of replicas are unknown.
    pub(crate) fn is_complete(&self) -> bool {
        let mut end = Some(bytes::Bytes::new());
        for region in self.iter() {
            if region.leader.is_none() || end.as_ref() != Some(&region.meta.start_key) {
                return false;
            }
            end = Some(region.meta.end_key.clone()).filter(|end| !end.is_empty());
        }
        end.is_none() && self.system().is_some_and(|region| region.leader.is_some())
    }

    /// The region that holds `key`.
    pub fn find(&self, key: &[u8]) -> Option<&Arc<RegionInfo>> {
        let (_, region) =
            self.by_start.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        assert!(region.meta.start_key <= key, "the index is by start key");
        region.is_before_end(key).then_some(region)
    }

    /// The region that ends where the one that holds `key` begins.
    pub fn find_before(&self, key: &[u8]) -> Option<&Arc<RegionInfo>> {
        let start = &self.find(key)?.meta.start_key;
        let before = (Bound::Unbounded, Bound::Excluded(&start[..]));
        let (_, region) = self.by_start.range::<[u8], _>(before).next_back()?;
        assert!(!region.is_before_end(start), "two regions overlap");
        (region.meta.end_key == start).then_some(region)
    }

    /// The regions that share a key with `range`, in order.
    pub fn overlapping(&self, range: &KeyRange) -> impl Iterator<Item = &Arc<RegionInfo>> {
        let first = self.find(&range.start).map_or(&range.start, |region| &region.meta.start_key);
        let range = range.clone();
        self.by_start
            .range::<[u8], _>((Bound::Included(&first[..]), Bound::Unbounded))
            .map(|(_, region)| region)
            .take_while(move |region| {
                !range.is_empty() && range.is_before_end(&region.meta.start_key)
            })
    }

    /// All regions by start key.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<RegionInfo>> {
        self.by_start.values()
    }

    /// The keys, from one to the other, of which no region is known.
    pub fn holes(&self) -> Vec<(Bytes, Bytes)> {
        holes(self.iter().map(|region| &region.meta))
    }

    /// The ids of the regions in `range`, in order.
    pub(crate) fn ids(
        &self,
        range: (Bound<RegionId>, Bound<RegionId>),
    ) -> impl Iterator<Item = RegionId> {
        self.by_id.range(range).map(|(id, _)| *id)
    }

    /// The load of each store that holds a replica of a known region.
    pub fn store_loads(&self) -> BTreeMap<StoreId, StoreLoad> {
        self.by_store.loads()
    }

    /// Rough bytes of a region on average; 0 if there is none.
    pub(crate) fn mean_size(&self) -> u64 {
        self.size.checked_div(self.by_id.len() as u64).unwrap_or(0)
    }

    /// The largest id of a known region.
    fn last_id(&self) -> RegionId {
        self.by_id.last_key_value().map(|(id, _)| *id).unwrap_or_default()
    }

    /// The regions by store.
    pub(crate) fn by_store(&self) -> &StoreIndex {
        &self.by_store
    }

    /// Takes in what a heartbeat told, unless it is stale. Returns whether schedulers should look
    /// at the region.
    pub(crate) fn report(&mut self, mut region: RegionInfo, now: Instant) -> Result<bool, Stale> {
        if region.id().is_system() {
            self.system.iter().try_for_each(|known| region.check_after(known))?;
            self.system = Some(Arc::new(region));
            return Ok(true);
        }
        self.check(&region)?;
        region.load = self.load_of(&region, now);
        let mut is_news = true;
        if let Some(known) = self.get(region.id()) {
            is_news = region.is_news_after(known);
            // A leader reports zero before measuring the region, and one byte for an empty region.
            if region.approximate_size == 0 {
                region.approximate_size = known.approximate_size;
                region.approximate_keys = region.approximate_keys.max(known.approximate_keys);
            }
        }
        let id = region.id();
        let epoch = region.epoch();
        self.put(region);
        assert!(self.get(id).is_some_and(|known| known.epoch() == epoch), "it is on the map");
        Ok(is_news)
    }

    /// The load of a region after this report. After a split, the parts share the parent's load
    /// equally until their leaders have measured.
    fn load_of(&self, region: &RegionInfo, now: Instant) -> Load {
        let version = region.epoch().version;
        let Some(known) = self.get(region.id()).filter(|known| known.leader.is_some()) else {
            return self.guess(region, now);
        };
        let is_same = known.epoch().version == version;
        if region.range().covers(&known.range()) && (is_same || !known.load.is_guess()) {
            return known.load.after(region.flow, now);
        }
        // A split raises the version by the number of new regions.
        known.load.part(version.saturating_sub(known.epoch().version) + 1, now)
    }

    /// The load of a region that was not known: that of the others which were split off with it, or
    /// a part of that from which it was.
    fn guess(&self, region: &RegionInfo, now: Instant) -> Load {
        let start = &region.meta.start_key;
        let end = &region.meta.end_key;
        let version = region.epoch().version;
        if let Some(whole) = self.find(start).filter(|whole| whole.id() != region.id()) {
            return whole.load.part(version.saturating_sub(whole.epoch().version) + 1, now);
        }
        let before = (Bound::Unbounded, Bound::Excluded(&start[..]));
        let before = self.by_start.range::<[u8], _>(before).next_back().map(|(_, region)| region);
        let before = before.filter(|before| before.meta.end_key == *start);
        let mut beside = before.into_iter().chain(self.by_start.get(end));
        let is_sibling =
            |other: &&Arc<RegionInfo>| other.epoch().version == version && other.load.is_guess();
        beside.find(is_sibling).map_or_else(|| Load::new(now), |other| other.load.part(1, now))
    }

    /// Most heartbeats tell the same as the one before, but for the numbers: then those change. A
    /// region that is otherwise different is given back.
    fn update(&mut self, region: RegionInfo) -> Option<RegionInfo> {
        let Some(known) = self.by_id.get_mut(&region.id()) else { return Some(region) };
        let is_same = known.meta == region.meta
            && known.leader == region.leader
            && known.pending_peers == region.pending_peers;
        if !is_same {
            return Some(region);
        }
        let old = known.clone();
        let region = Arc::new(region);
        self.by_store.update(&old, &region);
        self.size = self.size - old.approximate_size + region.approximate_size;
        *known = region.clone();
        let by_start = self.by_start.get_mut(&region.meta.start_key);
        *by_start.expect("a region is in both indexes") = region;
        None
    }

    /// Puts a region on the map and takes off what it replaces or overlaps.
    pub(crate) fn put(&mut self, region: RegionInfo) {
        let Some(region) = self.update(region) else { return };
        let range = region.range();
        let mut gone: Vec<_> = self.overlapping(&range).cloned().collect();
        gone.extend(self.get(region.id()).cloned());
        for old in gone {
            self.remove(old.id());
            if let Some(rest) = rest(&old, &region) {
                self.insert(rest);
            }
        }
        assert!(self.overlapping(&range).next().is_none(), "something overlaps still");
        self.insert(region);
    }

    fn insert(&mut self, region: RegionInfo) {
        let region = Arc::new(region);
        self.by_store.insert(&region);
        self.size += region.approximate_size;
        let replaced = self.by_start.insert(region.meta.start_key.clone(), region.clone());
        assert!(replaced.is_none(), "two regions start at the same key");
        self.by_id.insert(region.id(), region);
        assert_eq!(self.by_id.len(), self.by_start.len(), "the two indexes differ");
    }

    fn remove(&mut self, id: RegionId) {
        let Some(region) = self.by_id.remove(&id) else {
            return; // It overlapped its own older self and is gone already.
        };
        self.by_store.remove(&region);
        self.size -= region.approximate_size;
        let same = self.by_start.remove(&region.meta.start_key);
        assert!(same.is_some_and(|same| same.id() == id), "region {id} is in one index only");
    }

    fn check(&self, region: &RegionInfo) -> Result<(), Stale> {
        let epoch = region.epoch();
        assert!(!region.id().is_system(), "checked when the value was made");
        let stale = |known: &RegionInfo| Stale {
            reported: (region.id(), epoch, region.term),
            known: (known.id(), known.epoch(), known.term),
        };
        let range = region.range();
        let mut others = self.overlapping(&range).filter(|other| other.id() != region.id());
        if let Some(newer) = others.find(|other| epoch.version < other.epoch().version) {
            return Err(stale(newer));
        }
        self.get(region.id()).map_or(Ok(()), |known| region.check_after(known))
    }
}
