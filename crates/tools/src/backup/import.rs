//! Puts rows into regions as files, past the raft log: every store of a region gets them, then its
//! leader is told that they are there (`ImportSST`).
//!
//! A region may be cut, merged or moved at any time. Then its stores refuse the files, and the rows
//! are sent again to their new region: that changes nothing where they are already.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use base::{RawRow, TimeStamp};
use bytes::Bytes;
use client::{ApiVersion, Keys};
use proto::import_sstpb::import_sst_client::ImportSstClient;
use proto::import_sstpb::{self as wire, raw_write_request, write_request};
use proto::{kvrpcpb, metapb};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::files::Kind;
use super::plan;
use crate::CommandError;
use crate::remote::{self, Placement, RegionInfo};

/// Bytes of rows in one message, or one row.
const MESSAGE_BYTES: usize = 256 << 10;

/// Waits between tries.
const FIRST_WAIT: Duration = Duration::from_millis(50);
const LONGEST_WAIT: Duration = Duration::from_secs(2);

/// Words with which stores refuse files for good.
const NO_ROOM: &str = "DiskSpaceNotEnough";
const OUT_OF_ORDER: &str = "ascending order";

/// Why rows are not in.
enum Failure {
    /// Another try may succeed.
    Passing(String),
    ForGood(String),
}

impl Failure {
    /// Classifies the error with which a store has answered.
    fn of(store_id: u64, status: &Status) -> Self {
        if status.message().contains(NO_ROOM) {
            return Self::ForGood(format!("the disk of store {store_id} is full"));
        }
        let text = format!("store {store_id}: {:?}: {}", status.code(), status.message());
        let codes = [Code::InvalidArgument, Code::Unimplemented, Code::FailedPrecondition];
        let is_for_good = codes.contains(&status.code()) || status.message().contains(OUT_OF_ORDER);
        if is_for_good { Self::ForGood(text) } else { Self::Passing(text) }
    }
}

/// The way into a cluster.
pub(super) struct Importer<'a> {
    placement: &'a Placement,
    served: ApiVersion,
    /// When all rows of transactions were committed.
    ts: TimeStamp,
    /// How long a region may take nothing.
    patience: Duration,
    stores: Mutex<BTreeMap<u64, ImportSstClient<Channel>>>,
}

/// Rows for the stores of a region.
struct Load {
    kind: Kind,
    rows: Arc<Vec<RawRow>>,
    /// The part of `rows` that lies in the region.
    these: Range<usize>,
    meta: wire::SstMeta,
    context: kvrpcpb::Context,
}

impl<'a> Importer<'a> {
    pub(super) fn new(
        placement: &'a Placement,
        served: ApiVersion,
        ts: TimeStamp,
        patience: Duration,
    ) -> Self {
        Self { placement, served, ts, patience, stores: Mutex::default() }
    }

    /// Puts rows in, whose keys ascend.
    pub(super) async fn put(&self, kind: Kind, rows: Vec<RawRow>) -> Result<(), CommandError> {
        let rows = Arc::new(rows);
        let keys = plan::keys(kind, self.served);
        let mut at = 0;
        let mut wait = FIRST_WAIT;
        let mut since = Instant::now();
        while at < rows.len() {
            match self.put_some(kind, &rows, at, keys).await {
                Ok(count) => (at, wait, since) = (at + count, FIRST_WAIT, Instant::now()),
                Err(Failure::ForGood(why)) => {
                    return Err(CommandError::new(format!("a store refuses rows: {why}")));
                }
                Err(Failure::Passing(why)) if since.elapsed() > self.patience => {
                    let seconds = self.patience.as_secs();
                    let text = format!("a region has taken no rows for {seconds} s: {why}");
                    return Err(CommandError::new(text));
                }
                Err(Failure::Passing(_)) => {
                    // A store may have another address now.
                    self.stores().clear();
                    tokio::time::sleep(wait).await;
                    wait = (wait * 2).min(LONGEST_WAIT);
                }
            }
        }
        Ok(())
    }

    /// Puts the rows from `at` on in that lie in one region. Returns how many.
    async fn put_some(
        &self,
        kind: Kind,
        rows: &Arc<Vec<RawRow>>,
        at: usize,
        keys: Keys,
    ) -> Result<usize, Failure> {
        let passing = |why: &dyn ToString| Failure::Passing(why.to_string());
        let first = keys.placement_key(&rows[at].key);
        let found = self.placement.region_holding(&first).await;
        let RegionInfo { region, leader } = found.map_err(|error| passing(&error))?;
        let leader = leader.ok_or_else(|| passing(&"a region has no leader"))?;
        let end = &region.end_key;
        let is_inside = |row: &RawRow| end.is_empty() || keys.placement_key(&row.key) < *end;
        let count = rows[at..].partition_point(is_inside).max(1);
        let these = at..at + count;
        let load = Arc::new(self.load(kind, rows.clone(), these, &region, leader));

        let mut writes = tokio::task::JoinSet::new();
        for peer in &region.peers {
            let store = self.store(peer.store_id).await?;
            let load = load.clone();
            let ts = self.ts;
            let store_id = peer.store_id;
            writes.spawn(async move { (store_id, load.write(store, ts).await) });
        }
        let mut ssts = Vec::new();
        while let Some(written) = writes.join_next().await {
            let (store_id, made) = written.map_err(|error| passing(&error))?;
            let made = made.map_err(|status| Failure::of(store_id, &status))?;
            if store_id == leader.store_id {
                ssts = made;
            }
        }
        let request = wire::MultiIngestRequest { context: Some(load.context.clone()), ssts };
        let answer = self.store(leader.store_id).await?.multi_ingest(request).await;
        match answer.map_err(|status| Failure::of(leader.store_id, &status))?.into_inner().error {
            None => Ok(count),
            Some(error) if error.disk_full.is_some() => Err(Failure::ForGood(error.message)),
            Some(error) => Err(passing(&format!("region {}: {}", region.id, error.message))),
        }
    }

    fn load(
        &self,
        kind: Kind,
        rows: Arc<Vec<RawRow>>,
        these: Range<usize>,
        region: &metapb::Region,
        leader: metapb::Peer,
    ) -> Load {
        let keys = plan::keys(kind, self.served);
        let start = &rows[these.start].key;
        let end = &rows[these.end - 1].key;
        let range = wire::Range { start: keys.placement_key(start), end: keys.placement_key(end) };
        let random = || RandomState::new().hash_one(these.start).to_be_bytes();
        let api_version = match self.served {
            ApiVersion::V1 => kvrpcpb::ApiVersion::V1,
            ApiVersion::V1Ttl => kvrpcpb::ApiVersion::V1ttl,
            ApiVersion::V2 => kvrpcpb::ApiVersion::V2,
        };
        let meta = wire::SstMeta {
            uuid: Bytes::from([random(), random()].concat()),
            range: Some(range),
            region_id: region.id,
            region_epoch: region.region_epoch,
            api_version: api_version.into(),
            ..Default::default()
        };
        let context = kvrpcpb::Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: Some(leader),
            ..Default::default()
        };
        Load { kind, rows, these, meta, context }
    }

    async fn store(&self, id: u64) -> Result<ImportSstClient<Channel>, Failure> {
        if let Some(store) = self.stores().get(&id) {
            return Ok(store.clone());
        }
        let connect = async {
            let address = self.placement.store(id).await?.address;
            remote::channel(self.placement.dialer(), &address).await
        };
        let channel = connect.await.map_err(|error| Failure::Passing(error.to_string()))?;
        let store = ImportSstClient::new(channel).max_decoding_message_size(usize::MAX);
        self.stores().insert(id, store.clone());
        Ok(store)
    }

    fn stores(&self) -> MutexGuard<'_, BTreeMap<u64, ImportSstClient<Channel>>> {
        self.stores.lock().expect("no holder of this lock panics")
    }
}

impl Load {
    /// Sends the rows to one store. Returns the store's names for the new files.
    async fn write(
        self: Arc<Self>,
        mut store: ImportSstClient<Channel>,
        ts: TimeStamp,
    ) -> Result<Vec<wire::SstMeta>, Status> {
        let meta = self.meta.clone();
        let context = self.context.clone();
        let messages = messages(&self.rows[self.these.clone()]);
        let offset = self.these.start;
        let kind = self.kind;
        let rows = self.rows.clone();
        let pairs = move |these: Range<usize>| -> Vec<wire::Pair> {
            let pair = |row: &RawRow| wire::Pair {
                key: row.key.clone(),
                value: row.value.clone(),
                ..Default::default()
            };
            rows[offset + these.start..offset + these.end].iter().map(pair).collect()
        };
        if kind == Kind::Txn {
            let batch = move |(these, _)| {
                write_request::Chunk::Batch(wire::WriteBatch {
                    commit_ts: ts.0,
                    pairs: pairs(these),
                })
            };
            let chunks = std::iter::once(write_request::Chunk::Meta(meta));
            let chunks = chunks.chain(messages.into_iter().map(batch));
            let request = move |chunk| wire::WriteRequest {
                chunk: Some(chunk),
                context: Some(context.clone()),
            };
            let written = store.write(tokio_stream::iter(chunks.map(request))).await?;
            return Ok(written.into_inner().metas);
        }
        let now_s = super::unix_seconds();
        let batch = move |(these, expiry_s): (Range<usize>, u64)| {
            // A value that has expired meanwhile gets a ttl of one second.
            let ttl = if expiry_s == 0 { 0 } else { expiry_s.saturating_sub(now_s).max(1) };
            let pairs = pairs(these);
            raw_write_request::Chunk::Batch(wire::RawWriteBatch { ttl, pairs, ts: ts.0 })
        };
        let chunks = std::iter::once(raw_write_request::Chunk::Meta(meta));
        let chunks = chunks.chain(messages.into_iter().map(batch));
        let request = move |chunk| wire::RawWriteRequest {
            chunk: Some(chunk),
            context: Some(context.clone()),
        };
        let written = store.raw_write(tokio_stream::iter(chunks.map(request))).await?;
        Ok(written.into_inner().metas)
    }
}

/// Rows cut into messages. The rows of a message expire at the same time.
fn messages(rows: &[RawRow]) -> Vec<(Range<usize>, u64)> {
    let mut messages = Vec::new();
    let mut start = 0;
    let mut bytes = 0;
    for (at, row) in rows.iter().enumerate() {
        let size = row.key.len() + row.value.len();
        let expiry_s = rows[start].expiry_s;
        if at > start && (bytes + size > MESSAGE_BYTES || row.expiry_s != expiry_s) {
            messages.push((start..at, expiry_s));
            (start, bytes) = (at, 0);
        }
        bytes += size;
    }
    if let Some(row) = rows.get(start) {
        messages.push((start..rows.len(), row.expiry_s));
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_small_and_have_one_expiry_each() {
        let row = |bytes, expiry_s| RawRow {
            value: vec![0; bytes].into(),
            expiry_s,
            ..RawRow::default()
        };
        let rows = [
            row(MESSAGE_BYTES / 2, 0),
            row(MESSAGE_BYTES / 2, 0),
            row(1, 0),
            row(1, 9),
            row(1, 9),
            row(MESSAGE_BYTES * 3, 9),
            row(1, 0),
        ];
        let expected = [(0..2, 0), (2..3, 0), (3..5, 9), (5..6, 9), (6..7, 0)];
        assert_eq!(messages(&rows), expected);
        assert!(messages(&[]).is_empty());
    }
}
