//! The change feed of a store: committed changes, and how far they are complete.
//!
//! ```text
//!   applier ── tap ──▶ subscriber: scan, then live changes, from one cut ──┬─▶ polls  our watches
//!                         ▲  tracks the locks of its subscriptions         └─▶ cdc    TiCDC
//!   resolved_ts: timestamp ─ close ─ confirm leaders ──▶ resolved below the oldest lock
//! ```
//!
//! | module | subject |
//! | --- | --- |
//! | `subscriber`, `subscriptions`, `subscription` | what a client follows here, and its events |
//! | `resolved_ts`, `leaders` | timestamps up to which the regions led here are complete |
//! | `overdue` | old locks, which would hold a subscriber back |
//! | `polls`, `cdc` | the two protocols; the holds of named watches |
//!
//! Invariants:
//! 1. No change comes at or below a timestamp that its subscription was told as resolved.
//! 2. A subscription ends with its leader's term, with its region's range, and wherever changes
//!    could be missing. The client subscribes again from its resolved timestamp.
//! 3. Without a subscriber nothing runs, and no write ever waits for a subscriber.
//!
//! Deleted and imported ranges come with the resolved timestamps, from [`node::pd::rewrites`].
//!
//! Layer `services`: may use `common`, `client`, `engine`, `logic`, `backup` and other services,
//! but nothing of `server`. Of the services it uses `node` and `kv`.
//!
//! Where to start: [`ChangeFeed`], then `subscriptions` and `resolved_ts`.

pub mod cdc;
mod leaders;
mod overdue;
mod polls;
mod resolved_ts;
mod subscriber;
mod subscription;
mod subscriptions;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::future::BoxFuture;
use kv::FeedCalls;
use kv::old_locks::OldLocks;
use kv::txn::TxnService;
use node::{PlacementLink, StoreHandle};
use proto::kvrpcpb::{
    CheckLeaderRequest, CheckLeaderResponse, RawCoprocessorRequest, RawCoprocessorResponse,
};
use tokio::sync::watch;
use tonic::Status;

use self::overdue::Overdue;
use self::polls::Parked;
use self::resolved_ts::Round;

/// The feed of a store. Cheap to clone.
#[derive(Clone)]
pub struct ChangeFeed(Arc<Shared>);

struct Shared {
    link: PlacementLink,
    txn: TxnService,
    closed: watch::Receiver<bool>,
    /// Tells this start of the node from earlier starts.
    life: u64,
    /// The latest round, while rounds are run.
    rounds: Mutex<Option<watch::Sender<Arc<Round>>>>,
    parked: Mutex<Parked>,
    old_locks: OldLocks,
    overdue: Mutex<Overdue>,
}

impl ChangeFeed {
    /// Subscribers end when `closed` turns true.
    pub fn new(link: PlacementLink, txn: TxnService, closed: watch::Receiver<bool>) -> Self {
        let life = txn.runtime().wall_ms() << 20;
        let (rounds, parked, overdue) = Default::default();
        let old_locks = OldLocks::new(link.clone(), txn.clone());
        Self(Arc::new(Shared { link, txn, closed, life, rounds, parked, old_locks, overdue }))
    }

    fn store(&self) -> &StoreHandle {
        self.0.txn.store()
    }

    /// Returns when the node stops.
    async fn closed(&self) {
        let _ = self.0.closed.clone().wait_for(|is_closed| *is_closed).await;
    }
}

impl FeedCalls for ChangeFeed {
    fn poll(
        &self,
        request: RawCoprocessorRequest,
    ) -> BoxFuture<'_, Result<RawCoprocessorResponse, Status>> {
        Box::pin(self.answer(request))
    }

    fn check_leaders(&self, request: &CheckLeaderRequest) -> CheckLeaderResponse {
        self.answer_claims(request)
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
