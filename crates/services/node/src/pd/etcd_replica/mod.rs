//! etcd's keys at a replica of the system region, whether it leads or not.
//!
//! ```text
//!   applier ── SystemFeed ──> indexer ── publish ──> EtcdReplica ──┬─> reads, hashes, snapshots
//!                                                                  ├─> the watches concerned
//!                                                                  └─> the placement driver
//! ```
//!
//! The indexer is the only writer of the index, and takes whole entries, so every published state
//! is one that the log has had. A new leader has nothing to load. The indexer also logs the
//! warnings that the space for etcd's keys runs out.

mod indexer;
mod rows;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::lock::Lock;
use placement::etcd::{EtcdKeys, Limits, Watchers, Woken};
use tokio::sync::{Notify, watch};

use self::rows::{CachedRows, PinnedRows, StoredRows};
use crate::local_store::handle::StoreHandle;

/// Why the node has no keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoKeys {
    /// The node has no replica, or stops.
    Absent,
    /// The index is being made, or a snapshot is replacing the rows.
    Loading,
    /// A row cannot be read, for this reason.
    Broken(String),
}

/// The keys of this node's replica. Cheap to clone.
#[derive(Clone)]
pub struct EtcdReplica(Arc<Shared>);

struct Shared {
    store: StoreHandle,
    published: Lock<Published>,
    /// How many changes of the feed are in the published keys.
    taken: watch::Sender<u64>,
    /// How many calls this node has passed on to the leader, ...
    passed: AtomicU64,
    /// ... and how many of them are known to be in the index here.
    seen: AtomicU64,
}

/// Under one lock, because the news of a watch are true for these keys only.
struct Published {
    keys: Result<EtcdKeys, NoKeys>,
    limits: Limits,
    progress_interval: Duration,
    watchers: Watchers,
    streams: BTreeMap<u64, Arc<Notify>>,
    last_stream: u64,
    /// Grows when all streams have to look at their progress.
    round: u64,
}

/// The replica as a stream of watches sees it, under the lock.
pub struct Moment<'a> {
    /// The keys as last published, or why there are none.
    pub keys: &'a Result<EtcdKeys, NoKeys>,
    /// Which watches a write concerns.
    pub watchers: &'a mut Watchers,
    /// Grows when all streams have to look at their progress.
    pub round: u64,
}

impl EtcdReplica {
    /// No keys, until the [indexer](Self::index) runs.
    pub(crate) fn new(store: StoreHandle) -> Self {
        let published = Published {
            keys: Err(NoKeys::Absent),
            limits: Limits::default(),
            progress_interval: placement::etcd::PROGRESS_INTERVAL,
            watchers: Watchers::default(),
            streams: BTreeMap::new(),
            last_stream: 0,
            round: 0,
        };
        let published = Lock::new("etcd's keys", published);
        let (passed, seen) = Default::default();
        Self(Arc::new(Shared { store, published, taken: watch::Sender::new(0), passed, seen }))
    }

    /// The keys as far as the index has come. A call on them never waits: see
    /// [`pinned`](Self::pinned).
    pub fn keys(&self) -> Result<EtcdKeys, NoKeys> {
        self.0.published.lock().keys.clone()
    }

    /// Whether there are keys.
    pub fn is_ready(&self) -> bool {
        self.0.published.lock().keys.is_ok()
    }

    /// The keys with all that the replica had applied at the call. Waits while they are loaded.
    pub async fn current(&self) -> Result<EtcdKeys, NoKeys> {
        let sent = self.0.store.views().system_feed().sent();
        if *self.0.taken.borrow() < sent {
            let _ = self.changes().wait_for(|taken| *taken >= sent).await;
        }
        self.loaded().await
    }

    /// The keys, once they are loaded.
    pub async fn loaded(&self) -> Result<EtcdKeys, NoKeys> {
        let mut keys = self.keys();
        while keys.as_ref().err() == Some(&NoKeys::Loading) {
            let mut changes = self.changes();
            keys = self.keys();
            if keys.as_ref().err() == Some(&NoKeys::Loading) {
                changes.changed().await.expect("this struct has the sender");
            }
        }
        keys
    }

    /// Notes that the leader has answered a call which this node passed on.
    pub fn passed_on(&self) {
        self.0.passed.fetch_add(1, Ordering::SeqCst);
    }

    /// The count of those calls, if the index may lack some of their writes.
    pub fn unseen_writes(&self) -> Option<u64> {
        let passed = self.0.passed.load(Ordering::SeqCst);
        (self.0.seen.load(Ordering::SeqCst) < passed).then_some(passed)
    }

    /// The index has caught up since so many calls were passed on.
    pub fn saw_writes(&self, passed: u64) {
        self.0.seen.fetch_max(passed, Ordering::SeqCst);
    }

    /// Told whenever the keys may have changed.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.taken.subscribe()
    }

    /// The same keys for a thread that may wait. Later sweeps leave their values readable, so the
    /// engine keeps garbage for as long as they live.
    pub fn pinned(&self, keys: EtcdKeys) -> EtcdKeys {
        keys.patient(Arc::new(PinnedRows(self.0.store.engine().snapshot())))
    }

    /// The same keys for the placement driver, which keeps them for long. No sweep runs beside its
    /// writes.
    pub(crate) fn unpinned(&self, keys: EtcdKeys) -> EtcdKeys {
        keys.patient(Arc::new(StoredRows(self.0.store.engine().clone())))
    }

    /// The same keys for a thread that must not wait.
    pub fn quick(&self, keys: EtcdKeys) -> EtcdKeys {
        keys.quick(Arc::new(CachedRows(self.0.store.engine().clone())))
    }

    /// The bounds of this node.
    pub fn limits(&self) -> Limits {
        self.0.published.lock().limits
    }

    /// See [`PlacementHost::limit_etcd`](crate::pd::host::PlacementHost::limit_etcd).
    pub(crate) fn set_limits(&self, limits: Limits) {
        let mut published = self.0.published.lock();
        published.limits = limits;
        published.keys.iter_mut().for_each(|keys| keys.limits = limits);
    }

    /// Sets after how long a silence the watches of new streams hear of progress, if they ask.
    pub fn set_progress_interval(&self, interval: Duration) {
        self.0.published.lock().progress_interval = interval;
    }

    /// After how long a silence the watches of new streams hear of progress, if they ask.
    pub fn progress_interval(&self) -> Duration {
        self.0.published.lock().progress_interval
    }

    /// How many streams and watches there are.
    pub fn watch_counts(&self) -> (usize, usize) {
        let published = self.0.published.lock();
        (published.streams.len(), published.watchers.count())
    }

    /// Numbers a stream of watches, which `wake` tells of news until it is
    /// [closed](Self::close_stream).
    pub fn open_stream(&self, wake: Arc<Notify>) -> u64 {
        let mut published = self.0.published.lock();
        published.last_stream += 1;
        let stream = published.last_stream;
        published.streams.insert(stream, wake);
        stream
    }

    /// Forgets a stream of watches, which is not woken any more.
    pub fn close_stream(&self, stream: u64) {
        self.0.published.lock().streams.remove(&stream);
    }

    /// Runs `look` under the lock, so that no state is published meanwhile.
    pub fn look<T>(&self, look: impl FnOnce(Moment<'_>) -> T) -> T {
        let Published { keys, watchers, round, .. } = &mut *self.0.published.lock();
        look(Moment { keys, watchers, round: *round })
    }

    /// Shows the next state.
    fn publish(&self, mut keys: Result<EtcdKeys, NoKeys>, is_anew: bool) {
        let mut published = self.0.published.lock();
        keys.iter_mut().for_each(|keys| keys.limits = published.limits);
        let before = std::mem::replace(&mut published.keys, keys);
        let woken = published.concerned(is_anew);
        drop(published);
        woken.iter().for_each(|stream| stream.notify_one());
        drop(before);
    }

    /// Makes the next state of the present one, while readers wait. That copies no node of the
    /// index. Returns `false`, and does nothing, if somebody has the present state.
    fn change_in_place(&self, change: impl FnOnce(&mut EtcdKeys) -> Result<(), NoKeys>) -> bool {
        let mut published = self.0.published.lock();
        let Some(keys) = published.keys.as_mut().ok().filter(|keys| keys.is_only_copy()) else {
            return false;
        };
        if let Err(broken) = change(keys) {
            published.keys = Err(broken);
        }
        let woken = published.concerned(false);
        drop(published);
        woken.iter().for_each(|stream| stream.notify_one());
        true
    }
}

impl Published {
    /// The streams that the new keys concern. See [`Watchers::tell`].
    fn concerned(&mut self, is_anew: bool) -> Vec<Arc<Notify>> {
        match self.keys.as_ref().map_or(Woken::All, |keys| self.watchers.tell(keys, is_anew)) {
            Woken::Some(streams) if !is_anew => {
                streams.iter().filter_map(|stream| self.streams.get(stream).cloned()).collect()
            }
            _ => {
                self.round += 1;
                self.streams.values().cloned().collect()
            }
        }
    }
}
