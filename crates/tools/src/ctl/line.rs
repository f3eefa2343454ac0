//! The whole command line of `pontoon ctl`. [`CtlCommand`](super::CtlCommand) was released, and
//! programs may match it, so later commands are listed here.

use clap::{Arg, ArgMatches, Args, FromArgMatches, Subcommand, value_parser};

use super::CtlArgs;
use super::bundle::BundleArgs;
use super::encryption::EncryptionArgs;
use crate::TlsArgs;
use crate::etcd::EtcdRestoreArgs;

/// The flags and any command of `pontoon ctl`. Built by parsing only, so commands can be added.
#[derive(Clone, Debug)]
pub struct CtlLine(pub(super) Parsed);

#[derive(Clone, Debug)]
pub(super) enum Parsed {
    Released(Box<CtlArgs>),
    Later(Flags, Box<Later>),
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
    /// List damaged files and the keys that cannot be read; the exit code is 0 only without any.
    Damage,
    /// Merge the regions at all borders that TiKV's clients of transactions cannot read.
    MendBorders,
    #[command(flatten)]
    Records(super::records::Command),
    #[command(flatten)]
    Access(super::access::Command),
    /// Collect the state, curves, events and profiles of all nodes that answer into one file.
    #[command(after_help = "Example:\n  pontoon ctl debug-bundle --to incident.tar.gz")]
    DebugBundle(BundleArgs),
    /// Fill a cluster that has no etcd keys from a snapshot of etcd, with revisions and leases.
    #[command(after_help = "Example:\n  pontoon ctl etcd-restore snapshot.db")]
    EtcdRestore(EtcdRestoreArgs),
    /// Show how each store's files are encrypted; rotate the data keys, or rewrite old files.
    #[command(after_help = "Example:\n  pontoon ctl encryption rewrite")]
    Encryption(EncryptionArgs),
    /// `set` with the flag `--store`, which the released command has no field for.
    #[command(skip)]
    SetOnStore { store: u64, name: String, value: String },
}

fn add_store_flag(set: clap::Command) -> clap::Command {
    let store =
        Arg::new("store").long("store").value_name("STORE").value_parser(value_parser!(u64));
    set.arg(store.help("Change a node's setting on this store only"))
}

fn set_on_store(matches: &ArgMatches) -> Option<Later> {
    let set = matches.subcommand_matches("set")?;
    let text = |name| set.get_one::<String>(name).cloned();
    let store = *set.get_one("store")?;
    Some(Later::SetOnStore { store, name: text("name")?, value: text("value")? })
}

impl FromArgMatches for CtlLine {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let set = set_on_store(matches);
        if set.is_none() && !matches.subcommand_name().is_some_and(Later::has_subcommand) {
            return Ok(Self(Parsed::Released(Box::new(CtlArgs::from_arg_matches(matches)?))));
        }
        let flags = Flags {
            addr: matches.get_many("addr").into_iter().flatten().cloned().collect(),
            tls: TlsArgs::from_arg_matches(matches)?,
            timeout: *matches.get_one("timeout").expect("the flag has a default"),
            json: matches.get_flag("json"),
        };
        let command = set.map_or_else(|| Later::from_arg_matches(matches), Ok)?;
        Ok(Self(Parsed::Later(flags, Box::new(command))))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for CtlLine {
    fn augment_args(command: clap::Command) -> clap::Command {
        CtlArgs::augment_args(Later::augment_subcommands(command))
            .mut_subcommand("set", add_store_flag)
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        CtlArgs::augment_args_for_update(Later::augment_subcommands_for_update(command))
            .mut_subcommand("set", add_store_flag)
    }
}
