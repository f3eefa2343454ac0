//! Writes a log: gathers the events of a watch into segments, and uploads them.

use std::convert::Infallible;

use backup::log::files;
use backup::log::keys::LogKey;
use backup::log::segment::Segment;
use backup::{BackupError, Destination};
use base::{Instant, TimeStamp};
use client::{Db, DbOptions, Link, WatchEvent};
use proto::pontoonpb::Rewrite;

use super::Intervals;
use super::doubts::Doubts;
use super::local_cluster::Node;

/// The changes that wait for their turn in the writer's watch.
const WATCH_BYTES: usize = 32 << 20;

/// The watch and a segment each take at most one part in so many of the node's memory.
const MEMORY_PARTS: u64 = 16;

/// The bytes that a part of the work on a log may take.
pub(super) fn memory_part(node: &Node, bytes_max: usize) -> usize {
    node.host().store().memory().part(MEMORY_PARTS, bytes_max)
}

/// The owner of a log.
pub(super) trait Owner: Sync {
    /// Whether a span without changes gets an index, so that the names show every gap.
    const HAS_BLANK_INDEXES: bool;

    /// Whether the log has this key.
    fn wants(&self, key: &[u8]) -> bool;

    /// The log is about to be written up to `until`.
    fn intends(&self, _until: TimeStamp) -> impl Future<Output = Result<(), BackupError>> + Send {
        async { Ok(()) }
    }

    /// All changes up to `checkpoint` are in the storage.
    fn reached(
        &self,
        checkpoint: TimeStamp,
    ) -> impl Future<Output = Result<(), BackupError>> + Send;

    /// Rows were imported at `ts`, so the log cannot lead from before that time to after.
    fn broken_at(&self, ts: TimeStamp);

    /// The log does not move for this reason.
    fn stalled(&self, why: String);
}

/// Why a writer has ended.
pub(super) enum Ended {
    /// Another try may succeed.
    Passing(BackupError),
    /// The changes since the last index are gone.
    Lost(String),
}

impl From<BackupError> for Ended {
    fn from(error: BackupError) -> Self {
        Self::Passing(error)
    }
}

pub(super) struct Writer<'a, O> {
    node: &'a Node,
    pace: Intervals,
    log: Destination,
    key: Option<LogKey>,
    owner: &'a O,
    /// The name of the hold on garbage collection.
    hold: &'a str,
    /// Keeps the object names of two writers apart.
    id: u64,
    /// The end of the last segment.
    flushed_until: Option<TimeStamp>,
    flushed_at: Option<Instant>,
    doubts: Doubts,
}

impl<'a, O: Owner> Writer<'a, O> {
    pub(super) fn new(
        node: &'a Node,
        pace: Intervals,
        log: Destination,
        key: Option<LogKey>,
        owner: &'a O,
        hold: &'a str,
    ) -> Self {
        let (id, doubts) = (node.seed(), Doubts::default());
        Self {
            node,
            pace,
            log,
            key,
            owner,
            hold,
            id,
            flushed_until: None,
            flushed_at: None,
            doubts,
        }
    }

    /// Logs the changes above `after`.
    pub(super) async fn run(mut self, after: TimeStamp) -> Result<Infallible, Ended> {
        if !self.node.hold(self.hold, after).await? {
            return Err(Ended::Lost(format!(
                "the versions since timestamp {} are collected",
                after.0
            )));
        }
        // Without keyspaces a client names the keys of all keyspaces.
        let db = Db::new(self.node.clone(), DbOptions::default());
        let part = |bytes_max| memory_part(self.node, bytes_max);
        let (watch_bytes, segment_bytes) = (part(WATCH_BYTES), part(self.pace.segment_bytes));
        let mut watch = db.watch(b"", b"", after).with_memory(watch_bytes);
        let (mut segment, mut newest) = (Segment::new(after), after);
        self.doubts = Doubts::new(after);
        loop {
            match watch.next().await.map_err(ended)? {
                WatchEvent::Commit(mut commit) => {
                    if segment.bytes >= segment_bytes && commit.commit_ts > newest {
                        segment = self.flush(segment, newest).await?;
                    }
                    commit.changes.retain(|change| self.owner.wants(&change.key));
                    // The import's own timestamp is in no segment.
                    if commit.commit_ts > segment.after {
                        newest = commit.commit_ts;
                        segment.add(commit);
                    }
                }
                WatchEvent::RangeDeleted { start, end, ts } if ts > segment.after => {
                    newest = ts;
                    segment.deletions.push(Rewrite {
                        start,
                        end,
                        timestamp: ts.0,
                        is_deletion: true,
                    });
                }
                WatchEvent::RangeImported { ts, .. } => {
                    // Of a run of imports, the times in between are of no use.
                    if !segment.is_empty() || self.flushed_until == Some(segment.after) {
                        self.flush(segment, TimeStamp(ts.0 - 1).max(newest)).await?;
                    }
                    (segment, newest) = (Segment::new(ts), ts);
                    self.owner.broken_at(ts);
                }
                WatchEvent::Checkpoint(ts) if self.is_due() => {
                    segment = self.flush(segment, ts).await?
                }
                WatchEvent::Checkpoint(ts) => self.look_for_deletions(ts)?,
                WatchEvent::Stalled(why) => self.owner.stalled(why),
                _ => {}
            }
        }
    }

    fn look_for_deletions(&mut self, read_until: TimeStamp) -> Result<(), BackupError> {
        let tick = self.node.host().read(|it| it.tick(self.doubts.known(), read_until));
        self.doubts.look(read_until, &tick.map_err(|why| BackupError(why.to_string()))?.rewrites);
        Ok(())
    }

    fn is_due(&self) -> bool {
        self.flushed_at.is_none_or(|at| self.node.now().since(at) >= self.pace.flush)
    }

    /// Uploads a segment that is complete up to `until`, and begins the next.
    async fn flush(
        &mut self,
        mut segment: Segment,
        until: TimeStamp,
    ) -> Result<Segment, BackupError> {
        if until <= segment.after {
            return Ok(segment);
        }
        self.flushed_at = Some(self.node.now());
        self.look_for_deletions(until)?;
        segment.doubts = self.doubts.of_segment(until);
        let (ids, key) = ((self.node.store_id().0, self.id), self.key.clone());
        let packed =
            self.node.runtime().block(move || segment.finish(until, ids, key.as_ref())).await;
        let (objects, index) = packed.ok_or_else(|| BackupError("the node stops".to_owned()))?;
        self.owner.intends(until).await?;
        if O::HAS_BLANK_INDEXES || !index.name().is_blank() {
            files::put_segment(&self.log, objects, &index).await?;
        }
        files::put_checkpoint(&self.log, ids.0, until).await?;
        self.flushed_until = Some(until);
        self.node.hold(self.hold, until).await?;
        self.owner.reached(until).await?;
        Ok(Segment::new(until))
    }
}

/// Any other refusal, as by a store of an earlier release, may pass.
fn ended(error: client::ClientError) -> Ended {
    let text = error.to_string();
    match text.contains("since timestamp") {
        true => Ended::Lost(text),
        false => Ended::Passing(BackupError(text)),
    }
}
