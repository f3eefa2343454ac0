//! The placement driver's records: rules, labels, keyspaces, safe points, and the region of a key.
//! A command lists records, and a subcommand makes a change first. This file reads the JSON files
//! of rules, and limits their size.

mod keyspaces;
mod labels;
mod locate;
mod rules;
mod safe_points;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use clap::Subcommand;
use serde_json::Value;

use super::cluster::Cluster;
use super::show::{print, print_json};
use crate::CommandError;
use crate::backup::one_line;

/// The limit of a request's body.
const FILE_BYTES_MAX: usize = 2 << 20;

#[derive(Clone, Debug, Subcommand)]
pub(super) enum Command {
    /// Show, set or remove placement rules.
    #[command(after_help = rules::EXAMPLES)]
    Rules {
        #[command(subcommand)]
        change: Option<rules::Change>,
    },
    /// Show, set or remove the labels of stores and of key ranges.
    #[command(after_help = labels::EXAMPLES)]
    Labels {
        #[command(subcommand)]
        change: Option<labels::Change>,
    },
    /// Show, create, enable or disable keyspaces.
    #[command(after_help = keyspaces::EXAMPLES)]
    Keyspaces {
        #[command(subcommand)]
        change: Option<keyspaces::Change>,
    },
    /// Show up to when old versions are collected, and the services that hold this back.
    #[command(after_help = safe_points::EXAMPLES)]
    SafePoints {
        #[command(subcommand)]
        change: Option<safe_points::Change>,
    },
    /// Show the region of a key.
    #[command(after_help = locate::EXAMPLES)]
    Locate(locate::Key),
}

pub(super) async fn run(
    cluster: &mut Cluster,
    command: &Command,
    json: bool,
) -> Result<(), CommandError> {
    cluster.find_members().await?;
    let (text, page) = match command {
        Command::Rules { change } => rules::run(cluster, change.as_ref()).await?,
        Command::Labels { change } => labels::run(cluster, change.as_ref()).await?,
        Command::Keyspaces { change } => keyspaces::run(cluster, change.as_ref()).await?,
        Command::SafePoints { change } => safe_points::run(cluster, change.as_ref()).await?,
        Command::Locate(key) => locate::run(cluster, key).await?,
    };
    match json {
        true => print_json(&page),
        // Names are any client's text.
        false => print(&text.lines().map(|line| one_line(line) + "\n").collect::<String>()),
    }
}

/// The records after a command: for people, and as JSON.
type Shown = Result<(String, Value), CommandError>;

/// The rules in a file of JSON, which has one object or a list. `-` is standard input.
fn read_rules(path: &Path) -> Result<Value, CommandError> {
    let bad = |why: &dyn std::fmt::Display| CommandError::new(format!("{}: {why}", path.display()));
    let input: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(io::stdin()),
        false => Box::new(File::open(path).map_err(|why| bad(&why))?),
    };
    let mut bytes = Vec::new();
    input.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes).map_err(|why| bad(&why))?;
    if bytes.len() == FILE_BYTES_MAX {
        return Err(bad(&"a file of rules must be below 2 MiB"));
    }
    let text = base::text::decode(&bytes).map_err(|why| bad(&why))?;
    let no_json = |why| bad(&crate::pasted::with_cause(&format!("this is no JSON: {why}"), &text));
    match serde_json::from_str(&text).map_err(no_json)? {
        rule @ Value::Object(_) => Ok(vec![rule].into()),
        Value::Array(rules) if !rules.is_empty() => Ok(rules.into()),
        _ => Err(bad(&"a rule or a list of rules is needed")),
    }
}

/// Whether the cluster has keyspaces.
pub(super) async fn is_v2(cluster: &mut Cluster) -> Result<bool, CommandError> {
    Ok(cluster.get("/config").await?["storage"]["api-version"] == 2)
}

/// The items with commas between them; `-` for none.
fn joined(items: impl Iterator<Item = String>) -> String {
    let items: Vec<_> = items.collect();
    if items.is_empty() { "-".to_owned() } else { items.join(",") }
}
