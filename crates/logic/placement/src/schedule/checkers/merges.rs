//! Small neighbours become one region.
//!
//! A region that is small, and has been for a while, becomes a part of a neighbour if both together
//! are no larger than what a split makes: else they would be split again. Replicas on other stores
//! move to the neighbour's first. No merge crosses the border of a keyspace, where clients expect
//! one, nor that of a placement rule or of a label of regions.

use base::{KeyRange, StoreId, codec};

use crate::RegionInfo;
use crate::regions::EMPTY_REGION_MAX;
use crate::schedule::operator::Operator;
use crate::schedule::stores::Fitness;
use crate::schedule::view::{Asked, View, stores_of};

/// Keys of a region for each MiB, where nobody says how many keys are few.
const KEYS_A_MIB: u64 = 10_000;

/// Keys that two regions may have read and written since their last reports: more in one region may
/// be split again for its load.
const TRAFFIC_MAX: u64 = 60_000;

/// The neighbour that the region shall become a part of.
pub(in crate::schedule) fn merge(view: &View<'_>, region: &RegionInfo) -> Option<Operator> {
    if view.moves.merges == 0 || !is_small(view, region) || !is_free(view, region) {
        return None;
    }
    let KeyRange { start, end } = region.range();
    let is_border = |key: &[u8]| is_keyspace_border(key) || view.rules.has_border(key);
    let before = view.regions.find_before(&start).filter(|_| !is_border(&start));
    let after = Some(&end).filter(|end| !end.is_empty() && !is_border(end));
    let after = after.and_then(|end| view.regions.find(end));
    let neighbours = before.into_iter().chain(after).filter(|other| {
        let bytes = region.approximate_size + other.approximate_size;
        let keys = region.approximate_keys + other.approximate_keys;
        let fits = bytes <= view.settings.region_bytes && keys <= view.settings.region_keys;
        let may_cross = view.settings.cross_table_merge;
        let fits = fits && (may_cross || table(&other.meta.start_key) == table(&start));
        fits && traffic(region) + traffic(other) <= TRAFFIC_MAX && is_free(view, other)
    });
    let here = stores_of(region);
    let moves = |other: &RegionInfo| stores_of(other).iter().filter(|s| !here.contains(s)).count();
    let target = neighbours.min_by_key(|other| (moves(other), other.approximate_size))?;
    // A replica of nothing needs no space: dropped tables go from full stores, too.
    let is_empty = region.approximate_size <= EMPTY_REGION_MAX;
    let is_there = |id: &StoreId| {
        let store = view.stores.get(id);
        store.is_some_and(|s| s.steady && !s.evicted && s.fitness == Fitness::Keeps)
    };
    let takes = |store: &StoreId| {
        let takes = view.fitness(*store) == Fitness::Takes;
        here.contains(store) || takes || is_empty && is_there(store)
    };
    stores_of(target).iter().all(takes).then_some(Operator::Join(target.id()))
}

fn traffic(region: &RegionInfo) -> u64 {
    region.flow.read_keys + region.flow.written_keys
}

/// Whether it is to become a part of a neighbour, if one fits.
pub(in crate::schedule) fn is_small(view: &View<'_>, region: &RegionInfo) -> bool {
    let settings = view.settings;
    let keys_max = match settings.merge_keys {
        0 => settings.merge_size_mib.saturating_mul(KEYS_A_MIB),
        keys => keys,
    };
    let bytes_max = settings.merge_size_mib.saturating_mul(1 << 20);
    region.approximate_size <= bytes_max && region.approximate_keys <= keys_max
}

/// Nothing is being done to it, its replicas are well, and it was not split a short time ago.
fn is_free(view: &View<'_>, region: &RegionInfo) -> bool {
    let stays = view.demand(region).is_none_or(|demand| demand.stays || demand.stays_apart);
    let is_well = || view.movable(region.id()).is_some() || fills_small_cluster(view, region);
    !stays && is_well() && !view.recent.young.contains_key(&region.id())
}

/// Whether the cluster has too few stores for all replicas, and the region is on each of them. PD
/// merges no such region, so that a single node would keep its empty regions for ever.
fn fills_small_cluster(view: &View<'_>, region: &RegionInfo) -> bool {
    let here = stores_of(region);
    let mut stores = view.cluster.records().iter().filter(|(_, store)| !store.is_tombstone());
    here.len() < view.wanted
        && stores.all(|(id, _)| here.contains(id))
        && matches!(view.asked(region), Asked::Settings)
        && view.is_calm(region)
}

/// Whether a keyspace of API V2 may begin here: at its mode and its three bytes of number.
fn is_keyspace_border(key: &[u8]) -> bool {
    let decoded = codec::decode_bytes(key).map(|(key, _)| key);
    decoded.is_some_and(|key| key.len() == 4 && matches!(key[0], b'r' | b'x'))
}

/// The table of TiDB whose keys begin here, with the byte before its number.
fn table(key: &[u8]) -> Option<Vec<u8>> {
    const PREFIX: usize = 9;
    let (mut key, _) = codec::decode_bytes(key)?;
    key.truncate(PREFIX);
    (key.len() == PREFIX && key[0] == b't').then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_have_nine_bytes() {
        let table = |key: &[u8]| table(&codec::encode_bytes(key));
        assert_eq!(table(b"t\0\0\0\0\0\0\0\x07_r1"), table(b"t\0\0\0\0\0\0\0\x07"));
        assert_ne!(table(b"t\0\0\0\0\0\0\0\x07"), table(b"t\0\0\0\0\0\0\0\x08_r"));
        assert_eq!(
            [table(b"m\0\0\0\0\0\0\0\x07"), table(b"t\0"), super::table(b"t")],
            [None, None, None]
        );
    }

    #[test]
    fn keyspaces_begin_at_their_number() {
        let border = |key: &[u8]| is_keyspace_border(&codec::encode_bytes(key));
        assert!(border(b"x\0\0\x01") && border(b"r\0\0\0"));
        assert!(!border(b"x\0\0\x01a") && !border(b"t\0\0\x01") && !is_keyspace_border(b"x\0\0\0"));
    }
}
