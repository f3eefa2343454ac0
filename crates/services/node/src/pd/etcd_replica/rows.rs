//! The ways from the index to a value on the disk.

use std::sync::Arc;

use base::RegionId;
use bytes::Bytes;
use placement::etcd::Rows;
use storage::engine::{Cached, Cf, Engine, EngineError, Snapshot};
use storage::keys::region_data_key;

/// The rows that the engine has in memory.
pub(super) struct CachedRows(pub(super) Arc<dyn Engine>);

/// The rows as they are.
pub(super) struct StoredRows(pub(super) Arc<dyn Engine>);

/// The rows as they were.
pub(super) struct PinnedRows(pub(super) Arc<dyn Snapshot>);

impl Rows for CachedRows {
    fn row(&self, key: &[u8]) -> Option<Bytes> {
        match self.0.get_if_cached(Cf::Default, &region_data_key(RegionId::SYSTEM, key)) {
            Ok(Cached::Known(row)) => row,
            // A read that may wait meets the error again, and reports it.
            Ok(Cached::Unknown) | Err(_) => None,
        }
    }
}

impl Rows for StoredRows {
    fn row(&self, key: &[u8]) -> Option<Bytes> {
        reported(key, self.0.get(Cf::Default, &region_data_key(RegionId::SYSTEM, key)))
    }
}

impl Rows for PinnedRows {
    fn row(&self, key: &[u8]) -> Option<Bytes> {
        reported(key, self.0.get(Cf::Default, &region_data_key(RegionId::SYSTEM, key)))
    }
}

fn reported(key: &[u8], row: Result<Option<Bytes>, EngineError>) -> Option<Bytes> {
    let report = |error: &EngineError| {
        tracing::error!(row = %key.escape_ascii(), %error, "a value of etcd's keys cannot be read");
    };
    row.inspect_err(report).ok()?
}
