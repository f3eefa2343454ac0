//! A round of an unsafe recovery: from the replicas that the stores report to the next orders.
//!
//! ```text
//!   replicas, and led regions of the map ── newest first, no overlaps ──> the present regions
//!        a present region without a majority      goes on with its surviving replicas
//!        an overlapped replica without a majority is outdated, and is dropped
//!        keys of no present region                are a hole, and become an empty region
//! ```
//!
//! A replica that has lost its data to a damaged file is no survivor, and counts as overlapped.
//!
//! An empty region hides the keys' data for good, and rests on an absence. So a hole is filled only
//! if two rounds in a row show the hole, all stores that may hold its keys have listed all their
//! replicas, and no listed replica overlaps the hole.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use base::{Epoch, Instant, KeyRange, Peer, PeerId, Region, RegionId, StoreId};
use bytes::Bytes;
use proto::{epoch_from_proto, metapb, region_to_proto};

use super::{Stranded, UnsafeRecovery};
use crate::cluster::absence::decides_without;
use crate::cluster::{Cluster, Liveness};
use crate::regions::{RegionInfo, RegionMap, holes};

/// Clients prefer the cached region with the higher version, and lost regions may have had higher
/// versions than any survivor knows. An empty region begins so far above the known versions.
const VERSIONS_SKIPPED: u64 = 10_000;

/// The work that a round has found.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The regions of this round, and as led those of earlier rounds.
    pub(super) stranded: Vec<Stranded>,
    /// Replicas that newer regions have replaced.
    pub(super) outdated: Vec<(StoreId, RegionId)>,
    pub(super) holes: Vec<Hole>,
    /// The holes of earlier rounds that empty regions have closed.
    pub(super) filled: Vec<KeyRange>,
}

impl Plan {
    /// Keeps the finished work of the previous round on record.
    fn follow(&mut self, before: Plan) {
        let open: BTreeSet<u64> = self.stranded.iter().map(|it| it.region.id).collect();
        let led = before.stranded.into_iter().filter(|it| !open.contains(&it.region.id));
        self.stranded.extend(led.map(|stranded| Stranded { is_led: true, ..stranded }));
        self.stranded.sort_by_key(|stranded| stranded.region.id);
        assert!(self.filled.is_empty(), "a plan follows one round");
        let ordered = before.holes.into_iter().filter(|hole| hole.filling.is_some());
        let is_closed = |range: &KeyRange| self.holes.iter().all(|hole| hole.range != *range);
        let closed = ordered.map(|hole| hole.range).filter(is_closed);
        self.filled = before.filled.into_iter().chain(closed).collect();
    }
}

/// Keys of which no store that lives has a replica.
#[derive(Debug)]
pub(super) struct Hole {
    pub(super) range: KeyRange,
    /// Why the hole is not filled yet.
    pub(super) waits: Option<String>,
    /// The empty region that is ordered. Never changed: its store may have made the region.
    pub(super) filling: Option<metapb::Region>,
}

fn epoch_of(region: &metapb::Region) -> Epoch {
    epoch_from_proto(&region.region_epoch.unwrap_or_default())
}

fn range_of(region: &metapb::Region) -> KeyRange {
    KeyRange::new(region.start_key.clone(), region.end_key.clone())
}

/// The newest known descriptors, of which no two share an id or a key.
#[derive(Default)]
struct Present<'a> {
    /// Each region with the stores that hold the region in this epoch.
    by_start: BTreeMap<Bytes, (&'a metapb::Region, Vec<StoreId>)>,
    by_id: BTreeMap<u64, &'a metapb::Region>,
    /// The replicas that newer descriptors have pushed aside.
    older: Vec<(StoreId, &'a metapb::Region)>,
}

impl<'a> Present<'a> {
    /// Each descriptor comes with the store that reported it, or from the map.
    fn of(mut known: Vec<(Option<StoreId>, &'a metapb::Region)>) -> Self {
        known.sort_by_key(|(_, it)| Reverse((epoch_of(it).version, epoch_of(it).conf_ver)));
        let mut present = Self::default();
        for (store, region) in known {
            let same = present.by_id.get(&region.id).copied();
            if let Some(same) = same.filter(|same| epoch_of(same) == epoch_of(region)) {
                let held = present.by_start.get_mut(&same.start_key);
                held.expect("a region is in both indexes").1.extend(store);
            } else if same.is_some() || present.overlapping(&range_of(region)).next().is_some() {
                present.older.extend(store.map(|store| (store, region)));
            } else {
                present.by_id.insert(region.id, region);
                let stores = store.into_iter().collect();
                present.by_start.insert(region.start_key.clone(), (region, stores));
            }
        }
        assert_eq!(present.by_id.len(), present.by_start.len(), "two regions share a start");
        present
    }

    fn overlapping(&self, range: &KeyRange) -> impl Iterator<Item = &'a metapb::Region> {
        let before = self.by_start.range(..range.start.clone()).next_back();
        let from = self.by_start.range(range.start.clone()..);
        let from = from.take_while(|(start, _)| range.is_before_end(start));
        let found = before.into_iter().chain(from).map(|(_, (region, _))| *region);
        found.filter(|region| range_of(region).overlaps(range))
    }

    /// Whether no leader will ever speak to this older replica. A member that lags catches up, and
    /// the source of a merge is needed by the replica of the target on the same store.
    fn has_left_behind(
        &self,
        recovery: &UnsafeRecovery,
        store: StoreId,
        replica: &metapb::Region,
    ) -> bool {
        let is_member =
            |region: &&metapb::Region| region.peers.iter().any(|peer| peer.store_id == store.0);
        let is_held = |region: &metapb::Region| {
            region.id != replica.id && recovery.reports[&store].iter().any(|it| it.id == region.id)
        };
        // A silent member may have the data, and then needs this replica's vote and log.
        let is_silent = |peer: &metapb::Peer| {
            let store = StoreId(peer.store_id);
            !recovery.lost.contains(&store) && !recovery.reports.contains_key(&store)
        };
        let may_be_refilled = recovery.without_data.contains(&(store, replica.id))
            && replica.peers.iter().any(is_silent);
        !decides_without(replica, &recovery.lost)
            && !may_be_refilled
            && !self.by_id.get(&replica.id).is_some_and(is_member)
            && !self.overlapping(&range_of(replica)).any(is_held)
    }
}

impl UnsafeRecovery {
    /// Plans from the reports of all stores that live. A confirmed plan changes the map, too.
    pub(super) fn plan_round(
        &mut self,
        cluster: &Cluster,
        map: &mut RegionMap,
        takers: &[StoreId],
        now: Instant,
    ) {
        let before = self.plan.take().unwrap_or_default();
        let reported = self.reports.iter();
        let reported = reported.flat_map(|(id, all)| all.iter().map(move |it| (Some(*id), it)));
        let reported = reported.filter(|(_, region)| !range_of(region).is_empty());
        let led = map.iter().filter(|it| it.leader.is_some()).map(|it| &it.meta);
        let led = led.filter(|region| decides_without(region, &self.lost));
        let (without_data, whole): (Vec<_>, Vec<_>) = reported.partition(|(store, region)| {
            store.is_some_and(|store| self.without_data.contains(&(store, region.id)))
        });
        let mut present = Present::of(whole.into_iter().chain(led.map(|it| (None, it))).collect());
        present.older.extend(without_data.into_iter().filter_map(|(at, it)| Some((at?, it))));

        let stranded = present.by_start.values().filter(|it| !decides_without(it.0, &self.lost));
        let stranded = stranded.map(|(region, left)| Stranded {
            region: (*region).clone(),
            left: left.clone(),
            is_led: false,
        });
        let mut plan = Plan { stranded: stranded.collect(), ..Plan::default() };
        let outdated = present.older.iter().filter(|it| present.has_left_behind(self, it.0, it.1));
        plan.outdated = outdated.map(|(store, region)| (*store, RegionId(region.id))).collect();
        let mut ids = self.ids.clone();
        for (start, end) in holes(present.by_start.values().map(|(region, _)| *region)) {
            let range = KeyRange::new(start, end);
            let seen = before.holes.iter().find(|hole| hole.range == range);
            let waits = self.obstacle(cluster, map, &present, &range, now);
            let mut filling = seen.and_then(|hole| hole.filling.clone());
            if filling.is_none() && waits.is_none() && seen.is_some_and(|it| it.waits.is_none()) {
                filling = self.empty_region(map, takers, &present, &range, &mut ids);
            }
            plan.holes.push(Hole { range, waits, filling });
        }
        let shadowed = self.shadowed(map, &present);
        plan.follow(before);
        (self.plan, self.ids) = (Some(plan), ids);
        if self.is_confirmed {
            shadowed.into_iter().for_each(|region| map.put(region));
        }
    }

    /// Present regions whose reports the map would refuse as stale: a lost leader has reported a
    /// later epoch or term for their keys.
    fn shadowed(&self, map: &RegionMap, present: &Present<'_>) -> Vec<RegionInfo> {
        let is_shadowed = |region: &&metapb::Region| {
            let range = range_of(region);
            let mut known = map.overlapping(&range);
            known.any(|known| {
                let is_later = epoch_of(region).is_behind(&known.epoch());
                let is_stranded = !decides_without(region, &self.lost);
                !decides_without(&known.meta, &self.lost) && (is_later || is_stranded)
            })
        };
        let shadowed = present.by_id.values().copied().filter(is_shadowed);
        shadowed.filter_map(|region| RegionInfo::new(region.clone()).ok()).collect()
    }

    /// Why the hole must not be filled now.
    fn obstacle(
        &self,
        cluster: &Cluster,
        map: &RegionMap,
        present: &Present<'_>,
        hole: &KeyRange,
        now: Instant,
    ) -> Option<String> {
        if let Some((store, region)) = present.older.iter().find(|it| range_of(it.1).overlaps(hole))
        {
            let what = match self.without_data.contains(&(*store, region.id)) {
                true => "a replica of them that has lost its data",
                false => "an older replica of them",
            };
            return Some(format!("store {store} has {what}, of region {}", region.id));
        }
        if let Some(store) = self.partial.first() {
            return Some(format!("store {store} does not list all its replicas: upgrade its node"));
        }
        // The map knows where the keys were if leaders have reported all of them.
        let known = || map.overlapping(hole).filter(|it| it.leader.is_some());
        let gaps = holes(known().map(|region| &region.meta)).into_iter();
        let is_known =
            !gaps.map(|(start, end)| KeyRange::new(start, end)).any(|it| it.overlaps(hole));
        let may_hold = |id: u64| {
            !is_known || known().any(|it| it.meta.peers.iter().any(|peer| peer.store_id == id))
        };
        let silent =
            cluster.stores().filter(|it| !it.is_tombstone() && it.liveness(now) != Liveness::Up);
        let mut silent = silent.filter(|it| !it.meta.physically_destroyed).map(|it| it.meta.id);
        let store = silent.find(|id| !self.lost.contains(&StoreId(*id)) && may_hold(*id))?;
        Some(format!("store {store} is silent and may hold them: start it, or name it as lost too"))
    }

    /// An empty region for the hole, with one voter.
    fn empty_region(
        &self,
        map: &RegionMap,
        takers: &[StoreId],
        present: &Present<'_>,
        hole: &KeyRange,
        ids: &mut std::ops::Range<u64>,
    ) -> Option<metapb::Region> {
        let store = *takers.iter().find(|id| self.reports.contains_key(id))?;
        assert!(!self.lost.contains(&store), "reports of lost stores are not taken");
        let (id, peer) = ids.next().zip(ids.next())?;
        let known = present.by_id.values().copied().chain(map.iter().map(|it| &it.meta));
        let version = known.map(|region| epoch_of(region).version).max().unwrap_or(0);
        let first = Region::first(RegionId(id), Peer::voter(PeerId(peer), store));
        let epoch = Epoch { version: version + VERSIONS_SKIPPED, ..first.epoch };
        tracing::warn!(region = id, %store, "keys without a replica become an empty region");
        Some(region_to_proto(&Region { range: hole.clone(), epoch, ..first }))
    }
}
