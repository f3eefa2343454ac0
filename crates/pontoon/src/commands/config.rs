//! `pontoon config check`: the checks of a start, without a start.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use server::Node;

use super::start::NodeFlags;
use super::{CommandError, say};

/// Arguments of `pontoon config`.
#[derive(Args, Clone, Debug)]
pub struct ConfigArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Read a file and its certificates as a start would, and show what a node would do. Give the
    /// flags of that start, too
    Check {
        /// Configuration file (TOML)
        file: PathBuf,
        /// Fail on a warning, too
        #[arg(long)]
        strict: bool,
        #[command(flatten)]
        flags: NodeFlags,
    },
}

/// Prints the warnings and the settings that matter most. Fails if a start would.
pub fn run(args: &ConfigArgs) -> Result<(), CommandError> {
    let Command::Check { file, strict, flags } = &args.command;
    let setup = flags.setup(Some(file))?;
    let warnings = Node::check(&setup).map_err(CommandError::new)?;
    for warning in &warnings {
        say(format_args!("warning: {warning}"));
    }
    let config = setup.settled().map_err(CommandError::new)?;
    let or = |text: String, otherwise: &str| if text.is_empty() { otherwise.into() } else { text };
    let mut join = or(config.join.join(", "), "none: an empty data folder founds a cluster");
    if setup.may_found_together() {
        join += ": these nodes found a cluster if all of them are empty";
    }
    let is_tls = config.security.files().is_some();
    for (name, value) in [
        ("data-dir", config.data_dir.display().to_string()),
        ("listen", config.listen.to_string()),
        ("advertise", config.advertise.unwrap_or_else(|| config.listen.to_string())),
        ("join", join),
        ("tls", if is_tls { "on" } else { "off: plain text" }.to_owned()),
        ("encryption", config.security.encryption_in_words().unwrap_or("off: plain files".into())),
    ] {
        say(format_args!("{name:10} {value}"));
    }
    for (key, value) in setup.cluster_settings() {
        say(format_args!("{:10} {key} = {value}", "if new"));
    }
    if *strict && !warnings.is_empty() {
        return Err(CommandError::new(format!("{} has warnings", file.display())));
    }
    say(format_args!("{}: ok", file.display()));
    Ok(())
}
