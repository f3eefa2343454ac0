//! The "room" thread: measures the free space, and tells each writer how much of it may be taken.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use node::StoreHandle;
use node::local_store::GcTask;
use storage::engine::RocksEngine;
use store::snapshot::KeptFree;
use store::{DiskSpace, ShardInput};

use super::{DiskMonitor, Stop};

/// The bounds of the time between two looks.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(10);
const LOOK_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// The next look comes before the reserve is reached at so many bytes a millisecond. A written byte
/// takes room in the raft log, in the write-ahead log and in a file.
const BYTES_PER_MS_MAX: u64 = 4 << 20;

/// The log tells of the disk at most this often. Near the reserve, each compaction may make the
/// disk short for a moment.
const LOG_PAUSE: Duration = Duration::from_secs(5);

/// Measures the disk of a store.
#[derive(Clone)]
pub(super) struct Gauge {
    pub(super) disk: DiskMonitor,
    pub(super) engine: RocksEngine,
    pub(super) store: StoreHandle,
    pub(super) signals: Arc<Signals>,
}

/// The state that the two threads share.
#[derive(Default)]
pub(super) struct Signals {
    /// Set by each look that finds the disk short, and cleared by the reclaimer.
    pub(super) was_short: AtomicBool,
    /// The reclaimer needs the room, so RocksDB begins no compaction.
    pub(super) holds_compactions: AtomicBool,
}

impl Gauge {
    /// Bytes that stay free when the flushes, compactions and snapshots under way are written.
    /// Also passes on to the engine and to snapshots how much they may take.
    pub(super) fn free(&self) -> u64 {
        let reserve = &self.disk.reserve;
        let (unflushed, uncompacted) =
            (self.engine.unflushed_bytes(), self.engine.uncompacted_bytes());
        let promised = unflushed + uncompacted;
        let snapshots = self.store.snapshots();
        let (making, receiving) = (promised + reserve.floor, promised + reserve.writes);
        snapshots.keep_free(KeptFree { making, receiving });
        let rest = self.disk.available().saturating_sub(unflushed + snapshots.set_aside_bytes());
        // The engine subtracts its running compactions by itself.
        let is_held = self.signals.holds_compactions.load(Ordering::Relaxed);
        self.engine.limit_compactions(if is_held {
            0
        } else {
            rest.saturating_sub(reserve.deletions)
        });
        rest.saturating_sub(uncompacted)
    }

    /// Tells the store whenever it has another kind of room, until the node stops.
    pub(super) fn run(self, stop: &Stop) {
        let reserve = self.disk.reserve;
        let mut known = DiskSpace::Enough;
        let mut logged = (known, None::<Instant>);
        let began = Instant::now();
        loop {
            self.engine.close_idle_cursors();
            let free = self.free();
            self.store.gc().set_out_of_room(free < reserve.floor);
            let room = reserve.room(free, known);
            self.signals.was_short.fetch_or(room != DiskSpace::Enough, Ordering::Relaxed);
            self.engine.fit_log(base::Instant::ZERO + began.elapsed(), room == DiskSpace::Enough);
            if room != known {
                self.tell(room);
                known = room;
            }
            if room != logged.0 && logged.1.is_none_or(|at| at.elapsed() >= LOG_PAUSE) {
                self.log(room, free);
                logged = (room, Some(Instant::now()));
            }
            let time =
                Duration::from_millis(free.saturating_sub(reserve.writes) / BYTES_PER_MS_MAX);
            if stop.comes_within(time.clamp(LOOK_INTERVAL_MIN, LOOK_INTERVAL_MAX)) {
                return self.engine.hurry_rewrites();
            }
        }
    }

    fn log(&self, room: DiskSpace, free: u64) {
        let folder = self.disk.folder.as_deref().unwrap_or("".as_ref()).display();
        let (free_mib, reserve_mib) = (free >> 20, self.disk.reserve.writes >> 20);
        match room {
            DiskSpace::Enough => tracing::info!(%folder, free_mib, "disk has space again"),
            DiskSpace::Short => tracing::error!(
                %folder,
                free_mib,
                reserve_mib,
                "disk full, writes are refused; deletions are taken (docs/full-disk.md)"
            ),
            DiskSpace::None => {
                tracing::error!(%folder, free_mib, "disk full, no new data are replicated here");
            }
        }
    }

    fn tell(&self, room: DiskSpace) {
        // A store that has stopped need not know.
        let _ = self.store.tell(ShardInput::DiskSpace(room));
        if room != DiskSpace::Enough {
            // Garbage that was too little for a sweep counts now.
            self.store.gc().ask(GcTask::Sweep);
        }
    }
}
