//! How far the flushes of a database have come. RocksDB calls `OnFlushCompleted` only after the
//! manifest is synced with the files of all families (`AtomicFlushMemTablesToOutputFiles`).

use std::ffi::c_void;

use rocksdb::{AsRawPtr, Options};
use rocksdb_sys::rocksdb_options_t;

unsafe extern "C" {
    fn pontoon_follow_flushes(options: *mut rocksdb_options_t) -> *mut c_void;
    fn pontoon_newest_flushed(flushes: *const c_void) -> u64;
    fn pontoon_drop_flushes(flushes: *mut c_void);
}

/// A listener to one database's flushes.
pub struct Flushes(*mut c_void);

// SAFETY: the listener's only state is atomic.
unsafe impl Send for Flushes {}
// SAFETY: as for `Send`.
unsafe impl Sync for Flushes {}

impl Flushes {
    /// Listens to the database that is opened with these options.
    pub fn of(options: &mut Options) -> Self {
        // SAFETY: the options are borrowed for the call, and keep a count of the listener.
        Self(unsafe { pontoon_follow_flushes(options.as_raw_ptr()) })
    }

    /// The highest sequence number that a flush has made durable since the start, or zero.
    pub fn newest(&self) -> u64 {
        // SAFETY: the pointer is valid until the drop.
        unsafe { pontoon_newest_flushed(self.0) }
    }
}

impl Drop for Flushes {
    fn drop(&mut self) {
        // SAFETY: the pointer has no other owner.
        unsafe { pontoon_drop_flushes(self.0) }
    }
}
