//! Gives RocksDB a file system that encrypts, notes of the newest version and of sizes in each
//! table file, a manager of those files, a listener to flushes, and the means to collect blob
//! files. RocksDB's C interface can do none of that here, hence C++, and the only unsafe code of
//! the workspace.
//!
//! ```text
//!   RocksDB ──> file_system.cc ── Calls ──> Keyring, KeyStream, header
//! ```
//!
//! Invariant: the C++ half owns one count of the keyring and the box of each stream, gives each
//! back once, and passes no pointer after that. Both are `Sync`, as RocksDB's threads need.

#![allow(unsafe_code, reason = "calls between Rust and C++")]

pub mod blobs;
mod calls;
mod flushes;
mod newest_version;
pub mod sizes;
mod table_files;

use std::slice;
use std::sync::Arc;

use encryption::header::{self, Header};
use encryption::{KeyStream, Keyring};
use rocksdb::Env;
use rocksdb_sys::rocksdb_env_t;

pub use self::flushes::Flushes;
pub use self::newest_version::{newest_version, note_newest_version};
pub use self::table_files::TableFiles;

/// `kHeaderBytes` of the C++ half.
const _: () = assert!(header::BYTES == 64);

#[repr(C)]
enum Kind {
    Plain,
    Cut,
    Sealed,
    Damaged,
    UnknownKey,
}

/// A null pointer is no stream.
type Stream = Option<Box<KeyStream>>;

#[repr(C)]
struct Calls {
    new_stream: unsafe extern "C" fn(&Keyring, *mut [u8; header::BYTES]) -> Stream,
    open_stream: unsafe extern "C" fn(&Keyring, *const u8, usize, &mut Stream) -> Kind,
    apply: unsafe extern "C" fn(&KeyStream, u64, *mut u8, usize),
    drop_stream: extern "C" fn(Stream),
    drop_keys: unsafe extern "C" fn(*const Keyring),
}

#[allow(improper_ctypes, reason = "the C++ half only passes keyrings and streams back")]
unsafe extern "C" {
    fn pontoon_new_env(calls: &Calls, keys: *const Keyring) -> *mut rocksdb_env_t;
    fn pontoon_new_plain_env() -> *mut rocksdb_env_t;
    safe fn pontoon_last_blob_file() -> u64;
    fn pontoon_last_write_failure(text: *mut u8, capacity: usize) -> usize;
}

/// RocksDB's default environment, with the additions that `watched_files.cc` lists.
pub fn plain_env() -> Env {
    // SAFETY: the C++ half returns a new environment that has no other owner.
    unsafe { Env::from_raw(pontoon_new_plain_env()) }
}

/// The number of the blob file that this thread has read last, through an environment from here.
pub fn last_blob_file() -> Option<u64> {
    Some(pontoon_last_blob_file()).filter(|number| *number != 0)
}

/// RocksDB's text of the last failed write to a WAL or a MANIFEST in this process; empty if none.
pub fn last_write_failure() -> String {
    let mut text = vec![0; 8 << 10];
    // SAFETY: the C++ half writes at most so many bytes.
    let length = unsafe { pontoon_last_write_failure(text.as_mut_ptr(), text.len()) };
    String::from_utf8_lossy(&text[..length]).into_owned()
}

/// The [`plain_env`], in which new files get the current key of `keys`, and old files are read by
/// their headers.
pub fn env(keys: Arc<Keyring>) -> Env {
    let calls = Calls { new_stream, open_stream, apply, drop_stream, drop_keys };
    // SAFETY: the C++ half copies `calls`, and returns a new environment that has no other owner.
    unsafe { Env::from_raw(pontoon_new_env(&calls, Arc::into_raw(keys))) }
}

/// # Safety
/// `header` can be written.
unsafe extern "C" fn new_stream(keys: &Keyring, header: *mut [u8; header::BYTES]) -> Stream {
    let stream = keys.new_stream()?;
    // SAFETY: the caller's promise.
    unsafe { header.write(header::encode(&stream.seal())) };
    Some(Box::new(stream))
}

/// # Safety
/// `start` is not null, and has `length` bytes.
unsafe extern "C" fn open_stream(
    keys: &Keyring,
    start: *const u8,
    length: usize,
    stream: &mut Stream,
) -> Kind {
    // SAFETY: the caller's promise.
    match header::decode(unsafe { slice::from_raw_parts(start, length) }) {
        Header::Plain => Kind::Plain,
        Header::Cut => Kind::Cut,
        Header::Damaged => Kind::Damaged,
        Header::Sealed(seal) => {
            *stream = keys.stream(&seal).ok().map(Box::new);
            if stream.is_some() { Kind::Sealed } else { Kind::UnknownKey }
        }
    }
}

/// # Safety
/// `bytes` is not null, and has `length` bytes that no other thread uses.
unsafe extern "C" fn apply(stream: &KeyStream, offset: u64, bytes: *mut u8, length: usize) {
    // SAFETY: the caller's promise.
    stream.apply(offset, unsafe { slice::from_raw_parts_mut(bytes, length) });
}

extern "C" fn drop_stream(_: Stream) {}

/// # Safety
/// `keys` is the pointer that [`env`] gave away.
unsafe extern "C" fn drop_keys(keys: *const Keyring) {
    // SAFETY: the caller's promise.
    drop(unsafe { Arc::from_raw(keys) });
}
