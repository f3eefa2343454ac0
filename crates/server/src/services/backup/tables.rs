//! The files of a piece: one of family `default`, one of family `write`, with the names and the
//! sums that clients of this protocol look for.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use base::TimeStamp;
use bytes::Bytes;
use proto::backup as wire;
use service::external::Storage;
use sha2::{Digest, Sha256};
use storage::engine::{Cf, EngineError, SstWriter};
use storage::keys;
use txn::ApiVersion;
use txn::mvcc::{Change, Write};
use txn::raw::{Checksum, Crc64};

use super::pieces::Piece;
use crate::store_handle::StoreHandle;

/// The size of files in a folder.
const BYTES_MAX: u64 = 384 << 20;

/// In API V2 others keep a version behind raw keys. Pontoon keeps no versions, so files get the
/// oldest timestamp.
const RAW_VERSION: TimeStamp = TimeStamp(1);

/// Writes the files of a piece. Unfinished files are removed on drop.
pub(super) struct Tables {
    store: StoreHandle,
    storage: Storage,
    piece: Piece,
    versions: (TimeStamp, TimeStamp),
    /// Where the present files begin, as the client has it.
    start: Bytes,
    /// The beginning of the present files' names. Never used twice.
    stem: String,
    /// Files are finished at this size, and others begun behind them.
    bytes_max: u64,
    values: Table,
    records: Table,
    done: Vec<wire::BackupResponse>,
}

/// A file that is written, once there is something for it.
struct Table {
    cf: Cf,
    writer: Option<Written>,
    sum: Checksum,
}

struct Written {
    /// In the storage.
    name: String,
    path: PathBuf,
    writer: Box<dyn SstWriter>,
}

impl Tables {
    pub(super) fn new(
        store: &StoreHandle,
        storage: &Storage,
        piece: &Piece,
        versions: (TimeStamp, TimeStamp),
    ) -> Self {
        let table = |cf| Table { cf, writer: None, sum: Checksum::default() };
        let start = piece.plain.start.clone();
        Self {
            stem: stem(store, piece, &start),
            start,
            store: store.clone(),
            storage: storage.clone(),
            piece: piece.clone(),
            versions,
            bytes_max: BYTES_MAX,
            values: table(Cf::Default),
            records: table(Cf::Write),
            done: Vec::new(),
        }
    }

    /// Finishes files at this size.
    pub(super) fn cut_at(&mut self, bytes: u64) {
        self.bytes_max = bytes;
    }

    /// Adds what a transaction did to a key: the record, and a long value beside it.
    pub(super) fn add_change(&mut self, change: &Change) -> Result<(), EngineError> {
        let user = change.key.user();
        let value = change.value.as_deref().unwrap_or_default();
        self.cut_before(user)?;
        let is_long = change.write.has_long_value();
        if is_long {
            let place = change.key.versioned_data(change.write.start_ts);
            self.put(Cf::Default, &place, value)?;
        }
        // Hints about older and newer versions are left out: the backup has the newest version
        // alone.
        let Write { kind, start_ts, source, .. } = change.write;
        let record = Write::new(kind, start_ts, change.write.short_value.clone());
        let record = Write { source, ..record }.encode();
        self.put(Cf::Write, &change.key.versioned_data(change.commit_ts), &record)?;
        let table = if is_long { &mut self.values } else { &mut self.records };
        table.count(user, value);
        Ok(())
    }

    /// Adds a raw key, with its expiry as the store keeps it.
    pub(super) fn add_raw(
        &mut self,
        api: ApiVersion,
        key: &[u8],
        value: &[u8],
        expiry_s: u64,
    ) -> Result<(), EngineError> {
        self.cut_before(key)?;
        let mut place = keys::data_key(&api.region_key(&Bytes::copy_from_slice(key)));
        if api == ApiVersion::V2 {
            place.extend_from_slice(&(!RAW_VERSION.0).to_be_bytes());
        }
        let stored = api.encode_raw_value(Bytes::copy_from_slice(value), expiry_s);
        self.put(Cf::Default, &place, &stored)?;
        self.values.count(key, value);
        Ok(())
    }

    /// Adds an entry to the file of a family, which is begun if it is the first one.
    fn put(&mut self, cf: Cf, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        let table = if cf == Cf::Default { &mut self.values } else { &mut self.records };
        if table.writer.is_none() && !matches!(self.storage, Storage::Nowhere) {
            let name = format!("{}_{}.sst", self.stem, cf.name());
            let path = self.storage.path(&name).expect("the name leads to the store's folder");
            let folder = path.parent().expect("it has the store's number");
            let made = fs::create_dir_all(folder);
            made.map_err(|error| EngineError::from_io("make", folder, &error))?;
            let writer = self.store.engine().sst_writer(cf, &unfinished(&path))?;
            table.writer = Some(Written { name, path, writer });
        }
        match &mut table.writer {
            Some(written) => written.writer.put(key, value),
            None => Ok(()),
        }
    }

    /// Begins other files if the present ones are large enough.
    fn cut_before(&mut self, key: &[u8]) -> Result<(), EngineError> {
        if self.values.size() + self.records.size() < self.bytes_max {
            return Ok(());
        }
        let key = Bytes::copy_from_slice(key);
        self.close(key.clone())?;
        self.stem = stem(&self.store, &self.piece, &key);
        self.start = key;
        Ok(())
    }

    /// All answers for the piece. An error is a text for the client.
    pub(super) fn finish(mut self) -> Result<Vec<wire::BackupResponse>, String> {
        let end = self.piece.plain.end.clone();
        self.close(end).map_err(|error| error.to_string())?;
        Ok(std::mem::take(&mut self.done))
    }

    /// Finishes the present files, which hold the keys up to `end`.
    fn close(&mut self, end: Bytes) -> Result<(), EngineError> {
        let mut answer = wire::BackupResponse {
            start_key: self.start.clone(),
            end_key: end,
            api_version: self.store.api_version().number().into(),
            ..Default::default()
        };
        let (since, until) = self.versions;
        for table in [&mut self.values, &mut self.records] {
            let sum = std::mem::take(&mut table.sum);
            let Some(Written { name, path, writer }) = table.writer.take() else { continue };
            let kept = writer.finish().and_then(|size| {
                let kept = digest(&unfinished(&path)).and_then(|sha256| {
                    fs::rename(unfinished(&path), &path)?;
                    File::open(path.parent().expect("it has the store's number"))?.sync_all()?;
                    Ok((size, sha256))
                });
                kept.map_err(|error| EngineError::from_io("keep the table", &path, &error))
            });
            if kept.is_err() {
                remove(&path);
            }
            let (size, sha256) = kept?;
            answer.files.push(wire::File {
                name,
                sha256: sha256.into(),
                start_key: answer.start_key.clone(),
                end_key: answer.end_key.clone(),
                start_version: since.0,
                end_version: until.0,
                crc64xor: sum.checksum,
                total_kvs: sum.total_kvs,
                total_bytes: sum.total_bytes,
                cf: table.cf.name().to_owned(),
                size,
                cipher_iv: vec![0; 16].into(),
                ..Default::default()
            });
        }
        self.done.push(answer);
        Ok(())
    }
}

impl Drop for Tables {
    fn drop(&mut self) {
        for table in [&mut self.values, &mut self.records] {
            if let Some(Written { path, writer, .. }) = table.writer.take() {
                drop(writer);
                remove(&path);
            }
        }
    }
}

impl Table {
    fn size(&self) -> u64 {
        self.writer.as_ref().map_or(0, |written| written.writer.file_size())
    }

    fn count(&mut self, key: &[u8], value: &[u8]) {
        self.sum.checksum ^= Crc64::new().update(key).update(value).finish();
        self.sum.total_kvs += 1;
        self.sum.total_bytes += (key.len() + value.len()) as u64;
    }
}

fn stem(store: &StoreHandle, piece: &Piece, start: &Bytes) -> String {
    let hash: String = Sha256::digest(start).iter().map(|byte| format!("{byte:02x}")).collect();
    let id = store.store_id();
    let millis = store.runtime().wall_ms();
    format!("{id}/{}_{}_{hash}_{millis}", piece.region.id, piece.region.epoch.version)
}

/// The temporary name of a file that is being written.
fn unfinished(path: &Path) -> PathBuf {
    path.with_extension("part")
}

/// Removes the remains of a file that will not be finished.
fn remove(path: &Path) {
    if let Err(error) = fs::remove_file(unfinished(path)) {
        tracing::warn!(%error, path = %path.display(), "a part of a backup stays");
    }
}

fn digest(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hasher.finalize().to_vec()),
            count => hasher.update(&buffer[..count]),
        }
    }
}
