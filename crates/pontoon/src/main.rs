//! The binary: reads the command line and runs one command.
//!
//! Every failure, including a wrong flag, gives one line on standard error and exit code 1. A
//! condition that does not hold may give 2.

mod environment;
mod examples;
mod manual;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use mimalloc::sys::mi_option_arena_purge_min_size;
use pontoon::commands::{
    self, CommandError, bench, config, ctl, data, dev, keys, shell, start, watch,
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The commands that are clients of a cluster.
const TOOLS: [&str; 10] =
    ["get", "put", "delete", "scan", "shell", "import", "export", "watch", "ctl", "bench"];

/// A distributed, transactional key-value store for the clients of TiKV.
#[derive(Debug, Parser)]
#[command(name = "pontoon", version, after_help = examples::PONTOON)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node.
    #[command(after_help = examples::START)]
    Start(start::StartArgs),
    /// Run a cluster of several nodes on this machine, to try things out.
    #[command(after_help = examples::DEV)]
    Dev(dev::DevArgs),
    /// Print the value of a key.
    Get(keys::GetArgs),
    /// Write a key.
    Put(keys::PutArgs),
    /// Delete keys.
    Delete(keys::DeleteArgs),
    /// Print the keys of a prefix or a range, with their values.
    Scan(keys::ScanArgs),
    /// Read and write by hand.
    Shell(shell::ShellLine),
    /// Write the rows of a CSV, TSV or JSON lines file into a cluster.
    Import(data::ImportArgs),
    /// Write a cluster's keys and values as CSV, TSV or JSON lines.
    Export(data::ExportArgs),
    /// Print the changes of keys as transactions commit.
    Watch(watch::WatchArgs),
    /// Look at a cluster and change it by hand.
    #[command(after_help = examples::CTL)]
    Ctl(ctl::CtlLine),
    /// Load a server and say how it did.
    #[command(after_help = examples::BENCH)]
    Bench(bench::BenchArgs),
    /// Check a configuration file.
    #[command(after_help = examples::CONFIG)]
    Config(config::ConfigArgs),
    /// Print the script that completes commands and flags in a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write the man pages of all commands into a folder.
    ManPages {
        /// The folder, such as /usr/local/share/man/man1.
        folder: PathBuf,
    },
    /// Show the version.
    Version,
}

fn main() -> ExitCode {
    if let Some(code) = profile::serve() {
        return code;
    }
    let cli = match parse() {
        Ok(cli) => cli,
        Err(code) => return code,
    };
    server::let_memory_go_back(give_memory_back);
    match run(&cli.command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            fail(&error.to_string());
            error.exit_code().into()
        }
    }
}

/// By itself mimalloc waits a second (`purge_delay`), in which a node can allocate its limit again.
/// It also gives back whole huge pages only, so that each block in use would keep 2 MiB.
fn give_memory_back() {
    const SLICE_KIB: std::ffi::c_long = 64;
    const DEFAULT: std::ffi::c_long = 0;
    mimalloc::option_set(mi_option_arena_purge_min_size, SLICE_KIB);
    mimalloc::collect(true);
    mimalloc::option_set(mi_option_arena_purge_min_size, DEFAULT);
}

/// The command line with the flags of the environment, or the exit code if there is nothing to run.
fn parse() -> Result<Cli, ExitCode> {
    let words: Vec<_> = std::env::args_os().collect();
    let plain = command_line().try_get_matches_from(&words).map_err(|it| on_wrong_flags(&it))?;
    let matches = environment::fill(command_line(), &words, plain).map_err(|line| fail(&line))?;
    let cli = Cli::from_arg_matches(&matches).map_err(|error| on_wrong_flags(&error))?;
    let tool = matches.subcommand().filter(|(name, _)| TOOLS.contains(name));
    let user = tool
        .and_then(|(_, flags)| flags.get_one::<String>(commands::user_flag().get_id().as_str()));
    if let Some(user) = user.filter(|user| !user.is_empty()) {
        commands::log_in(user).map_err(|error| fail(&error.to_string()))?;
    }
    Ok(cli)
}

fn command_line() -> clap::Command {
    let with_login = |tool: clap::Command| match TOOLS.contains(&tool.get_name()) {
        true => tool.arg(commands::user_flag()),
        false => tool,
    };
    Cli::command().mut_subcommands(with_login)
}

fn run(command: &Command) -> Result<(), CommandError> {
    match command {
        Command::Start(args) => start::run(args),
        Command::Dev(args) => dev::run(args),
        Command::Get(args) => keys::get(args),
        Command::Put(args) => keys::put(args),
        Command::Delete(args) => keys::delete(args),
        Command::Scan(args) => keys::scan(args),
        Command::Shell(args) => shell::run_line(args),
        Command::Import(args) => data::import(args),
        Command::Export(args) => data::export(args),
        Command::Watch(args) => watch::run(args),
        Command::Ctl(args) => ctl::run_line(args),
        Command::Bench(args) => bench::run(args),
        Command::Config(args) => config::run(args),
        Command::Completions { shell } => {
            manual::completions(command_line(), *shell);
            Ok(())
        }
        Command::ManPages { folder } => manual::man_pages(command_line(), folder),
        Command::Version => {
            commands::say(commands::version());
            Ok(())
        }
    }
}

/// Help and version are what was asked for; anything else is one line.
fn on_wrong_flags(error: &clap::Error) -> ExitCode {
    if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) {
        // Standard output may be closed: then nobody reads it.
        let _ = error.print();
        return ExitCode::SUCCESS;
    }
    fail(&commands::flag_error(error))
}

/// An error may quote an argument, and the argument may be a key or a URL with a password.
fn fail(line: &str) -> ExitCode {
    commands::complain(format_args!("pontoon: {}", net::secret::hide(line)));
    ExitCode::FAILURE
}
