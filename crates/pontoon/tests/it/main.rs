//! The program and the library, as their users meet them.

mod bad_input;
mod commands;
mod ctl;
mod embedded;
mod failover;
mod limits;
mod metrics;
#[path = "../../../server/server/tests/it/patience.rs"]
mod patience;
mod refusal;
mod released;
