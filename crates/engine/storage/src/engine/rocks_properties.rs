//! RocksDB's figures about itself. Some are reported only as text for people, and are parsed.

use rocksdb::{ColumnFamily, DB, properties};

use super::EngineProperties;

/// The levels of a family: RocksDB's default.
const LEVELS: u32 = 7;

/// The blob files of a family, and their bytes. The crate has no names for these properties.
pub(super) const BLOB_FILES: &str = "rocksdb.num-blob-files";
pub(super) const BLOB_BYTES: &str = "rocksdb.live-blob-file-size";

/// The bytes of blobs to which no table points.
pub(super) const DEAD_BLOB_BYTES: &str = "rocksdb.live-blob-file-garbage-size";

/// With the files that cursors and compactions still hold.
pub(super) const HELD_BLOB_BYTES: &str = "rocksdb.total-blob-file-size";

/// The state of the database, whose first family is `default`.
pub(super) fn of(
    db: &DB,
    families: &[&ColumnFamily],
    background_errors: u64,
    unlogged_bytes: u64,
) -> EngineProperties {
    let number = |family: &ColumnFamily, property: &properties::PropName| {
        db.property_int_value_cf(family, property).ok().flatten().unwrap_or(0)
    };
    let sum = |property: &properties::PropName| {
        families.iter().map(|family| number(family, property)).sum::<u64>()
    };
    let once = |property| number(families[0], property);
    let of_blobs = |property: &str| db.property_int_value(property).ok().flatten().unwrap_or(0);
    let files_at = |level: u32| sum(&properties::num_files_at_level(level as usize));
    let level0 = families.iter().map(|family| number(family, &properties::num_files_at_level(0)));
    let level0: Vec<u64> = level0.collect();
    let level0_files = level0.iter().sum();
    let stats = db.property_value(properties::DBSTATS).ok().flatten();
    EngineProperties {
        memtable_bytes: sum(properties::CUR_SIZE_ALL_MEM_TABLES),
        block_cache_bytes: once(properties::BLOCK_CACHE_USAGE),
        block_cache_pinned_bytes: once(properties::BLOCK_CACHE_PINNED_USAGE),
        table_readers_bytes: sum(properties::ESTIMATE_TABLE_READERS_MEM),
        files: level0_files + (1..LEVELS).map(files_at).sum::<u64>() + of_blobs(BLOB_FILES),
        file_bytes: sum(properties::TOTAL_SST_FILES_SIZE) + of_blobs(BLOB_BYTES),
        level0_files,
        level0_files_of_family: level0.into_iter().max().unwrap_or(0),
        keys: sum(properties::ESTIMATE_NUM_KEYS),
        pending_compaction_bytes: sum(properties::ESTIMATE_PENDING_COMPACTION_BYTES),
        running_compactions: once(properties::NUM_RUNNING_COMPACTIONS),
        running_flushes: once(properties::NUM_RUNNING_FLUSHES),
        delayed_write_rate: once(properties::ACTUAL_DELAYED_WRITE_RATE),
        write_stopped: once(properties::IS_WRITE_STOPPED) != 0,
        stalled_us: stats.and_then(|stats| stalled_us(&stats)).unwrap_or(0),
        unlogged_bytes,
        background_errors,
        snapshots: once(properties::NUM_SNAPSHOTS),
    }
}

/// Bytes that the compactions and flushes of all families have read and written.
pub(super) fn compacted(db: &DB, families: &[&ColumnFamily]) -> [u64; 2] {
    let of_family = |family: &&ColumnFamily| {
        let stats = db.property_value_cf(*family, properties::CFSTATS_NO_FILE_HISTOGRAM);
        compacted_bytes(&stats.ok()??)
    };
    let sum = |sums: [u64; 2], bytes: [u64; 2]| [sums[0] + bytes[0], sums[1] + bytes[1]];
    families.iter().filter_map(of_family).fold([0, 0], sum)
}

/// For how long writes were held back, in microseconds. RocksDB counts the time itself, and reports
/// it as text: `Cumulative stall: 01:02:03.456 H:M:S, 0.1 percent`.
fn stalled_us(stats: &str) -> Option<u64> {
    let (_, rest) = stats.split_once("Cumulative stall: ")?;
    let (time, _) = rest.split_once(" H:M:S")?;
    let (whole, ms) = time.split_once('.')?;
    let seconds =
        whole.split(':').try_fold(0, |sum, part| Some(sum * 60 + part.parse::<u64>().ok()?));
    Some((seconds? * 1_000 + ms.parse::<u64>().ok()?) * 1_000)
}

/// Bytes that the compactions and flushes of a family have read and written, in steps of 10 MiB:
/// `Cumulative compaction: 1.50 GB write, 2.00 MB/s write, 0.25 GB read, ...`. RocksDB's GB has 2³⁰
/// bytes (`db/internal_stats.cc`). Its exact counters would slow down every read and write.
fn compacted_bytes(stats: &str) -> Option<[u64; 2]> {
    let (_, rest) = stats.split_once("Cumulative compaction: ")?;
    let bytes = |unit: &str| {
        let number = rest.lines().next()?.split(", ").find_map(|part| part.strip_suffix(unit))?;
        Some((number.parse::<f64>().ok()? * f64::from(1 << 30)) as u64)
    };
    Some([bytes(" GB read")?, bytes(" GB write")?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_compactions_are_read_from_a_text() {
        let text = "AddFile(Keys): 0\nCumulative compaction: 1.50 GB write, 2.00 MB/s write, \
                    0.25 GB read, 0.33 MB/s read, 9.1 seconds\n";
        assert_eq!(compacted_bytes(text), Some([1 << 28, 3 << 29]));
        assert_eq!(compacted_bytes("Cumulative compaction: ?"), None);
    }

    #[test]
    fn the_time_of_stalls_is_read_from_a_text() {
        let text = "Cumulative WAL: 0 writes\nCumulative stall: 01:02:03.456 H:M:S, 0.1 percent\n";
        assert_eq!(stalled_us(text), Some(3_723_456_000));
        assert_eq!(stalled_us("Cumulative stall: ?"), None);
    }
}
