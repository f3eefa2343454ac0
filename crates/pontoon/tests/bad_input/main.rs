//! Mistakes of operators and clients, end to end: each mistake gets one clear answer and leaves the
//! data untouched.
//!
//! `start` covers command lines and folders, `wire` requests, and `connections` clients that stay
//! silent, speak another protocol or stop halfway. `large` floods a node with large values.
//! `full_disk` needs the right to mount.

mod connections;
mod full_disk;
mod large;
#[path = "../metrics/mod.rs"]
mod metrics;
#[path = "../../../server/tests/it/patience.rs"]
mod patience;
#[path = "../refusal/mod.rs"]
mod refusal;
mod server;
mod start;
mod wire;
