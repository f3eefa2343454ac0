//! MVCC: where versions, locks and values of a key lie, byte for byte as TiKV keeps them.
//!
//! ```text
//!   family   key                                value
//!   lock     region form                        Lock     at most one a key: who is writing it,
//!                                                        or who keeps others from that
//!   write    region form, commit ts descending  Write    what happened at that timestamp
//!   default  region form, start ts descending   value    only what is longer than 255 bytes
//!
//!   write family of key k, newest first:
//!     k@120  Lock      start 110   (no change; last change at 90)
//!     k@105  Rollback  start 105   (a late prewrite of 105 must fail)
//!     k@ 90  Put       start  80   short value "v"
//!     k@ 60  Delete    start  55
//! ```
//!
//! The region form of a key is its memcomparable encoding, whatever the store's mode. Timestamps
//! are stored as their complement, big endian, so that the newest version comes first.
//!
//! Invariants:
//! 1. A key has at most one lock. Its record names the transaction by its start timestamp; a shared
//!    one names several, none of which changes the key.
//! 2. For a key and a start timestamp there is at most one record of an outcome: a commit, or a
//!    rollback. A rollback whose place (its start timestamp) is taken by another transaction's
//!    commit is a flag on that commit.
//! 3. A commit record never changes but for that flag.
//!
//! Where to start: [`Lock`] and [`Write`] for what is stored, [`Reader`] for how it is found again,
//! `scan.rs` for ranges.

mod foreign;
mod get;
mod meet;
mod oldest;
mod reader;
mod rows;
mod scan;
mod states;
mod validate;
mod walk;

pub use foreign::Owners;
pub use get::{ReadOptions, Value};
pub use meet::LockVerdict;
pub(crate) use oldest::bound as commit_bound;
pub use oldest::oldest_locks;
pub use reader::{Isolation, Known, LockScan, Overlapped, Reader, TxnRecord};
pub(crate) use reader::{damaged, decode_key, decode_write};
pub use rows::{Pair, Rows};
pub use scan::{Change, Row, Scan};
pub use states::{Earlier, KeyState};

pub use crate::records::{
    BadRecord, Key, LastChange, Lock, LockKind, SHORT_VALUE_MAX, Shares, Write, WriteKind,
    split_versioned,
};

#[cfg(test)]
mod tests;
