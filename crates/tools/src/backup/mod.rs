//! `pontoon ctl backup` and `pontoon ctl restore`. The work is that of crate `backup`; here are the
//! flags, the real network, disk and clock, and the output.

mod cluster;
mod destinations;
mod flags;
mod schedule;
mod show;

use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use backup::format::{GivenKeys, MasterKey};
use backup::job::{Job, JobOptions, Keys, Point, Progress, RestoreOrder, TakeOrder};
use backup::log::History;
use backup::storage::RetryPolicy;
use backup::{BackupError, Chain, Destinations};
use base::{KeyRange, codec};
use client::remote;
use runtime::Runtime;
use runtime::clock::Clock;
use tokio::signal::unix::{Signal, SignalKind, signal};

pub(crate) use self::cluster::GrpcCluster;
use self::destinations::RealDestinations;
pub use self::flags::{BackupArgs, RestoreArgs};
use self::flags::{Look, Shared};
use self::show::Screen;
pub(crate) use self::show::{megabytes, one_line};
use crate::moment::read_moment;
use crate::shell::{quote, read_border, read_key};
use crate::{CommandError, TlsArgs};

/// How long a storage may fail, unless `--timeout` says otherwise. TiKV tries about as long.
const STORAGE_PATIENCE: RetryPolicy = RetryPolicy::of(Duration::from_secs(300));

/// More of a key's file is not read: it may be a device.
const KEY_FILE_BYTES_MAX: u64 = 16 << 10;

/// The flags that all commands of `ctl` have.
pub(crate) struct Way<'a> {
    pub(crate) tls: &'a TlsArgs,
    pub(crate) addresses: &'a [String],
    pub(crate) patience: Duration,
    pub(crate) json: bool,
}

impl From<BackupError> for CommandError {
    fn from(error: BackupError) -> Self {
        Self::new(show::one_line(&error.0))
    }
}

/// The parts of one command's run.
struct Session<'a> {
    way: &'a Way<'a>,
    flags: &'a Shared,
    places: RealDestinations,
    progress: Arc<Progress>,
    screen: Screen,
}

impl<'a> Session<'a> {
    fn new(way: &'a Way<'a>, flags: &'a Shared) -> Self {
        let progress = Arc::new(Progress::default());
        let screen = Screen::new(progress.clone(), way.json);
        let patience = if flags.timeout.is_given {
            RetryPolicy::strict(way.patience)
        } else {
            STORAGE_PATIENCE
        };
        let runtime = Runtime::tokio(Clock::start());
        let places = RealDestinations { runtime, patience, on_wait: screen.on_wait() };
        Self { way, flags, places, progress, screen }
    }

    fn keys(&self, from: Option<&str>, to: Option<&str>) -> Result<Keys, CommandError> {
        let key = |key: Option<&str>| key.map_or(Ok(Vec::new()), read_bound);
        let range = KeyRange::new(key(from)?, key(to)?);
        if range.is_empty() {
            return Err(CommandError::new("--from-key must lie below --to-key"));
        }
        Ok(Keys { range, keyspace: self.flags.keyspace.clone() })
    }

    async fn job(&self, limit: Option<u64>) -> Result<Job<GrpcCluster>, CommandError> {
        let Way { tls, addresses, patience, .. } = *self.way;
        let dialer = tls.dialer(addresses.iter().map(String::as_str))?;
        let link = remote::link_over(&dialer, &addresses.join(","), 1).await?;
        let options = JobOptions {
            patience,
            storage_patience: self.places.patience,
            bytes_a_second: limit.map_or(0, |megabytes| megabytes * 1_000_000),
            through_command: self.flags.through_command,
            show_key: |key| access::ShownKey::new(key).to_string(),
            ..JobOptions::default()
        };
        let cluster = Arc::new(GrpcCluster::new(link, patience));
        let runtime = self.places.runtime.clone();
        Ok(Job::begin(cluster, runtime, options, self.progress.clone()).await?)
    }
}

/// Takes a backup, or looks at backups.
pub(crate) async fn take(way: &Way<'_>, args: &BackupArgs) -> Result<(), CommandError> {
    let session = Session::new(way, &args.shared);
    let Session { places, screen, progress, .. } = &session;
    match &args.look {
        Some(Look::Verify { places: names, key_file, allow_plain }) => {
            let keys = read_keys(places, key_file)?.allowing_plain(*allow_plain);
            match Chain::open(places, names, &keys).await {
                Ok(chain) => screen.verified(&chain, &chain.verify(progress).await?, None),
                Err(error) => {
                    let error = may_be_schedule(error)?;
                    let history = History::open(places, &names[0]).await?.ok_or(error)?;
                    let (chain, verified) = history.verify(places, &keys, progress).await?;
                    screen.verified(&chain, &verified, Some(&history));
                }
            }
        }
        Some(Look::List { place, key_file, allow_plain }) => {
            let keys = read_keys(places, key_file)?.allowing_plain(*allow_plain);
            let mut history = History::open(places, place).await?;
            if let Some(history) = &mut history {
                history.leave_out_missing(places, &keys).await?;
            }
            let found = match backup::job::list(places, place, &keys).await {
                // The first backup of a schedule may not have begun.
                Err(_) if history.as_ref().is_some_and(|it| it.spans().is_empty()) => Vec::new(),
                found => found?,
            };
            screen.listed(&found, history.as_ref());
        }
        Some(Look::Schedule(schedule)) => {
            // A key that was passed over would leave all backups unencrypted.
            if let Some(flag) = args.first_flag() {
                return Err(CommandError::new(format!(
                    "{flag} before `schedule` is a flag of a single backup: a schedule's own flags \
                     follow the word, and `pontoon ctl backup schedule --help` lists them"
                )));
            }
            Box::pin(schedule::run(&session, schedule)).await?;
        }
        None => {
            let keys =
                read_keys(places, &args.shared.key_file)?.allowing_plain(args.shared.allow_plain);
            let (place, range) = (
                places.open(&args.to)?,
                session.keys(args.from_key.as_deref(), args.to_key.as_deref())?,
            );
            let since = match &args.since {
                Some(since) => Some(Chain::open(places, std::slice::from_ref(since), &keys).await?),
                None => None,
            };
            let order = TakeOrder { place, since, keys: range, key: keys.iter().next().cloned() };
            let taken =
                Box::pin(session.job(args.limit).await?.take(&order, interruption()?)).await?;
            screen.taken(&args.to, order.since.as_ref(), &taken);
        }
    }
    Ok(())
}

/// Restores a backup.
pub(crate) async fn restore(way: &Way<'_>, args: &RestoreArgs) -> Result<(), CommandError> {
    let session = Session::new(way, &args.shared);
    let keys = session.keys(args.from_key.as_deref(), args.to_key.as_deref())?;
    let (point, chain) = source_of(&session.places, args).await?;
    let order = RestoreOrder {
        keys,
        chain,
        data_only: args.data_only,
        skip_space_check: args.skip_space_check,
        replaces_placement: args.replace_placement,
    };
    let job = session.job(args.limit).await.map_err(CommandError::of_writer)?;
    if args.users_only {
        session.screen.users_restored(&job.restore_users(&order.chain).await?);
        return Ok(());
    }
    if args.placement_only {
        session.screen.placement_restored(&job.restore_placement(&order.chain).await?);
        return Ok(());
    }
    let restore = async {
        match &point {
            Some(point) => job.restore_point(&order, point, args.point.raw_as_of_backup).await,
            None => job.restore(&order).await,
        }
    };
    let at = point.as_ref().map(Point::at);
    let same = at.map_or_else(String::new, |ts| format!(" with --at {}", ts.0));
    let interrupted =
        format!("interrupted; the restore is incomplete, the same command{same} resumes it");
    let restored = tokio::select! {
        restored = Box::pin(restore) => restored?,
        () = interruption()? => return Err(CommandError::new(interrupted)),
    };
    session.screen.restored(&order.chain, at, &restored);
    Ok(())
}

/// The backup to restore, and the point in time if the place is a schedule's.
async fn source_of(
    places: &RealDestinations,
    args: &RestoreArgs,
) -> Result<(Option<Point>, Chain), CommandError> {
    let keys = read_keys(places, &args.shared.key_file)?.allowing_plain(args.shared.allow_plain);
    let at = args.point.at.as_deref().filter(|at| !at.eq_ignore_ascii_case("latest"));
    let at = at.map(|at| read_moment("--at", at)).transpose()?;
    let no_log = "--at needs the place of `pontoon ctl backup schedule`, and --from has no log";
    let error = match &args.from[..] {
        [_] if args.point.at.is_some() => BackupError(no_log.to_owned()),
        _ if args.point.at.is_some() => {
            return Err(CommandError::new("--at needs a single --from"));
        }
        names => match Chain::open(places, names, &keys).await {
            Ok(chain) => return Ok((None, chain)),
            Err(error) => may_be_schedule(error)?,
        },
    };
    let history = History::leading_to(places, &args.from[0], at, &keys).await?.ok_or(error)?;
    let (point, chain) = Point::plan(places, history, at, &keys).await?;
    Ok((Some(point), chain))
}

/// Passes the error of a place that is no single backup, as the place may be a schedule's.
fn may_be_schedule(error: BackupError) -> Result<BackupError, BackupError> {
    if error.0.contains("is no whole backup") { Ok(error) } else { Err(error) }
}

/// Returns at Ctrl-C or SIGTERM, which no longer end the program.
pub(crate) fn interruption() -> Result<impl Future<Output = ()>, CommandError> {
    let mut signals = Interruptions::listen()?;
    Ok(async move { signals.next().await })
}

/// SIGINT and SIGTERM, for a command that tells the first from the second.
pub(crate) struct Interruptions([Signal; 2]);

impl Interruptions {
    pub(crate) fn listen() -> Result<Self, CommandError> {
        let listen =
            |kind| signal(kind).map_err(|why| CommandError::new(format!("cannot start: {why}")));
        Ok(Self([listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?]))
    }

    pub(crate) async fn next(&mut self) {
        let [interrupt, end] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = end.recv() => {}
        }
    }
}

/// A key of `--from-key` or `--to-key`. PD's pages and the plan of a recovery show borders in hex;
/// taken as text, such a border would select other keys without a word.
fn read_bound(text: &str) -> Result<Vec<u8>, CommandError> {
    let is_encoded =
        |bytes: &Vec<u8>| codec::decode_bytes(bytes).is_some_and(|(_, taken)| taken == bytes.len());
    match read_key(text, true).ok().filter(is_encoded) {
        Some(border) => Err(CommandError::new(format!(
            "{text} is a region's border in hex: write the border as '{}'; for a key of these very \
             characters, write the first as \\x{:02x}",
            quote(&border),
            text.as_bytes()[0]
        ))),
        None => read_border(text, false),
    }
}

fn read_keys(places: &RealDestinations, files: &[PathBuf]) -> Result<GivenKeys, CommandError> {
    let read = |path: PathBuf| {
        let mut bytes = Vec::new();
        let file = std::fs::File::open(path);
        let read = file.and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes));
        read.map_err(|error| error.to_string()).and_then(|_| MasterKey::parse(&bytes))
    };
    let named = |path: &PathBuf| {
        let own = path.clone();
        let key = places.in_time(move || read(own));
        key.map_err(|why| CommandError::new(format!("--key-file {}: {why}", path.display())))
    };
    files.iter().map(named).collect::<Result<Vec<_>, _>>().map(GivenKeys::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_border_in_hex_is_not_taken_for_text() {
        let refusal = read_bound("6D00000000000000F8").expect_err("a border").to_string();
        let spelling = refusal.split('\'').nth(2).expect("the spelling to use");
        assert_eq!(read_bound(spelling).expect("a key"), b"m\0\0\0\0\0\0\0\xf8");
        assert_eq!(read_bound("\\x36D00000000000000F8").expect("a key"), b"6D00000000000000F8");
        assert_eq!(read_bound("cafe").expect("a key"), b"cafe");
    }
}
