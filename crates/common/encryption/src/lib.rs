//! Encryption at rest: data keys, their key streams, and the header of a file. Touches no disk.
//!
//! ```text
//!   master key ── wraps ──> key file ──> Keyring: all data keys; new files get the current key
//!                                           │
//!   a file: header with a Seal ─────────────┴──> KeyStream: counter mode, any part at any time
//! ```
//!
//! Invariants: a file names its own key, so no list has to agree with the folder. A data key is
//! durable before a file uses it, and is never dropped. Each [`KeyStream`] begins at a random
//! value, and its user writes no place of it twice.
//!
//! Counter mode hides bytes, and detects no change of them: the files have checksums of their own.

mod cipher;
pub mod header;
mod key;
mod key_file;
mod keyring;

pub use cipher::{Cipher, Method};
pub use key::{KeyId, KeyStream, Seal};
pub use key_file::{KeyFile, KeyFileError, MasterKey};
pub use keyring::{CurrentKey, KeyList, Keyring, UnknownKey};
