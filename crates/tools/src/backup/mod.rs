//! `pontoon ctl backup` and `pontoon ctl restore`: the data of a cluster in files, and back.
//!
//! ```text
//!   stores ──source──▶ rows ──files──▶ a file of some MiB ──place──▶ …, then the manifest   take
//!   place ──▶ manifest ──▶ files, checked ──▶ rows ──import──▶ stores of the regions    restore
//!                                 record: which files are in, kept by the new cluster
//!   earlier backups ──▶ their newest rows, to find what changed since, and to restore      chain
//! ```
//!
//! 1. A transaction is in the backup as a whole or not at all: all its keys are read as of one
//!    timestamp, whose versions garbage collection leaves alone meanwhile. Raw keys have no
//!    versions, so each is as it was when it was read.
//! 2. The manifest is written last. A folder without one is no backup, and is never taken for one.
//! 3. Nothing is restored before all files were found to be whole, nor where data lie already.
//! 4. The file format has been versioned from the start: see [`files`] and [`manifest`]. A backup
//!    in a released format can be restored by every later release.
//!
//! Memory is bounded by the readers or writers at work, each with one file, not by the data.

mod bucket;
mod chain;
mod files;
mod folder;
mod import;
mod manifest;
mod pace;
mod place;
mod plan;
mod progress;
mod record;
mod restore;
mod room;
mod source;
mod take;

use std::time::Duration;

use base::RawRow;
use client::ApiVersion;
use tokio::task::JoinSet;

use crate::remote::{self, GrpcLink};
use crate::{CommandError, TlsArgs};

pub(crate) use restore::run as restore;
pub(crate) use take::run as take;

/// Connections to each store.
const CONNECTIONS: usize = 2;

/// Flags of `pontoon ctl backup`.
#[derive(Clone, Debug, clap::Args)]
pub struct BackupArgs {
    /// Where to: a folder that is empty or not there yet, or `s3://BUCKET/PREFIX`.
    #[arg(long, value_name = "FOLDER|URL")]
    pub to: String,
    /// Write only what changed since an earlier backup: its folder or URL, which has to stay.
    #[arg(long, value_name = "FOLDER|URL")]
    pub since: Option<String>,
    /// Read at most so many megabytes a second, to leave room for others.
    #[arg(long, value_name = "MB", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub limit: Option<u64>,
}

/// Flags of `pontoon ctl restore`.
#[derive(Clone, Debug, clap::Args)]
pub struct RestoreArgs {
    /// Where the backup lies: a folder, or `s3://BUCKET/PREFIX`. If it goes on from others, they
    /// are looked for where they were; once more for each that lies elsewhere now.
    #[arg(long, value_name = "FOLDER|URL", required = true)]
    pub from: Vec<String>,
    /// The first key to restore.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub from_key: Option<String>,
    /// The first key to leave out again.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub to_key: Option<String>,
    /// Restore even if the rows, uncompressed, are larger than the free space of the stores.
    #[arg(long)]
    pub skip_space_check: bool,
    /// Write at most so many megabytes a second, to leave room for others.
    #[arg(long, value_name = "MB", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub limit: Option<u64>,
}

/// Of keys and values.
fn bytes_of(rows: &[RawRow]) -> u64 {
    rows.iter().map(|row| (row.key.len() + row.value.len()) as u64).sum()
}

/// Now, as expiry times have it.
fn unix_seconds() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs())
}

/// Waits for all tasks. The first failure stops the others.
async fn all_of(mut tasks: JoinSet<Result<(), CommandError>>) -> Result<(), CommandError> {
    while let Some(ended) = tasks.join_next().await {
        if let Err(error) = ended.map_err(CommandError::new).flatten() {
            tasks.shutdown().await;
            return Err(error);
        }
    }
    Ok(())
}

/// The way to a cluster, and how long to wait for a region that does not answer.
pub(crate) struct Way<'a> {
    pub(crate) tls: &'a TlsArgs,
    pub(crate) addresses: &'a [String],
    pub(crate) patience: Duration,
}

impl Way<'_> {
    async fn link(&self) -> Result<GrpcLink, CommandError> {
        let dialer = self.tls.dialer(self.addresses.iter().map(String::as_str))?;
        Ok(remote::link_over(&dialer, &self.addresses.join(","), CONNECTIONS).await?)
    }

    /// A link, and the version of the API that the cluster serves: keys mean nothing without it.
    async fn open(&self) -> Result<(GrpcLink, ApiVersion), CommandError> {
        let link = self.link().await?;
        let served = link.api_version().await;
        let unknown = "no store says which version of the API it serves";
        Ok((link, served.ok_or_else(|| CommandError::new(unknown))?))
    }
}
