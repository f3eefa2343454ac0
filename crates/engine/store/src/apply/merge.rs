//! The entries of a merge.
//!
//! An entry that takes a region over needs all of that region's log applied here. If it is not,
//! because its entries or their commitment are not known yet, what comes behind the entry waits,
//! and the shard is asked to see to it.

use std::collections::VecDeque;
use std::sync::Arc;

use base::{Entry, Epoch, Index, Region, RegionId};
use storage::engine::{Cf, WriteBatch};
use storage::keys;

use super::stage::put_tombstone;
use super::{Applied, Applier, ApplyOutbox, ApplyRegion, ApplyTask, Milestone};
use crate::codec::states::{self, LocalState, RegionRecord};
use crate::command::Merge;
use crate::merge::MergeState;
use crate::{Fatal, RegionError};

/// Entries that wait until a source can be taken over.
pub(super) struct Paused {
    merge: Merge,
    pub(super) tasks: VecDeque<ApplyTask>,
}

impl ApplyRegion {
    /// The region takes no writes any more, and keeps its log, until it is taken over.
    pub(super) fn prepare_merge(
        &mut self,
        entry: &Entry,
        epoch: Epoch,
        min_index: Index,
        target: Region,
        batch: &mut WriteBatch,
    ) -> Result<(), RegionError> {
        // Not by how far the log goes back here: that is not the same on all stores.
        let next = self.region.prepare_merge();
        let fits = epoch == self.region.epoch;
        if !fits || target.commit_merge(&next).is_none() {
            return Err(self.epoch_not_match());
        }
        assert!(min_index < entry.index, "region {}: merges at {}", next.id, entry.index);
        assert!(self.merge.is_none(), "region {}: one merge at a time", next.id);
        let state = Arc::new(MergeState { min_index, commit: entry.index, target });
        self.merge = Some(state.clone());
        self.notice.merge.state = Some(Some(state));
        self.set_region(next);
        self.put_state(batch);
        Ok(())
    }

    /// The region goes on as before, if entry `commit` began the merge that it waits for: not an
    /// earlier one, which is off already.
    pub(super) fn rollback_merge(
        &mut self,
        epoch: Epoch,
        commit: Index,
        batch: &mut WriteBatch,
    ) -> Result<(), RegionError> {
        let waits = self.merge.as_ref().is_some_and(|merge| merge.commit == commit);
        if !waits || epoch != self.region.epoch {
            return Err(self.epoch_not_match());
        }
        self.merge = None;
        self.notice.merge.state = Some(None);
        self.set_region(self.region.rollback_merge());
        self.put_state(batch);
        Ok(())
    }

    /// Whether its log is applied up to its end at `commit`, which began the merge.
    fn has_ended(&self, merge: &Merge) -> bool {
        let id = self.region.id;
        let (commit, _) = merge.commit();
        let ours = merge.source.peer(self.peer).is_some();
        let at = self.merge.as_ref().map(|state| state.commit);
        let is_behind = self.state.applied < commit;
        if self.removed || !ours || is_behind {
            return false;
        }
        // It could not be off: for that the target would have to have another epoch.
        assert_eq!(at, Some(commit), "region {id} is taken over, but it does not merge there");
        assert_eq!(self.region.epoch, merge.source.epoch, "region {id}: the end of its log");
        true
    }
}

impl Applier {
    /// Region `id` takes over the source of `merge`: both regions change in the batch of the same
    /// entry. `None`: the source's log is not all applied here.
    pub(super) fn take_over(
        &mut self,
        id: RegionId,
        epoch: &Epoch,
        merge: &Merge,
        out: &mut ApplyOutbox,
    ) -> Result<Option<Result<(), RegionError>>, Fatal> {
        let target = &self.regions[&id];
        let fits = *epoch == target.region.epoch && merge.is_into(&target.region);
        let next = fits.then(|| target.region.commit_merge(&merge.source)).flatten();
        let Some(next) = next else { return Ok(Some(Err(target.epoch_not_match()))) };
        let source_id = merge.source.id;
        if !self.regions.get(&source_id).is_some_and(|source| source.has_ended(merge)) {
            return Ok(None);
        }
        // Write and report the earlier entries of both regions first.
        self.staged.push(id);
        self.write(out)?;
        let mut source = self.regions.remove(&source_id).expect("its log has ended");
        self.forget_paused(&mut source);
        let merged = MergeState { min_index: 0, commit: merge.commit().0, target: next.clone() };
        let peer = source.peer;
        put_tombstone(&mut self.batch, &source.region, peer, Some(&merged), &source.absorbed);
        self.batch.delete(Cf::Raft, &keys::apply_state_key(source_id));
        self.taken.push(Applied::milestone(source_id, Milestone::Destroyed(peer)));
        let target = self.regions.get_mut(&id).expect("it is another one");
        let version = next.epoch.version;
        target.absorbed = Arc::new(target.absorbed.with(source_id, &source.absorbed, version));
        target.notice.merge.absorbed = Some(target.absorbed.clone());
        target.notice.merge.taken.push(source_id);
        target.notice.merge.waits = None;
        target.set_region(next);
        target.put_state(&mut self.batch);
        Ok(Some(Ok(())))
    }

    /// The entries of `rest`, and all behind them, wait for the source of `merge`.
    pub(super) fn pause(&mut self, rest: ApplyTask, merge: Merge) {
        let id = rest.region_id;
        let region = self.regions.get_mut(&id).expect("these are its entries");
        region.notice.merge.waits = Some(Arc::new(merge.clone()));
        region.paused = Some(Box::new(Paused { merge, tasks: VecDeque::from([rest]) }));
        self.paused.insert(id);
        self.staged.push(id);
    }

    /// Goes on with regions whose source is there by now.
    pub(super) fn resume(&mut self, out: &mut ApplyOutbox) -> Result<(), Fatal> {
        if !self.has_all {
            return Ok(());
        }
        let mut ready = self.paused.iter().copied().filter(|id| {
            let merge = &self.regions[id].paused.as_ref().expect("it is paused").merge;
            self.regions.get(&merge.source.id).is_some_and(|source| source.has_ended(merge))
        });
        let Some(id) = ready.next() else { return Ok(()) };
        self.paused.remove(&id);
        let paused = self.regions.get_mut(&id).expect("it was just there").paused.take();
        for task in paused.expect("it was paused").tasks {
            self.apply(task, out)?;
        }
        // The entries just applied may unblock another paused region.
        self.resume(out)
    }

    /// The region is removed or replaced by a snapshot: the outcome of its paused entries is
    /// unknown.
    pub(super) fn forget_paused(&mut self, region: &mut ApplyRegion) {
        self.paused.remove(&region.region.id);
        let tasks = region.paused.take().into_iter().flat_map(|paused| paused.tasks);
        let replies = tasks.flat_map(|task| task.waiting).flat_map(|waiting| waiting.replies);
        self.replies.extend(replies.map(|reply| (reply, Err(RegionError::Undetermined))));
    }

    /// The tombstone of a removed replica.
    pub(super) fn tombstone(&self, region: RegionId) -> Result<Option<RegionRecord>, Fatal> {
        let record = self.engine.get(Cf::Raft, &keys::region_state_key(region));
        let record = record.map_err(|cause| Fatal::engine(&cause))?;
        let record = record.and_then(|record| states::decode_region_state(region, &record).ok());
        Ok(record.filter(|record| record.local == LocalState::Tombstone))
    }
}
