//! The repair of damaged files from other replicas.
//!
//! ```text
//!   1. the replicas that the file covers are damaged: they hand their leadership over
//!   2. each asks its leader for a permit                             replica/repair.rs
//!   3. with all permits they are marked as lost, and that is synced  apply/life.rs
//!   4. an SST file is dropped                                        Job::RemoveDamaged
//!   5. snapshots replace all column families of the replicas         replica/install.rs
//! ```
//!
//! A drop uncovers older values in all replicas of the file. Hence the invariant: it runs only
//! while they are all durably lost, and before their snapshots, whose jobs are in the same lane.
//! A blob file uncovers nothing, so its replicas go through the steps one by one, without step 4.
//! So does a replica whose hash a majority has contradicted.
//!
//! Each tick judges the replicas anew, so splits, merges and moves need no care here.

use std::collections::{BTreeMap, BTreeSet};

use base::rule::{Rule, keep};
use base::{KeyRange, Region, RegionId};
use storage::engine::{DamagedFile, Removal};
use storage::keys;

use super::Coordinator;
use crate::job::Job;
use crate::messages::Repair;
use crate::outbox::Outbox;
use crate::replica::Replica;

/// A removal is asked for again after so many ticks.
const RETRY_TICKS: u64 = 5;

/// The damaged files of the store.
#[derive(Default)]
pub(super) struct Repairs {
    files: Vec<File>,
    /// The engine keys of the outvoted replicas.
    wrong: Vec<KeyRange>,
    /// The replicas that know of their damage.
    damaged: BTreeSet<RegionId>,
    /// The replicas that get no snapshot before a file is dropped.
    held: BTreeSet<RegionId>,
}

struct File {
    found: DamagedFile,
    /// The engine keys that snapshots have replaced since the file was found.
    replaced: Vec<KeyRange>,
    removal: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// No job before this tick.
    Waits(u64),
    Runs,
    /// The file stays in the list until the node no longer names it.
    Done,
}

impl File {
    fn covers(&self, region: &Region) -> bool {
        let keys = engine_keys(region);
        let covers = &self.found.covers;
        let first = covers.partition_point(|range| range.end <= keys.start);
        let mut within = covers[first..].iter().take_while(|range| range.start < keys.end);
        // A snapshot lies above a damaged SST file, but compactions still read that file.
        let is_replaced = |range: &KeyRange| {
            let (range, mut replaced) = (&range.intersect(&keys), self.replaced.iter());
            self.found.removal == Removal::Overwrite && replaced.any(|it| it.covers(range))
        };
        within.any(|range| !is_replaced(range))
    }
}

impl Repairs {
    /// Whether the replica's snapshot must wait for a drop.
    pub(super) fn holds(&self, id: RegionId) -> bool {
        self.held.contains(&id)
    }

    /// A snapshot of the region is installed.
    pub(super) fn replaced(&mut self, region: &Region) {
        let keys = engine_keys(region);
        self.files.iter_mut().for_each(|file| file.replaced.push(keys.clone()));
        let rests = |range: KeyRange| {
            let before =
                KeyRange::new(range.start.clone(), range.end.clone().min(keys.start.clone()));
            [before, KeyRange::new(range.start.max(keys.end.clone()), range.end)]
        };
        let rests = std::mem::take(&mut self.wrong).into_iter().flat_map(rests);
        self.wrong = rests.filter(|range| !range.is_empty()).collect();
    }
}

impl Coordinator {
    /// Takes the list of all damaged files.
    pub(super) fn take_damage(&mut self, found: Vec<DamagedFile>, out: &mut Outbox) {
        let mut known = std::mem::take(&mut self.repairs.files);
        for found in found {
            let is_same = |file: &mut File| file.found.error.path == found.error.path;
            let before = known.extract_if(.., is_same).next();
            let file = match before {
                Some(file) if file.removal != Progress::Done => File { found, ..file },
                _ => File { found, replaced: Vec::new(), removal: Progress::Waits(0) },
            };
            self.repairs.files.push(file);
        }
        self.repair(out);
    }

    /// The repair is of keys and not of a region, which may split or merge before it is lost.
    pub(super) fn repair_if_outvoted(&mut self, id: RegionId, out: &mut Outbox) {
        if self.replica(id).is_some_and(Replica::take_outvoted) {
            self.repairs.wrong.push(engine_keys(self.replicas[&id].region()));
            self.repair(out);
        }
    }

    /// A `Job::RemoveDamaged` is done.
    pub(super) fn damage_removed(&mut self, file: &DamagedFile, is_gone: bool, out: &mut Outbox) {
        let later = Progress::Waits(self.awake.ticks() + RETRY_TICKS);
        for known in self.repairs.files.iter_mut().filter(|it| it.found.error == file.error) {
            known.removal = if is_gone { Progress::Done } else { later };
        }
        self.repair(out);
    }

    /// Takes the steps that are possible now.
    pub(super) fn repair(&mut self, out: &mut Outbox) {
        let Repairs { files, wrong, damaged, .. } = &self.repairs;
        if files.is_empty() && wrong.is_empty() && damaged.is_empty() {
            return self.repairs.held.clear();
        }
        let mut files = std::mem::take(&mut self.repairs.files);
        let was_damaged = std::mem::take(&mut self.repairs.damaged).into_iter();
        let mut judged: BTreeMap<_, _> = was_damaged.map(|id| (id, Repair::Sound)).collect();
        self.repairs.held.clear();
        for file in files.iter_mut().filter(|file| file.removal != Progress::Done) {
            for (id, repair) in self.repair_file(file, out) {
                let worst = judged.entry(id).or_default();
                *worst = repair.max(*worst);
            }
        }
        self.repairs.files = files;
        judged.extend(self.repair_wrong(out).into_iter().map(|id| (id, Repair::Asks)));
        let patience = self.config.hand_over_ticks;
        for (id, repair) in judged {
            let Some(replica) = self.replica(id) else { continue };
            replica.set_damage(repair, patience, out);
            self.repairs.damaged.extend((repair != Repair::Sound).then_some(id));
        }
    }

    /// Returns the replicas with wrong keys.
    fn repair_wrong(&mut self, out: &mut Outbox) -> BTreeSet<RegionId> {
        let mut ids = BTreeSet::new();
        self.repairs.wrong.retain(|range| {
            let here = self.replicas.values().filter(|it| it.is_initialised() && !it.is_leaving());
            let holders = here.filter(|replica| engine_keys(replica.region()).overlaps(range));
            holders.map(|replica| ids.insert(replica.region().id)).count() > 0
        });
        for id in &ids {
            if self.replicas[id].may_be_lost(&self.config) {
                self.lose(*id, out);
            }
        }
        ids
    }

    fn lose(&mut self, id: RegionId, out: &mut Outbox) {
        self.replica(id).expect("it was just there").lose_data(out);
        // Readers must know before the mark is written.
        self.publish(id);
    }

    /// Returns the replicas of the file, each with what it shall tell its leader.
    fn repair_file(&mut self, file: &mut File, out: &mut Outbox) -> Vec<(RegionId, Repair)> {
        let here = self.replicas.iter().filter(|(_, replica)| !replica.is_leaving());
        let (covered, empty): (Vec<_>, Vec<_>) = here
            .filter(|(_, replica)| file.covers(replica.region()))
            .map(|(id, _)| *id)
            .partition(|id| self.replicas[id].is_initialised());
        let is_dispensable = |id: &RegionId| self.replicas[id].is_dispensable();
        let may_be_lost = |id: &RegionId| self.replicas[id].may_be_lost(&self.config);
        let (mut asking, is_removable): (Vec<_>, _) = match file.found.removal {
            Removal::Overwrite => {
                (covered.iter().copied().filter(is_dispensable).collect(), covered.is_empty())
            }
            Removal::Drop if covered.iter().all(is_dispensable) => {
                // Until then a snapshot may be what a replica needs to get its permit.
                if covered.iter().all(may_be_lost) {
                    self.repairs.held.extend(covered.iter().chain(&empty));
                }
                let is_lost = |id| self.replicas[id].is_durably_lost();
                let are_lost = covered.iter().all(is_lost) || !keep(Rule::MarkBeforeDrop);
                (covered.clone(), are_lost && !self.has_keys_on_their_way(file))
            }
            _ => (Vec::new(), false),
        };
        asking.sort_unstable();
        let mut losing: Vec<_> = asking.iter().copied().filter(may_be_lost).collect();
        if file.found.removal == Removal::Drop && losing.len() < asking.len() {
            losing.clear();
        }
        losing.into_iter().for_each(|id| self.lose(id, out));
        let is_due = matches!(file.removal, Progress::Waits(tick) if tick <= self.awake.ticks());
        if is_removable && is_due {
            file.removal = Progress::Runs;
            out.jobs.push(Job::RemoveDamaged(file.found.clone()));
        }
        let says =
            |id| if asking.binary_search(&id).is_ok() { Repair::Asks } else { Repair::Damaged };
        covered.into_iter().map(|id| (id, says(id))).collect()
    }

    /// Whether keys of the file belong to a replica that a split or a snapshot is about to make or
    /// widen. The range of a split's new region is not at hand, and it waits only for one sync.
    fn has_keys_on_their_way(&self, file: &File) -> bool {
        let coming = self.replicas.iter().filter_map(|(id, it)| Some((*id, it.coming_range()?)));
        let admitted = self.admitted.iter().map(|(id, range)| (*id, range));
        let is_covered = |(id, range): (RegionId, &KeyRange)| {
            let (start, end) = keys::data_range(id, range);
            file.found.covers.iter().any(|it| it.start < end[..] && start[..] < it.end)
        };
        !self.unborn.is_empty() || coming.chain(admitted).any(is_covered)
    }
}

fn engine_keys(region: &Region) -> KeyRange {
    let (start, end) = keys::data_range(region.id, &region.range);
    KeyRange::new(start, end)
}
