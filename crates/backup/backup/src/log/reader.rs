//! Reads a span of a log in order, with many requests on their way.
//!
//! The cluster may merge segments meanwhile. A reader that fails lists the log again, and takes
//! the sources of a merged segment while they are all there: the merged one may be damaged.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use base::{KeyRange, TimeStamp};
use proto::pontoonpb::Doubt;

use super::files::{self, COMMAND_REQUESTS, covers, runs};
use super::history::History;
use super::index::{Index, IndexName, LoggedChange};
use super::keys::LogKeys;
use crate::destination::Destination;
use crate::{BackupError, for_all};

/// Segments are read together up to so many bytes.
const BATCH_BYTES: usize = 64 << 20;

/// An event in a log.
#[derive(Clone)]
pub enum Step {
    /// A committed put or deletion of one key.
    Change(LoggedChange),
    /// A range was deleted, with all its versions.
    Deletion(KeyRange),
}

/// An index, and the times that only this index is read for.
type Leg = (IndexName, RangeInclusive<TimeStamp>);

/// Reads the changes of a span of time from the segments of a log.
pub struct Reader<'a> {
    log: &'a Destination,
    keys: &'a LogKeys,
    until: TimeStamp,
    /// The legs that are left to read, and the indexes of the first legs.
    legs: VecDeque<Leg>,
    indexes: VecDeque<Index>,
    /// The doubts of the last segment that was read.
    pub(crate) doubts: Vec<Doubt>,
    /// The number of the objects of the segments that were read.
    pub(crate) objects: usize,
}

/// The way from `span`'s start to its end; `None` if it has a gap.
fn legs(
    indexes: &[IndexName],
    span: RangeInclusive<TimeStamp>,
    keys: &LogKeys,
) -> Option<VecDeque<Leg>> {
    let (mut legs, (mut reached, end)) = (VecDeque::new(), span.into_inner());
    for (name, _) in covers(indexes) {
        let until = name.until.min(end);
        if name.after <= reached && until > reached {
            // A forged blank index would hide changes.
            if !name.is_blank() || keys.refuses_plain {
                legs.push_back((name, TimeStamp(reached.0 + 1)..=until));
            }
            reached = until;
        }
    }
    (reached == end).then_some(legs)
}

impl<'a> Reader<'a> {
    /// A reader of the changes after the start of `span`, which lies in a span of the history.
    pub fn new(history: &'a History, span: &RangeInclusive<TimeStamp>, keys: &'a LogKeys) -> Self {
        let legs = legs(&history.indexes, span.clone(), keys).expect("a span has no gap");
        let (log, until, indexes) = (&history.log, *span.end(), VecDeque::new());
        Self { log, keys, until, legs, indexes, doubts: Vec::new(), objects: 0 }
    }

    /// The number of the segments that are left to read.
    pub(crate) fn left(&self) -> usize {
        self.legs.len()
    }

    /// The steps of each of the next segments; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Vec<Vec<Step>>>, BackupError> {
        while let Some(from) = self.legs.front().map(|(_, times)| *times.start()) {
            let error = match self.batch().await {
                Ok(steps) => return Ok(Some(steps)),
                Err(error) => error,
            };
            let Ok(mut listed) = files::indexes(self.log, from, Some(self.until)).await else {
                return Err(error);
            };
            let has_sources = |(cover, covered): &(IndexName, Vec<IndexName>)| {
                let needed = cover.after.max(TimeStamp(from.0 - 1))..=cover.until.min(self.until);
                runs(covered)
                    .iter()
                    .any(|it| it.contains(needed.start()) && it.contains(needed.end()))
            };
            let spare: BTreeSet<_> =
                covers(&listed).into_iter().filter(has_sources).map(|(cover, _)| cover).collect();
            listed.retain(|name| !spare.contains(name));
            let again = legs(&listed, TimeStamp(from.0 - 1)..=self.until, self.keys);
            self.legs = again.filter(|again| *again != self.legs).ok_or(error)?;
            self.indexes.clear();
        }
        Ok(None)
    }

    async fn batch(&mut self) -> Result<Vec<Vec<Step>>, BackupError> {
        let Self { log, keys, .. } = *self;
        if self.indexes.is_empty() {
            let names = self.legs.iter().take(COMMAND_REQUESTS).map(|(name, _)| *name).collect();
            let read = for_all(COMMAND_REQUESTS, names, |name| Index::read(log, name));
            self.indexes = read.await?.into();
        }
        let (mut count, mut bytes) = (0, 0);
        while count < self.indexes.len() && bytes < BATCH_BYTES {
            (count, bytes) = (count + 1, bytes + self.indexes[count].bytes());
        }
        let (indexes, legs) = (&self.indexes, &self.legs);
        let read = |at: usize| steps(log, keys, &indexes[at], &legs[at].1);
        let read = for_all(COMMAND_REQUESTS, Vec::from_iter(0..count), read).await?;
        self.legs.drain(..count);
        for index in self.indexes.drain(..count) {
            self.objects += index.metadata.file_groups.len();
            self.doubts = index.tail.doubts;
        }
        Ok(read)
    }
}

async fn steps(
    log: &Destination,
    keys: &LogKeys,
    index: &Index,
    times: &RangeInclusive<TimeStamp>,
) -> Result<Vec<Step>, BackupError> {
    let changes = index.changes(log, keys, times).await?;
    let changes = changes.into_iter().map(|change| (change.commit_ts, Step::Change(change)));
    let deletions = index.tail.deletions.iter().cloned();
    let deletions = deletions
        .map(|it| (TimeStamp(it.timestamp), Step::Deletion(KeyRange::new(it.start, it.end))));
    let mut steps: Vec<_> = changes.chain(deletions).filter(|(ts, _)| times.contains(ts)).collect();
    steps.sort_by_key(|(ts, _)| *ts);
    Ok(steps.into_iter().map(|(_, step)| step).collect())
}
