//! Flushes the engine's in-memory data to files while the store receives no writes.
//!
//! Written data stay in lists in memory until there is enough for a file. A scan of a file costs
//! less than a scan of such a list. After the flush the memory is free for others, a restart has
//! nothing to replay, and the engine's log is on again.

use std::time::Duration;

use crate::local::handle::StoreHandle;
use crate::runtime::Task;

/// Time between two looks.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Less than this above the size of empty lists is not worth a file.
const FILE_BYTES_MIN: u64 = 3 << 20;

/// A store that is left alone writes less than this between two looks.
const QUIET_BYTES: u64 = 256 << 10;

/// The task that flushes an idle store.
pub fn task(store: StoreHandle) -> Task {
    Box::pin(async move {
        let mut written = Written::default();
        loop {
            store.runtime().sleep(LOOK_INTERVAL).await;
            if written.is_quiet(store.engine().properties().memtable_bytes) {
                let engine = store.engine().clone();
                match store.runtime().block(move || engine.flush()).await {
                    Some(Ok(())) => written.empty = store.engine().properties().memtable_bytes,
                    // The next look tries again.
                    Some(Err(error)) => tracing::debug!(%error, "the engine was not flushed"),
                    None => return,
                }
            }
        }
    })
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
    fn large_empty_lists_are_not_flushed_again() {
        const MIB: u64 = 1 << 20;
        let mut written = Written { last: 0, empty: 9 * MIB };
        let looks = [9, 9, 10, 10, 13, 13].map(|mib| written.is_quiet(mib * MIB));
        assert_eq!(looks, [false, false, false, false, false, true]);
    }
}
