//! How RocksDB is set up: which of its many options we change, and why.
//!
//! The goals of the settings, in order of priority:
//!
//! - cheap writes: several appliers fill the memtables side by side, and a single applier pays for
//!   no coordination;
//! - little memory and disk at rest: small arena blocks, no file is allocated ahead of its
//!   contents, no info log, few threads, and caches that have one bound for all families together;
//! - a write-ahead log that costs little: it is off under heavy writes, and else buffered until
//!   [`Engine::sync`](super::Engine::sync). See `rocks.rs` for what a crash leaves of it;
//! - fast starts: what has to be replayed is bounded, and no file is opened or measured before it
//!   is needed;
//! - cheap point reads: bloom filters, so that a file without the key costs no block read, and
//!   filters and indexes in the form that suits the size of the store ([`Indexes`]).
//!
//! The thresholds of write stalls, and the size from which values go to blob files, are set here.

use std::fmt;
use std::sync::Arc;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BlockBasedPinningTier, Cache, DBCompressionType,
    DBRecoveryMode, LruCacheOptions, Options, SliceTransform,
};

use super::cursor::{has_version, without_version};
use super::rocks_garbage::Filters;
use super::{Cf, GarbageRule, KeepAll};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// Writes stop while so many memtables of a family wait for their flush.
const MEMTABLES_MAX: i32 = 3;

/// A memtable with so many range deletions is flushed. The first read after each of them sorts
/// them all anew, at a cost of the square of their number if they overlap.
const RANGE_DELETIONS_MAX: u32 = 128;

/// Bytes of one part of a filter or an index. A read that finds nothing in memory reads one part of
/// each; with smaller parts a read that finds all in memory takes up to half as long again.
const METADATA_PART: usize = 32 * KIB;

/// A smaller cache gets no [whole](Indexes::Whole) indexes: requests may borrow all of its memory.
const WHOLE_INDEXES_CACHE_MIN: usize = 1 << 30;

/// The speed of writes when RocksDB begins to slow them down. Its default, 16 MiB a second, is a
/// sudden drop to a tenth for a client that loads data.
const DELAYED_BYTES_PER_SECOND: u64 = 128 << 20;

/// Files in level 0 at which writes stop. The slowdown reaches almost zero much earlier.
const LEVEL0_FILES_MAX: i32 = 200;

/// Cached blocks of a merged file are dropped with the file, while one try in twenty finds a block.
/// By default they stay until the cache is full: gigabytes, for a small store with many updates.
const UNCACHE_AGGRESSIVENESS: u32 = 300;

/// RocksDB writes each file with no other beneath it a second time, to drop what a snapshot may
/// have kept (`ComputeBottommostFilesMarkedForCompaction`). All files of a load in key order are of
/// that kind. After so many seconds an ordinary compaction has taken most of them.
const LOWEST_FILES_REST: u32 = 600;

/// RocksDB begins a new manifest at this size, or at six times the size at which it began the last.
pub(super) const MANIFEST_BYTES: usize = 4 * MIB;

/// Values of family `default` lie in blob files from this size on, as in TiKV's Titan. A scan of
/// smaller values would pay a read of the disk for each. `shim/sizes.cc` has this number too.
pub(super) const BLOB_BYTES_MIN: u64 = 32 << 10;

/// A table ends when its blobs would fill so many files, which bounds the time of its rewrite.
const BLOB_FILES_OF_TABLE: u64 = 32;

/// Files for other stores have a form that TiKV's RocksDB reads too: newer ones begin with 6.
const OUTGOING_FORMAT: i32 = 5;

/// Files of family `write` record this name. RocksDB ignores the filters of files with another name
/// or none (`BlockBasedTable::PrefixExtractorChanged`), so a new rule needs a new name.
const VERSIONS_FILTER: &str = "pontoon.WithoutVersion";

/// The form of a new file's filter and index. A store reads files of both forms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Indexes {
    /// A get in memory costs a tenth less, but a get that finds neither in memory reads a fiftieth
    /// of the file.
    Whole,
    /// A read costs the same however large the files are, and however little of them is in memory.
    InParts,
}

impl Indexes {
    /// [`InParts`](Self::InParts), as a change of an open family's options.
    pub(super) const IN_PARTS: (&str, &str) =
        ("block_based_table_factory", "{index_type=kTwoLevelIndexSearch;partition_filters=true}");
}

/// Takes the lines that RocksDB would write into its own log: warnings and worse.
pub type LogSink = Arc<dyn Fn(Severity, &str) + Send + Sync>;

/// The level of a line of RocksDB's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Writes are slowed down, for example, or the end of a log was dropped.
    Warning,
    /// A flush or a compaction has failed, for example.
    Error,
}

/// The memory for blocks of table files, of which an engine may have more or less at any time.
/// Cheap to clone.
#[derive(Clone)]
pub struct BlockCache(pub(super) Cache);

impl BlockCache {
    /// Changes the capacity in bytes. Excess blocks are evicted at once.
    pub fn set_capacity(&self, bytes: usize) {
        self.0.clone().set_capacity(bytes);
    }

    /// Bytes in the cache.
    pub fn used(&self) -> usize {
        self.0.get_usage()
    }
}

/// Settings that may differ between nodes. The defaults suit a small machine.
#[derive(Clone)]
pub struct RocksOptions {
    /// Bytes of blocks, filters and indexes that all families together keep in memory.
    pub block_cache_bytes: usize,
    /// Bytes that a family collects in memory before all families write a file. Together they
    /// collect up to twice as much. A start after a crash replays what was in memory.
    pub write_buffer_bytes: usize,
    /// Compactions at once. Flushes have a thread of their own.
    pub background_jobs: usize,
    /// Table files that are kept open.
    pub open_files_max: usize,
    /// Bytes of a file that a compaction writes.
    pub file_bytes: u64,
    /// Disk space for compactions, until the first
    /// [`limit_compactions`](super::RocksEngine::limit_compactions).
    pub compaction_room_bytes: u64,
    /// Where RocksDB's warnings go. None: nowhere.
    pub log: Option<LogSink>,
    /// Selects the records that compactions of the families `write` and `default` drop.
    pub garbage: Arc<dyn GarbageRule>,
    /// Called on the thread that begins a compaction, so that the host can lower its priority.
    pub before_compaction: fn(),
}

impl Default for RocksOptions {
    fn default() -> Self {
        Self {
            block_cache_bytes: 64 * MIB,
            write_buffer_bytes: 32 * MIB,
            background_jobs: 2,
            open_files_max: 1024,
            file_bytes: 32 * MIB as u64,
            compaction_room_bytes: u64::MAX,
            log: None,
            garbage: Arc::new(KeepAll),
            before_compaction: || (),
        }
    }
}

impl fmt::Debug for RocksOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RocksOptions")
            .field("block_cache_bytes", &self.block_cache_bytes)
            .field("write_buffer_bytes", &self.write_buffer_bytes)
            .field("background_jobs", &self.background_jobs)
            .field("open_files_max", &self.open_files_max)
            .field("garbage", &self.garbage)
            .finish_non_exhaustive()
    }
}

impl RocksOptions {
    /// The options of the whole database.
    pub(super) fn database(&self, writers: usize) -> Options {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);

        // Of several writers one appends to the log for all, and then each fills the memtables with
        // its own batch. A writer that waits sleeps at once.
        options.set_allow_concurrent_memtable_write(writers > 1);
        options.set_enable_write_thread_adaptive_yield(false);

        // Without the log, only a flush of all families at one point keeps them in step. RocksDB
        // then neither merges memtables nor pipelines writes.
        options.set_atomic_flush(true);
        options.set_db_write_buffer_size(2 * self.write_buffer_bytes);
        // A flush at the close would wait for a compaction, for which there may be no room.
        options.set_avoid_flush_during_shutdown(true);

        // The log: buffered, cut at the first damage, replayed into memtables.
        options.set_manual_wal_flush(true);
        options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
        options.set_max_total_wal_size(2 * self.write_buffer_bytes as u64);

        // By default every cursor of a family with a prefix extractor skips files by their filters.
        options.set_prefix_seek_opt_in_only(true);

        // Nothing ahead of time.
        options.set_allow_fallocate(false);
        options.set_manifest_preallocation_size(64 * KIB);
        options.set_max_manifest_file_size(MANIFEST_BYTES);
        options.set_keep_log_file_num(1);
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);

        // Open fast, and with few threads and descriptors.
        options.set_skip_stats_update_on_db_open(true);
        options.set_max_open_files(bounded(self.open_files_max));
        options.set_max_file_opening_threads(2);
        options.set_avoid_unnecessary_blocking_io(true);

        // A second flush could end before the first, and leave a gap: RocksDB orders only flushes
        // that share a family. More than one compaction runs only while there is a backlog.
        #[allow(deprecated, reason = "`max_background_jobs` has a second flush from eight jobs on")]
        {
            options.set_max_background_flushes(1);
            options.set_max_background_compactions(bounded(self.background_jobs));
        }
        options.set_delayed_write_rate(DELAYED_BYTES_PER_SECOND);

        // Written files go to the disk a MiB at a time, so that a sync of the raft log has little
        // to wait for. Unless strict, RocksDB only begins each write-back (`options.h`), and a slow
        // disk gets a queue of whole files.
        options.set_bytes_per_sync(MIB as u64);
        options.set_wal_bytes_per_sync(MIB as u64);
        options.set_strict_bytes_per_sync(true);
        options
    }

    /// The block cache that all families share. Pinned blocks may exceed the bound for a moment.
    pub(super) fn cache(&self, writers: usize) -> BlockCache {
        let mut options = LruCacheOptions::default();
        options.set_capacity(self.block_cache_bytes);
        // Each part has a lock, and a share of the capacity. RocksDB's own choice ends at 6 bits.
        options.set_num_shard_bits(if writers > 4 { 6 } else { 4 });
        BlockCache(Cache::new_lru_cache_opts(&options))
    }

    /// Indexes are whole while the cache could hold all files.
    pub(super) fn indexes(&self, file_bytes: u64) -> Indexes {
        let cache = self.block_cache_bytes;
        match cache >= WHOLE_INDEXES_CACHE_MIN && file_bytes <= cache as u64 {
            true => Indexes::Whole,
            false => Indexes::InParts,
        }
    }

    /// The options of one family.
    pub(super) fn family(&self, cf: Cf, cache: &Cache, indexes: Indexes) -> Options {
        let mut options = self.with_whole_keys(cf, &table(cache, indexes));
        if cf != Cf::Lock {
            options.set_bottommost_file_compaction_delay(LOWEST_FILES_REST);
        }
        if cf == Cf::Write {
            // A read knows the key and not the version, so filters hold keys without versions.
            let rule = SliceTransform::create(VERSIONS_FILTER, without_version, Some(has_version));
            options.set_prefix_extractor(rule);
            options.set_memtable_whole_key_filtering(false);
            let mut table = table(cache, indexes);
            table.set_whole_key_filtering(false);
            options.set_block_based_table_factory(&table);
            // The last level has most keys, and no filters: they would make each get of a key that
            // is there a seventh dearer. A missing key costs a block of that level instead.
            options.set_optimize_filters_for_hits(true);
            shim::note_newest_version(&mut options);
        }
        if cf == Cf::Default {
            // RocksDB's own collection stays off: see `disk_space::collect`, which replaces it.
            options.set_enable_blob_files(true);
            options.set_min_blob_size(BLOB_BYTES_MIN);
            options.set_blob_file_size(self.file_bytes);
            options.set_blob_cache(cache);
            shim::blobs::tend(&mut options, BLOB_FILES_OF_TABLE * self.file_bytes);
        }
        options
    }

    /// The options of a family whose filters hold whole keys.
    fn with_whole_keys(&self, cf: Cf, table: &BlockBasedOptions) -> Options {
        let mut options = Options::default();
        options.set_write_buffer_size(self.write_buffer_bytes);
        options.set_max_write_buffer_number(MEMTABLES_MAX);
        options.set_memtable_max_range_deletions(RANGE_DELETIONS_MAX);
        options.set_arena_block_size(64 * KIB);
        // A filter for the memtable too: most reads are of keys that lie in files. It costs each
        // write a miss of the processor's cache, and locks have their own (`rocks/locks.rs`).
        options.set_memtable_prefix_bloom_ratio(if cf == Cf::Lock { 0.0 } else { 0.02 });
        options.set_memtable_whole_key_filtering(true);

        // A file of locks has little but deletions, which every scan would have to pass.
        options.set_level_zero_file_num_compaction_trigger(if cf == Cf::Lock { 1 } else { 4 });
        // From 20 files in level 0, or 64 GiB of pending compactions, RocksDB slows writes down:
        // by a fifth more with each flush for as long as the backlog grows. By default it stops
        // them altogether at 36 files or 256 GiB, until a whole compaction is done.
        options.set_level_zero_stop_writes_trigger(LEVEL0_FILES_MAX);
        options.set_hard_pending_compaction_bytes_limit(0);
        options.set_level_compaction_dynamic_level_bytes(true);
        options.set_target_file_size_base(self.file_bytes);
        options.set_max_bytes_for_level_base(4 * self.write_buffer_bytes as u64);
        // Level 0, the level it is merged into, and all further down, where nine tenths of much
        // data lie.
        let none = DBCompressionType::None;
        let lz4 = DBCompressionType::Lz4;
        options.set_compression_per_level(&[none, none, lz4, lz4, lz4, lz4, lz4]);

        options.set_uncache_aggressiveness(UNCACHE_AGGRESSIVENESS);
        options.set_block_based_table_factory(table);
        if cf != Cf::Raft {
            let rule = self.garbage.clone();
            options.set_compaction_filter_factory(Filters {
                cf,
                rule,
                before: self.before_compaction,
            });
            shim::sizes::note(&mut options);
        }
        options
    }

    /// The options of a family for files that may leave the store. Their readers may not know
    /// [`VERSIONS_FILTER`].
    pub(super) fn outgoing(&self, cf: Cf) -> Options {
        // Readers of the file have a cache; the writer needs no memory for blocks.
        let mut table = table(&Cache::new_lru_cache(0), Indexes::InParts);
        table.set_format_version(OUTGOING_FORMAT);
        self.with_whole_keys(cf, &table)
    }
}

/// How table files are built and read.
fn table(cache: &Cache, indexes: Indexes) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_bloom_filter(10.0, false);
    table.set_whole_key_filtering(true);
    if indexes == Indexes::InParts {
        table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        table.set_partition_filters(true);
    }
    table.set_metadata_block_size(METADATA_PART);
    // Filters and indexes count towards the bound of the cache. The tables of their parts, and
    // what belongs to new files, stay in it.
    table.set_cache_index_and_filter_blocks(true);
    table.set_cache_index_and_filter_blocks_with_high_priority(true);
    table.set_top_level_index_pinning_tier(BlockBasedPinningTier::All);
    table.set_partition_pinning_tier(BlockBasedPinningTier::FlushAndSimilar);
    table.set_unpartitioned_pinning_tier(BlockBasedPinningTier::FlushAndSimilar);
    table.set_optimize_filters_for_memory(true);
    table
}

/// RocksDB counts in `int`.
fn bounded(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}
