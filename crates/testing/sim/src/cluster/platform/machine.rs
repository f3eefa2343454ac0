//! The disk and the engine of a node.

use std::path::Path;
use std::sync::Arc;

use base::Prng;
use encryption::Keyring;
use storage::disk::MemoryDisk;
use storage::encrypted::EncryptedDisk;
use storage::engine::{GarbageRule, MemoryEngine};
use storage::log::{LogError, LogOptions, RaftLog};
use store::Recovered;
use store::snapshot::SnapshotDir;

/// Length of a segment of the raft log: short, so that segments come and go.
const SEGMENT_BYTES: u64 = 16 << 10;

/// The state that outlives a process: the disk and the engine.
#[derive(Clone)]
pub(crate) struct Machine {
    pub(crate) disk: MemoryDisk,
    pub(crate) engine: MemoryEngine,
    /// Empty, unless the seed has encrypted disks.
    pub(crate) keys: Arc<Keyring>,
    /// The disk as snapshots and imports see it.
    files: Arc<EncryptedDisk>,
}

impl Machine {
    pub(crate) fn new() -> Self {
        let (disk, keys) = (MemoryDisk::new(), Arc::new(Keyring::seeded(0)));
        let files =
            Arc::new(EncryptedDisk::new(Arc::new(disk.clone()), Path::new("snap"), keys.clone()));
        Self { disk, engine: MemoryEngine::with_disk(files.clone()), keys, files }
    }

    /// The same with a copy of the disk, from which to open a second log.
    pub(crate) fn with_copied_disk(&self) -> Self {
        Self { disk: self.disk.image(), ..self.clone() }
    }

    /// The same, where this may be dropped.
    pub(crate) fn with_garbage(self, garbage: Arc<dyn GarbageRule>) -> Self {
        Self { engine: self.engine.with_garbage(garbage), ..self }
    }

    pub(crate) fn open_log(&self, salt: u64) -> Result<RaftLog, LogError> {
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, salt, ..LogOptions::default() };
        RaftLog::open_with_keys(
            Arc::new(self.disk.clone()),
            self.keys.clone(),
            Path::new("log"),
            options,
        )
    }

    /// The folder of snapshots, swept but for those that are still to be installed.
    pub(crate) fn open_folder(
        &self,
        recovered: &Recovered,
    ) -> Result<SnapshotDir, store::snapshot::SnapshotError> {
        SnapshotDir::open(self.files.clone(), Path::new("snap"), &recovered.installing())
    }

    /// The process ends; the power may go too.
    pub(crate) fn end(&self, power: Option<&mut Prng>) {
        match power {
            Some(prng) => {
                self.disk.power_loss(prng);
                self.engine.power_loss(prng);
            }
            None => {
                self.disk.kill();
                self.engine.kill();
            }
        }
    }
}
