//! The damaged files of a store, as `background::repair` has last seen them.

use std::sync::{Mutex, MutexGuard, PoisonError};

use storage::engine::{DamagedFile, EngineError};

/// The damage of a store, for reports.
#[derive(Debug, Default)]
pub struct DamageState(Mutex<Shown>);

#[derive(Debug, Default)]
struct Shown {
    files: Vec<DamagedFile>,
    irremovable: Option<EngineError>,
    repairs: u64,
    is_disk_failing: bool,
}

impl DamageState {
    /// The examined files that are still there.
    pub fn files(&self) -> Vec<DamagedFile> {
        self.shown().files.clone()
    }

    /// The error of a file that cannot be removed, so that only a new store ends the damage.
    pub fn needs_new_store(&self) -> Option<EngineError> {
        self.shown().irremovable.clone()
    }

    /// The number of damaged files that were removed since the start.
    pub fn repairs(&self) -> u64 {
        self.shown().repairs
    }

    /// Whether the disk has failed too often to be trusted with a repair.
    pub fn is_disk_failing(&self) -> bool {
        self.shown().is_disk_failing
    }

    /// Sets that. The store then repairs nothing in place.
    pub fn set_disk_failing(&self, is_failing: bool) {
        self.shown().is_disk_failing = is_failing;
    }

    pub(crate) fn show(&self, files: Vec<DamagedFile>, irremovable: Option<EngineError>) {
        let mut shown = self.shown();
        (shown.files, shown.irremovable) = (files, irremovable);
    }

    pub(crate) fn count_repair(&self) {
        self.shown().repairs += 1;
    }

    fn shown(&self) -> MutexGuard<'_, Shown> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
