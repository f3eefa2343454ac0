//! Restores a point in time: a full backup, and then the log's changes as transactions.
//!
//! Replaying the log twice leaves the same rows, so an interrupted run replays from the beginning.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use client::{ClientError, TxnOptions};
use placement::backup::keyspaces_of_rows;
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::{Doubt, Mark, NamedKeyspace};
use txn::ApiVersion;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::read::Wanted;
use super::restore::{RestoreOrder, Restored, check_keyspace};
use super::{Cluster, Job, Keys, Progress, Verified};
use crate::chain::Chain;
use crate::destination::Destinations;
use crate::format::{GivenKeys, Kind, Row, Scope, Span, Sum, version_name};
use crate::log::index::LoggedChange;
use crate::log::keys::LogKeys;
use crate::log::reader::{Reader, Step};
use crate::log::{History, time_of};
use crate::rate_limit::RateLimiter;
use crate::{BackupError, fail, for_all};

/// Changes are gathered up to so many bytes, so that a key that changes often is written seldom.
const GATHERED_BYTES: usize = 64 << 20;

/// A log of up to so many bytes is kept from its check to its replay, and not read twice.
const KEPT_BYTES: usize = 32 << 20;

/// The memory of a gathered change, beside its key and value.
const CHANGE_BYTES: usize = 100;

/// Bytes of rows in one transaction, which then commits in one phase.
const TXN_BYTES: usize = 128 << 10;

/// Keys of a deleted range that are read at once.
const PAGE_KEYS: usize = 1_024;

/// A point in time, and the way there.
pub struct Point {
    history: History,
    /// The timestamps of the full backup and of the point.
    span: RangeInclusive<TimeStamp>,
    keys: LogKeys,
}

impl Point {
    /// Plans a restore of `at`, or of the latest time. Returns the full backup to begin with.
    pub async fn plan(
        places: &dyn Destinations,
        history: History,
        at: Option<TimeStamp>,
        keys: &GivenKeys,
    ) -> Result<(Self, Chain), BackupError> {
        let at = at.map_or_else(|| history.latest(), Ok)?;
        let (from, folder) = history.base_of(at)?.clone();
        let chain = Chain::open(places, &[history.root.child(&folder)], keys).await?;
        let (span, keys) = (from..=at, LogKeys::of_schedule(keys, history.cluster_id));
        Ok((Self { history, span, keys }, chain))
    }

    /// The time that is restored.
    pub fn at(&self) -> TimeStamp {
        *self.span.end()
    }

    /// Adds the way around damaged files of the full backup, if an earlier backup leads here too.
    fn with_detour(&self, error: BackupError) -> BackupError {
        let (base, spans) = (*self.span.start(), self.history.spans());
        let has_earlier = spans.iter().any(|span| *span.start() < base && span.contains(&base));
        match self.history.base_of(base) {
            Ok((_, folder)) if has_earlier && error.0.contains("files are damaged") => {
                BackupError(format!(
                    "{error}; move {folder} out of the place, and the restore begins with the full \
                     backup before"
                ))
            }
            _ => error,
        }
    }

    pub(crate) fn reader(&self) -> Reader<'_> {
        Reader::new(&self.history, &self.span, &self.keys)
    }

    /// The notices about the full backup that the restore began with.
    fn of_base(&self, chain: &Chain) -> impl Iterator<Item = String> {
        let passed = self.history.unreadable_between(*self.span.start(), self.at());
        let passed = passed.map(|why| format!("a later full backup was passed over: {why}"));
        passed.into_iter().chain([format!(
            "only transactional keys are in the log: raw keys, etcd's keys, users and settings are \
             those of {}",
            chain.taken()
        )])
    }

    /// A warning, if a range was deleted before the log had read the changes up to the point.
    fn doubt(&self, doubts: &[Doubt]) -> Option<String> {
        let at = self.at().0;
        doubts.iter().find(|it| it.read_until < at && at < it.deleted_at).map(|doubt| {
            format!(
                "a range was deleted at {}, when the log had read up to {}: the range's changes \
                 since then may be missing",
                time_of(TimeStamp(doubt.deleted_at)),
                time_of(TimeStamp(doubt.read_until))
            )
        })
    }
}

impl History {
    /// Reads every full backup and the log. Returns the newest backup, whose rows are counted.
    pub async fn verify(
        &self,
        places: &dyn Destinations,
        keys: &GivenKeys,
        progress: &Progress,
    ) -> Result<(Chain, Verified), BackupError> {
        self.latest()?;
        let (mut newest, mut files) = (None, 0);
        for (_, folder) in &self.fulls {
            let chain = Chain::open(places, &[self.root.child(folder)], keys).await?;
            let verified = chain.verify(progress).await?;
            (newest, files) = (Some((chain, verified.rows)), files + verified.files);
        }
        let (chain, rows) = newest.expect("a span begins with a backup");
        let (spans, keys) = (self.spans(), LogKeys::of_schedule(keys, self.cluster_id));
        let readers: Vec<_> = spans.iter().map(|span| Reader::new(self, span, &keys)).collect();
        progress.begin("verify the log", readers.iter().map(Reader::left).sum());
        for mut reader in readers {
            while let Some(segments) = reader.next().await? {
                segments.iter().for_each(|_| progress.step());
            }
            files += reader.objects;
        }
        if let Some((_, why)) = self.unreadable.last() {
            let (lost, whole) = (self.unreadable.len(), self.fulls.len());
            return fail(format!(
                "{why}; full backups that cannot be read: {lost}; the other {whole} and their log \
                 are whole"
            ));
        }
        Ok((chain, Verified { backups: self.fulls.len(), files, rows }))
    }
}

/// The outcome of the check of a log.
#[derive(Default)]
struct Checked {
    keyspaces: Keyspaces,
    doubt: Option<String>,
    /// The steps of all segments, unless they exceed [`KEPT_BYTES`].
    kept: Option<Vec<Vec<Step>>>,
}

fn memory_of(step: &Step) -> usize {
    match step {
        Step::Change(it) => CHANGE_BYTES + it.key.len() + it.value.as_ref().map_or(0, Bytes::len),
        Step::Deletion(range) => CHANGE_BYTES + range.start.len() + range.end.len(),
    }
}

/// The keyspaces that have changes in a log.
#[derive(Default)]
struct Keyspaces {
    all: BTreeSet<u32>,
    /// With changes of the keys that are restored.
    wanted: BTreeSet<u32>,
}

/// Keys and their values; none for a deletion.
type Rows = Vec<(Bytes, Option<Bytes>)>;

fn bytes_of((key, value): &(Bytes, Option<Bytes>)) -> usize {
    key.len() + value.as_ref().map_or(0, Bytes::len)
}

/// The effect of a replay, at eight bytes for a written row.
#[derive(Default)]
struct Replayed {
    sum: Sum,
    /// Sorted at the end of the replay.
    hashes: Vec<u64>,
    deletions: Vec<KeyRange>,
}

impl Replayed {
    fn hash(key: &[u8], value: Option<&[u8]>) -> u64 {
        xxh3_64_with_seed(key, value.map_or(0, xxh3_64))
    }

    /// Whether the replay has made this difference from the full backup.
    fn explains(&self, row: &Row<'_>) -> bool {
        let value = (!row.is_deleted()).then_some(row.value);
        self.hashes.binary_search(&Self::hash(row.key, value)).is_ok()
            || row.is_deleted() && self.deletions.iter().any(|range| range.contains(row.key))
    }
}

/// The keyspace of a key of transactions, if it has one.
fn keyspace_of(api: ApiVersion, key: &[u8]) -> Option<u32> {
    match key {
        [b'x', a, b, c, ..] if api == ApiVersion::V2 => Some(u32::from_be_bytes([0, *a, *b, *c])),
        _ => None,
    }
}

impl<C: Cluster> Job<C> {
    /// Restores a point in time; the order has its full backup. Raw keys are in no log, so a backup
    /// with raw keys is refused unless they may be `raw_as_of_backup`. A run may be dropped at any
    /// time; the same order resumes it.
    pub async fn restore_point(
        &self,
        order: &RestoreOrder,
        point: &Point,
        raw_as_of_backup: bool,
    ) -> Result<Restored, BackupError> {
        let RestoreOrder { chain, keys: Keys { range, keyspace }, .. } = order;
        if chain.head().api() != self.api {
            let version = version_name(chain.head().api());
            return fail(format!("a point in time needs a cluster of its API version, {version}"));
        }
        let scope = self.scope_to_restore(order).await.map_err(|why| point.with_detour(why))?;
        if !raw_as_of_backup {
            refuse_raw_keys(chain, &scope)?;
        }
        let Checked { keyspaces, doubt, kept } = self.check_log(point, &scope).await?;
        let younger = self.younger_keyspaces(order, keyspaces).await?;
        let wanted = format!("{range:?} {keyspace:?}");
        let name = format!("{}/log-{:016x}", chain.head().id, xxh3_64(wanted.as_bytes()));
        let (begun, reached) = (name.clone(), format!("{name}/{}", point.at().0));
        let mut restored = Restored::default();
        if !self.mark_as(&begun, None).await? {
            let full = self.restore_before(order, &[reached.clone(), begun.clone()]).await;
            restored = full.map_err(|why| point.with_detour(why))?;
        } else if !self.mark_as(&reached, None).await? {
            let mut marks = self.description.marks.iter();
            let at = marks.find_map(|mark| mark.strip_prefix(&name)?.strip_prefix('/'));
            return fail(format!(
                "a restore of another time is unfinished here: --at {} resumes that",
                at.unwrap_or("with its time")
            ));
        }
        let replayed = async {
            self.pass_timestamp(point.history.written).await?;
            self.adopt_keyspaces(&[], &younger, false).await?;
            let replayed = self.replay(point, &scope, kept).await?;
            let foreign = self.foreign_key(chain, &scope, &replayed).await?;
            // After a foreign key too: no further replay would mend that.
            self.mark_as(&begun, Some(false)).await?;
            self.mark_as(&reached, Some(false)).await.map(|_| (replayed.sum, foreign))
        };
        let (replayed, foreign) = Box::pin(replayed).await.map_err(|error| {
            let same = format!("the same command with --at {}", point.at().0);
            BackupError(format!("{error}; the restore is incomplete, {same} resumes it"))
        })?;
        if let Some(key) = foreign.map(|key| (self.options.show_key)(&key)) {
            return fail(format!(
                "the cluster differs from the backup and its log at the key {key}: has a client \
                 written there? Delete the restored keys, and restore again"
            ));
        }
        restored.rows = (restored.rows.0 + replayed.rows, restored.rows.1 + replayed.bytes);
        point.of_base(chain).for_each(|notice| self.notice(notice));
        restored.notices.extend(self.take_notices().into_iter().chain(doubt));
        Ok(restored)
    }

    pub(super) async fn mark_as(&self, name: &str, set: Option<bool>) -> Result<bool, BackupError> {
        Ok(self.control(Task::Mark(Mark { name: name.to_owned(), set })).await?.is_marked)
    }

    /// The keyspaces that the full backup does not name. Their rows must not go to a keyspace that
    /// only shares the id.
    async fn younger_keyspaces(
        &self,
        order: &RestoreOrder,
        Keyspaces { all, wanted: mut ids }: Keyspaces,
    ) -> Result<BTreeSet<u32>, BackupError> {
        check_keyspace(order, &all).await?;
        ids.remove(&placement::DEFAULT_KEYSPACE_ID);
        for (id, _) in keyspaces_of_rows(&order.chain.keyspace_rows().await?) {
            ids.remove(&id);
        }
        let mut here = self.description.keyspaces.iter().filter(|it| ids.contains(&it.id));
        match here.find(|it| it.name != format!("restored-{}", it.id)) {
            Some(NamedKeyspace { id, name }) => fail(format!(
                "the log has rows of keyspace {id}, which is younger than the full backup, and in \
                 the cluster that id is {name:?}: nothing is restored; use a new cluster"
            )),
            None => Ok(ids),
        }
    }

    /// Reads all of the log that the point needs.
    async fn check_log(&self, point: &Point, scope: &Scope) -> Result<Checked, BackupError> {
        let (mut reader, mut keyspaces) = (point.reader(), Keyspaces::default());
        let (mut kept, mut bytes) = (Some(Vec::new()), 0);
        self.progress.begin("check the log", reader.left());
        let failed = |why| BackupError(format!("nothing is restored, as {why}"));
        while let Some(segments) = reader.next().await.map_err(failed)? {
            for step in segments.iter().flatten() {
                bytes += memory_of(step);
                if let Step::Change(LoggedChange { key, .. }) = step
                    && let Some(id) = keyspace_of(self.api, key)
                {
                    keyspaces.all.insert(id);
                    let is_wanted = ranges_of(scope).any(|range| range.contains(key));
                    keyspaces.wanted.extend(is_wanted.then_some(id));
                }
            }
            segments.iter().for_each(|_| self.progress.step());
            match kept.as_mut().filter(|_| bytes <= KEPT_BYTES) {
                Some(kept) => kept.extend(segments),
                None => kept = None,
            }
        }
        Ok(Checked { keyspaces, doubt: point.doubt(&reader.doubts), kept })
    }

    async fn replay(
        &self,
        point: &Point,
        scope: &Scope,
        mut kept: Option<Vec<Vec<Step>>>,
    ) -> Result<Replayed, BackupError> {
        let (mut reader, is_kept) = (point.reader(), kept.is_some());
        self.progress.begin("replay", kept.as_ref().map_or(reader.left(), Vec::len));
        let ranges: Vec<_> = ranges_of(scope).collect();
        let (mut gathered, mut bytes, mut done) = (BTreeMap::new(), 0, Replayed::default());
        while let Some(segments) = if is_kept { kept.take() } else { reader.next().await? } {
            segments.iter().for_each(|_| self.progress.step());
            for step in segments.into_iter().flatten() {
                let memory = memory_of(&step);
                match step {
                    Step::Change(LoggedChange { key, value, .. })
                        if ranges.iter().any(|it| it.contains(&key)) =>
                    {
                        bytes += memory;
                        gathered.insert(key, value);
                    }
                    Step::Change(_) => {}
                    Step::Deletion(deleted) => {
                        gathered.retain(|key, _| !deleted.contains(key));
                        for range in ranges.iter().map(|range| range.intersect(&deleted)) {
                            self.delete_all(range).await?;
                        }
                        done.deletions.push(deleted);
                    }
                }
            }
            if bytes >= GATHERED_BYTES {
                self.write_gathered(std::mem::take(&mut gathered), &mut done).await?;
                bytes = 0;
            }
        }
        self.write_gathered(gathered, &mut done).await?;
        done.hashes.sort_unstable();
        Ok(done)
    }

    async fn write_gathered(
        &self,
        rows: BTreeMap<Bytes, Option<Bytes>>,
        done: &mut Replayed,
    ) -> Result<(), BackupError> {
        done.hashes.extend(rows.iter().map(|(key, value)| Replayed::hash(key, value.as_deref())));
        done.sum += self.write_all(rows.into_iter().collect()).await?;
        Ok(())
    }

    /// A key whose row in the cluster is neither the full backup's nor one of the replay.
    async fn foreign_key(
        &self,
        chain: &Chain,
        scope: &Scope,
        replayed: &Replayed,
    ) -> Result<Option<Bytes>, BackupError> {
        let mut spans = super::plan::steps(chain, scope, self.options.page_bytes);
        spans.retain(|span| span.kind == Kind::Txn);
        self.progress.begin("compare", spans.len());
        let no_prefix = &Bytes::new();
        let look = |span: Span| async move {
            let wanted = Wanted::Differences(chain, no_prefix);
            let mut walk = self.walk(&span, self.timestamp().await?, wanted);
            while let Some((_, page)) = walk.page().await? {
                if let Some(row) = page.rows.iter().find(|row| !replayed.explains(row)) {
                    return Ok(Some(Bytes::copy_from_slice(row.key)));
                }
            }
            self.progress.step();
            Ok(None)
        };
        Ok(for_all(self.workers(), spans, look).await?.into_iter().flatten().next())
    }

    /// Deletes the rows of a range by transactions.
    async fn delete_all(&self, mut range: KeyRange) -> Result<(), BackupError> {
        let db =
            self.client_of(keyspace_of(self.api, &[&range.start[..], &[0; 3]].concat()).is_some());
        let mut tries = self.tries();
        while !range.is_empty() {
            let scan = async {
                db.snapshot()
                    .await?
                    .in_all_keyspaces()
                    .scan(&range.start, &range.end, PAGE_KEYS)
                    .await
            };
            let page = match Box::pin(scan).await {
                Ok(page) => page,
                Err(error) => {
                    self.after(error.into(), &mut tries).await?;
                    continue;
                }
            };
            let Some(last) = page.last() else { break };
            (range.start, tries) = ([&last.key[..], &[0]].concat().into(), self.tries());
            self.write_all(page.into_iter().map(|pair| (pair.key, None)).collect()).await?;
        }
        Ok(())
    }

    /// Writes rows in key order, by small transactions that each stay in one keyspace.
    async fn write_all(&self, rows: Rows) -> Result<Sum, BackupError> {
        let (mut batches, mut bytes, mut sum) = (Vec::<Rows>::new(), 0, Sum::default());
        for row in rows {
            let is_of_keyspace =
                |batch: &Rows| keyspace_of(self.api, &batch[0].0) == keyspace_of(self.api, &row.0);
            if bytes >= TXN_BYTES || !batches.last().is_some_and(is_of_keyspace) {
                batches.push(Vec::new());
                bytes = 0;
            }
            let size = bytes_of(&row);
            (bytes, sum.rows, sum.bytes) = (bytes + size, sum.rows + 1, sum.bytes + size as u64);
            batches.last_mut().expect("a batch is begun").push(row);
        }
        let pace = &RateLimiter::new(self.options.bytes_a_second, &self.runtime);
        let write = |batch: Rows| async move {
            pace.spend(batch.iter().map(bytes_of).sum::<usize>() as u64).await;
            let mut tries = self.tries();
            loop {
                match Box::pin(self.commit(&batch)).await {
                    Ok(()) => return Ok(()),
                    Err(error) if error.may_be_run_again() || error.is_undetermined() => {
                        self.after(error.into(), &mut tries).await?;
                    }
                    Err(error) => return fail(error.to_string()),
                }
            }
        };
        for_all(self.workers(), batches, write).await?;
        self.progress.add(sum);
        Ok(sum)
    }

    async fn commit(&self, rows: &Rows) -> Result<(), ClientError> {
        let keyspace = keyspace_of(self.api, &rows[0].0);
        let db = self.client_of(keyspace.is_some()).in_keyspace(keyspace.unwrap_or(0));
        let mut txn = db.begin(TxnOptions::optimistic()).await?;
        for (key, value) in rows {
            let key = &key[keyspace.map_or(0, |_| 4)..];
            match value {
                Some(value) => txn.put(key, value.clone()).await?,
                None => txn.delete(key).await?,
            }
        }
        txn.commit().await.map(drop)
    }
}

/// The transactional keys of a scope.
fn ranges_of(scope: &Scope) -> impl Iterator<Item = KeyRange> {
    scope.0.iter().filter(|span| span.kind == Kind::Txn).map(|span| span.range())
}

fn refuse_raw_keys(chain: &Chain, scope: &Scope) -> Result<(), BackupError> {
    if scope.0.iter().all(|it| it.kind == Kind::Txn || super::plan::files(chain, it).is_empty()) {
        return Ok(());
    }
    fail(format!(
        "raw keys have no versions, so the log has none of their changes: add \
         --raw-as-of-backup to restore them as they were in {}",
        chain.taken()
    ))
}
