//! Flushes the engine's in-memory data to files while the store receives no writes.
//!
//! Written data stay in lists in memory until there is enough for a file. A scan of a file costs
//! less than a scan of such a list. After the flush the memory is free for others, a restart has
//! nothing to replay, and the engine's log is on again.
//!
//! The same looks notice RocksDB's own flushes and compactions that fail.

use std::time::Duration;

use runtime::Task;
use storage::engine::EngineErrorKind;

use crate::local_store::handle::StoreHandle;
use crate::metrics::jobs::BackgroundJob;

/// Time between two looks.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Less than this above the size of empty lists is not worth a file.
const FILE_BYTES_MIN: u64 = 3 << 20;

/// A store that is left alone writes less than this between two looks.
const QUIET_BYTES: u64 = 256 << 10;

/// RocksDB tries a failed compaction again within seconds: after so many looks without an error it
/// has succeeded.
const CALM_LOOKS: u32 = 6;

/// The task that flushes an idle store.
pub fn task(store: StoreHandle) -> Task {
    Box::pin(async move {
        let mut written = Written::default();
        let mut errors = BackgroundErrors::default();
        let (jobs, now) = (store.metrics().jobs(), || store.runtime().now());
        loop {
            store.runtime().sleep(LOOK_INTERVAL).await;
            let properties = store.engine().properties();
            // A full disk has its own report.
            if let Some(has_failed) = errors.look(properties.background_errors) {
                let cause = "a flush or compaction of RocksDB has failed; the log has the cause";
                let error = (has_failed && !store.views().is_disk_full()).then_some(cause);
                jobs.tried(BackgroundJob::Compaction, None, error, now());
            }
            if written.is_quiet(properties.memtable_bytes) {
                let engine = store.engine().clone();
                let Some(flushed) = store.runtime().block(move || engine.flush()).await else {
                    return;
                };
                match &flushed {
                    Ok(()) => written.empty = store.engine().properties().memtable_bytes,
                    // The next look tries again.
                    Err(error) => tracing::debug!(%error, "the engine was not flushed"),
                }
                let error = flushed.err().filter(|error| error.kind != EngineErrorKind::Full);
                jobs.tried(BackgroundJob::Flush, None, error, now());
            }
        }
    })
}

/// RocksDB's count of failed flushes and compactions, as of the last look.
#[derive(Default)]
struct BackgroundErrors {
    count: u64,
    calm_looks: u32,
}

impl BackgroundErrors {
    /// Whether background work has failed since the last look; `None` if it is too early to say no.
    fn look(&mut self, count: u64) -> Option<bool> {
        let has_failed = count > std::mem::replace(&mut self.count, count);
        self.calm_looks = if has_failed { 0 } else { self.calm_looks.saturating_add(1) };
        (has_failed || self.calm_looks >= CALM_LOOKS).then_some(has_failed)
    }
}

/// The sizes of the engine's lists at earlier looks.
#[derive(Default)]
struct Written {
    last: u64,
    /// The size after the last flush. Empty lists take more with a larger write buffer.
    empty: u64,
}

impl Written {
    /// Whether writes have stopped and left enough for a file, now that the lists have `bytes`.
    fn is_quiet(&mut self, bytes: u64) -> bool {
        let before = std::mem::replace(&mut self.last, bytes);
        self.empty = self.empty.min(bytes);
        bytes - self.empty >= FILE_BYTES_MIN && bytes.abs_diff(before) < QUIET_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_are_flushed_once_writes_stop() {
        const MIB: u64 = 1 << 20;
        let mut written = Written::default();
        let looks = [1, 1, 9, 20, 7, 7, 1, 1].map(|mib| written.is_quiet(mib * MIB));
        assert_eq!(looks, [false, false, false, false, false, true, false, false]);
    }

    #[test]
    fn a_short_pause_between_failed_compactions_is_no_success() {
        let mut errors = BackgroundErrors::default();
        let looks = [1, 1, 3, 3, 3, 3, 3, 3, 3].map(|count| errors.look(count));
        assert_eq!(looks[..3], [Some(true), None, Some(true)]);
        assert_eq!(looks[7..], [None, Some(false)]);
    }

    #[test]
    fn large_empty_lists_are_not_flushed_again() {
        const MIB: u64 = 1 << 20;
        let mut written = Written { last: 0, empty: 9 * MIB };
        let looks = [9, 9, 10, 10, 13, 13].map(|mib| written.is_quiet(mib * MIB));
        assert_eq!(looks, [false, false, false, false, false, true]);
    }
}
