//! How a node bootstraps or joins a cluster, and finds the placement driver and the other nodes.
//!
//! ```text
//!   PlacementLink (crate `node`) ── it runs elsewhere ──> Remote ── gRPC ──> its leader
//!   transport ── where is store 4? ──> AddressBook ── rows of the replica here, or Remote
//!   services, web ── who are the members? ──> LocalMembers ── the same
//! ```
//!
//! A node with a replica of the system region finds the members locally: their addresses are rows,
//! and Raft knows the leader. A node without a replica asks the nodes at its known addresses. The
//! addresses are kept in a file, so that a restart needs no `--join`: the file is written when the
//! replica leaves, before its rows are deleted, and with each heartbeat of the store. An answer is
//! at most a second old, however many nodes passed it on. If all known nodes have moved, the
//! placement driver misses the store and sends it the new address (`announce`).
//!
//! | module | what |
//! | --- | --- |
//! | [`bootstrap`], `join` | a store's first start |
//! | [`rejoin`] | a damaged store is replaced by a new one |
//! | `remote_pd`, `announce` | the placement driver on another node |
//! | `members`, `known_members`, `addresses` | the members, and the addresses of stores |
//! | `foreign_clusters`, `brake` | another cluster expects a store at this address |
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `auth`, `config`,
//! `connection`, `data-dir`, `threads` and `transport`.
//!
//! Where to start: [`Remote`]; [`Joiner`] for a store's first start.

mod addresses;
mod announce;
pub mod bootstrap;
mod brake;
mod foreign_clusters;
mod join;
mod known_members;
mod members;
pub mod rejoin;
mod remote_pd;

pub use node::PlacementLink;
pub use node::pd::link::LinkError;
pub(crate) use node::pd::link::header;

pub use self::addresses::AddressBook;
pub use self::announce::greet_the_silent;
pub use self::brake::Brake;
pub use self::join::{JoinError, Joiner};
pub use self::known_members::KnownMembers;
pub use self::members::{LocalMembers, addresses_to_keep, members_in, stores};
pub use self::remote_pd::{Pd, Remote};
