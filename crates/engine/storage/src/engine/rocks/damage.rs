//! The damaged files that reads and compactions have met: their keys, and their removal.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::KeyRange;
use rocksdb::LiveFile;

use super::{BEHIND_ALL_KEYS, RocksEngine, tails};
use crate::engine::{Cf, DamagedFile, Engine, EngineError, EngineErrorKind, Removal, Walk};

/// The damage that is known since the start. Clones share the list.
#[derive(Clone, Default)]
pub(in crate::engine) struct Damage(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    /// The first error of each file.
    errors: BTreeMap<PathBuf, EngineError>,
    /// SST files that failed a read and were whole when examined. A second failure counts.
    suspects: BTreeSet<PathBuf>,
    /// The last write before the drop of a file was first asked for.
    condemned_at: BTreeMap<PathBuf, u64>,
}

impl Damage {
    /// Keeps the error if it tells of damage, and returns it.
    pub(in crate::engine) fn note(&self, error: EngineError) -> EngineError {
        if error.kind == EngineErrorKind::Corrupt {
            self.known().errors.entry(error.path.clone()).or_insert_with(|| error.clone());
        }
        error
    }

    pub(in crate::engine) fn is_in(&self, path: &Path) -> bool {
        self.known().errors.contains_key(path)
    }

    pub(super) fn errors(&self) -> Vec<EngineError> {
        self.known().errors.values().cloned().collect()
    }

    fn forget(&self, path: &Path) {
        let mut known = self.known();
        known.errors.remove(path);
        known.condemned_at.remove(path);
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RocksEngine {
    pub(super) fn examine_file(&self, path: &Path) -> Result<Option<DamagedFile>, EngineError> {
        let Some(error) = self.known_damage().known().errors.get(path).cloned() else {
            return Ok(None);
        };
        let found = match self.live_table(path)? {
            Some(table) => self.examine_table(&table, error)?,
            // Only the next start would read it, and fail.
            None if self.is_current_manifest(path) => Some(DamagedFile {
                error,
                cf: Cf::Raft,
                covers: Vec::new(),
                unreadable: Vec::new(),
                removal: Removal::Overwrite,
            }),
            None => self.examine_blob_file(error)?,
        };
        if found.is_none() {
            self.known_damage().forget(path);
        }
        Ok(found)
    }

    pub(super) fn remove_file(&self, file: &DamagedFile) -> Result<bool, EngineError> {
        let is_removed = match file.removal {
            Removal::Drop => self.drop_table(file)?,
            Removal::Overwrite if self.is_current_manifest(&file.error.path) => {
                self.begin_new_logs()?;
                !self.is_current_manifest(&file.error.path)
            }
            Removal::Overwrite => self.merge_over_blob_file(&file.error)?,
            Removal::Impossible => false,
        };
        if is_removed {
            self.known_damage().forget(&file.error.path);
        }
        Ok(is_removed)
    }

    pub(super) fn is_current_manifest(&self, path: &Path) -> bool {
        let current = || std::fs::read_to_string(self.db().path().join(tails::CURRENT));
        tails::is_manifest(path) && current().is_ok_and(|name| is_named(path, name.trim_end()))
    }

    pub(super) fn live_table(&self, path: &Path) -> Result<Option<LiveFile>, EngineError> {
        let tables = self.db().live_files().map_err(|error| self.fail("list the files of", error));
        Ok(tables?.into_iter().find(|table| is_named(path, &table.name)))
    }

    fn examine_table(
        &self,
        table: &LiveFile,
        error: EngineError,
    ) -> Result<Option<DamagedFile>, EngineError> {
        let mut borders = [None, None];
        let verified = shim::blobs::verify(self.db(), &table.name, &mut borders);
        match verified.map_err(|failure| EngineError::of_table(self.db().path(), failure)) {
            _ if self.live_table(&error.path)?.is_none() => return Ok(None),
            Ok(()) if self.known_damage().known().suspects.insert(error.path.clone()) => {
                return Ok(None);
            }
            Err(failure) if failure.kind != EngineErrorKind::Corrupt => return Err(failure),
            _ => {}
        }
        let cf = Cf::from_name(&table.column_family_name).expect("the families are ours");
        let first = table.start_key.clone().unwrap_or_default();
        let last = table.end_key.clone().unwrap_or_default();
        // Versions of the keys at the borders may lie in the damaged block.
        let [before, after] = borders;
        let unreadable =
            vec![from_to(before.unwrap_or(first.clone()), after.as_ref().unwrap_or(&last))];
        let (covers, removal) = match (cf, table.level) {
            (Cf::Raft, _) => (from_to(Vec::new(), &BEHIND_ALL_KEYS), Removal::Impossible),
            (_, 0) => (from_to(first, &last), Removal::Impossible),
            _ => (from_to(first, &last), Removal::Drop),
        };
        Ok(Some(DamagedFile { error, cf, covers: vec![covers], unreadable, removal }))
    }

    /// Only the unreadable keys must be replaced: the file of a flush has keys of all regions, and
    /// a collection can move the other values.
    fn examine_blob_file(&self, error: EngineError) -> Result<Option<DamagedFile>, EngineError> {
        let listing = self.list_blobs();
        let Some(file) = listing.files.iter().find(|file| is_named(&error.path, &file.name)) else {
            return Ok(None);
        };
        let mut keys = BTreeSet::new();
        for (table, _) in listing.oldest_of.iter().filter(|(_, oldest)| **oldest <= file.number) {
            let pointers = match self.pointers_in(table) {
                // A damaged table has an examination of its own.
                Err(error) if error.kind == EngineErrorKind::Corrupt => continue,
                pointers => pointers?,
            };
            // A compaction has moved the pointers into a table that is not listed.
            let Some(pointers) = pointers else { return self.examine_blob_file(error) };
            keys.extend(pointers.into_iter().filter(|it| it.file == file.number).map(|it| it.key));
        }
        let snapshot = self.snapshot();
        let fails = |key: &Vec<u8>| {
            snapshot.get_aside(Cf::Default, key).is_err_and(|failure| failure.path == error.path)
        };
        let covers: Vec<_> =
            keys.into_iter().filter(fails).map(|it| from_to(it.clone(), &it)).collect();
        let (cf, unreadable, removal) = (Cf::Default, covers.clone(), Removal::Overwrite);
        Ok(Some(DamagedFile { error, cf, covers, unreadable, removal }))
    }

    /// A drop changes open snapshots too, so it waits for those that may still read the keys.
    fn drop_table(&self, file: &DamagedFile) -> Result<bool, EngineError> {
        let path = &file.error.path;
        let Some(table) = self.live_table(path)? else { return Ok(true) };
        let now = self.last_write();
        if !self.known_damage().known().condemned_at.contains_key(path) {
            // The caller's marks must not depend on a WAL: a start outlives damage to that.
            self.flush_at_once()?;
        }
        let since = *self.known_damage().known().condemned_at.entry(path.clone()).or_insert(now);
        let oldest = self.db().property_int_value("rocksdb.oldest-snapshot-sequence");
        let oldest = oldest.map_err(|error| self.fail("count the snapshots of", error))?;
        // Zero stands for no snapshot.
        if oldest.is_some_and(|oldest| (1..since).contains(&oldest)) {
            return Ok(false);
        }
        let (first, last) =
            (table.start_key.unwrap_or_default(), table.end_key.unwrap_or_default());
        // RocksDB leaves the file alone while a compaction reads it.
        let dropped = self.db().delete_file_in_range_cf(self.family(file.cf), first, last);
        dropped.map_err(|error| self.fail("drop a file of", error))?;
        Ok(self.live_table(path)?.is_none())
    }

    /// Without pointers to its bad values, the file is collected like any other.
    fn merge_over_blob_file(&self, error: &EngineError) -> Result<bool, EngineError> {
        if self.examine_blob_file(error.clone())?.is_some_and(|file| !file.covers.is_empty()) {
            return Ok(false);
        }
        let mut walk = Walk::default();
        while let Some(tables) = walk.tables(self)? {
            self.merge_over_damage(&tables)?;
            walk.pass();
        }
        Ok(true)
    }
}

/// RocksDB begins the names of some files with a slash.
fn is_named(path: &Path, name: &str) -> bool {
    path.ends_with(name.trim_start_matches('/'))
}

/// The keys from `first` to `last`, both included.
fn from_to(first: Vec<u8>, last: &[u8]) -> KeyRange {
    KeyRange::new(first, [last, &[0]].concat())
}
