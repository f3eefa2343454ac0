//! Flushes the engine's in-memory data to files while the store receives no writes.
//!
//! Written data stay in up to a dozen lists in memory until there is enough for a file. Reads have
//! to look into each list, and a scan goes through all of them at once: in a file, 100 rows cost
//! less than half as much. The memory is free for others then, and a restart has nothing to replay.

use std::time::Duration;

use crate::runtime::Task;
use crate::store_handle::StoreHandle;

/// Time between two looks.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Less than this in memory is worth no file. Empty lists take about a quarter of it.
const FILE_BYTES_MIN: u64 = 4 << 20;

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
                if let Some(Err(error)) = store.runtime().block(move || engine.flush()).await {
                    // The engine tries again by itself once there is enough for a file.
                    tracing::debug!(%error, "what lies in memory was not written to files");
                }
            }
        }
    })
}

/// Bytes that the engine had in memory at the last look.
#[derive(Default)]
struct Written(u64);

impl Written {
    /// Whether nobody writes and there is enough for a file, now that there are so many bytes.
    fn is_quiet(&mut self, bytes: u64) -> bool {
        let before = std::mem::replace(&mut self.0, bytes);
        bytes >= FILE_BYTES_MIN && bytes.abs_diff(before) < QUIET_BYTES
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
}
