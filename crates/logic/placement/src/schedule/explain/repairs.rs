//! How the repair of each damaged replica stands, for health, `ctl why` and `ctl damage`.
//!
//! A replica is repaired in place with the permit of a sound leader: one replica of a region at a
//! time, beside a living majority, outside membership changes, and together with all other regions
//! of a damaged SST file. The reasons for a wait are these conditions, in this order.

use std::collections::BTreeMap;

use base::{Peer, PeerRole, RegionId, StoreId};

use crate::cluster::absence::{decides_without, missing};
use crate::schedule::checkers::replicas;
use crate::schedule::damage::is_sound;
use crate::schedule::view::View;
use crate::{RegionInfo, StoreInfo};

/// Regions and files that are named where there are many.
const EXAMPLES_MAX: usize = 3;

/// How a repair stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum RepairState {
    /// The region has no other replica, or only damaged replicas.
    Impossible,
    /// The damaged file cannot be removed, or the disk keeps failing.
    NeedsNewStore,
    /// A condition of the repair is not met.
    Waits,
    /// The replica is being repaired or replaced.
    UnderWay,
}

impl RepairState {
    /// As scripts read the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Impossible => "impossible",
            Self::NeedsNewStore => "needs_new_store",
            Self::Waits => "waits",
            Self::UnderWay => "under_way",
        }
    }
}

/// Damaged or lost replicas of one store, whose repairs stand alike.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repair {
    /// The store.
    pub store: StoreId,
    /// The regions of the replicas.
    pub regions: Vec<RegionId>,
    /// How the repairs stand.
    pub state: RepairState,
    /// Whether another store has a sound replica now.
    pub has_sound_copy: bool,
    /// The state and its reason, for people.
    pub text: String,
}

type Verdict = (RepairState, String);

fn waits(what: impl std::fmt::Display) -> Verdict {
    (RepairState::Waits, format!("the repair waits {what}"))
}

/// The cluster, and its missing stores.
struct Judge<'v> {
    view: &'v View<'v>,
    missing: Vec<StoreId>,
}

impl<'v> Judge<'v> {
    fn new(view: &'v View<'v>) -> Self {
        Self { view, missing: missing(&view.cluster.store_healths(view.now)) }
    }

    fn sound(&self, region: &RegionInfo) -> Vec<Peer> {
        let View { cluster, now, .. } = *self.view;
        let mut peers = region.peers();
        peers.retain(|it| {
            is_sound(cluster, region, it, now) && !self.missing.contains(&it.store_id)
        });
        peers
    }

    fn is_lost(&self, region: RegionId, store: StoreId) -> bool {
        let troubles = self.view.cluster.store(store).and_then(|it| it.troubles(self.view.now));
        self.view.cluster.is_damaged(region, store)
            && troubles.is_some_and(|troubles| troubles.lost.contains(&region))
    }

    /// The verdict for a region without a sound voter.
    fn without_source(&self, region: &RegionInfo) -> Option<Verdict> {
        let sound = self.sound(region);
        if sound.iter().any(|peer| peer.role != PeerRole::Learner) {
            return None;
        }
        let is_whole = |peer: &Peer| !self.view.cluster.is_damaged(region.id(), peer.store_id);
        let impossible = |why| (RepairState::Impossible, format!("no repair is possible: {why}"));
        Some(match (sound.first(), region.peers().into_iter().find(is_whole)) {
            (Some(Peer { store_id, .. }), _) => waits(format_args!(
                "for a vote for the sound replica on store {store_id} (pontoon ctl add-peer REGION \
                 {store_id})"
            )),
            (None, Some(Peer { store_id, .. })) => {
                waits(format_args!("for the replica on store {store_id}, which is missing or lags"))
            }
            (None, None) if region.meta.peers.len() == 1 => impossible("it is the only copy"),
            (None, None) => impossible("all replicas are damaged"),
        })
    }

    /// Why the region's leader gives the replica on `store` no permit.
    fn without_permit(&self, region: &RegionInfo, store: StoreId) -> Option<Verdict> {
        let (id, peers) = (region.id(), region.peers());
        let leader = region.leader_store().filter(|leader| !self.missing.contains(leader));
        let mut others = peers.iter().map(|peer| peer.store_id).filter(|other| *other != store);
        if leader.is_none_or(|leader| self.view.cluster.is_damaged(id, leader)) {
            Some(waits("for a sound replica to lead"))
        } else if self.is_lost(id, store) {
            None
        } else if let Some(other) = others.find(|other| self.is_lost(id, *other)) {
            Some(waits(format_args!("for that of the replica on store {other}")))
        } else if !decides_without(&region.meta, &[&self.missing[..], &[store]].concat()) {
            Some(waits("for a majority of voters on other stores"))
        } else {
            let is_joint = peers.iter().any(|peer| peer.role.is_joint());
            is_joint.then(|| waits("for the end of a membership change"))
        }
    }

    /// For each region of the store, a region of the same damaged file that gets no permit.
    fn held_back(&self, store: &StoreInfo) -> BTreeMap<RegionId, RegionId> {
        let is_stuck = |id: &&RegionId| {
            self.view.regions.known(**id).is_some_and(|region| {
                self.without_source(region).is_some()
                    || self.without_permit(region, StoreId(store.meta.id)).is_some()
            })
        };
        let files = store.troubles(self.view.now).into_iter().flat_map(|it| &it.covered);
        let stuck = files.filter_map(|file| Some((file, *file.iter().find(is_stuck)?)));
        stuck.flat_map(|(file, stuck)| file.iter().map(move |id| (*id, stuck))).collect()
    }

    fn verdict(&self, region: &RegionInfo, info: &StoreInfo, behind: Option<RegionId>) -> Verdict {
        let store = StoreId(info.meta.id);
        if let Some(verdict) = self.without_source(region) {
            return verdict;
        }
        let new_store = |why| (RepairState::NeedsNewStore, format!("it needs a new store: {why}"));
        if self.missing.contains(&store) {
            return waits("for the store to return");
        }
        if info.is_disk_failing() {
            let has_taker = replicas::offers(self.view, region).iter().any(|(_, it)| it.fits());
            return match has_taker || replicas::mend(self.view, region).is_some() {
                true => (RepairState::UnderWay, "it moves to another store".to_owned()),
                false => new_store("the disk keeps failing, and no other store can take it"),
            };
        }
        if info.troubles(self.view.now).is_some_and(|troubles| troubles.needs_new_store) {
            return new_store("the damaged file cannot be removed");
        }
        let of_file =
            |id| waits(format_args!("for region {}, which the same file covers", name(id)));
        let under_way = || (RepairState::UnderWay, "the repair is under way".to_owned());
        self.without_permit(region, store).or_else(|| behind.map(of_file)).unwrap_or_else(under_way)
    }

    /// The repairs of the store's replicas, or of the replica of region `only`.
    fn repairs(&self, info: &StoreInfo, only: Option<RegionId>) -> Vec<Repair> {
        let store = StoreId(info.meta.id);
        let held_back = self.held_back(info);
        let ids = info.damaged_regions().iter().map(|id| RegionId(*id));
        let mut alike: BTreeMap<(Verdict, bool), Vec<RegionId>> = BTreeMap::new();
        for id in ids.filter(|id| only.is_none_or(|only| only == *id)) {
            let key = match self.view.regions.known(id) {
                // A replica that was removed from its region is about to be destroyed.
                Some(region) if region.peers().iter().all(|it| it.store_id != store) => {
                    let text = "it has moved to another store".to_owned();
                    ((RepairState::UnderWay, text), !self.sound(region).is_empty())
                }
                Some(region) => {
                    let verdict = self.verdict(region, info, held_back.get(&id).copied());
                    (verdict, !self.sound(region).is_empty())
                }
                None => (waits("for a leader to report the region"), false),
            };
            alike.entry(key).or_default().push(id);
        }
        let repair = |(((state, text), has_sound_copy), regions)| Repair {
            store,
            regions,
            state,
            has_sound_copy,
            text,
        };
        alike.into_iter().map(repair).collect()
    }
}

fn name(region: RegionId) -> String {
    if region.is_system() { "system".to_owned() } else { region.to_string() }
}

/// The first few items, and the number of the others.
fn some(items: impl ExactSizeIterator<Item = String>, separator: &str) -> String {
    let more = items.len().saturating_sub(EXAMPLES_MAX);
    let named = items.take(EXAMPLES_MAX).collect::<Vec<_>>().join(separator);
    if more == 0 { named } else { format!("{named} (and {more} more)") }
}

impl Repair {
    fn line(&self) -> String {
        let Self { store, regions, text, .. } = self;
        let what = match regions.len() {
            1 => "a damaged replica of region",
            _ => "damaged replicas of regions",
        };
        let names = some(regions.iter().map(|id| name(*id)), ", ");
        format!("store {store} has {what} {names}; {text}")
    }
}

/// The problems of a store's disk and background jobs, and their remedies.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) problems: Vec<String>,
    pub(super) advice: Vec<String>,
}

impl Findings {
    fn add_files(&mut self, view: &View<'_>, info: &StoreInfo) {
        let Some(troubles) = info.troubles(view.now).filter(|it| !it.files.is_empty()) else {
            return;
        };
        let what = if troubles.files.len() == 1 { "a damaged file" } else { "damaged files" };
        let files = some(troubles.files.iter().cloned(), "; ");
        self.problems.push(format!("store {} has {what}: {files}", info.meta.id));
    }

    fn add_store(&mut self, judge: &Judge<'_>, info: &StoreInfo) {
        let (view, id) = (judge.view, StoreId(info.meta.id));
        let before = self.problems.len();
        self.add_files(view, info);
        let repairs = judge.repairs(info, None);
        self.problems.extend(repairs.iter().map(Repair::line));
        let has = |state| repairs.iter().any(|repair| repair.state == state);
        if has(RepairState::Impossible) {
            self.advice.push(format!(
                "pontoon ctl damage lists the keys that store {id} cannot read: restore a backup, \
                 or export the other keys; for a blob file write or delete them (docs/damage.md)"
            ));
        } else if self.problems.len() > before {
            self.advice.push(format!("pontoon ctl damage has the details of store {id}"));
        }
        let is_irremovable = info.troubles(view.now).is_some_and(|it| it.needs_new_store);
        if info.is_disk_failing() {
            let left = view.regions.replicas_on(id);
            self.problems.push(format!(
                "store {id} has a failing disk: it is drained, and still holds {left} replicas"
            ));
            self.advice.push(format!(
                "replace the disk of store {id}: add a node if the other stores cannot take its \
                 replicas, then run pontoon ctl remove-store {id}"
            ));
        } else if is_irremovable && !has(RepairState::Impossible) {
            self.advice.push(format!(
                "the node of store {id} rejoins as a new store once all its regions have a sound \
                 majority elsewhere; its log says what it waits for (docs/damage.md)"
            ));
        }
        for job in info.troubles(view.now).into_iter().flat_map(|troubles| &troubles.jobs) {
            self.problems.push(format!("a background job of store {id} keeps failing: {job}"));
        }
    }
}

impl View<'_> {
    /// The repairs of all damaged and lost replicas.
    pub(crate) fn repairs(&self) -> Vec<Repair> {
        let judge = Judge::new(self);
        let stores = self.cluster.stores().filter(|store| !store.is_tombstone());
        stores.flat_map(|store| judge.repairs(store, None)).collect()
    }

    /// The findings of all stores, or of store `only`.
    pub(super) fn findings(&self, only: Option<StoreId>) -> Findings {
        let judge = Judge::new(self);
        let mut findings = Findings::default();
        for store in self.cluster.stores().filter(|store| !store.is_tombstone()) {
            if only.is_none_or(|only| only.0 == store.meta.id) {
                findings.add_store(&judge, store);
            }
        }
        findings
    }

    /// The region's damaged replicas, with the files of their stores.
    pub(super) fn damaged_replicas(&self, region: &RegionInfo) -> Vec<String> {
        let mut findings = Findings::default();
        let peers = region.peers().into_iter();
        let damaged = peers.filter(|peer| self.cluster.is_damaged(region.id(), peer.store_id));
        for info in damaged.filter_map(|peer| self.cluster.store(peer.store_id)) {
            let repairs = Judge::new(self).repairs(info, Some(region.id()));
            findings.problems.extend(repairs.iter().map(Repair::line));
            findings.add_files(self, info);
        }
        findings.problems
    }
}
