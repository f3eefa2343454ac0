//! The flags of `pontoon ctl backup` and `pontoon ctl restore`.

use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};

/// Flags of `pontoon ctl backup`.
#[derive(Clone, Debug, clap::Args)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
pub struct BackupArgs {
    /// Where to: a folder that is empty or not there yet, or `s3://BUCKET/PREFIX`, `gs://…`,
    /// `azure://…`.
    #[arg(long, value_name = "FOLDER|URL", required = true, default_value = "")]
    #[arg(hide_default_value = true)]
    pub to: String,
    /// Write only what changed since an earlier backup: its folder or URL, which has to stay.
    #[arg(long, value_name = "FOLDER|URL")]
    pub since: Option<String>,
    /// Only the keys from this key on.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub from_key: Option<String>,
    /// Only the keys below this key.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub to_key: Option<String>,
    /// Read at most so many megabytes a second, to leave room for others.
    #[arg(long, value_name = "MB", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub limit: Option<u64>,
    #[command(flatten)]
    pub(super) shared: Shared,
    #[command(subcommand)]
    pub(super) look: Option<Look>,
}

/// The commands beside a single backup. `verify` and `list` need no cluster.
#[derive(Clone, Debug, clap::Subcommand)]
pub(super) enum Look {
    /// Read all files of a backup and of those that it goes on from, and check their sums.
    Verify {
        /// The backup, or a schedule's place; once more for each earlier backup that has moved.
        #[arg(value_name = "FOLDER|URL", required = true)]
        places: Vec<String>,
        /// The key of an encrypted backup; once more for each other key of the chain.
        #[arg(long, value_name = "FILE")]
        key_file: Vec<PathBuf>,
        /// With a key: also read backups that are not encrypted.
        #[arg(long, requires = "key_file")]
        allow_plain: bool,
    },
    /// Show the backup in a place, and the backups in its folders.
    List {
        /// The place.
        #[arg(value_name = "FOLDER|URL")]
        place: String,
        /// A key of encrypted backups, to show their sizes too.
        #[arg(long, value_name = "FILE")]
        key_file: Vec<PathBuf>,
        /// With a key: also read backups that are not encrypted.
        #[arg(long, requires = "key_file")]
        allow_plain: bool,
    },
    /// Have the cluster take full backups and a log of changes by itself, or show their state.
    Schedule(ScheduleArgs),
}

/// Flags of `pontoon ctl backup schedule`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct ScheduleArgs {
    /// Where to: an empty folder that all nodes see under this path, or a bucket's URL.
    #[arg(long, value_name = "FOLDER|URL")]
    pub(super) to: Option<String>,
    /// The time between two full backups [default: as it is set, at first 24h]
    #[arg(long, value_name = "TIME", value_parser = period, requires = "to")]
    pub(super) every: Option<Duration>,
    /// How far back a restore can go. Older files are deleted after each full backup [default: as
    /// it is set, at first 14d]
    #[arg(long, value_name = "TIME", value_parser = period, requires = "to")]
    pub(super) keep: Option<Duration>,
    /// The key that encrypts backups and log. The cluster keeps a copy until --stop.
    #[arg(long, value_name = "FILE", requires = "to")]
    pub(super) key_file: Option<PathBuf>,
    /// End the schedule. The files stay.
    #[arg(long, conflicts_with = "to")]
    pub(super) stop: bool,
}

/// A time of a second or more, which may begin with days.
fn period(text: &str) -> Result<Duration, String> {
    let (days, rest) = text.split_once('d').unwrap_or(("0", text));
    let rest = if rest.is_empty() { Ok(Duration::ZERO) } else { base::parse_duration(rest) };
    let days = days.parse::<u16>().ok().map(|days| Duration::from_secs(u64::from(days) * 86_400));
    let time = days.zip(rest.ok()).and_then(|(days, rest)| days.checked_add(rest));
    let fits = |time: &Duration| (1..=u64::from(u32::MAX)).contains(&time.as_secs());
    time.filter(fits)
        .ok_or_else(|| "a time of a second or more has its unit, as 90m, 24h or 14d".into())
}

/// Flags of `pontoon ctl restore`.
#[derive(Clone, Debug, clap::Args)]
pub struct RestoreArgs {
    /// Where the backup lies: a folder or a URL. If it goes on from others, they are looked for
    /// where they were; once more for each that lies elsewhere now.
    #[arg(long, value_name = "FOLDER|URL", required = true)]
    pub from: Vec<String>,
    /// Only the keys from this key on.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub from_key: Option<String>,
    /// Only the keys below this key.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub to_key: Option<String>,
    /// Write at most so many megabytes a second, to leave room for others.
    #[arg(long, value_name = "MB", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub limit: Option<u64>,
    #[command(flatten)]
    pub(super) shared: Shared,
    /// Restore rows and keyspaces, without settings, rules, resource groups and etcd's keys.
    #[arg(long)]
    pub data_only: bool,
    /// Restore even if the rows, uncompressed, are larger than the free space of the stores.
    #[arg(long)]
    pub skip_space_check: bool,
    /// Restore users and roles alone, as after a restore by another user than root.
    #[arg(long, conflicts_with_all = ["data_only", "from_key", "to_key", "keyspace"])]
    pub(super) users_only: bool,
    /// Replace the cluster's max-replicas, placement rules and location settings by the backup's,
    /// even if regions then have fewer replicas.
    #[arg(long, conflicts_with_all = ["data_only", "from_key", "to_key", "keyspace", "users_only"])]
    pub(super) replace_placement: bool,
    /// As --replace-placement, and restore nothing else.
    #[arg(long, conflicts_with_all = ["data_only", "from_key", "to_key", "keyspace", "users_only"])]
    pub(super) placement_only: bool,
    #[command(flatten)]
    pub(super) point: PointArgs,
}

/// Flags for the place of a schedule.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct PointArgs {
    /// For the place of a schedule: the time to restore, such as '2026-05-04 14:03:59' (local),
    /// 2026-05-04T12:03:59Z, or a timestamp [default: latest]
    #[arg(long, value_name = "TIME")]
    pub(super) at: Option<String>,
    /// Raw keys are in no log: restore them as the full backup before that time has them.
    #[arg(long)]
    pub(super) raw_as_of_backup: bool,
}

/// Flags of both commands.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Shared {
    /// Only the keys of a keyspace. For a backup of API version 1: the keyspace to restore it into.
    #[arg(long, value_name = "NAME")]
    pub(super) keyspace: Option<String>,
    /// The key that encrypts the backup; once more for each other key of earlier backups.
    #[arg(long, value_name = "FILE")]
    pub(super) key_file: Vec<PathBuf>,
    /// With a key: also read backups that are not encrypted.
    #[arg(long, requires = "key_file")]
    pub(super) allow_plain: bool,
    /// Send all rows through this command: the stores get neither credentials nor keys.
    #[arg(long)]
    pub(super) through_command: bool,
    #[command(flatten)]
    pub(super) timeout: Timeout,
}

/// Whether `--timeout` of `ctl` stands on the command line, or has its default.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeout {
    pub(super) is_given: bool,
}

impl clap::FromArgMatches for Timeout {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_known = matches.try_contains_id("timeout").is_ok();
        Ok(Self {
            is_given: is_known && matches.value_source("timeout") == Some(ValueSource::CommandLine),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|timeout| *self = timeout)
    }
}

impl clap::Args for Timeout {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl BackupArgs {
    /// Whether the command only looks at backups.
    pub(crate) fn is_look(&self) -> bool {
        matches!(self.look, Some(Look::Verify { .. } | Look::List { .. }))
    }

    /// The first flag that was given for a single backup.
    pub(super) fn first_flag(&self) -> Option<&'static str> {
        let Self { to, since, from_key, to_key, limit, shared, look: _ } = self;
        let Shared { keyspace, key_file, allow_plain: _, through_command, timeout: _ } = shared;
        let flags = [
            ("--to", !to.is_empty()),
            ("--since", since.is_some()),
            ("--from-key", from_key.is_some()),
            ("--to-key", to_key.is_some()),
            ("--limit", limit.is_some()),
            ("--keyspace", keyspace.is_some()),
            ("--key-file", !key_file.is_empty()),
            ("--through-command", *through_command),
        ];
        flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }
}
