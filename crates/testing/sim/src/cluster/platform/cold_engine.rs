//! An engine whose cache lacks some of the keys, so that reads take both ways: on the thread that
//! took the request, and on one that may wait for the disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::KeyRange;
use bytes::Bytes;
use storage::engine::{
    Cached, Cf, DamagedFile, Engine, EngineError, EngineProperties, GarbageRule, MemoryEngine,
    Sizes, Snapshot, SstWriter, WriteBatch,
};

/// One look into the cache in so many finds nothing.
const MISSES: u64 = 3;

pub(crate) struct ColdEngine {
    inner: MemoryEngine,
    looks: AtomicU64,
}

impl ColdEngine {
    pub(crate) fn new(inner: MemoryEngine) -> Self {
        Self { inner, looks: AtomicU64::new(0) }
    }
}

impl Engine for ColdEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.inner.get(cf, key)
    }

    fn get_if_cached(&self, cf: Cf, key: &[u8]) -> Result<Cached, EngineError> {
        match self.looks.fetch_add(1, Ordering::Relaxed) % MISSES {
            0 => Ok(Cached::Unknown),
            _ => self.inner.get_if_cached(cf, key),
        }
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.inner.snapshot()
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), EngineError> {
        self.inner.write(batch)
    }

    fn last_write(&self) -> u64 {
        self.inner.last_write()
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.inner.sync()
    }

    fn try_sync(&self, write: u64) -> Result<bool, EngineError> {
        self.inner.try_sync(write)
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.inner.flush()
    }

    fn delete_files_in_range(&self, cf: Cf, range: &KeyRange) -> Result<(), EngineError> {
        self.inner.delete_files_in_range(cf, range)
    }

    fn compact_range(&self, cf: Cf, range: &KeyRange) -> Result<(), EngineError> {
        self.inner.compact_range(cf, range)
    }

    fn ingest(&self, cf: Cf, files: &[PathBuf]) -> Result<(), EngineError> {
        self.inner.ingest(cf, files)
    }

    fn sst_writer(&self, cf: Cf, path: &Path) -> Result<Box<dyn SstWriter>, EngineError> {
        self.inner.sst_writer(cf, path)
    }

    fn garbage(&self) -> Arc<dyn GarbageRule> {
        self.inner.garbage()
    }

    fn approximate_size(&self, cf: Cf, range: &KeyRange) -> Result<u64, EngineError> {
        self.inner.approximate_size(cf, range)
    }

    fn logical_sizes(&self, cf: Cf, range: &KeyRange) -> Result<Sizes, EngineError> {
        self.inner.logical_sizes(cf, range)
    }

    fn properties(&self) -> EngineProperties {
        self.inner.properties()
    }

    fn damage(&self) -> Vec<EngineError> {
        self.inner.damage()
    }

    fn examine(&self, file: &Path) -> Result<Option<DamagedFile>, EngineError> {
        self.inner.examine(file)
    }

    fn remove_damaged(&self, file: &DamagedFile) -> Result<bool, EngineError> {
        self.inner.remove_damaged(file)
    }
}
