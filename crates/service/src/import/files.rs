//! `Write` and `RawWrite`: a stream of sorted pairs becomes files that can be taken in as they are.
//!
//! A value of more than 255 bytes lies in family `default`, all else in the records of family
//! `write`: one file each, if there is anything for it. All records begin and commit at the
//! timestamp that the client says. Raw pairs all lie in family `default`. Pairs come in small
//! messages; they are worked off in large steps where the disk may be waited for.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::{Epoch, RegionId, TimeStamp};
use bytes::Bytes;
use proto::import_sstpb as wire;
use proto::import_sstpb::{raw_write_request, write_request};
use storage::engine::{Cf, Engine, EngineError, EngineErrorKind, SstWriter};
use storage::keys;
use store::import::{ImportFolder, ImportedFile};
use store::snapshot::SnapshotError;
use tonic::{Status, Streaming};
use txn::mvcc::{Key, SHORT_VALUE_MAX, Write, WriteKind};
use txn::{Mutation, raw};

use super::ImportService;

/// Pairs are worked off when there are so many bytes of them.
const STEP_BYTES: usize = 1 << 20;

/// Clients look for these words, and end the whole job.
const OUT_OF_ORDER: &str = "Keys must be added in strict ascending order";
const NO_ROOM: &str = "DiskSpaceNotEnough";

/// The client's map of regions is older than the store's, or newer: it writes again.
const TOO_OLD: &str = "RequestTooOld";
const TOO_NEW: &str = "RequestTooNew";

/// The content of a `Write` or `RawWrite` message.
pub(super) enum Chunk {
    /// Which files are to be made, and by what kind of program.
    Meta(wire::SstMeta, u64),
    /// Pairs for the files.
    Batch(Batch),
}

/// Some pairs.
pub(super) struct Batch {
    /// The commit of transactional ones.
    ts: TimeStamp,
    /// How long raw ones live; 0 is for ever.
    ttl_s: u64,
    pairs: Vec<wire::Pair>,
}

/// Decodes a `Write` message.
pub(super) fn read_write(request: wire::WriteRequest) -> Option<Chunk> {
    Some(match request.chunk? {
        write_request::Chunk::Meta(meta) => {
            Chunk::Meta(meta, request.context.map_or(0, |context| context.txn_source))
        }
        write_request::Chunk::Batch(wire::WriteBatch { commit_ts, pairs }) => {
            Chunk::Batch(Batch { ts: TimeStamp(commit_ts), ttl_s: 0, pairs })
        }
    })
}

/// Decodes a `RawWrite` message.
pub(super) fn read_raw_write(request: wire::RawWriteRequest) -> Option<Chunk> {
    Some(match request.chunk? {
        raw_write_request::Chunk::Meta(meta) => Chunk::Meta(meta, 0),
        raw_write_request::Chunk::Batch(wire::RawWriteBatch { ttl, pairs, ts }) => {
            Chunk::Batch(Batch { ts: TimeStamp(ts), ttl_s: ttl, pairs })
        }
    })
}

/// How pairs are stored.
enum Form {
    /// As changes by transactions of a kind of program.
    Records(u64),
    /// As raw keys.
    Raw(raw::Writer),
}

impl ImportService {
    /// The files that were made of what the client sent, ready to be taken in.
    pub(super) async fn make_files<M: 'static>(
        &self,
        mut stream: Streaming<M>,
        read: fn(M) -> Option<Chunk>,
        is_raw: bool,
    ) -> Result<Vec<wire::SstMeta>, Status> {
        let first = stream.message().await?.and_then(read);
        let Some(Chunk::Meta(meta, source)) = first else {
            return Err(Status::invalid_argument("the first message does not describe the file"));
        };
        let api = self.store().api_version();
        let now_s = self.store().runtime().unix_seconds();
        let form = match is_raw {
            true => Form::Raw(raw::Writer { api, now_s }),
            false => Form::Records(source),
        };
        let mut maker = Maker::new(self, &meta, form)?;
        loop {
            let batches = gather(&mut stream, read).await?;
            if batches.is_empty() {
                let files = on_pool(move || maker.finish()).await?;
                return Ok(files.iter().map(ImportedFile::to_proto).collect());
            }
            maker = on_pool(move || maker.add_all(batches)).await?;
        }
    }

    /// Whether the replica here is of the epoch for which the client writes.
    fn check_epoch(&self, region: RegionId, epoch: Epoch) -> Result<(), Status> {
        let known = self.store().views().get(region).map(|view| view.region.epoch);
        let word = match known {
            Some(known) if known == epoch => return Ok(()),
            Some(known) if known.is_behind(&epoch) => TOO_NEW,
            _ => TOO_OLD,
        };
        let known = known.map_or_else(|| "not here".to_owned(), |known| known.to_string());
        Err(Status::unknown(format!("{word}: region {region} is {known}, not {epoch}")))
    }
}

/// The next batches, enough for a step; none at the end of the stream.
async fn gather<M>(
    stream: &mut Streaming<M>,
    read: fn(M) -> Option<Chunk>,
) -> Result<Vec<Batch>, Status> {
    let mut batches = Vec::new();
    let mut bytes = 0;
    while bytes < STEP_BYTES {
        let Some(message) = stream.message().await? else { break };
        let Some(Chunk::Batch(batch)) = read(message) else {
            return Err(Status::invalid_argument("a message without pairs"));
        };
        let pairs = batch.pairs.iter().map(|pair| pair.key.len() + pair.value.len());
        bytes += size_of::<Batch>() + pairs.sum::<usize>();
        batches.push(batch);
    }
    Ok(batches)
}

/// A file that is being written.
struct Table {
    path: PathBuf,
    writer: Box<dyn SstWriter>,
    keys: u64,
}

/// Makes the files of one stream. Unfinished files are removed when it is dropped.
struct Maker {
    engine: Arc<dyn Engine>,
    folder: ImportFolder,
    /// Number, region and epoch, common to all files.
    file: ImportedFile,
    form: Form,
    /// Of all records; zero before the first one.
    ts: TimeStamp,
    values: Option<Table>,
    records: Option<Table>,
    /// The last key, as the client has it.
    last: Option<Bytes>,
}

impl Maker {
    fn new(service: &ImportService, meta: &wire::SstMeta, form: Form) -> Result<Self, Status> {
        let store = service.store();
        let unnamed = || Status::invalid_argument("the file has no number of 16 bytes");
        let file = ImportedFile::from_proto(meta).ok_or_else(unnamed)?;
        if file.region.is_system() {
            return Err(Status::invalid_argument("this region is not for clients"));
        }
        service.check_epoch(file.region, file.epoch)?;
        if store.views().is_disk_full() {
            return Err(Status::unknown(NO_ROOM));
        }
        if store.memory().refuses() {
            return Err(Status::unknown("ResourceNotEnough: the store's memory is full"));
        }
        let engine = store.engine().clone();
        let folder = service.shared.folder.clone();
        let ts = TimeStamp(0);
        let values = None;
        let records = None;
        let last = None;
        Ok(Self { engine, folder, file, form, ts, values, records, last })
    }

    fn add_all(mut self, batches: Vec<Batch>) -> Result<Self, Status> {
        for Batch { ts, ttl_s, pairs } in batches {
            let writer = match self.form {
                Form::Raw(writer) => Some(writer),
                Form::Records(_)
                    if ts == TimeStamp(0) || ![TimeStamp(0), ts].contains(&self.ts) =>
                {
                    return Err(Status::invalid_argument("all pairs need one commit timestamp"));
                }
                Form::Records(_) => None,
            };
            self.ts = ts;
            for pair in pairs {
                if self.last.as_ref().is_some_and(|last| *last >= pair.key) {
                    return Err(Status::unknown(OUT_OF_ORDER));
                }
                match writer {
                    Some(writer) => self.add_raw(writer, pair, ttl_s)?,
                    None => self.add_record(pair)?,
                }
            }
        }
        Ok(self)
    }

    fn add_raw(&mut self, writer: raw::Writer, pair: wire::Pair, ttl_s: u64) -> Result<(), Status> {
        if operation(&pair)? != wire::pair::Op::Put {
            return Err(Status::invalid_argument("raw keys can be put, not deleted, by files"));
        }
        let put = writer.put(Cf::Default, &pair.key, pair.value, ttl_s);
        let put = put.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let Mutation::Put { key, value, .. } = put else { unreachable!("it puts a value") };
        let place = keys::data_key(&key);
        self::put(&mut self.values, &*self.engine, &self.folder, Cf::Default, &place, &value)?;
        if self.last.is_none() {
            self.file.first = key;
        }
        self.last = Some(pair.key);
        Ok(())
    }

    fn add_record(&mut self, pair: wire::Pair) -> Result<(), Status> {
        let key = Key::new(pair.key.clone());
        let ts = self.ts;
        let place = key.versioned_data(ts);
        let (kind, value) = match operation(&pair)? {
            wire::pair::Op::Put => (WriteKind::Put, Some(pair.value)),
            wire::pair::Op::Delete => (WriteKind::Delete, None),
        };
        let (long, short) = match value {
            Some(value) if value.len() > SHORT_VALUE_MAX => (Some(value), None),
            short => (None, short),
        };
        if let Some(value) = long {
            put(&mut self.values, &*self.engine, &self.folder, Cf::Default, &place, &value)?;
        }
        let source = if let Form::Records(source) = self.form { source } else { 0 };
        let record = Write { source, ..Write::new(kind, ts, short) }.encode();
        put(&mut self.records, &*self.engine, &self.folder, Cf::Write, &place, &record)?;
        if self.last.is_none() {
            self.file.first = key.region();
        }
        self.last = Some(pair.key);
        Ok(())
    }

    /// Finishes the files. The result is empty if no pair was added.
    fn finish(mut self) -> Result<Vec<ImportedFile>, Status> {
        let Some(last) = self.last.take() else { return Ok(Vec::new()) };
        self.file.last = match self.form {
            Form::Raw(writer) => writer.api.region_key(&last),
            Form::Records(_) => Key::new(last).region(),
        };
        let mut files = Vec::new();
        for cf in [Cf::Default, Cf::Write] {
            let table = if cf == Cf::Default { self.values.take() } else { self.records.take() };
            let Some(Table { path, writer, keys }) = table else { continue };
            let kept = writer.finish().map_err(|error| failed(&error)).and_then(|bytes| {
                let file = ImportedFile { cf, keys, bytes, ..self.file.clone() };
                let newest = if cf == Cf::Write { self.ts } else { TimeStamp(0) };
                self.folder.keep(&path, &file, newest).map_err(|error| disk_failed(&error))?;
                Ok(file)
            });
            if kept.is_err() {
                self.give_up(&path);
            }
            files.push(kept?);
        }
        Ok(files)
    }

    fn give_up(&self, path: &Path) {
        if let Err(error) = self.folder.give_up(path) {
            tracing::warn!(%error, "a file of an import stays until the next start");
        }
    }
}

impl Drop for Maker {
    fn drop(&mut self) {
        for table in [self.values.take(), self.records.take()].into_iter().flatten() {
            drop(table.writer);
            self.give_up(&table.path);
        }
    }
}

/// Adds a key to the table, which is begun if it is the first one.
fn put(
    table: &mut Option<Table>,
    engine: &dyn Engine,
    folder: &ImportFolder,
    cf: Cf,
    key: &[u8],
    value: &[u8],
) -> Result<(), Status> {
    if table.is_none() {
        let path = folder.begin();
        let writer = engine.sst_writer(cf, &path).map_err(|error| failed(&error))?;
        *table = Some(Table { path, writer, keys: 0 });
    }
    let table = table.as_mut().expect("it was just begun");
    table.writer.put(key, value).map_err(|error| failed(&error))?;
    table.keys += 1;
    Ok(())
}

/// The accessor `op()` would read an unknown number as a put.
fn operation(pair: &wire::Pair) -> Result<wire::pair::Op, Status> {
    let unknown = |_| Status::invalid_argument(format!("unknown operation {} of a pair", pair.op));
    wire::pair::Op::try_from(pair.op).map_err(unknown)
}

fn failed(error: &EngineError) -> Status {
    let word = if error.kind == EngineErrorKind::Full { NO_ROOM } else { "the engine failed" };
    Status::unknown(format!("{word}: {error}"))
}

fn disk_failed(error: &SnapshotError) -> Status {
    let word = if error.is_full() { NO_ROOM } else { "the disk failed" };
    Status::unknown(format!("{word}: {error}"))
}

/// Runs `work` where it may wait for the disk.
async fn on_pool<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let lost = |_| Err(Status::unavailable("the request was not finished"));
    tokio::task::spawn_blocking(work).await.unwrap_or_else(lost)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_operation_is_not_a_put() {
        let refused = operation(&wire::Pair { op: 99, ..Default::default() }).expect_err("unknown");
        assert_eq!(refused.message(), "unknown operation 99 of a pair");
    }
}
