//! How much memory a node may use, and how it is divided.

use crate::config::{ByteSize, MemoryLimit, StorageConfig};

const MIB: u64 = 1 << 20;

/// The most that a node uses, in hundredths of what there is. The rest is for the system's own
/// cache of files, and for others.
const PERCENT_MAX: u64 = 75;

/// A larger write buffer makes fewer and larger files, but a restart after a crash longer.
const WRITE_BUFFER_MIB_MAX: u32 = 32;

/// Bytes that a node may use where the machine or the container has `available`.
pub(super) fn limit(given: MemoryLimit, available: u64) -> u64 {
    let part = |percent: u64| available / 100 * percent;
    let wanted = match given {
        MemoryLimit::Size(ByteSize(bytes)) => bytes,
        MemoryLimit::Percent(percent) => part(percent.into()),
    };
    // Whole MiB, as people read it in `/config`.
    wanted.min(part(PERCENT_MAX)).max(MemoryLimit::BYTES_MIN) / MIB * MIB
}

/// Gives cache and write buffers their shares where the configuration names no sizes.
pub(super) fn fill_in(storage: &mut StorageConfig, limit: u64) {
    let mib = |bytes: u64| u32::try_from(bytes / MIB).unwrap_or(u32::MAX);
    if storage.block_cache_mib == 0 {
        storage.block_cache_mib = mib(limit / 5 * 3).min(1 << 20);
    }
    if storage.write_buffer_mib == 0 {
        // Up to five times as much is in memory while files are written.
        storage.write_buffer_mib = mib(limit / 64).min(WRITE_BUFFER_MIB_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn the_configured_limit_is_capped_at_three_quarters_of_the_memory() {
        let size = |bytes| MemoryLimit::Size(ByteSize(bytes));
        assert_eq!(limit(MemoryLimit::Percent(25), 100 * GIB), 25 * GIB);
        assert_eq!(limit(size(2 * GIB), 24 * GIB), 2 * GIB);
        for too_much in [size(80 * GIB), MemoryLimit::Percent(100)] {
            assert_eq!(limit(too_much, 100 * GIB), 75 * GIB);
        }
        assert_eq!(limit(MemoryLimit::Percent(75), 100 * MIB), MemoryLimit::BYTES_MIN);
    }

    #[test]
    fn sizes_that_are_given_stay_and_the_others_follow_from_the_limit() {
        let shares = |limit, block_cache_mib, write_buffer_mib| {
            let mut storage =
                StorageConfig { block_cache_mib, write_buffer_mib, ..Default::default() };
            fill_in(&mut storage, limit);
            (storage.block_cache_mib, storage.write_buffer_mib)
        };
        assert_eq!(shares(10 * GIB, 0, 0), (6_144, 32));
        assert_eq!(shares(512 * MIB, 0, 0), (307, 8));
        assert_eq!(shares(10 * GIB, 7, 5), (7, 5));
    }
}
