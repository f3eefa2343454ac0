//! Invariants of the model: no region loses its quorum, no region has two replicas on one store or
//! more replicas than its moves explain, no replica moves back and forth, limits are kept, and no
//! step makes a region fit its requirements worse.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Instant, RegionId};
use proto::metapb;

use crate::model::{MIB, Model};

/// A copy up to this size costs a store's limit less than a whole one.
const SMALL: u64 = 20 * MIB;

/// Moves for balance's sake: none takes back another, and stores' limits are kept.
const FOR_BALANCE: [&str; 3] =
    ["balance-region-scheduler", "balance-hot-region-scheduler", "location-checker"];

/// Observations since the last change that justifies moves.
#[derive(Debug)]
pub(crate) struct Checks {
    /// Copies that left a store: region and store.
    left: BTreeSet<(u64, u64)>,
    /// When copies came to a store for balance's sake.
    came: BTreeMap<u64, Vec<Instant>>,
    /// How many may come in a minute.
    pub(crate) limit: f64,
    /// How far apart the copies of a region were when it was whole.
    isolation: BTreeMap<u64, u64>,
    /// The labels that say where stores are, and the stores' values.
    pub(crate) places: BTreeMap<u64, Vec<String>>,
}

impl Default for Checks {
    fn default() -> Self {
        let left = BTreeSet::new();
        let came = BTreeMap::new();
        Self { left, came, limit: 15.0, isolation: BTreeMap::new(), places: BTreeMap::new() }
    }
}

impl Checks {
    /// From now on things may move that have moved before.
    pub(crate) fn begin(&mut self) {
        self.left.clear();
        self.isolation.clear();
    }

    /// Regions were merged: stores have other shares now.
    pub(crate) fn merged(&mut self) {
        self.left.clear();
    }

    /// A copy of the region begins on a store.
    pub(crate) fn arrives(&mut self, region: u64, store: u64, by: &str, size: u64, now: Instant) {
        if !FOR_BALANCE.contains(&by) {
            return;
        }
        let is_back = self.left.contains(&(region, store));
        assert!(!is_back, "region {region} goes back to store {store} for {by}");
        if size <= SMALL {
            return;
        }
        let came = self.came.entry(store).or_default();
        came.retain(|at| now.since(*at) < Duration::from_secs(60));
        came.push(now);
        // One may have been left over from before.
        let most = self.limit + 1.0;
        assert!(came.len() as f64 <= most, "{} copies for store {store} in a minute", came.len());
    }

    /// A copy of the region leaves a store.
    pub(crate) fn leaves(&mut self, region: u64, store: u64, by: &str) {
        if FOR_BALANCE.contains(&by) {
            self.left.insert((region, store));
        }
    }

    /// The sum over the pairs of stores: 100 for each level that a difference is above the last.
    fn isolation(&self, stores: &BTreeSet<u64>) -> u64 {
        let place = |store: &u64| self.places.get(store);
        let mut sum = 0;
        for one in stores {
            for other in stores.range(one + 1..) {
                let (Some(one), Some(other)) = (place(one), place(other)) else { continue };
                let parted = one.iter().zip(other).position(|(a, b)| a != b);
                sum += parted.map_or(0, |at| 100_u64.pow((one.len() - 1 - at) as u32));
            }
        }
        sum
    }
}

impl Model {
    /// The labels by which copies are to be kept apart; a store that lacks one counts nowhere.
    pub(crate) fn keep_apart(&mut self, names: &[&str]) {
        self.set(&[("location-labels", &names.join(","))]);
        let stores = self.host.placement.stores();
        let place = |meta: &metapb::Store| -> Option<Vec<String>> {
            let value = |name: &&str| meta.labels.iter().find(|label| label.key == **name);
            names.iter().map(|name| value(name).map(|label| label.value.clone())).collect()
        };
        let places = stores.filter_map(|store| Some((store.meta.id, place(&store.meta)?)));
        self.checks.places = places.collect();
    }

    /// After each step, for its region.
    pub(crate) fn check(&mut self, id: u64) {
        let group = &self.groups[&id];
        let peers = &group.meta.peers;
        let stores: BTreeSet<u64> = peers.iter().map(|peer| peer.store_id).collect();
        assert_eq!(stores.len(), peers.len(), "region {id}: two copies on one store");
        // A region that joins its neighbour may move to three other stores.
        assert!(peers.len() <= 8, "region {id} has {} copies", peers.len());
        let voters = peers.iter().filter(|peer| peer.role() == metapb::PeerRole::Voter);
        let silent = |peer: &&metapb::Peer| self.disks[&peer.store_id].silent;
        let count = voters.clone().count();
        let lost = voters.filter(silent).count();
        assert!(2 * lost < count, "region {id} lost its quorum");
        if self.checks.places.is_empty() || peers.len() != 3 || !group.pending.is_empty() {
            return;
        }
        let now = self.checks.isolation(&stores);
        let before = self.checks.isolation.insert(id, now).unwrap_or(0);
        assert!(now >= before, "region {id}: {before} -> {now}, on {stores:?}");
    }

    /// Every region has its copies, or there is a reason that a person can read.
    pub(crate) fn explained(&self, copies: usize) {
        for (id, group) in self.groups.iter().filter(|(id, _)| **id != u64::MAX) {
            let region = RegionId(*id);
            if group.meta.peers.len() != copies {
                let why = self.host.placement.why_region(region, self.host.now).unwrap();
                assert!(
                    !why.reasons.is_empty(),
                    "region {id} has {} copies",
                    group.meta.peers.len()
                );
            }
        }
    }
}
