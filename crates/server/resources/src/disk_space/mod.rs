//! The disk's free space: seen ahead, so that writes are refused one by one before a write of ours
//! fails, and won back when data are deleted.
//!
//! `reserve` divides the free space, `gauge` measures it and tells the store and the engine, and
//! `reclaimer` gives back the room of dead records. `engine_log` passes on RocksDB's warnings.

mod engine_log;
mod gauge;
mod reclaimer;
mod reserve;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use config::{Config, StorageConfig};
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use data_dir::DataDir;
use node::StoreHandle;
use storage::engine::{RocksEngine, RocksOptions};
use storage::log::LogOptions;
use threads::Running;

use self::gauge::Gauge;
use self::reclaimer::Reclaimer;
use self::reserve::Reserve;

/// The disk space that an in-memory node reports; the value is not measured.
const MEMORY_BYTES: u64 = 1 << 40;

/// A table file takes one part in so many of a small disk, so that a compaction of a few files fits
/// into the reserve.
const FILE_PARTS: u64 = 128;
const FILE_BYTES_MIN: u64 = 2 << 20;

/// The raft log's spare files take one part in so many of a small disk: they stay when it is full.
const SPARE_PARTS: u64 = 64;

/// Looks at the file system of one folder.
#[derive(Clone, Debug)]
pub struct DiskMonitor {
    /// None for a node in memory, which reports no end of space.
    folder: Option<PathBuf>,
    reserve: Reserve,
    /// The outcome of the last look, for threads that must not wait.
    space: Arc<Mutex<(u64, u64)>>,
}

/// The threads that watch a disk. Dropping the value stops them, and waits for them.
pub struct DiskThreads {
    _stop: Sender<()>,
    _running: Running,
}

/// Ends the waits of a thread when the node stops.
#[derive(Clone)]
struct Stop(Receiver<()>);

impl Stop {
    /// Waits for `time`, or until the node stops. True: the node stops.
    fn comes_within(&self, time: Duration) -> bool {
        self.0.recv_timeout(time) != Err(RecvTimeoutError::Timeout)
    }
}

impl DiskMonitor {
    /// The watch of a node's data folder.
    pub fn of(config: &Config, folder: &DataDir) -> Self {
        if folder.is_in_memory() {
            let space = Arc::new(Mutex::new((MEMORY_BYTES, MEMORY_BYTES)));
            return Self { folder: None, reserve: Reserve::default(), space };
        }
        let reserve = u64::from(config.storage.reserve_mib) << 20;
        let write_buffer = u64::from(config.storage.write_buffer_mib) << 20;
        let watch = Self::new(folder.path().to_owned(), reserve, write_buffer);
        let (given, kept) = (config.storage.reserve_mib, watch.reserve.writes >> 20);
        let is_chosen = given != StorageConfig::default().reserve_mib;
        if kept > u64::from(given) || is_chosen && kept < u64::from(given) {
            let why =
                "at most a tenth of the disk, and at least four times storage.write-buffer-mib";
            tracing::warn!("storage.reserve-mib = {given} is changed to {kept}: {why}");
        }
        watch
    }

    /// Keeps about `reserve_bytes` free; see [`Reserve::of`].
    fn new(folder: PathBuf, reserve_bytes: u64, write_buffer_bytes: u64) -> Self {
        let mut watch =
            Self { folder: Some(folder), reserve: Reserve::default(), space: Arc::default() };
        watch.reserve = Reserve::of(watch.look().0, reserve_bytes, write_buffer_bytes);
        watch
    }

    /// Bytes of the file system, and bytes that are free to us, as the "room" thread saw them last.
    /// Zeros if the system does not tell.
    pub fn space(&self) -> (u64, u64) {
        *self.space.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Measures the [`space`](Self::space).
    fn look(&self) -> (u64, u64) {
        let Some(folder) = &self.folder else { return self.space() };
        base::may_wait();
        let space = match rustix::fs::statvfs(folder) {
            Ok(stat) => (stat.f_blocks * stat.f_frsize, stat.f_bavail * stat.f_frsize),
            Err(error) => {
                tracing::warn!(folder = %folder.display(), %error, "free space unknown");
                (0, 0)
            }
        };
        *self.space.lock().unwrap_or_else(PoisonError::into_inner) = space;
        space
    }

    /// Bytes that are free to us; no end of them if the system does not tell.
    fn available(&self) -> u64 {
        match self.look() {
            (0, _) => MEMORY_BYTES,
            (_, available) => available,
        }
    }

    /// Fits an engine that is about to be opened to this disk, and sends its warnings to the log.
    pub fn fit(&self, options: RocksOptions) -> RocksOptions {
        let file_bytes = match self.space() {
            (0, _) => options.file_bytes,
            (capacity, _) => (capacity / FILE_PARTS).clamp(FILE_BYTES_MIN, options.file_bytes),
        };
        let compaction_room_bytes = self.available().saturating_sub(self.reserve.deletions);
        let log = Some(engine_log::sink());
        RocksOptions { file_bytes, compaction_room_bytes, log, ..options }
    }

    /// Fits a raft log to this disk. With one spare file the log goes on without any free space.
    pub fn fit_log(&self, options: LogOptions) -> LogOptions {
        let spares = match self.space() {
            (0, _) => return options,
            (capacity, _) => (capacity / SPARE_PARTS / options.segment_bytes).max(1) as usize,
        };
        LogOptions { spare_segments_max: spares.min(options.spare_segments_max), ..options }
    }

    /// Begins to watch the disk of `engine`, and to reclaim its room. Data in memory need no watch.
    pub fn start(
        &self,
        engine: Option<RocksEngine>,
        store: &StoreHandle,
        folder: &DataDir,
    ) -> std::io::Result<Option<DiskThreads>> {
        let Some(engine) = engine else { return Ok(None) };
        let (stop, stopped) = crossbeam_channel::bounded(0);
        let stopped = Stop(stopped);
        let gauge =
            Gauge { disk: self.clone(), engine, store: store.clone(), signals: Arc::default() };
        let reclaimer = Reclaimer::new(gauge.clone(), stopped.clone(), folder.encryption.clone());
        // Neither thread steps aside: on a full disk the clients wait for their work.
        let thread = |name: &str| std::thread::Builder::new().name(name.to_owned());
        let threads = vec![
            thread("room").spawn(move || gauge.run(&stopped))?,
            thread("reclaim").spawn(move || reclaimer.run())?,
        ];
        Ok(Some(DiskThreads { _stop: stop, _running: Running(threads) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_disk_has_fewer_spare_files_of_the_log() {
        let spares = |mib: u64| {
            let space = Arc::new(Mutex::new((mib << 20, 0)));
            let disk = DiskMonitor { folder: None, reserve: Reserve::default(), space };
            disk.fit_log(LogOptions::default()).spare_segments_max
        };
        assert_eq!([160, 1_000, 1_024, 100_000, 0].map(spares), [1, 1, 2, 4, 4]);
    }
}
