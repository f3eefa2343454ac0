//! The arguments of `get`, `put`, `delete` and `scan`.

use std::ffi::{OsStr, OsString};

use client::ApiVersion;

use crate::flags::api_version;
use crate::kind::Kind;
use crate::shell::{parse_hex, quote};
use crate::{CommandError, TlsArgs};

const GET_EXAMPLES: &str = "\
Examples:
  pontoon get user:1
  pontoon get -n logo > logo.png

The exit code is 2 if the key is not found, and 1 after an error.";

const PUT_EXAMPLES: &str = r#"Examples:
  pontoon put user:1 '{"name": "Ada"}'
  pontoon put logo < logo.png
  pontoon put --raw --ttl 60 session:7 open
  pontoon put -- flags --verbose            a key or value that begins with a hyphen"#;

const DELETE_EXAMPLES: &str = "\
Examples:
  pontoon delete user:1 user:2              in one transaction

A key that does not exist is no error.";

const SCAN_EXAMPLES: &str = "\
Examples:
  pontoon scan user:
  pontoon scan order: --reverse --limit 10 --json

Each line has a key, a tab and a value. Transactional keys come from one snapshot.";

/// Arguments of `pontoon get`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = GET_EXAMPLES, allow_negative_numbers = true)]
pub struct GetArgs {
    /// The key
    pub(super) key: OsString,
    /// Print no line break after the value
    #[arg(short, long)]
    pub(super) no_newline: bool,
    /// Print the key and the value as a line of JSON
    #[arg(long, conflicts_with = "no_newline")]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) shared: Shared,
}

/// Arguments of `pontoon put`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = PUT_EXAMPLES, allow_negative_numbers = true)]
pub struct PutArgs {
    /// The key
    pub(super) key: OsString,
    /// The value; if it is - or left out, all of standard input
    pub(super) value: Option<OsString>,
    /// The raw key expires after this time; needs API version 1ttl or 2
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) ttl: Option<u64>,
    #[command(flatten)]
    pub(super) shared: Shared,
}

/// Arguments of `pontoon delete`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = DELETE_EXAMPLES, allow_negative_numbers = true)]
pub struct DeleteArgs {
    /// The keys
    #[arg(value_name = "KEY", required = true)]
    pub(super) keys: Vec<OsString>,
    #[command(flatten)]
    pub(super) shared: Shared,
}

/// Arguments of `pontoon scan`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = SCAN_EXAMPLES, allow_negative_numbers = true)]
pub struct ScanArgs {
    /// Only keys that begin like this [default: all keys]
    pub(super) prefix: Option<OsString>,
    /// Only keys from KEY on
    #[arg(long, value_name = "KEY")]
    pub(super) from_key: Option<OsString>,
    /// Only keys below KEY
    #[arg(long, value_name = "KEY")]
    pub(super) to_key: Option<OsString>,
    /// At most so many keys [default: no limit]
    #[arg(long, value_name = "COUNT")]
    pub(super) limit: Option<usize>,
    /// Begin with the last key
    #[arg(long)]
    pub(super) reverse: bool,
    /// Print no values
    #[arg(long)]
    pub(super) keys_only: bool,
    /// Print a line of JSON for each key
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) shared: Shared,
}

/// The flags of all four commands.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Shared {
    /// Raw keys, in place of transactional keys
    #[arg(long)]
    raw: bool,
    /// Transactional keys, which is the default
    #[arg(long, conflicts_with = "raw")]
    txn: bool,
    /// Read and print keys and values as hex digits
    #[arg(long)]
    pub(super) hex: bool,
    /// Keyspace of the keys, in API version 2 [default: DEFAULT]
    #[arg(long, value_name = "NAME")]
    pub(super) keyspace: Option<String>,
    /// Nodes of the cluster, with commas between them
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2379")]
    pub(super) addr: String,
    /// Version of the API to speak: 1, 1ttl or 2 [default: what the server says]
    #[arg(long, value_name = "VERSION", value_parser = api_version)]
    pub(super) api_version: Option<ApiVersion>,
    #[command(flatten)]
    pub(super) tls: TlsArgs,
}

impl Shared {
    pub(super) fn kind(&self) -> Kind {
        if self.txn || !self.raw { Kind::Transactional } else { Kind::Raw }
    }

    /// The bytes that `given` stands for. The user's shell has done the quoting, so there are no
    /// escapes. `what` names the argument in an error.
    pub(super) fn bytes(&self, what: &str, given: &[u8]) -> Result<Vec<u8>, CommandError> {
        if !self.hex {
            return Ok(given.to_vec());
        }
        let bytes = std::str::from_utf8(given.trim_ascii()).ok().and_then(parse_hex);
        bytes.ok_or_else(|| CommandError::new(format!("--hex: {what} is not pairs of hex digits")))
    }

    pub(super) fn key(&self, given: &OsStr) -> Result<Vec<u8>, CommandError> {
        let given = given.as_encoded_bytes();
        let key = self.bytes(&format!("the key {}", quote(given)), given)?;
        if key.is_empty() { Err(CommandError::new("the key is empty")) } else { Ok(key) }
    }
}
