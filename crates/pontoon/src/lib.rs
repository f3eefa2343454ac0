//! The public library and the binary's commands.
//!
//! ```text
//!   open, memory ── embedded ──▶ client over LocalLink ──▶ server     all in this process
//!
//!   main ── commands ── start ──▶ server        a node in this process
//!              ├─ dev ────▶ several processes of `start`
//!              ├─ shell, bench, ctl ──▶ tools        a cluster over the network
//!              └─ version
//! ```
//!
//! As a library: [`open`] a store in a folder, or [`memory`] for tests; both give raw keys and
//! transactions without a server. Every command of the binary ends in success or in one line that
//! says what is wrong; start with [`commands`].

pub mod commands;
mod embedded;

pub use base::TimeStamp;
pub use client::{
    ApiVersion, Attempt, CasOutcome, Change, ClientError, Commit, Db, Expected, NewValue, Pair,
    Raw, SerializableTxn, Snapshot, Txn, TxnOptions, Watch, WatchEvent, remote,
};
pub use server::Config;

pub use self::embedded::{Embedded, LocalLink, OpenOptions, StartError, blocking, memory, open};
