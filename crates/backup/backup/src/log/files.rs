//! The files of a log in a storage.
//!
//! ```text
//!   v1/backupmeta/UNTIL….meta        an index; the names sort by time
//!   v1/DAY/HOUR/STORE/….log          its objects
//!   v1/global_checkpoint/STORE.ts    how far that store has written, as a little-endian u64
//! ```

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use base::TimeStamp;
use bytes::Bytes;

use super::index::{INDEXES, Index, IndexName};
use crate::destination::Destination;
use crate::{BackupError, for_all};

const CHECKPOINTS: &str = "v1/global_checkpoint";

/// Requests for small files that a command has on their way. S3 takes 5,500 reads a second.
pub(super) const COMMAND_REQUESTS: usize = 100;

/// The same for a node, which serves clients meanwhile.
pub const NODE_REQUESTS: usize = 16;

/// Uploads the objects of a segment, and then its index.
pub async fn put_segment(
    log: &Destination,
    objects: Vec<(String, Bytes)>,
    index: &Index,
) -> Result<(), BackupError> {
    for (path, bytes) in objects {
        log.put(&path, bytes).await?;
    }
    log.put(&index.name().path(), index.encode()).await
}

/// Records how far the log is complete, in the file where BR looks for that.
pub async fn put_checkpoint(
    log: &Destination,
    store: u64,
    until: TimeStamp,
) -> Result<(), BackupError> {
    log.put(&format!("{CHECKPOINTS}/{store}.ts"), until.0.to_le_bytes().to_vec().into()).await
}

/// The paths and timestamps of the stores' checkpoints. One that is archived or damaged has no
/// timestamp.
pub async fn checkpoints(
    log: &Destination,
) -> Result<Vec<(String, Option<TimeStamp>)>, BackupError> {
    let mut entries = log.entries_between(CHECKPOINTS, "", None).await?;
    entries.retain(|entry| entry.name.ends_with(".ts"));
    let paths = entries.iter().map(|entry| format!("{CHECKPOINTS}/{}", entry.name)).collect();
    let read = |path: String| async move {
        let part = match log.peek(&path).await {
            Err(error) if error.0.contains(external::ARCHIVED) => None,
            part => part?,
        };
        let bytes = part.and_then(|it| it.bytes[..].try_into().ok());
        Ok((path, bytes.map(u64::from_le_bytes).map(TimeStamp)))
    };
    for_all(NODE_REQUESTS, paths, read).await
}

/// How far any store has written the log.
pub async fn checkpoint(log: &Destination) -> Result<TimeStamp, BackupError> {
    Ok(checkpoints(log).await?.into_iter().filter_map(|(_, ts)| ts).max().unwrap_or_default())
}

/// The indexes that end at `from` or later, in the order of their beginnings. With `until`, the
/// listing stops soon after the first index that reaches so far.
pub async fn indexes(
    log: &Destination,
    from: TimeStamp,
    until: Option<TimeStamp>,
) -> Result<Vec<IndexName>, BackupError> {
    let name = |ts: TimeStamp| format!("{:016X}", ts.0);
    let entries = log.entries_between(INDEXES, &name(from), until.map(name).as_deref()).await?;
    let mut names: Vec<_> = entries.iter().filter_map(|it| IndexName::parse(&it.name)).collect();
    names.sort();
    Ok(names)
}

/// The spans of time that the log covers without a gap, as ranges of timestamps.
pub fn runs(indexes: &[IndexName]) -> Vec<RangeInclusive<TimeStamp>> {
    let mut runs: Vec<RangeInclusive<TimeStamp>> = Vec::new();
    for index in indexes {
        match runs.last_mut().filter(|run| index.after <= *run.end()) {
            Some(run) => *run = *run.start()..=index.until.max(*run.end()),
            None => runs.push(index.after..=index.until),
        }
    }
    runs
}

/// The outermost indexes in order, each with the indexes within its span. Of two with equal spans,
/// every caller takes the same for the cover.
pub fn covers(indexes: &[IndexName]) -> Vec<(IndexName, Vec<IndexName>)> {
    let mut indexes = indexes.to_vec();
    indexes.sort_by_key(|index| (index.after, Reverse(index.until), *index));
    let mut covers: Vec<(IndexName, Vec<_>)> = Vec::new();
    for index in indexes {
        match covers.last_mut().filter(|(cover, _)| index.until <= cover.until) {
            Some((_, covered)) => covered.push(index),
            None => covers.push((index, Vec::new())),
        }
    }
    covers
}
