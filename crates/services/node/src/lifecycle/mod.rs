//! The steps of a node's start (`start_up`, which includes `founding` and `keyspace_borders`) and
//! of its stop (`hand_over`).

pub mod founding;
pub mod hand_over;
pub mod keyspace_borders;
pub mod start_up;
