//! The coordinator's part in merges, for it sees both source and target. The protocol is described
//! in `crate::merge`. Three cases are checked at a tick:
//!
//! - A target that is led here proposes to take over its waiting source. If the target's epoch has
//!   moved on, the source rolls back. If nothing happens, the target asks for the leadership.
//! - A source that lags learns the end of its log from the target's merge entry.
//! - A source that has merged on other stores is removed, once the target here cannot need its log.

use base::{Epoch, KeyRange, PeerId, Region, RegionId};
use raft::{Body, Snapshot};

use super::Coordinator;
use crate::applied::Applied;
use crate::messages::RaftMessage;
use crate::outbox::Outbox;
use crate::replica::{Learnt, Replica};
use crate::snapshot::SnapshotData;

/// After so many election timeouts a source that is only in the log counts as gone.
const PATIENCE_TIMEOUTS: u64 = 20;

impl Coordinator {
    /// Has the replica examined with each tick, if the replica takes part in a merge.
    pub(super) fn watch_merges(&mut self, id: RegionId) {
        if self.replicas.get(&id).is_some_and(Replica::has_merge_to_do) {
            self.merging.insert(id);
        }
    }

    pub(super) fn tick_merges(&mut self, out: &mut Outbox) {
        for id in self.merging.clone() {
            self.replicas.get_mut(&id).into_iter().for_each(Replica::waits_on);
            self.settle_told(id, out);
            self.look_at_target(id, out);
            self.catch_up(id);
            if !self.replicas.get(&id).is_some_and(Replica::has_merge_to_do) {
                self.merging.remove(&id);
            }
        }
    }

    /// Commits or rolls back the merge of a waiting source, as the state of the target allows.
    fn look_at_target(&mut self, id: RegionId, out: &mut Outbox) {
        let Some(source) = self.replicas.get(&id).filter(|source| !source.is_leaving()) else {
            return;
        };
        let Some(state) = source.merge_state().cloned() else { return };
        let target = self.replicas.get(&state.target.id);
        let takes = target.is_some_and(|target| target.may_take_over(&state.target));
        let off = match target.filter(|target| target.is_initialised()) {
            Some(target) => {
                target.absorbed().rules_out(id, state.target.epoch, target.region().epoch)
            }
            // The target was itself absorbed by a third region.
            None => self
                .replicas
                .values()
                .any(|other| other.absorbed().rules_out_with(state.target.id, id)),
        };
        let patience = u64::from(self.config.election_ticks);
        if takes && let Some(merge) = source.to_be_taken() {
            let target = self.replica(state.target.id).expect("it was just there");
            target.take_over(&merge, out);
        } else if off {
            let source = self.replica(id).expect("it was just there");
            source.roll_back(patience, out);
        } else if self.replica(id).is_some_and(|source| source.waited_for_end(patience * 2))
            && let Some(target) = self.replica(state.target.id)
        {
            target.ask_for_lead(&state.target);
        }
    }

    /// Helps a target whose applier waits for the end of a source's log.
    pub(super) fn catch_up(&mut self, id: RegionId) {
        let Some((merge, waited)) = self.replicas.get(&id).and_then(Replica::waits_for) else {
            return;
        };
        let source = merge.source.id;
        let unborn = self.unborn.contains_key(&source);
        let learnt = match self.replica(source) {
            Some(source) => source.learn(&merge),
            None if unborn => Learnt::All,
            None => Learnt::Unusable,
        };
        if learnt == Learnt::All {
            return;
        }
        // The engine may have forgotten the split that made the source, and will repeat it.
        let may_come = self.log.last_index(source) > 0
            && !self.removed.contains_key(&source)
            && !self.leaving.contains_key(&source);
        let patience = u64::from(self.config.election_ticks) * PATIENCE_TIMEOUTS;
        let Some(target) = self.replica(id) else { return };
        // A target that was itself absorbed has no leader: the snapshot of the absorbing region
        // brings all the data.
        let is_of_use = target.knows_leader() || target.told_merged().is_some();
        if !may_come || waited >= patience && is_of_use {
            tracing::warn!(region = %id, %source, "what it takes over is not here");
            target.do_without();
        }
    }

    /// Removes the replicas of the sources that a target has absorbed. The data stay.
    pub(super) fn taken(&mut self, applied: &Applied, out: &mut Outbox) {
        let Some(target) = &applied.region else { return };
        for &id in &applied.merge.taken {
            // A leaving replica had data to destroy; that data now belongs to the target.
            self.leaving.insert(id, None);
            let Some(replica) = self.replicas.get_mut(&id) else { continue };
            if !replica.is_leaving() {
                replica.leave(out);
            }
            let region = replica.region().clone();
            let peer = replica.peer().id;
            self.touched.push(id);
            self.merging.remove(&id);
            self.remember_removed(&region, peer).merged = Some(Box::new((**target).clone()));
        }
    }

    /// Another store says that a region with a replica or a log here has merged into `target`.
    pub(super) fn hear_merged(&mut self, id: RegionId, target: Box<Region>, out: &mut Outbox) {
        let Some(replica) = self.replica(id) else { return self.orphan_merged(id, target, out) };
        replica.tell_merged(target);
        self.merging.insert(id);
        self.settle_told(id, out);
    }

    /// Removes a source that has merged elsewhere, unless the target here may still need its log.
    fn settle_told(&mut self, id: RegionId, out: &mut Outbox) {
        let Some(source) = self.replicas.get(&id).filter(|source| !source.is_leaving()) else {
            return;
        };
        let Some(told) = source.told_merged() else { return };
        let needs = match self.replicas.get(&told.id) {
            None => self.unborn.contains_key(&told.id),
            Some(target) => {
                let behind = target.region().epoch.version < told.epoch.version;
                let has_data = target.is_initialised() && !target.is_lost();
                // A source that lost its data waits for a snapshot that will never be built.
                let is_whole = source.is_initialised() && !source.is_lost();
                is_whole && has_data && behind && !target.is_leaving()
            }
        };
        if !needs {
            let told = Box::new(told.clone());
            self.destroy(id, Epoch { conf_ver: 0, version: 0 }, Some(told), out);
        }
    }

    /// A snapshot overlaps replicas here. A replica that the snapshot's region has absorbed is
    /// removed, so that the next snapshot fits. The remaining replicas ask their peers for news.
    pub(super) fn make_room(&mut self, id: RegionId, snapshot: &Snapshot, out: &mut Outbox) {
        let Ok(data) = SnapshotData::decode(id, &snapshot.data) else { return };
        let others: Vec<RegionId> = self.overlapped(&data.region.range, id);
        for other in others {
            if data.absorbed.holds(other) {
                if let Some(target) = self.replica(id).filter(|target| target.is_initialised()) {
                    // The target cannot catch up by its log.
                    target.do_without();
                }
                self.hear_merged(other, Box::new(data.region.clone()), out);
            } else if let Some(other) = self.replica(other) {
                other.ask_around_soon();
            }
        }
    }

    fn overlapped(&self, range: &KeyRange, but: RegionId) -> Vec<RegionId> {
        let others = self.replicas.iter().filter(|(id, _)| **id != but && !id.is_system());
        let overlap = others.filter(|(_, replica)| {
            replica.is_initialised() && replica.region().range.overlaps(range)
        });
        overlap.map(|(id, _)| *id).collect()
    }

    /// Answers a message to a merged region with the region that absorbed it.
    pub(super) fn tell_of_merge(&self, message: &RaftMessage, out: &mut Outbox) -> bool {
        let id = message.region_id;
        let recorded = self.removed.get(&id).and_then(|record| record.merged.clone());
        let target = recorded.or_else(|| {
            let absorbs = |replica: &&Replica| replica.absorbed().holds(id);
            let target = self.replicas.values().find(absorbs)?;
            Some(Box::new((**target.region()).clone()))
        });
        let Some(target) = target else { return false };
        if message.tombstone || message.from.id == PeerId::NONE {
            return true;
        }
        let notice = RaftMessage::notice(id, message.to, message.from, 1, Body::TermOver);
        let (epoch, merged_into) = (message.epoch, Some(target));
        out.send.push(RaftMessage { epoch, tombstone: true, merged_into, ..notice });
        true
    }

    /// The views change in one step: the target's grows by what the sources' lose.
    pub(super) fn publish_taken(&mut self, id: RegionId, applied: &Applied) {
        let replica = self.replicas.get_mut(&id).filter(|_| applied.region.is_some());
        if !replica.is_some_and(|replica| replica.publish_change(applied, &self.views)) {
            applied.merge.taken.iter().for_each(|taken| self.views.remove(*taken));
        }
    }
}
