//! Which regions lie on which store, and how much that is: counted as the region map changes, so
//! that asking costs nothing, whatever the number of regions.

use std::collections::{BTreeMap, BTreeSet};

use base::{RegionId, StoreId};

use crate::{Flow, RegionInfo};

/// A region below this size counts as empty.
pub(crate) const EMPTY_REGION_MAX: u64 = 1 << 20;

/// A region of at least this size is oversized: several times what a split leaves.
const OVERSIZED_MIN: u64 = 1 << 30;

/// How much of the cluster lies on one store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreLoad {
    /// Regions with a peer there.
    pub regions: u64,
    /// Regions whose leader is there.
    pub leaders: u64,
    /// Regions whose peer there is still catching up.
    pub pending: u64,
    /// Rough bytes of all peers there.
    pub region_size: u64,
    /// Rough bytes of the regions led there.
    pub leader_size: u64,
    /// The store's client load per second, in requests, keys and KiB.
    pub work: u64,
    /// Client reads and writes per second in the regions that the store leads.
    pub rate: Flow,
}

/// A replica that has less to do in a second is no reason to move anything.
const BUSY_MIN: u64 = 64;

/// A region's place in an order that has nothing to do with its age: any place is as good as any
/// other to begin to look for one. Numbers of regions lie close together here and far apart there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Shuffled(u64);

/// Spreads numbers that follow each other evenly (2^64 over the golden ratio) ...
const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;
/// ... and brings them back.
const GATHER: u64 = 0xF1DE_83E1_9937_733D;
const _: () = assert!(SPREAD.wrapping_mul(GATHER) == 1);

impl From<RegionId> for Shuffled {
    fn from(id: RegionId) -> Self {
        Self(id.0.wrapping_mul(SPREAD))
    }
}

impl Shuffled {
    fn id(self) -> RegionId {
        RegionId(self.0.wrapping_mul(GATHER))
    }
}

/// The regions on a store, and their totals.
#[derive(Clone, Debug, Default)]
struct Held {
    load: StoreLoad,
    /// Bytes that the peers would have more if no region had less than [`EMPTY_REGION_MAX`].
    padding: u64,
    /// Regions that are led there, and the others with a replica there.
    led: BTreeSet<Shuffled>,
    followed: BTreeSet<Shuffled>,
    /// Replicas that have much to do, by how much.
    busy: BTreeSet<(u64, RegionId)>,
    /// Oversized replicas, by size.
    oversized: BTreeSet<(u64, RegionId)>,
}

impl Held {
    fn add_size(&mut self, size: u64, id: RegionId) {
        self.load.region_size += size;
        self.padding += EMPTY_REGION_MAX.saturating_sub(size);
        if size >= OVERSIZED_MIN {
            self.oversized.insert((size, id));
        }
    }

    fn take_size(&mut self, size: u64, id: RegionId) {
        self.load.region_size -= size;
        self.padding -= EMPTY_REGION_MAX.saturating_sub(size);
        if size >= OVERSIZED_MIN {
            self.oversized.remove(&(size, id));
        }
    }

    fn add_work(&mut self, work: u64, id: RegionId) {
        self.load.work += work;
        if work >= BUSY_MIN {
            self.busy.insert((work, id));
        }
    }

    fn take_work(&mut self, work: u64, id: RegionId) {
        self.load.work -= work;
        if work >= BUSY_MIN {
            self.busy.remove(&(work, id));
        }
    }
}

/// The regions by store.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreIndex(BTreeMap<StoreId, Held>);

impl StoreIndex {
    /// The region is on the map from now on.
    pub(crate) fn insert(&mut self, region: &RegionInfo) {
        let size = region.approximate_size;
        for peer in &region.meta.peers {
            let held = self.0.entry(StoreId(peer.store_id)).or_default();
            held.load.regions += 1;
            held.add_size(size, region.id());
            if region.leader_store() != Some(StoreId(peer.store_id)) {
                held.followed.insert(region.id().into());
            }
            held.add_work(region.work_on(StoreId(peer.store_id)), region.id());
        }
        if let Some(store) = region.leader_store() {
            let held = self.0.entry(store).or_default();
            held.load.leaders += 1;
            held.load.leader_size += size;
            held.load.rate = held.load.rate.combine(region.load.rate, |sum, one| sum + one);
            held.led.insert(region.id().into());
        }
        for peer in &region.pending_peers {
            self.0.entry(StoreId(peer.store_id)).or_default().load.pending += 1;
        }
    }

    /// The region, as it was inserted, leaves the map.
    pub(crate) fn remove(&mut self, region: &RegionInfo) {
        let id = region.id();
        let size = region.approximate_size;
        for peer in &region.meta.peers {
            let held = self.held(StoreId(peer.store_id));
            held.load.regions -= 1;
            held.take_size(size, id);
            held.followed.remove(&id.into());
            held.take_work(region.work_on(StoreId(peer.store_id)), id);
        }
        if let Some(store) = region.leader_store() {
            let held = self.held(store);
            held.load.leaders -= 1;
            held.load.leader_size -= size;
            held.load.rate = held.load.rate.combine(region.load.rate, |sum, one| sum - one);
            held.led.remove(&id.into());
        }
        for peer in &region.pending_peers {
            self.held(StoreId(peer.store_id)).load.pending -= 1;
        }
        for peer in &region.meta.peers {
            let store = StoreId(peer.store_id);
            if self.0.get(&store).is_some_and(|held| held.load == StoreLoad::default()) {
                self.0.remove(&store);
            }
        }
    }

    /// The region has other numbers, and nothing else has changed.
    pub(crate) fn update(&mut self, old: &RegionInfo, new: &RegionInfo) {
        let before = old.approximate_size;
        let after = new.approximate_size;
        if before == after && old.load == new.load {
            return;
        }
        for peer in &new.meta.peers {
            let store = StoreId(peer.store_id);
            let less = old.work_on(store);
            let more = new.work_on(store);
            let held = self.held(store);
            held.take_size(before, old.id());
            held.add_size(after, new.id());
            if less != more {
                held.take_work(less, old.id());
                held.add_work(more, new.id());
            }
        }
        if let Some(store) = new.leader_store() {
            let held = self.held(store);
            held.load.leader_size = held.load.leader_size - before + after;
            let rate = held.load.rate.combine(old.load.rate, |sum, one| sum - one);
            held.load.rate = rate.combine(new.load.rate, |sum, one| sum + one);
        }
    }

    fn held(&mut self, store: StoreId) -> &mut Held {
        self.0.get_mut(&store).expect("it was counted when the region came")
    }

    /// The load of every store that holds a replica.
    pub(crate) fn loads(&self) -> BTreeMap<StoreId, StoreLoad> {
        self.0.iter().map(|(id, held)| (*id, held.load)).collect()
    }

    /// The load of one store.
    pub(crate) fn load(&self, store: StoreId) -> StoreLoad {
        self.0.get(&store).map(|held| held.load).unwrap_or_default()
    }

    /// How many bytes the peers on the store lack, each to [`EMPTY_REGION_MAX`].
    pub(crate) fn padding(&self, store: StoreId) -> u64 {
        self.0.get(&store).map_or(0, |held| held.padding)
    }

    /// Regions with a peer on `store`: first the regions that the store follows, then the regions
    /// that the store leads.
    pub(crate) fn regions(&self, store: StoreId, first: u64) -> impl Iterator<Item = RegionId> {
        self.followed(store, first).chain(self.led(store, first))
    }

    /// Regions with a peer on `store` that others lead, from any place on and round again.
    pub(crate) fn followed(&self, store: StoreId, first: u64) -> impl Iterator<Item = RegionId> {
        self.0.get(&store).into_iter().flat_map(move |held| round(&held.followed, first))
    }

    /// Regions whose replica on `store` has much to do, and how much in a second; the busiest
    /// first.
    pub(crate) fn busy(&self, store: StoreId) -> impl Iterator<Item = (u64, RegionId)> {
        self.0.get(&store).into_iter().flat_map(|held| held.busy.iter().rev().copied())
    }

    /// Oversized regions with a peer on `store`, the largest first.
    pub(crate) fn oversized(&self, store: StoreId) -> impl Iterator<Item = RegionId> {
        let sized = self.0.get(&store).into_iter().flat_map(|held| held.oversized.iter().rev());
        sized.map(|(_, id)| *id)
    }

    /// Regions that are led on `store`.
    pub(crate) fn led(&self, store: StoreId, first: u64) -> impl Iterator<Item = RegionId> {
        self.0.get(&store).into_iter().flat_map(move |held| round(&held.led, first))
    }
}

fn round(regions: &BTreeSet<Shuffled>, first: u64) -> impl Iterator<Item = RegionId> {
    let first = Shuffled(first);
    regions.range(first..).chain(regions.range(..first)).map(|place| place.id())
}
