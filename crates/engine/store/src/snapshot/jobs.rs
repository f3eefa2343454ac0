//! Snapshot jobs for the pool: plain values with one method, `run`, that waits for disk and engine.
//!
//! [`InstallSnapshot`], [`DestroyData`] and [`DiscardSnapshot`] run one at a time and in the order
//! requested, because keys that a region gives up may belong to the region of the next job. Any
//! number of [`BuildSnapshot`]s may run concurrently.

use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use base::rule::{Rule, keep};
use base::{KeyRange, PeerId, Region, RegionId};
use raft::{ConfState, LogPos};
use storage::engine::{
    Cf, Engine, EngineError, EngineErrorKind, IterOptions, Snapshot, WriteBatch,
};
use storage::keys;

use super::{
    CHUNK_BYTES_MAX, CancelToken, SnapshotData, SnapshotDir, SnapshotError, SnapshotFile,
    SnapshotKey, SnapshotName,
};
use crate::Absorbed;

/// Makes the files of a region's snapshot for one peer.
///
/// The applier fills it in between two batches, so that `region`, `pos` and `conf` are those of the
/// state that `snapshot` sees.
pub struct BuildSnapshot {
    /// The region at that moment.
    pub region: Arc<Region>,
    /// The regions that it absorbed by then.
    pub absorbed: Arc<Absorbed>,
    /// The peer that needs the snapshot.
    pub to: PeerId,
    /// The last entry that is applied.
    pub pos: LogPos,
    /// The members at that entry.
    pub conf: ConfState,
    /// The engine at that moment.
    pub snapshot: Arc<dyn Snapshot>,
    /// Made in vain once this does not stand.
    pub cancel: CancelToken,
}

impl fmt::Debug for BuildSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BuildSnapshot")
            .field("region", &self.region)
            .field("to", &self.to)
            .field("pos", &self.pos)
            .field("conf", &self.conf)
            .finish_non_exhaustive()
    }
}

/// Files that were made, for [`SnapshotDir::reader`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFiles {
    /// The region and log position of the files.
    pub key: SnapshotKey,
    /// The peer that the files were made for.
    pub to: PeerId,
    /// Bytes of all files.
    pub size: u64,
    /// The snapshot for raft to send: position, members, and [`SnapshotData`].
    pub snapshot: raft::Snapshot,
}

impl SnapshotFiles {
    /// For [`DiscardSnapshot`], if raft does not want them any more.
    pub fn name(&self) -> SnapshotName {
        SnapshotName::Made { key: self.key, to: self.to }
    }
}

impl BuildSnapshot {
    /// The key of the snapshot being built.
    pub fn key(&self) -> SnapshotKey {
        SnapshotKey::new(self.region.id, self.pos)
    }

    /// Writes one table for each family that has keys in the region. Earlier files for the same
    /// peer are removed, and so are these if it fails, or is given up because nobody
    /// [wants](SnapshotError::Unwanted) it any more. It is not begun where it would leave
    /// [less room](SnapshotError::is_full) on the disk than it takes. The engine is only asked for
    /// sizes and table writers.
    pub fn run(
        self,
        engine: &dyn Engine,
        folder: &SnapshotDir,
    ) -> Result<SnapshotFiles, SnapshotError> {
        // It may have waited for long, and whatever is there may be somebody's.
        self.check_wish()?;
        folder.remove_made(self.region.id, self.to)?;
        let _room = folder.set_aside(self.approximate_size(engine)?)?;
        let key = self.key();
        let to = self.to;
        let name = SnapshotName::Made { key, to };
        let files = match self.write_tables(engine, folder, name) {
            Ok(files) => files,
            Err(error) => {
                if let Err(other) = folder.remove(name) {
                    tracing::warn!(snapshot = %key, error = %other, "leftovers stay for now");
                }
                return Err(error);
            }
        };
        let data = SnapshotData {
            region: (*self.region).clone(),
            absorbed: (*self.absorbed).clone(),
            // After the last read: a compaction takes garbage out of snapshots too.
            collected: engine.garbage().collected(),
            files,
        };
        let snapshot = raft::Snapshot { pos: self.pos, conf: self.conf, data: data.encode() };
        Ok(SnapshotFiles { key, to, size: data.byte_size(), snapshot })
    }

    fn approximate_size(&self, engine: &dyn Engine) -> Result<u64, SnapshotError> {
        let (start, end) = keys::data_range(self.region.id, &self.region.range);
        let range = KeyRange::new(start, end);
        let sizes = Cf::DATA.into_iter().map(|cf| engine.approximate_size(cf, &range));
        Ok(sizes.sum::<Result<u64, _>>()?)
    }

    fn check_wish(&self) -> Result<(), SnapshotError> {
        if self.cancel.is_cancelled() { Err(SnapshotError::Unwanted(self.key())) } else { Ok(()) }
    }

    fn write_tables(
        &self,
        engine: &dyn Engine,
        folder: &SnapshotDir,
        name: SnapshotName,
    ) -> Result<Vec<SnapshotFile>, SnapshotError> {
        let mut files = Vec::with_capacity(Cf::DATA.len());
        for cf in Cf::DATA {
            let path = folder.table_path(name, cf);
            if let Some(size) = self.write_table(engine, cf, &path)? {
                // Read once more: what is sent is what can be read back.
                files.push(SnapshotFile { cf, size, checksum: folder.checksum(&path, size)? });
            }
        }
        Ok(files)
    }

    /// Writes the keys of one family; returns the size of the file if there are any.
    fn write_table(
        &self,
        engine: &dyn Engine,
        cf: Cf,
        path: &Path,
    ) -> Result<Option<u64>, SnapshotError> {
        let (start, end) = keys::data_range(self.region.id, &self.region.range);
        let range = KeyRange::new(start, end);
        let options = IterOptions {
            fill_cache: false,
            readahead_bytes: CHUNK_BYTES_MAX,
            ..IterOptions::within(range)
        };
        let mut cursor = self.snapshot.iter(cf, options)?;
        if !cursor.seek_to_first()? {
            return Ok(None);
        }
        let mut table = engine.sst_writer(cf, path)?;
        loop {
            self.check_wish()?;
            table.put(cursor.key(), cursor.value())?;
            if !cursor.next()? {
                return Ok(Some(table.finish()?));
            }
        }
    }
}

/// Puts a received snapshot in the place of what a region's replica here holds.
///
/// The caller has seen to it that the region is durably Applying, that nothing of it is applied
/// meanwhile, and that no reader begins (the region's view says so). Any failure, and a crash at
/// any moment, leaves the range in a state that only another run makes sense of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstallSnapshot {
    /// The region as the snapshot describes it.
    pub region: Arc<Region>,
    /// Which of the received snapshots.
    pub key: SnapshotKey,
    /// The replica's previous range, if it exceeds the snapshot's range: its data is removed too.
    pub old_range: Option<KeyRange>,
}

impl InstallSnapshot {
    /// Reads all files through, clears the ranges, then lets the engine take the files in. The
    /// files stay. If the files are [damaged](SnapshotError::is_damage) nothing was changed.
    ///
    /// Not durable as a whole before the next sync of the engine; the batch that says Normal
    /// belongs before that sync.
    pub fn run(&self, engine: &dyn Engine, folder: &SnapshotDir) -> Result<(), SnapshotError> {
        assert_eq!(self.region.id, self.key.region, "the snapshot is of this region");
        let data = folder.data(self.key)?;
        if data.region != *self.region {
            let Region { epoch, range, .. } = &data.region;
            let cause = format!("it has epoch {epoch} and the keys {range:?}");
            return Err(SnapshotError::OtherRegion { key: self.key, cause });
        }
        let files = data.files.iter().map(|file| Ok((file.cf, folder.check(self.key, file)?)));
        let files = files.collect::<Result<Vec<_>, SnapshotError>>()?;
        engine.garbage().take_over(&data.collected, engine)?;
        if keep(Rule::ClearBeforeIngest) {
            let ranges = [&self.region.range].into_iter().chain(&self.old_range);
            clear(engine, self.region.id, ranges)?;
        }
        for (cf, path) in files {
            engine.ingest(cf, &[path])?;
        }
        Ok(())
    }
}

/// Removes the data of a region that left this store. The region is durably a Tombstone, and nobody
/// else holds any of the keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DestroyData {
    /// The region.
    pub region: RegionId,
    /// The keys.
    pub range: KeyRange,
}

impl DestroyData {
    /// May be run again. Not durable before the next sync of the engine.
    pub fn run(&self, engine: &dyn Engine) -> Result<(), SnapshotError> {
        clear(engine, self.region, [&self.range])
    }
}

/// Removes the files of a snapshot: a received one that is installed (the region durably Normal) or
/// that nobody wants, or a made one that will not be sent.
#[derive(Clone, Debug)]
pub struct DiscardSnapshot {
    name: SnapshotName,
    /// The same snapshot came once more, and is wanted.
    kept: Arc<AtomicBool>,
}

impl DiscardSnapshot {
    /// For the files of `name`.
    pub fn new(name: SnapshotName) -> Self {
        Self { name, kept: Arc::default() }
    }

    /// May be run again. Files that cannot be removed are swept at the next start.
    pub fn run(&self, folder: &SnapshotDir) -> Result<(), SnapshotError> {
        match self.kept.load(Ordering::Relaxed) {
            true => Ok(()),
            false => folder.remove(self.name),
        }
    }

    /// How to keep the files of a received snapshot after all.
    pub(crate) fn doomed(&self) -> Option<Doomed> {
        let SnapshotName::Received(key) = self.name else { return None };
        Some(Doomed { key, kept: Arc::downgrade(&self.kept) })
    }
}

/// A received snapshot whose files will be removed when there is time.
#[derive(Debug)]
pub(crate) struct Doomed {
    pub(crate) key: SnapshotKey,
    kept: Weak<AtomicBool>,
}

impl Doomed {
    /// Whether that has not been done yet.
    pub(crate) fn waits(&self) -> bool {
        self.kept.strong_count() > 0
    }

    /// The files stay, if they are still there.
    pub(crate) fn keep(&self) {
        if let Some(kept) = self.kept.upgrade() {
            kept.store(true, Ordering::Relaxed);
        }
    }
}

/// Removes all keys of the ranges from the families of data, as one write.
fn clear<'a>(
    engine: &dyn Engine,
    region: RegionId,
    ranges: impl IntoIterator<Item = &'a KeyRange>,
) -> Result<(), SnapshotError> {
    // Dropping whole files is cheap, but also takes the keys from open engine snapshots: from an
    // earlier scan, or from a snapshot of this region that is being built. In that case the files
    // are left to the engine's compaction. A reader that takes an engine snapshot after this line
    // learns from the region's view that it must not read.
    let unread = engine.properties().snapshots == 0;
    let mut batch = WriteBatch::new();
    for range in ranges.into_iter().filter(|range| !range.is_empty()) {
        let (start, end) = keys::data_range(region, range);
        let bounds = KeyRange::new(start, end);
        for cf in Cf::DATA {
            if unread {
                past_damage(engine.delete_files_in_range(cf, &bounds), ())?;
            }
            // A new replica finds nothing. Without a deletion above it a file that is taken in
            // goes straight to the lowest level, and costs no compaction.
            if holds_keys(engine, cf, &bounds)? {
                batch.delete_range(cf, &bounds.start, &bounds.end);
            }
        }
    }
    if !batch.is_empty() {
        engine.write(&batch)?;
    }
    Ok(())
}

/// Whether the range has keys, or may have: a damaged file does not tell.
pub(crate) fn holds_keys(
    engine: &dyn Engine,
    cf: Cf,
    bounds: &KeyRange,
) -> Result<bool, EngineError> {
    let snapshot = engine.snapshot();
    let options = IterOptions { fill_cache: false, ..IterOptions::within(bounds.clone()) };
    past_damage(snapshot.iter(cf, options).and_then(|mut cursor| cursor.seek_to_first()), true)
}

/// Keys must be removable where they cannot be read. The engine has noted the damage.
fn past_damage<T>(read: Result<T, EngineError>, unread: T) -> Result<T, EngineError> {
    match read {
        Err(error) if error.kind == EngineErrorKind::Corrupt => Ok(unread),
        read => read,
    }
}
