//! The stores of the cluster, and the placement driver's information about each store.
//!
//! A store's description is a row; its statistics and when it last reported are memory. Which
//! descriptions are let in is decided in `store_admission`.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{ClusterId, Instant, StoreId};
use bytes::Bytes;
use proto::{metapb, pdpb};
use semver::Version;

use crate::rows::{self, RowKey};
use crate::slowness::Slowness;

/// A store that was silent for this long counts as disconnected.
const DISCONNECTED_AFTER: Duration = Duration::from_secs(20);
/// A store that was silent for this long counts as down.
const DOWN_AFTER: Duration = Duration::from_secs(30 * 60);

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
    pub(crate) slowness: Slowness,
    /// The last probe, and when it was sent.
    pub(crate) probe: Option<(Instant, Probe)>,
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
    pub(crate) fn latest_probe(&self) -> Option<&Probe> {
        self.probe.as_ref().filter(|(at, _)| *at >= self.heard_at).map(|(_, probe)| probe)
    }

    /// The other cluster that answered at the store's address since the last heartbeat.
    pub(crate) fn stranger(&self) -> Option<ClusterId> {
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

    /// Whether only its id is left on record.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.is_tombstone() && self.meta.address.is_empty()
    }
}

/// All stores, and the facts about the cluster as a whole.
#[derive(Debug)]
pub(crate) struct Cluster {
    /// `None` until the cluster is bootstrapped.
    pub(crate) meta: Option<metapb::Cluster>,
    pub(crate) bootstrapped_at_ms: u64,
    /// The lowest version among live stores; `None` until there is a store.
    pub(crate) version: Option<Version>,
    pub(crate) stores: BTreeMap<StoreId, StoreInfo>,
    /// When this placement driver began.
    pub(crate) loaded_at: Instant,
}

impl Cluster {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            meta: None,
            bootstrapped_at_ms: 0,
            version: None,
            stores: BTreeMap::new(),
            loaded_at: now,
        }
    }

    pub(crate) fn apply_version(&mut self, value: &Bytes) -> Result<(), String> {
        let text = rows::read_text(value)?;
        let version = Version::parse(&text).map_err(|error| error.to_string())?;
        if self.version.as_ref().is_some_and(|known| known > &version) {
            return Err("goes back".to_owned());
        }
        self.version = Some(version);
        assert!(self.version_text() == text, "the version reads back as it was written");
        Ok(())
    }

    pub(crate) fn apply_store(&mut self, row: &RowKey, value: &Bytes) -> Result<(), String> {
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
                };
                self.stores.insert(id, store);
            }
        }
        Ok(())
    }

    /// Whether fewer than half of the stores would be slow if store `id` were. When more are slow,
    /// the cause is the load and not a disk.
    pub(crate) fn are_others_well(&self, id: StoreId, now: Instant) -> bool {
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

/// Replicas of a region, until PutClusterConfig says otherwise.
pub(crate) const PEERS_PER_REGION: u32 = 3;
