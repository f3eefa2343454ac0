//! The disk's free space: seen ahead, so that writes are refused one by one before a write of ours
//! fails.

use std::path::PathBuf;
use std::time::Duration;

use store::{DiskRoom, ShardInput};

use crate::runtime::Mailbox;

/// Time between two looks. At two gigabytes a second the reserve of [`DiskWatch::new`] lasts
/// longer.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The disk space that an in-memory node reports; the value is not measured.
const MEMORY_BYTES: u64 = 1 << 40;

/// Looks at the file system of one folder.
#[derive(Clone, Debug)]
pub(crate) struct DiskWatch {
    /// None for a node in memory, which reports no end of space.
    folder: Option<PathBuf>,
    /// Below this there is little room, ...
    reserve_bytes: u64,
    /// ... and below this many bytes the disk is full.
    least_bytes: u64,
}

impl DiskWatch {
    /// Keeps `reserve_bytes` free, but no more than a tenth of the disk and no less than twice
    /// `least_bytes`. The last quarter of it, or `least_bytes` if that is more, is for this store
    /// alone.
    pub(crate) fn new(folder: PathBuf, reserve_bytes: u64, least_bytes: u64) -> Self {
        let mut watch = Self { folder: Some(folder), reserve_bytes, least_bytes };
        let (capacity, _) = watch.space();
        watch.reserve_bytes = reserve_bytes.min(capacity / 10).max(2 * least_bytes);
        watch.least_bytes = least_bytes.max(watch.reserve_bytes / 4);
        watch
    }

    /// For a node that keeps nothing on a disk.
    pub(crate) fn of_memory() -> Self {
        Self { folder: None, reserve_bytes: 0, least_bytes: 0 }
    }

    /// Bytes of the file system, and bytes that are free to us. Zeros if the system does not tell.
    pub(crate) fn space(&self) -> (u64, u64) {
        let Some(folder) = &self.folder else { return (MEMORY_BYTES, MEMORY_BYTES) };
        match rustix::fs::statvfs(folder) {
            Ok(stat) => (stat.f_blocks * stat.f_frsize, stat.f_bavail * stat.f_frsize),
            Err(error) => {
                tracing::warn!(folder = %folder.display(), %error, "free space unknown");
                (0, 0)
            }
        }
    }

    fn room(&self) -> DiskRoom {
        match self.space() {
            (0, _) => DiskRoom::Enough,
            (_, available) => DiskRoom::of(available, self.reserve_bytes, self.least_bytes),
        }
    }

    /// Tells the store whenever it has another kind of room, until the store is gone.
    pub(crate) async fn run(self, store: Mailbox) {
        let Some(folder) = self.folder.clone() else { return };
        let mut looks = tokio::time::interval(LOOK_INTERVAL);
        let mut known = DiskRoom::Enough;
        loop {
            looks.tick().await;
            let room = self.room();
            if room == known {
                continue;
            }
            known = room;
            let folder = folder.display();
            let reserve_mib = self.reserve_bytes >> 20;
            match room {
                DiskRoom::Enough => tracing::info!(%folder, "disk has space again"),
                DiskRoom::Short => {
                    tracing::error!(%folder, reserve_mib, "disk full, writes are refused");
                }
                DiskRoom::None => tracing::error!(%folder, "disk full, nothing is replicated here"),
            }
            if store.tell(ShardInput::DiskRoom(room)).is_err() {
                return;
            }
        }
    }
}
