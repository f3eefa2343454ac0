//! RocksDB's `SstFileManager`, which admits compactions by its maximum and its buffer alone.
//!
//! After a compaction has met a full disk, RocksDB's own manager also compares the buffer with the
//! disk's free space, until as much is free as that compaction needed (`EnoughRoomForCompaction`,
//! `ClearError`). No compaction could win that room back, so this manager is told of endless space.

use std::ffi::c_void;

use rocksdb::{AsRawPtr, Options};
use rocksdb_sys::rocksdb_options_t;

unsafe extern "C" {
    fn pontoon_manage_tables(options: *mut rocksdb_options_t, space_max: u64) -> *mut c_void;
    fn pontoon_table_bytes(manager: *const c_void) -> u64;
    fn pontoon_removed_blob_bytes(manager: *const c_void) -> u64;
    fn pontoon_set_compaction_buffer(manager: *const c_void, bytes: u64);
    fn pontoon_drop_manager(manager: *mut c_void);
}

/// The manager of one database's table files.
pub struct TableFiles(*mut c_void);

// SAFETY: the manager takes its own lock in every call.
unsafe impl Send for TableFiles {}
// SAFETY: as for `Send`.
unsafe impl Sync for TableFiles {}

impl TableFiles {
    /// Manages the database that is opened with these options, whose files may have `space_max`
    /// bytes.
    pub fn of(options: &mut Options, space_max: u64) -> Self {
        // SAFETY: the options are borrowed for the call, and keep a count of the manager.
        Self(unsafe { pontoon_manage_tables(options.as_raw_ptr(), space_max) })
    }

    /// Bytes of all table files and blob files.
    pub fn bytes(&self) -> u64 {
        // SAFETY: the pointer is valid until the drop.
        unsafe { pontoon_table_bytes(self.0) }
    }

    /// Of these, the bytes of blob files that were removed behind RocksDB's back. Looks for each
    /// blob file.
    pub fn removed_bytes(&self) -> u64 {
        // SAFETY: the pointer is valid until the drop.
        unsafe { pontoon_removed_blob_bytes(self.0) }
    }

    /// A compaction begins only if so many bytes stay below the maximum.
    pub fn set_compaction_buffer(&self, bytes: u64) {
        // SAFETY: the pointer is valid until the drop.
        unsafe { pontoon_set_compaction_buffer(self.0, bytes) }
    }
}

impl Drop for TableFiles {
    fn drop(&mut self) {
        // SAFETY: the pointer has no other owner.
        unsafe { pontoon_drop_manager(self.0) }
    }
}
