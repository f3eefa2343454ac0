//! The consensus core through its public calls.

mod bad_input;
mod fuzz_step;
mod golden;
mod memory_storage;
mod quiet_memory;
mod remnant;
mod sole_voter;
mod speed;
mod synchronous;
mod term_at;
mod timeouts;
