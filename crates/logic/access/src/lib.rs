//! Users, roles and permissions: one table for TiKV's API and etcd's, by etcd's rules.
//!
//! ```text
//!   Edit ──> Table ── grant(user) ──> Grant ──┬─ meets(Need)     a call or a page as a whole
//!                                             ├─ tikv::judge     the keys of a store's request
//!                                             └─ etcd::judge_*   the keys of etcd's request
//! ```
//!
//! The placement driver keeps the table in a row, and each node has a copy. This crate touches no
//! clock, disk or socket, and neither checks a password nor makes a hash.
//!
//! Invariants:
//! 1. Permissions only add: a user has the union of the permissions of all the user's roles.
//! 2. The keys that a request names decide, not the keys that exist.
//! 3. While logins are on, the user `root` exists and has the role `root`.
//!
//! Where to start: [`Table`], then [`Grant`].

mod edit;
mod error;
pub mod etcd;
mod grant;
pub mod holds;
pub mod keyspaces;
mod ranges;
mod roles;
mod shown;
mod table;
pub mod tikv;

pub use edit::{ADDED_USERS, Edit};
pub use error::{AccessError, Denied, Lack};
pub use grant::{Grant, Need, Use};
pub use roles::{ANONYMOUS, READY_MADE, ROOT, ReadyMade, Right};
pub use shown::ShownKey;
pub use table::{NAME_BYTES_MAX, TABLE_BYTES_MAX, Table, User};
