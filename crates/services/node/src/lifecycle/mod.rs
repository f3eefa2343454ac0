//! The steps of a node's start (`start_up`, which includes `founding` and `keyspace_borders`) and
//! of its stop (`hand_over`).

pub mod bootstrap;
pub mod keyspace_boundaries;
pub mod startup;
pub mod transfer_leaders;
