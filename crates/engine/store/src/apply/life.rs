//! The steps of a replica's life that are not in its log: a snapshot is made, one is installed, the
//! replica goes.

use std::sync::Arc;

use base::rule::{Rule, keep};
use base::{Epoch, Index, PeerId, Region, RegionId};
use bytes::Bytes;
use raft::LogPos;
use storage::engine::{Cf, Engine};
use storage::keys;

use super::stage::put_tombstone;
use super::{Applied, Applier, ApplyOutbox, ApplyRegion, Milestone};
use crate::codec::states::{self, ApplyState, LocalState};
use crate::command::members;
use crate::consistency::ComputeHash;
use crate::job::Job;
use crate::merge::{Absorbed, MergeState};
use crate::snapshot::{BUILDS_MAX, BuildSnapshot, CancelToken};
use crate::start::bootstrap;
use crate::{Fatal, SystemChange};

/// A snapshot that replaces what a replica holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installation {
    /// The region as the snapshot describes it.
    pub region: Arc<Region>,
    /// The replica here.
    pub peer: PeerId,
    /// The last entry that the snapshot covers.
    pub pos: LogPos,
    /// The regions that it absorbed by then.
    pub absorbed: Arc<Absorbed>,
    /// The raft state with which the log begins behind it, encoded.
    pub raft_state: Bytes,
}

/// A member that waits for a snapshot.
pub(super) struct QueuedSnapshot {
    pub(super) to: PeerId,
    /// The lowest index that the snapshot must cover.
    pub(super) at_least: Index,
    pub(super) cancel: CancelToken,
}

impl Installation {
    fn apply_state(&self) -> ApplyState {
        let pos = (self.pos.index, self.pos.term);
        ApplyState { applied: self.pos.index, commit: pos, truncated: pos }
    }

    fn record(&self, local: LocalState) -> Vec<u8> {
        states::encode_region_state(&self.region, local, None, &self.absorbed)
    }

    fn milestone(&self, milestone: Milestone) -> Applied {
        Applied {
            index: self.pos.index,
            term: self.pos.term,
            truncated: (self.pos.index, self.pos.term),
            ..Applied::milestone(self.region.id, milestone)
        }
    }
}

impl Applier {
    /// The engine's snapshot is taken between two batches, so that it holds what the apply state
    /// says and nothing else.
    pub(super) fn snapshot(
        &mut self,
        id: RegionId,
        wanted: QueuedSnapshot,
        out: &mut ApplyOutbox,
    ) -> Result<(), Fatal> {
        if keep(Rule::SnapshotBetweenBatches) {
            self.write(out)?;
        }
        // If the region is gone, so is the replica that asked.
        if let Some(region) = self.regions.get_mut(&id) {
            region.wanted.retain(|other| other.to != wanted.to);
            region.wanted.push(wanted);
            if !self.wanted.contains(&id) {
                self.wanted.push_back(id);
            }
        }
        self.begin_snapshots(out);
        Ok(())
    }

    /// Begins snapshots that wait for no entry any more, as many as may be made at once: each keeps
    /// the engine from forgetting what it sees. Everything staged must be written.
    pub(super) fn begin_snapshots(&mut self, out: &mut ApplyOutbox) {
        for _ in 0..self.wanted.len() {
            let free = BUILDS_MAX - self.building;
            if free == 0 {
                return;
            }
            let id = self.wanted.pop_front().expect("so many are there");
            let Some(region) = self.regions.get_mut(&id) else { continue };
            let jobs = region.snapshots(&*self.engine, free);
            self.building += jobs.len();
            out.jobs.extend(jobs);
            if !region.wanted.is_empty() {
                self.wanted.push_back(id);
            }
        }
    }

    /// From here on the region's data is the snapshot's or nothing: a restart installs it.
    pub(super) fn begin_install(
        &mut self,
        installation: &Installation,
        out: &mut ApplyOutbox,
    ) -> Result<(), Fatal> {
        self.write(out)?;
        let id = installation.region.id;
        if let Some(mut old) = self.regions.remove(&id) {
            self.forget_paused(&mut old);
            let old = old.state.applied;
            let new = installation.pos.index;
            assert!(old <= new, "region {id}: a snapshot at {new} where {old} is applied");
        }
        let region = installation.record(LocalState::Applying);
        let state = installation.apply_state().encode();
        self.batch.put(Cf::Raft, &keys::region_state_key(id), &region);
        self.batch.put(Cf::Raft, &keys::apply_state_key(id), &state);
        self.batch.put(Cf::Raft, &keys::snapshot_raft_state_key(id), &installation.raft_state);
        self.unsynced.push(installation.milestone(Milestone::Applying));
        self.feed(id, |_| SystemChange::Replacing);
        self.write(out)
    }

    /// The data is there.
    pub(super) fn finish_install(
        &mut self,
        installation: Installation,
        out: &mut ApplyOutbox,
    ) -> Result<(), Fatal> {
        let id = installation.region.id;
        let record = installation.record(LocalState::Normal);
        self.batch.put(Cf::Raft, &keys::region_state_key(id), &record);
        self.batch.delete(Cf::Raft, &keys::snapshot_raft_state_key(id));
        self.unsynced.push(installation.milestone(Milestone::Installed));
        let state = installation.apply_state();
        let Installation { region, peer, pos, absorbed, .. } = installation;
        let region = ApplyRegion::new(region, state, pos.term, peer);
        self.create(ApplyRegion { absorbed, ..region });
        self.write(out)
    }

    /// Without its region here, a lost replica cannot be absorbed by a merge either. A region that
    /// is not here is Applying, lost or gone already.
    pub(super) fn lose(&mut self, id: RegionId, out: &mut ApplyOutbox) -> Result<(), Fatal> {
        self.write(out)?;
        if let Some(mut old) = self.regions.remove(&id) {
            self.forget_paused(&mut old);
            let state =
                states::encode_region_state(&old.region, LocalState::Lost, None, &old.absorbed);
            self.batch.put(Cf::Raft, &keys::region_state_key(id), &state);
            self.feed(id, |_| SystemChange::Replacing);
        }
        self.unsynced.push(Applied::milestone(id, Milestone::Lost));
        self.write(out)
    }

    /// Writes the states of an empty region. No log could repeat this step, so the region's log
    /// begins only after a sync. An interrupted snapshot may have left data in the range.
    pub(super) fn found(
        &mut self,
        region: Arc<Region>,
        out: &mut ApplyOutbox,
    ) -> Result<(), Fatal> {
        assert!(!self.regions.contains_key(&region.id), "region {} is applied already", region.id);
        let (start, end) = keys::data_range(region.id, &region.range);
        Cf::DATA.iter().for_each(|cf| self.batch.delete_range(*cf, &start, &end));
        bootstrap::put_initial_states(&mut self.batch, &region);
        let founded = Applied::milestone(region.id, Milestone::Founded);
        self.unsynced.push(Applied { children: vec![region], ..founded });
        self.write(out)
    }

    /// The replica goes, if `peer` is still the one that is here.
    pub(super) fn destroy(
        &mut self,
        region: &Region,
        peer: PeerId,
        merged_into: Option<Box<Region>>,
        out: &mut ApplyOutbox,
    ) -> Result<(), Fatal> {
        self.write(out)?;
        let merge =
            merged_into.map(|target| MergeState { min_index: 0, commit: 0, target: *target });
        let merge = merge.as_ref();
        match self.regions.remove(&region.id) {
            None => self.destroy_again(region, peer, merge)?,
            Some(mut old) => {
                self.forget_paused(&mut old);
                assert_eq!(old.peer, peer, "region {}: another replica is here", region.id);
                // Its keys may be fewer than the shard knew when it asked.
                let conf_ver = region.epoch.conf_ver.max(old.region.epoch.conf_ver);
                let epoch = Epoch { conf_ver, ..old.region.epoch };
                let region = Region { epoch, ..(*old.region).clone() };
                put_tombstone(&mut self.batch, &region, peer, merge, &old.absorbed);
            }
        }
        self.unsynced.push(Applied::milestone(region.id, Milestone::Destroyed(peer)));
        self.feed(region.id, |_| SystemChange::Gone);
        self.write(out)
    }

    /// Nothing of the replica is here; there may be the record of one that left, which knows more.
    fn destroy_again(
        &mut self,
        region: &Region,
        peer: PeerId,
        merge: Option<&MergeState>,
    ) -> Result<(), Fatal> {
        match self.tombstone(region.id)? {
            // It was taken over before this could be known.
            Some(left) if left.merge.is_some() => {}
            // An entry removed it before this could be known.
            Some(left) if left.region.epoch.conf_ver >= region.epoch.conf_ver => {
                let last = left.region.peers.first().map_or(peer, |peer| peer.id);
                put_tombstone(&mut self.batch, &left.region, last, merge, &left.absorbed);
            }
            _ => put_tombstone(&mut self.batch, region, peer, merge, &Absorbed::default()),
        }
        Ok(())
    }

    /// Makes durable what must be before anybody goes on with it. One sync serves all steps of a
    /// turn.
    pub(super) fn sync(&mut self, out: &mut ApplyOutbox) -> Result<(), Fatal> {
        assert!(self.taken.is_empty(), "what was taken over is told when it is written");
        let members_changed = std::mem::take(&mut self.members_changed);
        if self.unsynced.is_empty() && self.spent.is_empty() && !members_changed {
            return Ok(());
        }
        if keep(Rule::SyncLifeSteps) {
            self.engine.sync().map_err(|cause| Fatal::engine(&cause))?;
        }
        self.remove_spent();
        out.applied.append(&mut self.unsynced);
        Ok(())
    }
}

impl ApplyRegion {
    /// The job that hashes the region, if the last entry asked for a hash. All staged writes must
    /// be in the engine, and no writes of later entries.
    pub(super) fn hash(&mut self, engine: &dyn Engine) -> Option<Job> {
        let horizon = self.hash_asked.take().filter(|_| !self.removed)?;
        let region = self.region.clone();
        let index = self.state.applied;
        Some(Job::ComputeHash(ComputeHash { region, index, horizon, snapshot: engine.snapshot() }))
    }

    /// At most so many of the snapshots that wait for no entry any more.
    fn snapshots(&mut self, engine: &dyn Engine, at_most: usize) -> Vec<Job> {
        let applied = self.state.applied;
        self.wanted.retain(|wanted| !wanted.cancel.is_cancelled());
        if self.removed
            || self.merge.is_some()
            || self.wanted.iter().all(|wanted| wanted.at_least > applied)
        {
            return Vec::new();
        }
        let pos = self.pos();
        let conf = members::conf_of(&self.region);
        let snapshot = engine.snapshot();
        let due = self.wanted.extract_if(.., |wanted| wanted.at_least <= applied);
        let build = due.take(at_most).map(|QueuedSnapshot { to, cancel, .. }| BuildSnapshot {
            region: self.region.clone(),
            absorbed: self.absorbed.clone(),
            to,
            pos,
            conf: conf.clone(),
            snapshot: snapshot.clone(),
            cancel,
        });
        build.map(Job::BuildSnapshot).collect()
    }
}
