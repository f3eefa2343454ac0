//! Reads at a timestamp: how they get leave, batches and scans. Single gets are in `gets`.
//!
//! ```text
//!   leader:   max_ts raised, locks in memory ── lease, or the group is asked ── data ── lease?
//!   follower: the leader does the first part (ReadIndex) ── applied that far ── data
//!   stale:    the replica here knows everything up to the timestamp ── data
//! ```
//!
//! A read below the safe point is refused, before its data is taken and again after: versions that
//! it needed may have gone meanwhile.
//!
//! The first part comes before the data is taken: see [`txn::concurrency`].

use std::collections::BTreeMap;
use std::time::Duration;

use base::{KeyRange, RegionId, TimeStamp};
use bytes::Bytes;
use node::errors::{self, Refusal, to_response};
use node::local_store::ReadGuard;
use proto::calls::{StoreReply, StoreRequest};
use proto::kvrpcpb::{self, Context, ScanDetailV2};
use store::{ReadFrom, RegionError, RequestHeader};
use tonic::Status;
use txn::TxnError;
use txn::actions::BufferBatchGet;
use txn::concurrency::ReadRefused;
use txn::mvcc::{Isolation, Key, Lock, ReadOptions, Reader};
use txn::wire::replies;
use txn::wire::requests::region_range;

use super::source::Source;
use super::{TxnService, context_of, details};
use crate::request::{INLINE_ROWS_MAX, Target};

/// A batch of at most so many keys is read on the caller's thread.
pub(super) const INLINE_KEYS_MAX: usize = 64;

/// The leader has so long to make a read of a replica known. Clients give up much earlier.
const LEADER_PATIENCE: Duration = Duration::from_secs(30);

/// The keys of a read, to be checked against the locks in memory.
pub(super) enum ReadKeys<'a> {
    Keys(&'a [Key]),
    /// Region form.
    Range(&'a KeyRange),
    /// Several ranges, in region form.
    Ranges(&'a [KeyRange]),
}

impl ReadKeys<'_> {
    fn ranges(&self) -> Vec<kvrpcpb::KeyRange> {
        let range = |start_key, end_key| kvrpcpb::KeyRange { start_key, end_key };
        match self {
            Self::Range(keys) => vec![range(keys.start.clone(), keys.end.clone())],
            Self::Ranges(all) => {
                all.iter().map(|keys| range(keys.start.clone(), keys.end.clone())).collect()
            }
            Self::Keys(keys) => {
                let only =
                    |key: &Key| range(key.region(), [key.region_slice(), &[0]].concat().into());
                keys.iter().map(only).collect()
            }
        }
    }
}

impl TxnService {
    pub(super) fn read_options(
        &self,
        context: &Context,
        version: u64,
        need_commit_ts: bool,
    ) -> ReadOptions {
        let read = self.requests().read_options(context, version);
        if need_commit_ts { read.with_commit_ts() } else { read }
    }

    /// `KvBatchGet`.
    pub(crate) async fn batch_get(
        &self,
        request: kvrpcpb::BatchGetRequest,
    ) -> Result<kvrpcpb::BatchGetResponse, Status> {
        self.store().metrics().txn_reads(1);
        to_response(self.try_batch_get(request).await)
    }

    async fn try_batch_get(
        &self,
        mut request: kvrpcpb::BatchGetRequest,
    ) -> Result<kvrpcpb::BatchGetResponse, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.read_target(&context, TimeStamp(request.version))?;
        let mut read = self.read_options(&context, request.version, request.need_commit_ts);
        let keys = self.requests().keys(&context, request.keys)?;
        let guard = self.guard(&target, &mut read, &ReadKeys::Keys(&keys)).await?;
        let (first, last) = (keys.iter().min().cloned(), keys.iter().max().cloned());
        let traffic = guard.view().traffic.clone();
        let kept = read.clone();
        let asked = keys.len();
        let few = asked <= INLINE_KEYS_MAX;
        let started = self.now();
        let get = move |reader: &mut Reader<'_>| {
            let rows = reader.batch_get(&keys, &read)?;
            Ok((rows, reader.take_seen()))
        };
        let (rows, total_versions) = match few {
            true => self.read_little(&target, guard, get).await?,
            false => self.read_later(&target, guard, BTreeMap::new(), get).await?,
        };
        self.check_safe_point(&kept, &ReadKeys::Keys(first.as_slice()))?;
        self.store().metering().read(target.account, asked as u64);
        let pairs = replies::pairs(rows, request.need_commit_ts);
        let seen = seen(&pairs, total_versions);
        if let Some((first, last)) = first.zip(last) {
            let bytes = seen.processed_versions_size as usize;
            traffic.scanned(asked, bytes, || (first.region(), last.region()));
        }
        let details = details::of_read(target.began, started, self.now(), seen);
        let exec_details_v2 = Some(details);
        Ok(kvrpcpb::BatchGetResponse { pairs, exec_details_v2, ..Default::default() })
    }

    /// `KvScan`.
    pub(crate) async fn scan(
        &self,
        request: kvrpcpb::ScanRequest,
    ) -> Result<kvrpcpb::ScanResponse, Status> {
        self.store().metrics().txn_reads(1);
        to_response(self.try_scan(request).await)
    }

    async fn try_scan(
        &self,
        mut request: kvrpcpb::ScanRequest,
    ) -> Result<kvrpcpb::ScanResponse, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.read_target(&context, TimeStamp(request.version))?;
        let mut read = self.requests().read_options(&context, request.version);
        let (scan, range) = self.requests().scan(&context, request)?;
        let guard = self.guard(&target, &mut read, &ReadKeys::Range(&range)).await?;
        let kept = read.clone();
        let is_little = scan.limit <= INLINE_ROWS_MAX && !target.is_low;
        let get = move |reader: &mut Reader<'_>| reader.scan_pairs(&scan, &read);
        let rows = match is_little {
            true => self.read_little(&target, guard, get).await?,
            false => self.read_later(&target, guard, BTreeMap::new(), get).await?,
        };
        self.check_safe_point(&kept, &ReadKeys::Range(&range))?;
        self.store().metering().read(target.account, rows.len() as u64);
        Ok(kvrpcpb::ScanResponse { encoded: rows.finish(), ..Default::default() })
    }

    /// `KvBufferBatchGet`.
    pub(crate) async fn buffer_batch_get(
        &self,
        request: kvrpcpb::BufferBatchGetRequest,
    ) -> Result<kvrpcpb::BufferBatchGetResponse, Status> {
        self.store().metrics().txn_reads(1);
        to_response(self.try_buffer_batch_get(request).await)
    }

    async fn try_buffer_batch_get(
        &self,
        mut request: kvrpcpb::BufferBatchGetRequest,
    ) -> Result<kvrpcpb::BufferBatchGetResponse, Refusal> {
        let context = context_of(&mut request.context);
        let start_ts = TimeStamp(request.version);
        let target = self.target(&context)?;
        let keys = self.requests().keys(&context, request.keys)?;
        let get = BufferBatchGet { keys, start_ts };
        let guard = self.store().guard(&target.header, target.from).await?;
        let run = move |reader: &mut Reader<'_>| get.run(reader);
        let started = self.now();
        let found = self.read_later(&target, guard, BTreeMap::new(), run).await?;
        let pair = |(key, value)| kvrpcpb::KvPair { key, value, ..Default::default() };
        let pairs: Vec<_> = found.into_iter().map(pair).collect();
        self.store().metering().read(target.account, pairs.len() as u64);
        let seen = seen(&pairs, pairs.len() as u64);
        let details = details::of_read(target.began, started, self.now(), seen);
        let exec_details_v2 = Some(details);
        Ok(kvrpcpb::BufferBatchGetResponse { pairs, exec_details_v2, ..Default::default() })
    }

    /// Leave to read at a timestamp: reads are made known, locks in memory are looked at, then the
    /// lease is or the group is asked.
    pub(super) async fn guard(
        &self,
        target: &Target,
        read: &mut ReadOptions,
        wanted: &ReadKeys<'_>,
    ) -> Result<ReadGuard, Refusal> {
        let header = &target.header;
        self.check_safe_point(read, wanted)?;
        self.store().wait_for_leader(header.region_id).await;
        let leads = self.store().views().get(header.region_id).is_some_and(|view| view.is_leader());
        read.is_replica_read = !leads && target.from == ReadFrom::Replica;
        let from = if leads { ReadFrom::Leader } else { target.from };
        match from {
            ReadFrom::Replica => self.ask_leader(target, read, wanted).await?,
            // Of the past too: who leads by the time of the read has to have heard of it. To others
            // it is nothing, as the locks in memory here are of regions that are led here.
            ReadFrom::Leader | ReadFrom::Past(_) => {
                self.begin_believed(header.region_id, read, wanted).await?
            }
        }
        Ok(self.store().guard(header, from).await?)
    }

    /// Whether nothing that the read sees is collected.
    pub(super) fn check_safe_point(
        &self,
        read: &ReadOptions,
        wanted: &ReadKeys<'_>,
    ) -> Result<(), Refusal> {
        let gc = self.store().gc();
        match wanted {
            ReadKeys::Keys([key, ..]) => gc.check(key, read.ts),
            ReadKeys::Keys([]) => Ok(()),
            ReadKeys::Range(range) => gc.check_range(&range.start, read.ts),
            ReadKeys::Ranges([range, ..]) => gc.check_range(&range.start, read.ts),
            ReadKeys::Ranges([]) => Ok(()),
        }
    }

    pub(super) fn begin_read(
        &self,
        region: RegionId,
        read: &ReadOptions,
        wanted: &ReadKeys<'_>,
    ) -> Result<(), ReadRefused> {
        let mut state = self.state(region);
        match wanted {
            ReadKeys::Keys(keys) => state.scheduler.begin_read(*keys, read),
            ReadKeys::Range(range) => state.scheduler.begin_read_range(range, read),
            ReadKeys::Ranges(ranges) => {
                ranges.iter().try_for_each(|range| state.scheduler.begin_read_range(range, read))
            }
        }
    }

    /// The same; before a timestamp is not believed, placement is asked how late it is.
    async fn begin_believed(
        &self,
        region: RegionId,
        read: &ReadOptions,
        wanted: &ReadKeys<'_>,
    ) -> Result<(), ReadRefused> {
        match self.begin_read(region, read, wanted) {
            Err(ReadRefused::Ts(_)) => {
                self.ask_for_timestamps().await;
                self.begin_read(region, read, wanted)
            }
            other => other,
        }
    }

    /// Has the leader make the read known and look at its locks in memory.
    async fn ask_leader(
        &self,
        target: &Target,
        read: &ReadOptions,
        wanted: &ReadKeys<'_>,
    ) -> Result<(), Refusal> {
        if read.isolation == Isolation::ReadCommitted {
            return Ok(());
        }
        let region = target.header.region_id;
        let view = self.store().views().get(region).ok_or(RegionError::RegionNotFound(region))?;
        let leader = view.leader.ok_or(RegionError::NotLeader { region, leader: None })?;
        let context = Context {
            region_id: region.0,
            region_epoch: Some(proto::epoch_to_proto(view.region.epoch)),
            peer: Some(proto::peer_to_proto(&leader)),
            resolved_locks: read.bypass.iter().map(|ts| ts.0).collect(),
            committed_locks: read.access.iter().map(|ts| ts.0).collect(),
            ..Default::default()
        };
        let start_ts = read.ts.0;
        let ranges = wanted.ranges();
        let request = kvrpcpb::ReadIndexRequest { context: Some(context), start_ts, ranges };
        let reason = "the leader was not reached";
        let unreached = || RegionError::ReadIndexNotReady { region, reason };
        let request = StoreRequest::ReadIndex(request);
        let asked = self.shared.link.network().store(leader.store_id, request, LEADER_PATIENCE);
        let Ok(StoreReply::ReadIndex(answer)) = asked.await else { return Err(unreached().into()) };
        match (answer.region_error, answer.locked) {
            (Some(_), _) => Err(unreached().into()),
            (None, locked @ Some(_)) => {
                Err(Refusal::Key(Box::new(kvrpcpb::KeyError { locked, ..Default::default() })))
            }
            (None, None) => Ok(()),
        }
    }

    /// `ReadIndex`, for a store that follows (or anybody else): makes a read at `start_ts` known,
    /// looks at the locks in memory, and then asks the group.
    pub(crate) async fn read_index(
        &self,
        mut request: kvrpcpb::ReadIndexRequest,
    ) -> Result<kvrpcpb::ReadIndexResponse, Status> {
        let context = context_of(&mut request.context);
        let header = RequestHeader::of(&context);
        let mut response = kvrpcpb::ReadIndexResponse::default();
        let reads = request.start_ts != 0;
        if reads {
            let mut read = self.requests().read_options(&context, request.start_ts);
            read.is_replica_read = true;
            for range in request.ranges {
                let range = KeyRange::new(range.start_key, range.end_key);
                if let Err(refused) =
                    self.begin_believed(header.region_id, &read, &ReadKeys::Range(&range)).await
                {
                    return errors::refuse(refused.into());
                }
            }
        }
        let from = if reads { ReadFrom::Leader } else { ReadFrom::Replica };
        match self.store().read_after_index(&header, from).await {
            Ok(guard) => response.read_index = guard.view().applied,
            Err(error) => response.region_error = Some(errors::region_error(&error)),
        }
        Ok(response)
    }

    /// Reads where it may take long, with these locks in memory.
    pub(super) async fn read_later<T: Send + 'static>(
        &self,
        target: &Target,
        guard: ReadGuard,
        locks: BTreeMap<Key, Lock>,
        read: impl Fn(&mut Reader<'_>) -> Result<T, TxnError> + Send + 'static,
    ) -> Result<T, Refusal> {
        Source::new(target, guard, locks)?.read_later(read).await
    }

    /// Reads a little: on the caller's thread if the cache alone can tell, else where it may wait.
    pub(super) async fn read_little<T: Send + 'static>(
        &self,
        target: &Target,
        guard: ReadGuard,
        read: impl Fn(&mut Reader<'_>) -> Result<T, TxnError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let source = Source::new(target, guard, BTreeMap::new())?;
        match source.read_now(&read) {
            Some(found) => found,
            None => source.read_later(read).await,
        }
    }

    /// All keys of a range in region form.
    pub(super) async fn begin_range_read(
        &self,
        region: RegionId,
        read: &ReadOptions,
        start: &Bytes,
        end: &Bytes,
    ) -> Result<(), Refusal> {
        Ok(self.begin_believed(region, read, &ReadKeys::Range(&region_range(start, end))).await?)
    }
}

/// The details of a read that found these pairs.
fn seen(pairs: &[kvrpcpb::KvPair], total_versions: u64) -> ScanDetailV2 {
    let bytes = pairs.iter().map(|pair| pair.key.len() + pair.value.len()).sum::<usize>();
    ScanDetailV2 {
        processed_versions: pairs.iter().filter(|pair| pair.error.is_none()).count() as u64,
        processed_versions_size: bytes as u64,
        total_versions,
        ..Default::default()
    }
}
