//! The bytes of large values, by keys and by tables.
//!
//! RocksDB spreads the bytes of blob files evenly over the bytes of the tables, so a range with few
//! large values would look empty. Instead each table has a note of where its blobs lie.
//!
//! The size from which a value is a blob is in `engine/rocks_options.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use rocksdb::properties;
use shim::blobs::{self, Failure, Listing, Pointer, Sums};

use crate::engine::rocks_properties::{BLOB_BYTES, BLOB_FILES, DEAD_BLOB_BYTES, HELD_BLOB_BYTES};
use crate::engine::{Cf, EngineError, EngineErrorKind, RocksEngine};

/// The header and the footer of a blob file (`db/blob/blob_log_format.h`).
const BLOB_FRAME_BYTES: u64 = 30 + 32;

/// The blobs of one or more tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TableBlobs {
    pub(super) bytes: u64,
    /// The lowest number of their blob files.
    pub(super) oldest_file: u64,
    /// False for a table that an older program has written.
    pub(super) is_noted: bool,
}

impl TableBlobs {
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            bytes: self.bytes + other.bytes,
            oldest_file: self.oldest_file.min(other.oldest_file),
            is_noted: self.is_noted && other.is_noted,
        }
    }
}

/// The tables with blobs at the last look, by their names. A table never changes.
#[derive(Default)]
pub(crate) struct BlobNotes(Mutex<BTreeMap<String, TableBlobs>>);

/// The blob files in `dir`; none if there is no such folder yet.
pub(crate) fn blob_files_in(dir: &Path) -> BTreeSet<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension() == Some("blob".as_ref())).collect()
}

impl RocksEngine {
    /// The bytes of the blob files, and the dead bytes among them. Far cheaper than a listing.
    pub fn blob_totals(&self) -> [u64; 2] {
        [BLOB_BYTES, DEAD_BLOB_BYTES].map(|property| self.number(property))
    }

    /// A number that changes with each flush and compaction; `None` while there is no blob file.
    pub(super) fn blob_version(&self) -> Option<u64> {
        let version = || self.number(properties::CURRENT_SUPER_VERSION_NUMBER.as_str());
        (self.number(BLOB_FILES) > 0).then(version)
    }

    fn number(&self, property: &str) -> u64 {
        self.db().property_int_value(property).ok().flatten().unwrap_or(0)
    }

    pub(crate) fn list_blobs(&self) -> Listing {
        self.blob_version().map(|_| blobs::list(self.db())).unwrap_or_default()
    }

    /// About the bytes of the blobs whose keys are in `[start, end)`.
    pub(crate) fn blob_bytes_in(
        &self,
        cf: Cf,
        start: &[u8],
        end: &[u8],
    ) -> Result<u64, EngineError> {
        if cf != Cf::Default || self.blob_version().is_none() {
            return Ok(0);
        }
        let bytes = blobs::bytes_in(self.db(), start, end);
        bytes.map_err(|failure| self.fail_of_table(failure))
    }

    /// Bytes of blob files that are done with, and that a cursor or a compaction still holds.
    pub fn held_blob_bytes(&self) -> u64 {
        self.number(HELD_BLOB_BYTES).saturating_sub(self.number(BLOB_BYTES))
    }

    /// Compares the blob files that were `found` before the start with those that the tables need.
    /// RocksDB neither misses a blob file nor removes one that a crash has left unfinished. A file
    /// that is cut short counts as damage, and the values of all other files are served.
    pub(crate) fn check_blob_files(
        &self,
        operation: &'static str,
        mut found: BTreeSet<PathBuf>,
    ) -> Result<(), EngineError> {
        let dir = self.db().path();
        // A compaction may have freed the file since the listing.
        let is_needed = |number| self.list_blobs().files.iter().any(|file| file.number == number);
        for file in self.list_blobs().files {
            let path = dir.join(&file.name);
            if !found.remove(&path) && !path.exists() && is_needed(file.number) {
                let cause = format!("the blob file {} is missing", file.name);
                return Err(EngineError::new(EngineErrorKind::Corrupt, operation, dir, cause));
            }
            if path.metadata().is_ok_and(|found| found.len() < file.bytes + BLOB_FRAME_BYTES) {
                let (kind, cause) = (EngineErrorKind::Corrupt, "the file is cut short");
                self.known_damage().note(EngineError::new(kind, "read", &path, cause));
            }
        }
        // RocksDB may have removed a file first. Else the next start tries again.
        found.iter().for_each(|path| _ = std::fs::remove_file(path));
        Ok(())
    }

    /// The tables that have blobs, by their names. Opens only the tables that are new.
    pub(super) fn blobs_of_tables(&self) -> Result<BTreeMap<String, TableBlobs>, EngineError> {
        let mut known = self.blob_notes().0.lock().unwrap_or_else(PoisonError::into_inner);
        let oldest_of = self.list_blobs().oldest_of;
        known.retain(|name, _| oldest_of.contains_key(name));
        for (name, oldest_file) in oldest_of {
            if known.contains_key(&name) {
                continue;
            }
            let noted = self.sums_of(&name)?.noted_bytes;
            let bytes = match noted {
                0 => self.pointers_in(&name)?.iter().flatten().map(|pointer| pointer.bytes).sum(),
                _ => noted,
            };
            known.insert(name, TableBlobs { bytes, oldest_file, is_noted: noted > 0 });
        }
        Ok(known.clone())
    }

    /// Zeros if a compaction has removed the table.
    pub(super) fn sums_of(&self, table: &str) -> Result<Sums, EngineError> {
        Ok(self.unless_gone(blobs::sums(self.db(), table))?.unwrap_or_default())
    }

    /// The pointers of a table; `None` if a compaction has removed the table.
    pub(crate) fn pointers_in(&self, table: &str) -> Result<Option<Vec<Pointer>>, EngineError> {
        self.unless_gone(blobs::pointers(self.db(), table))
    }

    fn unless_gone<T>(&self, read: Result<T, Failure>) -> Result<Option<T>, EngineError> {
        match read {
            Ok(found) => Ok(Some(found)),
            Err(failure) if failure.is_gone => Ok(None),
            Err(failure) => Err(self.fail_of_table(failure)),
        }
    }

    pub(crate) fn fail_of_table(&self, failure: Failure) -> EngineError {
        self.known_damage().note(EngineError::of_table(self.db().path(), failure))
    }
}
