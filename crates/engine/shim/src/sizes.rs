//! The uncompressed bytes and the records of a range, as `sizes.cc` notes them in table properties.
//! A blob counts with its compressed size, and at least with the size from which values are blobs.

use std::cell::RefCell;
use std::marker::PhantomData;

use rocksdb::{AsColumnFamilyRef, AsRawPtr, ColumnFamily, DB, Options};
use rocksdb_sys::{rocksdb_column_family_handle_t, rocksdb_options_t, rocksdb_t};

use crate::calls::{Failure, Sink, checked};

/// A mark stands either for records below so many bytes, or for the others. As in `sizes.cc`.
pub const LONG_RECORD_BYTES: u64 = 4 << 10;

/// A key that stands for the puts around it, whether or not they were overwritten since.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The key.
    pub key: Vec<u8>,
    /// Bytes of their keys and values.
    pub bytes: u64,
    /// Their number.
    pub records: u64,
    /// The table has a put of this key, with at most this sequence number. `None`: not known.
    pub sequence: Option<u64>,
}

/// A table of an older release, which has totals and no marks but for its blobs.
#[derive(Clone, Debug, Default)]
pub struct OldTable {
    path: Vec<u8>,
    sequence: u64,
    /// Bytes of its keys, and of the values that are no blobs.
    pub bytes: u64,
    /// The number of its puts.
    pub records: u64,
    /// The first and the last key of the table.
    pub bounds: Vec<Vec<u8>>,
    /// The marks of its blobs in the range. They count no records.
    pub blobs: Vec<Mark>,
}

/// The tables that overlap a range.
#[derive(Clone, Debug, Default)]
pub struct Tables {
    /// The marks in the range, table after table.
    pub marks: Vec<Mark>,
    /// The tables without marks.
    pub old: Vec<OldTable>,
    /// Records of the range with a higher sequence number are in memory.
    pub sequence: u64,
}

/// A put or a deletion, which later records may hide.
#[derive(Clone, Debug)]
pub struct Record {
    /// The key.
    pub key: Vec<u8>,
    /// Its bytes as a [`Mark`] counts them; `None` for a deletion.
    pub bytes: Option<u64>,
    /// The sequence number.
    pub sequence: u64,
}

/// The keys `[start, end)` of a column family.
#[repr(C)]
pub struct Range<'a> {
    db: *mut rocksdb_t,
    family: *mut rocksdb_column_family_handle_t,
    start: *const u8,
    start_length: usize,
    end: *const u8,
    end_length: usize,
    borrows: PhantomData<&'a DB>,
}

#[allow(improper_ctypes, reason = "the markers of lifetimes have no size")]
unsafe extern "C" {
    fn pontoon_note_sizes(options: *mut rocksdb_options_t);
    fn pontoon_read_sizes(
        range: &Range<'_>,
        mark: Sink<'_>,
        old: Sink<'_>,
        old_key: Sink<'_>,
        failure: Sink<'_>,
    ) -> u64;
    fn pontoon_mark_old_table(
        range: &Range<'_>,
        path: *const u8,
        length: usize,
        mark: Sink<'_>,
        failure: Sink<'_>,
    );
    fn pontoon_probe(range: &Range<'_>, record: Sink<'_>, failure: Sink<'_>);
}

/// The tables of a family with these options get marks.
pub fn note(options: &mut Options) {
    // SAFETY: the options are borrowed for the call, and own what the C++ half adds.
    unsafe { pontoon_note_sizes(options.as_raw_ptr()) }
}

impl<'a> Range<'a> {
    /// `family` is a family of `db`.
    pub fn new(db: &'a DB, family: &'a ColumnFamily, start: &'a [u8], end: &'a [u8]) -> Self {
        Self {
            // SAFETY: the database is borrowed for as long as the pointer is kept.
            db: unsafe { db.as_raw_ptr() },
            family: family.inner(),
            start: start.as_ptr(),
            start_length: start.len(),
            end: end.as_ptr(),
            end_length: end.len(),
            borrows: PhantomData,
        }
    }

    /// Reads only table properties.
    pub fn tables(&self) -> Result<Tables, Failure> {
        let (mut marks, old) = (Vec::new(), RefCell::new(Vec::new()));
        let mut mark = |key: &[u8], [bytes, records, sequence]: [u64; 3]| {
            marks.push(Mark { key: key.to_vec(), bytes, records, sequence: Some(sequence) });
        };
        let mut table = |path: &[u8], [bytes, records, sequence]: [u64; 3]| {
            let path = path.to_vec();
            old.borrow_mut().push(OldTable { path, sequence, bytes, records, ..<_>::default() });
        };
        let mut old_key = |key: &[u8], [bytes, ..]: [u64; 3]| {
            let mut old = old.borrow_mut();
            let table = old.last_mut().expect("a table comes before its keys");
            let (key, sequence) = (key.to_vec(), Some(table.sequence));
            match bytes {
                0 => table.bounds.push(key),
                _ => table.blobs.push(Mark { key, bytes, records: 0, sequence }),
            }
        };
        let (mark, table, old_key) =
            (Sink::of(&mut mark), Sink::of(&mut table), Sink::of(&mut old_key));
        // SAFETY: the range and the sinks are borrowed for the call.
        let sequence =
            checked(|failure| unsafe { pontoon_read_sizes(self, mark, table, old_key, failure) })?;
        Ok(Tables { marks, old: old.into_inner(), sequence })
    }

    /// Makes marks by reading all records of the table in the range. Reads no blob.
    pub fn marks_of(&self, table: &OldTable) -> Result<Vec<Mark>, Failure> {
        let (mut marks, sequence) = (Vec::new(), Some(table.sequence));
        let mut mark = |key: &[u8], [bytes, records, _]: [u64; 3]| {
            marks.push(Mark { key: key.to_vec(), bytes, records, sequence });
        };
        let (path, length) = (table.path.as_ptr(), table.path.len());
        // SAFETY: the range, the path and the sinks are borrowed for the call.
        checked(|failure| unsafe {
            pontoon_mark_old_table(self, path, length, Sink::of(&mut mark), failure);
        })?;
        Ok(marks)
    }

    /// The records of the first few keys, or of one key with a long value. Skips deleted ranges,
    /// and reads no blob. Prefix filters apply, so the range should start at a stored key. A
    /// damaged block ends the records without an error (`utilities/debug.cc`).
    pub fn probe(&self) -> Result<Vec<Record>, Failure> {
        let mut records = Vec::new();
        let mut take = |key: &[u8], [bytes, sequence, is_put]: [u64; 3]| {
            let bytes = (is_put != 0).then_some(bytes);
            records.push(Record { key: key.to_vec(), bytes, sequence });
        };
        // SAFETY: the range and the sinks are borrowed for the call.
        checked(|failure| unsafe { pontoon_probe(self, Sink::of(&mut take), failure) })?;
        Ok(records)
    }
}
