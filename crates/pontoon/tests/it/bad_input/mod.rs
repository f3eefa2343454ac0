//! Mistakes of operators and clients, end to end: each mistake gets one clear answer and leaves the
//! data untouched.
//!
//! `start` covers command lines and folders, `wire` requests, and `connections` clients that stay
//! silent, speak another protocol or stop halfway. `large` floods a node with large values.
//! `full_disk` needs the right to mount.

mod connections;
mod damage;
mod files;
mod full_disk;
mod large;
pub(crate) mod server;
mod start;
mod wire;
