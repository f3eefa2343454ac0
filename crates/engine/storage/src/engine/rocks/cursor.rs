//! A cursor over a snapshot of RocksDB.
//!
//! To open a cursor costs more than to find a key, so the cursors with which transactions look for
//! versions in memory are used again. RocksDB's C interface renews a cursor only to the newest
//! state, which is the state of a snapshot if nothing was written since the snapshot was taken.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rocksdb::{DBRawIterator, ReadOptions};
use self_cell::self_cell;

use super::{Opened, RocksEngine, Shared};
use crate::engine::{Cf, Cursor, EngineError, IterOptions, KeyValue};

self_cell! {
    struct Iter {
        owner: Arc<Opened>,
        #[covariant]
        dependent: DBRawIterator,
    }
}

/// Cursors that wait for their next use: at most as many as were in use at once.
#[derive(Default)]
pub(super) struct IdleCursors(Mutex<Vec<Iter>>);

impl IdleCursors {
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.all().len()
    }

    fn all(&self) -> MutexGuard<'_, Vec<Iter>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RocksEngine {
    /// Frees the memtables and files that idle cursors hold. To be called several times a second.
    pub fn close_idle_cursors(&self) {
        let idle = std::mem::take(&mut *self.shared.idle_cursors.all());
        drop(idle);
    }
}

pub(super) struct RocksCursor<'a> {
    /// `None` only while the cursor is dropped.
    iter: Option<Iter>,
    shared: &'a Shared,
    is_reused: bool,
}

impl<'a> RocksCursor<'a> {
    pub(super) fn open(
        shared: &'a Shared,
        cf: Cf,
        options: IterOptions,
        mut reads: ReadOptions,
    ) -> Self {
        reads.set_iterate_lower_bound(options.range.start);
        if !options.range.end.is_empty() {
            reads.set_iterate_upper_bound(options.range.end);
        }
        reads.fill_cache(options.fill_cache);
        reads.set_prefix_same_as_start(options.only_versions);
        if options.readahead_bytes > 0 {
            reads.set_readahead_size(options.readahead_bytes);
        }
        let iter = Iter::new(shared.opened.clone(), |opened| {
            opened.borrow_owner().raw_iterator_cf_opt(opened.borrow_dependent()[cf as usize], reads)
        });
        Self { iter: Some(iter), shared, is_reused: false }
    }

    /// A cursor that is used again, if it is of that kind and the open snapshot with this
    /// `sequence` is the newest state. `reads` are the same in all calls, and name no snapshot.
    pub(super) fn reused(
        shared: &'a Shared,
        cf: Cf,
        options: &IterOptions,
        sequence: u64,
        reads: impl FnOnce() -> ReadOptions,
    ) -> Option<Self> {
        let is_newest = || shared.db().latest_sequence_number() == sequence;
        let versions = IterOptions { only_versions: true, ..IterOptions::default() };
        if cf != Cf::Write || *options != versions || !is_newest() {
            return None;
        }
        let idle = shared.idle_cursors.all().pop();
        let mut cursor = match idle {
            Some(mut iter) => {
                iter.with_dependent_mut(|_, iter| iter.refresh()).ok()?;
                Self { iter: Some(iter), shared, is_reused: true }
            }
            None => Self::open(shared, cf, versions, reads()),
        };
        cursor.is_reused = true;
        is_newest().then_some(cursor)
    }

    fn iter(&self) -> &DBRawIterator<'_> {
        self.iter.as_ref().expect("the cursor is not dropped").borrow_dependent()
    }

    fn go(&mut self, step: impl FnOnce(&mut DBRawIterator<'_>)) {
        let iter = self.iter.as_mut().expect("the cursor is not dropped");
        iter.with_dependent_mut(|_, iter| step(iter));
    }

    /// Whether it arrived somewhere. Nowhere may be the end of the keys or a failed read.
    fn arrived(&self) -> Result<bool, EngineError> {
        if self.iter().valid() {
            return Ok(true);
        }
        self.iter().status().map_err(|error| self.shared.fail("read from", error))?;
        Ok(false)
    }
}

impl Drop for RocksCursor<'_> {
    fn drop(&mut self) {
        if self.is_reused && self.iter().status().is_ok() {
            self.shared.idle_cursors.all().extend(self.iter.take());
        }
    }
}

impl Cursor for RocksCursor<'_> {
    fn seek(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        self.go(|iter| iter.seek(key));
        self.arrived()
    }

    fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        self.go(|iter| iter.seek_for_prev(key));
        self.arrived()
    }

    fn seek_to_first(&mut self) -> Result<bool, EngineError> {
        self.go(|iter| iter.seek_to_first());
        self.arrived()
    }

    fn seek_to_last(&mut self) -> Result<bool, EngineError> {
        self.go(|iter| iter.seek_to_last());
        self.arrived()
    }

    fn next(&mut self) -> Result<bool, EngineError> {
        self.go(|iter| iter.next());
        self.arrived()
    }

    fn next_pair(&mut self) -> Result<Option<KeyValue<'_>>, EngineError> {
        self.go(|iter| iter.next());
        match self.iter().item() {
            None => self.arrived().map(|_| None),
            pair => Ok(pair),
        }
    }

    fn prev(&mut self) -> Result<bool, EngineError> {
        self.go(|iter| iter.prev());
        self.arrived()
    }

    fn valid(&self) -> bool {
        self.iter().valid()
    }

    fn key(&self) -> &[u8] {
        self.iter().key().expect("the cursor stands on a key")
    }

    fn value(&self) -> &[u8] {
        self.iter().value().expect("the cursor stands on a key")
    }
}
