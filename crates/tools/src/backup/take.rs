//! Takes a backup: readers walk over parts of the key space side by side, each with a file.

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::{RawRow, TimeStamp};
use bytes::Bytes;
use client::ApiVersion;
use tokio::task::{JoinHandle, JoinSet};

use super::chain::{Chain, Changes};
use super::files::{FORMAT, FileBuilder, Kind};
use super::manifest::{FORMAT_SINCE, Head, Listed, Manifest, version_name};
use super::pace::Pace;
use super::place::Place;
use super::plan::{self, Part};
use super::progress::Progress;
use super::source::Source;
use super::{BackupArgs, Way, all_of, bytes_of, unix_seconds};
use crate::remote::GrpcLink;
use crate::{CommandError, complain, say};

/// Readers at a time.
const READERS: usize = 8;

/// Rows of one file, about: what a reader holds in memory.
const FILE_BYTES: usize = 16 << 20;

/// Room for the page of rows that takes a file beyond [`FILE_BYTES`].
const LAST_PAGE_BYTES: usize = 2 << 20;

/// Garbage collection is held back for so long, again and again: if this program is ended, it goes
/// on soon.
const HOLD_S: i64 = 300;
const HOLD_AGAIN: Duration = Duration::from_secs(60);

/// The service for which all keyspaces keep old versions. Others count in the cluster's own.
const ALL_KEYSPACES: &str = "native_br";

/// The state that the readers share.
struct Shared {
    source: Source,
    place: Place,
    /// The earlier backups of the chain.
    earlier: Option<Chain>,
    /// Transactional changes before this timestamp are not read again; 0 reads the full data.
    since: TimeStamp,
    /// The parts left to read, in reverse order.
    parts: Mutex<Vec<Part>>,
    files: Mutex<Vec<Listed>>,
    numbers: AtomicU32,
    progress: Progress,
    pace: Pace,
}

/// Takes a backup.
pub(crate) async fn run(way: &Way<'_>, args: &BackupArgs) -> Result<(), CommandError> {
    let place = Place::named(&args.to)?;
    place.check_empty().await?;
    let earlier = match &args.since {
        Some(since) => Some(Chain::open(std::slice::from_ref(since)).await?),
        None => None,
    };
    let source = Source::open(way).await?;
    earlier.iter().try_for_each(|earlier| check_origin(earlier, &source))?;
    let id = format!("{:016x}", RandomState::new().hash_one(source.timestamp()));
    let (hold, since) = hold_versions(way, &source, earlier.as_ref(), &id).await?;
    let parts = all_parts(&source).await?;
    let shared = Arc::new(Shared {
        place,
        earlier,
        since,
        progress: Progress::begin("backup", parts.len()),
        parts: Mutex::new(parts),
        files: Mutex::default(),
        numbers: AtomicU32::new(1),
        pace: Pace::new(args.limit),
        source,
    });
    let outcome = match read_all(&shared).await {
        Ok(()) => finish(&shared, id).await,
        Err(error) => Err(error),
    };
    hold.end().await;
    if outcome.is_err() {
        for file in shared.files() {
            shared.place.remove(&file.name).await;
        }
    }
    outcome?;
    let done = shared.progress.done();
    let ts = shared.source.timestamp();
    let files = shared.files();
    let changed = shared.earlier.as_ref().map_or_else(String::new, |earlier| {
        let rows: u64 = files.iter().map(|file| file.about.rows).sum();
        format!(", changed since {}: {rows}", earlier.taken())
    });
    let files = files.len();
    say(format_args!("{}: {done}{changed}, files: {files}, as of timestamp {}", args.to, ts.0));
    Ok(())
}

/// Whether a backup of this cluster can go on from those.
fn check_origin(earlier: &Chain, source: &Source) -> Result<(), CommandError> {
    let head = &earlier.last().manifest.head;
    let cluster = source.placement().cluster_id();
    let version = version_name(source.served());
    let why = if head.cluster_id != cluster {
        format!("is of cluster {}, and this is cluster {cluster}", head.cluster_id)
    } else if head.api_version != version {
        format!("is of API version {}, and the cluster serves {version}", head.api_version)
    } else {
        return Ok(());
    };
    let place = &earlier.last().place;
    Err(CommandError::new(format!("{place} {why}: take a whole backup, without --since")))
}

/// The tasks, the first one last.
async fn all_parts(source: &Source) -> Result<Vec<Part>, CommandError> {
    let regions = source.placement().regions(b"", usize::MAX).await?;
    let borders: Vec<Bytes> = regions.into_iter().map(|region| region.region.start_key).collect();
    let spaces = plan::spaces(source.served());
    let parts = spaces.iter().flat_map(|space| plan::parts(space, source.served(), &borders));
    let mut parts: Vec<Part> = parts.collect();
    parts.reverse();
    Ok(parts)
}

async fn read_all(shared: &Arc<Shared>) -> Result<(), CommandError> {
    let mut readers = JoinSet::new();
    for _ in 0..READERS {
        let shared = shared.clone();
        readers.spawn(async move {
            let mut file = FileBuilder::with_capacity(FILE_BYTES + LAST_PAGE_BYTES);
            loop {
                let part = shared.parts.lock().expect("no holder of this lock panics").pop();
                let Some(part) = part else { return Ok(()) };
                shared.read(&part, &mut file).await?;
                shared.progress.step();
            }
        });
    }
    all_of(readers).await
}

/// Writes the manifest, which makes a backup of the files.
async fn finish(shared: &Shared, id: String) -> Result<(), CommandError> {
    let since = match &shared.earlier {
        Some(earlier) => Some(earlier.named_by(&shared.place)?),
        None => None,
    };
    let head = Head {
        format: if since.is_some() { FORMAT_SINCE } else { FORMAT },
        program: concat!("pontoon ", env!("CARGO_PKG_VERSION")).to_owned(),
        id,
        cluster_id: shared.source.placement().cluster_id(),
        api_version: version_name(shared.source.served()).to_owned(),
        timestamp: shared.source.timestamp().0,
        since,
    };
    let mut files = shared.files();
    files.sort_by(|a, b| (a.about.kind, &a.about.first).cmp(&(b.about.kind, &b.about.first)));
    let manifest = Manifest { head, files };
    shared.place.finish(&manifest).await
}

impl Shared {
    /// The files that were written.
    fn files(&self) -> Vec<Listed> {
        self.files.lock().expect("no holder of this lock panics").clone()
    }

    async fn read(&self, part: &Part, file: &mut FileBuilder) -> Result<(), CommandError> {
        let knows_changes = part.kind == Kind::Txn && self.since.0 > 0;
        let since = if knows_changes { self.since } else { TimeStamp(0) };
        let mut walk = self.source.walk_since(part, since);
        let earlier = self.earlier.as_ref().filter(|_| !knows_changes);
        let earlier = earlier.map(|chain| chain.rows(part.kind, &part.range));
        let mut changes = earlier.map(|earlier| Changes::since(earlier, unix_seconds()));
        let mut page = walk.page().await?;
        loop {
            let bytes = bytes_of(&page);
            self.progress.add(page.len() as u64, bytes);
            self.pace.spend(bytes).await;
            if let Some(changes) = &mut changes {
                page = changes.among(page, walk.goes_on_at()).await?;
            }
            if walk.is_over() {
                self.add(part.kind, &page, file).await?;
                return self.write(part.kind, file).await;
            }
            // The store reads the next page while this page goes into the file.
            let (next, added) = tokio::join!(walk.page(), self.add(part.kind, &page, file));
            added?;
            page = next?;
        }
    }

    async fn add(
        &self,
        kind: Kind,
        rows: &[RawRow],
        file: &mut FileBuilder,
    ) -> Result<(), CommandError> {
        rows.iter().for_each(|row| file.push(row));
        if file.size() >= FILE_BYTES {
            self.write(kind, file).await?;
        }
        Ok(())
    }

    async fn write(&self, kind: Kind, file: &mut FileBuilder) -> Result<(), CommandError> {
        let Some((about, bytes)) = file.finish(kind) else { return Ok(()) };
        let kind = if kind == Kind::Raw { "raw" } else { "txn" };
        let name = format!("{kind}-{:06}.rows", self.numbers.fetch_add(1, Ordering::Relaxed));
        self.place.write(&name, bytes).await?;
        self.files.lock().expect("no holder of this lock panics").push(Listed { name, about });
        Ok(())
    }
}

/// Keeps old versions until the backup is done: since the earlier one, if they are still there.
/// Then only what changed since has to be read. Returns that timestamp, or 0.
async fn hold_versions(
    way: &Way<'_>,
    source: &Source,
    earlier: Option<&Chain>,
    id: &str,
) -> Result<(Hold, TimeStamp), CommandError> {
    let served = source.served();
    if let Some(earlier) = earlier {
        let since = TimeStamp(earlier.last().manifest.head.timestamp);
        if let Some(hold) = Hold::begin(way, served, id, since).await? {
            return Ok((hold, since));
        }
        let text =
            "old versions since then are collected already, so all rows are read and compared";
        complain(format_args!("pontoon: {}: {text}", earlier.taken()));
    }
    let hold = Hold::begin(way, served, id, source.timestamp()).await?;
    let text = "old versions are being collected up to now: gc.life-time is too short";
    Ok((hold.ok_or_else(|| CommandError::new(text))?, TimeStamp(0)))
}

/// Holds garbage collection back.
struct Hold {
    link: Arc<GrpcLink>,
    service: String,
    again: JoinHandle<()>,
}

impl Hold {
    /// `None` if versions of that time are gone.
    async fn begin(
        way: &Way<'_>,
        served: ApiVersion,
        id: &str,
        ts: TimeStamp,
    ) -> Result<Option<Self>, CommandError> {
        let service = match served {
            ApiVersion::V2 => ALL_KEYSPACES.to_owned(),
            _ => format!("pontoon-backup-{id}"),
        };
        let link = Arc::new(way.link().await?);
        let lowest = link.placement().keep_versions(&service, ts, HOLD_S).await?;
        if lowest > ts {
            return Ok(None);
        }
        let kept = link.clone();
        let name = service.clone();
        let again = tokio::spawn(async move {
            loop {
                tokio::time::sleep(HOLD_AGAIN).await;
                // If it fails until the time is over, and versions go, reads say so.
                let _ = kept.placement().keep_versions(&name, ts, HOLD_S).await;
            }
        });
        Ok(Some(Self { link, service, again }))
    }

    async fn end(self) {
        self.again.abort();
        // The barrier ends by itself if the call fails.
        let _ = self.link.placement().keep_versions(&self.service, TimeStamp(0), 0).await;
    }
}
