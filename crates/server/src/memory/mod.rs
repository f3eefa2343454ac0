//! The memory of a node: the limit, its division into shares, and the behaviour above the limit.
//!
//! ```text
//!   machine, container, `memory-limit` ──► limit ──► shares: cache, write buffers
//!   memory in use ──► keeper ──► the cache shrinks; then calls are refused as busy
//! ```
//!
//! The cache takes memory only as it fills, so a high limit costs an idle node nothing. Large
//! requests and answers are counted between two measurements: see [`service::memory`].
//!
//! Files: `machine` reads the system's figures, `shares` and `keeper` decide.

mod keeper;
mod machine;
mod shares;

use std::time::Duration;

use service::memory::MemoryBudget;
use storage::engine::BlockCache;

use self::keeper::Keeper;
use crate::config::{ByteSize, Config, MemoryLimit, StorageConfig};

/// Time between two measurements. Large answers can use the headroom once in this time.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The limit of a container may be changed while it runs, and is read with every tenth measurement.
const LOOKS_A_LIMIT: u32 = 10;

pub(crate) use self::machine::resident;

/// Fills in what the configuration leaves to the machine, and tells of a limit that it does not
/// have. Where the system does not say what there is, sizes are those of a small machine.
pub(crate) fn size_caches(config: &mut Config) {
    let Some(available) = machine::available() else {
        return size_caches_embedded(&mut config.storage);
    };
    let limit = shares::limit(config.memory_limit, available);
    if matches!(config.memory_limit, MemoryLimit::Size(ByteSize(given)) if given > limit) {
        let given = config.memory_limit;
        let available_mib = available >> 20;
        let limit_mib = limit >> 20;
        tracing::warn!(%given, available_mib, limit_mib, "memory-limit is more than can be used");
    }
    config.memory_limit = MemoryLimit::Size(ByteSize(limit));
    shares::fill_in(&mut config.storage, limit);
}

/// The same for a store within another program, whose memory is not for it to divide.
pub(crate) fn size_caches_embedded(storage: &mut StorageConfig) {
    for (size, small) in [(&mut storage.block_cache_mib, 64), (&mut storage.write_buffer_mib, 32)] {
        if *size == 0 {
            *size = small;
        }
    }
}

/// Keeps a node within its limit.
pub(crate) struct MemoryWatch {
    /// None for data in memory.
    cache: Option<BlockCache>,
    cache_bytes: u64,
    limit: MemoryLimit,
    budget: MemoryBudget,
}

impl MemoryWatch {
    /// For a node with settled configuration.
    pub(crate) fn new(config: &Config, cache: Option<BlockCache>, budget: MemoryBudget) -> Self {
        let cache_bytes = u64::from(config.storage.block_cache_mib) << 20;
        Self { cache, cache_bytes, limit: config.memory_limit, budget }
    }

    /// Looks and acts until the node ends.
    pub(crate) async fn run(self) {
        let mut keeper = Keeper::new(self.cache_bytes);
        let mut looks = tokio::time::interval(LOOK_INTERVAL);
        let mut available = None;
        for look in (0..LOOKS_A_LIMIT).cycle() {
            looks.tick().await;
            if look == 0 {
                available = machine::available();
            }
            let (Some(in_use), Some(available)) = (machine::in_use(), available) else { return };
            let limit = shares::limit(self.limit, available);
            let before = keeper.cache();
            let refused = keeper.refuses();
            let cached = self.cache.as_ref().map_or(0, BlockCache::used);
            keeper.look(in_use, cached as u64, limit);
            if let Some(cache) = self.cache.as_ref().filter(|_| keeper.cache() != before) {
                cache.set_capacity(usize::try_from(keeper.cache()).unwrap_or(usize::MAX));
            }
            if keeper.refuses() != refused {
                let in_use_mib = in_use >> 20;
                let limit_mib = limit >> 20;
                match refused {
                    false => {
                        tracing::warn!(in_use_mib, limit_mib, "memory full, calls are refused")
                    }
                    true => tracing::info!(in_use_mib, limit_mib, "memory is free again"),
                }
            }
            self.budget.set(limit, keeper.headroom(in_use, cached as u64, limit));
        }
    }
}
