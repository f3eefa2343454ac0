//! `ctl debug-bundle`: the nodes' pages and profiles in one archive.
//!
//! ```text
//!   README.txt        the verdict, and each part that is missing with its cause
//!   cluster/          the placement driver's pages, if there is a majority
//!   store-ID/         each node's own pages, asked directly
//! ```
//!
//! A bundle is made during an incident, so nothing is waited for or asked twice: a part that fails
//! is named, and the others are written.

mod collect;
mod redact;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use serde_json::json;

use self::collect::{Collected, Collector};
use super::cluster::Cluster;
use super::show::{print, print_json};
use crate::{CommandError, complain};

/// Flags of `ctl debug-bundle`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct BundleArgs {
    /// The archive to write, a new file [default: pontoon-debug-TIME.tar.gz].
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// Seconds for which each node's processor time is profiled; 0 takes no profile.
    #[arg(long, value_name = "SECONDS", default_value_t = 5,
          value_parser = clap::value_parser!(u64).range(0..=300))]
    profile: u64,
    /// Add the nodes' logs, and keep users' keys: borders of regions, keys of slow requests.
    #[arg(long)]
    with_keys: bool,
}

/// Succeeds if the archive is written with the pages of at least one node.
pub(super) async fn write(
    cluster: &Cluster,
    args: &BundleArgs,
    json: bool,
) -> Result<(), CommandError> {
    if Duration::from_secs(args.profile) >= cluster.time_left() {
        let text = format!("--profile {} needs a longer --timeout", args.profile);
        return Err(CommandError::new(text));
    }
    let now = Timestamp::now();
    let name = now.strftime("pontoon-debug-%Y%m%dT%H%M%SZ").to_string();
    let path = args.to.clone().unwrap_or_else(|| format!("{name}.tar.gz").into());
    let unwritable = |error| CommandError::new(format!("cannot write {}: {error}", path.display()));
    // A wrong path is told at once, and an interrupted command leaves no file.
    create(&path).and_then(|_| fs::remove_file(&path)).map_err(unwritable)?;
    let mut collected = Collector::new(cluster, args).everything().await?;
    collected.files.insert(0, ("README.txt".to_owned(), readme(&collected, args, now).into()));
    let file = create(&path).map_err(unwritable)?;
    if let Err(error) = archive(file, &name, &collected.files, now) {
        // The first error is the one to tell.
        let _ = fs::remove_file(&path);
        return Err(unwritable(error));
    }
    let Collected { files, missing, nodes, .. } = collected;
    if json {
        return print_json(
            &json!({ "file": path.to_string_lossy(), "nodes": nodes, "missing": missing }),
        );
    }
    missing.iter().for_each(|line| complain(format_args!("pontoon: missing: {line}")));
    let (path, files, missing) = (path.display(), files.len(), missing.len());
    print(&format!("wrote {path}: nodes: {nodes}, files: {files}, missing parts: {missing}\n"))
}

fn create(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

fn readme(collected: &Collected, args: &BundleArgs, now: Timestamp) -> String {
    let keys = match args.with_keys {
        true => "It holds keys of users: in borders, slow requests and logs.",
        false => "Keys of users are \"?\". Logs may name keys, and need --with-keys.",
    };
    let missing: String = collected.missing.iter().map(|line| format!("- {line}\n")).collect();
    format!(
        "Debug bundle of {now:.0}, by pontoon {}\n\n{}\n\n\
         The bundle holds no stored values, certificates or credentials.\n{keys}\n\n\
         Missing:\n{}",
        env!("CARGO_PKG_VERSION"),
        collected.verdict,
        if missing.is_empty() { "nothing\n" } else { &missing }
    )
}

fn archive(file: File, name: &str, files: &[(String, Vec<u8>)], now: Timestamp) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (path, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(now.as_second().unsigned_abs());
        archive.append_data(&mut header, format!("{name}/{path}"), &bytes[..])?;
    }
    archive.into_inner()?.finish()?.sync_all()
}
