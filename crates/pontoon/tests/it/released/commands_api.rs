//! The commands as functions: `pontoon::commands`.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::path::PathBuf;
use std::time::Duration;

use base::Prng;
use bytes::Bytes;
use clap::{Args, Subcommand, ValueEnum};
use net::Dialer;
use pontoon::commands::bench::{
    self, BenchArgs, Chooser, CommonArgs, Distribution, Interface, Latencies, RawArgs, RegionsArgs,
    Report, Summary, TxnArgs, TxnWorkload, Workload,
};
use pontoon::commands::ctl::{self, CtlArgs, CtlCommand};
use pontoon::commands::dev::{self, DevArgs};
use pontoon::commands::shell::{self, Command, Group, ShellArgs, Usage, Word};
use pontoon::commands::start::{self, StartArgs};
use pontoon::commands::{self, CommandError, TlsArgs};
use pontoon::{ApiVersion, Expected, NewValue};

use crate::released::is;

fn traits()
where
    CommandError: Error + From<pontoon::ClientError> + Send + Sync,
    TlsArgs: Clone + Debug + Default + Eq + Args + Send + Sync,
    StartArgs: Args + Clone + Debug + Send + Sync,
    DevArgs: Args + Clone + Debug + Send + Sync,
    CtlArgs: Clone + Debug + Args + Send + Sync,
    CtlCommand: Clone + Debug + Subcommand + Send + Sync,
    ShellArgs: Clone + Debug + Args + Send + Sync,
    Command: Clone + Debug + Eq + Send + Sync,
    Group: Copy + Debug + Eq + Send + Sync,
    Usage: Send + Sync,
    Word: Clone + Debug + Eq + Send + Sync,
    BenchArgs: Clone + Debug + Args + Send + Sync,
    Interface: Clone + Debug + Subcommand + Send + Sync,
    RegionsArgs: Clone + Debug + Args + Send + Sync,
    Workload: Copy + Debug + Eq + ValueEnum + Send + Sync,
    CommonArgs: Clone + Debug + Args + Send + Sync,
    RawArgs: Clone + Debug + Args + Send + Sync,
    TxnWorkload: Copy + Debug + Eq + ValueEnum + Send + Sync,
    TxnArgs: Clone + Debug + Args + Send + Sync,
    Distribution: Copy + Debug + Default + Eq + ValueEnum + Send + Sync,
    Chooser: Clone + Debug + Send + Sync,
    Latencies: Clone + Debug + Default + Send + Sync,
    Summary: Clone + Debug + PartialEq + Send + Sync,
    Report: Clone + Debug + PartialEq + Display + Send + Sync,
{
}

fn tls_args_fields(it: TlsArgs) {
    let TlsArgs { ca, cert, key } = it;
    is::<Option<PathBuf>>(ca);
    is::<Option<PathBuf>>(cert);
    is::<Option<PathBuf>>(key);
}

fn ctl_args_fields(it: CtlArgs) {
    let CtlArgs { addr, tls, timeout, json, command } = it;
    is::<Vec<String>>(addr);
    is::<TlsArgs>(tls);
    is::<u64>(timeout);
    is::<bool>(json);
    is::<CtlCommand>(command);
}

fn ctl_command_variants(it: CtlCommand) {
    match it {
        CtlCommand::Stores | CtlCommand::Settings | CtlCommand::Operators => {}

        CtlCommand::Regions { store } => is::<Option<u64>>(store),
        CtlCommand::Region { region } => is::<u64>(region),
        CtlCommand::Why { id } => is::<u64>(id),
        CtlCommand::Set { name, value } => is::<(String, String)>((name, value)),
        CtlCommand::EvictLeaders { store, end } => is::<(u64, bool)>((store, end)),
        CtlCommand::Cancel { region } => is::<u64>(region),
        CtlCommand::AddPeer { region, store } => is::<(u64, u64)>((region, store)),
        CtlCommand::RemovePeer { region, store } => is::<(u64, u64)>((region, store)),
        CtlCommand::TransferLeader { region, store } => is::<(u64, u64)>((region, store)),
        CtlCommand::TransferRegion { region, stores } => is::<(u64, Vec<u64>)>((region, stores)),
        CtlCommand::Split { region, key, hex, txn } => {
            is::<(u64, String, bool, bool)>((region, key, hex, txn))
        }
        CtlCommand::Merge { region, into } => is::<(u64, u64)>((region, into)),
        CtlCommand::Compact { region } => is::<u64>(region),
        CtlCommand::Check { region } => is::<Option<u64>>(region),
        CtlCommand::RemoveStore { store, destroyed } => is::<(u64, bool)>((store, destroyed)),
        CtlCommand::KeepStore { store } => is::<u64>(store),
        CtlCommand::Recover { stores, yes } => is::<(Vec<u64>, bool)>((stores, yes)),
        CtlCommand::Backup(it) => is::<_>(it),
        CtlCommand::Restore(it) => is::<_>(it),
        CtlCommand::Pause { checker, seconds } => is::<(String, u64)>((checker, seconds)),
    }
}

fn shell_args_fields(it: ShellArgs) {
    let ShellArgs { addr, tls, api_version, execute, hex } = it;
    is::<String>(addr);
    is::<TlsArgs>(tls);
    is::<Option<ApiVersion>>(api_version);
    is::<Vec<String>>(execute);
    is::<bool>(hex);
}

fn command_variants(it: Command) {
    match it {
        Command::Commit
        | Command::Rollback
        | Command::Stores
        | Command::Status
        | Command::Members
        | Command::Quit => {}

        Command::Get(it) => is::<Vec<Bytes>>(it),
        Command::Put(a, b, c) => is::<(Bytes, Bytes, u64)>((a, b, c)),
        Command::Delete(it) => is::<Vec<Bytes>>(it),
        Command::Scan { start, end, limit, reverse } => {
            is::<(Bytes, Bytes, usize, bool)>((start, end, limit, reverse))
        }
        Command::DeleteRange(a, b) => is::<(Bytes, Bytes)>((a, b)),
        Command::Cas(a, b, c) => is::<(Bytes, Expected, NewValue)>((a, b, c)),
        Command::Ttl(it) => is::<Bytes>(it),
        Command::Begin(it) => is::<bool>(it),
        Command::Lock(it) => is::<Vec<Bytes>>(it),
        Command::Mvcc(it) => is::<Bytes>(it),
        Command::Rows(a, b) => is::<(i64, usize)>((a, b)),
        Command::Locks(a, b, c) => is::<(Bytes, Bytes, usize)>((a, b, c)),
        Command::Regions(a, b) => is::<(Bytes, usize)>((a, b)),
        Command::Help(it) => is::<Option<String>>(it),
    }
}

fn group_variants(it: Group) {
    match it {
        Group::Both | Group::Raw | Group::Transactions | Group::Any => {}
    }
}

fn usage_fields(it: Usage) {
    let Usage { group, name, arguments, about, .. } = it;
    is::<Group>(group);
    is::<&'static str>(name);
    is::<&'static str>(arguments);
    is::<&'static str>(about);
}

fn word_fields(it: Word) {
    let Word { bytes, quoted } = it;
    is::<Vec<u8>>(bytes);
    is::<bool>(quoted);
}

fn bench_args_fields(it: BenchArgs) {
    let BenchArgs { interface } = it;
    is::<Interface>(interface);
}

fn interface_variants(it: Interface) {
    match it {
        Interface::Raw(it) => is::<RawArgs>(it),
        Interface::Txn(it) => is::<TxnArgs>(it),
        Interface::Regions(it) => is::<RegionsArgs>(it),
    }
}

fn regions_args_fields(it: RegionsArgs) {
    let RegionsArgs { count, addr, tls } = it;
    is::<usize>(count);
    is::<String>(addr);
    is::<TlsArgs>(tls);
}

fn workload_variants(it: Workload) {
    match it {
        Workload::Put | Workload::Get | Workload::Scan | Workload::Mixed | Workload::Load => {}
    }
}

fn common_args_fields(it: CommonArgs) {
    let CommonArgs {
        addr,
        tls,
        api_version,
        clients,
        connections,
        value_size,
        keys,
        first_key,
        distribution,
        duration,
        ops,
        seed,
        json,
    } = it;
    is::<String>(addr);
    is::<TlsArgs>(tls);
    is::<Option<ApiVersion>>(api_version);
    is::<usize>(clients);
    is::<usize>(connections);
    is::<usize>(value_size);
    is::<u64>(keys);
    is::<u64>(first_key);
    is::<Distribution>(distribution);
    is::<Duration>(duration);
    is::<Option<u64>>(ops);
    is::<u64>(seed);
    is::<bool>(json);
}

fn raw_args_fields(it: RawArgs) {
    let RawArgs { workload, common, read_fraction, scan_length, batch } = it;
    is::<Workload>(workload);
    is::<CommonArgs>(common);
    is::<f64>(read_fraction);
    is::<u32>(scan_length);
    is::<usize>(batch);
}

fn txn_workload_variants(it: TxnWorkload) {
    match it {
        TxnWorkload::ReadOnly
        | TxnWorkload::Scan
        | TxnWorkload::Update
        | TxnWorkload::Transfer
        | TxnWorkload::Load => {}
    }
}

fn txn_args_fields(it: TxnArgs) {
    let TxnArgs { workload, common, keys_per_txn, scan_length, pessimistic, two_phases, batch } =
        it;
    is::<TxnWorkload>(workload);
    is::<CommonArgs>(common);
    is::<usize>(keys_per_txn);
    is::<u32>(scan_length);
    is::<bool>(pessimistic);
    is::<bool>(two_phases);
    is::<usize>(batch);
}

fn distribution_variants(it: Distribution) {
    match it {
        Distribution::Uniform | Distribution::Zipf => {}
    }
}

fn summary_fields(it: Summary) {
    let Summary { name, count, mean_ms, p50_ms, p95_ms, p99_ms, p999_ms, max_ms } = it;
    is::<String>(name);
    is::<u64>(count);
    is::<f64>(mean_ms);
    is::<f64>(p50_ms);
    is::<f64>(p95_ms);
    is::<f64>(p99_ms);
    is::<f64>(p999_ms);
    is::<f64>(max_ms);
}

fn report_fields(it: Report) {
    let Report {
        interface,
        operation,
        clients,
        connections,
        value_size,
        keys,
        distribution,
        seconds,
        operations,
        per_second,
        rows_read,
        not_found,
        conflicts,
        latencies,
    } = it;
    is::<&'static str>(interface);
    is::<&'static str>(operation);
    is::<usize>(clients);
    is::<usize>(connections);
    is::<usize>(value_size);
    is::<u64>(keys);
    is::<&'static str>(distribution);
    is::<f64>(seconds);
    is::<u64>(operations);
    is::<f64>(per_second);
    is::<u64>(rows_read);
    is::<u64>(not_found);
    is::<u64>(conflicts);
    is::<Vec<Summary>>(latencies);
}

fn commands_calls() {
    let _ = |line: &str| is::<()>(commands::say(line));
    let _ = |line: &str| is::<()>(commands::complain(line));
    let _ = |error: &clap::Error| is::<String>(commands::flag_error(error));
    let _ = || is::<String>(commands::version());
}

fn command_error_calls() {
    let _ = |line: &str| is::<CommandError>(CommandError::new(line));
}

fn tls_args_calls() {
    let _ = |it: &TlsArgs, addresses: Vec<&str>| {
        is::<Result<Dialer, CommandError>>(it.dialer(addresses))
    };
}

fn start_calls() {
    let _ = |args: &StartArgs| is::<Result<(), CommandError>>(start::run(args));
}

fn dev_calls() {
    let _ = |args: &DevArgs| is::<Result<(), CommandError>>(dev::run(args));
}

fn ctl_calls() {
    let _ = |args: &CtlArgs| is::<Result<(), CommandError>>(ctl::run(args));
}

fn shell_calls() {
    let _ = |args: &ShellArgs| is::<Result<(), CommandError>>(shell::run(args));
    let _ = |name: &str| is::<Option<&'static Usage>>(shell::find(name));
    let _ = |line: &str, hex: bool| is::<Result<Option<Command>, String>>(shell::read(line, hex));
    let _ = |line: &str| is::<Result<Vec<Word>, String>>(shell::split(line));
    let _ = |digits: &str| is::<Option<Vec<u8>>>(shell::parse_hex(digits));
    let _ = |bytes: &[u8]| is::<String>(shell::to_hex(bytes));
    let _ = |bytes: &[u8]| is::<String>(shell::quote(bytes));
    let _ = |key: &str, hex: bool| is::<Result<Vec<u8>, CommandError>>(shell::read_key(key, hex));
}

fn word_calls() {
    let _ = |it: &Word, word: &str| is::<bool>(it.is(word));
}

fn workload_calls() {
    let _ = |it: Workload| is::<&'static str>(it.name());
}

fn txn_workload_calls() {
    let _ = |it: TxnWorkload| is::<&'static str>(it.name());
}

fn bench_calls() {
    let _ = |args: &BenchArgs| is::<Result<(), CommandError>>(bench::run(args));
    let _ = |number: u64| is::<Bytes>(bench::key(number));
}

fn distribution_calls() {
    let _ = |it: Distribution| is::<&'static str>(it.name());
}

fn chooser_calls() {
    let _ = |distribution: Distribution, keys: u64| is::<Chooser>(Chooser::new(distribution, keys));
    let _ = |it: &Chooser, prng: &mut Prng| is::<u64>(it.next(prng));
}

fn latencies_calls() {
    let _ = |it: &mut Latencies, latency: Duration| is::<()>(it.record(latency));
    let _ = |it: &mut Latencies, other: &Latencies| is::<()>(it.merge(other));
    let _ = |it: &Latencies| is::<u64>(it.count());
    let _ = |it: &Latencies, name: &str| is::<Summary>(it.summary(name));
}

/// The types of these arguments have no public name, so a program can only use their fields.
fn backup_fields(command: CtlCommand) {
    match command {
        CtlCommand::Backup(it) => {
            is::<(String, Option<String>, Option<u64>)>((it.to, it.since, it.limit))
        }
        CtlCommand::Restore(it) => {
            is::<(Vec<String>, bool, Option<u64>)>((it.from, it.skip_space_check, it.limit));
            is::<[Option<String>; 2]>([it.from_key, it.to_key]);
        }
        _ => {}
    }
}

fn shell_commands() {
    is::<[Usage; 21]>(shell::COMMANDS);
}
