//! Health: which stores are missing, which regions suffer from that, and the remedy.
//!
//! ```text
//!   heartbeats, probes ──> missing stores ─┬─> regions without a majority      unavailable
//!   reports of leaders ────────────────────┴─> regions with too few voters     degraded
//! ```
//!
//! A region without a majority has no leader to report that, so the region's last report looks
//! well. The judgement therefore rests on the stores. Heartbeats tell of a dead store only after 20
//! seconds; the host probes the stores to know sooner. Probes change explanations only: schedulers
//! go by heartbeats.
//!
//! `report` has the result and its words, which a node without a placement driver uses too.

mod report;

use std::time::Duration;

use base::{Instant, StoreId};
use proto::metapb;

pub use self::report::{Health, HealthStatus, RegionCounts, StoreHealth};
use self::report::{describe, listed, remedies};
use crate::cluster::Probe;
use crate::rescue::decides_without;
use crate::schedule::view::{Asked, Fitness, View};
use crate::settings::span_text;
use crate::{Liveness, Placement, RegionInfo, StoreInfo};

/// Leaders have reported to a new placement driver within this time.
const REPORTS_WITHIN: Duration = Duration::from_secs(10);

/// Regions that are named where many have the same trouble.
const EXAMPLES_MAX: usize = 3;

/// Regions with the same trouble.
#[derive(Default)]
struct Troubled {
    count: usize,
    examples: Vec<String>,
}

impl Troubled {
    fn add(&mut self, region: &RegionInfo) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            let id = region.id();
            self.examples.push(if id.is_system() { "system".to_owned() } else { id.to_string() });
        }
    }

    fn line(&self, trouble: &str) -> Option<String> {
        assert!(self.examples.len() <= self.count, "examples are among the counted regions");
        let names = self.examples.join(", ");
        match self.count {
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

impl Placement {
    /// Records the result of a probe that was sent to the store's address at `sent_at`.
    pub fn probed(&mut self, id: StoreId, probe: Probe, sent_at: Instant) {
        let Some(store) = self.cluster.stores.get_mut(&id) else { return };
        let was_foreign = store.stranger().is_some();
        match &probe {
            // A node that founded a cluster by mistake stops at once, so the evidence is kept.
            Probe::Fails(_) if was_foreign => return,
            Probe::Stranger(cluster) if !was_foreign => tracing::error!(
                "a node of another cluster ({cluster}) answers at {}, where store {id} was; {}",
                store.meta.address,
                report::rejoin(id)
            ),
            _ => {}
        }
        store.probe = Some((sent_at, probe));
    }

    /// The state of the cluster, by heartbeats and the latest probes.
    pub fn health(&self, now: Instant) -> Health {
        let stores = self.store_healths(now);
        let missing = report::missing(&stores);
        let view = self.view(now);
        let Survey { stranded, unreported, short, mut needed } = self.survey(&view, &missing);
        let holes = self.regions.holes().len();
        let is_unknown = holes > 0 || unreported.count > 0 || self.system_region().is_none();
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
        problems.extend(self.stores().filter_map(|store| self.burden(store, &missing)));
        problems.extend(short.line("too few voters that are up to date"));
        let status = match (is_unavailable, problems.is_empty()) {
            (true, _) => HealthStatus::Unavailable,
            (false, false) => HealthStatus::Degraded,
            (false, true) => HealthStatus::Healthy,
        };
        let mut advice = remedies(&stores, &needed);
        if missing.is_empty() && short.count > 0 {
            advice.push("pontoon ctl why REGION says how far the repair is".to_owned());
        }
        if stores.len() < view.wanted {
            let (count, wanted) = (stores.len(), view.wanted);
            advice.push(format!("{wanted} replicas need {wanted} stores; the cluster has {count}"));
        }
        let regions = RegionCounts {
            all: self.regions.len(),
            unavailable: stranded.count + unreported.count,
            under_replicated: short.count,
        };
        let is_early = is_unknown && now.since(self.cluster.loaded_at) < REPORTS_WITHIN;
        Health { status, problems, advice, stores, regions, is_early }
    }

    fn survey(&self, view: &View<'_>, missing: &[StoreId]) -> Survey {
        let mut survey = Survey::default();
        let holds = |id: &&StoreId| self.store(**id).is_some_and(is_serving);
        let serving = view.stores.keys().filter(holds);
        let plain = serving.clone().filter(|id| !view.stores[id].exclusive).count();
        let serving = serving.count();
        for region in self.system_region.iter().chain(self.regions.iter()) {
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
            } else if sound_voters(view, region, missing) < voters_due(view, region, plain, serving)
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
        let what = match &store.probe {
            Some((_, Probe::DiskFull)) => "refuses writes: its disk is full".to_owned(),
            _ if is_serving(store) => return None,
            _ => format!("is being removed, and holds {} replicas", self.copies_on(id)),
        };
        Some(format!("store {id} at {} {what}", store.meta.address))
    }

    fn store_healths(&self, now: Instant) -> Vec<StoreHealth> {
        let stores = self.stores().filter(|store| !store.is_tombstone());
        stores.map(|store| store_health(store, now)).collect()
    }

    /// If the region has no majority: the stores that the region lacks, and the remedies.
    pub(crate) fn lost_majority(&self, region: &RegionInfo, now: Instant) -> Option<Vec<String>> {
        let stores = region.meta.peers.iter().filter_map(|peer| self.store(StoreId(peer.store_id)));
        let stores: Vec<StoreHealth> = stores.map(|store| store_health(store, now)).collect();
        let missing = report::missing(&stores);
        if missing.is_empty() || decides_without(&region.meta, &missing) {
            return None;
        }
        let mut lines = vec![format!("it has no majority without {}", listed(&missing))];
        lines.extend(stores.iter().filter_map(StoreHealth::line));
        lines.extend(remedies(&stores, &missing));
        Some(lines)
    }

    /// If the store is missing: the cause, and the remedy.
    pub(crate) fn absence(&self, store: &StoreInfo, now: Instant) -> Vec<String> {
        let health = store_health(store, now);
        let Some(line) = health.line().filter(|_| !store.is_tombstone()) else { return Vec::new() };
        [vec![line], remedies(&[health], &[])].concat()
    }
}

fn is_serving(store: &StoreInfo) -> bool {
    store.meta.state() == metapb::StoreState::Up && !store.is_tombstone()
}

fn store_health(store: &StoreInfo, now: Instant) -> StoreHealth {
    let silent = || format!("no heartbeat for {}", span_text(now.since(store.heard_at)));
    let found = store.latest_probe().and_then(describe);
    let absence = found.or_else(|| (store.liveness(now) != Liveness::Up).then(silent));
    StoreHealth {
        id: StoreId(store.meta.id),
        address: store.meta.address.clone(),
        absence,
        is_foreign: store.stranger().is_some(),
        is_leaving: !is_serving(store),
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
    crate::schedule::replicas::voters_of(wanted.min(stores), wanted)
}
