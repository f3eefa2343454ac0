//! The health of a cluster as a value, and in words.

use base::StoreId;
use proto::metapb;

use crate::cluster::Probe;
use crate::rescue::decides_without;

/// How well a cluster is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthStatus {
    /// No store is missing, and no region lacks a voter.
    Healthy,
    /// All keys are served, with less redundancy or room than there should be.
    Degraded,
    /// Some keys, or timestamps, are not served.
    Unavailable,
}

impl HealthStatus {
    /// As scripts read the status.
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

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

    pub(super) fn line(&self) -> Option<String> {
        let at = if self.address.is_empty() { "an unknown address" } else { &self.address };
        Some(format!("store {} at {at} is missing ({})", self.id, self.absence.as_ref()?))
    }
}

/// Numbers of regions. A troubled system region counts too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RegionCounts {
    /// The known regions of clients' keys.
    pub all: usize,
    /// Regions without a majority or a known leader.
    pub unavailable: usize,
    /// Available regions with too few sound voters.
    pub under_replicated: usize,
}

/// The state of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// The verdict.
    pub status: HealthStatus,
    /// The reasons for the verdict, the heaviest first.
    pub problems: Vec<String>,
    /// The remedies.
    pub advice: Vec<String>,
    /// The stores, by id.
    pub stores: Vec<StoreHealth>,
    /// The regions.
    pub regions: RegionCounts,
    /// The verdict may change in a moment: an election goes on, or leaders have yet to report.
    pub is_early: bool,
}

impl Health {
    /// The judgement of a node that reaches no placement driver. `system` is the system region if
    /// the node has a replica, and `regions` are the node's other replicas.
    pub fn without_driver(
        system: Option<&metapb::Region>,
        stores: Vec<StoreHealth>,
        regions: &[metapb::Region],
    ) -> Self {
        let missing = missing(&stores);
        let is_early = system.is_some_and(|system| decides_without(system, &missing));
        let first = match system {
            Some(system) => {
                let voters = system.peers.iter().filter(|p| p.role() != metapb::PeerRole::Learner);
                let there = voters.clone().filter(|p| !missing.contains(&StoreId(p.store_id)));
                let lacks = if is_early { "leader yet" } else { "majority" };
                let (there, all) = (there.count(), voters.count());
                format!("the placement driver has no {lacks}: {there} of {all} members answer")
            }
            None => "no member of the placement driver answers".to_owned(),
        };
        let mut problems = vec![first];
        problems.extend(stores.iter().filter_map(StoreHealth::line));
        let advice = match system {
            Some(_) if is_early => vec!["if this lasts, check the network between them".to_owned()],
            Some(_) => remedies(&stores, &missing),
            None => vec![
                "start a member again; if all are lost for good, restore a backup into a new \
                 cluster"
                    .to_owned(),
            ],
        };
        let stranded = regions.iter().filter(|region| !decides_without(region, &missing));
        let unavailable = stranded.count() + usize::from(!is_early);
        let regions = RegionCounts { all: regions.len(), unavailable, under_replicated: 0 };
        Self { status: HealthStatus::Unavailable, problems, advice, stores, regions, is_early }
    }
}

/// The stores that are missing.
pub(super) fn missing(stores: &[StoreHealth]) -> Vec<StoreId> {
    stores.iter().filter(|store| store.absence.is_some()).map(|store| store.id).collect()
}

/// Why the probe shows a store as missing, if so.
pub(super) fn describe(probe: &Probe) -> Option<String> {
    match probe {
        Probe::Answers | Probe::DiskFull => None,
        Probe::Fails(cause) => Some(cause.clone()),
        Probe::Stranger(id) => Some(format!("a node of another cluster, {id}, answered there")),
    }
}

/// `store 4`, or `stores 4, 7`.
pub(super) fn listed(stores: &[StoreId]) -> String {
    assert!(!stores.is_empty(), "callers name stores only if there are some");
    let ids: Vec<String> = stores.iter().map(ToString::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "store" } else { "stores" }, ids.join(", "))
}

/// The steps for a node that lost its disk and founded a cluster.
pub(super) fn rejoin(store: StoreId) -> String {
    format!(
        "if store {store} lost its disk: stop that node, run pontoon ctl remove-store {store} \
         --destroyed, empty the node's folder, and start the node with --join"
    )
}

/// The remedies for the missing `stores`, of which regions without a majority lack the `needed`.
pub(super) fn remedies(stores: &[StoreHealth], needed: &[StoreId]) -> Vec<String> {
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
