//! Moves large values out of the tables of a snapshot, an import or an older program, once clients
//! write large values among them.
//!
//! The new values' tables are too small to be merged with such heavy tables, so overwritten values
//! would keep their room. A compaction of one table at a time needs little room, and leaves tables
//! that are as small. A table with few blobs above it is not written again.

use std::collections::{BTreeMap, BTreeSet};

use shim::blobs::{self, Fate};

use super::plan::FILE_BYTES_MAX;
use super::{Compacted, Merge, Tables};
use crate::engine::rocks_options::BLOB_BYTES_MIN;
use crate::engine::{Cf, EngineError, EngineErrorKind, RocksEngine};

/// Values move once the blobs of the tables above them have one part in so many of their bytes.
const COVERED_PARTS: u64 = 16;

/// Meanwhile clients may write one part in so many of the moved bytes.
const PACED_PARTS: u64 = 16;

/// A step opens at most so many tables, because collections wait for it.
const OPENED_MAX: usize = 256;

/// The tables that have large values within them.
#[derive(Debug, Default)]
pub struct InlineValues {
    /// By the names of the tables that were opened. A table never changes.
    is_heavy: BTreeMap<String, bool>,
}

impl InlineValues {
    /// Moves the values of the next table of at most `room` bytes; false if none has moved. Large
    /// writes then stay paced until [`end_pacing`](RocksEngine::end_pacing).
    pub fn step(&mut self, engine: &RocksEngine, room: u64) -> Result<bool, EngineError> {
        let all = engine.tables(Cf::Default)?;
        self.open_new(engine, &all)?;
        let is_heavy = |tables: &&Tables| self.is_heavy.get(&tables.names[0]) == Some(&true);
        let heavy: Vec<_> = all.iter().filter(is_heavy).collect();
        let Some(tables) = next(&all, &heavy, room) else { return Ok(false) };
        engine.pace().begin((tables.bytes / PACED_PARTS) as i64);
        let merge = Merge::in_place(tables, FILE_BYTES_MAX);
        let outcome = blobs::deciding(&|_| Fate::Stays, || engine.merge(&merge));
        if outcome.as_ref().is_err_and(|error| error.kind == EngineErrorKind::Corrupt) {
            self.is_heavy.insert(tables.names[0].clone(), false);
        }
        Ok(matches!(outcome?, Compacted::Into(_)))
    }

    fn open_new(&mut self, engine: &RocksEngine, all: &[Tables]) -> Result<(), EngineError> {
        let without_blobs = all.iter().filter(|tables| tables.level > 0 && tables.blobs.is_none());
        let mut names: BTreeSet<_> = without_blobs.map(|tables| &tables.names[0]).collect();
        self.is_heavy.retain(|name, _| names.remove(name));
        for name in names.into_iter().take(OPENED_MAX) {
            let is_heavy = self.is_heavy.entry(name.clone()).or_default();
            let sums = engine.sums_of(name)?;
            // With such a mean some value moves, so no table is written in vain.
            *is_heavy = sums.value_bytes >= BLOB_BYTES_MIN * sums.records.max(1);
        }
        Ok(())
    }
}

/// The first of the `heavy` tables that fits, and has enough blobs above it.
fn next<'a>(all: &[Tables], heavy: &[&'a Tables], room: u64) -> Option<&'a Tables> {
    // The tables of level 0 overlap, and so count together.
    all.chunk_by(|a, b| a.level == 0 && b.level == 0).find_map(|uppers| {
        let blob_bytes: u64 = uppers.iter().map(Tables::blob_bytes).sum();
        if blob_bytes == 0 {
            return None;
        }
        let is_covered = |lower: &&Tables| uppers.iter().any(|upper| covers(upper, lower));
        let covered = || heavy.iter().copied().filter(is_covered);
        let is_due = covered().map(|lower| lower.bytes).sum::<u64>() <= blob_bytes * COVERED_PARTS;
        covered().find(|lower| is_due && lower.bytes <= room)
    })
}

fn covers(upper: &Tables, lower: &Tables) -> bool {
    let overlaps = upper.first <= lower.last && lower.first <= upper.last;
    upper.blobs.is_some() && upper.level < lower.level && overlaps
}
