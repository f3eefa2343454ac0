//! The commands of the binary, one module each. Those that need no node in their process are in
//! crate `tools`.

pub mod config;
pub mod dev;
mod log_filter;
pub mod start;
mod version;

pub use tools::{CommandError, TlsArgs, bench, complain, ctl, flag_error, say, shell};
pub use version::version;
