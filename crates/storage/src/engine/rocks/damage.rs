//! The damaged files that reads and compactions have met since the start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::engine::{EngineError, EngineErrorKind};

/// The first error of each path. That is a blob file, or the folder for all other files, whose
/// names RocksDB has only in its words.
#[derive(Default)]
pub(in crate::engine) struct Damage(Mutex<BTreeMap<PathBuf, EngineError>>);

impl Damage {
    /// Keeps the error if it tells of damage, and returns it.
    pub(in crate::engine) fn note(&self, error: EngineError) -> EngineError {
        if error.kind == EngineErrorKind::Corrupt {
            self.errors().entry(error.path.clone()).or_insert_with(|| error.clone());
        }
        error
    }

    pub(in crate::engine) fn is_in(&self, path: &Path) -> bool {
        self.errors().contains_key(path)
    }

    /// A blob file goes once all its values are overwritten or deleted, and its damage with it.
    pub(super) fn remaining(&self) -> Vec<EngineError> {
        let all: Vec<_> = self.errors().values().cloned().collect();
        all.into_iter().filter(|error| error.path.exists()).collect()
    }

    fn errors(&self) -> MutexGuard<'_, BTreeMap<PathBuf, EngineError>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
