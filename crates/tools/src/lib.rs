//! Tools for a running cluster: the commands of the binary that need no node in their process.
//!
//! ```text
//!   keys, shell, watch, bench ──▶ client ── gRPC ──▶ any node, of Pontoon or TiKV
//!   ctl ─────▶ client::remote ── HTTP ──▶ the nodes of a cluster
//!     ├─ etcd ── gRPC ──▶ the placement driver's leader
//!     └─ backup ─┬─▶ the jobs of crate backup ── gRPC ──▶ stores
//!   data ────────┘   (import and export)
//! ```
//!
//! Layer `tools`: may use `common`, `client`, `engine`, `logic` and `backup`. So a change of
//! `services` or `server` does not compile this crate anew.
//!
//! Where to start: the module of a command, such as [`shell`] or [`ctl`]. The network client is
//! [`client::remote`], which this crate re-exports.

mod backup;
pub mod bench;
mod connection;
pub mod ctl;
pub mod data;
mod etcd;
mod flags;
pub mod keys;
mod keyspaces;
mod kind;
mod login;
mod moment;
mod outage;
mod pasted;
pub mod shell;
mod table;
pub mod watch;

use std::fmt;
use std::io::Write;

pub use client::remote;

pub use self::flags::{TlsArgs, flag_error};
pub use self::login::{log_in, user_flag};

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
pub struct CommandError {
    line: String,
    exit_code: u8,
}

impl CommandError {
    /// The line to print.
    pub fn new(line: impl fmt::Display) -> CommandError {
        CommandError { line: line.to_string(), exit_code: 1 }
    }

    /// The code with which the program ends: 1, or 2 where a condition did not hold.
    pub fn exit_code(&self) -> u8 {
        self.exit_code
    }

    /// The same of a command that writes. Its first call only reads, so a refusal names the role
    /// for backups, which reads all keys and would not be enough.
    pub(crate) fn of_writer(self) -> CommandError {
        let lack = |right: access::Right| format!("needs the role {}", right.role());
        let line = self.line.replace(&lack(access::Right::Backup), &lack(access::Right::Restore));
        CommandError { line, ..self }
    }

    /// A command that worked, and found its condition false.
    pub(crate) fn unmet(line: impl fmt::Display) -> CommandError {
        CommandError { exit_code: 2, ..CommandError::new(line) }
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.line)
    }
}

impl std::error::Error for CommandError {}

impl From<client::ClientError> for CommandError {
    fn from(error: client::ClientError) -> CommandError {
        CommandError::new(error)
    }
}
