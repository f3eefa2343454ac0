//! Chains of backups: the first backup is full, and a later backup holds the changes since its
//! predecessor.
//!
//! ```text
//!   monday     a=1 b=2 c=3        whole
//!   tuesday    a=9 b gone         since monday
//!                                 a restore of tuesday brings a=9 c=3
//! ```
//!
//! A manifest names the backup before by its id, and by where it lay.

use base::TimeStamp;
use bytes::Bytes;
use jiff::Timestamp;

use crate::destination::{Destination, Destinations};
use crate::format::{
    Archive, BadManifest, GivenKeys, Head, Layer, Layers, MANIFEST, Manifest, Since, Span,
};
use crate::{BackupError, fail};

/// Files of one backup in one task. A request stays small where a range has very many files.
const FILES_A_TASK: usize = 4;

/// One backup.
pub(crate) struct Link {
    pub(crate) place: Destination,
    pub(crate) manifest: Manifest,
    pub(crate) archive: Archive,
}

/// Backups, the oldest first.
pub struct Chain {
    pub(crate) links: Vec<Link>,
}

impl Link {
    pub(crate) async fn open(place: Destination, keys: &GivenKeys) -> Result<Self, BackupError> {
        let Some(text) = place.manifest().await? else {
            return fail(format!("{place} is no whole backup: it has no {MANIFEST}"));
        };
        let bad = |why: BadManifest| match why {
            BadManifest::NoKey | BadManifest::WrongKey | BadManifest::Plain => place.failed(why),
            _ => place.failed(format_args!("{MANIFEST}: {why}")),
        };
        let cipher = Head::decode(&text).and_then(|head| head.cipher(keys)).map_err(bad)?;
        let manifest = Manifest::decode(&text, cipher.as_ref()).map_err(bad)?;
        Ok(Self { archive: place.archive(cipher), place, manifest })
    }

    /// Opens the preceding backup, at its recorded place.
    async fn before(
        &self,
        since: &Since,
        places: &dyn Destinations,
        keys: &GivenKeys,
    ) -> Result<Self, BackupError> {
        let mut why = String::new();
        for address in self.place.candidates(&since.place) {
            let found = match places.open(&address) {
                Ok(place) => Self::open(place, keys).await,
                Err(error) => Err(error),
            };
            why = match found {
                Ok(found) if found.manifest.head.id == since.id => return Ok(found),
                Ok(other) => format!("{} holds another backup", other.place),
                Err(error) if is_about_keys(&error) => return Err(error),
                Err(error) => error.0,
            };
        }
        let text = "has only what changed since an earlier backup, which cannot be opened";
        fail(format!("{} {text}: {why}; if that backup has moved, name it too", self.place))
    }

    /// Which file is not as the manifest lists it, by the lengths alone.
    pub(crate) async fn lacks(&self) -> Result<Option<String>, BackupError> {
        let Self { place, manifest, .. } = self;
        let (entries, is_encrypted) = (place.entries().await?, manifest.head.key_check.is_some());
        let file = place.lacking(&entries, &manifest.files, is_encrypted).await?;
        Ok(file.map(|file| format!("{} is missing or has another length", file.name)))
    }
}

/// Whether a backup was found, and the given keys are not its own.
fn is_about_keys(error: &BackupError) -> bool {
    let causes = [BadManifest::NoKey, BadManifest::WrongKey, BadManifest::Plain];
    causes.iter().any(|cause| error.0.ends_with(&cause.to_string()))
}

impl Chain {
    /// The newest of the backups named, and those that it goes on from, each where it is named or
    /// where it lay.
    pub async fn open(
        places: &dyn Destinations,
        names: &[String],
        keys: &GivenKeys,
    ) -> Result<Self, BackupError> {
        let mut named = Vec::new();
        for name in names {
            named.push(Link::open(places.open(name)?, keys).await?);
        }
        let newest = (0..named.len()).max_by_key(|at| named[*at].manifest.head.timestamp);
        let Some(newest) = newest else { return fail("no backup is named") };
        let mut links = vec![named.swap_remove(newest)];
        let misfit = |a: &Link, b: &Link, why| {
            fail(format!("{} and {} do not fit each other: {why}", a.place, b.place))
        };
        while let Some(link) = links.last()
            && let Some(since) = &link.manifest.head.since
        {
            let before = match named.iter().position(|other| other.manifest.head.id == since.id) {
                Some(at) => named.swap_remove(at),
                None => link.before(since, places, keys).await?,
            };
            if before.manifest.head.timestamp >= link.manifest.head.timestamp {
                return misfit(&before, link, "the earlier one is not older");
            }
            links.push(before);
        }
        if let Some(other) = named.first() {
            return misfit(other, &links[0], "the second does not go on from the first");
        }
        if let [only] = &mut links[..] {
            only.archive.label.clear();
        }
        links.reverse();
        Ok(Self { links })
    }

    /// Fails if a file is gone. A backup that goes on from such a chain could not be restored.
    pub(crate) async fn check_lengths(&self) -> Result<(), BackupError> {
        for link in &self.links {
            if let Some(why) = link.lacks().await? {
                return Err(link.place.failed(why + ": take a whole backup, without --since"));
            }
        }
        Ok(())
    }

    /// The newest backup.
    pub(crate) fn last(&self) -> &Link {
        self.links.last().expect("a chain has a backup")
    }

    /// Names the first file of the newest backup that is not there with its length.
    pub(crate) async fn lacks(&self) -> Result<Option<String>, BackupError> {
        Ok(self.last().lacks().await?.map(|why| self.last().place.failed(why).0))
    }

    /// The number of the newest backup's files.
    pub(crate) fn file_count(&self) -> usize {
        self.last().manifest.files.len()
    }

    /// The first line of the newest backup's manifest.
    pub fn head(&self) -> &Head {
        &self.last().manifest.head
    }

    /// The place of the newest backup, for people.
    pub fn place(&self) -> &str {
        &self.last().place.name
    }

    /// The newest backup in words.
    pub fn taken(&self) -> String {
        format!("{}, of {}", self.place(), self.head().time())
    }

    /// The files for a task that begins at the start of `span`, which is in the cluster's keys. The
    /// task may end before the span does.
    pub(crate) fn layers(&self, span: &Span, prefix: &Bytes) -> Layers {
        let mut own = span.without(prefix);
        for link in &self.links {
            if let Some(file) = link.manifest.files_in(&own).get(FILES_A_TASK) {
                own.end = file.about.first.clone();
            }
        }
        let layer = |link: &Link| Layer {
            archive: link.archive.clone(),
            files: link.manifest.files_in(&own).to_vec(),
        };
        let layers = self.links.iter().map(layer).filter(|layer| !layer.files.is_empty()).collect();
        let runtime = self.last().place.runtime.clone();
        Layers { span: own.behind(prefix), prefix: prefix.clone(), layers, runtime }
    }
}

impl Head {
    /// Why the backup, though whole, may lack rows that people expect.
    pub fn warning(&self) -> Option<String> {
        let text =
            "a restore into the backed-up cluster was unfinished: the backup has its rows so far";
        self.half_restored.then(|| text.to_owned())
    }

    /// When the backup was taken, for people.
    pub fn time(&self) -> String {
        let ms = i64::try_from(TimeStamp(self.timestamp).physical_ms()).unwrap_or(i64::MAX);
        let time = Timestamp::from_millisecond(ms).unwrap_or_default();
        time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
    }
}
