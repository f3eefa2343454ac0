//! Merges the small segments of each hour, so that a light load leaves two files an hour.
//!
//! Parts are copied as they are, so a merged segment is a segment as any other, also for BR. Its
//! sources go a round later, when those who have listed them are likely to have read them, and only
//! after the merged segment was read back and found whole.

use std::time::Duration;

use backup::format::GivenKeys;
use backup::log::backupmeta;
use backup::log::files::{self, NODE_REQUESTS, covers};
use backup::log::index::{Index, IndexName, object_of};
use backup::log::keys::LogKeys;
use backup::log::segment::object_path;
use backup::{BackupError, for_all};
use base::TimeStamp;
use bytes::Bytes;
use proto::backup::DataFileGroup;
use proto::pontoonpb::IndexTail;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Maintenance, before};
use crate::log::{HOLD_TIME, Intervals};

/// A merged segment spans at most so long, and no longer than the time between two full backups:
/// the log is deleted by whole segments.
const SPAN_MAX: Duration = Duration::from_hours(1);

/// Two rounds are at least so many times [`Intervals::flush`] apart.
const REST_FLUSHES: u32 = 12;

/// A segment is small up to one part in so many of the largest. Others are not worth copying.
const SMALL_PARTS: usize = 16;

/// The rounds of one leader.
pub(crate) struct Merger {
    store: u64,
    span: Duration,
    rest_min: Duration,
    bytes_max: usize,
    /// Indexes that end before are merged, or need no merging.
    merged_until: TimeStamp,
    /// Another leader may have merged segments just before the first round.
    is_first_round: bool,
}

impl Merger {
    /// `every` is the time between two full backups.
    pub(crate) fn new(store: u64, pace: Intervals, every: Duration) -> Self {
        Self {
            store,
            span: every.clamp(Duration::from_millis(1), SPAN_MAX),
            rest_min: pace.flush * REST_FLUSHES,
            bytes_max: pace.segment_bytes,
            merged_until: TimeStamp(0),
            is_first_round: true,
        }
    }

    /// The time until the next round.
    pub(crate) fn rest(&self) -> Duration {
        if self.is_first_round { self.rest_min } else { self.span.max(self.rest_min) }
    }

    /// Goes on after a failure, and returns the first. A failed step is repeated for a day.
    pub(crate) async fn round(
        &mut self,
        upkeep: &Maintenance<'_>,
        now: TimeStamp,
    ) -> Result<(), BackupError> {
        let may_delete = !std::mem::take(&mut self.is_first_round);
        let covers = covers(&files::indexes(&upkeep.log, before(now, HOLD_TIME), None).await?);
        let keys = LogKeys::of_schedule(&GivenKeys::new(upkeep.key()), upkeep.cluster_id);
        let span_ms = self.span.as_millis() as u64;
        let period = |name: &IndexName| name.until.physical_ms() / span_ms;
        let mut names: Vec<_> = covers.iter().map(|(name, _)| *name).collect();
        let open = names.last().map(period);
        names.retain(|name| name.until >= self.merged_until && Some(period(name)) < open);
        let mut outcome = Ok(());
        for names in names.chunk_by(|a, b| period(a) == period(b)) {
            outcome = outcome.and(self.merge_period(upkeep, &keys, names).await);
            if outcome.is_ok() {
                self.merged_until = TimeStamp::compose((period(&names[0]) + 1) * span_ms, 0);
            }
        }
        for (cover, covered) in covers.into_iter().filter(|it| may_delete && !it.1.is_empty()) {
            outcome = outcome.and(delete_covered(upkeep, &keys, cover, covered).await);
        }
        let renewed = backupmeta::renew(&upkeep.log).await.map(drop);
        outcome.and(renewed).and(delete_old_checkpoints(upkeep, self.span).await)
    }

    async fn merge_period(
        &self,
        upkeep: &Maintenance<'_>,
        keys: &LogKeys,
        names: &[IndexName],
    ) -> Result<(), BackupError> {
        let (log, mut sources, mut bytes) = (&upkeep.log, Vec::<Index>::new(), 0);
        for names in names.chunks(NODE_REQUESTS) {
            let read = for_all(NODE_REQUESTS, names.to_vec(), |name| Index::read(log, name));
            for index in read.await? {
                let size = index.bytes();
                // The new seal must vouch for nothing that the key has not vouched for.
                let is_small = (index.name().is_blank() || size <= self.bytes_max / SMALL_PARTS)
                    && index.check_seal(log, keys).is_ok();
                let follows = sources.last().is_some_and(|it| it.tail.until == index.tail.after);
                if !(is_small && follows && bytes + size <= self.bytes_max) {
                    self.merge(upkeep, keys, &std::mem::take(&mut sources)).await?;
                    bytes = 0;
                }
                if is_small {
                    bytes += size;
                    sources.push(index);
                }
            }
        }
        self.merge(upkeep, keys, &sources).await
    }

    /// Writes one segment in place of adjacent segments.
    async fn merge(
        &self,
        upkeep: &Maintenance<'_>,
        keys: &LogKeys,
        sources: &[Index],
    ) -> Result<(), BackupError> {
        let [first, .., last] = sources else { return Ok(()) };
        let mut tail =
            IndexTail { after: first.tail.after, until: last.tail.until, ..<_>::default() };
        for source in sources {
            tail.deletions.extend(source.tail.deletions.iter().cloned());
            tail.doubts.extend(&source.tail.doubts);
        }
        tail.doubts.sort_by_key(|doubt| (doubt.read_until, doubt.deleted_at));
        tail.doubts.dedup();
        let groups = sources.iter().flat_map(|index| &index.metadata.file_groups);
        let (of_schemas, of_tables): (Vec<_>, Vec<_>) =
            groups.partition(|group| group.data_files_info.iter().any(|part| part.is_meta));
        let (mut objects, mut merged) = (Vec::new(), Vec::new());
        for (has_schemas, groups) in [(false, of_tables), (true, of_schemas)] {
            let read = |at: usize| object_of(&upkeep.log, groups[at]);
            let read = for_all(NODE_REQUESTS, Vec::from_iter(0..groups.len()), read).await?;
            let Some((mut group, object)) = join(&groups, &read) else { continue };
            // Other bytes never get the same name.
            let ids = (self.store, xxh3_64_with_seed(&object, tail.after));
            group.path = object_path(TimeStamp(tail.until), ids, has_schemas, group.min_ts);
            objects.push((group.path.clone(), object));
            merged.push(group);
        }
        let index = Index::new(self.store, merged, tail, keys.keys.first());
        files::put_segment(&upkeep.log, objects, &index).await
    }
}

/// One group and one object for all, without a path yet.
fn join(groups: &[&DataFileGroup], objects: &[Bytes]) -> Option<(DataFileGroup, Bytes)> {
    let mut joined = DataFileGroup {
        min_ts: groups.iter().map(|group| group.min_ts).min()?,
        max_ts: groups.iter().map(|group| group.max_ts).max()?,
        min_resolved_ts: groups.iter().map(|group| group.min_resolved_ts).min()?,
        ..DataFileGroup::default()
    };
    for (group, object) in groups.iter().zip(objects) {
        for mut part in group.data_files_info.iter().cloned() {
            part.range_offset += joined.length;
            joined.data_files_info.push(part);
        }
        joined.length += object.len() as u64;
    }
    Some((joined, objects.concat().into()))
}

async fn delete_covered(
    upkeep: &Maintenance<'_>,
    keys: &LogKeys,
    cover: IndexName,
    covered: Vec<IndexName>,
) -> Result<(), BackupError> {
    let log = &upkeep.log;
    let index = &Index::read(log, cover).await?;
    // Under an earlier key, nothing tells that the segment is whole.
    if index.check_seal(log, keys).is_err() {
        return Ok(());
    }
    index.changes(log, keys, &(cover.after..=cover.until)).await?;
    let delete = |name: IndexName| async move {
        // The objects of an index that cannot be read are pruned by their age.
        let source = if name.is_blank() { None } else { Index::read(log, name).await.ok() };
        // An index without its objects would look like a loss.
        log.delete(&name.path()).await?;
        for group in source.map(|it| it.metadata.file_groups).unwrap_or_default() {
            if index.metadata.file_groups.iter().all(|kept| kept.path != group.path) {
                log.delete(&group.path).await?;
            }
        }
        Ok(())
    };
    for_all(NODE_REQUESTS, covered, delete).await.map(drop)
}

/// Each flush reads the checkpoints of all stores that have ever written the log.
async fn delete_old_checkpoints(
    upkeep: &Maintenance<'_>,
    age: Duration,
) -> Result<(), BackupError> {
    let checkpoints = files::checkpoints(&upkeep.log).await?;
    let Some(newest) = checkpoints.iter().filter_map(|(_, ts)| *ts).max() else { return Ok(()) };
    let old = checkpoints.into_iter().filter(|(_, ts)| *ts < Some(before(newest, age)));
    upkeep.delete_from_log(old.map(|(path, _)| path).collect()).await
}
