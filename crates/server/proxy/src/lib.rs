//! Forwards the gRPC calls that this node does not answer itself. Crate `web` forwards HTTP.
//!
//! | module | forwards |
//! | --- | --- |
//! | [`to_leader`] | calls that need the placement driver, to the node where it runs |
//! | [`to_store`] | calls whose metadata names another store, to that store |
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `config`, `etcd-gateway`,
//! `membership` and `transport`.
//!
//! Where to start: [`Forwarder`] and [`Route`]; [`Forwarding`] for stores.

pub mod to_leader;
pub mod to_store;

pub use self::to_leader::{Forwarder, Route, was_passed_on};
pub use self::to_store::Forwarding;
