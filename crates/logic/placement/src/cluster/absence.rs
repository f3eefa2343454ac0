//! Missing stores: why a store counts as missing, which regions lose their majority, and the
//! remedy.
//!
//! Heartbeats tell of a dead store only after 20 seconds; the host probes the stores to know
//! sooner. Probes change explanations only: schedulers go by heartbeats.
//!
//! The timeouts for the states Disconnected and Down are in `cluster/mod.rs`.

use std::time::Duration;

use base::{Instant, PeerRole, StoreId};
use proto::{metapb, peer_from_proto};

use super::{Cluster, Liveness, Probe, StoreInfo};
use crate::config::settings::span_text;
use crate::regions::RegionInfo;

/// Another cluster that misses a store calls its address every five seconds.
const CLAIM_LASTS: Duration = Duration::from_secs(30);

/// A store that was not removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreHealth {
    /// The store.
    pub id: StoreId,
    /// The address on record; empty if unknown.
    pub address: String,
    /// Why the store counts as missing; `None` if the store is there.
    pub absence: Option<String>,
    /// Whether a node of another cluster answered at the address.
    pub is_foreign: bool,
    /// Whether the store is being removed.
    pub is_leaving: bool,
}

impl StoreHealth {
    /// A store of which only a probe tells.
    pub fn probed(store: &metapb::Store, probe: &Probe) -> Self {
        Self {
            id: StoreId(store.id),
            address: store.address.clone(),
            absence: describe(probe),
            is_foreign: matches!(probe, Probe::Stranger(_)),
            is_leaving: store.state() != metapb::StoreState::Up,
        }
    }

    pub(crate) fn line(&self) -> Option<String> {
        let at = if self.address.is_empty() { "an unknown address" } else { &self.address };
        Some(format!("store {} at {at} is missing ({})", self.id, self.absence.as_ref()?))
    }
}

impl StoreInfo {
    fn health(&self, now: Instant) -> StoreHealth {
        let silent = || format!("no heartbeat for {}", span_text(now.since(self.heard_at)));
        let found = self.latest_probe().and_then(describe);
        let absence = found.or_else(|| (self.liveness(now) != Liveness::Up).then(silent));
        StoreHealth {
            id: StoreId(self.meta.id),
            address: self.meta.address.clone(),
            absence,
            is_foreign: self.stranger().is_some(),
            is_leaving: !self.is_serving(),
        }
    }

    /// If the store is missing: the cause, and the remedy.
    pub(crate) fn absence(&self, now: Instant) -> Vec<String> {
        let health = self.health(now);
        let Some(line) = health.line().filter(|_| !self.is_tombstone()) else { return Vec::new() };
        // The remedy for a store that is being removed points to this very answer.
        if health.is_leaving && !health.is_foreign {
            return vec![line];
        }
        [vec![line], remedies(&[health], &[])].concat()
    }

    /// Whether the store answered the last probe with a full disk.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self.probe, Some((_, Probe::DiskFull)))
    }
}

impl Cluster {
    pub(crate) fn claimed(&mut self, problem: String, now: Instant) {
        self.claim = Some((now, problem));
    }

    /// The problem of another cluster that expects a store at an address of this cluster.
    pub(crate) fn claim(&self, now: Instant) -> Option<String> {
        let claim = self.claim.as_ref().filter(|(at, _)| now.since(*at) < CLAIM_LASTS);
        claim.map(|(_, problem)| problem.clone())
    }

    /// Records the result of a probe that was sent to the store's address at `sent_at`.
    pub(crate) fn probed(&mut self, id: StoreId, probe: Probe, sent_at: Instant) {
        let Some(store) = self.stores.get_mut(&id) else { return };
        let was_foreign = store.stranger().is_some();
        match &probe {
            // A node that founded a cluster by mistake stops at once, so the evidence is kept.
            Probe::Fails(_) if was_foreign => return,
            Probe::Stranger(cluster) if !was_foreign => tracing::error!(
                "a node of another cluster ({cluster}) answers at {}, where store {id} was; {}",
                store.meta.address,
                rejoin(id)
            ),
            _ => {}
        }
        store.probe = Some((sent_at, probe));
    }

    pub(crate) fn store_healths(&self, now: Instant) -> Vec<StoreHealth> {
        let stores = self.stores().filter(|store| !store.is_tombstone());
        stores.map(|store| store.health(now)).collect()
    }

    /// If the region has no majority: the stores that the region lacks, and the remedies.
    pub(crate) fn lost_majority(&self, region: &RegionInfo, now: Instant) -> Option<Vec<String>> {
        let stores = region.meta.peers.iter().filter_map(|peer| self.store(StoreId(peer.store_id)));
        let stores: Vec<StoreHealth> = stores.map(|store| store.health(now)).collect();
        let missing = missing(&stores);
        if missing.is_empty() || decides_without(&region.meta, &missing) {
            return None;
        }
        let mut lines = vec![format!("it has no majority without {}", listed(&missing))];
        lines.extend(stores.iter().filter_map(StoreHealth::line));
        lines.extend(remedies(&stores, &missing));
        Some(lines)
    }
}

/// Whether the region's voters on other stores than these are a majority, during a change of
/// members in both groups of voters.
pub fn decides_without(region: &metapb::Region, lost: &[StoreId]) -> bool {
    let peers = || region.peers.iter().map(peer_from_proto);
    let decides = |roles: [PeerRole; 2]| {
        let voters = peers().filter(|peer| roles.contains(&peer.role));
        let left = voters.clone().filter(|peer| !lost.contains(&peer.store_id));
        2 * left.count() > voters.count()
    };
    decides([PeerRole::Voter, PeerRole::IncomingVoter])
        && decides([PeerRole::Voter, PeerRole::DemotingVoter])
}

/// The stores that are missing.
pub(crate) fn missing(stores: &[StoreHealth]) -> Vec<StoreId> {
    stores.iter().filter(|store| store.absence.is_some()).map(|store| store.id).collect()
}

/// The remedies for the missing `stores`, of which regions without a majority lack the `needed`.
pub(crate) fn remedies(stores: &[StoreHealth], needed: &[StoreId]) -> Vec<String> {
    let mut advice = Vec::new();
    if !needed.is_empty() {
        let ids: Vec<String> = needed.iter().map(ToString::to_string).collect();
        advice.push(format!(
            "start {} again; if the data there are lost for good, pontoon ctl recover {} shows \
             the way on",
            listed(needed),
            ids.join(" ")
        ));
    }
    for store in stores.iter().filter(|store| store.absence.is_some()) {
        let id = store.id;
        advice.push(match store {
            // Without a majority no store can be removed: the recovery comes first.
            StoreHealth { is_foreign: true, .. } if needed.contains(&id) => format!(
                "if store {id} lost its disk: stop the node at {}, and after the recovery empty \
                 its folder and start it with --join",
                store.address
            ),
            StoreHealth { is_foreign: true, .. } => rejoin(id),
            _ if needed.contains(&id) => continue,
            StoreHealth { is_leaving: true, .. } => {
                format!("store {id} is being removed: pontoon ctl why {id} says how far that is")
            }
            _ => format!(
                "start store {id} again, or replace it: pontoon ctl remove-store {id} --destroyed"
            ),
        });
    }
    advice
}

/// Why the probe shows a store as missing, if so.
fn describe(probe: &Probe) -> Option<String> {
    match probe {
        Probe::Answers | Probe::DiskFull => None,
        Probe::Fails(cause) => Some(cause.clone()),
        Probe::Stranger(id) => Some(format!("a node of another cluster, {id}, answered there")),
    }
}

/// `store 4`, or `stores 4, 7`.
fn listed(stores: &[StoreId]) -> String {
    assert!(!stores.is_empty(), "callers name stores only if there are some");
    let ids: Vec<String> = stores.iter().map(ToString::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "store" } else { "stores" }, ids.join(", "))
}

/// The steps for a node that lost its disk and founded a cluster.
fn rejoin(store: StoreId) -> String {
    format!(
        "if store {store} lost its disk: stop that node, run pontoon ctl remove-store {store} \
         --destroyed, empty the node's folder, and start the node with --join"
    )
}
