//! `pontoon ctl`: looks at a cluster and changes it by hand.
//!
//! ```text
//!   any node's address ──▶ Cluster: the members, the placement driver's leader, the stores
//!        │                     ├─ /pd/api/v1/...  of the leader: stores, regions, operators
//!        │                     └─ /region/ID      of each store with a replica
//!   show: what there is     change: an operator, then wait what comes of it     check: compare
//!   health: verdicts        survivor: the same looks without a majority
//! ```
//!
//! Every command ends within its timeout (`--timeout`), and says what it waited for. The output is
//! for people; for read-only commands, `--json` prints the servers' responses.

mod access;
mod borders;
mod bundle;
mod change;
mod check;
mod cluster;
mod damage;
mod encryption;
mod health;
mod line;
mod records;
mod recover;
mod schedule;
mod set;
mod show;
mod survivor;

use std::time::Duration;

use base::StoreId;
use clap::Subcommand;

use super::{CommandError, TlsArgs, complain};
use crate::backup::{self, BackupArgs, RestoreArgs, Way};
use crate::outage::{Report, SLOW_AFTER, Watch};
use cluster::{Cluster, GRACE};
pub use line::CtlLine;
use line::{Flags, Later, Parsed};

/// Flags of `pontoon ctl`.
#[derive(Clone, Debug, clap::Args)]
pub struct CtlArgs {
    /// Address of any node of the cluster; several, separated by commas, if some may be down.
    #[arg(
        long,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        global = true,
        default_value = "127.0.0.1:2379"
    )]
    pub addr: Vec<String>,
    /// Certificates.
    #[command(flatten)]
    pub tls: TlsArgs,
    /// Seconds after which to give up.
    #[arg(long, value_name = "SECONDS", global = true, default_value_t = 60,
          value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub timeout: u64,
    /// Print what the servers say as JSON, where a command only looks.
    #[arg(long, global = true)]
    pub json: bool,
    /// The command to run.
    #[command(subcommand)]
    pub command: CtlCommand,
}

/// The commands of `pontoon ctl`.
#[derive(Clone, Debug, Subcommand)]
pub enum CtlCommand {
    /// Show the cluster's stores.
    Stores,
    /// Show the cluster's regions.
    Regions {
        /// Only those with a replica on this store.
        #[arg(long, value_name = "ID")]
        store: Option<u64>,
    },
    /// Show a region's state on each store that has a replica.
    Region {
        /// The region; `system` is that of the placement driver.
        #[arg(value_name = "REGION", value_parser = region_id)]
        region: u64,
    },
    /// Say what keeps a region or a store from being as it should.
    Why {
        /// The region, or the store: no two have the same number.
        #[arg(value_name = "REGION|STORE", value_parser = region_id)]
        id: u64,
    },
    /// Show the settings of scheduling.
    Settings,
    /// Change a setting of the cluster, or of all running nodes.
    Set {
        /// The setting's name, as `ctl settings` shows it, or a node's key such as `log.level`.
        #[arg(value_name = "NAME")]
        name: String,
        /// The new value.
        #[arg(value_name = "VALUE", allow_hyphen_values = true)]
        value: String,
    },
    /// Take all leaders from a store that is about to stop.
    EvictLeaders {
        /// The store.
        #[arg(value_name = "STORE")]
        store: u64,
        /// Let it lead again.
        #[arg(long)]
        end: bool,
    },
    /// Show the running operators.
    Operators,
    /// Cancel the operator of a region.
    Cancel {
        /// The region.
        #[arg(value_name = "REGION", value_parser = region_id)]
        region: u64,
    },
    /// Add a voting replica on a store.
    AddPeer {
        /// The region.
        #[arg(value_name = "REGION", value_parser = region_id)]
        region: u64,
        /// The store.
        #[arg(value_name = "STORE")]
        store: u64,
    },
    /// Remove the replica on a store.
    RemovePeer {
        /// The region.
        #[arg(value_name = "REGION", value_parser = region_id)]
        region: u64,
        /// The store.
        #[arg(value_name = "STORE")]
        store: u64,
    },
    /// Let the replica on a store lead.
    TransferLeader {
        /// The region.
        #[arg(value_name = "REGION", value_parser = region_id)]
        region: u64,
        /// The store.
        #[arg(value_name = "STORE")]
        store: u64,
    },
    /// Put the replicas on these stores and no others.
    TransferRegion {
        /// The region.
        #[arg(value_name = "REGION", value_parser = region_id)]
        region: u64,
        /// The stores.
        #[arg(value_name = "STORE", required = true)]
        stores: Vec<u64>,
    },
    /// Split a region in two.
    Split {
        /// The region.
        #[arg(value_name = "REGION", value_parser = region_id)]
        region: u64,
        /// Where the second one begins, as `ctl regions` writes keys.
        #[arg(value_name = "KEY", allow_hyphen_values = true)]
        key: String,
        /// The key is given as hex digits.
        #[arg(long)]
        hex: bool,
        /// The key is a transaction's: encode it, whatever it looks like and the cluster holds.
        #[arg(long)]
        txn: bool,
    },
    /// Make a region a part of its neighbour.
    Merge {
        /// The source region, which the neighbour absorbs.
        #[arg(value_name = "REGION", value_parser = region_id)]
        region: u64,
        /// The neighbour that stays.
        #[arg(value_name = "INTO", value_parser = region_id)]
        into: u64,
    },
    /// Compact the raft log of a region, up to what all living replicas have.
    Compact {
        /// The region.
        #[arg(value_name = "REGION", value_parser = region_id)]
        region: u64,
    },
    /// Compare the replicas of a region, or of all: a damaged or outvoted replica is repaired.
    Check {
        /// The region; all if none is given.
        #[arg(value_name = "REGION", value_parser = region_id)]
        region: Option<u64>,
    },
    /// Move all replicas off a store, and make the store a tombstone.
    RemoveStore {
        /// The store.
        #[arg(value_name = "STORE")]
        store: u64,
        /// Its disk is gone: its address is free at once.
        #[arg(long)]
        destroyed: bool,
    },
    /// Keep a store that is being removed.
    KeepStore {
        /// The store.
        #[arg(value_name = "STORE")]
        store: u64,
    },
    /// Unsafe recovery: regions whose majority is lost for ever go on without these stores. Shows
    /// the plan; --yes carries it out.
    Recover {
        /// The stores that are lost.
        #[arg(value_name = "STORE", required = true)]
        stores: Vec<u64>,
        /// Do it.
        #[arg(long)]
        yes: bool,
    },
    /// Write the cluster into a folder or a bucket, as of now; or verify or list backups.
    Backup(BackupArgs),
    /// Put a backup into a cluster that has no data there.
    Restore(RestoreArgs),
    /// Pause a checker: replica, rule, learner, joint-state, merge or split.
    Pause {
        /// The checker.
        #[arg(value_name = "CHECKER")]
        checker: String,
        /// For how long; 0 resumes it.
        #[arg(value_name = "SECONDS")]
        seconds: u64,
    },
}

fn region_id(text: &str) -> Result<u64, String> {
    if text == "system" {
        return Ok(base::RegionId::SYSTEM.0);
    }
    text.parse().map_err(|_| format!("{text:?} is no region: a number is one, or system"))
}

/// Runs any command of the command line to completion.
pub fn run_line(line: &CtlLine) -> Result<(), CommandError> {
    match &line.0 {
        Parsed::Released(args) => run(args),
        Parsed::Later(flags, command) => runtime(false)?.block_on(judge(flags, command)),
    }
}

/// Runs a command to completion.
pub fn run(args: &CtlArgs) -> Result<(), CommandError> {
    let moves_data = matches!(args.command, CtlCommand::Backup(_) | CtlCommand::Restore(_));
    let patience = Duration::from_secs(args.timeout);
    let way = Way { tls: &args.tls, addresses: &args.addr, patience, json: args.json };
    let dialer = || args.tls.dialer(args.addr.iter().map(String::as_str));
    let watch = || dialer().map(|dialer| Watch::new(&dialer, args.addr.clone(), None));
    let slow_after = SLOW_AFTER.min(patience / 4);
    runtime(moves_data)?.block_on(async {
        match &args.command {
            // Looking at backups needs no cluster.
            CtlCommand::Backup(backup) if backup.is_look() => backup::take(&way, backup).await,
            CtlCommand::Backup(backup) => {
                watch()?.explain(slow_after, Box::pin(backup::take(&way, backup))).await
            }
            CtlCommand::Restore(restore) => {
                watch()?.explain(slow_after, Box::pin(backup::restore(&way, restore))).await
            }
            command => {
                let cluster = &mut Cluster::at(dialer()?, &args.addr, patience).await?;
                match command {
                    CtlCommand::Recover { .. } => execute(cluster, args, &[]).await,
                    CtlCommand::Set { name, value } if set::is_of_nodes(cluster, name).await? => {
                        set::set_on_nodes(cluster, None, name, value).await
                    }
                    _ if survivor::looks(command) => look(cluster, args).await,
                    _ => watch()?.explain(slow_after, Box::pin(execute(cluster, args, &[]))).await,
                }
            }
        }
    })
}

fn runtime(has_threads: bool) -> Result<tokio::runtime::Runtime, CommandError> {
    let mut runtime = match has_threads {
        true => tokio::runtime::Builder::new_multi_thread(),
        false => tokio::runtime::Builder::new_current_thread(),
    };
    let runtime = runtime.enable_all().build();
    runtime.map_err(|error| CommandError::new(format!("cannot start: {error}")))
}

async fn judge(flags: &Flags, command: &Later) -> Result<(), CommandError> {
    let dialer = flags.tls.dialer(flags.addr.iter().map(String::as_str))?;
    let timeout = Duration::from_secs(flags.timeout);
    let cluster = &mut Cluster::at(dialer, &flags.addr, timeout).await?;
    let watch = cluster.watch();
    match command {
        Later::DebugBundle(args) => bundle::write(cluster, args, flags.json).await,
        Later::EtcdRestore(args) => {
            let Flags { tls, addr, json, .. } = flags;
            let way = Way { tls, addresses: addr, patience: timeout, json: *json };
            crate::etcd::restore(&way, args).await.map_err(CommandError::of_writer)
        }
        Later::Encryption(args) => encryption::run(cluster, args, timeout, flags.json).await,
        Later::Damage => damage::run(cluster, flags.json).await,
        Later::Health => health::health(cluster, flags.json).await,
        Later::SetOnStore { store, name, value } => {
            set::set_on_nodes(cluster, Some(*store), name, value).await
        }
        Later::Records(command) => {
            let run = Box::pin(records::run(cluster, command, flags.json));
            watch.explain(SLOW_AFTER.min(timeout / 4), run).await
        }
        Later::Access(command) => {
            let run = Box::pin(access::run(cluster, command, flags.json));
            watch.explain(SLOW_AFTER.min(timeout / 4), run).await
        }
        Later::MendBorders => {
            watch.explain(SLOW_AFTER.min(timeout / 4), Box::pin(borders::mend(cluster))).await
        }
        Later::MayStop { store } => health::may_stop(cluster, *store, flags.json).await,
    }
}

/// Runs a command that looks. Missing stores are named on standard error: the placement driver's
/// pages show the last reports, which a dead store leaves as they were.
async fn look(cluster: &mut Cluster, args: &CtlArgs) -> Result<(), CommandError> {
    // A script may use the command to wait for a cluster that starts.
    let timeout = Duration::from_secs(args.timeout);
    let grace = if args.json { timeout } else { GRACE.min(timeout / 2) };
    let report = cluster.health_after(grace).await.ok();
    if let Some(report) = report.as_ref().filter(|report| !report.has_driver()) {
        if !args.json {
            survivor::show(cluster, &args.command, report).await?;
        }
        return Err(CommandError::new(report.line()));
    }
    let missing = report.as_ref().map(Report::missing).unwrap_or_default();
    execute(cluster, args, &missing).await?;
    if let Some(report) = report.filter(|report| report.is_outage() || !missing.is_empty()) {
        complain(format_args!("pontoon: warning: {}", report.line()));
    }
    Ok(())
}

async fn execute(
    cluster: &mut Cluster,
    args: &CtlArgs,
    missing: &[StoreId],
) -> Result<(), CommandError> {
    cluster.find_members().await?;
    let json = args.json;
    match &args.command {
        CtlCommand::Stores => show::stores(cluster, json).await,
        CtlCommand::Regions { store } => show::regions(cluster, *store, missing, json).await,
        CtlCommand::Region { region } => show::region(cluster, *region, missing, json).await,
        CtlCommand::Why { id } => schedule::why(cluster, *id, json).await,
        CtlCommand::Settings => schedule::settings(cluster, json).await,
        CtlCommand::Set { name, value } => set::set(cluster, name, value).await,
        CtlCommand::EvictLeaders { store, end } => {
            schedule::evict_leaders(cluster, *store, *end).await
        }
        CtlCommand::Operators => show::operators(cluster, missing, json).await,
        CtlCommand::Cancel { region } => change::cancel(cluster, *region).await,
        CtlCommand::AddPeer { region, store } => change::add_peer(cluster, *region, *store).await,
        CtlCommand::RemovePeer { region, store } => {
            change::remove_peer(cluster, *region, *store).await
        }
        CtlCommand::TransferLeader { region, store } => {
            change::transfer_leader(cluster, *region, *store).await
        }
        CtlCommand::TransferRegion { region, stores } => {
            change::transfer_region(cluster, *region, stores).await
        }
        CtlCommand::Split { region, key, hex, txn } => {
            let key = change::border(key, *hex, *txn)?;
            change::split(cluster, *region, &key).await
        }
        CtlCommand::Merge { region, into } => change::merge(cluster, *region, *into).await,
        CtlCommand::Compact { region } => change::compact(cluster, *region).await,
        CtlCommand::Check { region } => check::run(cluster, *region, json).await,
        CtlCommand::RemoveStore { store, destroyed } => {
            change::remove_store(cluster, *store, *destroyed).await
        }
        CtlCommand::KeepStore { store } => change::keep_store(cluster, *store).await,
        CtlCommand::Recover { stores, yes } => recover::run(cluster, stores, *yes).await,
        CtlCommand::Pause { checker, seconds } => change::pause(cluster, checker, *seconds).await,
        CtlCommand::Backup(_) | CtlCommand::Restore(_) => unreachable!("they find their own way"),
    }
}
