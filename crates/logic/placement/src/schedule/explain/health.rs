//! Health: which stores are missing, which regions suffer from that, and the remedy.
//!
//! ```text
//!   heartbeats, probes ──> missing stores ─┬─> regions without a majority      unavailable
//!   reports of leaders ────────────────────┴─> regions with too few voters     degraded
//! ```
//!
//! A region without a majority has no leader to report that, so the region's last report looks
//! well. The judgement therefore rests on the stores.

use std::time::Duration;

use base::{RegionId, StoreId};
use proto::metapb;

use crate::cluster::absence::{StoreHealth, decides_without, missing, remedies};
use crate::schedule::checkers::replicas::voters_of;
use crate::schedule::stores::Fitness;
use crate::schedule::view::{Asked, View};
use crate::{RegionInfo, StoreInfo};

/// Leaders have reported to a new placement driver within this time.
const REPORTS_WITHIN: Duration = Duration::from_secs(10);

/// Regions that are named where many have the same trouble.
const EXAMPLES_MAX: usize = 3;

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

/// The regions behind the [`RegionCounts`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TroubledRegions {
    /// Regions without a majority or a known leader.
    pub unavailable: Vec<RegionId>,
    /// Available regions with too few sound voters.
    pub under_replicated: Vec<RegionId>,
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

    /// A store that gives no details, as one of an earlier release, has met a damaged file.
    pub fn add_damage(&mut self, store: StoreId, error: &str) {
        if self.status == HealthStatus::Healthy {
            self.status = HealthStatus::Degraded;
        }
        self.problems.push(format!("store {store} has a damaged file: {error}"));
        self.advice.push(format!(
            "if all regions have three voters, stop store {store} and replace it (`pontoon ctl \
             remove-store {store} --destroyed`). Else write or delete the keys that cannot be \
             read, and restart the node once `pontoon ctl check` passes; or restore a backup"
        ));
    }
}

/// Regions with the same trouble.
#[derive(Default)]
struct Troubled(Vec<RegionId>);

impl Troubled {
    fn add(&mut self, region: &RegionInfo) {
        self.0.push(region.id());
    }

    fn count(&self) -> usize {
        self.0.len()
    }

    fn line(&self, trouble: &str) -> Option<String> {
        assert!(!self.0.iter().skip(1).any(|id| id.is_system()), "the system region comes first");
        let name =
            |id: &RegionId| if id.is_system() { "system".to_owned() } else { id.to_string() };
        let names = self.0.iter().take(EXAMPLES_MAX).map(name).collect::<Vec<_>>().join(", ");
        match self.count() {
            0 => None,
            1 => Some(format!("region {names} has {trouble}")),
            count if count <= EXAMPLES_MAX => Some(format!("regions {names} have {trouble}")),
            count => Some(format!("{count} regions ({names}, ...) have {trouble}")),
        }
    }
}

/// The regions, sorted by trouble.
#[derive(Default)]
struct Survey {
    stranded: Troubled,
    unreported: Troubled,
    short: Troubled,
    /// The missing stores that stranded regions need.
    needed: Vec<StoreId>,
}

impl View<'_> {
    /// The state of the cluster, by heartbeats and the latest probes.
    pub(crate) fn health(&self) -> Health {
        let stores = self.cluster.store_healths(self.now);
        let missing = missing(&stores);
        let Survey { stranded, unreported, short, mut needed } = self.survey(&missing);
        let holes = self.regions.holes().len();
        let is_unknown = holes > 0 || unreported.count() > 0 || self.regions.system().is_none();
        let mut problems: Vec<String> = stranded.line("no majority").into_iter().collect();
        problems.extend(unreported.line("no known leader"));
        if holes > 0 {
            problems.push(format!("no leader has reported the regions of {holes} key range(s)"));
        }
        if is_unknown {
            needed.clone_from(&missing);
        }
        let is_unavailable = !problems.is_empty();
        problems.extend(stores.iter().filter_map(StoreHealth::line));
        problems.extend(self.cluster.stores().filter_map(|store| self.burden(store, &missing)));
        let findings = self.findings(None);
        problems.extend(findings.problems);
        problems.extend(self.cluster.claim(self.now));
        problems.extend(short.line("too few voters that are up to date"));
        let status = match (is_unavailable, problems.is_empty()) {
            (true, _) => HealthStatus::Unavailable,
            (false, false) => HealthStatus::Degraded,
            (false, true) => HealthStatus::Healthy,
        };
        let mut advice = remedies(&stores, &needed);
        advice.extend(findings.advice);
        if self.cluster.stores().any(|store| store.is_serving() && store.is_full()) {
            advice.push("delete data, or make the disk larger (docs/full-disk.md)".to_owned());
        }
        if missing.is_empty() && short.count() > 0 {
            advice.push("pontoon ctl why REGION says how far the repair is".to_owned());
        }
        if short.count() > 0 {
            advice.extend(self.paused().iter().map(|why| format!("repairs may wait, as {why}")));
        }
        if stores.len() < self.wanted {
            let (count, wanted) = (stores.len(), self.wanted);
            advice.push(format!("{wanted} replicas need {wanted} stores; the cluster has {count}"));
        }
        let regions = RegionCounts {
            all: self.regions.len(),
            unavailable: stranded.count() + unreported.count(),
            under_replicated: short.count(),
        };
        let is_early = is_unknown && self.cluster.uptime(self.now) < REPORTS_WITHIN;
        Health { status, problems, advice, stores, regions, is_early }
    }

    /// The regions that [`Self::health`] counts as troubled.
    pub(crate) fn troubled_regions(&self) -> TroubledRegions {
        let survey = self.survey(&missing(&self.cluster.store_healths(self.now)));
        let unavailable = [survey.stranded.0, survey.unreported.0].concat();
        TroubledRegions { unavailable, under_replicated: survey.short.0 }
    }

    fn survey(&self, missing: &[StoreId]) -> Survey {
        let mut survey = Survey::default();
        let holds = |id: &&StoreId| self.cluster.store(**id).is_some_and(StoreInfo::is_serving);
        let serving = self.stores.keys().filter(holds);
        let plain = serving.clone().filter(|id| !self.stores[id].exclusive).count();
        let serving = serving.count();
        for region in self.regions.system().into_iter().chain(self.regions.iter().map(|it| &**it)) {
            if !missing.is_empty() && !decides_without(&region.meta, missing) {
                survey.stranded.add(region);
                let stores = region.meta.peers.iter().map(|peer| StoreId(peer.store_id));
                for store in stores.filter(|store| missing.contains(store)) {
                    if !survey.needed.contains(&store) {
                        survey.needed.push(store);
                    }
                }
            } else if region.leader.is_none() {
                survey.unreported.add(region);
            } else if sound_voters(self, region, missing) < voters_due(self, region, plain, serving)
            {
                survey.short.add(region);
            }
        }
        survey.needed.sort_unstable();
        assert!(survey.needed.len() <= missing.len(), "only missing stores are needed");
        survey
    }

    /// The trouble of a store that is not missing.
    fn burden(&self, store: &StoreInfo, missing: &[StoreId]) -> Option<String> {
        let id = StoreId(store.meta.id);
        if store.is_tombstone() || missing.contains(&id) {
            return None;
        }
        let what = match store.is_full() {
            true => "refuses writes: its disk is full".to_owned(),
            false if store.is_serving() => return None,
            false => {
                format!("is being removed, and holds {} replicas", self.regions.replicas_on(id))
            }
        };
        Some(format!("store {id} at {} {what}", store.meta.address))
    }
}

/// Voters that could take part in a decision now, and are to stay.
fn sound_voters(view: &View<'_>, region: &RegionInfo, missing: &[StoreId]) -> usize {
    let is_sound = |peer: &&metapb::Peer| {
        let store = StoreId(peer.store_id);
        let is_it = |other: &metapb::Peer| other.id == peer.id;
        peer.role() != metapb::PeerRole::Learner
            && !missing.contains(&store)
            && view.fitness(store) != Fitness::Lost
            && !view.cluster.is_damaged(region.id(), store)
            && !region.pending_peers.iter().any(is_it)
            && !region.down_peers.iter().any(|down| down.peer.as_ref().is_some_and(is_it))
    };
    region.meta.peers.iter().filter(is_sound).count()
}

/// The voters that the replica checker gives the region once all stores are well. `plain` stores
/// take any region; all `serving` stores may be named by rules.
fn voters_due(view: &View<'_>, region: &RegionInfo, plain: usize, serving: usize) -> usize {
    let (wanted, stores) = match view.asked(region) {
        Asked::Rules(demand) => {
            (demand.asks.iter().filter(|ask| ask.votes()).map(|ask| ask.count).sum(), serving)
        }
        Asked::Settings | Asked::Divided => (view.wanted, plain),
    };
    voters_of(wanted.min(stores), wanted)
}
