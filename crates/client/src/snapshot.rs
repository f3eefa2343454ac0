//! Reads as of one timestamp.

mod changes;
mod plans;
mod shared;
mod validate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use base::TimeStamp;
use bytes::Bytes;
use proto::kvrpcpb::{self, KeyError, LockInfo};

use crate::backoff::Backoff;
use crate::calls::{StoreReply, StoreRequest};
use crate::core::{Core, other_kind};
use crate::error::ClientError;
use crate::key_error;
use crate::keys::Keys;
use crate::link::Link;
use crate::pages::Pages;
use crate::raw::Pair;
use crate::region_cache::CachedRegion;
use crate::resolver::Reader;

/// Rows asked for at once.
const ROWS_A_PAGE: usize = 1024;

/// The values of all keys at one moment. Readers never wait for writers that push their commit
/// above a reader, and for others as long as their locks live.
pub struct Snapshot<L> {
    core: Arc<Core<L>>,
    pub(crate) keys: Keys,
    ts: TimeStamp,
    /// Transactions that can only commit above this snapshot's timestamp.
    passed_by: Arc<Mutex<BTreeSet<u64>>>,
    /// Whether reads yield to other requests and do not fill the stores' caches.
    is_aside: bool,
    scans_keys_only: bool,
}

impl<L> Clone for Snapshot<L> {
    fn clone(&self) -> Self {
        let core = self.core.clone();
        let passed_by = self.passed_by.clone();
        Self { core, passed_by, ..*self }
    }
}

impl<L: Link> Snapshot<L> {
    pub(crate) fn new(core: Arc<Core<L>>, keys: Keys, ts: TimeStamp) -> Self {
        Self { core, keys, ts, passed_by: Arc::default(), is_aside: false, scans_keys_only: false }
    }

    /// The same, with data keys of any keyspace in the place of the user's.
    #[must_use]
    pub fn in_all_keyspaces(self) -> Self {
        Self { keys: self.keys.of_all_keyspaces(), ..self }
    }

    /// The same for reads of very much: stores let others go first, and keep what others read in
    /// their caches.
    #[must_use]
    pub fn aside(self) -> Self {
        Self { is_aside: true, ..self }
    }

    /// The same, but scans leave all values empty, and stores do not read them.
    #[must_use]
    pub fn keys_only(self) -> Self {
        Self { scans_keys_only: true, ..self }
    }

    /// The timestamp of the reads.
    pub fn timestamp(&self) -> TimeStamp {
        self.ts
    }

    /// The value of `key`.
    pub async fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ClientError> {
        self.get_data(&self.keys.data_key(key)).await
    }

    /// The value of `key`, and the timestamp at which it was committed.
    pub async fn get_with_commit_ts(
        &self,
        key: &[u8],
    ) -> Result<Option<(Bytes, TimeStamp)>, ClientError> {
        self.get_version(&self.keys.data_key(key), true).await
    }

    /// The values of those of `keys` that have one, by key.
    pub async fn batch_get<K: AsRef<[u8]>>(
        &self,
        keys: &[K],
    ) -> Result<BTreeMap<Bytes, Bytes>, ClientError> {
        let keys = keys.iter().map(|key| self.keys.data_key(key.as_ref())).collect();
        let found = self.batch_get_data(keys).await?;
        Ok(found.into_iter().map(|(key, value)| (self.keys.user_key(&key), value)).collect())
    }

    /// The first `limit` pairs of `[start, end)`; an empty end is the end of all keys.
    pub async fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Pair>, ClientError> {
        self.scan_all(Pages::new(self.keys, self.keys.data_range(start, end), false), limit).await
    }

    /// The last `limit` pairs of `[start, end)`, the last one first.
    pub async fn scan_reverse(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Pair>, ClientError> {
        self.scan_all(Pages::new(self.keys, self.keys.data_range(start, end), true), limit).await
    }

    async fn scan_all(&self, mut pages: Pages, limit: usize) -> Result<Vec<Pair>, ClientError> {
        let mut pairs = Vec::new();
        while pairs.len() < limit && !pages.is_done() {
            let page = self.scan_page(&mut pages, limit - pairs.len()).await?;
            pairs.extend(page.into_iter().map(|pair| self.to_user(pair)));
        }
        Ok(pairs)
    }

    pub(crate) fn to_user(&self, pair: Pair) -> Pair {
        Pair { key: self.keys.user_key(&pair.key), value: pair.value }
    }

    pub(crate) async fn get_data(&self, key: &Bytes) -> Result<Option<Bytes>, ClientError> {
        Ok(self.get_version(key, false).await?.map(|(value, _)| value))
    }

    async fn get_version(
        &self,
        key: &Bytes,
        need_commit_ts: bool,
    ) -> Result<Option<(Bytes, TimeStamp)>, ClientError> {
        let mut backoff = self.core.backoff();
        loop {
            let mut request = StoreRequest::KvGet(kvrpcpb::GetRequest {
                key: key.clone(),
                need_commit_ts,
                version: self.ts.0,
                ..Default::default()
            });
            self.pass_by(&mut request);
            let reply = self.core.call_key(self.keys, key, request).await?;
            let StoreReply::KvGet(reply) = reply else { return Err(other_kind("KvGet")) };
            match reply.error {
                None if reply.not_found => return Ok(None),
                None => return Ok(Some((reply.value, TimeStamp(reply.commit_ts)))),
                Some(error) => self.clear_way("KvGet", vec![error], &mut backoff).await?,
            }
        }
    }

    pub(crate) async fn batch_get_data(
        &self,
        mut keys: Vec<Bytes>,
    ) -> Result<BTreeMap<Bytes, Bytes>, ClientError> {
        keys.sort();
        keys.dedup();
        let mut found = BTreeMap::new();
        let mut backoff = self.core.backoff();
        while !keys.is_empty() {
            let build = |keys: &[Bytes]| {
                let mut request = StoreRequest::KvBatchGet(kvrpcpb::BatchGetRequest {
                    keys: keys.to_vec(),
                    version: self.ts.0,
                    ..Default::default()
                });
                self.pass_by(&mut request);
                request
            };
            let replies = self.core.all_regions(self.keys, &keys, &build).await?;
            let mut again = Vec::new();
            let mut errors = Vec::new();
            for (asked, reply) in replies {
                let StoreReply::KvBatchGet(reply) = reply else {
                    return Err(other_kind("KvBatchGet"));
                };
                if let Some(error) = reply.error {
                    errors.push(error);
                    again.extend(asked);
                    continue;
                }
                for pair in reply.pairs {
                    match pair.error {
                        None => drop(found.insert(pair.key, pair.value)),
                        Some(error) => {
                            let lock = error.locked.as_ref();
                            again.push(lock.map_or(pair.key, |lock| lock.key.clone()));
                            errors.push(error);
                        }
                    }
                }
            }
            if !errors.is_empty() {
                self.clear_way("KvBatchGet", errors, &mut backoff).await?;
            }
            again.sort();
            again.dedup();
            keys = again;
        }
        Ok(found)
    }

    /// The next page of at most `limit` rows, with data keys.
    pub(crate) async fn scan_page(
        &self,
        pages: &mut Pages,
        limit: usize,
    ) -> Result<Vec<Pair>, ClientError> {
        let rows = limit.min(ROWS_A_PAGE);
        let mut backoff = self.core.backoff();
        loop {
            let build = |region: &CachedRegion| {
                let (start_key, end_key) = pages.bounds(&region.range);
                let mut request = StoreRequest::KvScan(kvrpcpb::ScanRequest {
                    start_key,
                    end_key,
                    limit: u32::try_from(rows).expect("a page has few rows"),
                    version: self.ts.0,
                    reverse: pages.is_reverse(),
                    key_only: self.scans_keys_only,
                    ..Default::default()
                });
                self.pass_by(&mut request);
                request
            };
            let (key, side) = pages.next();
            let (reply, region) = self.core.run(self.keys, key, side, build).await?;
            let StoreReply::KvScan(reply) = reply else { return Err(other_kind("KvScan")) };
            let mut pairs = Vec::new();
            let mut errors = Vec::from_iter(reply.error);
            for pair in reply.pairs {
                match pair.error {
                    None => pairs.push(Pair { key: pair.key, value: pair.value }),
                    Some(error) => errors.push(error),
                }
            }
            if errors.is_empty() {
                let last = pairs.last().map(|pair| &pair.key);
                pages.advance(&region.range, last.filter(|_| pairs.len() >= rows));
                return Ok(pairs);
            }
            self.clear_way("KvScan", errors, &mut backoff).await?;
        }
    }

    fn pass_by(&self, request: &mut StoreRequest) {
        let context = request.context_mut();
        context.resolved_locks = self.passed_transactions();
        if self.is_aside {
            context.not_fill_cache = true;
            context.priority = kvrpcpb::CommandPri::Low.into();
        }
    }

    /// The transactions whose locks a read may pass, for `resolved_locks` of its context.
    pub fn passed_transactions(&self) -> Vec<u64> {
        self.passed_by.lock().expect("no holder of this lock panics").iter().copied().collect()
    }

    /// Resolves the locks that a read of the caller's own met. Fails with
    /// [`ClientError::Locked`] if the read has to wait for a transaction.
    pub async fn resolve(&self, errors: Vec<KeyError>) -> Result<(), ClientError> {
        self.meet("read", errors).await?.map_or(Ok(()), |lock| Err(self.locked(&lock)))
    }

    /// Resolves the locks that a read met, or waits for them; other errors end the read.
    async fn clear_way(
        &self,
        call: &'static str,
        errors: Vec<KeyError>,
        backoff: &mut Backoff,
    ) -> Result<(), ClientError> {
        let Some(lock) = self.meet(call, errors).await? else { return Ok(()) };
        self.core.pause(backoff, call, String::new()).await.map_err(|_| self.locked(&lock))
    }

    /// Returns a lock that stays in the way.
    async fn meet(
        &self,
        call: &'static str,
        errors: Vec<KeyError>,
    ) -> Result<Option<LockInfo>, ClientError> {
        let locks: Result<Vec<LockInfo>, ClientError> = errors
            .into_iter()
            .map(|mut error| {
                error.locked.take().ok_or_else(|| key_error::typed(self.keys, call, error))
            })
            .collect();
        let met = Box::pin(self.core.meet(self.keys, locks?, Reader::At(self.ts))).await?;
        self.passed_by.lock().expect("no holder of this lock panics").extend(met.pushed);
        Ok(met.alive)
    }

    fn locked(&self, lock: &LockInfo) -> ClientError {
        let holder = TimeStamp(lock.lock_version);
        ClientError::Locked { key: self.keys.user_key(&lock.key), holder }
    }
}
