//! Ends locks for a caller that may not write their keys.
//!
//! A reader that meets a lock asks the lock's primary, which may lie outside the reader's keys, and
//! then tells the store the outcome, often for a whole region. Believing such a caller would let it
//! commit a part of a transaction that failed. So the store believes nothing:
//!
//! | the caller says | the store |
//! | --- | --- |
//! | the time | takes a timestamp of its own, if that is earlier |
//! | that a key is a primary | looks into the lock |
//! | the outcome, for keys that the caller may write | believes the caller |
//! | the outcome, for keys that the caller may read | asks the primary itself |
//! | the outcome, for other keys | leaves the locks to their own readers |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use access::{Grant, Use};
use bytes::Bytes;
use client::{ApiVersion, Db, DbOptions};
use node::PlacementLink;
use node::errors::Refusal;
use proto::calls::{StoreReply, StoreRequest};
use proto::kvrpcpb::{
    self, CheckTxnStatusRequest, CleanupRequest, CleanupResponse, Context, KeyError, LockInfo,
    PessimisticRollbackRequest, ResolveLockRequest, ScanLockRequest,
};
use store::RegionError;
use tonic::Status;

use crate::node_link::{NodeLink, call_here};
use crate::txn::TxnService;

/// Locks that are looked at, and ended, at a time.
const LOCKS_A_PAGE: usize = 1_024;

/// The placement driver, and the store of a primary, must answer within this time.
const PATIENCE: Duration = Duration::from_secs(5);

/// Answers the requests whose verdict is [`Doubted`](access::tikv::Verdict::Doubted).
#[derive(Clone)]
pub(crate) struct LockAuthorizer {
    pub(crate) link: PlacementLink,
    pub(crate) txn: TxnService,
}

impl LockAuthorizer {
    pub(crate) async fn answer(
        self,
        grant: Arc<Grant>,
        request: StoreRequest,
    ) -> Result<StoreReply, Status> {
        let mut reply = request.empty_reply();
        let done = match request {
            StoreRequest::KvCheckTxnStatus(request) => self.check_status(request).await,
            StoreRequest::KvCleanup(request) => self.clean_up(request).await,
            StoreRequest::KvCheckSecondaryLocks(request) => self.check_secondaries(request).await,
            StoreRequest::KvResolveLock(request) => {
                Box::pin(self.resolve(&grant, request)).await.map(|()| reply.clone())
            }
            StoreRequest::KvPessimisticRollback(request) => self.unlock(&grant, request).await,
            other => unreachable!("{} ends no locks", other.name()),
        };
        match done {
            Ok(reply) => return Ok(reply),
            Err(Refusal::Call(status)) => return Err(status),
            Err(Refusal::Region(error)) => *reply.region_error() = Some(*error),
            Err(Refusal::Key(error)) => reply.fields().set_key_error(*error),
            Err(Refusal::Text(text)) => reply.fields().set_error_text(text),
        }
        Ok(reply)
    }

    async fn call(&self, request: StoreRequest) -> Result<StoreReply, Refusal> {
        let mut reply = call_here(&self.txn, request).await.map_err(Refusal::Call)?;
        reply.region_error().take().map_or(Ok(reply), |error| Err(Refusal::Region(Box::new(error))))
    }

    /// A fresh timestamp. A rollback of a transaction that has not begun would fail all writers of
    /// the key until that time.
    async fn now_behind(&self, start_ts: u64) -> Result<u64, Refusal> {
        let now = self.link.min_ts(PATIENCE).await.map_err(busy)?.0;
        let text = || Refusal::Text(format!("no transaction has begun at {start_ts} yet"));
        (start_ts < now).then_some(now).ok_or_else(text)
    }

    async fn check_status(&self, request: CheckTxnStatusRequest) -> Result<StoreReply, Refusal> {
        let now = self.now_behind(request.lock_ts).await?;
        // The largest timestamp is a point read's, and pushes no commit.
        let caller_start_ts = match request.caller_start_ts {
            u64::MAX => u64::MAX,
            told => told.min(now),
        };
        let request = CheckTxnStatusRequest {
            caller_start_ts,
            current_ts: request.current_ts.min(now),
            verify_is_primary: true,
            force_sync_commit: false,
            ..request
        };
        self.call(StoreRequest::KvCheckTxnStatus(request)).await
    }

    /// Cleanup would roll back any key, also of a committed transaction.
    async fn clean_up(&self, request: CleanupRequest) -> Result<StoreReply, Refusal> {
        let check = CheckTxnStatusRequest {
            context: request.context,
            primary_key: request.key,
            lock_ts: request.start_version,
            current_ts: u64::MAX,
            rollback_if_not_exist: true,
            ..Default::default()
        };
        let StoreReply::KvCheckTxnStatus(status) = self.check_status(check).await? else {
            unreachable!("a reply is of the kind of its request");
        };
        let lock = status.lock_info.filter(|_| status.lock_ttl > 0);
        let locked = lock.map(|lock| KeyError { locked: Some(lock), ..Default::default() });
        let (error, commit_version) = (status.error.or(locked), status.commit_version);
        Ok(StoreReply::KvCleanup(CleanupResponse { error, commit_version, ..Default::default() }))
    }

    async fn check_secondaries(
        &self,
        request: kvrpcpb::CheckSecondaryLocksRequest,
    ) -> Result<StoreReply, Refusal> {
        self.now_behind(request.start_version).await?;
        self.call(StoreRequest::KvCheckSecondaryLocks(request)).await
    }

    async fn resolve(&self, grant: &Grant, request: ResolveLockRequest) -> Result<(), Refusal> {
        let ResolveLockRequest { context, start_version, commit_version, txn_infos, keys, .. } =
            request;
        let mut outcomes: BTreeMap<_, _> = txn_infos.iter().map(|it| (it.txn, it.status)).collect();
        if outcomes.is_empty() {
            outcomes.insert(start_version, commit_version);
        }
        let newest = *outcomes.keys().next_back().expect("there is an outcome");
        let mut pages = Pages::new(&context, newest, keys);
        while let Some(locks) = pages.next(self).await? {
            let (mut own, mut read) = (BTreeMap::<u64, Vec<Bytes>>::new(), Vec::new());
            for lock in locks.into_iter().filter(|it| outcomes.contains_key(&it.lock_version)) {
                if grant.may(Use::Write, &lock.key) {
                    own.entry(lock.lock_version).or_default().push(lock.key);
                } else if grant.may(Use::Read, &lock.key) {
                    read.push(lock);
                }
            }
            for (start_version, keys) in own {
                let (context, commit_version) = (context.clone(), outcomes[&start_version]);
                let told = ResolveLockRequest { context, start_version, keys, ..<_>::default() };
                let told = ResolveLockRequest { commit_version, ..told };
                if let StoreReply::KvResolveLock(reply) =
                    self.call(StoreRequest::KvResolveLock(told)).await?
                {
                    no_key_error(reply.error)?;
                }
            }
            self.client(&context).resolve_locks(read).await.map_err(busy)?;
        }
        Ok(())
    }

    /// The end of a pessimistic lock changes no data, and its owner finds out at the prewrite.
    async fn unlock(
        &self,
        grant: &Grant,
        mut request: PessimisticRollbackRequest,
    ) -> Result<StoreReply, Refusal> {
        if request.keys.is_empty() {
            let mut pages = Pages::new(&request.context, request.start_version, Vec::new());
            while let Some(locks) = pages.next(self).await? {
                let meant = locks.into_iter().filter(|it| it.lock_version == request.start_version);
                request.keys.extend(meant.map(|lock| lock.key));
            }
        }
        request.keys.retain(|key| grant.may(Use::Read, key) || grant.may(Use::Write, key));
        if request.keys.is_empty() {
            return Ok(StoreReply::KvPessimisticRollback(Default::default()));
        }
        self.call(StoreRequest::KvPessimisticRollback(request)).await
    }

    /// A client of its own for each page: a client remembers outcomes by the start timestamp, which
    /// a caller can choose.
    fn client(&self, context: &Option<Context>) -> Db<NodeLink> {
        let is_v2 = context.as_ref().is_some_and(|it| it.api_version() == kvrpcpb::ApiVersion::V2);
        let api_version = if is_v2 { ApiVersion::V2 } else { ApiVersion::V1 };
        let link = NodeLink::new(self.link.clone(), self.txn.clone());
        Db::new(link, DbOptions { api_version, patience: PATIENCE })
    }
}

/// The locks of a region that are not newer than a transaction, on some keys or on all.
struct Pages {
    /// `None` behind the last page.
    request: Option<ScanLockRequest>,
    /// In order; empty for all keys.
    keys: Vec<Bytes>,
}

impl Pages {
    fn new(context: &Option<Context>, max_version: u64, mut keys: Vec<Bytes>) -> Self {
        keys.sort_unstable();
        let request = ScanLockRequest {
            context: context.clone(),
            max_version,
            start_key: keys.first().cloned().unwrap_or_default(),
            end_key: keys.last().map(behind).unwrap_or_default(),
            limit: LOCKS_A_PAGE as u32,
        };
        Self { request: Some(request), keys }
    }

    async fn next(&mut self, store: &LockAuthorizer) -> Result<Option<Vec<LockInfo>>, Refusal> {
        let Some(request) = self.request.take() else { return Ok(None) };
        let reply = store.call(StoreRequest::KvScanLock(request.clone())).await?;
        let StoreReply::KvScanLock(page) = reply else {
            unreachable!("a reply is of the kind of its request");
        };
        if page.error.as_ref().is_some_and(|error| error.locked.is_some()) {
            return Err(busy("a transaction is being committed"));
        }
        no_key_error(page.error)?;
        if let Some(last) = page.locks.last().filter(|_| page.locks.len() >= LOCKS_A_PAGE) {
            self.request = Some(ScanLockRequest { start_key: behind(&last.key), ..request });
        }
        let single = |lock: LockInfo| match lock.shared_lock_infos.is_empty() {
            true => vec![lock],
            false => lock.shared_lock_infos,
        };
        let is_meant =
            |lock: &LockInfo| self.keys.is_empty() || self.keys.binary_search(&lock.key).is_ok();
        Ok(Some(page.locks.into_iter().filter(is_meant).flat_map(single).collect()))
    }
}

fn behind(key: &Bytes) -> Bytes {
    [key, &[0][..]].concat().into()
}

fn no_key_error(error: Option<KeyError>) -> Result<(), Refusal> {
    error.map_or(Ok(()), |error| Err(Refusal::Key(Box::new(error))))
}

/// The client tries again.
fn busy(why: impl ToString) -> Refusal {
    RegionError::ServerIsBusy { reason: why.to_string() }.into()
}
