//! Recovery at a restart: one replica for each region state in the engine.
//!
//! The raft log and the engine are synced at different times, so after a power loss the engine may
//! be behind what was applied, never behind what left the log (rules in docs/internals.md).
//! Recovery brings the two together: the commit index is the larger of the two that were written,
//! and the entries between `applied` and `commit` go through the ordinary applier again. There is
//! no second code path that replays.
//!
//! The scan reads region states and apply states and asks the log for positions only: its cost is
//! in regions, not in entries.

use std::sync::Arc;

use base::{Index, KeyRange, Region, RegionId, StoreId, Term};
use raft::HardState;
use storage::engine::{Cf, Engine, EngineError, IterOptions, WriteBatch};
use storage::keys;
use storage::log::{LogBatch, LogError, LogReader, RaftLog};

use crate::codec::states::{self, ApplyState, LocalState, RegionRecord, StateError, raft_state};
use crate::snapshot::{SnapshotKey, holds_keys};
use crate::start::ReplicaStart;
use crate::start::bootstrap::{self, BootstrapError, begin_log};

/// Why a store refuses to start. No region's state was modified.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// A record does not decode.
    #[error(transparent)]
    State(#[from] StateError),
    /// The region exists, but a part of its state does not.
    #[error("region {region}: {missing} is missing")]
    Missing {
        /// The region.
        region: RegionId,
        /// Which part.
        missing: &'static str,
    },
    /// Engine and log contradict each other: entries that were acknowledged are lost.
    #[error(
        "region {region}: entry {index} of term {term} was committed and is not in the log \
         (log holds {first}..={last})"
    )]
    LostEntry {
        /// The region.
        region: RegionId,
        /// The missing entry.
        index: Index,
        /// Its term.
        term: Term,
        /// First index the log holds.
        first: Index,
        /// Last index the log holds.
        last: Index,
    },
    /// The region has no replica on this store: the folder is another store's.
    #[error("region {region} has no peer on store {store}")]
    NotOurs {
        /// The region.
        region: RegionId,
        /// This store.
        store: StoreId,
    },
    /// The engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The log failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The bootstrap's records cannot be read.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
}

/// The result of recovery.
#[derive(Debug, Default)]
pub struct Recovered {
    /// Input for the shard: first the replicas to create, some with a snapshot to install, then the
    /// removed replicas.
    pub starts: Vec<ReplicaStart>,
    /// Log changes to write before the replicas run: the logs of regions that left this store for
    /// good are removed, and regions split off right before the store stopped get their initial
    /// log.
    pub log_repairs: LogBatch,
    /// The region of an unfinished bootstrap: not among `starts`.
    pub prepared: Option<Region>,
}

/// Scans the region states of `store_id`.
pub fn recover(
    engine: &dyn Engine,
    log: &LogReader,
    store_id: StoreId,
) -> Result<Recovered, RecoverError> {
    let mut found =
        Recovered { prepared: bootstrap::prepared_region(engine)?, ..Default::default() };
    let prepared = found.prepared.as_ref().map(|region| region.id);
    let snapshot = engine.snapshot();
    let options = IterOptions::within(keys::region_state_range());
    let mut cursor = snapshot.iter(Cf::Raft, options)?;
    let mut valid = cursor.seek_to_first()?;
    while valid {
        let id = keys::decode_region_state_key(cursor.key()).ok_or_else(|| StateError {
            what: "a region state's key".to_owned(),
            cause: format!("{:?}", cursor.key()),
        })?;
        let record = states::decode_region_state(id, cursor.value())?;
        if prepared != Some(id) || record.local == LocalState::Tombstone {
            found.take(engine, log, store_id, record)?;
        }
        valid = cursor.next()?;
    }
    found.starts.sort_by_key(|start| start.local == LocalState::Tombstone);
    if found.prepared.is_none() {
        clear_gaps(engine, &found.starts)?;
    }
    forget_replaced(engine, &mut found.starts)?;
    Ok(found)
}

/// A removed replica's keys are free once its data are gone, and its apply state is deleted a
/// moment later. Another applier may have given the keys to another region in between: the data
/// there are then that region's, and must stay.
fn forget_replaced(engine: &dyn Engine, starts: &mut [ReplicaStart]) -> Result<(), RecoverError> {
    let count = starts.partition_point(|start| start.local != LocalState::Tombstone);
    let (live, removed) = starts.split_at_mut(count);
    let shares_keys = |a: &Region, b: &Region| {
        !a.id.is_system() && !b.id.is_system() && a.range.overlaps(&b.range)
    };
    let mut batch = WriteBatch::new();
    for start in removed.iter_mut().filter(|start| start.apply != ApplyState::default()) {
        if live.iter().any(|other| shares_keys(&other.region, &start.region)) {
            start.apply = ApplyState::default();
            batch.delete(Cf::Raft, &keys::apply_state_key(start.region.id));
        }
    }
    if !batch.is_empty() {
        engine.write(&batch)?;
    }
    Ok(())
}

/// Removes data of no region: left behind by a snapshot that was being installed, of fewer keys
/// than the region had before.
fn clear_gaps(engine: &dyn Engine, starts: &[ReplicaStart]) -> Result<(), RecoverError> {
    let live =
        starts.iter().filter(|b| b.local != LocalState::Tombstone && !b.region.id.is_system());
    let mut ranges: Vec<&KeyRange> = live.map(|start| &start.region.range).collect();
    ranges.sort_unstable();
    let mut start = vec![keys::DATA_PREFIX];
    let mut batch = WriteBatch::new();
    let last = keys::data_range(RegionId(0), &KeyRange::all()).1;
    let data_ranges = ranges.iter().map(|range| keys::data_range(RegionId(0), range));
    for (from, to) in data_ranges.chain([(last.clone(), last)]) {
        assert!(start <= from, "two regions of this store share keys before {from:?}");
        for cf in Cf::DATA {
            let gap = KeyRange::new(start.clone(), from.clone());
            if !gap.is_empty() && holds_keys(engine, cf, &gap)? {
                batch.delete_range(cf, &start, &from);
            }
        }
        start = to;
    }
    if !batch.is_empty() {
        engine.write(&batch)?;
    }
    Ok(())
}

impl Recovered {
    /// Writes the `log_repairs`, durably.
    pub fn repair(&self, log: &mut RaftLog) -> Result<(), LogError> {
        match self.log_repairs.is_empty() {
            true => Ok(()),
            false => log.write(&self.log_repairs).and_then(|()| log.sync()),
        }
    }

    /// The received snapshots that are still to be installed. Each stands where its region's log
    /// begins.
    pub fn installing(&self) -> Vec<SnapshotKey> {
        let applying = self.starts.iter().filter(|start| start.local == LocalState::Applying);
        let key = |start: &ReplicaStart| {
            let (index, term) = start.apply.truncated;
            SnapshotKey { region: start.region.id, term, index }
        };
        applying.map(key).collect()
    }

    fn take(
        &mut self,
        engine: &dyn Engine,
        log: &LogReader,
        store_id: StoreId,
        record: RegionRecord,
    ) -> Result<(), RecoverError> {
        let id = record.region.id;
        if record.local == LocalState::Tombstone {
            self.starts.push(left(engine, log, record, &mut self.log_repairs)?);
            return Ok(());
        }
        let RegionRecord { region, local, merge, absorbed } = record;
        let merge = merge.map(Arc::new);
        let absorbed = Arc::new(absorbed);
        if region.peer_on(store_id).is_none() {
            return Err(RecoverError::NotOurs { region: id, store: store_id });
        }
        let apply = apply_state(engine, id)?
            .ok_or(RecoverError::Missing { region: id, missing: "its apply state" })?;
        let start = ReplicaStart { apply, local, merge, absorbed, ..ReplicaStart::initial(region) };
        self.starts.push(match local {
            LocalState::Applying => resume(engine, log, start, &mut self.log_repairs)?,
            _ => recover_region(log, start, &mut self.log_repairs)?,
        });
        Ok(())
    }
}

fn apply_state(engine: &dyn Engine, id: RegionId) -> Result<Option<ApplyState>, RecoverError> {
    let Some(data) = engine.get(Cf::Raft, &keys::apply_state_key(id))? else { return Ok(None) };
    Ok(Some(ApplyState::decode(id, &data)?))
}

/// The last entry whose changes are in the engine: while it is the same, so are the region's data.
/// A view may lag behind answers that were given; the engine does not.
pub fn last_applied(engine: &dyn Engine, id: RegionId) -> Option<Index> {
    apply_state(engine, id).ok().flatten().map(|state| state.applied)
}

/// A replica that left. As long as there is an apply state its log and its data may be there.
/// Without one the log's entries are those of a part whose split was lost before (later replicas
/// have none before they have a record of their own); term and vote may be a later replica's. Of a
/// region that merged nothing comes later.
fn left(
    engine: &dyn Engine,
    log: &LogReader,
    record: RegionRecord,
    repairs: &mut LogBatch,
) -> Result<ReplicaStart, RecoverError> {
    let RegionRecord { region, merge, absorbed, .. } = record;
    let id = region.id;
    let apply = apply_state(engine, id)?;
    if merge.is_some() && (log.last_index(id) > 0 || log.state(id).is_some()) {
        repairs.remove(id);
    } else if apply.is_some() || log.last_index(id) > 0 {
        states::remove_log(repairs, id, raft_state(log, id)?);
    }
    let apply = apply.unwrap_or_default();
    let local = LocalState::Tombstone;
    let merge = merge.map(Arc::new);
    let absorbed = Arc::new(absorbed);
    Ok(ReplicaStart { apply, local, merge, absorbed, ..ReplicaStart::initial(region) })
}

/// A snapshot was being installed: its log begins behind it, if it does not yet.
fn resume(
    engine: &dyn Engine,
    log: &LogReader,
    mut start: ReplicaStart,
    repairs: &mut LogBatch,
) -> Result<ReplicaStart, RecoverError> {
    let id = start.region.id;
    let (index, term) = start.apply.truncated;
    let brought = engine
        .get(Cf::Raft, &keys::snapshot_raft_state_key(id))?
        .ok_or(RecoverError::Missing { region: id, missing: "the raft state of its snapshot" })?;
    let brought = states::decode_raft_state(id, &brought)?;
    // Any later vote is in the log.
    let latest = raft_state(log, id)?.unwrap_or_default();
    let newer = (latest.term, latest.vote) > (brought.term, brought.vote);
    let HardState { term: in_term, vote, .. } = if newer { latest } else { brought };
    let commit = brought.commit.max(index);
    start.hard_state = HardState { term: in_term, vote, commit };
    if log.truncated(id) == (index, term) {
        start.hard_state.commit = commit.max(latest.commit).min(log.last_index(id));
        return Ok(start);
    }
    start.hard_state.commit = index;
    repairs.truncate(id, index, term);
    repairs.put_state(id, states::encode_raft_state(&start.hard_state, index));
    Ok(start)
}

fn recover_region(
    log: &LogReader,
    mut start: ReplicaStart,
    repairs: &mut LogBatch,
) -> Result<ReplicaStart, RecoverError> {
    let id = start.region.id;
    let apply = start.apply;
    let state = raft_state(log, id)?;
    let is_fresh = log.last_index(id) == 0 && apply == ApplyState::initial();
    if is_fresh {
        // The store stopped right after the split, so the replica's log has not begun. The replica
        // may have voted while uninitialised.
        start.hard_state = begin_log(repairs, id, state);
        return Ok(start);
    }
    start.hard_state =
        state.ok_or(RecoverError::Missing { region: id, missing: "its raft state" })?;
    reconcile(log, id, &apply, &mut start.hard_state)?;
    Ok(start)
}

/// The commit index is the larger of log's and engine's, and everything from the applied index up
/// to it must be there.
fn reconcile(
    log: &LogReader,
    region: RegionId,
    apply: &ApplyState,
    hard_state: &mut HardState,
) -> Result<(), RecoverError> {
    let first = log.first_index(region);
    let last = log.last_index(region);
    let lost = |index, term| RecoverError::LostEntry { region, index, term, first, last };
    let (commit, commit_term) = apply.commit;
    if first > apply.applied + 1 {
        return Err(lost(apply.applied + 1, commit_term));
    }
    if last < commit || last < hard_state.commit {
        return Err(lost(commit.max(hard_state.commit), commit_term));
    }
    if log.term(region, commit).ok() != Some(commit_term) {
        return Err(lost(commit, commit_term));
    }
    // A replica that forgot which changes of members are committed could campaign under an outdated
    // configuration. Raft treats the entries known to the engine as committed because they are
    // applied.
    hard_state.commit = hard_state.commit.max(commit);
    hard_state.term = hard_state.term.max(commit_term);
    Ok(())
}
