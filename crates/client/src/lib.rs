//! A client of raw keys and transactions, for Pontoon and TiKV.
//!
//! ```text
//!   Db ─┬─ raw ──────────────── Raw                          one call a key
//!       ├─ snapshot ─────────── Snapshot ──┐                 reads as of a timestamp
//!       ├─ watch ────────────── Watch      │                 committed changes, in order
//!       └─ begin ── Txn ── commit          │ a lock in the way
//!                    │       │             ▼
//!                    │       └───────► resolver              what became of its transaction
//!                    ▼                     │
//!                  core: which region? send, learn from errors, wait, send again
//!                    │
//!                  Link: gRPC (remote), a node in this process, or a simulated network
//! ```
//!
//! The same code runs over any [`Link`], which is all that it knows of the world: it has no clock,
//! no threads, no sockets and no randomness but what the link gives it. The module `remote` is the
//! link over gRPC and TLS, on tokio. It is behind the feature `grpc`, which is on by default.
//!
//! Layer `client`: may use `common` alone, so a program that only connects compiles no engine.
//!
//! Invariants:
//! 1. Keys are encoded once, in `keys`: what goes to a store is a *data key*, what the placement
//!    driver and the region cache know is a *placement key*.
//! 2. A call that may have taken effect is sent again only if it is idempotent, except for puts and
//!    deletions of raw keys: see [`Raw`]. A call ends in [`ClientError::Undetermined`] exactly when
//!    its outcome cannot be determined.
//! 3. Every wait is bounded: calls by the link, tries by [`DbOptions::patience`].
//! 4. An error of a commit, unless undetermined, means that the transaction will never be
//!    committed: a record blocks the requests still in flight before the error is returned.
//!
//! Where to start: `remote::connect` gives a [`Db`]; then [`Db::transact`], or [`Txn`] for snapshot
//! isolation. Read `core` for how a request finds its region, `resolver` for other transactions'
//! locks, `txn::commit` for the two phases.

mod backoff;
mod calls;
mod core;
mod db;
mod error;
mod inspect;
mod key_error;
mod keys;
mod link;
mod overdue;
mod pages;
mod raw;
mod region_cache;
mod region_error;
#[cfg(feature = "grpc")]
pub mod remote;
mod resolver;
mod snapshot;
mod txn;
mod txn_status;
mod watch;

pub use self::calls::{PlacementReply, PlacementRequest, StoreReply, StoreRequest};
pub use self::db::{Db, DbOptions};
pub use self::error::ClientError;
pub use self::keys::{ApiVersion, Keys};
pub use self::link::{Link, LinkError, Task, is_denied};
pub use self::raw::{CasOutcome, Expected, NewValue, Pair, Raw};
pub use self::resolver::Passed;
pub use self::snapshot::Snapshot;
pub use self::txn::{Attempt, SerializableTxn, Txn, TxnOptions};
pub use self::watch::{Change, Commit, Watch, WatchEvent};
