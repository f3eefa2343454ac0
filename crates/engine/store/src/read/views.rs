//! The views of all regions of a store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use base::lock::Account;
use base::{HeldRecords, KeyRange, PeerRole, Region, RegionId, StoreId, TimeStamp};

use super::ranges::Ranges;
use super::safe_time::SafeTimes;
use super::view::{RegionView, RequestHeader};
use crate::layout::place_of;
use crate::read::taps::Taps;
use crate::{RegionError, SystemFeed};

/// Regions that an error names at most.
const SIBLINGS_MAX: usize = 16;

/// Views are divided among so many locks, so that requests for different regions seldom meet.
const SLOTS: usize = 32;

/// The views of all regions of this store, and which of them holds a key. Written by shards only.
#[derive(Debug)]
pub struct RegionViews {
    store_id: StoreId,
    /// The views, which change with every write. Locked after `inner` where both are needed.
    slots: [Slot; SLOTS],
    inner: RwLock<Published>,
    /// How many regions await their first leader: usually none.
    awaiting_count: AtomicUsize,
    raw_borders: AtomicBool,
    disk_full: AtomicBool,
    /// Whether `short_stores` has a member: usually not.
    any_disk_full: AtomicBool,
    /// The stores, local or remote, whose disks are below the reserve.
    short_stores: RwLock<BTreeSet<StoreId>>,
    /// The parts of [`HeldRecords`].
    newest_record: AtomicU64,
    undated_records: AtomicU64,
    safe_times: SafeTimes,
    system_feed: SystemFeed,
    taps: Taps,
}

/// Aligned so that two slots share no line of a processor's cache.
#[derive(Debug)]
#[repr(align(128))]
struct Slot {
    views: RwLock<BTreeMap<RegionId, Arc<RegionView>>>,
    /// Of the writers: readers do not wait for each other.
    account: Account,
    /// How often a view was written.
    changes: AtomicU64,
    /// How often a view came, went, or changed in something that a claim rests on.
    turnovers: AtomicU64,
}

/// The state that changes with a region's descriptor, under a single lock, so that a region with a
/// view always has its range in `ranges`.
#[derive(Debug, Default)]
struct Published {
    /// The regions that have a view.
    shown: BTreeSet<RegionId>,
    /// Also of regions that were just cut off another one and have no view yet.
    ranges: Ranges,
    /// Cut off a region that is led here, and without a leader as yet.
    awaiting_leader: BTreeMap<RegionId, Arc<Region>>,
    /// How often any of it was written.
    changes: u64,
}

impl RegionViews {
    /// No region yet.
    pub fn new(store_id: StoreId) -> Self {
        Self {
            store_id,
            slots: std::array::from_fn(|_| Slot::new()),
            inner: RwLock::default(),
            awaiting_count: AtomicUsize::new(0),
            raw_borders: AtomicBool::new(true),
            disk_full: AtomicBool::new(false),
            any_disk_full: AtomicBool::new(false),
            short_stores: RwLock::default(),
            newest_record: AtomicU64::new(0),
            undated_records: AtomicU64::new(0),
            safe_times: SafeTimes::default(),
            system_feed: SystemFeed::default(),
            taps: Taps::default(),
        }
    }

    /// The id of the store that holds the regions.
    pub fn store_id(&self) -> StoreId {
        self.store_id
    }

    /// Whether splits by size or load may propose raw keys as borders. True at first.
    pub fn allows_raw_borders(&self) -> bool {
        self.raw_borders.load(Ordering::Relaxed)
    }

    /// Sets that, and returns what held before.
    pub fn allow_raw_borders(&self, allows: bool) -> bool {
        self.raw_borders.swap(allows, Ordering::Relaxed)
    }

    /// Whether the disk of this store is below its reserve.
    pub fn is_disk_full(&self) -> bool {
        self.disk_full.load(Ordering::Relaxed)
    }

    /// Whether the disk of any store that shares a region with this store is below its reserve.
    pub(crate) fn is_any_disk_full(&self) -> bool {
        self.any_disk_full.load(Ordering::Relaxed)
    }

    /// The store for whose full disk writes that add data to the region are refused, so that
    /// callers need not begin them: this store, or another if the voters with room are no majority.
    pub fn full_disk_of(&self, region: RegionId) -> Option<StoreId> {
        if !self.is_any_disk_full() {
            return None;
        }
        if self.is_disk_full() {
            return Some(self.store_id);
        }
        let view = self.get(region)?;
        let short = self.short_stores.read().unwrap_or_else(PoisonError::into_inner);
        let voters = view.region.peers.iter().filter(|peer| peer.role != PeerRole::Learner);
        let mut full = voters.clone().map(|peer| peer.store_id).filter(|id| short.contains(id));
        let is_too_many = full.clone().count() * 2 >= voters.count();
        full.next().filter(|_| is_too_many)
    }

    pub(crate) fn disks_are_short(&self, stores: BTreeSet<StoreId>) {
        self.disk_full.store(stores.contains(&self.store_id), Ordering::Relaxed);
        self.any_disk_full.store(!stores.is_empty(), Ordering::Relaxed);
        *self.short_stores.write().unwrap_or_else(PoisonError::into_inner) = stores;
    }

    /// How new the records are that the replicas here hold. After the event that a region is led
    /// here ([`LeaderEvent::Leads`](crate::LeaderEvent::Leads)) the answer covers all records that
    /// earlier leaders committed.
    pub fn held_records(&self) -> HeldRecords {
        HeldRecords {
            newest: TimeStamp(self.newest_record.load(Ordering::Acquire)),
            undated: self.undated_records.load(Ordering::Acquire),
        }
    }

    pub(crate) fn applied_records(&self, newest: TimeStamp) {
        self.newest_record.fetch_max(newest.0, Ordering::AcqRel);
    }

    pub(crate) fn undated_records_came(&self) {
        self.undated_records.fetch_add(1, Ordering::AcqRel);
    }

    /// Up to which timestamps the replicas here know everything.
    pub fn safe_times(&self) -> &SafeTimes {
        &self.safe_times
    }

    /// The feed for the appliers to [fill](crate::Applier::with_feed).
    pub fn system_feed(&self) -> &SystemFeed {
        &self.system_feed
    }

    /// The taps for the appliers to [fill](crate::Applier::with_taps).
    pub fn taps(&self) -> &Taps {
        &self.taps
    }

    /// A counter that stands still while no replica here comes or goes, and none changes its term,
    /// leader or descriptor. So long all [claims](Self::claims) and their answers stay the same.
    pub fn turnovers(&self) -> u64 {
        self.slots.iter().map(|slot| slot.turnovers.load(Ordering::SeqCst)).sum()
    }

    /// The region's view, if it has a replica here.
    pub fn get(&self, region: RegionId) -> Option<Arc<RegionView>> {
        self.slot(region).views.read().unwrap_or_else(PoisonError::into_inner).get(&region).cloned()
    }

    /// Whether the region was split off a region led here and has no leader yet. A leader is about
    /// to be elected, most likely here, so requests should wait.
    pub fn is_awaiting_leader(&self, region: RegionId) -> bool {
        self.awaiting_count.load(Ordering::Relaxed) > 0
            && self.read().awaiting_leader.contains_key(&region)
    }

    /// Extends an `EpochNotMatch` error with the regions split off the changed region, if they are
    /// led here.
    pub(crate) fn with_siblings(&self, error: RegionError) -> RegionError {
        let RegionError::EpochNotMatch { mut current } = error else { return error };
        let published = self.read();
        while let Some(sibling) = current.last().and_then(|region| self.sibling(&published, region))
        {
            current.push(sibling);
            if current.len() >= SIBLINGS_MAX {
                break;
            }
        }
        RegionError::EpochNotMatch { current }
    }

    /// The region to the left that was cut off by the same split, if it is led here.
    fn sibling(&self, published: &Published, region: &Region) -> Option<Arc<Region>> {
        let id = published.ranges.ending_at(&region.range.start)?;
        let led = self.get(id).filter(|view| view.is_leader()).map(|view| view.region.clone());
        let sibling = led.or_else(|| published.awaiting_leader.get(&id).cloned())?;
        (sibling.epoch.version == region.epoch.version).then_some(sibling)
    }

    /// All views, in the order of region ids.
    pub fn all(&self) -> Vec<Arc<RegionView>> {
        self.read().shown.iter().filter_map(|id| self.get(*id)).collect()
    }

    /// A counter that grows with each change. While the counter is unchanged, so are all views.
    pub fn changes(&self) -> u64 {
        let of_views = self.slots.iter().map(|slot| slot.changes.load(Ordering::Acquire));
        self.read().changes + of_views.sum::<u64>()
    }

    /// Shows all views, in the order of region ids. No descriptor changes meanwhile.
    pub fn for_each(&self, mut look: impl FnMut(&Arc<RegionView>)) {
        self.read().shown.iter().filter_map(|id| self.get(*id)).for_each(|view| look(&view));
    }

    /// Like [`for_each`](Self::for_each), with the range under which the region's keys are found;
    /// the system region has none.
    pub fn for_each_with_range(&self, mut look: impl FnMut(&Arc<RegionView>, Option<&KeyRange>)) {
        let published = self.read();
        let views = published.shown.iter().filter_map(|id| self.get(*id));
        views.for_each(|view| look(&view, published.ranges.of(view.region.id)));
    }

    /// The region with a replica here that holds `key`, given in the form in which regions are
    /// split. Never the system region.
    pub fn region_of(&self, key: &[u8]) -> Option<RegionId> {
        self.read().ranges.find(key)
    }

    /// The ranges of all regions with a replica here, the system region's aside, in the order of
    /// ids. They do not overlap.
    pub fn ranges(&self) -> Vec<(RegionId, KeyRange)> {
        self.read().ranges.regions().map(|(id, range)| (id, range.clone())).collect()
    }

    /// A region other than `but` with a replica here that holds a key of `range`.
    pub(crate) fn overlapping(&self, range: &KeyRange, but: RegionId) -> Option<RegionId> {
        self.read().ranges.overlapping(range, but)
    }

    fn slot(&self, region: RegionId) -> &Slot {
        &self.slots[place_of(region, SLOTS)]
    }

    fn read(&self) -> RwLockReadGuard<'_, Published> {
        self.inner.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Published> {
        let mut published = self.inner.write().unwrap_or_else(PoisonError::into_inner);
        published.changes += 1;
        published
    }

    /// The view a request is addressed to, after the checks of store, region and
    /// [`RegionView::check`].
    pub fn route(&self, header: &RequestHeader) -> Result<Arc<RegionView>, RegionError> {
        let view = self.find(header)?;
        view.check(header).map_err(|error| self.with_siblings(error))?;
        Ok(view)
    }

    /// The view of the region that a request names, on the store that it names.
    pub(crate) fn find(&self, header: &RequestHeader) -> Result<Arc<RegionView>, RegionError> {
        if header.peer.store_id != self.store_id {
            let requested = header.peer.store_id;
            return Err(RegionError::StoreNotMatch { requested, actual: self.store_id });
        }
        let not_found = RegionError::RegionNotFound(header.region_id);
        if header.region_id.is_system() {
            return Err(not_found);
        }
        self.get(header.region_id).ok_or(not_found)
    }

    /// Replaces a region's view, and its range. Epoch, term and applied index never go back.
    /// Returns what is known now.
    pub(crate) fn publish(&self, view: RegionView) -> Arc<RegionView> {
        let (id, view) = (view.region.id, Arc::new(view));
        let is_same = |old: Arc<RegionView>| Arc::ptr_eq(&old.region, &view.region);
        if self.get(id).is_some_and(is_same) && !self.is_awaiting_leader(id) {
            self.slot(id).put(&view);
        } else {
            let mut published = self.write();
            self.show(&mut published, &view);
            self.count_awaiting(&published);
        }
        view
    }

    fn show(&self, published: &mut Published, view: &Arc<RegionView>) {
        let id = view.region.id;
        if view.serves_reads || view.leader.is_some_and(|leader| leader.id != view.peer.id) {
            published.awaiting_leader.remove(&id);
        }
        published.ranges.set(id, &view.region.range);
        published.shown.insert(id);
        self.slot(id).put(view);
    }

    fn hide(&self, published: &mut Published, region: RegionId) {
        self.slot(region).write().remove(&region);
        self.slot(region).turnovers.fetch_add(1, Ordering::SeqCst);
        published.shown.remove(&region);
        published.ranges.remove(region);
        published.awaiting_leader.remove(&region);
    }

    fn count_awaiting(&self, published: &Published) {
        self.awaiting_count.store(published.awaiting_leader.len(), Ordering::Relaxed);
    }

    /// Like [`publish`](Self::publish), when parts of the region were cut off as `children`: at no
    /// moment is a key without a region.
    ///
    /// Likewise when it took over the regions `taken`, whose replicas here are gone: at no moment
    /// has a key two regions.
    pub(crate) fn replace(
        &self,
        view: RegionView,
        children: &[Arc<Region>],
        taken: &[RegionId],
    ) -> Arc<RegionView> {
        let mut published = self.write();
        taken.iter().for_each(|taken| self.hide(&mut published, *taken));
        let (leads, view) = (view.is_leader(), Arc::new(view));
        published.ranges.set(view.region.id, &view.region.range);
        for child in children {
            published.ranges.set(child.id, &child.range);
            if leads {
                published.awaiting_leader.insert(child.id, child.clone());
            }
        }
        // A reader that sees the new view must find the parts awaiting their leaders.
        self.count_awaiting(&published);
        self.show(&mut published, &view);
        self.count_awaiting(&published);
        view
    }

    /// Parts that were cut off a region which is gone, or about to go.
    pub(crate) fn add(&self, children: &[Arc<Region>]) {
        let mut published = self.write();
        for child in children {
            published.ranges.set(child.id, &child.range);
        }
    }

    /// The region has no replica here any more.
    pub(crate) fn remove(&self, region: RegionId) {
        let mut published = self.write();
        self.hide(&mut published, region);
        self.count_awaiting(&published);
        drop(published);
        self.safe_times.forget(region);
    }
}

impl Slot {
    fn new() -> Self {
        let account = Account::new("views");
        Self {
            views: RwLock::default(),
            account,
            changes: AtomicU64::new(0),
            turnovers: AtomicU64::new(0),
        }
    }

    fn write(&self) -> RwLockWriteGuard<'_, BTreeMap<RegionId, Arc<RegionView>>> {
        self.views.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn put(&self, view: &Arc<RegionView>) {
        let id = view.region.id;
        let old = self.account.hold(self.write()).insert(id, view.clone());
        self.changes.fetch_add(1, Ordering::Release);
        let standing = |of: &RegionView| (of.term, of.leader, of.serves_reads, of.region.epoch);
        if old.as_deref().map(standing) != Some(standing(view)) {
            self.turnovers.fetch_add(1, Ordering::SeqCst);
        }
        if let Some(old) = old.filter(|old| old.peer.id == view.peer.id) {
            let is_behind = view.region.epoch.is_behind(&old.region.epoch);
            assert!(!is_behind, "region {id}: epoch went back");
            assert!(view.term >= old.term, "region {id}: term went back");
            assert!(view.applied >= old.applied, "region {id}: applied index went back");
        }
    }
}
