//! Flags from the environment: `PONTOON_DATA_DIR` stands for `--data-dir`, unless that is given.
//! Also warns of `PONTOON_*` variables that a tool does not read. The variables for a node's
//! settings, and its warnings, are in crate `config` (`sources/variables`).
//!
//! A node takes all its flags so. The tools take only the address, the certificates and the user,
//! because one environment often serves a node and its tools, and `--api-version` means something
//! else in each.

use std::ffi::{OsStr, OsString};

use clap::{Arg, ArgMatches, Command};
use pontoon::commands::{complain, flag_error, start};
use server::config::Variables;

const OF_TOOLS: [&str; 5] = ["addr", "ca", "cert", "key", "user"];

/// Parses a command line once more, with the variables as the defaults of their flags. `plain` is
/// the result without variables, so an error here is one variable's, and is told with its name.
pub(crate) fn fill(
    mut command: Command,
    words: &[OsString],
    plain: ArgMatches,
) -> Result<ArgMatches, String> {
    let variables = Variables::of_process();
    let flags = match plain.subcommand_name() {
        Some("start" | "config") => start::flag_names(),
        Some("dev") | None => return Ok(plain),
        Some(_) => {
            let unread = unread(&command, &plain, &variables);
            for line in variables.misspelt(&OF_TOOLS).into_iter().chain(unread) {
                complain(format_args!("pontoon: warning: {line}"));
            }
            OF_TOOLS.map(str::to_owned).into()
        }
    };
    let mut matches = plain;
    for flag in flags {
        let Some(value) = variables.get(&flag) else { continue };
        // clap keeps a default for as long as the program runs.
        command = with_default(command, &flag, Box::leak(value.into()));
        let parsed = command.clone().try_get_matches_from(words);
        matches =
            parsed.map_err(|it| format!("{}: {}", Variables::name(&flag), flag_error(&it)))?;
    }
    Ok(matches)
}

/// A line for each variable that is named like a flag of the chosen tool, and is not for a node.
fn unread(command: &Command, matches: &ArgMatches, variables: &Variables) -> Vec<String> {
    let of_node = start::flag_names();
    let is_read = |flag: &str| OF_TOOLS.contains(&flag) || of_node.iter().any(|it| it == flag);
    let flags = command.get_arguments().filter_map(Arg::get_long);
    let unread_here = flags.filter(|flag| variables.get(flag).is_some() && !is_read(flag));
    let line = |flag| format!("{} is not read: give --{flag}", Variables::name(flag));
    let inner = matches.subcommand().and_then(|(name, matches)| {
        Some(unread(command.find_subcommand(name)?, matches, variables))
    });
    unread_here.map(line).chain(inner.into_iter().flatten()).collect()
}

fn with_default(command: Command, flag: &str, value: &'static OsStr) -> Command {
    let set = |arg: Arg| if arg.get_long() == Some(flag) { arg.default_value(value) } else { arg };
    command.mut_args(set).mut_subcommands(|inner| with_default(inner, flag, value))
}
