//! `pontoon start`: a node in this process, until a signal ends it.
//!
//! One line goes to standard output, when the node serves; everything else goes to standard error.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

use clap::{Args, ValueEnum};
use net::host_and_port;
use server::config::{Cores, Setup, listen_address};
use server::{ApiVersionName, MemoryLimit, Node, SetLogLevel, let_log_level_change};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::reload::Handle;

use super::{CommandError, TlsArgs, log_filter, say};

/// Flags of `pontoon start`. A setting without a flag comes from the configuration file, or else
/// from the defaults.
#[derive(Args, Clone, Debug)]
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
    /// Where this store is: clients that name the same labels read from it rather than from others
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = label)]
    labels: Vec<(String, String)>,
    /// Mode of raw data, chosen at the first start [default: 1]
    #[arg(long, value_name = "VERSION")]
    api_version: Option<ApiVersionName>,
    /// Memory limit of the node: a size such as 4GiB, or a share of the machine's memory [default:
    /// 75%]
    #[arg(long, value_name = "SIZE|PERCENT")]
    memory_limit: Option<MemoryLimit>,
    /// Cores that the node sizes its threads for [default: those of the machine or container]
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

/// Runs the node until SIGTERM or SIGINT, or until it fails.
pub fn run(args: &StartArgs) -> Result<(), CommandError> {
    let mut setup = args.flags.setup(args.config.as_deref())?;
    if args.shares_config {
        setup.forget_foreign_addresses();
    }
    init_log(args, &setup);
    abort_on_panic();
    if args.time_locks {
        server::time_locks();
    }
    raise_file_limit();
    for ignored in setup.ignored() {
        let file = args.config.as_deref().map(|path| tracing::field::display(path.display()));
        let hint = Some(&ignored.hint).filter(|hint| !hint.is_empty());
        tracing::warn!(file, key = ignored.key, hint, "unknown key, ignored");
    }
    server::spare_idle_memory(setup.cores());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("edge")
        .worker_threads(setup.cores().count())
        .max_blocking_threads(BLOCKING_THREADS)
        .build()
        .map_err(|error| CommandError::new(format!("threads: {error}")))?;
    let result = runtime.block_on(serve(setup, args.until_stdin_closes));
    // Unfinished calls keep the engine open. A process that exits while the engine is being closed
    // is aborted.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result
}

async fn serve(setup: Setup, until_stdin_closes: bool) -> Result<(), CommandError> {
    let stop = |kind| signal(kind).map_err(|error| CommandError::new(format!("signals: {error}")));
    let mut terminate = stop(SignalKind::terminate())?;
    let mut interrupt = stop(SignalKind::interrupt())?;
    let mut orphaned = watch_stdin(until_stdin_closes);
    let mut opening = Box::pin(Node::open_with(setup));
    let opened = tokio::select! {
        node = &mut opening => Some(node.map_err(CommandError::new)?),
        _ = terminate.recv() => None,
        _ = interrupt.recv() => None,
        () = &mut orphaned => None,
    };
    let Some(node) = opened else {
        // Leak the future: dropping it would close its engine while the process exits, which aborts
        // the process.
        std::mem::forget(opening);
        return Ok(());
    };
    say(format_args!(
        "ready listen={} store={} cluster={}",
        node.address(),
        node.store_id(),
        node.cluster_id()
    ));
    let failure = tokio::select! {
        _ = terminate.recv() => None,
        _ = interrupt.recv() => None,
        // The others end, too: there is nobody to hand over to.
        () = &mut orphaned => {
            node.halt().await;
            return Ok(());
        }
        failure = node.failed() => Some(failure),
    };
    node.stop().await;
    failure.map_or(Ok(()), |failure| Err(CommandError::new(failure)))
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

impl NodeFlags {
    /// The settings of the file, overridden by the flags.
    pub(super) fn setup(&self, file: Option<&Path>) -> Result<Setup, CommandError> {
        let from_file = file.map(Setup::from_file).transpose().map_err(CommandError::new)?;
        let mut setup = from_file.unwrap_or_default();
        self.cores.into_iter().for_each(|cores| setup.set_cores(cores));
        let (config, flags) = (&mut setup.config, self.clone());
        config.data_dir = flags.data_dir.unwrap_or(config.data_dir.clone());
        config.listen = flags.listen.unwrap_or(config.listen);
        config.memory_limit = flags.memory_limit.unwrap_or(config.memory_limit);
        config.server.labels.extend(flags.labels);
        config.storage.api_version = flags.api_version.unwrap_or(config.storage.api_version);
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
        let address = |url: &String| host_and_port(url).to_owned();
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

fn init_log(args: &StartArgs, setup: &Setup) {
    let level = args.log_level.as_ref().map(|level| &level.0[..]).or(setup.log_level());
    let filter = EnvFilter::new(log_filter::renamed(level.unwrap_or("info")));
    let of_file = if setup.logs_json() { LogFormat::Json } else { LogFormat::Text };
    // A line that cannot be written is lost. To say so on standard error, too, would be a panic.
    let log = tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_writer(std::io::stderr)
        .with_env_filter(filter);
    match args.log_format.unwrap_or(of_file) {
        LogFormat::Text => {
            let log = log.with_ansi(false).with_filter_reloading();
            let_log_level_change(setter(log.reload_handle()));
            log.init();
        }
        LogFormat::Json => {
            let log = log.json().with_filter_reloading();
            let_log_level_change(setter(log.reload_handle()));
            log.init();
        }
    }
}

/// Returns the callback that changes the log filter while the node runs.
fn setter<S: 'static>(filter: Handle<EnvFilter, S>) -> SetLogLevel {
    Box::new(move |text| filter.reload(log_filter::parse(text)?).map_err(|error| error.to_string()))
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
