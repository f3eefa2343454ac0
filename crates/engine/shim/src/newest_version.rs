//! The newest version in a table file, as `newest_version.cc` notes it.

use rocksdb::table_properties::TableProperties;
use rocksdb::{AsRawPtr, Options};
use rocksdb_sys::rocksdb_options_t;

/// `kProperty` of the C++ half.
const PROPERTY: &[u8] = b"pontoon.newest-version";

unsafe extern "C" {
    fn pontoon_note_newest_version(options: *mut rocksdb_options_t);
}

/// The files of a family with these options get the note.
pub fn note_newest_version(options: &mut Options) {
    // SAFETY: the options are borrowed for the call, and own what the C++ half adds.
    unsafe { pontoon_note_newest_version(options.as_raw_ptr()) }
}

/// The highest timestamp at the end of a file's keys; `None` for a file without the note.
pub fn newest_version(table: &TableProperties<'_>) -> Option<u64> {
    let (_, ending) = table.user_collected_properties().find(|(name, _)| *name == PROPERTY)?;
    Some(!u64::from_be_bytes(ending.try_into().ok()?))
}
