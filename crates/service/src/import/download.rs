//! `Download`: the part of a backup's file that belongs to a region becomes a file of this store,
//! ready to be taken in.
//!
//! RocksDB can read an external file only as a part of a database. So the file is ingested into a
//! temporary empty database, in a folder beside the files of imports. A file that RocksDB cannot
//! decompress is read by `packed`.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use base::TimeStamp;
use bytes::Bytes;
use proto::import_sstpb as wire;
use storage::engine::{Cf, Engine, EngineError, IterOptions, RocksEngine, RocksOptions, SstWriter};
use storage::keys;
use store::import::{ImportFolder, ImportedFile};
use txn::ApiVersion;
use txn::mvcc::split_versioned;

use super::ImportService;
use super::packed::PackedTable;
use super::rewrite::{Entry, Form, Rewrite};
use crate::backup::OUTGOING;
use crate::external::Storage;

/// The folder of such a database.
const READING: &str = "reading";

/// Bytes that are asked of a bucket at once.
const PART_BYTES: u64 = 16 << 20;

/// Removes folders in which earlier processes read files, or made some for a bucket.
pub(super) fn drop_readings(folder: &ImportFolder) {
    let some = folder.begin();
    let Some(entries) = some.parent().and_then(|folder| fs::read_dir(folder).ok()) else { return };
    let paths = entries.flatten().map(|entry| entry.path());
    let is_left = |path: &PathBuf| {
        path.extension().is_some_and(|end| [READING, OUTGOING].iter().any(|left| end == *left))
    };
    paths.filter(is_left).for_each(|path| remove(&path));
}

fn remove(folder: &Path) {
    if let Err(error) = fs::remove_dir_all(folder) {
        tracing::warn!(%error, path = %folder.display(), "what was read of a backup stays");
    }
}

/// A file of a backup on this machine.
struct Fetched {
    path: PathBuf,
    /// It came from a bucket, and goes after its use.
    is_copy: bool,
}

impl Drop for Fetched {
    fn drop(&mut self) {
        if self.is_copy
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::warn!(%error, path = %self.path.display(), "what was read of a backup stays");
        }
    }
}

/// A downloaded file.
struct Made {
    first: Vec<u8>,
    last: Vec<u8>,
    length: u64,
    /// How new its newest record is.
    newest: TimeStamp,
}

impl ImportService {
    /// `Download`.
    pub(super) async fn fetch(&self, request: wire::DownloadRequest) -> wire::DownloadResponse {
        match self.try_fetch(request).await {
            Ok(Some(Made { first, last, length, .. })) => {
                let range = Some(wire::Range { start: first.into(), end: last.into() });
                wire::DownloadResponse { range, length, ..Default::default() }
            }
            Ok(None) => wire::DownloadResponse { is_empty: true, ..Default::default() },
            Err(message) => {
                let error = Some(wire::Error { message, store_error: None });
                wire::DownloadResponse { error, ..Default::default() }
            }
        }
    }

    async fn try_fetch(&self, request: wire::DownloadRequest) -> Result<Option<Made>, String> {
        if self.store().views().is_disk_full() {
            return Err("DiskSpaceNotEnough: the disk is full".to_owned());
        }
        let length = request.sst.as_ref().map_or(0, |sst| sst.length);
        self.spend(length).await;
        let storage = self.storage(request.storage_backend.as_ref())?;
        let file = match &storage {
            Storage::Bucket(_) => self.copy_here(&storage, &request.name, length).await?,
            _ => Fetched { path: storage.path(&request.name)?, is_copy: false },
        };
        let service = self.clone();
        let make = move || service.make_own(&request, &file.path);
        let made = self.store().runtime().block(make).await;
        made.unwrap_or_else(|| Err("the request was not finished".to_owned()))
    }

    /// Copies an object of a bucket, part by part.
    async fn copy_here(
        &self,
        storage: &Storage,
        name: &str,
        length: u64,
    ) -> Result<Fetched, String> {
        let file = Fetched { path: self.shared.folder.begin(), is_copy: true };
        let runtime = self.store().runtime();
        fs::write(&file.path, b"").map_err(|error| error.to_string())?;
        for start in (0..length).step_by(PART_BYTES as usize) {
            let part = start..(start + PART_BYTES).min(length);
            let bytes = storage.read(runtime, name, part).await;
            let bytes = bytes.map_err(|why| format!("{name}: {why}"))?;
            let path = file.path.clone();
            let add = move || OpenOptions::new().append(true).open(path)?.write_all(&bytes);
            let added: Option<io::Result<()>> = runtime.block(add).await;
            added.ok_or("the request was not finished")?.map_err(|error| error.to_string())?;
        }
        Ok(file)
    }

    /// Makes the file of the one at `path`. `None` if the region takes no entry of that.
    fn make_own(
        &self,
        request: &wire::DownloadRequest,
        path: &Path,
    ) -> Result<Option<Made>, String> {
        let sst = request.sst.clone().unwrap_or_default();
        let unnamed = "the file has no number of 16 bytes, or an unknown family";
        let file = ImportedFile::from_proto(&sst).ok_or(unnamed)?;
        if request.cipher_info.as_ref().is_some_and(|cipher| cipher.cipher_type > 1) {
            return Err("stores read backups without encryption only".to_owned());
        }
        let store = self.store();
        let folder = &self.shared.folder;
        let size = fs::metadata(path).map_err(|error| format!("{}: {error}", path.display()))?;
        if sst.length != 0 && size.len() != sst.length {
            let text = "bytes long, and the request says";
            return Err(format!("{} is {} {text} {}", request.name, size.len(), sst.length));
        }
        let form = match (store.api_version(), request.is_raw_kv) {
            (ApiVersion::V1Ttl, _) | (ApiVersion::V1, true) => Form::Raw,
            (ApiVersion::V2, true) => Form::VersionedRaw,
            _ => {
                let plain = wire::DownloadRequestType::Keyspace;
                let request_type = wire::DownloadRequestType::try_from(request.request_type)
                    .map_err(|_| format!("unknown type of download {}", request.request_type))?;
                Form::Versions { plain_prefixes: request_type == plain }
            }
        };
        let rule = request.rewrite_rule.clone().unwrap_or_default();
        let rewrite = Rewrite::new(&sst, rule, file.cf, form)?;
        let begin = folder.begin();
        let made = copy(&**store.engine(), path, &begin, file.cf, &rewrite);
        match made {
            Ok(Some((made, keys))) => {
                // Clients name the file without the timestamps of these two keys.
                let versions = matches!(form, Form::Versions { .. });
                let place = |key: &[u8]| match key.split_last_chunk::<8>() {
                    Some((place, _)) if versions => Bytes::copy_from_slice(place),
                    _ => Bytes::copy_from_slice(key),
                };
                let first = place(&made.first);
                let last = place(&made.last);
                let file = ImportedFile { first, last, keys, bytes: made.length, ..file };
                folder.keep(&begin, &file, made.newest).map_err(|error| error.to_string())?;
                Ok(Some(made))
            }
            other => {
                if let Err(error) = folder.give_up(&begin) {
                    tracing::warn!(%error, "a part of a download stays until the next start");
                }
                other.map(|_| None)
            }
        }
    }
}

/// Writes the region's part of the file at `from`, and also returns the number of keys. `None` if
/// the part is empty.
fn copy(
    engine: &dyn Engine,
    from: &Path,
    to: &Path,
    cf: Cf,
    rewrite: &Rewrite,
) -> Result<Option<(Made, u64)>, String> {
    let mut copy = Copy {
        engine,
        to,
        cf,
        rewrite,
        begun: None,
        last: Vec::new(),
        newest: TimeStamp(0),
        count: 0,
    };
    if let Some(table) = PackedTable::open(from)? {
        table.for_each(|key, value| copy.add(key, value))?;
        return copy.finish();
    }
    let reading = to.with_extension(READING);
    let copied = for_each(&reading, from, |key, value| copy.add(key, value));
    remove(&reading);
    copied?;
    copy.finish()
}

/// Shows `visit` all entries of a table, which is taken into a database at `reading` for that.
fn for_each(
    reading: &Path,
    from: &Path,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), String>,
) -> Result<(), String> {
    let options = RocksOptions {
        block_cache_bytes: 1 << 20,
        write_buffer_bytes: 1 << 20,
        background_jobs: 1,
        ..RocksOptions::default()
    };
    let database = RocksEngine::open(reading, &options).map_err(text)?;
    database.ingest(Cf::Default, &[from.to_path_buf()]).map_err(text)?;
    let snapshot = database.snapshot();
    let options = IterOptions { fill_cache: false, ..IterOptions::default() };
    let mut cursor = snapshot.iter(Cf::Default, options).map_err(text)?;
    let mut valid = cursor.seek_to_first().map_err(text)?;
    while valid {
        visit(cursor.key(), cursor.value())?;
        valid = cursor.next().map_err(text)?;
    }
    Ok(())
}

fn text(error: EngineError) -> String {
    error.to_string()
}

/// A file that is written from the entries of another.
struct Copy<'a> {
    engine: &'a dyn Engine,
    to: &'a Path,
    cf: Cf,
    rewrite: &'a Rewrite,
    /// The file, once there is something for it, and its first key.
    begun: Option<(Box<dyn SstWriter>, Vec<u8>)>,
    last: Vec<u8>,
    newest: TimeStamp,
    count: u64,
}

impl Copy<'_> {
    fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        let key = keys::origin_key(key).ok_or("a key of the file is not one of clients")?;
        let Some(Entry { key, value: changed }) = self.rewrite.apply(key, value)? else {
            return Ok(());
        };
        if self.begun.is_none() {
            let writer = self.engine.sst_writer(self.cf, self.to).map_err(text)?;
            self.begun = Some((writer, key.clone()));
        }
        let (writer, _) = self.begun.as_mut().expect("it was just begun");
        writer.put(&keys::data_key(&key), changed.as_deref().unwrap_or(value)).map_err(text)?;
        if self.cf == Cf::Write {
            let ts = split_versioned(&key).map_err(|why| why.to_string())?.1;
            self.newest = self.newest.max(ts);
        }
        (self.last, self.count) = (key, self.count + 1);
        Ok(())
    }

    fn finish(self) -> Result<Option<(Made, u64)>, String> {
        let Self { begun, last, newest, count, .. } = self;
        let Some((writer, first)) = begun else { return Ok(None) };
        let length = writer.finish().map_err(text)?;
        Ok(Some((Made { first, last, length, newest }, count)))
    }
}
