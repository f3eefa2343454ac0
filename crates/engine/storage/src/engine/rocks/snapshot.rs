//! A snapshot of RocksDB.

use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{ReadOptions, ReadTier};
use self_cell::self_cell;

use super::Shared;
use super::cursor::RocksCursor;
use super::locks::LockFilter;
use crate::engine::{Cf, Cursor, EngineError, IterOptions, Snapshot};

/// A cursor that must not wait gives up after so many deleted or older records in a row: about a
/// millisecond. RocksDB then reports `Incomplete`, as for a block that is not cached.
const IN_MEMORY_SKIPS_MAX: u64 = 4_096;

/// A snapshot, and the options that make a read see it. The options name the snapshot without
/// borrowing it, so they come first: fields are dropped in order.
struct View<'db> {
    reads: ReadOptions,
    snapshot: rocksdb::Snapshot<'db>,
}

self_cell! {
    struct Pinned {
        owner: Arc<Shared>,
        #[covariant]
        dependent: View,
    }
}

pub(super) struct RocksSnapshot {
    pinned: Pinned,
    locks: Option<Arc<LockFilter>>,
}

impl RocksSnapshot {
    pub(super) fn of(shared: &Arc<Shared>) -> Self {
        let locks = shared.locks.filter();
        let pinned = Pinned::new(shared.clone(), |shared| {
            let snapshot = shared.db().snapshot();
            let mut reads = ReadOptions::default();
            reads.set_snapshot(&snapshot);
            View { reads, snapshot }
        });
        Self { pinned, locks: locks.filter(|locks| locks.is_kept_up()) }
    }

    /// RocksDB's number of the last write that the snapshot sees.
    pub(super) fn sequence(&self) -> u64 {
        let sequence = self.pinned.borrow_dependent().snapshot.sequence_number();
        sequence.expect("a plain database has snapshots")
    }

    fn shared(&self) -> &Shared {
        self.pinned.borrow_owner()
    }

    fn seen_by(&self, mut reads: ReadOptions) -> ReadOptions {
        reads.set_snapshot(&self.pinned.borrow_dependent().snapshot);
        reads
    }

    fn get_with(
        &self,
        cf: Cf,
        key: &[u8],
        reads: &ReadOptions,
    ) -> Result<Option<Bytes>, EngineError> {
        if cf == Cf::Lock && self.locks.as_ref().is_some_and(|locks| locks.lacks(key)) {
            return Ok(None);
        }
        let shared = self.shared();
        shared.get(cf, key, reads).map_err(|error| shared.fail("read from", error))
    }

    fn cursor(&self, cf: Cf, options: IterOptions, reads: ReadOptions) -> Box<dyn Cursor + '_> {
        Box::new(RocksCursor::open(self.shared(), cf, options, self.seen_by(reads)))
    }
}

impl Snapshot for RocksSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.get_with(cf, key, &self.pinned.borrow_dependent().reads)
    }

    fn get_aside(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let mut reads = self.seen_by(ReadOptions::default());
        reads.fill_cache(false);
        self.get_with(cf, key, &reads)
    }

    fn multi_get(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, EngineError> {
        self.shared().multi_get(cf, keys, &self.pinned.borrow_dependent().reads)
    }

    fn iter(&self, cf: Cf, options: IterOptions) -> Result<Box<dyn Cursor + '_>, EngineError> {
        Ok(self.cursor(cf, options, ReadOptions::default()))
    }

    fn iter_newer(
        &self,
        options: IterOptions,
        after: u64,
    ) -> Result<Box<dyn Cursor + '_>, EngineError> {
        let mut reads = ReadOptions::default();
        reads.set_table_filter(move |table| {
            table.num_range_deletions() > 0
                || shim::newest_version(table).is_none_or(|newest| newest > after)
        });
        Ok(self.cursor(Cf::Write, options, reads))
    }

    fn in_memory(&self) -> Option<Box<dyn Snapshot + '_>> {
        let mut reads = self.seen_by(ReadOptions::default());
        reads.set_read_tier(ReadTier::BlockCache);
        Some(Box::new(InMemory { of: self, reads }))
    }
}

/// A snapshot that reads no files.
struct InMemory<'a> {
    of: &'a RocksSnapshot,
    reads: ReadOptions,
}

impl Snapshot for InMemory<'_> {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.of.get_with(cf, key, &self.reads)
    }

    fn multi_get(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, EngineError> {
        self.of.shared().multi_get(cf, keys, &self.reads)
    }

    fn iter(&self, cf: Cf, options: IterOptions) -> Result<Box<dyn Cursor + '_>, EngineError> {
        let reads = || {
            let mut reads = ReadOptions::default();
            reads.set_read_tier(ReadTier::BlockCache);
            reads.set_max_skippable_internal_keys(IN_MEMORY_SKIPS_MAX);
            reads
        };
        let shared = self.of.shared();
        match RocksCursor::reused(shared, cf, &options, self.of.sequence(), reads) {
            Some(cursor) => Ok(Box::new(cursor)),
            None => Ok(self.of.cursor(cf, options, reads())),
        }
    }
}
