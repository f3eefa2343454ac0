//! `Write` and `RawWrite`: a stream of sorted pairs becomes files that can be taken in as they are.
//!
//! All records begin and commit at the timestamp that the client says. Raw pairs lie in family
//! `default`. Pairs come in small messages; they are worked off in large steps where the disk may
//! be waited for.

use base::{Epoch, RegionId, TimeStamp};
use bytes::Bytes;
use proto::import_sstpb as wire;
use proto::import_sstpb::{raw_write_request, write_request};
use storage::engine::Cf;
use store::import::ImportedFile;
use tonic::{Status, Streaming};
use txn::mvcc::Key;
use txn::{Mutation, raw};

use super::ImportService;
use super::staging::{NO_ROOM, RecordEncoder, Staging};

/// Pairs are worked off when there are so many bytes of them.
const STEP_BYTES: usize = 1 << 20;

/// Clients look for these words, and end the whole job.
const OUT_OF_ORDER: &str = "Keys must be added in strict ascending order";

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
    Records(RecordEncoder),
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
            false => Form::Records(RecordEncoder::of_source(source)),
        };
        let mut maker = Maker::new(self, &meta, form)?;
        loop {
            let batches = gather(&mut stream, read).await?;
            if batches.is_empty() {
                let files = self.in_step(move || maker.finish()).await?;
                return Ok(files.iter().map(ImportedFile::to_proto).collect());
            }
            maker = self.in_step(move || maker.add_all(batches)).await?;
        }
    }

    /// Runs `work` where it may wait for the disk.
    async fn in_step<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let lost = || Err(Status::unavailable("the request was not finished"));
        self.store().runtime().block(work).await.unwrap_or_else(lost)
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

/// Makes the files of one stream.
struct Maker {
    staging: Staging,
    /// Number, region and epoch, common to all files.
    file: ImportedFile,
    form: Form,
    /// Of all records; zero before the first one.
    ts: TimeStamp,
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
        let staging = Staging::new(store, &service.shared.folder);
        Ok(Self { staging, file, form, ts: TimeStamp(0), last: None })
    }

    fn add_all(mut self, batches: Vec<Batch>) -> Result<Self, Status> {
        for Batch { ts, ttl_s, pairs } in batches {
            let has_one_ts = ts != TimeStamp(0) && [TimeStamp(0), ts].contains(&self.ts);
            if matches!(self.form, Form::Records(_)) && !has_one_ts {
                return Err(Status::invalid_argument("all pairs need one commit timestamp"));
            }
            self.ts = ts;
            for pair in pairs {
                if self.last.as_ref().is_some_and(|last| *last >= pair.key) {
                    return Err(Status::unknown(OUT_OF_ORDER));
                }
                self.add(&pair, ttl_s)?;
                if self.last.is_none() {
                    self.file.first = self.region_key(&pair.key);
                }
                self.last = Some(pair.key);
            }
        }
        Ok(self)
    }

    fn add(&mut self, pair: &wire::Pair, ttl_s: u64) -> Result<(), Status> {
        let is_put = operation(pair)? == wire::pair::Op::Put;
        let added = match &mut self.form {
            Form::Records(records) => {
                let put = |cf, key: &[u8], value: &[u8]| self.staging.put(cf, key, value);
                records.encode(&pair.key, is_put.then_some(&pair.value), self.ts, put)
            }
            Form::Raw(_) if !is_put => {
                return Err(Status::invalid_argument("raw keys can be put, not deleted, by files"));
            }
            Form::Raw(writer) => {
                let put = writer.put(Cf::Default, &pair.key, pair.value.clone(), ttl_s);
                let put = put.map_err(|error| Status::invalid_argument(error.to_string()))?;
                let Mutation::Put { key, value, .. } = put else { unreachable!("it puts a value") };
                self.staging.put(Cf::Default, &key, &value)
            }
        };
        added.map_err(Status::unknown)
    }

    fn region_key(&self, key: &Bytes) -> Bytes {
        match self.form {
            Form::Raw(writer) => writer.api.region_key(key),
            Form::Records(_) => Key::new(key.clone()).region(),
        }
    }

    /// Finishes the files. The result is empty if no pair was added.
    fn finish(mut self) -> Result<Vec<ImportedFile>, Status> {
        let Some(last) = &self.last else { return Ok(Vec::new()) };
        self.file.last = self.region_key(last);
        self.staging.finish(&self.file, self.ts).map_err(Status::unknown)
    }
}

/// The accessor `op()` would read an unknown number as a put.
fn operation(pair: &wire::Pair) -> Result<wire::pair::Op, Status> {
    let unknown = |_| Status::invalid_argument(format!("unknown operation {} of a pair", pair.op));
    wire::pair::Op::try_from(pair.op).map_err(unknown)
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
