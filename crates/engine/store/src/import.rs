//! Table files that were made here beside the log, and which one entry takes into a region.
//!
//! ```text
//!   client ──pairs──> every store with a replica: a file, synced under its name
//!   client ──names──> leader: one entry of the log, with the names
//!   applier, on every store:  engine synced up to the entry ── files taken in ──
//!                             applied index behind the entry synced ── files removed
//! ```
//!
//! 1. A name says of which region the file is, as of which epoch, and between which keys. Only a
//!    region with this very epoch takes it: a member that came later has no file, and a region that
//!    was cut has fewer keys. Then the entry takes effect as nothing, everywhere.
//! 2. The engine is synced before a file comes in: after a crash nothing that stands before the
//!    entry is done once more on top of it, or measured with it.
//! 3. The file stays until the engine is synced behind the entry (rule W7): until then a crash may
//!    make the entry be applied again. The second time changes nothing.
//!
//! The files lie in the folder of snapshots, which are also on their way into the engine.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::{Epoch, KeyRange, Region, RegionId, TimeStamp};
use bytes::Bytes;
use proto::import_sstpb;
use storage::engine::{Cf, Engine, EngineError, IterOptions};
use storage::keys;

use crate::RegionError;
use crate::codec::states::{self, LocalState, RegionRecord};
use crate::snapshot::{KeptImport, SnapshotDir, SnapshotError};
use crate::split_check::rows::record_ts;

/// How names of these files begin.
const PREFIX: &str = "import-";

/// How they end, and how while they are written.
const FINISHED: &str = ".sst";
const UNFINISHED: &str = ".sst.part";

/// A file by name, and what its maker said of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportedFile {
    /// The client's id for the file, equal on all stores.
    pub id: [u8; 16],
    /// The region that the file was made for.
    pub region: RegionId,
    /// The region's epoch at that time.
    pub epoch: Epoch,
    /// The file's family. A file of family `lock` holds raw keys alone.
    pub cf: Cf,
    /// The first key that was written, in the form in which regions are split. Family `default` may
    /// lack it.
    pub first: Bytes,
    /// The last key that was written.
    pub last: Bytes,
    /// The number of keys.
    pub keys: u64,
    /// The size of the file.
    pub bytes: u64,
}

impl ImportedFile {
    /// As clients and the log have it.
    pub fn to_proto(&self) -> import_sstpb::SstMeta {
        import_sstpb::SstMeta {
            uuid: Bytes::copy_from_slice(&self.id),
            range: Some(import_sstpb::Range { start: self.first.clone(), end: self.last.clone() }),
            length: self.bytes,
            cf_name: self.cf.name().to_owned(),
            region_id: self.region.0,
            region_epoch: Some(proto::epoch_to_proto(self.epoch)),
            total_kvs: self.keys,
            total_bytes: self.bytes,
            ..Default::default()
        }
    }

    /// `None` if it names no file: the number has 16 bytes, the family is one of clients.
    pub fn from_proto(meta: &import_sstpb::SstMeta) -> Option<Self> {
        let range = meta.range.clone().unwrap_or_default();
        let cf = if meta.cf_name.is_empty() { Cf::Default.name() } else { &meta.cf_name };
        Some(Self {
            id: meta.uuid[..].try_into().ok()?,
            region: RegionId(meta.region_id),
            epoch: meta.region_epoch.as_ref().map(proto::epoch_from_proto).unwrap_or_default(),
            cf: Cf::from_name(cf).filter(|cf| *cf != Cf::Raft)?,
            first: range.start,
            last: range.end,
            keys: meta.total_kvs,
            bytes: meta.length,
        })
    }

    /// The name encodes all fields that decide where the file fits, so no file can pass for
    /// another.
    fn name(&self) -> String {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&(self.first.len() as u64).to_le_bytes());
        hasher.update(&self.first);
        hasher.update(&self.last);
        format!("{}{:08x}-{}", self.stem(), hasher.finalize(), self.cf.name())
    }

    /// The beginning of the name: without range and family.
    fn stem(&self) -> String {
        let id = u128::from_be_bytes(self.id);
        let region = self.region;
        let Epoch { conf_ver, version } = self.epoch;
        format!("{PREFIX}{region}-{conf_ver}-{version}-{id:032x}-")
    }
}

/// Whether the region takes these files, as it is.
pub(crate) fn check(region: &Arc<Region>, files: &[ImportedFile]) -> Result<(), RegionError> {
    for file in files {
        if (file.region, file.epoch) != (region.id, region.epoch) {
            return Err(RegionError::EpochNotMatch { current: vec![region.clone()] });
        }
        let mut ends = [&file.first, &file.last].into_iter();
        if let Some(key) = ends.find(|key| !region.range.contains(key)) {
            return Err(RegionError::KeyNotInRegion { key: key.clone(), region: region.clone() });
        }
    }
    Ok(())
}

/// Where the files lie. Clones are the same folder.
#[derive(Clone)]
pub struct ImportDir {
    folder: SnapshotDir,
    /// Files begun by this process.
    begun: Arc<AtomicU64>,
}

impl ImportDir {
    /// The files in the folder of snapshots.
    pub fn new(folder: &SnapshotDir) -> Self {
        Self { folder: folder.clone(), begun: Arc::default() }
    }

    /// Where the next file is to be written before it is [kept](Self::keep).
    pub fn begin(&self) -> PathBuf {
        let number = self.begun.fetch_add(1, Ordering::Relaxed);
        self.folder.dir().join(format!("{PREFIX}{number}{UNFINISHED}"))
    }

    fn path(&self, file: &ImportedFile) -> PathBuf {
        self.folder.dir().join(file.name() + FINISHED)
    }

    /// The file at `path` is written and synced: from now on it survives a power loss as `file`. No
    /// record in it is newer than `newest`; a file of values has none.
    pub fn keep(
        &self,
        path: &Path,
        file: &ImportedFile,
        newest: TimeStamp,
    ) -> Result<(), SnapshotError> {
        assert_eq!(path.parent(), Some(self.folder.dir()), "a file is begun where it stays");
        let disk = self.folder.disk();
        let to = self.path(file);
        let kept = disk.rename(path, &to).and_then(|()| disk.sync_dir(self.folder.dir()));
        kept.map_err(|error| SnapshotError::disk("keep", &to, &error))?;
        assert!(file.first <= file.last, "the keys of a table ascend");
        let kept = KeptImport { first: file.first.clone(), last: file.last.clone(), newest };
        self.folder.imported().insert(file.name(), kept);
        Ok(())
    }

    /// The file with the range under which this process has kept a file of that id, region, epoch
    /// and family. An unknown file is returned unchanged.
    pub fn as_kept(&self, file: ImportedFile) -> ImportedFile {
        let (known, stem) = (self.folder.imported(), file.stem());
        if known.contains_key(&file.name()) {
            return file;
        }
        let mut alike = known.range(stem.clone()..).take_while(|(name, _)| name.starts_with(&stem));
        match alike.find(|(name, _)| name.ends_with(file.cf.name())) {
            Some((_, kept)) => {
                ImportedFile { first: kept.first.clone(), last: kept.last.clone(), ..file }
            }
            None => file,
        }
    }

    /// How new the records of `files` are. `None`: an earlier process made one of them.
    pub fn newest(&self, files: &[ImportedFile]) -> Option<TimeStamp> {
        let known = self.folder.imported();
        files
            .iter()
            .map(|file| known.get(&file.name()).map(|kept| kept.newest))
            .try_fold(TimeStamp(0), |a, b| Some(a.max(b?)))
    }

    /// Removes a file that will not be finished, if it is there.
    pub fn give_up(&self, path: &Path) -> Result<(), SnapshotError> {
        self.folder.remove_file(path)
    }

    /// Whether the file is here, whole.
    pub fn has(&self, file: &ImportedFile) -> Result<bool, SnapshotError> {
        let path = self.path(file);
        match self.folder.disk().open(&path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(SnapshotError::disk("open", &path, &error)),
        }
    }

    /// Removes what earlier processes left half written. Before anything is written here.
    pub fn drop_all_unfinished(&self) -> Result<(), SnapshotError> {
        let names = self.names()?;
        let mut unfinished = names.iter().filter(|name| name.ends_with(UNFINISHED));
        unfinished.try_for_each(|name| self.folder.remove_file(&self.folder.dir().join(name)))?;
        let (disk, dir) = (self.folder.disk(), self.folder.dir());
        let entries =
            disk.entries(dir).map_err(|error| SnapshotError::disk("list", dir, &error))?;
        for (name, _) in
            entries.iter().filter(|(name, size)| size.is_none() && name.starts_with(PREFIX))
        {
            let path = dir.join(name);
            disk.remove_dir(&path).map_err(|error| SnapshotError::disk("remove", &path, &error))?;
        }
        Ok(())
    }

    /// Removes the files that no entry will name any more: those of regions that are gone from this
    /// store, or have left the epoch. Returns how many.
    pub fn sweep(&self, engine: &dyn Engine) -> Result<usize, SnapshotError> {
        let mut over = Vec::new();
        for name in self.names()? {
            if let Some((region, epoch)) = owner(&name)
                && is_over(engine, region, epoch)?
            {
                over.push(name);
            }
        }
        if over.is_empty() {
            return Ok(0);
        }
        // An entry may have taken one in before the region left the epoch: no crash may make this
        // store apply that again.
        engine.sync()?;
        for name in &over {
            self.folder.imported().remove(name.trim_end_matches(FINISHED));
            self.folder.remove_file(&self.folder.dir().join(name))?;
        }
        Ok(over.len())
    }

    /// The region that a finished file waits for, if `path` is such a file.
    pub fn region_of(path: &Path) -> Option<RegionId> {
        Some(owner(path.file_name()?.to_str()?)?.0)
    }

    fn names(&self) -> Result<Vec<String>, SnapshotError> {
        let dir = self.folder.dir();
        let names = self.folder.disk().list(dir);
        let mut names = names.map_err(|error| SnapshotError::disk("list", dir, &error))?;
        names.retain(|name| name.starts_with(PREFIX));
        Ok(names)
    }

    /// Takes the files into the engine: values before the records that lead to them.
    pub(crate) fn take_in(
        &self,
        engine: &dyn Engine,
        files: &[ImportedFile],
    ) -> Result<(), EngineError> {
        [Cf::Default, Cf::Write, Cf::Lock].into_iter().try_for_each(|cf| {
            let of_family = files.iter().filter(|file| file.cf == cf);
            let paths: Vec<_> = of_family.map(|file| self.path(file)).collect();
            if paths.is_empty() { Ok(()) } else { engine.ingest(cf, &paths) }
        })
    }

    /// Removes a finished file, if it is there.
    pub fn remove(&self, file: &ImportedFile) -> Result<(), SnapshotError> {
        self.folder.imported().remove(&file.name());
        self.folder.remove_file(&self.path(file))
    }
}

/// The region and epoch of a finished file.
fn owner(name: &str) -> Option<(RegionId, Epoch)> {
    let name = name.strip_prefix(PREFIX)?.strip_suffix(FINISHED)?;
    let mut numbers = name.split('-').map(|word| word.parse::<u64>().ok());
    let mut number = || numbers.next().flatten();
    let region = number()?;
    let conf_ver = number()?;
    let version = number()?;
    Some((RegionId(region), Epoch { conf_ver, version }))
}

/// Whether region `id` will never have `epoch` again on this store.
fn is_over(engine: &dyn Engine, id: RegionId, epoch: Epoch) -> Result<bool, EngineError> {
    let Some(record) = engine.get(Cf::Raft, &keys::region_state_key(id))? else { return Ok(true) };
    // One that cannot be read stops the store elsewhere.
    let record = states::decode_region_state(id, &record).ok();
    let left = |record: RegionRecord| {
        record.local == LocalState::Tombstone || epoch.is_behind(&record.region.epoch)
    };
    Ok(record.is_some_and(left))
}

/// How new the records are between the keys of `files`, which came in: each may have a timestamp of
/// its own. Zero if there is none, or they are not of transactions.
pub fn newest_record(
    engine: &dyn Engine,
    files: &[ImportedFile],
) -> Result<TimeStamp, EngineError> {
    let mut newest = TimeStamp(0);
    for file in files.iter().filter(|file| file.cf == Cf::Write) {
        // Behind all versions of the last key.
        let behind = [&file.last[..], &[0xff; 9]].concat();
        let range = KeyRange::new(file.first.clone(), behind);
        let (start, end) = keys::data_range(file.region, &range);
        let snapshot = engine.snapshot();
        let range = KeyRange::new(start, end);
        let options = IterOptions { fill_cache: false, ..IterOptions::within(range) };
        let mut cursor = snapshot.iter(Cf::Write, options)?;
        let mut is_valid = cursor.seek_to_first()?;
        while is_valid {
            let ts = keys::origin_key(cursor.key()).and_then(record_ts);
            newest = newest.max(ts.unwrap_or_default());
            is_valid = cursor.next()?;
        }
    }
    Ok(newest)
}

#[cfg(test)]
mod tests {
    use base::{Peer, PeerId, StoreId};
    use storage::disk::{Disk, MemoryDisk};
    use storage::engine::{MemoryEngine, WriteBatch};

    use super::*;
    use crate::merge::Absorbed;

    fn folder(disk: &MemoryDisk) -> ImportDir {
        let folder = SnapshotDir::open(Arc::new(disk.clone()), Path::new("snapshots"), &[]);
        ImportDir::new(&folder.expect("it opens"))
    }

    fn file(region: u64, version: u64) -> ImportedFile {
        ImportedFile {
            id: [0x11; 16],
            region: RegionId(region),
            epoch: Epoch { conf_ver: 3, version },
            cf: Cf::Write,
            first: Bytes::from_static(b"a"),
            last: Bytes::from_static(b"m"),
            keys: 1,
            bytes: 1,
        }
    }

    fn make(disk: &MemoryDisk, folder: &ImportDir, file: &ImportedFile) {
        let path = folder.begin();
        disk.create(&path).expect("a new file");
        folder.keep(&path, file, TimeStamp(9)).expect("kept");
    }

    #[test]
    fn a_file_is_found_only_by_its_exact_description() {
        let disk = MemoryDisk::new();
        let made = file(4, 7);
        let folder = folder(&disk);
        make(&disk, &folder, &made);
        assert!(folder.has(&made).expect("a look"));
        let others = [
            ImportedFile { id: [0x12; 16], ..made.clone() },
            ImportedFile { last: Bytes::from_static(b"n"), ..made.clone() },
            ImportedFile { first: Bytes::new(), last: Bytes::from_static(b"am"), ..made.clone() },
            ImportedFile { cf: Cf::Default, ..made.clone() },
            file(4, 8),
            file(5, 7),
        ];
        for other in &others {
            assert!(!folder.has(other).expect("a look"), "{other:?}");
        }
        assert_eq!(ImportedFile::from_proto(&made.to_proto()), Some(made));
    }

    /// A backup keeps the timestamps that its records had.
    #[test]
    fn the_newest_record_may_be_any_of_a_file() {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        for (key, ts) in [(b'a', 5u64), (b'c', 9), (b'm', 7), (b'n', 30)] {
            let place = [&base::codec::encode_bytes(&[key])[..], &(!ts).to_be_bytes()].concat();
            batch.put(Cf::Write, &keys::data_key(&place), b"P");
        }
        engine.write(&batch).expect("written");
        let end = |key: &[u8]| Bytes::from(base::codec::encode_bytes(key));
        let made = ImportedFile { first: end(b"a"), last: end(b"m"), ..file(4, 7) };
        assert_eq!(newest_record(&engine, &[made]).expect("a look"), TimeStamp(9));
    }

    #[test]
    fn obsolete_import_files_are_swept() {
        let disk = MemoryDisk::new();
        let folder = folder(&disk);
        let engine = MemoryEngine::new();
        let old = file(4, 7);
        let now = file(4, 8);
        let next = file(4, 9);
        let gone = file(5, 7);
        [&old, &now, &next, &gone].into_iter().for_each(|file| make(&disk, &folder, file));
        disk.create(&folder.begin()).expect("a new file");
        let first = Region::first(now.region, Peer::voter(PeerId(1), StoreId(1)));
        let region = Region { epoch: now.epoch, ..first };
        let record =
            states::encode_region_state(&region, LocalState::Normal, None, &Absorbed::default());
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raft, &keys::region_state_key(region.id), &record);
        engine.write(&batch).expect("written");
        assert_eq!(folder.sweep(&engine).expect("swept"), 2);
        // A replica that lags behind has yet to come to the epoch.
        assert!(folder.has(&now).expect("a look") && folder.has(&next).expect("a look"));
        let count = || disk.list(Path::new("snapshots")).expect("a list").len();
        assert_eq!(count(), 3);
        folder.drop_all_unfinished().expect("swept");
        assert_eq!(count(), 2);
    }
}
