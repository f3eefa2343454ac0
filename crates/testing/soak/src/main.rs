//! The soak test: real nodes with small disks and memory limits, for minutes or hours.
//!
//! ```text
//!   operator ── kills, freezes, wipes, damages, fills, cuts power, backs up ─────▶ cluster
//!                                                                                   ▲  │
//!   clients ─── raw keys, transactions, plans, etcd's keys ─────────────────────────┘  │
//!      └──▶ histories ──▶ checkers ──▶ journal ◀── memory, exits, health ──────────────┘
//! ```
//!
//! The simulator finds what the order of events can break. This program finds what needs the real
//! engine, real memory and the real tools. A seed fixes the choices and not the timing, so a run
//! cannot be repeated exactly.
//!
//! Invariants:
//! 1. The operator does only what the documentation allows, so every finding is the product's.
//! 2. No mount and no process outlives this program, however the program ends: the mounts lie in a
//!    namespace of its own, and the system kills its children with it.
//!
//! Start with docs/soak.md, then `operator`.

mod clients;
mod cluster;
mod journal;
mod operator;

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use base::Prng;
use clap::Parser;

use crate::clients::Clients;
use crate::cluster::{Cluster, Machines, succeed};
use crate::journal::{Journal, Stuck};
use crate::operator::{Action, Operator};

/// Set in the process that has a namespace of mounts of its own.
const ISOLATED: &str = "PONTOON_SOAK_ISOLATED";

/// Runs five nodes of the program $PONTOON under checked clients and a rough operator.
#[derive(Parser)]
#[command(name = "./x soak")]
struct Args {
    /// Seed of the choices of the clients and the operator
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Minutes after which the operator begins nothing new
    #[arg(long, default_value_t = 2.0)]
    minutes: f64,
    /// Memory limit of each node
    #[arg(long, default_value_t = 256)]
    memory_mib: u64,
    /// Size of each node's disk
    #[arg(long, default_value_t = 600)]
    disk_mib: u64,
    /// Whether the nodes encrypt their files [default: for seeds 1, 4, 7, ...]
    #[arg(long)]
    encryption: Option<bool>,
    /// Add a watch and replays, from backups in the program `minio` on the path
    #[arg(long)]
    minio: bool,
    /// The operator's actions, separated by commas [default: all but replay and rewind]
    #[arg(long, value_delimiter = ',')]
    only: Vec<Action>,
}

fn main() -> ExitCode {
    let args = Args::parse();
    match run(&args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(Stuck(why)) => {
            tools::complain(format_args!("soak: {why}"));
            ExitCode::from(2)
        }
    }
}

/// Returns whether the run found nothing.
fn run(args: &Args) -> Result<bool, Stuck> {
    let length = Duration::try_from_secs_f64(args.minutes * 60.0)
        .map_err(|_| Stuck(format!("--minutes {} is no length of time", args.minutes)))?;
    let program = std::env::var_os("PONTOON").map(PathBuf::from).filter(|path| path.is_file());
    let program = program.ok_or(Stuck("$PONTOON must name the program to test".to_owned()))?;
    if std::env::var_os(ISOLATED).is_none() {
        let mut again = Command::new("unshare");
        // A user namespace cannot mount ext4, so root does without one.
        if succeed(Command::new("unshare").args(["--mount", "true"])).is_err() {
            again.arg("--map-root-user");
        }
        again.arg("--mount").arg(std::env::current_exe()?);
        let error = again.args(std::env::args_os().skip(1)).env(ISOLATED, "1").exec();
        return Err(Stuck(format!("cannot run unshare, of util-linux: {error}")));
    }
    let folder = tempfile::Builder::new().prefix("pontoon-soak-").tempdir()?.keep();
    let journal = Journal::create(&folder.join("journal"))?;
    journal.note(format_args!(
        "seed {}, {}, in {}",
        args.seed,
        program.display(),
        folder.display()
    ));
    // The system kills a child when the thread that started the child ends: there is one thread.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let work = Box::pin(soak(args, length, program, &folder, &journal));
    if let Err(Stuck(why)) = tokio::task::LocalSet::new().block_on(&runtime, work) {
        journal.find("stuck", why);
    }
    let is_clean = journal.sum_up(args.seed);
    if is_clean {
        std::fs::remove_dir_all(&folder)?;
    } else {
        tools::say(format_args!("the logs are in {}", folder.display()));
    }
    Ok(is_clean)
}

async fn soak(
    args: &Args,
    length: Duration,
    program: PathBuf,
    folder: &Path,
    journal: &Journal,
) -> Result<(), Stuck> {
    let mut prng = Prng::new(args.seed);
    let Args { memory_mib, disk_mib, .. } = *args;
    let mut machines = Machines::prepare(program, folder, memory_mib, disk_mib, journal.clone())?;
    if args.encryption.unwrap_or(args.seed % 3 == 1) {
        machines.encrypt()?;
    }
    let mut cluster = Cluster::found(machines).await?;
    let db = cluster.connect().await?;
    let dialer = cluster.machines().dialer.clone();
    let mut clients = Clients::start(db, dialer, cluster.addresses(), prng.fork(), journal).await?;
    let replays = args.minio || args.only.contains(&Action::Replay);
    if replays && cluster.schedule_backups(args.minio).await? {
        clients.add_watch(&mut prng).await?;
    }
    let operated = Operator::new(&mut cluster, &clients, prng).work(&args.only, length).await;
    // The histories are worth a check in a cluster that does not heal, too.
    if let Err(Stuck(why)) = operated {
        journal.find("stuck", why);
        cluster.describe().await;
    }
    cluster.watching(Box::pin(clients.finish())).await?;
    if cluster.machines().is_encrypted {
        cluster.check_encryption().await?;
    }
    cluster.ctl(&["check"]).await
}
