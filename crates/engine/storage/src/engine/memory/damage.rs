//! Damaged files. The engine has no files, so a damaged one is a description: which keys it holds,
//! which of them cannot be read, and how it goes.
//!
//! The damage outlives the process. The knowledge of it does not: [`Engine::damage`] lists a file
//! only after a read of this process has met it.
//!
//! [`Engine::damage`]: crate::engine::Engine::damage

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use base::KeyRange;
use bytes::Bytes;

use super::{MemoryEngine, State, Version};
use crate::engine::{Cf, DamagedFile, EngineError, EngineErrorKind, Removal};

/// The damaged files of an engine.
#[derive(Debug, Default)]
pub(super) struct Damage {
    files: Vec<File>,
    /// How many there have been, which numbers their names.
    count: u64,
}

#[derive(Debug)]
struct File {
    path: PathBuf,
    cf: Cf,
    covers: KeyRange,
    unreadable: KeyRange,
    removal: Removal,
    /// The last write before the damage. Later values are in other files.
    seq: u64,
    /// The values on the levels below, which a drop uncovers.
    older: BTreeMap<Bytes, Bytes>,
    is_met: AtomicBool,
    /// The last write before this process first tried to drop the file.
    condemned_at: Option<u64>,
}

impl MemoryEngine {
    /// Damages a file of `cf` that holds the engine keys `covers`, and returns its path. Reads that
    /// touch `unreadable` fail as [`Corrupt`](EngineErrorKind::Corrupt), also after crashes.
    ///
    /// - [`Removal::Drop`]: the removal makes all of `covers` wrong, at once, durably, and for open
    ///   snapshots too. A key gets back an older value or vanishes. The removal waits for the
    ///   snapshots that are older than its first try.
    /// - [`Removal::Overwrite`]: only values of before the damage are unreadable. An examination
    ///   names just their keys, and the file can be removed once none is left.
    /// - [`Removal::Impossible`]: the file stays.
    pub fn damage_file(
        &self,
        cf: Cf,
        covers: KeyRange,
        unreadable: KeyRange,
        removal: Removal,
    ) -> PathBuf {
        assert!(covers.covers(&unreadable), "a file holds the keys that it cannot read");
        let mut state = self.lock();
        state.damage.count += 1;
        let ending = if removal == Removal::Overwrite { "blob" } else { "sst" };
        let path = PathBuf::from(format!("memory/{:06}.{ending}", state.damage.count));
        let oldest = |(key, versions): (&Bytes, &[Version])| {
            Some((key.clone(), versions.iter().find_map(|version| version.value.clone())?))
        };
        let older = state.versions_in(cf, &covers).filter_map(oldest).collect();
        let file = File {
            path: path.clone(),
            cf,
            covers,
            unreadable,
            removal,
            seq: state.last,
            older,
            is_met: AtomicBool::new(false),
            condemned_at: None,
        };
        state.damage.files.push(file);
        path
    }

    /// All damaged files that are still there, whether a read has met them or not: for checkers.
    /// A blob file that no read has met, and that none can meet any more, does not count.
    pub fn damaged_files(&self) -> Vec<DamagedFile> {
        let state = self.read();
        let counts = |file: &&File| {
            let is_old = |version: &Version| version.seq <= file.seq && version.value.is_some();
            let mut keys = state.versions_in(file.cf, &file.unreadable);
            file.removal != Removal::Overwrite
                || file.is_met.load(Ordering::Relaxed)
                || keys.any(|(_, versions)| versions.iter().any(is_old))
        };
        state.damage.files.iter().filter(counts).map(|file| state.describe(file)).collect()
    }

    /// All files read well again, as after errors of a disk that have passed.
    pub fn undo_damage(&self) {
        self.lock().damage.files.clear();
    }
}

impl File {
    fn error(&self) -> EngineError {
        EngineError::new(EngineErrorKind::Corrupt, "read", &self.path, "checksum mismatch")
    }

    fn meet(&self) -> EngineError {
        self.is_met.store(true, Ordering::Relaxed);
        self.error()
    }

    /// Whether a reader at `seq` gets the value of a key with these versions from this file.
    fn has_value(&self, versions: &[Version], seq: u64) -> bool {
        let seen = versions.iter().rfind(|version| version.seq <= seq);
        seen.is_some_and(|version| version.seq <= self.seq && version.value.is_some())
    }
}

impl Damage {
    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub(super) fn met(&self) -> Vec<EngineError> {
        let met = self.files.iter().filter(|file| file.is_met.load(Ordering::Relaxed));
        met.map(File::error).collect()
    }

    /// The process ends.
    pub(super) fn forget(&mut self) {
        for file in &mut self.files {
            (file.is_met, file.condemned_at) = (AtomicBool::new(false), None);
        }
    }
}

impl State {
    pub(super) fn examine(&self, path: &Path) -> Option<DamagedFile> {
        self.damage.files.iter().find(|file| file.path == path).map(|file| self.describe(file))
    }

    fn describe(&self, file: &File) -> DamagedFile {
        let (covers, unreadable) = match file.removal {
            Removal::Overwrite => {
                let keys = self.versions_in(file.cf, &file.unreadable);
                let left = keys.filter(|(_, versions)| file.has_value(versions, self.last));
                let left: Vec<_> = left.map(|(key, _)| only(key)).collect();
                (left.clone(), left)
            }
            Removal::Drop | Removal::Impossible => {
                (vec![file.covers.clone()], vec![file.unreadable.clone()])
            }
        };
        DamagedFile { error: file.error(), cf: file.cf, covers, unreadable, removal: file.removal }
    }

    /// The damaged file that a reader at `seq` needs for the keys of `span`.
    fn file_in_way(&self, cf: Cf, span: &KeyRange, seq: u64) -> Option<&File> {
        self.damage.files.iter().filter(|file| file.cf == cf).find(|file| {
            let touched = file.unreadable.intersect(span);
            let mut keys = self.versions_in(cf, &touched);
            match file.removal {
                Removal::Overwrite => keys.any(|(_, versions)| file.has_value(versions, seq)),
                Removal::Drop | Removal::Impossible => !touched.is_empty(),
            }
        })
    }

    /// Whether a read of `key` would fail. The damage stays unknown.
    pub(super) fn is_unreadable(&self, cf: Cf, key: &[u8]) -> bool {
        !self.damage.is_empty() && self.file_in_way(cf, &only(key), self.last).is_some()
    }

    /// Fails if a reader at `seq` cannot pass over `span`, which is computed only beside damage.
    pub(super) fn pass(
        &self,
        cf: Cf,
        seq: u64,
        span: impl FnOnce() -> KeyRange,
    ) -> Result<(), EngineError> {
        if self.damage.is_empty() {
            return Ok(());
        }
        self.file_in_way(cf, &span(), seq).map_or(Ok(()), |file| Err(file.meet()))
    }

    /// Removes the file if it can go. True: it is gone.
    pub(super) fn remove_damaged(&mut self, path: &Path) -> Result<bool, EngineError> {
        let Some(at) = self.damage.files.iter().position(|file| file.path == path) else {
            return Ok(true);
        };
        self.try_to("remove a file of", None)?;
        let file = &self.damage.files[at];
        match file.removal {
            Removal::Impossible => return Ok(false),
            Removal::Drop => {
                let since = *self.damage.files[at].condemned_at.get_or_insert(self.last);
                if self.snapshots.range(..since).next().is_some() {
                    return Ok(false);
                }
                self.drop_file(at);
            }
            Removal::Overwrite => {
                if !self.describe(file).covers.is_empty() {
                    return Ok(false);
                }
                // The compaction begins with a flush, so no crash brings the old values back.
                (self.synced, self.unlogged) = (self.last, None);
                self.damage.files.remove(at);
                self.collect();
            }
        }
        Ok(true)
    }

    /// Drops the damaged SST files that lie within `range`, as all others there.
    pub(super) fn drop_files_within(&mut self, cf: Cf, range: &KeyRange) {
        let goes = |file: &File| {
            file.cf == cf && file.removal == Removal::Drop && range.covers(&file.covers)
        };
        while let Some(at) = self.damage.files.iter().position(goes) {
            self.drop_file(at);
        }
    }

    /// Leaves no key of the file as it was, so that every use of the rest is noticed.
    fn drop_file(&mut self, at: usize) {
        let File { cf, covers, mut older, .. } = self.damage.files.remove(at);
        older.retain(|key, value| self.get(cf, key, self.last).as_ref() != Some(value));
        let held = self.keys_in(cf, &covers);
        let family = &mut self.families[cf as usize];
        for key in held {
            family.remove(&key);
        }
        for (key, value) in older {
            family.insert(key, vec![Version { seq: 0, durable: true, value: Some(value) }]);
        }
        self.bytes = self.count_bytes();
    }
}

/// The range of one key.
pub(super) fn only(key: &[u8]) -> KeyRange {
    KeyRange::new(Bytes::copy_from_slice(key), super::snapshot::successor(key))
}

#[cfg(test)]
mod tests {
    use base::Prng;

    use super::*;
    use crate::engine::{Engine, IterOptions, WriteBatch};

    /// An engine with the keys `a` to `e`, whose file of `b` to `d` cannot read `c`.
    fn damaged(removal: Removal) -> (MemoryEngine, PathBuf) {
        let engine = MemoryEngine::new();
        ["a", "b", "c", "d", "e"].iter().for_each(|key| write(&engine, key, Some("old")));
        engine.sync().unwrap();
        let path = engine.damage_file(Cf::Default, KeyRange::new("b", "e"), only(b"c"), removal);
        (engine, path)
    }

    fn write(engine: &MemoryEngine, key: &str, value: Option<&str>) {
        let mut batch = WriteBatch::new();
        match value {
            Some(value) => batch.put(Cf::Default, key.as_bytes(), value.as_bytes()),
            None => batch.delete(Cf::Default, key.as_bytes()),
        };
        engine.write(&batch).unwrap();
    }

    /// The pairs that a scan passes, and `!` if it ends in an error.
    fn scan(engine: &MemoryEngine, backward: bool) -> String {
        let snapshot = engine.snapshot();
        let mut cursor = snapshot.iter(Cf::Default, IterOptions::within(KeyRange::all())).unwrap();
        let mut seen = Vec::new();
        let mut step = if backward { cursor.seek_to_last() } else { cursor.seek_to_first() };
        while step == Ok(true) {
            seen.push(format!("{}={}", cursor.key().escape_ascii(), cursor.value().escape_ascii()));
            step = if backward { cursor.prev() } else { cursor.next() };
        }
        seen.extend(step.err().map(|_| "!".to_owned()));
        seen.join(" ")
    }

    #[test]
    fn damage_is_known_from_the_first_failed_read_until_the_process_ends() {
        let (engine, path) = damaged(Removal::Impossible);
        assert!(engine.get(Cf::Default, b"b").is_ok() && engine.get(Cf::Lock, b"c").is_ok());
        assert_eq!(engine.damage(), []);
        let error = engine.get(Cf::Default, b"c").unwrap_err();
        assert_eq!((error.kind, &error.path), (EngineErrorKind::Corrupt, &path));
        assert_eq!(engine.damage(), [error]);
        let file = engine.examine(&path).unwrap().unwrap();
        assert_eq!(engine.remove_damaged(&file), Ok(false));
        engine.kill();
        assert_eq!(engine.damage(), []);
        assert_eq!(scan(&engine, false), "a=old b=old !");
        assert_eq!(scan(&engine, true), "e=old d=old !");
    }

    #[test]
    fn a_dropped_file_uncovers_older_values_durably() {
        let (engine, path) = damaged(Removal::Drop);
        let (file, old) = (engine.examine(&path).unwrap().unwrap(), engine.snapshot());
        write(&engine, "b", None);
        write(&engine, "c", Some("new"));
        assert_eq!(engine.remove_damaged(&file), Ok(false));
        drop(old);
        let before = engine.snapshot();
        assert_eq!(engine.remove_damaged(&file), Ok(true));
        assert_eq!(before.get(Cf::Default, b"d"), Ok(None));
        engine.power_loss(&mut Prng::new(1));
        assert_eq!(scan(&engine, false), "a=old b=old c=old e=old");
        assert_eq!(engine.examine(&path), Ok(None));
    }

    #[test]
    fn a_blob_file_goes_once_its_unreadable_values_are_replaced() {
        let (engine, path) = damaged(Removal::Overwrite);
        assert_eq!(scan(&engine, false), "a=old b=old !");
        let file = engine.examine(&path).unwrap().unwrap();
        assert_eq!(file.covers, [only(b"c")]);
        write(&engine, "b", None);
        assert_eq!(engine.remove_damaged(&file), Ok(false));
        write(&engine, "c", Some("new"));
        assert_eq!(scan(&engine, false), "a=old c=new d=old e=old");
        assert_eq!(engine.remove_damaged(&file), Ok(true));
        engine.power_loss(&mut Prng::new(1));
        assert_eq!(scan(&engine, true), "e=old d=old c=new a=old");
    }
}
