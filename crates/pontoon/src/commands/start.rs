//! `pontoon start`: a node in this process, until a signal ends it. Also hands the configuration
//! to crate `server` (`setup`) again on SIGHUP, and raises the limit of open files.
//!
//! One line goes to standard output, when the node serves; everything else goes to standard error.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

use clap::{Args, ValueEnum};
use net::host_and_port;
use server::config::{Cores, Setup, Variables, listen_address};
use server::{ApiVersionName, Damage, MemoryLimit, Node, StartError};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::log_output::Output;
use super::signals::Signals;
use super::{CommandError, TlsArgs, log, log_filter, say, systemd};

const AFTER_HELP: &str = "\
Each flag and setting has a variable: PONTOON_DATA_DIR for --data-dir, PONTOON_GC_LIFE_TIME for
gc.life-time. A flag overrides its variable, and a variable overrides the file.

Examples:
  pontoon start
  pontoon start --listen 0.0.0.0:2379 --advertise db-1:2379 \\
      --join db-1:2379,db-2:2379,db-3:2379 --bootstrap-expect 3";

/// Flags of `pontoon start`. A setting without a flag comes from the environment, the
/// configuration file, or else from the defaults.
#[derive(Args, Clone, Debug)]
#[command(after_help = AFTER_HELP)]
pub struct StartArgs {
    #[command(flatten)]
    flags: NodeFlags,
    /// Configuration file (TOML)
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Form of the log on standard error [default: text]
    #[arg(long, value_enum)]
    log_format: Option<LogFormat>,
    /// Log filter: a level, or a filter such as `info,pontoon_store=debug` [default: info]
    #[arg(long, value_name = "FILTER")]
    log_level: Option<EnvFilterArg>,
    /// Exit when standard input closes, which means that the parent process is gone
    #[arg(long, hide = true)]
    until_stdin_closes: bool,
    /// Several nodes share the file, so its addresses for TiKV or PD do not count
    #[arg(long, hide = true)]
    shares_config: bool,
    /// Count how long the busiest locks are held, for `./x bench cores`
    #[arg(long, hide = true)]
    time_locks: bool,
}

/// The flags that override keys of the file.
#[derive(Args, Clone, Debug)]
pub(super) struct NodeFlags {
    /// Folder of everything the node keeps [default: pontoon-data]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Address that carries all services; port 0 takes a free one [default: 127.0.0.1:2379]
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = listen)]
    listen: Option<SocketAddr>,
    /// Where clients and other nodes reach this node [default: the listen address]. Needed with
    /// `--listen 0.0.0.0:PORT`
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// Nodes of a cluster that an empty data folder joins; without it, it founds one
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    join: Vec<String>,
    /// The N nodes of --join, this one among them, found a cluster once all of them are empty. An
    /// empty node at the address of a lost store replaces that store
    #[arg(long, value_name = "N")]
    bootstrap_expect: Option<NonZeroUsize>,
    /// A further port in plain text, for probes and metrics: /live, /ready, /status and /metrics
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = listen)]
    status_listen: Option<SocketAddr>,
    /// Where this store is: clients that name the same labels read from it rather than from others
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = label)]
    labels: Vec<(String, String)>,
    /// 1: raw keys or transactions; 1ttl: raw keys that may expire; 2: both, in keyspaces. Fixed by
    /// the first start [default: that of the data folder, or else 1]
    #[arg(long, value_name = "VERSION")]
    api_version: Option<ApiVersionName>,
    /// Memory limit of the node: a size such as 4GiB, or a share of the machine's memory [default:
    /// 75%]
    #[arg(long, value_name = "SIZE|PERCENT")]
    memory_limit: Option<MemoryLimit>,
    /// Cores that the node sizes its threads for [default: those of the machine or container, as
    /// far as memory allows]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    cores: Option<Cores>,
    /// Certificates of the node: all three, or none for plain text
    #[command(flatten)]
    tls: TlsArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum LogFormat {
    Text,
    Json,
}

/// A filter that was parsed once to see whether it can be: the filter itself is no `Clone`.
#[derive(Clone, Debug)]
struct EnvFilterArg(String);

impl std::str::FromStr for EnvFilterArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        log_filter::parse(text)?;
        Ok(Self(text.to_owned()))
    }
}

/// The longest that a process waits for its threads when all else is done.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Threads for what may wait for the disk: half of them for reads, of which a node runs no more at
/// a time, and half for snapshots, garbage collection and the like. Tokio would start up to 512.
const BLOCKING_THREADS: usize = 64;

/// The name of the threads that carry connections.
const EDGE: &str = "edge";

/// The flags that have a variable, without their dashes.
pub fn flag_names() -> Vec<String> {
    let command = StartArgs::augment_args(clap::Command::new("start"));
    let shown = command.get_arguments().filter(|flag| !flag.is_hide_set());
    shown.filter_map(|flag| flag.get_long()).map(str::to_owned).collect()
}

/// How a node has ended, unless by an error.
enum End {
    Stopped,
    /// Its store is being replaced.
    StartsAnew,
}

/// Runs the node until SIGTERM or SIGINT, or until it fails. SIGHUP reads the file again. To rejoin
/// as a new store after damage, the process executes its own command line again.
pub fn run(args: &StartArgs) -> Result<(), CommandError> {
    let signals = Signals::exit_at_once().map_err(no_signals)?;
    let setup = args.setup()?;
    let no_threads = |error| CommandError::new(format!("threads: {error}"));
    let log = log::init(&setup).map_err(no_threads)?;
    abort_on_panic();
    base::guard_waits(refuse_wait_at_edge);
    if args.time_locks {
        server::time_locks();
    }
    raise_file_limit();
    args.tell_ignored(&setup);
    server::spare_idle_memory(setup.cores());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name(EDGE)
        .worker_threads(setup.cores().count())
        .max_blocking_threads(BLOCKING_THREADS)
        .build()
        .map_err(no_threads)?;
    let result = runtime.block_on(serve(args, setup, &log, &signals));
    // Unfinished calls keep the engine open. A process that exits while the engine is being closed
    // is aborted.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    log.drain();
    match result? {
        End::Stopped => Ok(()),
        End::StartsAnew => Err(CommandError::new(format!(
            "start the node again to finish its repair: {}",
            start_anew(args)
        ))),
    }
}

/// Replaces the process, so that no thread or file of the damaged engine is left. Returns only with
/// the reason for a failure.
fn start_anew(args: &StartArgs) -> String {
    // A pipe would now look like an empty file, with the default data directory.
    if let Some(file) = args.config.as_deref().filter(|file| !file.is_file()) {
        return format!("{} is no regular file, and cannot be read again", file.display());
    }
    // The link also leads to a binary that an upgrade has replaced.
    let program = std::env::current_exe().ok().filter(|path| path.exists());
    let program = program.unwrap_or_else(|| "/proc/self/exe".into());
    let mut words = std::env::args_os();
    let name = words.next().unwrap_or_default();
    let error = std::process::Command::new(&program).arg0(name).args(words).exec();
    format!("{}: {error}", program.display())
}

fn no_signals(error: std::io::Error) -> CommandError {
    CommandError::new(format!("signals: {error}"))
}

/// Tokio's threads for tasks and for blocking work have one name, and only the latter may block.
fn refuse_wait_at_edge() {
    if std::thread::current().name() == Some(EDGE) {
        drop(tokio::sync::Mutex::new(()).blocking_lock());
    }
}

async fn serve(
    args: &StartArgs,
    setup: Setup,
    log: &Output,
    signals: &Signals,
) -> Result<End, CommandError> {
    let stop = |kind| signal(kind).map_err(no_signals);
    let mut terminate = stop(SignalKind::terminate())?;
    let mut interrupt = stop(SignalKind::interrupt())?;
    let mut hangup = stop(SignalKind::hangup())?;
    let mut orphaned = watch_stdin(args.until_stdin_closes);
    let mut opening = Box::pin(Node::open_with(setup.clone()));
    let opened = tokio::select! {
        opened = &mut opening => Some(opened),
        () = &mut orphaned => None,
    };
    let node = match opened {
        Some(Ok(node)) => node,
        Some(Err(error)) => return leave(damage_in(&error)?, &setup, orphaned).await,
        None => {
            // Leak the future: dropping it would close its engine while the process exits, which
            // aborts the process.
            std::mem::forget(opening);
            return Ok(End::Stopped);
        }
    };
    signals.node_serves();
    // A script that reads this line finds the start's warnings in the log. No client waits for
    // this thread.
    log.drain();
    say(format_args!(
        "ready listen={} store={} cluster={}",
        node.address(),
        node.store_id(),
        node.cluster_id()
    ));
    systemd::notify("READY=1");
    let cause = tokio::select! {
        _ = terminate.recv() => Ok(None),
        _ = interrupt.recv() => Ok(None),
        // The others end, too: there is nobody to hand over to.
        () = &mut orphaned => {
            node.halt().await;
            return Ok(End::Stopped);
        }
        failure = node.failed() => node.damage_in(&failure).map(Some).ok_or(failure),
        damage = node.replaceable() => Ok(Some(damage)),
        never = args.reload_at(&mut hangup, &node, &setup) => match never {},
    };
    // The service manager would kill a process that stays after this notice.
    if !matches!(cause, Ok(Some(_))) {
        systemd::notify("STOPPING=1");
    }
    node.stop().await;
    match cause.map_err(CommandError::new)? {
        Some(damage) if !signals.node_has_stopped() => leave(damage, &setup, orphaned).await,
        _ => Ok(End::Stopped),
    }
}

/// The damage that has failed a start, or else the error itself. Errors of the directory's own
/// files name their remedies.
fn damage_in(error: &StartError) -> Result<Damage, CommandError> {
    let text = error.damage().filter(|_| !matches!(error, StartError::Folder(_)));
    text.map(Damage::at_start).ok_or_else(|| CommandError::new(error))
}

async fn leave(
    damage: Damage,
    setup: &Setup,
    orphaned: impl Future<Output = ()>,
) -> Result<End, CommandError> {
    tokio::select! {
        left = damage.leave(setup) => left.map(|()| End::StartsAnew).map_err(CommandError::new),
        () = orphaned => Ok(End::Stopped),
    }
}

/// Ends when standard input does, or never.
fn watch_stdin(watches: bool) -> Pin<Box<dyn Future<Output = ()>>> {
    if !watches {
        return Box::pin(std::future::pending());
    }
    let (closed, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        // An error is an end, too.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        let _ = closed.send(());
    });
    Box::pin(async move { drop(receiver.await) })
}

impl StartArgs {
    /// The settings of the file, overridden by the environment and by all flags.
    fn setup(&self) -> Result<Setup, CommandError> {
        let mut setup = self.flags.setup(self.config.as_deref())?;
        if self.shares_config {
            setup.forget_foreign_addresses();
        }
        if let Some(level) = &self.log_level {
            setup.set_log_level(&level.0);
        }
        if let Some(format) = self.log_format {
            setup.set_logs_json(matches!(format, LogFormat::Json));
        }
        Ok(setup)
    }

    fn tell_ignored(&self, setup: &Setup) {
        for ignored in setup.ignored() {
            let file = self.config.as_deref().filter(|_| !Variables::is_own(ignored.key.as_ref()));
            let file = file.map(|path| tracing::field::display(path.display()));
            let hint = Some(&ignored.hint).filter(|hint| !hint.is_empty());
            tracing::warn!(file, key = ignored.key, hint, "unknown key, ignored");
        }
    }

    /// Reads the file again at each signal. A bad file changes nothing, and the node goes on.
    async fn reload_at(&self, signal: &mut Signal, node: &Node, started: &Setup) -> Infallible {
        while signal.recv().await.is_some() {
            if let Err(error) = self.reload(node, started).await {
                let error = net::secret::hide(&error.to_string());
                tracing::warn!(%error, "SIGHUP: all settings stay as they are");
            }
        }
        std::future::pending().await
    }

    /// The settings as a start would find them now.
    fn setup_anew(&self) -> Result<Setup, CommandError> {
        let no_file = || CommandError::new("the node was started without --config");
        let file = self.config.as_deref().ok_or_else(no_file)?;
        // A pipe would block, or look like an empty file.
        if file.exists() && !file.is_file() {
            return Err(CommandError::new(format!("{} is no regular file", file.display())));
        }
        self.setup()
    }

    async fn reload(&self, node: &Node, started: &Setup) -> Result<(), CommandError> {
        // This thread waits for SIGTERM, which a file on a dead mount must not hold up.
        let args = self.clone();
        let setup = tokio::task::spawn_blocking(move || args.setup_anew()).await;
        let setup = setup.map_err(CommandError::new)??;
        self.tell_ignored(&setup);
        node.reload(started, &setup).await.map_err(CommandError::new)
    }
}

impl NodeFlags {
    /// The settings of the file, overridden by the environment and by the flags.
    pub(super) fn setup(&self, file: Option<&Path>) -> Result<Setup, CommandError> {
        let names = flag_names();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        let setup = Setup::from_sources(file, &Variables::of_process(), &names);
        let mut setup = setup.map_err(CommandError::new)?;
        self.bootstrap_expect.into_iter().for_each(|nodes| setup.set_bootstrap_expect(nodes));
        self.status_listen.into_iter().for_each(|address| setup.set_status_listen(address));
        self.api_version.into_iter().for_each(|version| setup.set_api_version(version));
        self.cores.into_iter().for_each(|cores| setup.set_cores(cores));
        let (config, flags) = (&mut setup.config, self.clone());
        config.data_dir = flags.data_dir.unwrap_or(config.data_dir.clone());
        config.listen = flags.listen.unwrap_or(config.listen);
        config.memory_limit = flags.memory_limit.unwrap_or(config.memory_limit);
        config.server.labels.extend(flags.labels);
        let security = &mut config.security;
        for (path, given) in [
            (&mut security.ca_path, flags.tls.ca),
            (&mut security.cert_path, flags.tls.cert),
            (&mut security.key_path, flags.tls.key),
        ] {
            *path = given.unwrap_or_else(|| std::mem::take(path));
        }
        let mut urls = flags.join.iter().chain(&flags.advertise);
        if security.files().is_none() && urls.any(|url| url.starts_with("https://")) {
            return Err(CommandError::new("https:// asks for TLS: give --ca, --cert and --key"));
        }
        let address = |url: &String| host_and_port(url.trim()).to_owned();
        config.advertise = flags.advertise.as_ref().map(address).or(config.advertise.take());
        if !flags.join.is_empty() {
            config.join = flags.join.iter().map(address).collect();
        }
        Ok(setup)
    }
}

fn listen(text: &str) -> Result<SocketAddr, String> {
    match text.contains("://") {
        true => Err("HOST:PORT is needed: the certificates decide on TLS".to_owned()),
        false => listen_address(text),
    }
}

fn label(text: &str) -> Result<(String, String), String> {
    let label = text.split_once('=').map(|(key, value)| (key.trim(), value.trim()));
    match label {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("KEY=VALUE is needed".to_owned()),
    }
}

/// A panic is a broken invariant: the process ends before anything more is written.
fn abort_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::abort();
    }));
}

/// Every connection is a file. The soft limit is often 1,024, and raising it to the hard one needs
/// no rights.
fn raise_file_limit() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "the limit of open files stays as it is");
    }
}
