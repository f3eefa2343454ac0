//! A filter of the keys of family `lock`. Most keys that transactions read or write have no lock,
//! and a get of such a key then costs no search of RocksDB.
//!
//! A key is marked before it is written, and no mark is ever taken back. When many marks are stale,
//! a scan of the family builds a new filter:
//!
//! ```text
//!   writes mark   old ──────────┬─ old and new ──────────────────────┬─ new ──►
//!   the renewal                 └─► snapshot ─► scan ─► publish new ─┘
//! ```
//!
//! Invariant: a filter has every key that the family held at any time from the filter's publication
//! until it is retired. A snapshot uses a filter only if it was taken within that time.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::KeyRange;

use super::RocksEngine;
use crate::engine::{Cf, Engine, EngineError, IterOptions, Op, WriteBatch};

/// 512 KiB.
const BITS: u64 = 1 << 22;

/// A filter is renewed after so many puts and deletions. An eighth of its bits may be set by then.
pub(super) const CHANGES_MAX: u64 = BITS / 4;

pub(super) struct LockFilter {
    words: Box<[AtomicU64]>,
    /// Writes since the filter was built, and how many are due before the next.
    changes: AtomicU64,
    changes_max: AtomicU64,
    is_retired: AtomicBool,
}

impl LockFilter {
    fn new() -> Self {
        Self {
            words: (0..BITS / 64).map(|_| AtomicU64::new(0)).collect(),
            changes: AtomicU64::new(0),
            changes_max: AtomicU64::new(CHANGES_MAX),
            is_retired: AtomicBool::new(false),
        }
    }

    /// Whether the key has no lock for certain.
    pub(super) fn lacks(&self, key: &[u8]) -> bool {
        let (word, bit) = self.place(key);
        word.load(Ordering::Relaxed) & bit == 0
    }

    /// Whether all writes so far have marked this filter.
    pub(super) fn is_kept_up(&self) -> bool {
        !self.is_retired.load(Ordering::SeqCst)
    }

    /// RocksDB's write orders the mark before any snapshot that sees the key.
    fn mark(&self, key: &[u8]) {
        let (word, bit) = self.place(key);
        word.fetch_or(bit, Ordering::Relaxed);
    }

    fn retire(&self) {
        self.is_retired.store(true, Ordering::SeqCst);
    }

    fn is_stale(&self) -> bool {
        self.changes.load(Ordering::Relaxed) >= self.changes_max.load(Ordering::Relaxed)
    }

    fn place(&self, key: &[u8]) -> (&AtomicU64, u64) {
        let bit = u64::from(crc32fast::hash(key)) % BITS;
        (&self.words[(bit / 64) as usize], 1 << (bit % 64))
    }
}

/// The filters that a write marks. The write holds them until it has ended.
pub(super) type Marked = Arc<Vec<Arc<LockFilter>>>;

/// The filters of an engine. There is none until the first renewal.
#[derive(Default)]
pub(super) struct Locks {
    marked: Mutex<Marked>,
    published: Mutex<Option<Arc<LockFilter>>>,
    renewal: Mutex<Option<Renewal>>,
}

/// A new filter whose scan waits for the writes that have marked only the filters from `before`.
struct Renewal {
    new: Arc<LockFilter>,
    before: Marked,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Locks {
    /// The filter for a snapshot that is about to be taken. It serves if it is
    /// [kept up](LockFilter::is_kept_up) afterwards.
    pub(super) fn filter(&self) -> Option<Arc<LockFilter>> {
        lock(&self.published).clone()
    }

    /// Marks the locks of a batch that is about to be written.
    pub(super) fn mark(&self, batch: &WriteBatch) -> Option<Marked> {
        let (mut marked, mut changes) = (None, 0);
        for op in batch.iter() {
            let (Op::Put { cf: Cf::Lock, key, .. } | Op::Delete { cf: Cf::Lock, key }) = op else {
                continue;
            };
            let filters = marked.get_or_insert_with(|| lock(&self.marked).clone());
            if let Op::Put { .. } = op {
                filters.iter().filter(|it| it.is_kept_up()).for_each(|it| it.mark(key));
            }
            changes += 1;
        }
        for filter in marked.iter().flat_map(|filters| filters.iter()) {
            filter.changes.fetch_add(changes, Ordering::Relaxed);
        }
        marked
    }

    /// Before a write whose keys are not known. There is no filter until the next renewal.
    pub(super) fn mark_all(&self) -> Marked {
        let marked = lock(&self.marked).clone();
        marked.iter().for_each(|filter| filter.retire());
        marked
    }

    /// Has all later writes mark a new filter too.
    fn begin_renewal(&self) -> Renewal {
        let new = Arc::new(LockFilter::new());
        let both = Arc::new(self.filter().into_iter().chain([new.clone()]).collect());
        Renewal { new, before: std::mem::replace(&mut lock(&self.marked), both) }
    }
}

impl RocksEngine {
    /// Builds the filter of locks anew if there is none, or if it has become too full. To be called
    /// about once a second.
    pub fn fit_lock_filter(&self) -> Result<(), EngineError> {
        match self.shared.locks.filter() {
            Some(filter) if filter.is_kept_up() && !filter.is_stale() => Ok(()),
            _ => self.renew_lock_filter(),
        }
    }

    /// Leaves the rest to the next call while an earlier write goes on: that write may itself wait
    /// for the caller to make room on the disk.
    pub(super) fn renew_lock_filter(&self) -> Result<(), EngineError> {
        let locks = &self.shared.locks;
        let mut renewal = lock(&locks.renewal);
        let Renewal { new, before } = renewal.get_or_insert_with(|| locks.begin_renewal());
        if Arc::get_mut(before).is_none() {
            return Ok(());
        }
        let snapshot = self.snapshot();
        let mut cursor = snapshot.iter(Cf::Lock, IterOptions::sweep(KeyRange::all()))?;
        let mut found = 0;
        cursor.seek_to_first()?;
        while cursor.valid() {
            new.mark(cursor.key());
            found += 1;
            cursor.next()?;
        }
        // The scans of a huge transaction's locks cost no more than its writes.
        new.changes_max.fetch_max(found / 2, Ordering::Relaxed);
        if let Some(old) = lock(&locks.published).replace(new.clone()) {
            old.retire();
        }
        *renewal = None;
        Ok(())
    }
}
