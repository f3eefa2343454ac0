//! TODO

pub mod to_leader;
pub mod to_store;

pub use self::to_leader::{Forwarder, Route, was_passed_on};
pub use self::to_store::Forwarding;
