//! Fixed seeds of the simulators, and their command line.

mod cluster;
mod command;
#[cfg(feature = "mutations")]
mod mutations;
mod raft;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
