//! The raw commands: from a request to its response, for single calls and for streams alike.
//!
//! ```text
//!   request ─ target (cluster, version, ─┬─ read:  guard ─ cache? ─ pool ─ response
//!             header, deadline)          └─ write: keys in range? ─ propose ─ response
//! ```
//!
//! A read takes a guard (the lease, or a round of the group if that ran out), its data, and then
//! looks again whether the guard still holds. Point reads and short scans look into the cache
//! first, on the caller's thread. All that may wait for the disk runs on the blocking pool.
//!
//! Writes with `for_cas` and compare-and-swaps hold the latches of their keys until they are
//! applied. They run on tasks of their own, which a client that goes away does not cut short: a
//! latch given back while its write is still on the way would protect nothing.

mod delete_range;
mod replies;
mod rows;
mod write;

use std::sync::Arc;

use base::{Region, TimeStamp};
use bytes::Bytes;
use node::StoreHandle;
use node::errors::{self, Refusal, raw_refusal, to_response};
use node::local_store::ReadGuard;
use node::memory::AnswerMeter;
use proto::kvrpcpb::{self, Context, KvPair};
use runtime::Runtime;
use storage::engine::{Cached, Cf, EngineErrorKind, Snapshot};
use store::{ReadFrom, RequestHeader};
use tonic::Status;
use txn::raw::{Damaged, Pair, RawError, Scan, View};
use txn::{ApiVersion, NoRoom, RequestError};

pub(crate) use self::write::{Write, WriteGroup, WriteKind};
use crate::read_pool::{read_in_turn, read_on_pool};
use crate::request::{INLINE_BYTES_MAX, INLINE_MAX, INLINE_ROWS_MAX, Target};

/// A batch of at most so many keys is looked up in the cache before it goes to the pool.
const CACHED_KEYS_MAX: usize = 256;

/// The raw commands of one store. Cheap to clone.
#[derive(Clone)]
pub struct RawService {
    store: StoreHandle,
}

/// One key to read.
struct Point {
    cf: Cf,
    /// Region form.
    key: Bytes,
}

impl RawService {
    /// The raw calls of this store.
    pub fn new(store: StoreHandle) -> Self {
        Self { store }
    }

    pub(crate) fn store(&self) -> &StoreHandle {
        &self.store
    }

    fn api(&self) -> ApiVersion {
        self.store.api_version()
    }

    /// `RawGet`.
    pub(crate) async fn get(
        &self,
        request: kvrpcpb::RawGetRequest,
    ) -> Result<kvrpcpb::RawGetResponse, Status> {
        self.store.metrics().raw_reads(1);
        to_response(self.try_get(&request).await)
    }

    async fn try_get(
        &self,
        request: &kvrpcpb::RawGetRequest,
    ) -> Result<kvrpcpb::RawGetResponse, Refusal> {
        let target = self.target(request.context.as_ref())?;
        let point = self.point(&request.cf, &request.key)?;
        let guard = self.store.guard(&target.header, target.from).await?;
        if let Some(value) = self.cached(&guard, &point)? {
            guard.check()?;
            return Ok(replies::value(value));
        }
        let service = self.clone();
        read_in_turn(&self.store, &target, move |answer| {
            let stored = guard.get(point.cf, &point.key)?;
            guard.check()?;
            answer.reach(stored.as_ref().map_or(0, Bytes::len))?;
            let value = service.live(stored, &guard, point.key.clone())?;
            Ok(replies::value(value))
        })
        .await
    }

    /// Answers gets that [`get_cached`](Self::get_cached) did not, on one thread. Each get has the
    /// guard of its region.
    pub(crate) async fn gets_from_disk(
        &self,
        gets: Vec<(ReadGuard, kvrpcpb::RawGetRequest)>,
    ) -> Vec<Result<kvrpcpb::RawGetResponse, Status>> {
        let gets = Arc::new(gets);
        if let Ok(found) = self.try_gets(gets.clone()).await {
            self.store.metrics().raw_reads(gets.len() as u64);
            return found.into_iter().map(|value| Ok(replies::value(value))).collect();
        }
        // A get or a region failed. Run the gets separately, to give each its own result.
        let mut answers = Vec::with_capacity(gets.len());
        for (_, request) in gets.iter() {
            answers.push(self.get(request.clone()).await);
        }
        answers
    }

    async fn try_gets(
        &self,
        gets: Arc<Vec<(ReadGuard, kvrpcpb::RawGetRequest)>>,
    ) -> Result<Vec<Option<Bytes>>, Refusal> {
        let Some((_, first)) = gets.first() else { return Ok(Vec::new()) };
        let target = self.target(first.context.as_ref())?.for_group();
        let service = self.clone();
        read_in_turn(&self.store, &target, move |answer| {
            let mut bytes = 0;
            let read = |(guard, request): &(ReadGuard, kvrpcpb::RawGetRequest)| {
                let point = service.point(&request.cf, &request.key)?;
                guard.check_key(&point.key)?;
                let stored = guard.get(point.cf, &point.key)?;
                guard.check()?;
                bytes += stored.as_ref().map_or(0, Bytes::len);
                answer.reach(bytes)?;
                service.live(stored, guard, point.key)
            };
            gets.iter().map(read).collect()
        })
        .await
    }

    /// The answer to a `RawGet` in the region of `guard`, if it can be given without waiting. Only
    /// good if [`ReadGuard::check`] is content afterwards. The request's target was checked.
    pub(crate) fn get_cached(
        &self,
        guard: &ReadGuard,
        request: &kvrpcpb::RawGetRequest,
    ) -> Option<Result<kvrpcpb::RawGetResponse, Status>> {
        let point = match self.point(&request.cf, &request.key) {
            Ok(point) => point,
            Err(error) => return Some(errors::refuse(error.into())),
        };
        let value = self.cached(guard, &point).transpose()?;
        Some(to_response(value.map(replies::value)))
    }

    /// `RawBatchGet`.
    pub(crate) async fn batch_get(
        &self,
        request: kvrpcpb::RawBatchGetRequest,
    ) -> Result<kvrpcpb::RawBatchGetResponse, Status> {
        self.store.metrics().raw_reads(1);
        to_response(self.try_batch_get(request).await)
    }

    async fn try_batch_get(
        &self,
        request: kvrpcpb::RawBatchGetRequest,
    ) -> Result<kvrpcpb::RawBatchGetResponse, Refusal> {
        let target = self.target(request.context.as_ref())?;
        let cf = self.api().raw_cf(&request.cf)?;
        let keys = request.keys;
        if keys.len() <= CACHED_KEYS_MAX {
            let guard = self.store.guard(&target.header, target.from).await?;
            if let Some(pairs) = self.batch_cached(&guard, cf, &keys)? {
                guard.check()?;
                return Ok(replies::batch_get(pairs));
            }
        }
        let together = self.store.memory().unmeasured_values();
        let pairs = self.read(&target, move |view| view.batch_get(cf, &keys, together)).await?;
        let bytes = pairs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
        let response = replies::batch_get(pairs);
        self.count(&target, response.pairs.len(), bytes, || ends(&response.pairs));
        Ok(response)
    }

    /// The pairs of `keys` if all are in the cache, and there is room for them at once.
    fn batch_cached(
        &self,
        guard: &ReadGuard,
        cf: Cf,
        keys: &[Bytes],
    ) -> Result<Option<Vec<Pair>>, Refusal> {
        let mut pairs = Vec::with_capacity(keys.len());
        let mut bytes = 0;
        for key in keys {
            self.api().check_raw_key(key)?;
            let point = Point { cf, key: self.api().region_key(key) };
            match self.cached(guard, &point)? {
                Some(Some(value)) => {
                    bytes += value.len();
                    pairs.push(Pair { key: key.clone(), value });
                }
                Some(None) => {}
                None => return Ok(None),
            }
            if bytes > INLINE_BYTES_MAX || !self.store.memory().has_room_for(bytes) {
                return Ok(None);
            }
        }
        Ok(Some(pairs))
    }

    /// `RawGetKeyTTL`.
    pub(crate) async fn key_ttl(
        &self,
        request: kvrpcpb::RawGetKeyTtlRequest,
    ) -> Result<kvrpcpb::RawGetKeyTtlResponse, Status> {
        self.store.metrics().raw_reads(1);
        to_response(self.try_key_ttl(request).await)
    }

    async fn try_key_ttl(
        &self,
        request: kvrpcpb::RawGetKeyTtlRequest,
    ) -> Result<kvrpcpb::RawGetKeyTtlResponse, Refusal> {
        let target = self.target(request.context.as_ref())?;
        let cf = self.api().raw_cf(&request.cf)?;
        let ttl = self.read(&target, move |view| view.key_ttl(cf, &request.key)).await?;
        Ok(replies::key_ttl(ttl))
    }

    /// `RawScan`.
    pub(crate) async fn scan(
        &self,
        request: kvrpcpb::RawScanRequest,
    ) -> Result<kvrpcpb::RawScanResponse, Status> {
        self.store.metrics().raw_reads(1);
        to_response(self.try_scan(request).await)
    }

    async fn try_scan(
        &self,
        request: kvrpcpb::RawScanRequest,
    ) -> Result<kvrpcpb::RawScanResponse, Refusal> {
        let target = self.target(request.context.as_ref())?;
        let scan = Scan {
            cf: self.api().raw_cf(&request.cf)?,
            start: request.start_key,
            end: request.end_key,
            limit: request.limit as usize,
            key_only: request.key_only,
            reverse: request.reverse,
        };
        let is_short = scan.limit <= INLINE_ROWS_MAX && !target.is_low;
        let read = move |view: &View<'_>| view.scan(&scan);
        let pairs = match is_short {
            true => self.read_little(&target, read).await?,
            false => self.read(&target, read).await?,
        };
        let count = pairs.len();
        let bytes = pairs.byte_size();
        let response = replies::scan(pairs);
        self.count(&target, count, bytes, || ends(&response.encoded.clone().into_values()));
        Ok(response)
    }

    /// `RawBatchScan`.
    pub(crate) async fn batch_scan(
        &self,
        request: kvrpcpb::RawBatchScanRequest,
    ) -> Result<kvrpcpb::RawBatchScanResponse, Status> {
        self.store.metrics().raw_reads(1);
        to_response(self.try_batch_scan(request).await)
    }

    async fn try_batch_scan(
        &self,
        request: kvrpcpb::RawBatchScanRequest,
    ) -> Result<kvrpcpb::RawBatchScanResponse, Refusal> {
        let target = self.target(request.context.as_ref())?;
        let cf = self.api().raw_cf(&request.cf)?;
        let key_only = request.key_only;
        let reverse = request.reverse;
        let limit = request.each_limit as usize;
        let scan = |range: kvrpcpb::KeyRange| {
            let start = range.start_key;
            let end = range.end_key;
            Scan { cf, start, end, limit, key_only, reverse }
        };
        let scans: Vec<_> = request.ranges.into_iter().map(scan).collect();
        let pairs = self.read(&target, move |view| view.batch_scan(scans.clone())).await?;
        Ok(replies::batch_scan(pairs))
    }

    /// `RawChecksum`.
    pub(crate) async fn checksum(
        &self,
        request: kvrpcpb::RawChecksumRequest,
    ) -> Result<kvrpcpb::RawChecksumResponse, Status> {
        self.store.metrics().raw_reads(1);
        to_response(self.try_checksum(request).await)
    }

    async fn try_checksum(
        &self,
        request: kvrpcpb::RawChecksumRequest,
    ) -> Result<kvrpcpb::RawChecksumResponse, Refusal> {
        let target = self.target(request.context.as_ref())?;
        if request.algorithm != kvrpcpb::ChecksumAlgorithm::Crc64Xor as i32 {
            return Err(RequestError::ChecksumAlgorithm { number: request.algorithm }.into());
        }
        let ranges = request.ranges.into_iter().map(|range| (range.start_key, range.end_key));
        let sum =
            self.read(&target, move |view| view.checksum(Cf::Default, ranges.clone())).await?;
        Ok(replies::checksum(sum))
    }

    /// Whether the request is for this cluster and this kind of store, and what its context asks
    /// for.
    pub(crate) fn target(&self, context: Option<&Context>) -> Result<Target, Refusal> {
        let Some(context) = context else { return self.target(Some(&Context::default())) };
        errors::check_cluster(context, self.store.cluster_id())?;
        self.api().check_raw_request(context.api_version)?;
        // Raw reads name no timestamp: a read of the past is content with any state that was
        // complete at some time.
        let from = ReadFrom::of(context, TimeStamp::default());
        Ok(Target::new(context, from, self.store.runtime().now()))
    }

    /// Where a request goes that is for the region and not for raw keys in it.
    pub(crate) fn address(&self, context: Option<&Context>) -> Result<RequestHeader, Refusal> {
        let Some(context) = context else { return self.address(Some(&Context::default())) };
        errors::check_cluster(context, self.store.cluster_id())?;
        Ok(RequestHeader::of(context))
    }

    fn point(&self, cf: &str, key: &Bytes) -> Result<Point, RequestError> {
        let cf = self.api().raw_cf(cf)?;
        self.api().check_raw_key(key)?;
        Ok(Point { cf, key: self.api().region_key(key) })
    }

    /// The live value of a key, or that it has none; `None` if only the disk can tell, or the value
    /// has to wait for memory.
    fn cached(&self, guard: &ReadGuard, point: &Point) -> Result<Option<Option<Bytes>>, Refusal> {
        guard.check_key(&point.key)?;
        match guard.get_if_cached(point.cf, &point.key)? {
            Cached::Unknown => Ok(None),
            Cached::Known(Some(stored)) if !self.store.memory().has_room_for(stored.len()) => {
                Ok(None)
            }
            Cached::Known(stored) => self.live(stored, guard, point.key.clone()).map(Some),
        }
    }

    fn live(
        &self,
        stored: Option<Bytes>,
        guard: &ReadGuard,
        key: Bytes,
    ) -> Result<Option<Bytes>, Refusal> {
        let bytes = key.len() + stored.as_ref().map_or(0, Bytes::len);
        guard.view().traffic.read(&key, bytes);
        let value = self.api().live_raw_value(stored, self.store.runtime().unix_seconds());
        value.map_err(|Damaged| raw_refusal(RawError::Damaged { key }, guard.region()))
    }

    /// Counts how many keys and bytes were read of a region, to see where it is hot. Few requests
    /// are asked for their first and last key.
    fn count(&self, target: &Target, keys: usize, bytes: usize, ends: impl FnOnce() -> [Bytes; 2]) {
        let Some(view) = self.store.views().get(target.header.region_id) else { return };
        if keys == 0 {
            return;
        }
        view.traffic.scanned(keys, bytes, || {
            let [first, last] = ends().map(|key| self.api().region_key(&key));
            (first.clone().min(last.clone()), first.max(last))
        });
    }

    /// Runs `read` on the region that the context names, for a backup, which bounds its own memory.
    pub async fn read_region<T: Send + 'static>(
        &self,
        context: &Context,
        read: impl FnOnce(&View<'_>) -> Result<T, RawError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let target = self.target(Some(context))?;
        let source = self.source(&target).await?;
        let store = self.store.clone();
        read_on_pool(&self.store, &target, move || {
            source.read_in_time(&target, store.runtime(), &store.memory().answer(), read)
        })
        .await
    }

    /// Runs `read` on the pool, on a view of the region.
    async fn read<T: Send + 'static>(
        &self,
        target: &Target,
        read: impl Fn(&View<'_>) -> Result<T, RawError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let source = self.source(target).await?;
        self.read_later(target, source, read).await
    }

    /// The same for a read that should be short: on the caller's thread if memory alone can tell.
    async fn read_little<T: Send + 'static>(
        &self,
        target: &Target,
        read: impl Fn(&View<'_>) -> Result<T, RawError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let source = self.source(target).await?;
        match source.read_now(&self.store, &read) {
            Err(RawError::Interrupted | RawError::NoRoom(NoRoom::Busy)) => {}
            Err(RawError::Engine(error)) if error.kind == EngineErrorKind::Uncached => {}
            found => return found.map_err(|error| raw_refusal(error, &source.region)),
        }
        self.read_later(target, source, read).await
    }

    async fn read_later<T: Send + 'static>(
        &self,
        target: &Target,
        source: Source,
        read: impl Fn(&View<'_>) -> Result<T, RawError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let runtime = self.store.runtime().clone();
        let of = *target;
        let read = move |answer: &AnswerMeter| source.read_in_time(&of, &runtime, answer, &read);
        read_in_turn(&self.store, target, read).await
    }

    async fn source(&self, target: &Target) -> Result<Source, Refusal> {
        let guard = self.store.guard(&target.header, target.from).await?;
        let snapshot = guard.snapshot();
        guard.check()?;
        let api = self.api();
        let now_s = self.store.runtime().unix_seconds();
        Ok(Source { snapshot, region: guard.region().clone(), api, now_s })
    }
}

/// The data from which a read is answered. Nothing that happens to the region matters any more: the
/// snapshot was taken in time.
struct Source {
    snapshot: Arc<dyn Snapshot>,
    region: Arc<Region>,
    api: ApiVersion,
    now_s: u64,
}

impl Source {
    fn read<T>(
        &self,
        snapshot: &dyn Snapshot,
        interrupted: &dyn Fn() -> bool,
        answer: &AnswerMeter,
        read: impl FnOnce(&View<'_>) -> T,
    ) -> T {
        let room = &|bytes| answer.reach(bytes);
        let Self { region, api, now_s, .. } = self;
        read(&View { snapshot, region, api: *api, now_s: *now_s, interrupted, room })
    }

    /// Interrupted when the client has stopped waiting.
    fn read_in_time<T>(
        &self,
        target: &Target,
        runtime: &Runtime,
        answer: &AnswerMeter,
        read: impl FnOnce(&View<'_>) -> Result<T, RawError>,
    ) -> Result<T, Refusal> {
        let found = self.read(&*self.snapshot, &|| target.is_late(runtime), answer, read);
        found.map_err(|error| raw_refusal(error, &self.region))
    }

    /// Reads no files. Interrupted if it takes long.
    fn read_now<T>(
        &self,
        store: &StoreHandle,
        read: impl FnOnce(&View<'_>) -> Result<T, RawError>,
    ) -> Result<T, RawError> {
        let runtime = store.runtime();
        let started = runtime.now();
        let is_long = || runtime.now().since(started) >= INLINE_MAX;
        let in_memory = self.snapshot.in_memory();
        let snapshot = in_memory.as_deref().unwrap_or(&*self.snapshot);
        self.read(snapshot, &is_long, &store.memory().answer(), read)
    }
}

/// The keys of the first and the last pair.
fn ends(pairs: &[KvPair]) -> [Bytes; 2] {
    [0, pairs.len() - 1].map(|at| pairs[at].key.clone())
}
