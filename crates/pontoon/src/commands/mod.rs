//! The commands of the binary, one module each. Those that need no node in their process are in
//! crate `tools`.

pub mod config;
pub mod dev;
mod log;
mod log_filter;
mod log_limit;
mod log_output;
mod signals;
pub mod start;
mod systemd;
mod version;

pub use tools::{
    CommandError, TlsArgs, bench, complain, ctl, data, flag_error, keys, log_in, say, shell,
    user_flag, watch,
};
pub use version::version;
