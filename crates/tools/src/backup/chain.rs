//! Chains of backups: the first backup is full, and a later backup holds the changes since its
//! predecessor.
//!
//! ```text
//!   monday     a=1 b=2 c=3        whole
//!   tuesday    a=9 b gone         since monday
//!                                 a restore of tuesday brings a=9 c=3
//! ```
//!
//! A manifest names the backup before by its id, and where it lay, seen from its own folder. So
//! folders can be moved together. The newest row of a key counts; a deleted key has one too.

use std::collections::VecDeque;

use base::{KeyRange, RawRow, TimeStamp};
use jiff::Timestamp;

use super::files::{self, Kind};
use super::manifest::{Listed, Manifest, Since};
use super::place::Place;
use super::plan;
use crate::CommandError;

/// One backup.
pub(super) struct Link {
    pub(super) place: Place,
    pub(super) manifest: Manifest,
}

/// Backups, the oldest first.
pub(super) struct Chain {
    links: Vec<Link>,
}

impl Link {
    async fn open(place: Place) -> Result<Self, CommandError> {
        let manifest = place.manifest().await?;
        Ok(Self { place, manifest })
    }

    fn timestamp(&self) -> TimeStamp {
        TimeStamp(self.manifest.head.timestamp)
    }

    /// Opens the preceding backup, at its recorded place.
    async fn before(&self, since: &Since) -> Result<Self, CommandError> {
        let missing = |why: String| {
            let text = "has only what changed since an earlier backup, which is not where it was";
            CommandError::new(format!("{} {text}: {why}; another --from names it", self.place))
        };
        let place = self.place.seen(&since.place).map_err(|error| missing(error.to_string()))?;
        let found = Self::open(place).await.map_err(|error| missing(error.to_string()))?;
        if found.manifest.head.id != since.id {
            return Err(missing(format!("{} holds another backup", found.place)));
        }
        Ok(found)
    }
}

impl Chain {
    /// The newest of the backups named, and those that it goes on from, each where it is named or
    /// where it lay.
    pub(super) async fn open(names: &[String]) -> Result<Self, CommandError> {
        let mut named = Vec::new();
        for name in names {
            named.push(Link::open(Place::named(name)?).await?);
        }
        let newest = (0..named.len()).max_by_key(|at| named[*at].timestamp());
        let newest = newest.ok_or_else(|| CommandError::new("no backup is named"))?;
        let mut links = vec![named.swap_remove(newest)];
        while let Some(link) = links.last()
            && let Some(since) = &link.manifest.head.since
        {
            let before = match named.iter().position(|other| other.manifest.head.id == since.id) {
                Some(at) => named.swap_remove(at),
                None => link.before(since).await?,
            };
            if before.timestamp() >= link.timestamp() {
                let text = "do not fit each other: the earlier one is not older";
                return Err(CommandError::new(format!(
                    "{} and {} {text}",
                    before.place, link.place
                )));
            }
            links.push(before);
        }
        if let Some(other) = named.first() {
            let text = "do not fit each other: the second does not go on from the first";
            return Err(CommandError::new(format!(
                "{} and {} {text}",
                other.place, links[0].place
            )));
        }
        links.reverse();
        Ok(Self { links })
    }

    /// The newest backup.
    pub(super) fn last(&self) -> &Link {
        self.links.last().expect("there is one at least")
    }

    /// How a backup at `place` that goes on from the newest one names it.
    pub(super) fn named_by(&self, place: &Place) -> Result<Since, CommandError> {
        let last = self.last();
        Ok(Since { id: last.manifest.head.id.clone(), place: last.place.seen_from(place)? })
    }

    /// The newest backup in words.
    pub(super) fn taken(&self) -> String {
        let ms = i64::try_from(self.last().timestamp().physical_ms()).unwrap_or(i64::MAX);
        let time = Timestamp::from_millisecond(ms).unwrap_or_default();
        format!("{}, of {}", self.last().place, time.strftime("%Y-%m-%d %H:%M:%S UTC"))
    }

    /// The files of each backup that may have keys of the range.
    pub(super) fn files(&self, range: &KeyRange) -> Vec<Vec<Listed>> {
        let of = |link: &Link| {
            let touched = link.manifest.files.iter().filter(|file| plan::touches(file, range));
            touched.cloned().collect()
        };
        self.links.iter().map(of).collect()
    }

    /// Looks whether a file of the backup with this number is there and whole.
    pub(super) async fn check(&self, number: usize, file: &Listed) -> Result<(), String> {
        let place = &self.links[number].place;
        let name = match self.links.len() {
            1 => file.name.clone(),
            _ => format!("{place}: {}", file.name),
        };
        let bytes = place.read(&file.name).await.map_err(|why| format!("{name}: {why}"))?;
        let checked = files::check(&bytes, &file.about);
        checked.map(drop).map_err(|damage| format!("{name}: {damage}"))
    }

    /// The rows of a kind in a range as of the newest backup. Deleted keys are among them.
    pub(super) fn rows(&self, kind: Kind, range: &KeyRange) -> Rows<'_> {
        let run = |link| Run { link, files: files_of(link, kind, range), rows: VecDeque::new() };
        Rows { range: range.clone(), runs: self.links.iter().map(run).collect() }
    }
}

fn files_of<'a>(link: &'a Link, kind: Kind, range: &KeyRange) -> VecDeque<&'a Listed> {
    let is_wanted = |file: &&Listed| file.about.kind == kind && plan::touches(file, range);
    link.manifest.files.iter().filter(is_wanted).collect()
}

/// A walk over rows, with a file of each backup in memory.
pub(super) struct Rows<'a> {
    range: KeyRange,
    /// The oldest backup first.
    runs: Vec<Run<'a>>,
}

/// The rows of a single backup in the walk.
struct Run<'a> {
    link: &'a Link,
    /// Files not read yet.
    files: VecDeque<&'a Listed>,
    /// Rows of the file read last.
    rows: VecDeque<RawRow>,
}

impl Run<'_> {
    /// Reads files until there is a row.
    async fn fill(&mut self, range: &KeyRange) -> Result<(), CommandError> {
        while self.rows.is_empty()
            && let Some(Listed { name, about }) = self.files.pop_front()
        {
            let place = &self.link.place;
            let failed = |why: String| CommandError::new(format!("{place}: {name}: {why}"));
            let bytes = place.read(name).await.map_err(|why| failed(why.to_string()))?;
            let mut rows = files::open(&bytes, about).map_err(|why| failed(why.to_string()))?;
            rows.retain(|row| range.contains(&row.key));
            self.rows = rows.into();
        }
        Ok(())
    }
}

impl Rows<'_> {
    /// The next rows; `None` at the end.
    pub(super) async fn page(&mut self) -> Result<Option<Vec<RawRow>>, CommandError> {
        for run in &mut self.runs {
            run.fill(&self.range).await?;
        }
        // A file that is not read yet may go on behind the first of these.
        let ends = self.runs.iter().filter_map(|run| run.rows.back());
        let Some(end) = ends.map(|row| row.key.clone()).min() else { return Ok(None) };
        let runs = self.runs.iter_mut().flat_map(|run| {
            let count = run.rows.partition_point(|row| row.key <= end);
            run.rows.drain(..count)
        });
        Ok(Some(newest(runs.collect())))
    }
}

/// The last row of each key, in key order.
fn newest(mut rows: Vec<RawRow>) -> Vec<RawRow> {
    // Rows of one key stay in the order of their backups.
    rows.sort_by(|a, b| a.key.cmp(&b.key));
    rows.dedup_by(|later, earlier| {
        let is_same = later.key == earlier.key;
        if is_same {
            std::mem::swap(later, earlier);
        }
        is_same
    });
    rows
}

/// Tells what differs from earlier backups in a range that is read from its start to its end.
pub(super) struct Changes<'a> {
    earlier: Rows<'a>,
    /// Earlier rows behind what was read.
    known: VecDeque<RawRow>,
    now_s: u64,
}

impl<'a> Changes<'a> {
    /// `now_s` is seconds since 1970; rows that have expired by then count as deleted.
    pub(super) fn since(earlier: Rows<'a>, now_s: u64) -> Self {
        Self { earlier, known: VecDeque::new(), now_s }
    }

    /// The changes in the next rows, which lie below `end`. Without `end`, compares with all
    /// remaining earlier rows.
    pub(super) async fn among(
        &mut self,
        rows: Vec<RawRow>,
        end: Option<&[u8]>,
    ) -> Result<Vec<RawRow>, CommandError> {
        let is_read = |row: &RawRow| end.is_none_or(|end| row.key < end);
        while self.known.back().is_none_or(is_read)
            && let Some(page) = self.earlier.page().await?
        {
            self.known.extend(page);
        }
        let count = self.known.partition_point(is_read);
        Ok(changes(self.known.drain(..count), rows, self.now_s))
    }
}

/// The changes that turn `known` into `found`; both inputs are in ascending order.
fn changes(known: impl Iterator<Item = RawRow>, found: Vec<RawRow>, now_s: u64) -> Vec<RawRow> {
    let mut known = known.filter(|row| files::is_alive(row, now_s)).peekable();
    let mut changes = Vec::new();
    for row in found {
        while let Some(gone) = known.next_if(|known| known.key < row.key) {
            changes.push(files::deleted(gone.key));
        }
        if known.next_if(|known| known.key == row.key).as_ref() != Some(&row) {
            changes.push(row);
        }
    }
    changes.extend(known.map(|gone| files::deleted(gone.key)));
    changes
}

#[cfg(test)]
mod tests {
    use super::super::files::{FORMAT, FileBuilder};
    use super::super::manifest::Head;
    use super::*;

    const NOW: u64 = 1_000;

    fn row(key: &str, value: &str, expiry_s: u64) -> RawRow {
        RawRow { key: key.to_owned().into(), value: value.to_owned().into(), expiry_s }
    }

    fn shown(rows: &[RawRow]) -> String {
        let show = |row: &RawRow| match files::is_alive(row, NOW) {
            true => format!("{}={}", row.key.escape_ascii(), row.value.escape_ascii()),
            false => format!("{} gone", row.key.escape_ascii()),
        };
        rows.iter().map(show).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn changes_are_new_rows_and_deleted_keys() {
        let known = [row("a", "1", 0), row("b", "2", 0), row("c", "3", 0), row("d", "4", NOW - 1)];
        let of = |found: &[RawRow]| shown(&changes(known.iter().cloned(), found.to_vec(), NOW));
        assert_eq!(of(&known[..3]), "", "nothing changed, and the last row has expired");
        assert_eq!(of(&[row("a", "1", 0), row("b", "9", 0), row("bb", "7", 0)]), "b=9 bb=7 c gone");
        assert_eq!(of(&[row("a", "1", NOW + 5), known[1].clone()]), "a=1 c gone", "it expires now");
        assert_eq!(of(&[]), "a gone b gone c gone");
    }

    fn head(id: &str, timestamp: u64, since: Option<Since>) -> Head {
        let program = "test".to_owned();
        let api_version = "1".to_owned();
        let format = if since.is_some() { 2 } else { FORMAT };
        Head { format, program, id: id.to_owned(), cluster_id: 1, api_version, timestamp, since }
    }

    /// Writes a backup whose files have these rows.
    async fn write(place: &Place, head: Head, parts: &[&[RawRow]]) {
        let mut files = Vec::new();
        for (number, rows) in parts.iter().enumerate() {
            let mut file = FileBuilder::default();
            rows.iter().for_each(|row| file.push(row));
            let (about, bytes) = file.finish(Kind::Txn).expect("there are rows");
            let name = format!("txn-{number}.rows");
            place.write(&name, bytes).await.expect("written");
            files.push(Listed { name, about });
        }
        place.finish(&Manifest { head, files }).await.expect("written");
    }

    /// Monday, tuesday and wednesday below a folder.
    async fn week(folder: &str) -> [String; 3] {
        let names = ["monday", "tuesday", "wednesday"].map(|day| format!("{folder}/{day}"));
        let places = names.clone().map(|name| Place::named(&name).expect("a folder"));
        let a = row("a", "1", 0);
        let b = row("b", "2", 0);
        let c = row("c", "3", 0);
        write(&places[0], head("1", 10, None), &[&[a, b], &[c, row("d", "4", 0)]]).await;
        let gone = |key: &str| files::deleted(key.to_owned().into());
        let changed: [&[RawRow]; 2] = [&[gone("a"), row("bb", "5", 0)], &[row("c", "6", 0)]];
        let since =
            |id: &str, place: &str| Some(Since { id: id.to_owned(), place: place.to_owned() });
        write(&places[1], head("2", 20, since("1", "../monday")), &changed).await;
        let changed: [&[RawRow]; 1] = [&[row("a", "7", 0), gone("d")]];
        write(&places[2], head("3", 30, since("2", "../tuesday")), &changed).await;
        names
    }

    async fn restored(chain: &Chain, range: KeyRange) -> String {
        let mut rows = chain.rows(Kind::Txn, &range);
        let mut all = Vec::new();
        while let Some(page) = rows.page().await.expect("whole files") {
            all.extend(page);
        }
        all.retain(|row| files::is_alive(row, NOW));
        shown(&all)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_newest_row_of_each_key_comes_back() {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let [monday, tuesday, wednesday] = week(folder.path().to_str().expect("text")).await;
        for (name, expected) in [
            (&monday, "a=1 b=2 c=3 d=4"),
            (&tuesday, "b=2 bb=5 c=6 d=4"),
            (&wednesday, "a=7 b=2 bb=5 c=6"),
        ] {
            let chain = Chain::open(std::slice::from_ref(name)).await.expect("whole");
            assert_eq!(restored(&chain, KeyRange::all()).await, expected);
        }
        let chain = Chain::open(std::slice::from_ref(&wednesday)).await.expect("whole");
        assert_eq!(restored(&chain, KeyRange::new("b", "c")).await, "b=2 bb=5");
        let next = Place::named(&format!("{}/x/y", folder.path().display())).expect("a folder");
        next.write("some", b"").await.expect("written");
        assert_eq!(chain.named_by(&next).expect("both are there").place, "../../wednesday");

        // Moved apart, each has to be named, in any order.
        let moved = format!("{}/elsewhere", folder.path().display());
        std::fs::rename(&monday, &moved).expect("it is there");
        let refused = async |names: &[&String]| {
            let names: Vec<String> = names.iter().map(|name| (*name).clone()).collect();
            Chain::open(&names).await.map(drop).expect_err("no chain").to_string()
        };
        let error = refused(&[&wednesday]).await;
        assert!(
            error.contains("tuesday has only what changed") && error.contains("--from"),
            "{error}"
        );
        let all = [moved.clone(), wednesday.clone(), tuesday.clone()];
        let chain = Chain::open(&all).await.expect("whole");
        assert_eq!(restored(&chain, KeyRange::all()).await, "a=7 b=2 bb=5 c=6");
        let other = format!("{}/other", folder.path().display());
        write(&Place::named(&other).expect("a folder"), head("9", 5, None), &[]).await;
        let error = refused(&[&moved, &other]).await;
        assert!(error.contains("do not fit each other"), "{error}");
        std::fs::rename(&other, &monday).expect("nothing is there");
        let error = refused(&[&tuesday]).await;
        assert!(error.contains("monday holds another backup"), "{error}");
    }
}
