//! A cursor over a snapshot of RocksDB.

use rocksdb::DBRawIterator;

use super::Shared;
use crate::engine::{Cursor, EngineError, KeyValue};

pub(super) struct RocksCursor<'a> {
    pub(super) iter: DBRawIterator<'a>,
    pub(super) shared: &'a Shared,
}

impl RocksCursor<'_> {
    /// Whether it arrived somewhere. Nowhere may be the end of the keys or a failed read.
    fn arrived(&self) -> Result<bool, EngineError> {
        if self.iter.valid() {
            return Ok(true);
        }
        self.iter.status().map_err(|error| self.shared.fail("read a snapshot of", error))?;
        Ok(false)
    }
}

impl Cursor for RocksCursor<'_> {
    fn seek(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        self.iter.seek(key);
        self.arrived()
    }

    fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        self.iter.seek_for_prev(key);
        self.arrived()
    }

    fn seek_to_first(&mut self) -> Result<bool, EngineError> {
        self.iter.seek_to_first();
        self.arrived()
    }

    fn seek_to_last(&mut self) -> Result<bool, EngineError> {
        self.iter.seek_to_last();
        self.arrived()
    }

    fn next(&mut self) -> Result<bool, EngineError> {
        self.iter.next();
        self.arrived()
    }

    fn next_pair(&mut self) -> Result<Option<KeyValue<'_>>, EngineError> {
        self.iter.next();
        match self.iter.item() {
            None => self.arrived().map(|_| None),
            pair => Ok(pair),
        }
    }

    fn prev(&mut self) -> Result<bool, EngineError> {
        self.iter.prev();
        self.arrived()
    }

    fn valid(&self) -> bool {
        self.iter.valid()
    }

    fn key(&self) -> &[u8] {
        self.iter.key().expect("the cursor stands on a key")
    }

    fn value(&self) -> &[u8] {
        self.iter.value().expect("the cursor stands on a key")
    }
}
