//! The node's subscriptions at the stores. A feed fills a log for as long as a watch holds it.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use base::{KeyRange, TimeStamp};
use client::{Link, WatchEvent};
use node::memory::MemoryBudget;
use tokio::sync::{Notify, Semaphore, SemaphorePermit, oneshot};

use super::event::{Batch, Event, Kind};
use super::log::{Log, RETENTION_MS};
use crate::cluster::{Db, Watch};
use crate::error::{ApiError, Code};

/// Beyond so many feeds, a new one covers its whole keyspace, and so is the last there.
const FEEDS_MAX: usize = 32;

/// Watches that read the past at a time. Others wait for their turn.
const CATCH_UPS_MAX: usize = 32;
/// Each needs so much of the memory limit: it has its own copies of commits, which may be large.
const CATCH_UP_BYTES: u64 = 128 << 20;

/// A subscription's waiting changes have this part of the memory limit, and at most so many bytes.
const PENDING: (u64, usize) = (512, 32 << 20);
/// The same for a feed's log.
const RETAINED: (u64, usize) = (1_024, 4 << 20);

pub(super) struct Feeds {
    open: Mutex<Vec<Weak<Feed>>>,
    catch_ups: Semaphore,
    memory: MemoryBudget,
}

pub(super) struct Feed {
    keyspace: u32,
    range: KeyRange,
    log: Mutex<Log>,
    failure: OnceLock<ApiError>,
    /// Dropping it ends the feed's task.
    _wanted: oneshot::Sender<()>,
}

impl Feeds {
    pub(super) fn new(memory: MemoryBudget) -> Self {
        Self { open: Mutex::default(), catch_ups: Semaphore::new(CATCH_UPS_MAX), memory }
    }

    /// A feed with all keys of `range`. A new one extends to region boundaries, to be shared.
    pub(super) async fn covering(
        &self,
        db: &Db,
        keyspace: u32,
        range: &KeyRange,
        from: TimeStamp,
        now: TimeStamp,
    ) -> Result<Arc<Feed>, ApiError> {
        let mut wide = db.region_around(&range.start).await?;
        if !wide.covers(range) {
            wide.end = range.end.clone();
        }
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|feed| feed.upgrade().is_some_and(|feed| feed.failure.get().is_none()));
        let covers = |feed: &Arc<Feed>| feed.keyspace == keyspace && feed.range.covers(range);
        if let Some(feed) = open.iter().filter_map(Weak::upgrade).find(covers) {
            return Ok(feed);
        }
        let range = if open.len() < FEEDS_MAX { wide } else { KeyRange::all() };
        // A long past would delay the watches that join.
        let start = if now.physical_ms() - from.physical_ms() < RETENTION_MS { from } else { now };
        let subscription = self.subscribe(db, &range, start);
        let (log, (wanted, unwanted)) = (Mutex::new(Log::new(start)), oneshot::channel());
        let feed =
            Arc::new(Feed { keyspace, range, log, failure: OnceLock::new(), _wanted: wanted });
        open.push(Arc::downgrade(&feed));
        let fill =
            fill(Arc::downgrade(&feed), subscription, self.memory.part(RETAINED.0, RETAINED.1));
        db.link().spawn(Box::pin(async move {
            tokio::select! {
                () = fill => {}
                _ = unwanted => {}
            }
        }));
        Ok(feed)
    }

    pub(super) async fn turn_to_catch_up(&self) -> SemaphorePermit<'_> {
        let at_once = self.memory.part(CATCH_UP_BYTES, CATCH_UPS_MAX).max(2);
        self.catch_ups
            .acquire_many(CATCH_UPS_MAX.div_ceil(at_once) as u32)
            .await
            .expect("the semaphore is never closed")
    }

    pub(super) fn subscribe(&self, db: &Db, range: &KeyRange, from: TimeStamp) -> Subscription {
        let bytes = self.memory.part(PENDING.0, PENDING.1);
        let watch = db.watch(&range.start, &range.end, from).with_memory(bytes);
        Subscription { db: db.clone(), watch }
    }
}

async fn fill(feed: Weak<Feed>, mut subscription: Subscription, bytes_max: usize) {
    loop {
        let batch = subscription.next().await;
        let Some(feed) = feed.upgrade() else { return };
        match batch {
            Ok(batch) => feed.log().append(batch, bytes_max),
            Err(error) => {
                // The cause may concern other keys or an earlier start, so each watch may retry.
                feed.failure.get_or_init(|| Code::Unavailable.because(error.message));
                return feed.log().wake_all();
            }
        }
    }
}

impl Feed {
    pub(super) fn reaches_back_to(&self, from: TimeStamp) -> bool {
        self.log().reaches_back_to(from)
    }

    /// `None`: the log does not reach back to `from`.
    pub(super) fn join(&self, range: &KeyRange, from: TimeStamp) -> Option<Reader<'_>> {
        let wake = Arc::new(Notify::new());
        let id = self.log().join(range.clone(), from, wake.clone())?;
        Some(Reader { feed: self, id, wake })
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A watcher's position in a feed.
pub(super) struct Reader<'a> {
    feed: &'a Feed,
    id: u64,
    wake: Arc<Notify>,
}

impl Reader<'_> {
    /// The events that wait, if any. `None`: the reader has fallen behind.
    pub(super) fn take(&self) -> Result<Option<Batch>, ApiError> {
        match self.feed.failure.get() {
            Some(failure) => Err(failure.clone()),
            None => Ok(self.feed.log().take(self.id)),
        }
    }

    pub(super) async fn woken(&self) {
        self.wake.notified().await;
    }
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        self.feed.log().leave(self.id);
    }
}

/// The changes of a range, from checkpoint to checkpoint.
pub(super) struct Subscription {
    db: Db,
    watch: Watch,
}

impl Subscription {
    pub(super) async fn next(&mut self) -> Result<Batch, ApiError> {
        let mut events = Vec::new();
        loop {
            match self.watch.next().await? {
                WatchEvent::Checkpoint(checkpoint) => return Ok(Batch { events, checkpoint }),
                WatchEvent::Commit(commit) => {
                    events.push(Event { ts: commit.commit_ts, kind: Kind::Commit(commit.changes) });
                }
                WatchEvent::RangeDeleted { start, end, ts }
                | WatchEvent::RangeImported { start, end, ts } => {
                    events.push(Event { ts, kind: Kind::Reset(KeyRange { start, end }) });
                }
                // A stall. If this node is cut off, its clients should move to another.
                _ => drop(self.db.timestamp().await?),
            }
        }
    }
}
