//! The marks and probes of RocksDB for [logical sizes](crate::engine::sizes).
//!
//! Memtables are read in full, since RocksDB's estimate of them is often a third off. That is cheap
//! enough: all regions together have only so much memory. A table of an older release has only its
//! totals, which are spread over its keys as the bytes on the disk are.

use std::collections::BinaryHeap;

use base::KeyRange;
use rocksdb::{ReadOptions, ReadTier, SizeApproximationFlags, properties};
use shim::sizes::{Mark, OldTable, Range, Record, Tables};

use super::RocksEngine;
use super::cursor::RocksCursor;
use crate::engine::rocks_options::BLOB_BYTES_MIN;
use crate::engine::sizes::{self, Scale, Versions};
use crate::engine::{Cf, EngineError, IterOptions, Sizes, Snapshot};

/// The part of an old table in a range is read if it has at most so many bytes on the disk.
const READ_BYTES_MAX: u64 = 512 << 10;

/// A larger part gets about so many marks, within so many halvings.
const OLD_MARKS: u64 = 64;
const HALVINGS_MAX: usize = 1_024;

/// One in so many marks of an old table's blobs is compared with its records.
const COMPARED_BLOB_PARTS: usize = 16;

/// RocksDB measures in blocks, so a smaller piece is not halved.
const PIECE_BYTES_MIN: u64 = 8 << 10;

impl RocksEngine {
    /// Measures again if a flush or a compaction has ended meanwhile, since the marks and the
    /// probes were then of different files.
    pub(super) fn sizes_in(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Sizes, EngineError> {
        let property = properties::CURRENT_SUPER_VERSION_NUMBER;
        let version = || self.db().property_int_value_cf(self.family(cf), property).ok();
        let before = version();
        let sizes = self.measure(cf, start, end)?;
        if version() == before { Ok(sizes) } else { self.measure(cf, start, end) }
    }

    fn measure(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Sizes, EngineError> {
        let mut reads = ReadOptions::default();
        reads.set_read_tier(ReadTier::Memtable);
        let options = IterOptions::within(KeyRange::new(start.to_vec(), end.to_vec()));
        // Opened first, so that a flush meanwhile hides nothing.
        let mut memory = RocksCursor::open(&self.shared, cf, options, reads);
        let tables = Range::new(self.db(), self.family(cf), start, end).tables();
        let Tables { mut marks, old, sequence } = tables.map_err(|it| self.fail_of_table(it))?;
        let (snapshot, _) = self.numbered_snapshot();

        let bytes = |marks: &[Mark]| marks.iter().map(|mark| mark.bytes).sum::<u64>() as f64;
        let mut old_marks = Vec::new();
        for table in &old {
            old_marks.extend(self.marks_of_old(cf, table, start, end)?);
        }
        let old_share = bytes(&old_marks) / (bytes(&old_marks) + bytes(&marks)).max(1.0);
        marks.append(&mut old_marks);
        marks.sort_unstable_by(|a, b| a.key.cmp(&b.key));

        let in_memory = sizes::marks_of(&mut memory)?;
        let mut versions = Versions::new(&*snapshot, cf, [&in_memory, &marks]);
        let mut prober =
            Prober { engine: self, snapshot: &*snapshot, cf, end, sequence, gap: None };
        let mut samples = sizes::scaled(&marks, |at| prober.probe(&marks[at..], &mut versions))?;
        let table_bytes: u64 = samples.iter().map(|sample| sample.bytes).sum();
        samples.extend(sizes::of_live(&in_memory, &mut versions)?);
        Ok(Sizes { samples, old_bytes: (table_bytes as f64 * old_share) as u64 })
    }

    /// Reads the table's part of `[start, end)` if that is small. Else halves the largest piece of
    /// the part, until all pieces are small.
    fn marks_of_old(
        &self,
        cf: Cf,
        table: &OldTable,
        start: &[u8],
        end: &[u8],
    ) -> Result<Vec<Mark>, EngineError> {
        let (first, behind) = (&table.bounds[0][..], [&table.bounds[1][..], &[0]].concat());
        let (low, high) = (start.max(first), end.min(&behind[..]));
        if low >= high {
            return Ok(Vec::new());
        }
        let part = self.file_bytes_in(cf, low, high)?;
        // The totals serve for a table that is damaged, or that a compaction has just removed.
        if part <= READ_BYTES_MAX
            && let Ok(marks) = Range::new(self.db(), self.family(cf), low, high).marks_of(table)
        {
            return Ok(marks);
        }
        let whole = self.file_bytes_in(cf, first, &behind)?.max(1);
        let (mut large, mut small) = (BinaryHeap::new(), Vec::new());
        large.push((part, low.to_vec(), high.to_vec()));
        for _ in 0..HALVINGS_MAX {
            let Some((bytes, low, high)) = large.pop() else { break };
            let middle = middle(&low, &high);
            if bytes <= PIECE_BYTES_MIN.max(part / OLD_MARKS) || middle <= low || middle >= high {
                small.push((bytes, low, high));
                continue;
            }
            let below = self.file_bytes_in(cf, &low, &middle)?.min(bytes);
            let halves = [(below, low, middle.clone()), (bytes - below, middle, high)];
            large.extend(halves.into_iter().filter(|(bytes, ..)| *bytes > 0));
        }
        let mark = |(bytes, key, _)| {
            let share = |total: u64| (total as f64 * bytes as f64 / whole as f64).round() as u64;
            let (bytes, records) = (share(table.bytes), share(table.records));
            Mark { key, bytes, records, sequence: None }
        };
        Ok(small
            .into_iter()
            .chain(large)
            .map(mark)
            .chain(self.marks_of_old_blobs(cf, table))
            .collect())
    }

    /// A mark of an old table may stand for several blobs that compress well, and weigh too little.
    /// So a few of the marks are compared with their records.
    fn marks_of_old_blobs(&self, cf: Cf, table: &OldTable) -> Vec<Mark> {
        let mut marks = table.blobs.clone();
        let some = &marks[marks.len() / 2..][..marks.len() / COMPARED_BLOB_PARTS];
        let [first, .., last] = some else { return marks };
        let read = Range::new(self.db(), self.family(cf), &first.key, &last.key).marks_of(table);
        let Ok(read) = read else { return marks };
        let blobs = read.iter().filter(|mark| mark.bytes >= BLOB_BYTES_MIN * mark.records);
        let true_bytes: u64 = blobs.map(|mark| mark.bytes).sum();
        let marked_bytes: u64 = some[1..].iter().map(|mark| mark.bytes).sum();
        let factor = (true_bytes as f64 / marked_bytes as f64).max(1.0);
        marks.iter_mut().for_each(|mark| mark.bytes = (mark.bytes as f64 * factor) as u64);
        marks
    }

    fn file_bytes_in(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<u64, EngineError> {
        let (files, range) =
            (SizeApproximationFlags::INCLUDE_FILES, rocksdb::Range::new(start, end));
        let sizes = self.db().get_approximate_sizes_cf_with_flags(self.family(cf), files, &[range]);
        Ok(sizes.map_err(|error| self.fail("measure", error))?.iter().sum())
    }
}

/// Compares the records in tables with the entries of a snapshot.
struct Prober<'a> {
    engine: &'a RocksEngine,
    snapshot: &'a dyn Snapshot,
    cf: Cf,
    end: &'a [u8],
    /// Newer records are in memory, and are counted there.
    sequence: u64,
    /// The keys that the last search has passed without finding an entry. That can be slow.
    gap: Option<KeyRange>,
}

impl Prober<'_> {
    /// The records that stand for the first of `marks`; none if it lies in a deleted range.
    fn records_of(&mut self, marks: &[Mark]) -> Result<Vec<Record>, EngineError> {
        let Mark { key: from, sequence, .. } = &marks[0];
        let next = marks.iter().map(|mark| &mark.key[..]).find(|key| *key > &from[..]);
        let is_in =
            |gap: &KeyRange| gap.contains(from) && next.is_some_and(|key| gap.contains(key));
        if self.gap.as_ref().is_some_and(is_in) {
            return Ok(Vec::new());
        }
        if let Some(sequence) = sequence {
            let records = self.records_from(from)?;
            if records.iter().any(|record| record.key == *from && record.sequence <= *sequence) {
                return Ok(records);
            }
        }
        // A cursor finds a stored key for the mark of an old table, and tells damage from deletion.
        let options = IterOptions::within(KeyRange::new(from.clone(), self.end.to_vec()));
        let mut cursor =
            self.snapshot.iter(self.cf, IterOptions { fill_cache: false, ..options })?;
        let first = if cursor.seek_to_first()? { cursor.key() } else { self.end };
        let is_deleted = is_in(self.gap.insert(KeyRange::new(from.clone(), first.to_vec())));
        if is_deleted || sequence.is_some() { Ok(Vec::new()) } else { self.records_from(first) }
    }

    fn records_from(&self, key: &[u8]) -> Result<Vec<Record>, EngineError> {
        let range = Range::new(self.engine.db(), self.engine.family(self.cf), key, self.end);
        range.probe().map_err(|failure| self.engine.fail_of_table(failure))
    }

    /// The scale of the first of `marks`.
    fn probe(&mut self, marks: &[Mark], versions: &mut Versions<'_>) -> Result<Scale, EngineError> {
        let Self { snapshot, cf, end, sequence, .. } = *self;
        let records = self.records_of(marks)?;
        let (mut stored_bytes, mut puts, mut live_bytes, mut keys) = (0, 0, 0, 0.0);
        // The newest record of a key comes first.
        for records in records.chunk_by(|a, b| a.key == b.key).filter(|it| &it[0].key[..] < end) {
            let in_tables = records.iter().filter(|record| record.sequence <= sequence);
            for bytes in in_tables.filter_map(|record| record.bytes) {
                stored_bytes += bytes;
                puts += 1;
            }
            let newest = &records[0];
            // Only a read sees the size of a blob.
            if newest.sequence <= sequence
                && newest.bytes.is_some()
                && let Some(value) = snapshot.get_aside(cf, &newest.key)?
            {
                live_bytes += sizes::entry_bytes(&newest.key, &value);
                keys += versions.share_of(&newest.key)?;
            }
        }
        let bytes = live_bytes as f64 / stored_bytes.max(1) as f64;
        Ok(Scale { bytes, keys: keys / f64::from(puts.max(1)) })
    }
}

/// A key about half-way between two, taken as fractions; at most eight bytes longer than what they
/// have in common.
fn middle(low: &[u8], high: &[u8]) -> Vec<u8> {
    let same = low.iter().zip(high).take_while(|(a, b)| a == b).count();
    let number = |key: &[u8]| {
        let mut bytes = [0; 8];
        let rest = &key[same..];
        let len = rest.len().min(bytes.len());
        bytes[..len].copy_from_slice(&rest[..len]);
        u64::from_be_bytes(bytes)
    };
    let (a, b) = (number(low), number(high));
    if b.saturating_sub(a) > 1 {
        return [&low[..same], &a.midpoint(b).to_be_bytes()].concat();
    }
    // The two are neighbours in these eight bytes: all keys between them begin like the lower one.
    let mut key = low.to_vec();
    key.resize(low.len().max(same + 8), 0);
    let limit = [&key[..same + 8], &[0xff; 8]].concat();
    if a == b || key >= limit { key } else { middle(&key, &limit) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_half_way_lies_between() {
        assert_eq!(&middle(b"a", b"c")[..1], b"b");
        assert_eq!(&middle(b"key-1000", b"key-3000")[..5], b"key-2");
        for (low, high) in [
            (&b""[..], &b"\xff"[..]),
            (b"aaaaaaaaaaaa", b"aaaaaaaaaaab"),
            (b"a\xff\xff\xff\xff\xff\xff\xff", b"b"),
        ] {
            let half = middle(low, high);
            assert!(low < &half[..] && &half[..] < high, "{half:?}");
        }
    }
}
