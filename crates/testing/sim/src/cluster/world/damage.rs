//! The promises of a repair.
//!
//! - A file is dropped only when no power loss can bring back a replica that takes part with it.
//! - Of the voters of a region one at a time is lost.
//! - A call fails for damage only on a node that has the file, and no node stops for it.

use base::{KeyRange, PeerRole, RegionId};
use client::StoreReply;
use prost::Message;
use proto::calls::ErrorField;
use proto::kvrpcpb::{KeyError, KvPair};
use proto::raft_serverpb::{PeerState, RegionLocalState};
use storage::engine::{Cf, DamagedFile, Engine, Removal};
use storage::keys;
use store::Condition;

use crate::cluster::checks::{PARTICIPANTS, region_on_disk};
use crate::cluster::event::{CallId, Slot};
use crate::cluster::process::Machine;
use crate::cluster::world::World;

/// Of so many drops of files one is followed by an end of the process, where there may be one.
const DROPS: u64 = 3;

/// Whether the text of an error names a damaged file. Other errors name the engine's directory.
pub(crate) fn names_damage(text: &str) -> bool {
    text.contains("memory/")
}

/// The error in a reply that names a damaged file.
pub(crate) fn failure(reply: &mut StoreReply) -> Option<String> {
    let text = |text: &String| names_damage(text).then(|| text.clone());
    let of_key = |error: &KeyError| text(&error.abort);
    let of_pairs = |pairs: &[KvPair]| pairs.iter().find_map(|pair| of_key(pair.error.as_ref()?));
    if let Some(error) = reply.region_error() {
        return text(&error.message);
    }
    match reply.fields().error() {
        ErrorField::Text(error) => text(error),
        ErrorField::Key(error) => error.as_ref().and_then(of_key),
        ErrorField::Keys(errors) => errors.iter().find_map(of_key),
        ErrorField::Pairs(pairs) => of_pairs(pairs),
        ErrorField::KeyAndPairs(error, pairs) => {
            error.as_ref().and_then(of_key).or_else(|| of_pairs(pairs))
        }
        ErrorField::Locked(_) | ErrorField::None => None,
    }
}

/// Whether the store has a replica of the region that waits for a snapshot, or installs one.
pub(super) fn lacks_data(machine: &Machine, id: RegionId) -> bool {
    let record = machine.engine.get(Cf::Raft, &keys::region_state_key(id)).expect("readable");
    let state = record.map(|record| RegionLocalState::decode(record).expect("sound").state());
    state.is_some_and(|state| state != PeerState::Tombstone)
        && region_on_disk(machine, id).is_none()
}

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
                self.tempted(slot, DROPS);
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
}
