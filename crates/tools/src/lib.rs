//! Tools for a running cluster: the commands of the binary that need no node in their process, and
//! their shared network client.
//!
//! ```text
//!   shell ─┐
//!   bench ─┴─▶ client over remote ── gRPC ──▶ any node, this one or TiKV
//!   ctl ─────▶ remote ── HTTP ──▶ the nodes of a cluster
//!     └─ backup ─▶ service::backup ── gRPC ──▶ stores
//! ```
//!
//! A change of crate `server` does not compile this crate anew.

mod backup;
pub mod bench;
mod connection;
pub mod ctl;
mod flags;
mod outage;
pub mod remote;
pub mod shell;
mod table;

pub use flags::{TlsArgs, flag_error};

use std::fmt;
use std::io::Write;

/// Says a line on standard output. Its reader may have gone, which is no error.
pub fn say(line: impl fmt::Display) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// The same on standard error.
pub fn complain(line: impl fmt::Display) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// A command that failed, told in one line.
#[derive(Debug)]
pub struct CommandError(String);

impl CommandError {
    /// The line to print.
    pub fn new(line: impl fmt::Display) -> CommandError {
        CommandError(line.to_string())
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for CommandError {}

impl From<client::ClientError> for CommandError {
    fn from(error: client::ClientError) -> CommandError {
        CommandError::new(error)
    }
}
