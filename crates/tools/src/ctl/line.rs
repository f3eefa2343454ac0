//! The whole command line of `pontoon ctl`. [`CtlCommand`](super::CtlCommand) was released, and
//! programs may match it, so later commands are listed here.

use clap::{ArgMatches, Args, FromArgMatches, Subcommand};

use super::CtlArgs;
use crate::TlsArgs;

/// The flags and any command of `pontoon ctl`. Built by parsing only, so commands can be added.
#[derive(Clone, Debug)]
pub struct CtlLine(pub(super) Parsed);

#[derive(Clone, Debug)]
pub(super) enum Parsed {
    Released(Box<CtlArgs>),
    Later(Flags, Later),
}

/// The global flags, as declared by [`CtlArgs`].
#[derive(Clone, Debug)]
pub(super) struct Flags {
    pub(super) addr: Vec<String>,
    pub(super) tls: TlsArgs,
    pub(super) timeout: u64,
    pub(super) json: bool,
}

#[derive(Clone, Debug, Subcommand)]
pub(super) enum Later {
    /// Sum up the cluster's state; the exit code is 0 only if the cluster is healthy.
    Health,
    /// Say whether a store can stop now; the exit code is 0 only if all regions keep a majority.
    MayStop {
        /// The store.
        #[arg(value_name = "STORE")]
        store: u64,
    },
}

impl FromArgMatches for CtlLine {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        if !matches.subcommand_name().is_some_and(Later::has_subcommand) {
            return Ok(Self(Parsed::Released(Box::new(CtlArgs::from_arg_matches(matches)?))));
        }
        let flags = Flags {
            addr: matches.get_many("addr").into_iter().flatten().cloned().collect(),
            tls: TlsArgs::from_arg_matches(matches)?,
            timeout: *matches.get_one("timeout").expect("the flag has a default"),
            json: matches.get_flag("json"),
        };
        Ok(Self(Parsed::Later(flags, Later::from_arg_matches(matches)?)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for CtlLine {
    fn augment_args(command: clap::Command) -> clap::Command {
        CtlArgs::augment_args(Later::augment_subcommands(command))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        CtlArgs::augment_args_for_update(Later::augment_subcommands_for_update(command))
    }
}
