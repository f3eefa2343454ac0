//! The stores of the cluster, and the placement driver's information about each store.
//!
//! A store's description is a row; its statistics and when it last reported are memory.
//!
//! | file | subject |
//! | --- | --- |
//! | `bootstrap`, `admission`, `removal` | the first store; stores that join; stores that leave |
//! | `slowness`, `absence` | disks that do not keep up; missing stores, and the remedies |
//! | `damage` | damaged replicas, failing disks and failing background jobs |
//! | `transactions` | signs of clients that need encoded borders |
//! | `members` | the nodes that may become the placement driver |
//!
//! This file sets when an unresponsive store counts as disconnected, and as down.

pub(crate) mod absence;
mod admission;
mod bootstrap;
pub(crate) mod damage;
mod members;
mod removal;
mod slowness;
mod transactions;

use std::collections::BTreeMap;
use std::time::Duration;

use base::{ClusterId, Instant, StoreId};
use bytes::Bytes;
use proto::pdpb::ErrorType;
use proto::{metapb, pdpb};
use semver::Version;

use self::bootstrap::FirstTail;
pub(crate) use self::bootstrap::{check_first, replication_status};
pub use self::members::{Member, Members, cluster_info};
use self::slowness::Slowness;
use crate::PlacementError;
use crate::config::settings::REPLICAS_DEFAULT;
use crate::rows::{self, RowKey};

/// A store that was silent for this long counts as disconnected.
const DISCONNECTED_AFTER: Duration = Duration::from_secs(20);
/// A store that was silent for this long counts as down.
const DOWN_AFTER: Duration = Duration::from_secs(30 * 60);

/// PutClusterConfig and backups may name any number of replicas, and each check of a region takes
/// memory for each replica. A larger number counts as this number.
const PEER_COUNT_MAX: u32 = 255;

/// How long a store has been silent: a judgement, not a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// The store reported within the last 20 seconds.
    Up,
    /// The store last reported between 20 seconds and 30 minutes ago.
    Disconnected,
    /// The store has not reported for 30 minutes.
    Down,
}

/// The result of asking the node at a store's address for its identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// The store answers.
    Answers,
    /// The store answers, and refuses writes for lack of space.
    DiskFull,
    /// The store does not answer, for this reason.
    Fails(String),
    /// A node of this other cluster answers.
    Stranger(ClusterId),
}

/// The placement driver's information about a store.
#[derive(Clone, Debug)]
pub struct StoreInfo {
    /// Its description; `last_heartbeat` is kept up to date in memory.
    pub meta: metapb::Store,
    /// From its last heartbeat; `None` before the first.
    pub stats: Option<pdpb::StoreStats>,
    /// When it last reported; when this placement driver started, if it has not since.
    pub heard_at: Instant,
    /// Since when it reports without a gap, as far as this placement driver knows.
    pub up_since: Instant,
    /// The store has no unresolved locks below this timestamp; 0 if never reported.
    pub min_resolved_ts: u64,
    /// Whether its disk keeps up.
    slowness: Slowness,
    /// The last probe, and when it was sent.
    probe: Option<(Instant, Probe)>,
    /// The details in the last answer to a probe, and their time.
    troubles: Option<(Instant, damage::StoreTroubles)>,
}

impl StoreInfo {
    /// How long the store has been silent.
    pub fn liveness(&self, now: Instant) -> Liveness {
        let silent = now.since(self.heard_at);
        if silent < DISCONNECTED_AFTER {
            Liveness::Up
        } else if silent < DOWN_AFTER {
            Liveness::Disconnected
        } else {
            Liveness::Down
        }
    }

    /// The last probe, unless a heartbeat came since.
    fn latest_probe(&self) -> Option<&Probe> {
        self.probe.as_ref().filter(|(at, _)| *at >= self.heard_at).map(|(_, probe)| probe)
    }

    /// The other cluster that answered at the store's address since the last heartbeat.
    fn stranger(&self) -> Option<ClusterId> {
        match self.latest_probe()? {
            Probe::Stranger(cluster) => Some(*cluster),
            _ => None,
        }
    }

    /// Whether the store was removed for good.
    pub fn is_tombstone(&self) -> bool {
        self.meta.state() == metapb::StoreState::Tombstone
            || self.meta.node_state() == metapb::NodeState::Removed
    }

    /// Whether the store is neither removed nor being removed.
    pub(crate) fn is_serving(&self) -> bool {
        self.meta.state() == metapb::StoreState::Up
            && self.meta.node_state() == metapb::NodeState::Serving
    }

    /// Whether the store's disk does not keep up, or did not a short time ago.
    pub(crate) fn is_slow(&self) -> bool {
        self.slowness.is_slow()
    }

    /// Whether only its id is left on record.
    fn is_forgotten(&self) -> bool {
        self.is_tombstone() && self.meta.address.is_empty()
    }
}

/// All stores, and the facts about the cluster as a whole.
#[derive(Debug)]
pub(crate) struct Cluster {
    id: ClusterId,
    /// `None` until the cluster is bootstrapped.
    meta: Option<metapb::Cluster>,
    /// The number of replicas is still that of the bootstrap.
    has_default_replicas: bool,
    bootstrapped_at_ms: u64,
    /// The lowest version among live stores; `None` until there is a store.
    version: Option<Version>,
    stores: BTreeMap<StoreId, StoreInfo>,
    /// When this placement driver began.
    loaded_at: Instant,
    /// When another cluster last called at the address of a store, and the words for that.
    claim: Option<(Instant, String)>,
    pub(crate) transactions: transactions::Signs,
}

impl Cluster {
    pub(crate) fn new(id: ClusterId, now: Instant) -> Self {
        Self {
            id,
            meta: None,
            has_default_replicas: false,
            bootstrapped_at_ms: 0,
            version: None,
            stores: BTreeMap::new(),
            loaded_at: now,
            claim: None,
            transactions: transactions::Signs::default(),
        }
    }

    pub(crate) fn id(&self) -> ClusterId {
        self.id
    }

    /// The cluster's description; `None` until the cluster is bootstrapped.
    pub(crate) fn meta(&self) -> Option<metapb::Cluster> {
        self.meta
    }

    /// In ms since 1970; 0 before the bootstrap.
    pub(crate) fn bootstrapped_at_ms(&self) -> u64 {
        self.bootstrapped_at_ms
    }

    /// The replicas of a region for which no placement rule asks.
    pub(crate) fn replicas(&self) -> usize {
        let replicas = self.meta.map_or(1, |meta| meta.max_peer_count as usize);
        assert!(replicas > 0, "a region without replicas");
        replicas
    }

    /// Whether no user has set the number of replicas. A cluster that an earlier release founded
    /// has no record of that, so its number counts as chosen.
    pub(crate) fn has_default_replicas(&self) -> bool {
        self.has_default_replicas
    }

    /// The lowest version among live stores; `None` until there is a store.
    pub(crate) fn version(&self) -> Option<&Version> {
        self.version.as_ref()
    }

    /// For how long this placement driver has run.
    pub(crate) fn uptime(&self, now: Instant) -> Duration {
        now.since(self.loaded_at)
    }

    /// Every store that ever joined, the forgotten stores too.
    pub(crate) fn records(&self) -> &BTreeMap<StoreId, StoreInfo> {
        &self.stores
    }

    /// The stores by id, including tombstones but excluding forgotten stores.
    pub(crate) fn stores(&self) -> impl Iterator<Item = &StoreInfo> {
        self.stores.values().filter(|store| !store.is_forgotten())
    }

    /// The store with this id, even a tombstone, unless the store was forgotten.
    pub(crate) fn store(&self, id: StoreId) -> Option<&StoreInfo> {
        self.stores.get(&id).filter(|store| !store.is_forgotten())
    }

    /// The store, or the refusal whose words clients look for.
    pub(crate) fn known_store(&self, id: u64) -> Result<&StoreInfo, PlacementError> {
        let missing = || PlacementError::refused(format!("invalid store ID {id}, not found"));
        self.store(StoreId(id)).ok_or_else(missing)
    }

    /// The store, unless it is unknown or was removed.
    pub(crate) fn live_store(&self, id: u64) -> Result<&StoreInfo, PlacementError> {
        if self.stores.get(&StoreId(id)).is_some_and(StoreInfo::is_tombstone) {
            return Err(tombstone(id));
        }
        let store = self.known_store(id)?;
        assert_eq!(store.meta.id, id, "stores are kept under their ids");
        Ok(store)
    }

    /// Takes the heartbeat of a live store. Returns whether the store has turned slow, is about to
    /// stop or has a failing disk, or the reverse.
    pub(crate) fn heartbeat(
        &mut self,
        stats: &pdpb::StoreStats,
        now: Instant,
        wall_ms: u64,
    ) -> bool {
        let id = StoreId(stats.store_id);
        let are_others_well = self.are_others_well(id, now);
        let store = self.stores.get_mut(&id).expect("callers refuse unknown stores");
        let known = store.stats.as_ref().filter(|_| store.liveness(now) == Liveness::Up);
        if known.is_none_or(|known| known.start_time != stats.start_time) {
            store.up_since = now;
        }
        let before = (store.is_slow(), known.is_some_and(|known| known.is_stopping));
        store.slowness.hear(stats.slow_score, are_others_well, now);
        let was_failing = store.is_disk_failing();
        store.stats.insert(stats.clone()).damaged_regions_id.sort_unstable();
        store.heard_at = store.heard_at.max(now);
        let nanos = i64::try_from(wall_ms.saturating_mul(1_000_000));
        store.meta.last_heartbeat = nanos.unwrap_or(i64::MAX);
        before != (store.is_slow(), stats.is_stopping) || was_failing != store.is_disk_failing()
    }

    /// A live store has no unresolved locks below `ts`.
    pub(crate) fn resolved(&mut self, id: StoreId, ts: u64) {
        let store = self.stores.get_mut(&id).expect("callers refuse unknown stores");
        store.min_resolved_ts = store.min_resolved_ts.max(ts);
    }

    pub(crate) fn apply(&mut self, row: &RowKey, value: &Bytes) -> Result<(), String> {
        match row {
            RowKey::Cluster => self.apply_meta(value),
            RowKey::BootstrappedAt => rows::read_u64(value).map(|ms| self.bootstrapped_at_ms = ms),
            RowKey::ClusterVersion => self.apply_version(value),
            RowKey::Store(_) => self.apply_store(row, value),
            _ => unreachable!("{row:?} is no row of this module"),
        }
    }

    fn apply_meta(&mut self, value: &Bytes) -> Result<(), String> {
        let mut meta: metapb::Cluster = rows::read_message(value)?;
        if meta.id != self.id.0 {
            return Err(format!("of cluster {}, not {}", meta.id, self.id));
        }
        if meta.max_peer_count == 0 {
            // Earlier versions kept a message that names no number.
            meta.max_peer_count = REPLICAS_DEFAULT;
        }
        meta.max_peer_count = meta.max_peer_count.min(PEER_COUNT_MAX);
        self.has_default_replicas = rows::read_message::<FirstTail>(value)?.has_default_replicas;
        self.meta = Some(meta);
        Ok(())
    }

    fn apply_version(&mut self, value: &Bytes) -> Result<(), String> {
        let text = rows::read_text(value)?;
        let version = Version::parse(&text).map_err(|error| error.to_string())?;
        if self.version.as_ref().is_some_and(|known| known > &version) {
            return Err("goes back".to_owned());
        }
        self.version = Some(version);
        assert!(self.version_text() == text, "the version reads back as it was written");
        Ok(())
    }

    fn apply_store(&mut self, row: &RowKey, value: &Bytes) -> Result<(), String> {
        let meta: metapb::Store = rows::read_message(value)?;
        let id = StoreId(meta.id);
        if *row != RowKey::Store(id) {
            return Err(format!("holds store {id}"));
        }
        match self.stores.get_mut(&id) {
            Some(store) => {
                assert_eq!(store.meta.id, meta.id, "a store never changes its id");
                // A heartbeat received since the row was planned is newer than the row.
                let last_heartbeat = store.meta.last_heartbeat.max(meta.last_heartbeat);
                store.meta = metapb::Store { last_heartbeat, ..meta };
            }
            None => {
                let heard_at = self.loaded_at;
                let store = StoreInfo {
                    meta,
                    stats: None,
                    heard_at,
                    up_since: heard_at,
                    min_resolved_ts: 0,
                    slowness: Slowness::default(),
                    probe: None,
                    troubles: None,
                };
                self.stores.insert(id, store);
            }
        }
        Ok(())
    }

    /// Whether fewer than half of the stores would be slow if store `id` were. When more are slow,
    /// the cause is the load and not a disk.
    fn are_others_well(&self, id: StoreId, now: Instant) -> bool {
        let up = self.stores.iter().filter(|(_, store)| store.liveness(now) == Liveness::Up);
        let others = up.filter(|(other, _)| **other != id);
        let is_slow = |store: &StoreInfo| {
            let score = store.stats.as_ref().map_or(0, |stats| stats.slow_score);
            store.slowness.is_slow() || Slowness::is_bad(score)
        };
        let (slow, well): (Vec<_>, Vec<_>) = others.partition(|(_, store)| is_slow(store));
        2 * (slow.len() + 1) < slow.len() + well.len() + 1
    }

    /// The cluster's version as text; `0.0.0` while there is no store.
    pub(crate) fn version_text(&self) -> String {
        self.version.as_ref().map_or_else(|| "0.0.0".to_owned(), Version::to_string)
    }
}

/// The refusal for a store that was removed.
fn tombstone(id: u64) -> PlacementError {
    let remedy = "its machine can join anew with an empty data folder";
    let text = format!("[PD:core:ErrStoreRemoved]store {id} is a tombstone: {remedy}");
    PlacementError::refused_as(ErrorType::StoreTombstone, text)
}
