//! The start of a store: `bootstrap` writes the first states, and `recover` reconciles engine and
//! log at every start. The result is one [`ReplicaStart`] for each region, which the shard takes as
//! an input.

pub mod bootstrap;
mod recover;
mod replica_start;

pub use recover::{RecoverError, Recovered, last_applied, recover};
pub use replica_start::ReplicaStart;
