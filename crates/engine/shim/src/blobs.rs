//! Blob files of the family `default`: their bytes by keys and by tables, and control over which
//! blobs a compaction reads and moves.

use std::collections::BTreeMap;
use std::ffi::c_void;
use std::{ptr, slice};

use rocksdb::{AsRawPtr, DB, Options};
use rocksdb_sys::{rocksdb_options_t, rocksdb_t};

pub use crate::calls::Failure;
use crate::calls::{Sink, checked, text};

/// The way in which a compaction treats a blob.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The blob is not read.
    Stays,
    /// The family's filter sees the value.
    IsJudged,
    /// If the filter keeps the value, it is written into a new blob file.
    Moves,
}

/// A blob file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// The name in the database's folder.
    pub name: String,
    /// A later file has a higher number.
    pub number: u64,
    /// Bytes of its blobs.
    pub bytes: u64,
    /// Bytes of the blobs to which no table points any more.
    pub dead_bytes: u64,
}

/// The blob files, and the tables that point into them, at one moment.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// The files, oldest first.
    pub files: Vec<File>,
    /// By the name of a table, the lowest number of its blob files.
    pub oldest_of: BTreeMap<String, u64>,
    /// Bytes of these tables.
    pub table_bytes: u64,
}

/// A record of a table whose value is a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pointer {
    /// The key.
    pub key: Vec<u8>,
    /// The number of the blob file.
    pub file: u64,
    /// Bytes of the blob in that file.
    pub bytes: u64,
    /// The table has a newer record of the key.
    pub is_overwritten: bool,
}

/// The figures that a table has about itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sums {
    /// Bytes of blobs in its note; zero without a note.
    pub noted_bytes: u64,
    /// Bytes of the values that lie in the table itself, before compression.
    pub value_bytes: u64,
    /// The number of its records.
    pub records: u64,
}

#[repr(C)]
struct Asker {
    state: *const c_void,
    ask: unsafe extern "C" fn(*const c_void, *const u8, usize) -> Fate,
}

#[allow(improper_ctypes, reason = "the marker of a sink's lifetime has no size")]
unsafe extern "C" {
    fn pontoon_tend_blobs(options: *mut rocksdb_options_t, table_bytes_max: u64);
    fn pontoon_outlive_damage(options: *mut rocksdb_options_t);
    fn pontoon_open_tables_later(options: *mut rocksdb_options_t);
    fn pontoon_verify_table(
        db: *mut rocksdb_t,
        name: *const u8,
        length: usize,
        border: Sink<'_>,
        failure: Sink<'_>,
    );
    fn pontoon_set_blob_asker(asker: *const Asker);
    fn pontoon_list_blobs(db: *mut rocksdb_t, files: Sink<'_>, tables: Sink<'_>);
    fn pontoon_blob_bytes(
        db: *mut rocksdb_t,
        start: *const u8,
        start_length: usize,
        end: *const u8,
        end_length: usize,
        failure: Sink<'_>,
    ) -> u64;
    fn pontoon_read_table(
        db: *mut rocksdb_t,
        name: *const u8,
        length: usize,
        sums: Sink<'_>,
        pointers: Option<&Sink<'_>>,
        failure: Sink<'_>,
    );
}

/// Sets up a family that has its compaction filter: blobs are compressed, a table notes where its
/// blobs lie and ends after `table_bytes_max` of them, and compactions read no blob.
pub fn tend(options: &mut Options, table_bytes_max: u64) {
    // SAFETY: the options are borrowed for the call, and own what the C++ half adds.
    unsafe { pontoon_tend_blobs(options.as_raw_ptr(), table_bytes_max) }
}

/// Sets up a database so that it goes on taking writes after a compaction has met a damaged file.
pub fn outlive_damage(options: &mut Options) {
    // SAFETY: the options are borrowed for the call, and own the listener.
    unsafe { pontoon_outlive_damage(options.as_raw_ptr()) }
}

/// Sets up a database so that it opens although one of its tables does not.
pub fn open_tables_later(options: &mut Options) {
    // SAFETY: the options are borrowed for the call.
    unsafe { pontoon_open_tables_later(options.as_raw_ptr()) }
}

/// Reads a whole table from the disk. If it is damaged, `borders` gets the readable keys before and
/// behind the damage, as far as there are any.
pub fn verify(db: &DB, table: &str, borders: &mut [Option<Vec<u8>>; 2]) -> Result<(), Failure> {
    let mut border = |key: &[u8], [is_end, ..]: [u64; 3]| {
        borders[usize::from(is_end != 0)] = Some(key.to_vec());
    };
    let (name, length) = (table.as_ptr(), table.len());
    // SAFETY: the database, the name and the sinks are borrowed for the call.
    checked(|failure| unsafe {
        pontoon_verify_table(db.as_raw_ptr(), name, length, Sink::of(&mut border), failure);
    })
}

/// Runs `compact`. Its compactions on this thread ask `fate` about the key of each blob.
pub fn deciding<F: Fn(&[u8]) -> Fate, T>(fate: &F, compact: impl FnOnce() -> T) -> T {
    /// # Safety
    /// `state` is an `F`, and `key` is not null and has `length` bytes.
    unsafe extern "C" fn ask<F: Fn(&[u8]) -> Fate>(
        state: *const c_void,
        key: *const u8,
        length: usize,
    ) -> Fate {
        // SAFETY: the caller's promise.
        unsafe { (*state.cast::<F>())(slice::from_raw_parts(key, length)) }
    }

    struct Unset;

    impl Drop for Unset {
        fn drop(&mut self) {
            // SAFETY: null stands for no asker.
            unsafe { pontoon_set_blob_asker(ptr::null()) }
        }
    }

    let asker = Asker { state: ptr::from_ref(fate).cast(), ask: ask::<F> };
    let _unset = Unset;
    // SAFETY: only this thread sees the asker, and forgets it before it is dropped.
    unsafe { pontoon_set_blob_asker(&raw const asker) };
    compact()
}

/// Lists the blob files.
pub fn list(db: &DB) -> Listing {
    let mut listing = Listing::default();
    let mut file = |name: &[u8], [number, bytes, dead_bytes]: [u64; 3]| {
        let name = text(name).trim_start_matches('/').to_owned();
        listing.files.push(File { name, number, bytes, dead_bytes });
    };
    let mut table = |name: &[u8], [oldest, bytes, _]: [u64; 3]| {
        listing.oldest_of.insert(text(name), oldest);
        listing.table_bytes += bytes;
    };
    // SAFETY: the database and the sinks are borrowed for the call.
    unsafe { pontoon_list_blobs(db.as_raw_ptr(), Sink::of(&mut file), Sink::of(&mut table)) };
    listing
}

/// About the bytes of the blobs whose keys are in `[start, end)`, by the notes of the tables.
pub fn bytes_in(db: &DB, start: &[u8], end: &[u8]) -> Result<u64, Failure> {
    let (from, to) = (start.as_ptr(), end.as_ptr());
    // SAFETY: the database, the keys and the sink are borrowed for the call.
    checked(|failure| unsafe {
        pontoon_blob_bytes(db.as_raw_ptr(), from, start.len(), to, end.len(), failure)
    })
}

/// Reads no record of the table.
pub fn sums(db: &DB, table: &str) -> Result<Sums, Failure> {
    read_table(db, table, None)
}

/// The records of a table that point to blobs, in the order of their keys. Reads no blob.
pub fn pointers(db: &DB, table: &str) -> Result<Vec<Pointer>, Failure> {
    let mut all = Vec::new();
    let mut add = |key: &[u8], [file, bytes, is_overwritten]: [u64; 3]| {
        all.push(Pointer { key: key.to_vec(), file, bytes, is_overwritten: is_overwritten != 0 });
    };
    read_table(db, table, Some(&Sink::of(&mut add)))?;
    Ok(all)
}

fn read_table(db: &DB, table: &str, pointers: Option<&Sink<'_>>) -> Result<Sums, Failure> {
    let mut sums = Sums::default();
    let mut take = |_: &[u8], [noted_bytes, value_bytes, records]: [u64; 3]| {
        sums = Sums { noted_bytes, value_bytes, records };
    };
    let (name, length) = (table.as_ptr(), table.len());
    // SAFETY: the database, the name and the sinks are borrowed for the call.
    checked(|failure| unsafe {
        pontoon_read_table(db.as_raw_ptr(), name, length, Sink::of(&mut take), pointers, failure);
    })?;
    Ok(sums)
}
