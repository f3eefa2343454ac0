//! The effect of each entry on data and descriptor.

use std::sync::Arc;

use base::{
    Cut, Entry, EntryKind, Epoch, Index, KeyRange, Peer, PeerId, Region, RegionId, StoreId, Term,
    TimeStamp,
};
use bytes::Bytes;
use storage::engine::{Cf, Engine, EngineError, WriteBatch};
use storage::keys;

use super::ApplyRegion;
use crate::codec::states::{self, LocalState};
use crate::command::{self, Admin, Command, CommandError, Write, WriteIter, members};
use crate::merge::{Absorbed, MergeState};
use crate::read::{Purpose, check_flashback};
use crate::split_check::load::SAMPLE_EVERY;
use crate::split_check::rows::record_ts;
use crate::start::bootstrap;
use crate::{Fatal, RegionError};

/// Why this store cannot apply an entry.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Command(#[from] CommandError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl Failure {
    pub(super) fn into_fatal(self, region: RegionId, index: Index) -> Fatal {
        match self {
            Self::Command(cause) => Fatal::entry(region, index, &cause),
            Self::Engine(cause) => Fatal::engine(&cause),
        }
    }
}

impl ApplyRegion {
    /// Stages what `entry` says. `Ok(Err(_))`: the entry takes effect as nothing, on every replica
    /// alike.
    pub(super) fn stage(
        &mut self,
        entry: &Entry,
        engine: &dyn Engine,
        batch: &mut WriteBatch,
    ) -> Result<Result<(), RegionError>, Failure> {
        match entry.kind {
            EntryKind::Normal if entry.data.is_empty() => return Ok(Ok(())),
            EntryKind::Normal => {}
            EntryKind::ConfChangeV2 => return Ok(self.change_peers(entry, batch)?),
            EntryKind::ConfChange => {
                return Err(CommandError { what: "a change of members", offset: 0 }.into());
            }
        }
        match command::decode(&entry.data)? {
            // A merging region takes no more writes, even if they were proposed earlier.
            Command::Writes { epoch, .. }
                if epoch.version != self.region.epoch.version || self.merge.is_some() =>
            {
                Ok(Err(self.epoch_not_match()))
            }
            Command::Writes { flashback, .. } if flashback != self.region.flashback.is_some() => {
                let purpose = if flashback { Purpose::Flashback } else { Purpose::Any };
                Ok(check_flashback(&self.region, purpose))
            }
            Command::Writes { writes, .. } => Ok(Ok(self.stage_writes(entry, writes, batch)?)),
            Command::Admin { epoch, admin } => {
                let left = match &admin {
                    Admin::Split(cuts) => were_here(engine, cuts)?,
                    _ => Vec::new(),
                };
                Ok(self.admin(entry, epoch, admin, &left, batch))
            }
        }
    }

    fn admin(
        &mut self,
        entry: &Entry,
        epoch: Epoch,
        admin: Admin,
        left: &[RegionId],
        batch: &mut WriteBatch,
    ) -> Result<(), RegionError> {
        match admin {
            Admin::RollbackMerge { commit } => return self.rollback_merge(epoch, commit, batch),
            _ if self.merge.is_some() => return Err(self.epoch_not_match()),
            Admin::Flashback(began) => return self.flashback(epoch, began, batch),
            Admin::PrepareMerge { .. }
            | Admin::CommitMerge(_)
            | Admin::Split(_)
            | Admin::Import(_)
                if self.region.flashback.is_some() =>
            {
                return check_flashback(&self.region, Purpose::Any);
            }
            Admin::PrepareMerge { min_index, target } => {
                return self.prepare_merge(entry, epoch, min_index, target, batch);
            }
            Admin::Import(files) => return self.import(files),
            Admin::CommitMerge(merge) => self.takes_over = Some(Box::new((epoch, merge))),
            Admin::CompactLog { index, term } => self.compact_log(entry, index, term),
            Admin::ComputeHash { horizon } => self.hash_asked = Some(horizon),
            Admin::VerifyHash(hash) => self.notice.verify = Some(hash),
            Admin::Split(cuts) => return self.split(epoch, &cuts, left, batch),
        }
        Ok(())
    }

    fn stage_writes(
        &mut self,
        entry: &Entry,
        writes: WriteIter<'_>,
        batch: &mut WriteBatch,
    ) -> Result<(), CommandError> {
        // Validate first: a damaged write must not leave earlier writes staged.
        for write in writes.clone() {
            write?;
        }
        let prefix = [keys::data_prefix(self.region.id)];
        let before = batch.byte_size();
        for write in writes {
            let write = write.expect("checked above");
            self.sample(&write);
            self.note_record(&write);
            debug_assert!(self.is_inside(&write), "{:?}: {write:?}", self.region);
            match write {
                Write::Put { cf, key, value } if value.len() >= WriteBatch::LONG_VALUE => {
                    batch.put_shared(cf, &[&prefix, key], entry.data.slice_ref(value));
                }
                Write::Put { cf, key, value } => batch.put_parts(cf, &[&prefix, key], &[value]),
                Write::Delete { cf, key } => batch.delete_parts(cf, &[&prefix, key]),
                Write::DeleteRange { cf, start, end } => {
                    let (start, end) = keys::data_bounds(self.region.id, start, end);
                    batch.delete_range(cf, &start, &end);
                    self.deleted.push((cf, KeyRange::new(start, end)));
                    self.notice.has_deleted_range = true;
                }
            }
            self.notice.written_keys += 1;
        }
        self.notice.written_bytes += (batch.byte_size() - before) as u64;
        Ok(())
    }

    /// A write elsewhere would change another region's data, past its log.
    fn is_inside(&self, write: &Write<'_>) -> bool {
        let range = &self.region.range;
        let copy = Bytes::copy_from_slice;
        match write {
            Write::Put { key, .. } | Write::Delete { key, .. } => range.contains(key),
            Write::DeleteRange { start, end, .. } => {
                range.covers(&KeyRange::new(copy(start), copy(end)))
            }
        }
    }

    /// One key in many is told to whoever wants to know where the region is hot.
    fn sample(&mut self, write: &Write<'_>) {
        self.unsampled_keys += 1;
        if self.unsampled_keys < SAMPLE_EVERY {
            return;
        }
        self.unsampled_keys = 0;
        if let Write::Put { key, .. } | Write::Delete { key, .. } = write {
            self.notice.sampled_keys.push(Bytes::copy_from_slice(key));
        }
    }

    /// The next leader wants to know how new the records are.
    fn note_record(&mut self, write: &Write<'_>) {
        if let Write::Put { cf: Cf::Write, key, .. } = write
            && let Some(ts) = record_ts(key)
        {
            self.notice.newest_record = self.notice.newest_record.max(ts);
        }
    }

    /// A repeated or older command is a no-op; one that reaches beyond what is applied breaks an
    /// invariant.
    fn compact_log(&mut self, entry: &Entry, index: Index, term: Term) {
        let id = self.region.id;
        if index <= self.state.truncated.0 {
            return;
        }
        assert!(index < entry.index, "region {id}: entry {} truncates up to {index}", entry.index);
        assert!(term > 0 && term <= entry.term, "region {id}: truncation to term {term}");
        self.state.truncated = (index, term);
    }

    /// Cuts the region: the new regions' states and the region's own go into the batch of the entry
    /// that says so. A split proposed under another epoch takes effect as nothing.
    fn split(
        &mut self,
        epoch: Epoch,
        cuts: &[Cut],
        left: &[RegionId],
        batch: &mut WriteBatch,
    ) -> Result<(), RegionError> {
        let fits = epoch == self.region.epoch;
        let parts = fits.then(|| self.region.split(cuts)).flatten();
        let Some((region, children)) = parts else { return Err(self.epoch_not_match()) };
        for child in children {
            if left.contains(&child.id) {
                // This split is an old one, and the replica that it makes has left since.
                let (start, end) = keys::data_range(child.id, &child.range);
                Cf::DATA.iter().for_each(|cf| batch.delete_range(*cf, &start, &end));
            } else {
                bootstrap::put_initial_states(batch, &child);
                self.notice.children.push(Arc::new(child));
            }
        }
        self.set_region(region);
        self.put_state(batch);
        Ok(())
    }

    /// From here on the region lets nothing in but its flashback, or everything again.
    fn flashback(
        &mut self,
        epoch: Epoch,
        began: Option<TimeStamp>,
        batch: &mut WriteBatch,
    ) -> Result<(), RegionError> {
        if epoch.version != self.region.epoch.version {
            return Err(self.epoch_not_match());
        }
        if self.region.flashback != began {
            self.set_region(Region { flashback: began, ..(*self.region).clone() });
            self.put_state(batch);
        }
        Ok(())
    }

    /// Changes the members, or leaves a joint change. A change that no longer fits the region has
    /// no effect. A removed replica ends as a Tombstone.
    fn change_peers(
        &mut self,
        entry: &Entry,
        batch: &mut WriteBatch,
    ) -> Result<Result<(), RegionError>, CommandError> {
        let (next, changes) = match members::decode(&entry.data)? {
            None => (self.region.leave_joint(), Vec::new()),
            Some((epoch, changes)) => {
                let fits = epoch == self.region.epoch;
                (fits.then(|| self.region.change_peers(&changes)).flatten(), changes)
            }
        };
        let next = next.filter(|_| self.merge.is_none());
        let Some(next) = next else { return Ok(Err(self.epoch_not_match())) };
        assert!(next.epoch.conf_ver > self.region.epoch.conf_ver, "a change of members counts");
        self.removed = next.peer(self.peer).is_none();
        self.notice.conf_changes.push((entry.index, members::conf_change(&self.region, &changes)));
        self.set_region(next);
        match self.removed {
            true => put_tombstone(batch, &self.region, self.peer, None, &self.absorbed),
            false => self.put_state(batch),
        }
        Ok(Ok(()))
    }

    /// Writes down what the region is by now.
    pub(super) fn put_state(&self, batch: &mut WriteBatch) {
        let merge = self.merge.as_deref();
        let local = if merge.is_some() { LocalState::Merging } else { LocalState::Normal };
        let state = states::encode_region_state(&self.region, local, merge, &self.absorbed);
        batch.put(Cf::Raft, &keys::region_state_key(self.region.id), &state);
    }

    pub(super) fn set_region(&mut self, region: Region) {
        assert!(!region.epoch.is_behind(&self.region.epoch), "the epoch of a region only grows");
        self.region = Arc::new(region);
        self.notice.region = Some(self.region.clone());
    }

    pub(super) fn epoch_not_match(&self) -> RegionError {
        RegionError::EpochNotMatch { current: vec![self.region.clone()] }
    }
}

/// The new regions of a split that had a replica here, which has left.
fn were_here(engine: &dyn Engine, cuts: &[Cut]) -> Result<Vec<RegionId>, EngineError> {
    let record = |id| engine.get(Cf::Raft, &keys::region_state_key(id));
    cuts.iter()
        .filter_map(|cut| record(cut.region_id).map(|it| it.map(|_| cut.region_id)).transpose())
        .collect()
}

/// The record that `peer` left, as of the region's epoch, and that no message may bring it back.
/// The apply state stays as long as there may be data. It is named before the other members, of
/// whom others may want to know.
pub(super) fn put_tombstone(
    batch: &mut WriteBatch,
    region: &Region,
    peer: PeerId,
    merge: Option<&MergeState>,
    absorbed: &Absorbed,
) {
    let gone = region.peer(peer).copied().unwrap_or(Peer::voter(peer, StoreId(0)));
    let others = region.peers.iter().filter(|other| other.id != peer).copied();
    let peers = std::iter::once(gone).chain(others).collect();
    let region = Region { peers, ..region.clone() };
    let state = states::encode_region_state(&region, LocalState::Tombstone, merge, absorbed);
    batch.put(Cf::Raft, &keys::region_state_key(region.id), &state);
}
