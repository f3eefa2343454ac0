//! Damaged files of engines, and the promises of their repair.
//!
//! - A file is dropped only when no power loss can bring back a replica that takes part with it.
//! - Of the voters of a region one at a time is lost.
//! - A call fails for damage only on a node that has the file, and no node stops for it.

use std::collections::{BTreeMap, BTreeSet};

use base::{KeyRange, PeerRole, RegionId};
use client::StoreReply;
use prost::Message;
use proto::raft_serverpb::RegionLocalState;
use storage::engine::{Cf, DamagedFile, Engine, IterOptions, Removal};
use storage::keys;
use store::Condition;

use super::World;
use super::event::Moment;
use crate::cluster::checks::PARTICIPANTS;
use crate::cluster::checks::damage::{failure, lacks_data};
use crate::cluster::platform::Slot;
use crate::cluster::platform::messages::CallId;

fn name(file: &DamagedFile) -> String {
    file.error.path.display().to_string()
}

impl World {
    /// Whether the reply is a failure for damage, which the node had at some time during the call.
    pub(crate) fn fails_for_damage(&self, slot: Slot, id: CallId, reply: &mut StoreReply) -> bool {
        let Some(text) = failure(reply) else { return false };
        let there = self.nodes[slot].machine.engine.damaged_files();
        let mut removed = self.damage.removed.iter().filter(|((at, _), _)| *at == slot);
        let was_there = there.iter().any(|file| text.contains(&name(file)))
            || removed.any(|((_, name), before)| id < *before && text.contains(name));
        assert!(was_there, "calls fail only while damage lasts: node {slot}, call {id}: {text}");
        true
    }

    /// A job has run on a node that had these damaged files before.
    pub(crate) fn check_removals(&mut self, slot: Slot, mut before: Vec<DamagedFile>) {
        let left = self.nodes[slot].machine.engine.damaged_files();
        before.retain(|file| left.iter().all(|other| other.error != file.error));
        for file in before {
            let (now, number) = (self.now(), self.next_number());
            self.trace.line(now, Some(slot), None, "damage", || format!("{} is gone", name(&file)));
            self.damage.removed.insert((slot, name(&file)), number);
            self.totals.files_removed += 1;
            if file.removal == Removal::Drop {
                file.covers.iter().for_each(|covers| self.check_drop(slot, covers));
                self.moment(slot, Moment::FileDropped);
            }
        }
    }

    /// The engine keys `covers` have become wrong.
    fn check_drop(&mut self, slot: Slot, covers: &KeyRange) {
        let engine = &self.nodes[slot].machine.engine;
        for id in self.checks.regions() {
            let key = keys::region_state_key(id);
            let newest = engine.get(Cf::Raft, &key).expect("readable");
            for record in [engine.get_synced(Cf::Raft, &key), newest].into_iter().flatten() {
                let record = RegionLocalState::decode(record).expect("sound");
                let takes_part = PARTICIPANTS.contains(&record.state());
                let Some(region) = record.region.filter(|_| takes_part) else { continue };
                let (start, end) = keys::data_range(id, &proto::region_from_proto(&region).range);
                assert!(
                    !covers.overlaps(&KeyRange::new(start, end)),
                    "a file is dropped behind durable marks: region {id} on node {slot}: {covers:?}"
                );
            }
        }
        // Readers that were let in before must fail their second look.
        let (start, end) = keys::data_range(RegionId(1), &KeyRange::all());
        let data = covers.intersect(&KeyRange::new(start, end));
        if let Some(core) = self.nodes[slot].core().filter(|_| !data.is_empty()) {
            core.cleared.push(KeyRange::new(data.start.slice(1..), data.end.slice(1..)));
        }
    }

    /// A shard has taken its turn. Only nodes with damaged files count: a replica whose snapshot
    /// was damaged is lost without a permit.
    pub(crate) fn check_permits(&self) {
        if self.damage.nodes.len() < 2 {
            return;
        }
        let running = self.damage.nodes.iter().filter_map(|slot| self.nodes[*slot].views());
        let views = running.flat_map(|views| views.all());
        let lost: Vec<_> = views.filter(|view| view.condition == Condition::Lost).collect();
        for (at, view) in lost.iter().enumerate() {
            let is_voter = |id| view.region.peer(id).is_some_and(|it| it.role != PeerRole::Learner);
            let second = lost[..at]
                .iter()
                .find(|other| other.region.id == view.region.id && is_voter(other.peer.id));
            assert!(
                second.is_none() || !is_voter(view.peer.id),
                "one voter at a time is lost: {view:?} and {second:?}"
            );
        }
    }

    /// Damages a file of the node's engine, without regard to the bounds.
    pub(crate) fn damage_file(
        &mut self,
        slot: Slot,
        cf: Cf,
        covers: KeyRange,
        unreadable: KeyRange,
        removal: Removal,
    ) {
        let now = self.now();
        let words = || format!("{removal:?} in {cf:?}: {unreadable:?} of {covers:?}");
        self.trace.line(now, Some(slot), None, "damage", words);
        self.nodes[slot].machine.engine.damage_file(cf, covers, unreadable, removal);
        self.damage.nodes.insert(slot);
    }

    /// Reads every damaged file of the node, as a check of the replicas or a compaction would.
    pub(crate) fn read_files(&mut self, slot: Slot) {
        let engine = &self.nodes[slot].machine.engine;
        let snapshot = engine.snapshot();
        for file in engine.damaged_files() {
            for range in file.covers {
                let options = IterOptions::within(range);
                let mut cursor = snapshot.iter(file.cf, options).expect("a cursor reads nothing");
                let mut step = cursor.seek_to_first();
                while step == Ok(true) {
                    step = cursor.next();
                }
            }
        }
    }

    /// Reads the files of every node. A sync comes first, so that replaced values stay replaced.
    pub(crate) fn read_all_files(&mut self) {
        for slot in self.damage.nodes.clone() {
            if self.nodes[slot].views().is_some() && self.nodes[slot].machine.engine.sync().is_ok()
            {
                self.read_files(slot);
            }
        }
    }

    /// Whether no node has a damaged file, or a replica that suffers from one.
    pub(crate) fn is_repaired(&self) -> Result<(), String> {
        self.damage.nodes.iter().try_for_each(|slot| self.is_node_repaired(*slot))
    }

    pub(crate) fn is_node_repaired(&self, slot: Slot) -> Result<(), String> {
        let node = &self.nodes[slot];
        let views = node.views().ok_or_else(|| format!("node {slot} does not run"))?.all();
        let unsound = views.iter().find(|view| view.condition != Condition::Sound);
        if let Some(file) = node.machine.engine.damaged_files().first() {
            return Err(format!("node {slot} keeps {file:?}, and {unsound:?}"));
        }
        if let Some(view) = unsound {
            return Err(format!("node {slot} has not repaired {view:?}"));
        }
        // A process that has just started has no views yet.
        match self.checks.regions().find(|id| lacks_data(&node.machine, *id)) {
            Some(id) => Err(format!("node {slot} lacks the data of region {id}")),
            None => Ok(()),
        }
    }
}

/// The damage of a run.
#[derive(Default)]
pub(crate) struct FileDamage {
    /// The nodes that had a file damaged, and are not repaired yet.
    pub(crate) nodes: BTreeSet<Slot>,
    /// The files that were removed, each with a number above those of all earlier calls.
    removed: BTreeMap<(Slot, String), CallId>,
}

impl FileDamage {
    /// Whether some node is not repaired yet.
    pub(crate) fn lasts(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// The node has a new disk.
    pub(crate) fn wiped(&mut self, slot: Slot) {
        self.nodes.remove(&slot);
        self.removed.retain(|(at, _), _| *at != slot);
    }
}
