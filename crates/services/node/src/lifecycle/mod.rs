//! The steps of a node's start (`startup`, which includes `bootstrap` and `keyspace_boundaries`)
//! and of its stop (`transfer_leaders`).

pub mod bootstrap;
pub mod keyspace_boundaries;
pub mod startup;
pub mod transfer_leaders;
