//! Tables that are written for a region, one for each family, until they lie ready for ingestion.

use std::path::{Path, PathBuf};

use base::{TimeStamp, codec};
use bytes::Bytes;
use node::StoreHandle;
use storage::engine::{Cf, EngineError, EngineErrorKind, SstWriter};
use storage::keys;
use store::import::{ImportDir, ImportedFile};
use store::snapshot::SnapshotError;
use txn::mvcc::{SHORT_VALUE_MAX, Write, WriteKind};

/// Clients look for this word, and end the whole job.
pub(crate) const NO_ROOM: &str = "DiskSpaceNotEnough";

struct Table {
    cf: Cf,
    path: PathBuf,
    writer: Box<dyn SstWriter>,
    keys: u64,
}

/// Unfinished tables are removed soon after a drop. Errors are texts for clients.
pub(crate) struct Staging {
    store: StoreHandle,
    folder: ImportDir,
    tables: Vec<Table>,
    /// The key of the last entry, in engine form.
    key: Vec<u8>,
}

impl Staging {
    pub(crate) fn new(store: &StoreHandle, folder: &ImportDir) -> Self {
        Self { store: store.clone(), folder: folder.clone(), tables: Vec::new(), key: Vec::new() }
    }

    /// Adds an entry whose key is in region form. The keys of a family must ascend. A file may
    /// be larger than the disk's reserve, so it ends as soon as the disk is full.
    pub(crate) fn put(&mut self, cf: Cf, key: &[u8], value: &[u8]) -> Result<(), String> {
        if self.store.views().is_disk_full() {
            return Err(format!("{NO_ROOM}: the disk of store {} is full", self.store.store_id()));
        }
        let at = self.tables.iter().position(|table| table.cf == cf).unwrap_or(self.tables.len());
        if at == self.tables.len() {
            let path = self.folder.begin();
            let writer =
                self.store.engine().sst_writer(cf, &path).map_err(|error| failed(&error))?;
            self.tables.push(Table { cf, path, writer, keys: 0 });
        }
        self.key.clear();
        self.key.push(keys::DATA_PREFIX);
        self.key.extend_from_slice(key);
        self.tables[at].keys += 1;
        self.tables[at].writer.put(&self.key, value).map_err(|error| failed(&error))
    }

    /// Keeps the tables under the name and range of `file`, values first. No record is newer than
    /// `newest`.
    pub(crate) fn finish(
        mut self,
        file: &ImportedFile,
        newest: TimeStamp,
    ) -> Result<Vec<ImportedFile>, String> {
        self.tables.sort_by_key(|table| table.cf == Cf::Default);
        let mut files = Vec::new();
        while let Some(Table { cf, path, writer, keys }) = self.tables.pop() {
            let kept = writer.finish().map_err(|error| failed(&error)).and_then(|bytes| {
                let file = ImportedFile { cf, keys, bytes, ..file.clone() };
                let newest = if cf == Cf::Write { newest } else { TimeStamp(0) };
                self.folder.keep(&path, &file, newest).map_err(|error| disk_failed(&error))?;
                Ok(file)
            });
            files.push(kept.inspect_err(|_| give_up(&self.folder, &path))?);
        }
        Ok(files)
    }
}

/// A call that fails or is given up between two steps drops this on a thread that serves clients.
impl Drop for Staging {
    fn drop(&mut self) {
        if self.tables.is_empty() {
            return;
        }
        let (tables, folder) = (std::mem::take(&mut self.tables), self.folder.clone());
        self.store.runtime().block_later(move || {
            for Table { path, writer, .. } in tables {
                drop(writer);
                give_up(&folder, &path);
            }
        });
    }
}

fn give_up(folder: &ImportDir, path: &Path) {
    if let Err(error) = folder.give_up(path) {
        tracing::warn!(%error, "a file of an import stays until the next start");
    }
}

fn failed(error: &EngineError) -> String {
    let word = if error.kind == EngineErrorKind::Full { NO_ROOM } else { "the engine failed" };
    format!("{word}: {error}")
}

fn disk_failed(error: &SnapshotError) -> String {
    let word = if error.is_full() { NO_ROOM } else { "the disk failed" };
    format!("{word}: {error}")
}

/// Turns changes into the entries that a transaction would have left, which begins and commits at
/// one timestamp.
pub(crate) struct RecordEncoder {
    /// The kind of program that writes.
    source: u64,
    place: Vec<u8>,
}

impl RecordEncoder {
    pub(crate) fn of_source(source: u64) -> Self {
        Self { source, place: Vec::new() }
    }

    /// Gives `put` the family, the key in region form and the value of each entry. A value of more
    /// than 255 bytes lies in family `default`, all else in the record. No value: the key goes.
    pub(crate) fn encode(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        ts: TimeStamp,
        mut put: impl FnMut(Cf, &[u8], &[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        self.place.clear();
        codec::encode_bytes_to(key, &mut self.place);
        self.place.extend_from_slice(&(!ts.0).to_be_bytes());
        let short = value.filter(|value| value.len() <= SHORT_VALUE_MAX);
        if let (Some(long), None) = (value, short) {
            put(Cf::Default, &self.place, long)?;
        }
        let kind = if value.is_some() { WriteKind::Put } else { WriteKind::Delete };
        let record = Write::new(kind, ts, short.map(Bytes::copy_from_slice));
        put(Cf::Write, &self.place, &Write { source: self.source, ..record }.encode())
    }
}
