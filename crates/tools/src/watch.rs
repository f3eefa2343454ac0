//! `pontoon watch`: prints the committed changes of a prefix, in the order of their timestamps. The
//! stall timeout and the default memory limit are in `client/watch/mod.rs`.

use std::io::{self, BufWriter, ErrorKind, Write};
use std::time::{Duration, Instant};

use backup::log::time_of;
use base::TimeStamp;
use bytes::Bytes;
use client::remote::GrpcLink;
use client::{ApiVersion, Change, Commit, Db, Watch, WatchEvent};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::backup::{Interruptions, interruption, one_line};
use crate::connection::Connection;
use crate::moment::read_moment;
use crate::shell::{prefix_range, quote, read_key, text_or_hex};
use crate::{CommandError, TlsArgs, complain, keyspaces};

const EXAMPLES: &str = "\
Examples:
  pontoon watch user:                        the changes of keys that begin so, from now on
  pontoon watch '' --from '2026-05-04 14:00' --json
  pontoon watch order: --name index --from now
  pontoon watch order: --name index          goes on where the last run of this name ended

Only the keys of transactions are watched, as the shell writes them after `begin`.";

/// While nothing changes, a checkpoint is printed so often.
const IDLE_CHECKPOINTS: Duration = Duration::from_secs(10);

/// A named watch that ends has so long to move its hold.
const SAVE_TIME: Duration = Duration::from_secs(3);

/// An interrupted watch has so long to end by itself.
const END_TIME: Duration = Duration::from_secs(5);

/// Flags of `pontoon watch`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct WatchArgs {
    /// The keys that begin like this; written as in the shell [default: all keys]
    prefix: Option<String>,
    /// The changes after this timestamp or time, such as a checkpoint [default: now, or the
    /// checkpoint of --name]
    #[arg(long, value_name = "TS|TIME")]
    from: Option<String>,
    /// End after the changes up to this timestamp or time; `now` is the command's start
    #[arg(long, value_name = "TS|TIME")]
    until: Option<String>,
    /// A line of JSON for each transaction and each checkpoint
    #[arg(long)]
    json: bool,
    /// Show the value before each change too
    #[arg(long)]
    old_values: bool,
    /// The cluster keeps this watch's checkpoint, and the versions since then, for a day
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Give up the checkpoint of --name, and watch nothing
    #[arg(long, requires = "name", conflicts_with_all = ["from", "until"])]
    forget: bool,
    /// Keyspace of the keys, in API version 2 [default: DEFAULT]
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Nodes of the cluster, with commas between them
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2379")]
    addr: String,
    #[command(flatten)]
    tls: TlsArgs,
}

/// Watches until `--until`, Ctrl-C, or the end of the output's reader.
pub fn run(args: &WatchArgs) -> Result<(), CommandError> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.map_err(|why| CommandError::new(format!("cannot start: {why}")))?;
    let outcome = runtime.block_on(Box::pin(watch(args)));
    runtime.shutdown_background();
    outcome.map_err(|error| CommandError::new(one_line(&error.to_string())))
}

async fn watch(args: &WatchArgs) -> Result<(), CommandError> {
    let prefix = args.prefix.as_deref().filter(|prefix| !prefix.is_empty());
    let range = prefix_range(&prefix.map_or(Ok(Vec::new()), |prefix| read_key(prefix, false))?);
    let connection = Connection::open(&args.tls, &args.addr, None, 1).await?;
    let db = in_keyspace(&connection, args.keyspace.as_deref()).await?;
    if let Some(name) = args.name.as_deref().filter(|_| args.forget) {
        if connection.explain(db.checkpoint_of(name)).await?.is_none() {
            let hint = "`pontoon ctl safe-points` lists the named watches";
            complain(format_args!("pontoon: the cluster has no checkpoint of {name:?}: {hint}"));
        }
        return connection.explain(db.forget_watch(name)).await;
    }
    let (from, until) = connection.explain(span_of(&db, args)).await?;
    let mut watch = db.watch(&range.start, &range.end, from);
    if args.old_values {
        watch = watch.with_old_values();
    }
    if let Some(name) = &args.name {
        let saved = connection.explain(db.checkpoint_of(name)).await?;
        if let Some(saved) = saved.filter(|saved| *saved < from) {
            complain(format_args!(
                "pontoon: warning: --from skips the changes since the checkpoint of {name:?}, {} \
                 ({}): without --from, a watch resumes at its checkpoint",
                saved.0,
                time_of(saved)
            ));
        }
        watch = watch.named(name);
    }
    complain(format_args!(
        "pontoon: watching transactions after timestamp {} ({})",
        from.0,
        time_of(from)
    ));
    // A reader that does not read blocks the thread that prints, which then takes no signal.
    let (mut signals, runtime, args) = (Interruptions::listen()?, Handle::current(), args.clone());
    let printing = print_until(connection, watch, until, args, interruption()?);
    let printing = tokio::task::spawn_blocking(move || runtime.block_on(Box::pin(printing)));
    let is_blocked = async {
        signals.next().await;
        let _ = tokio::time::timeout(END_TIME, signals.next()).await;
    };
    tokio::select! {
        printed = printing => printed.expect("printing does not panic"),
        () = is_blocked => Err(CommandError::new("interrupted; the output is incomplete")),
    }
}

async fn print_until(
    connection: Connection,
    mut watch: Watch<GrpcLink>,
    until: TimeStamp,
    args: WatchArgs,
    interruption: impl Future<Output = ()>,
) -> Result<(), CommandError> {
    let mut printer = Printer { out: BufWriter::new(io::stdout()), args: &args, told_at: None };
    let reached = tokio::select! {
        has_reader = printer.follow(&connection, &mut watch, until) => has_reader?.then_some(until),
        () = interruption => Some(watch.checkpoint()),
    };
    // The hold moves only past changes that have left this program.
    let Some(reached) = reached.filter(|_| printer.out.flush().is_ok()) else { return Ok(()) };
    if let Some(deleted_at) = watch.last_deletion().filter(|ts| *ts > reached) {
        complain(format_args!(
            "pontoon: warning: a range was deleted with its history at {}, so earlier changes of \
             its keys may be missing",
            time_of(deleted_at)
        ));
    }
    save(&mut watch, reached).await?;
    if args.until.is_some() && reached < until {
        let text = format!("interrupted before --until; the output is whole up to {}", reached.0);
        return Err(CommandError::new(text));
    }
    Ok(())
}

async fn save(watch: &mut Watch<GrpcLink>, reached: TimeStamp) -> Result<(), CommandError> {
    let why = match tokio::time::timeout(SAVE_TIME, watch.save(reached)).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {SAVE_TIME:?}"),
    };
    Err(CommandError::new(format!(
        "the checkpoint is not saved, so the next run may repeat events: {why}"
    )))
}

async fn in_keyspace(
    connection: &Connection,
    name: Option<&str>,
) -> Result<Db<GrpcLink>, CommandError> {
    let db = &connection.db;
    match (connection.version, name) {
        (ApiVersion::V1Ttl, _) => Err(CommandError::new(
            "a cluster of API version 1ttl has only raw keys, which have no versions to watch",
        )),
        (_, None) => Ok(db.clone()),
        (ApiVersion::V1, Some(_)) => Err(CommandError::new(
            "--keyspace needs a cluster that was founded with --api-version 2",
        )),
        (ApiVersion::V2, Some(name)) => {
            Ok(db.in_keyspace(connection.explain(keyspaces::id_of(connection, name)).await?))
        }
    }
}

/// The timestamps above which and up to which the changes are wanted.
async fn span_of(
    db: &Db<GrpcLink>,
    args: &WatchArgs,
) -> Result<(TimeStamp, TimeStamp), CommandError> {
    let now = db.timestamp().await?;
    let read = |flag, text: &str| if text == "now" { Ok(now) } else { read_moment(flag, text) };
    let from = match (&args.from, &args.name) {
        (Some(from), _) => read("--from", from)?,
        // A checkpoint that has expired must not pass for a first run.
        (None, Some(name)) => db.checkpoint_of(name).await?.ok_or_else(|| {
            CommandError::new(format!(
                "the cluster has no checkpoint of {name:?}, or no longer: a first run needs a \
                 start, such as --from now"
            ))
        })?,
        (None, None) => now,
    };
    if from.physical_ms() > now.physical_ms() {
        return Err(CommandError::new(format!(
            "--from lies ahead of the cluster's time, {}",
            time_of(now)
        )));
    }
    let until = args.until.as_deref().map_or(Ok(TimeStamp::MAX), |until| read("--until", until))?;
    if until < from {
        return Err(CommandError::new("--until lies before the watch's start"));
    }
    Ok((from, until))
}

struct Printer<'a> {
    out: BufWriter<io::Stdout>,
    args: &'a WatchArgs,
    /// When the last checkpoint was printed, unless anything has been printed since.
    told_at: Option<Instant>,
}

impl Printer<'_> {
    /// Returns false if the reader has gone.
    async fn follow(
        &mut self,
        connection: &Connection,
        watch: &mut Watch<GrpcLink>,
        until: TimeStamp,
    ) -> Result<bool, CommandError> {
        loop {
            let event = Box::pin(watch.next()).await?;
            if let WatchEvent::Stalled(why) = &event {
                let outage = Box::pin(connection.outage()).await;
                complain(format_args!(
                    "pontoon: waiting: {}",
                    one_line(outage.as_ref().unwrap_or(why))
                ));
            }
            let is_last = match &event {
                WatchEvent::Commit(Commit { commit_ts: ts, .. })
                | WatchEvent::RangeDeleted { ts, .. }
                | WatchEvent::RangeImported { ts, .. } => *ts > until,
                WatchEvent::Checkpoint(ts) => *ts >= until,
                _ => false,
            };
            if is_last {
                self.told_at = None;
            }
            match self.print(if is_last { WatchEvent::Checkpoint(until) } else { event }) {
                Ok(()) if is_last => return Ok(true),
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(false),
                Err(error) => {
                    return Err(CommandError::new(format!(
                        "cannot write standard output: {error}"
                    )));
                }
            }
        }
    }

    /// Each run of changes ends with a checkpoint, and so is flushed.
    fn print(&mut self, event: WatchEvent) -> io::Result<()> {
        let told_at = self.told_at.take();
        match event {
            WatchEvent::Commit(commit) => self.commit(&commit),
            WatchEvent::RangeDeleted { start, end, ts } => {
                self.range("range-deleted", &start, &end, ts)
            }
            WatchEvent::RangeImported { start, end, ts } => {
                self.range("range-imported", &start, &end, ts)
            }
            WatchEvent::Checkpoint(ts)
                if told_at.is_none_or(|at| at.elapsed() >= IDLE_CHECKPOINTS) =>
            {
                self.told_at = Some(Instant::now());
                let json = || json!({ "type": "checkpoint", "ts": exact(ts), "time": time_of(ts) });
                self.line(|| format!("checkpoint {}", ts.0), json)?;
                self.out.flush()
            }
            _ => {
                self.told_at = told_at;
                Ok(())
            }
        }
    }

    fn line(
        &mut self,
        text: impl FnOnce() -> String,
        json: impl FnOnce() -> Value,
    ) -> io::Result<()> {
        if self.args.json {
            writeln!(self.out, "{}", json())
        } else {
            writeln!(self.out, "{}", text())
        }
    }

    fn commit(&mut self, Commit { start_ts, commit_ts, changes }: &Commit) -> io::Result<()> {
        let old_values = self.args.old_values;
        let text = || {
            let line = |Change { key, value, old_value }: &Change| {
                let was = old_value
                    .as_ref()
                    .map(|old| format!("  was {}", quote(old)))
                    .unwrap_or_default();
                match value {
                    Some(value) => format!("\n  put {}  {}{was}", quote(key), quote(value)),
                    None => format!("\n  delete {}{was}", quote(key)),
                }
            };
            format!(
                "commit {} {}{}",
                commit_ts.0,
                time_of(*commit_ts),
                changes.iter().map(line).collect::<String>()
            )
        };
        let json = || {
            let change = |Change { key, value, old_value }: &Change| {
                let mut change =
                    json!({ "key": text_or_hex(key), "value": value.as_deref().map(text_or_hex) });
                if old_values {
                    change["old_value"] = json!(old_value.as_deref().map(text_or_hex));
                }
                change
            };
            json!({
                "type": "commit", "ts": exact(*commit_ts), "start_ts": exact(*start_ts),
                "time": time_of(*commit_ts),
                "changes": changes.iter().map(change).collect::<Value>(),
            })
        };
        self.line(text, json)
    }

    fn range(&mut self, what: &str, start: &Bytes, end: &Bytes, ts: TimeStamp) -> io::Result<()> {
        let text = || format!("{what} {} {}  {}  {}", ts.0, time_of(ts), quote(start), quote(end));
        let (start, end) = (text_or_hex(start), text_or_hex(end));
        let time = time_of(ts);
        let json =
            || json!({ "type": what, "ts": exact(ts), "time": time, "start": start, "end": end });
        self.line(text, json)
    }
}

/// A timestamp for JSON. As a number it would be rounded by jq and JavaScript, and a watch that
/// resumes from there could skip changes.
fn exact(ts: TimeStamp) -> String {
    ts.0.to_string()
}
