//! Ends transactions that have lived too long: garbage collection may not go past their locks.
//!
//! ```text
//!   region after region:  a page of old locks (ScanLock) ─► what became of the transactions?
//!                               ▲                                  │ committed or rolled back now
//!                               └────── a rest ◄── the locks go ◄──┘
//! ```
//!
//! After a region was asked for locks below a timestamp, no transaction can commit there below it
//! any more: stores compute no commit timestamp at or below one that they were read at, and those
//! of placement are later anyway.

use std::time::Duration;

use base::TimeStamp;
use bytes::Bytes;
use proto::kvrpcpb::{self, LockInfo};

use crate::calls::{StoreReply, StoreRequest};
use crate::core::other_kind;
use crate::db::Db;
use crate::error::ClientError;
use crate::key_error;
use crate::keys::Keys;
use crate::link::Link;
use crate::pages::Pages;
use crate::region_cache::CachedRegion;
use crate::resolver::{Passed, Reader};

/// Locks asked for at once.
const LOCKS_A_PAGE: usize = 256;

/// After a page there is a rest as long as the page took, but not longer than this.
const REST_MAX: Duration = Duration::from_millis(100);

/// Why a page is to be asked for again.
type Again = String;

impl<L: Link> Db<L> {
    /// Ends all transactions that began before `ts`, even if their locks have time left. When this
    /// returns, committed transactions are committed on all keys, and the rest are rolled back.
    /// Returns how many locks there were.
    ///
    /// Goes through all keyspaces but `spared`, which must ascend; one region at a time, with rests
    /// in between. Fails if a region does not answer for as long as the client is patient.
    pub async fn end_transactions_before(
        &self,
        ts: TimeStamp,
        spared: &[u32],
    ) -> Result<u64, ClientError> {
        let core = self.core();
        let keys = Keys::of_transactions(core.version);
        let mut ended = 0;
        let Some(max_ts) = ts.0.checked_sub(1) else { return Ok(ended) };
        for range in Keys::transactions_but(core.version, spared) {
            let mut pages = Pages::new(keys, range, false);
            let mut backoff = core.backoff();
            while !pages.is_done() {
                let began = core.link.now();
                match self.end_page(keys, &mut pages, TimeStamp(max_ts)).await? {
                    Ok(count) => {
                        ended += count;
                        backoff = core.backoff();
                    }
                    Err(again) => core.pause(&mut backoff, "KvScanLock", again).await?,
                }
                core.link.wait(core.link.now().since(began).min(REST_MAX)).await;
            }
        }
        Ok(ended)
    }

    /// Asks the primaries of these locks, and removes the locks of transactions that have ended or
    /// expired. No other lock is touched.
    pub async fn resolve_locks(&self, locks: Vec<LockInfo>) -> Result<(), ClientError> {
        let keys = Keys::of_transactions(self.core().version);
        // A transaction that calls itself large would be cleared out of whole regions.
        let locks = locks.into_iter().map(|lock| LockInfo { txn_size: 1, ..lock }).collect();
        Box::pin(self.core().meet(keys, locks, Reader::None)).await.map(drop)
    }

    /// Pushes the transaction of these prewritten locks above `ts`, as a read does, or removes the
    /// locks if it has ended. It is rolled back only if it has expired at `now`. The locks are
    /// those of one transaction, in key order; `None` if there are none.
    pub async fn pass_transaction(
        &self,
        locks: &[LockInfo],
        ts: TimeStamp,
        now: Option<TimeStamp>,
    ) -> Result<Option<Passed>, ClientError> {
        if locks.is_empty() {
            return Ok(None);
        }
        let keys = Keys::of_transactions(self.core().version);
        Box::pin(self.core().pass(keys, locks, (ts, now))).await.map(Some)
    }

    /// Ends the transactions of the next page of locks, and says how many locks there were.
    async fn end_page(
        &self,
        keys: Keys,
        pages: &mut Pages,
        max_ts: TimeStamp,
    ) -> Result<Result<u64, Again>, ClientError> {
        let build = |region: &CachedRegion| {
            let (start_key, end_key) = pages.bounds(&region.range);
            StoreRequest::KvScanLock(kvrpcpb::ScanLockRequest {
                max_version: max_ts.0,
                start_key,
                end_key,
                limit: LOCKS_A_PAGE as u32,
                ..Default::default()
            })
        };
        let (key, side) = pages.next();
        let (reply, region) = self.core().run(keys, key, side, build).await?;
        let StoreReply::KvScanLock(reply) = reply else { return Err(other_kind("KvScanLock")) };
        match reply.error {
            None => {}
            Some(error) if error.locked.is_some() => {
                return Ok(Err("a transaction is being committed".to_owned()));
            }
            Some(error) => return Err(key_error::typed(keys, "KvScanLock", error)),
        }
        let count = reply.locks.len();
        let last: Option<Bytes> = reply.locks.last().map(|lock| lock.key.clone());
        let locks = reply.locks.into_iter().map(overdue).collect();
        let met = Box::pin(self.core().meet(keys, locks, Reader::None)).await?;
        if let Some(lock) = met.alive {
            return Ok(Err(format!("the transaction of {} goes on", lock.lock_version)));
        }
        pages.advance(&region.range, last.as_ref().filter(|_| count >= LOCKS_A_PAGE));
        Ok(Ok(count as u64))
    }
}

/// The lock as one whose time is over.
fn overdue(mut lock: LockInfo) -> LockInfo {
    lock.lock_ttl = 0;
    lock.shared_lock_infos = lock.shared_lock_infos.into_iter().map(overdue).collect();
    lock
}
