//! Long-running work, done on a pool thread with access only to the engine and the snapshot folder.

use base::KeyRange;
use base::rule::{Rule, keep};
use storage::engine::{Cf, DamagedFile, Engine, EngineErrorKind};

use crate::Fatal;
use crate::consistency::{ComputeHash, Unreadable};
use crate::input::ShardInput;
use crate::snapshot::{
    BuildSnapshot, DestroyData, DiscardSnapshot, InstallSnapshot, SnapshotDir, SnapshotError,
};
use crate::split_check::{CheckSplit, SplitChecked};

/// Bytes of files in a deleted range below which it is left to the engine to give them back.
pub const RECLAIM_BYTES_MIN: u64 = 4 << 20;

/// Background work requested by the shard or the applier.
#[derive(Debug)]
pub enum Job {
    /// Sync the engine, then tell [`ShardInput::EngineSynced`].
    SyncEngine,
    /// Sync the engine up to the write of this number, or else its last write. If that would need
    /// a flush, tell [`ShardInput::SyncPutOff`] instead.
    TrySyncEngine(Option<u64>),
    /// Make a snapshot, then tell [`ShardInput::SnapshotBuilt`].
    BuildSnapshot(BuildSnapshot),
    /// Install a snapshot, then tell [`ShardInput::SnapshotInstalled`].
    InstallSnapshot(InstallSnapshot),
    /// Remove files of a snapshot. Completion is not reported.
    DiscardSnapshot(DiscardSnapshot),
    /// Remove data of a region that is gone, then tell [`ShardInput::DataDestroyed`].
    DestroyData(DestroyData),
    /// See how large a region is and where to cut it, then tell [`ShardInput::SplitChecked`].
    CheckSplit(CheckSplit),
    /// Read a region through and tell [`ShardInput::HashComputed`] or [`ShardInput::HashFailed`].
    ComputeHash(ComputeHash),
    /// Give back the space of a deleted range, then tell [`ShardInput::Reclaimed`] if there was
    /// any.
    Reclaim(Cf, KeyRange),
    /// Remove a damaged file that no replica needs, then tell [`ShardInput::DamageRemoved`].
    RemoveDamaged(DamagedFile),
}

/// A queue of jobs with its own threads, so that a long job delays only jobs of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Syncs of the engine, for which the truncation of logs waits.
    Disk,
    /// Jobs that read a whole region. Several may run at once.
    Build,
    /// Split checks.
    Check,
    /// Jobs that write to ranges of the engine or remove files. They run in order: a region's data
    /// may be removed, and the next region's snapshot installed in its place.
    Range,
}

impl Job {
    pub(crate) fn lane(&self) -> Lane {
        match self {
            Self::SyncEngine | Self::TrySyncEngine(_) => Lane::Disk,
            Self::BuildSnapshot(_) | Self::ComputeHash(_) => Lane::Build,
            Self::CheckSplit(_) => Lane::Check,
            Self::InstallSnapshot(_)
            | Self::DiscardSnapshot(_)
            | Self::DestroyData(_)
            | Self::RemoveDamaged(_)
            | Self::Reclaim(..) => Lane::Range,
        }
    }

    /// Does it, and says what the shard must be told. After a failure that leaves the engine
    /// behind what the store believes of it the node must stop.
    pub fn run(
        self,
        engine: &dyn Engine,
        folder: &SnapshotDir,
    ) -> Result<Option<ShardInput>, Fatal> {
        match self {
            Self::SyncEngine | Self::TrySyncEngine(_) if !keep(Rule::SyncBeforeLogShrinks) => {
                Ok(Some(ShardInput::EngineSynced))
            }
            Self::SyncEngine => {
                engine.sync().map_err(|cause| Fatal::engine(&cause))?;
                Ok(Some(ShardInput::EngineSynced))
            }
            Self::TrySyncEngine(write) => try_sync(engine, write).map(Some),
            Self::BuildSnapshot(build) => {
                let region_id = build.region.id;
                let to = build.to;
                let result = build.run(engine, folder);
                Ok(Some(ShardInput::SnapshotBuilt { region_id, to, result }))
            }
            Self::InstallSnapshot(install) => {
                let region_id = install.region.id;
                let result = install.run(engine, folder);
                match &result {
                    Err(error) if !error.is_damage() && !error.is_of_damaged_engine() => {
                        Err(Fatal::snapshot(error))
                    }
                    _ => Ok(Some(ShardInput::SnapshotInstalled { region_id, result })),
                }
            }
            Self::DiscardSnapshot(discard) => {
                if let Err(error) = discard.run(folder) {
                    tracing::warn!(%error, "files of a snapshot stay until the next start");
                }
                Ok(None)
            }
            Self::DestroyData(destroy) => {
                let region = destroy.region;
                destroy.run(engine).map_err(|error: SnapshotError| Fatal::snapshot(&error))?;
                Ok(Some(ShardInput::DataDestroyed(region)))
            }
            Self::CheckSplit(check) => {
                let region_id = check.region.id;
                let version = check.region.epoch.version;
                let found = check.run(engine).inspect_err(|error| {
                    tracing::warn!(region = %region_id, %error, "size unknown");
                });
                let checked = SplitChecked { region_id, version, found: found.ok() };
                Ok(Some(ShardInput::SplitChecked(checked)))
            }
            Self::Reclaim(cf, range) => {
                assert!(!range.end.is_empty(), "a deleted range has an end");
                let run = || match engine.approximate_size(cf, &range)? {
                    ..RECLAIM_BYTES_MIN => Ok(false),
                    _ => engine.compact_range(cf, &range).map(|()| true),
                };
                let is_less = run().map_err(|cause| Fatal::engine(&cause))?;
                Ok(is_less.then_some(ShardInput::Reclaimed(range)))
            }
            Self::RemoveDamaged(file) => {
                let removed = engine.remove_damaged(&file).inspect_err(|error| {
                    tracing::debug!(%error, "a damaged file stays for now");
                });
                Ok(Some(ShardInput::DamageRemoved(Box::new(file), removed == Ok(true))))
            }
            Self::ComputeHash(compute) => Ok(Some(compute_hash(&compute, engine))),
        }
    }
}

/// The job only reads, so no failure of it stops the node.
fn compute_hash(compute: &ComputeHash, engine: &dyn Engine) -> ShardInput {
    let region_id = compute.region.id;
    match compute.run(engine) {
        Ok(hash) => ShardInput::HashComputed { region_id, hash },
        Err(error) if error.kind == EngineErrorKind::Corrupt => {
            tracing::error!(region = %region_id, %error, "the replica is damaged");
            let found = Unreadable { index: compute.index, cause: error.to_string() };
            ShardInput::HashFailed(region_id, found)
        }
        Err(error) => {
            tracing::warn!(region = %region_id, %error, "the replica is not compared");
            ShardInput::HashComputed { region_id, hash: None }
        }
    }
}

fn try_sync(engine: &dyn Engine, write: Option<u64>) -> Result<ShardInput, Fatal> {
    let write = write.unwrap_or_else(|| engine.last_write());
    let is_synced = engine.try_sync(write).map_err(|cause| Fatal::engine(&cause))?;
    Ok(match is_synced || !keep(Rule::FlushBeforeLogShrinks) {
        true => ShardInput::EngineSynced,
        false => ShardInput::SyncPutOff(write),
    })
}
