//! The way to the placement driver: its `host` on the node that leads the system region, the `link`
//! by which any node calls it, its `members`, and its errors as a gRPC `status`.

pub mod host;
pub mod link;
pub mod members;
pub(crate) mod status;
