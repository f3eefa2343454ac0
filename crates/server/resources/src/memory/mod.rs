//! The memory of a node: the limit, its division into shares, and the behaviour above the limit.
//!
//! ```text
//!   machine, container, `memory-limit` ──► limit ──► shares: cache, write buffers
//!   claims of calls ──► controller ──► the cache shrinks before the calls allocate
//!   memory in use ──► controller ──► the cache shrinks; then calls are refused as busy
//! ```
//!
//! The cache takes memory only as it fills, so a high limit costs an idle node nothing. Large
//! requests and answers claim their memory: see [`node::memory`].
//!
//! `config::machine` reads the system's figures, `config::budget` and `config::queues` divide the
//! limit, and `controller` decides while the node runs.

mod controller;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use config::machine::resident;
use config::{ByteSize, Config, Cores, MemoryLimit, StorageConfig};
use node::memory::MemoryBudget;
use storage::engine::BlockCache;

use self::controller::{MemoryController, is_far_above};

/// Time between two measurements.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The limit of a container may be changed while it runs, and is read with every tenth measurement.
const LOOKS_A_LIMIT: u32 = 10;

/// With huge pages each thread rounds each size of blocks up to 2 MiB or more, about 100 MiB in
/// all. Below this limit that memory is worth more than the speed.
const HUGE_PAGES_FROM: u64 = 1 << 30;

/// A node that began with small pages takes huge pages once it uses so much memory.
const IN_USE_FROM: u64 = 128 << 20;

/// Huge pages are forbidden only until the node is in use.
static BEGAN_SMALL: AtomicBool = AtomicBool::new(false);

/// To be called before a program starts the threads for so many cores. With huge pages each thread
/// would cost an idle node 200 KiB.
pub fn spare_idle_memory(cores: Cores) {
    if cores.places() > 1 {
        BEGAN_SMALL.store(config::machine::use_small_pages(true), Ordering::Relaxed);
    }
}

/// Fills in what the configuration leaves to the machine, and tells of a limit that it does not
/// have. Where the system does not say what there is, sizes are those of a small machine.
pub fn size_caches(config: &mut Config) {
    let Some(available) = config::machine::available() else {
        return size_caches_embedded(&mut config.storage);
    };
    let limit = config::budget::limit(config.memory_limit, available);
    for warning in config.memory_warnings() {
        tracing::warn!("{warning}");
    }
    config.memory_limit = MemoryLimit::Size(ByteSize(limit));
    config::budget::fill_in(&mut config.storage, limit);
}

/// The same for a store within another program, whose memory is not for it to divide.
pub fn size_caches_embedded(storage: &mut StorageConfig) {
    for (size, small) in [(&mut storage.block_cache_mib, 64), (&mut storage.write_buffer_mib, 32)] {
        if *size == 0 {
            *size = small;
        }
    }
}

/// Makes the allocator give freed memory back to the system. Set only by a program whose memory is
/// its nodes' to manage.
static GIVE_BACK: OnceLock<fn()> = OnceLock::new();

/// Tells the nodes of this process how to make the allocator give freed memory back to the system.
/// Without that, a node near its limit exceeds the limit by what the allocator keeps.
pub fn let_memory_go_back(give_back: fn()) {
    let _ = GIVE_BACK.set(give_back);
}

fn give_back() {
    GIVE_BACK.get().inspect(|give_back| give_back());
}

/// Keeps a node within its limit.
pub struct MemoryWatch {
    cache: Arc<Mutex<Cache>>,
    limit: MemoryLimit,
    budget: MemoryBudget,
}

/// The engine's cache, which shrinks at a regular look or for a claim.
struct Cache {
    /// None for data in memory.
    blocks: Option<BlockCache>,
    capacity: u64,
    keeper: MemoryController,
    limit: u64,
}

impl Cache {
    /// Measures the process, and makes room for the `claimed` bytes. Returns the headroom.
    fn look(&mut self, claimed: u64) -> Option<u64> {
        let mut in_use = resident()?;
        if in_use > IN_USE_FROM && BEGAN_SMALL.swap(false, Ordering::Relaxed) {
            config::machine::use_small_pages(false);
        }
        let is_tight = in_use.saturating_add(claimed) > self.limit;
        if is_tight {
            give_back();
            in_use = resident()?;
        }
        let refused = self.keeper.refuses();
        let cached = self.blocks.as_ref().map_or(0, BlockCache::used) as u64;
        self.keeper.look(in_use, cached, self.limit);
        let before = std::mem::replace(&mut self.capacity, self.keeper.cache(claimed));
        if let Some(blocks) = self.blocks.as_ref().filter(|_| self.capacity != before) {
            blocks.set_capacity(usize::try_from(self.capacity).unwrap_or(usize::MAX));
        }
        if is_tight {
            self.free_pages(claimed, cached);
        }
        let (in_use_mib, limit_mib) = (in_use >> 20, self.limit >> 20);
        match (refused, self.keeper.refuses()) {
            (false, true) => {
                tracing::warn!(in_use_mib, limit_mib, "memory full, calls are refused")
            }
            (true, false) if in_use > self.limit => {
                let advice = "raise memory-limit, or lower cores";
                tracing::warn!(in_use_mib, limit_mib, advice, "calls are taken above the limit");
            }
            (true, false) => tracing::info!(in_use_mib, limit_mib, "memory is free again"),
            _ => {}
        }
        Some(self.keeper.headroom(in_use, cached, self.limit))
    }

    /// Gives back the memory of the blocks that have left a cache of `cached` bytes. The blocks
    /// that stay may keep all of the allocator's pages; then the cache is emptied once.
    fn free_pages(&self, claimed: u64, cached: u64) {
        let Some(blocks) = self.blocks.as_ref().filter(|_| self.capacity < cached) else { return };
        give_back();
        if resident().is_some_and(|in_use| is_far_above(in_use + claimed, self.limit)) {
            blocks.set_capacity(0);
            blocks.set_capacity(usize::try_from(self.capacity).unwrap_or(usize::MAX));
            give_back();
        }
    }
}

/// Changes the size of a running node's cache.
pub struct CacheSize(Weak<Mutex<Cache>>);

impl CacheSize {
    /// Takes effect with the next measurement.
    pub fn set(&self, mib: u32) {
        let Some(cache) = self.0.upgrade() else { return };
        cache.lock().unwrap_or_else(PoisonError::into_inner).keeper.want(u64::from(mib) << 20);
    }
}

impl MemoryWatch {
    /// For a node with settled configuration.
    pub fn new(config: &Config, blocks: Option<BlockCache>, budget: MemoryBudget) -> Self {
        let is_small = |ByteSize(limit)| limit < HUGE_PAGES_FROM;
        if GIVE_BACK.get().is_some()
            && matches!(config.memory_limit, MemoryLimit::Size(size) if is_small(size))
        {
            config::machine::use_small_pages(true);
            BEGAN_SMALL.store(false, Ordering::Relaxed);
        }
        let capacity = u64::from(config.storage.block_cache_mib) << 20;
        let cache = Cache {
            blocks,
            capacity,
            keeper: MemoryController::new(capacity),
            limit: u64::MAX / 2,
        };
        let cache = Arc::new(Mutex::new(cache));
        let lender = Arc::downgrade(&cache);
        budget.lend_from(move |claimed| {
            if let Some(cache) = lender.upgrade() {
                cache.lock().unwrap_or_else(PoisonError::into_inner).look(claimed);
            }
        });
        Self { cache, limit: config.memory_limit, budget }
    }

    /// A handle for resizing the block cache, which does not keep the cache alive.
    pub fn cache_size(&self) -> CacheSize {
        CacheSize(Arc::downgrade(&self.cache))
    }

    /// Looks and acts until the node ends.
    pub async fn run(self) {
        let mut looks = tokio::time::interval(LOOK_INTERVAL);
        let mut available = None;
        for look in (0..LOOKS_A_LIMIT).cycle() {
            looks.tick().await;
            if look == 0 {
                available = config::machine::available();
            }
            let Some(available) = available else { return };
            if self.budget.take_freed_much() {
                give_back();
            }
            // A claim is making room; a thread of the network does not wait for that.
            let Ok(mut cache) = self.cache.try_lock() else { continue };
            cache.limit = config::budget::limit(self.limit, available);
            cache.keeper.tick();
            let Some(headroom) = cache.look(self.budget.claimed()) else { return };
            self.budget.set(cache.limit, headroom);
        }
    }
}
