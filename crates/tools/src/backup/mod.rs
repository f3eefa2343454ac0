//! `pontoon ctl backup` and `pontoon ctl restore`. The work is that of [`service::backup`]; here
//! are the flags, the real network, disk and clock, and the output.

mod cluster;
mod flags;
mod places;
mod show;

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::{KeyRange, codec};
use service::Runtime;
use service::backup::{
    BackupError, Chain, Job, JobOptions, Keys, MasterKey, Places, Progress, RestoreOrder, TakeOrder,
};
use service::clock::Clock;
use tokio::signal::unix::{SignalKind, signal};

use self::cluster::GrpcCluster;
pub use self::flags::{BackupArgs, RestoreArgs};
use self::flags::{Look, Shared};
use self::places::RealPlaces;
use self::show::Screen;
use crate::shell::{quote, read_key};
use crate::{CommandError, TlsArgs, remote};

/// How long a storage may fail, unless `--timeout` says otherwise. TiKV tries about as long.
const STORAGE_PATIENCE: Duration = Duration::from_secs(300);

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
    places: RealPlaces,
    progress: Arc<Progress>,
    screen: Screen,
}

impl<'a> Session<'a> {
    fn new(way: &'a Way<'a>, flags: &'a Shared) -> Self {
        let progress = Arc::new(Progress::default());
        let screen = Screen::new(progress.clone(), way.json);
        let patience = if flags.timeout.is_given { way.patience } else { STORAGE_PATIENCE };
        let runtime = Runtime::tokio(Clock::start());
        let places = RealPlaces { runtime, patience, on_wait: screen.on_wait() };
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
            bytes_a_second: limit.map_or(0, |megabytes| megabytes * 1_000_000),
            through_command: self.flags.through_command,
            show_key: quote,
            ..JobOptions::default()
        };
        let (cluster, runtime) = (Arc::new(GrpcCluster::new(link)), self.places.runtime.clone());
        Ok(Job::begin(cluster, runtime, options, self.progress.clone()).await?)
    }
}

/// Takes a backup, or looks at backups.
pub(crate) async fn take(way: &Way<'_>, args: &BackupArgs) -> Result<(), CommandError> {
    let session = Session::new(way, &args.shared);
    let Session { places, screen, progress, .. } = &session;
    match &args.look {
        Some(Look::Verify { places: names, key_file }) => {
            let chain = Chain::open(places, names, &read_keys(key_file)?).await?;
            screen.verified(&chain, &chain.verify(progress).await?);
        }
        Some(Look::List { place, key_file }) => {
            screen.listed(&service::backup::list(places, place, &read_keys(key_file)?).await?);
        }
        None => {
            let keys = read_keys(&args.shared.key_file)?;
            let (place, range) = (
                places.open(&args.to)?,
                session.keys(args.from_key.as_deref(), args.to_key.as_deref())?,
            );
            let since = match &args.since {
                Some(since) => Some(Chain::open(places, std::slice::from_ref(since), &keys).await?),
                None => None,
            };
            let order = TakeOrder { place, since, keys: range, key: keys.into_iter().next() };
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
    let order = RestoreOrder {
        keys: session.keys(args.from_key.as_deref(), args.to_key.as_deref())?,
        chain: Chain::open(&session.places, &args.from, &read_keys(&args.shared.key_file)?).await?,
        data_only: args.data_only,
        skip_space_check: args.skip_space_check,
    };
    let job = session.job(args.limit).await?;
    let interrupted = "interrupted; the restore is incomplete, the same command resumes it";
    let restored = tokio::select! {
        restored = Box::pin(job.restore(&order)) => restored?,
        () = interruption()? => return Err(CommandError::new(interrupted)),
    };
    session.screen.restored(&order.chain, &restored);
    Ok(())
}

/// Returns at Ctrl-C or SIGTERM, which no longer end the program.
fn interruption() -> Result<impl Future<Output = ()>, CommandError> {
    let listen =
        |kind| signal(kind).map_err(|why| CommandError::new(format!("cannot start: {why}")));
    let (mut interrupt, mut end) =
        (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = end.recv() => {}
        }
    })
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
        None => read_key(text, false),
    }
}

fn read_keys(files: &[PathBuf]) -> Result<Vec<MasterKey>, CommandError> {
    let read = |path: &Path| {
        let mut bytes = Vec::new();
        let file = std::fs::File::open(path);
        let read = file.and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes));
        read.map_err(|error| error.to_string()).and_then(|_| MasterKey::parse(&bytes))
    };
    let named = |path: &PathBuf| {
        read(path).map_err(|why| CommandError::new(format!("--key-file {}: {why}", path.display())))
    };
    files.iter().map(named).collect()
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
