//! Chooses blob files with many dead values, and moves the live values out of them.
//!
//! RocksDB removes a blob file once no table points into it. Its own collection goes by age alone:
//! each compaction moves the values that lie in the oldest quarter of the files, dead neighbours or
//! not, and without a look at the disk. The few tables of large values are compacted all the time,
//! so a load would write its old values again and again.
//!
//! ```text
//!   blob files   [ a . . b ]  [ c d e f ]  [ . g . . ]          . is a dead value
//!   collection   the tables that point to a, b and g are written again, one after the other
//!   blob files                [ c d e f ]               [ a b g ]
//! ```

use std::collections::BTreeSet;

use base::KeyRange;
use shim::blobs::{self, Fate, File, Pointer};

use super::plan::FILE_BYTES_MAX;
use super::tables::behind;
use super::{Compacted, Merge, Tables, Walk};
use crate::engine::{Cf, Engine, EngineError, RocksEngine};

/// Under writes, one part in so many of all bytes may be dead. If random keys are overwritten, a
/// value is then moved once or twice in its life.
const DEAD_PARTS: u64 = 4;

/// Writes are paced once the excess is one part in so many of all bytes. They then get this share
/// of the bytes that the collection frees.
const PACED_PARTS: u64 = 32;
const PACED_SHARE: f64 = 0.5;

/// Under writes a collection frees more than the excess, so that the tables are seldom written: one
/// part in so many of all bytes, and of the tables' bytes.
const SPARE_PARTS: u64 = 32;
const SPARE_PARTS_OF_TABLES: u64 = 8;

/// A collection frees nothing before its end, so it moves at most one part in so many of all bytes,
/// or of the tables' bytes if that is more: each collection may write all tables again.
const MOVED_PARTS: u64 = 32;
const MOVED_PARTS_OF_TABLES: u64 = 4;

/// Fewer dead bytes are not worth a collection.
const DEAD_BYTES_MIN: u64 = 128 << 10;

/// More bytes of tables are not merged for the sake of a damaged file.
const DAMAGE_MERGE_BYTES_MAX: u64 = 256 << 20;

/// The blob files at one moment.
#[derive(Clone, Debug)]
pub struct Blobs {
    /// The deadest first.
    files: Vec<File>,
    /// Bytes of the tables that point to blobs.
    table_bytes: u64,
    /// A write buffer: about the bytes that the next flush adds, and makes dead.
    flush_bytes: u64,
}

/// Some blob files, and how far their collection has come.
#[derive(Clone, Debug, PartialEq)]
pub struct Collection {
    files: BTreeSet<u64>,
    walk: Walk,
    /// The bytes of large values that clients may write at first, if their writes are to be paced.
    credit: Option<i64>,
    /// Freed bytes for each moved byte.
    gain: f64,
}

impl Blobs {
    /// Without the files of these numbers.
    #[must_use]
    pub fn without(mut self, numbers: &BTreeSet<u64>) -> Self {
        self.files.retain(|file| !numbers.contains(&file.number));
        self
    }

    /// The deadest files, if about a quarter of all bytes is dead.
    pub fn excess(&self, room: u64) -> Option<Collection> {
        let (bytes, dead) = (self.bytes(), self.files.iter().map(|it| it.dead_bytes).sum::<u64>());
        // The files of a small store die without any help.
        let allowed =
            (bytes / DEAD_PARTS).saturating_sub(self.flush_bytes).max(2 * self.flush_bytes);
        let excess = dead.checked_sub(allowed)?;
        let mut wanted = excess + bytes / SPARE_PARTS + self.table_bytes / SPARE_PARTS_OF_TABLES;
        let is_wanted = |file: &&File| {
            let before = wanted;
            wanted = wanted.saturating_sub(file.dead_bytes);
            before > 0 && file.dead_bytes > 0
        };
        let collection = self.fitting(self.files.iter().take_while(is_wanted), room)?;
        let credit = (bytes / PACED_PARTS).max(self.flush_bytes).saturating_sub(excess);
        Some(Collection { credit: Some(credit as i64), ..collection })
    }

    /// Files of which at least `share` is dead, if that much of their tables' bytes would be freed.
    pub fn dead(&self, share: f64, room: u64) -> Option<Collection> {
        let files = self.files.iter().filter(|file| dead_share(file) >= share);
        let freed: u64 = files.clone().map(|file| file.dead_bytes).sum();
        let is_worth = freed >= DEAD_BYTES_MIN && freed as f64 >= share * self.table_bytes as f64;
        self.fitting(files, room).filter(|_| is_worth)
    }

    /// The files whose names are in `names`.
    pub fn named(&self, names: &BTreeSet<&str>, room: u64) -> Option<Collection> {
        self.fitting(self.files.iter().filter(|file| names.contains(&file.name[..])), room)
    }

    fn bytes(&self) -> u64 {
        self.table_bytes + self.files.iter().map(|file| file.bytes).sum::<u64>()
    }

    /// The first of `files` whose live values fit. Half of the room is left for the tables, unless
    /// not a single file would fit then.
    fn fitting<'a>(&self, files: impl Iterator<Item = &'a File>, room: u64) -> Option<Collection> {
        let worth = (self.bytes() / MOVED_PARTS).max(self.table_bytes / MOVED_PARTS_OF_TABLES);
        let moved_max = worth.max(self.flush_bytes).min(room / 2);
        let (mut moved, mut freed, mut numbers) = (0, 0, BTreeSet::new());
        for file in files {
            let live = file.bytes.saturating_sub(file.dead_bytes);
            if moved + live <= if numbers.is_empty() { room } else { moved_max } {
                (moved, freed) = (moved + live, freed + file.dead_bytes);
                numbers.insert(file.number);
            }
        }
        let (walk, gain) = (Walk::default(), freed as f64 / moved.max(1) as f64);
        (!numbers.is_empty()).then_some(Collection { files: numbers, walk, credit: None, gain })
    }
}

fn dead_share(file: &File) -> f64 {
    file.dead_bytes as f64 / file.bytes.max(1) as f64
}

impl Collection {
    /// The numbers of the blob files. An open snapshot may keep one of them beyond the end.
    pub fn files(&self) -> &BTreeSet<u64> {
        &self.files
    }
}

impl RocksEngine {
    /// Lists the blob files, without the damaged files: their collection would fail.
    pub fn blobs(&self) -> Blobs {
        let blobs::Listing { mut files, table_bytes, .. } = self.list_blobs();
        files.retain(|file| !self.is_damaged(file));
        files.sort_by(|a, b| dead_share(b).total_cmp(&dead_share(a)));
        Blobs { files, table_bytes, flush_bytes: self.options().write_buffer_bytes as u64 }
    }

    /// Takes the next step of a collection, if it writes at most `room` bytes. `None`: the
    /// collection has ended. After a collection of [`excess`](Blobs::excess), large writes stay
    /// paced until [`end_pacing`](Self::end_pacing).
    pub fn collect(
        &self,
        collection: &mut Collection,
        room: u64,
    ) -> Result<Option<Compacted>, EngineError> {
        let Collection { files, walk, credit, gain } = collection;
        if let Some(credit) = credit.take() {
            self.pace().begin(credit);
        }
        let Some(tables) = walk.tables(self)? else { return Ok(None) };
        let outcome = self.move_blobs(&tables, files, *gain, room)?;
        match outcome {
            Compacted::Into(_) => walk.pass(),
            Compacted::Busy | Compacted::NoRoom => walk.list_again(),
        }
        Ok(Some(outcome))
    }

    /// Merges the pointers of `tables` into damaged files with the records above them. Rewrites and
    /// collections would read the blobs, so only such a merge lets a file go whose keys are gone.
    pub(crate) fn merge_over_damage(&self, tables: &Tables) -> Result<(), EngineError> {
        let damaged = self.list_blobs().files.into_iter().filter(|file| self.is_damaged(file));
        let damaged: BTreeSet<_> = damaged.map(|file| file.number).collect();
        let mut pointers = self.pointers_of(tables)?.unwrap_or_default();
        pointers.retain(|pointer| damaged.contains(&pointer.file));
        let (Some(first), Some(last)) = (pointers.first(), pointers.last()) else { return Ok(()) };
        let range = KeyRange::new(first.key.clone(), behind(&last.key));
        match self.table_bytes_in(Cf::Default, &range)? {
            ..=DAMAGE_MERGE_BYTES_MAX => self.compact_range(Cf::Default, &range),
            _ => Ok(()),
        }
    }

    fn is_damaged(&self, file: &File) -> bool {
        self.known_damage().is_in(&self.db().path().join(&file.name))
    }

    /// Lets large values be written at full speed again.
    pub fn end_pacing(&self) {
        self.pace().end();
    }

    /// Moves the values of `tables` out of these `files`.
    fn move_blobs(
        &self,
        tables: &Tables,
        files: &BTreeSet<u64>,
        gain: f64,
        room: u64,
    ) -> Result<Compacted, EngineError> {
        if tables.blobs.is_none_or(|blobs| files.last() < Some(&blobs.oldest_file)) {
            return Ok(Compacted::Into(0));
        }
        let Some(mut pointers) = self.pointers_of(tables)? else { return Ok(Compacted::Busy) };
        pointers.retain(|pointer| files.contains(&pointer.file));
        if pointers.is_empty() {
            return Ok(Compacted::Into(0));
        }
        pointers.retain(|pointer| !pointer.is_overwritten);
        let output_bytes = tables.bytes + pointers.iter().map(|it| it.bytes).sum::<u64>();
        if output_bytes > room {
            return Ok(Compacted::NoRoom);
        }
        let credit_of_byte = gain * PACED_SHARE * self.expansion(pointers.first())?;
        let fate = |key: &[u8]| match pointers.binary_search_by(|it| it.key[..].cmp(key)) {
            Ok(at) => {
                self.pace().grant((pointers[at].bytes as f64 * credit_of_byte) as u64);
                Fate::Moves
            }
            Err(_) => Fate::Stays,
        };
        let merge = Merge::in_place(tables, FILE_BYTES_MAX);
        blobs::deciding(&fate, || self.compact_files(&merge, output_bytes, Box::new(|| None)))
    }

    /// The bytes that a client writes for a byte of a blob file, judged by one value.
    fn expansion(&self, sample: Option<&Pointer>) -> Result<f64, EngineError> {
        let Some(sample) = sample else { return Ok(1.0) };
        let value = self.snapshot().get_aside(Cf::Default, &sample.key)?.unwrap_or_default();
        Ok((value.len() as f64 / sample.bytes.max(1) as f64).max(1.0))
    }
}
