//! The folders of a schedule's full backups. Their names sort by time.

use base::TimeStamp;
use external::Entry;

use crate::BackupError;
use crate::destination::Destination;
use crate::format::{Head, MANIFEST};

const FULL: &str = "full-";

/// The time of a timestamp, in UTC.
pub fn time_of(ts: TimeStamp) -> String {
    let time = jiff::Timestamp::from_millisecond(ts.physical_ms() as i64);
    time.map_or_else(|_| format!("timestamp {}", ts.0), |time| format!("{time:.3}"))
}

/// The folder of a backup that begins at `ts`. The backup's own timestamp is a moment later.
pub fn folder_at(ts: TimeStamp) -> String {
    FULL.chars().chain(time_of(ts).chars().filter(|c| !"-:".contains(*c))).collect()
}

/// The time in the name of a folder; `None` if people have renamed the folder.
pub fn time_in(folder: &str) -> Option<TimeStamp> {
    let time: jiff::Timestamp = folder.strip_prefix(FULL)?.parse().ok()?;
    Some(TimeStamp::compose(time.as_millisecond().try_into().ok()?, 0))
}

/// The folders of full backups among the entries of a place.
pub fn folders(entries: Vec<Entry>) -> Vec<String> {
    let folders = entries.into_iter().filter(|it| it.size.is_none() && it.name.starts_with(FULL));
    folders.map(|entry| entry.name).collect()
}

/// The state of a folder, by the first line of its manifest.
pub enum Full {
    /// The manifest is there, with this first line.
    Finished(Head),
    /// There is no manifest.
    Unfinished,
    /// The manifest is archived or damaged, or the storage fails.
    Unreadable(BackupError),
}

impl Full {
    /// Reads no more than the beginning of the manifest.
    pub async fn read(root: &Destination, folder: &str) -> Self {
        let path = format!("{folder}/{MANIFEST}");
        match root.peek(&path).await.map(|first| first.map(|it| Head::decode(&it.bytes))) {
            Ok(Some(Ok(head))) => Self::Finished(head),
            Ok(Some(Err(why))) => Self::Unreadable(root.failed(format_args!("{path}: {why}"))),
            Ok(None) => Self::Unfinished,
            Err(error) => Self::Unreadable(error),
        }
    }
}
