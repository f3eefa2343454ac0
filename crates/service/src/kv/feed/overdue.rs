//! Ends the expired transactions that hold a listener back. No reader may ever meet their locks.

use std::sync::Arc;

use base::{KeyRange, Region, TimeStamp};
use client::{ApiVersion, Db, DbOptions};
use proto::kvrpcpb::LockInfo;
use txn::mvcc::Reader;
use txn::{KeyError, wire};

use super::ChangeFeed;
use super::subscriptions::Subscriptions;
use crate::kv::node_link::NodeLink;

/// Clients give their locks three seconds at least.
const LOCK_AGE_MS: u64 = 3_000;

/// Between two looks.
const PAUSE_MS: u64 = 500;

/// Locks of a region that are ended in one go.
const LOCKS_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct Overdue {
    looked_at_ms: u64,
    /// Shared with the task that ends locks, while there is such a task.
    at_work: Arc<()>,
}

impl Overdue {
    /// Begins to end the locks that have expired at `now`.
    pub(super) fn look(
        &mut self,
        feed: &ChangeFeed,
        subscriptions: &Subscriptions,
        now: TimeStamp,
    ) {
        let now_ms = now.physical_ms();
        if now_ms < self.looked_at_ms + PAUSE_MS || Arc::strong_count(&self.at_work) > 1 {
            return;
        }
        self.looked_at_ms = now_ms;
        let locked =
            subscriptions.locked_before(TimeStamp::compose(now_ms.saturating_sub(LOCK_AGE_MS), 0));
        if locked.is_empty() {
            return;
        }
        let (feed, at_work) = (feed.clone(), self.at_work.clone());
        feed.store().runtime().clone().spawn(async move {
            for (region, range) in locked {
                tokio::select! {
                    biased;
                    () = feed.closed() => break,
                    () = feed.end_expired(region, range, now) => {}
                }
            }
            drop(at_work);
        });
    }
}

impl ChangeFeed {
    async fn end_expired(&self, region: Region, range: KeyRange, now: TimeStamp) {
        let engine = self.store().engine().clone();
        let find = move || {
            let snapshot = engine.snapshot();
            let reader = Reader::new(&*snapshot, &region);
            let found =
                reader.scan_locks(&range, LOCKS_MAX, |_, lock| lock.is_expired(now)).ok()?;
            let info = |(key, lock)| wire::key_error(&KeyError::locked(&key, lock)).locked;
            found.locks.into_iter().map(info).collect::<Option<Vec<LockInfo>>>()
        };
        let locks = self.store().runtime().block(find).await.flatten().unwrap_or_default();
        // A cluster of API V2 may hold TiDB's keys without a keyspace too.
        let has_keyspace = self.store().api_version() == txn::ApiVersion::V2
            && locks.first().is_some_and(|lock| lock.key.starts_with(b"x"));
        let api_version = if has_keyspace { ApiVersion::V2 } else { ApiVersion::V1 };
        let link = NodeLink::new(self.0.link.clone(), self.0.txn.clone());
        let db = Db::new(link, DbOptions { api_version, ..DbOptions::default() });
        if let Err(error) = db.resolve_locks(locks).await {
            tracing::debug!(%error, "expired locks hold a listener back");
        }
    }
}
