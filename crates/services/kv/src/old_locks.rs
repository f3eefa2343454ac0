//! Gets old locks out of the way of resolved timestamps. No reader may ever meet those locks.
//!
//! A living transaction is pushed, as by a read. That shows in its primary alone, which may lie in
//! another store, so the outcome is kept here for all of its locks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::{KeyRange, Region, TimeStamp};
use client::{ApiVersion, Db, DbOptions};
use futures_util::{StreamExt, stream};
use node::PlacementLink;
use proto::kvrpcpb::LockInfo;
use tokio::sync::Semaphore;
use txn::mvcc::{Lock, LockKind, Reader};
use txn::{KeyError, wire};

use crate::node_link::NodeLink;
use crate::txn::TxnService;

/// Transactions are pushed to so long before the present. A commit whose timestamp is younger is
/// never refused for a push, so clients that do not retry such a commit are safe.
const LAG_MS: u64 = 1_000;

/// A push that is nearly as high as the next would be is not repeated.
const FRESH_MS: u64 = 300;

/// A push is forgotten when it has not been repeated for so long.
const KEPT_MS: u64 = 10_000;

/// Locks that are read at once, pages that are worked on at once, and transactions of a page that
/// are asked about at once.
const PAGE_LOCKS: usize = 1_024;
const PAGES: usize = 4;
const TRANSACTIONS: usize = 32;

/// The timestamp up to which locks are old at `now`.
pub fn horizon(now: TimeStamp) -> TimeStamp {
    TimeStamp::compose(now.physical_ms().saturating_sub(LAG_MS), 0)
}

/// For the starts of transactions, a timestamp at or below which they do not commit.
#[derive(Default)]
pub struct Pushes(BTreeMap<TimeStamp, TimeStamp>);

impl Pushes {
    /// The timestamp at or below which a transaction does not commit: at least its start.
    pub fn of(&self, start_ts: TimeStamp) -> TimeStamp {
        self.0.get(&start_ts).map_or(start_ts, |pushed| start_ts.max(*pushed))
    }
}

/// Clones share what is known.
#[derive(Clone)]
pub struct OldLocks {
    link: PlacementLink,
    txn: TxnService,
    pushes: Arc<Mutex<Pushes>>,
    pages: Arc<Semaphore>,
}

impl OldLocks {
    /// Knows of no push yet.
    pub fn new(link: PlacementLink, txn: TxnService) -> Self {
        Self { link, txn, pushes: Arc::default(), pages: Arc::new(Semaphore::new(PAGES)) }
    }

    /// How far transactions have been pushed. The guard holds a lock.
    pub fn pushes(&self) -> MutexGuard<'_, Pushes> {
        self.pushes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Pushes the living transactions with old locks in the range, and removes the locks of those
    /// that have ended. Transactions that had expired at `expired_at` are rolled back.
    pub async fn pass(
        &self,
        region: &Region,
        mut range: KeyRange,
        now: TimeStamp,
        expired_at: Option<TimeStamp>,
    ) {
        let ts = horizon(now);
        let is_within = |pushed: &TimeStamp, ms| pushed.physical_ms() + ms > ts.physical_ms();
        self.pushes().0.retain(|_, pushed| is_within(pushed, KEPT_MS));
        let fresh = |(start, pushed)| is_within(pushed, FRESH_MS).then_some(start);
        let mut asked: BTreeSet<TimeStamp> =
            self.pushes().0.iter().filter_map(fresh).copied().collect();
        loop {
            let _turn = self.pages.acquire().await;
            let Some((locks, next)) = self.page(region, &range, ts, &mut asked).await else {
                return;
            };
            let mut by_transaction = BTreeMap::<_, Vec<_>>::new();
            for lock in locks {
                by_transaction.entry(TimeStamp(lock.lock_version)).or_default().push(lock);
            }
            let clients = [ApiVersion::V1, ApiVersion::V2].map(|api_version| {
                let link = NodeLink::new(self.link.clone(), self.txn.clone());
                Db::new(link, DbOptions { api_version, ..DbOptions::default() })
            });
            let clients = &clients;
            let pass = |(start_ts, locks): (TimeStamp, Vec<LockInfo>)| async move {
                let db = &clients[usize::from(self.has_keyspace(&locks[0]))];
                let passed = db.pass_transaction(&locks, ts, expired_at).await;
                let passed = passed.inspect_err(|error| tracing::debug!(%error, "old locks stay"));
                (start_ts, passed.ok().flatten())
            };
            let mut passed = stream::iter(by_transaction).map(pass).buffer_unordered(TRANSACTIONS);
            while let Some((start_ts, passed)) = passed.next().await {
                if passed.is_some_and(|it| it.is_alive && it.is_above) {
                    self.pushes().0.insert(start_ts, ts);
                }
                asked.extend(passed.is_none_or(|it| it.is_alive).then_some(start_ts));
            }
            let Some(next) = next else { return };
            range.start = next;
        }
    }

    /// A cluster of API V2 may hold TiDB's keys without a keyspace too.
    fn has_keyspace(&self, lock: &LockInfo) -> bool {
        self.txn.store().api_version() == txn::ApiVersion::V2 && lock.key.starts_with(b"x")
    }

    /// The first locks from before `ts` that may become changes, but those of the `asked`
    /// transactions, and where the next page begins.
    async fn page(
        &self,
        region: &Region,
        range: &KeyRange,
        ts: TimeStamp,
        asked: &mut BTreeSet<TimeStamp>,
    ) -> Option<(Vec<LockInfo>, Option<bytes::Bytes>)> {
        let (region, range, skipped) = (region.clone(), range.clone(), std::mem::take(asked));
        let engine = self.txn.store().engine().clone();
        let find = move || {
            let is_wanted = |lock: &Lock| {
                matches!(lock.kind, LockKind::Put | LockKind::Delete)
                    && lock.start_ts < ts
                    && !skipped.contains(&lock.start_ts)
            };
            let snapshot = engine.snapshot();
            let reader = Reader::new(&*snapshot, &region);
            (reader.scan_locks(&range, PAGE_LOCKS, |_, lock| is_wanted(lock)), skipped)
        };
        let found;
        (found, *asked) = self.txn.runtime().block(find).await?;
        let found = found.inspect_err(|error| tracing::debug!(%error, "old locks stay")).ok()?;
        let info = |(key, lock)| wire::key_error(&KeyError::locked(&key, lock)).locked;
        Some((
            found.locks.into_iter().filter_map(info).collect(),
            found.next.map(|key| key.region()),
        ))
    }
}
