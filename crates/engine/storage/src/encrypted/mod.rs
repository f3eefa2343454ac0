//! Encrypted files. The crate `encryption` has keys and ciphers; the files are of three kinds:
//!
//! | files | are written by | their key stream is named in |
//! | --- | --- | --- |
//! | the engine's tables, logs and manifest | RocksDB, through the crate `shim` | a header |
//! | snapshots and imports | the engine's table writer, and [`EncryptedDisk`] | the header |
//! | segments of the raft log | `log/cipher.rs` | the segment's head, and each record's |
//!
//! A file with a header is the same to RocksDB and to an `EncryptedDisk`, so the engine takes in a
//! received table by a link. `key_file` keeps the keys, and `census` finds the key of each file.

mod census;
mod disk;
pub mod key_file;
#[cfg(test)]
mod tests;

pub use census::{Census, CountedFile};
pub use disk::EncryptedDisk;
