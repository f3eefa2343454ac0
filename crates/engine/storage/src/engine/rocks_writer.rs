//! Writes a table file for RocksDB to ingest.

use std::fs::File;
use std::path::{Path, PathBuf};

use rocksdb::{Options, SstFileWriter};
use self_cell::self_cell;

use super::{EngineError, SstWriter};
use crate::disk::LONG_FILE_SYNC_BYTES;

/// Begins a file at `path`.
pub(super) fn create(options: Options, path: &Path) -> Result<Box<dyn SstWriter>, EngineError> {
    let mut writer = Writer::new(options, |options| SstFileWriter::create(options));
    writer
        .with_dependent_mut(|_, writer| writer.open(path))
        .map_err(|error| EngineError::from_rocksdb("create the table", path, error))?;
    Ok(Box::new(RocksSstWriter { writer, path: path.to_path_buf(), synced: 0 }))
}

self_cell! {
    struct Writer {
        owner: Options,
        #[covariant]
        dependent: SstFileWriter,
    }
}

struct RocksSstWriter {
    writer: Writer,
    path: PathBuf,
    synced: u64,
}

impl RocksSstWriter {
    /// A failure is left to the last sync, which tells it.
    fn sync_some(&mut self) {
        let size = self.file_size();
        if size - self.synced >= LONG_FILE_SYNC_BYTES {
            self.synced = size;
            if let Ok(file) = File::open(&self.path) {
                file.sync_data().unwrap_or_default();
            }
        }
    }
}

impl SstWriter for RocksSstWriter {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        self.writer
            .with_dependent_mut(|_, writer| writer.put(key, value))
            .map_err(|error| EngineError::from_rocksdb("write the table", &self.path, error))?;
        self.sync_some();
        Ok(())
    }

    fn file_size(&self) -> u64 {
        self.writer.borrow_dependent().file_size()
    }

    fn finish(mut self: Box<Self>) -> Result<u64, EngineError> {
        self.writer
            .with_dependent_mut(|_, writer| writer.finish())
            .map_err(|error| EngineError::from_rocksdb("write the table", &self.path, error))?;
        Ok(self.file_size())
    }
}
