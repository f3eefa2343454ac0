//! Restores a backup. The check of the stores' disk space is in `plan`.
//!
//! ```text
//!   files ──check──▶ sums of the steps ──survey──▶ steps to load ──load──▶ compare with the sums
//! ```
//!
//! The cluster keeps only a mark that the restore has begun. A second run learns from the rows
//! themselves which steps are done.

use std::collections::BTreeSet;

use base::KeyRange;
use bytes::Bytes;
use placement::backup::{keyspace_of_row, keyspaces_of_rows};
use proto::kvrpcpb::KvPair;
use txn::ApiVersion;
use xxhash_rust::xxh3::xxh3_64;

use super::check::{Step, all_whole};
use super::read::Wanted;
use super::state::OF_WHOLE;
use super::{Cluster, Job, Keys, plan, scope_of};
use crate::chain::Chain;
use crate::format::{
    FORMAT, Kind, ROW_HEAD, Scope, Span, Sum, Tally, keyspace_prefix, version_name,
};
use crate::rate_limit::RateLimiter;
use crate::{BackupError, fail, for_all};

/// The sums of the first check leave out the rows that expire within this time.
const FIRST_HORIZON_S: u64 = 3_600;

/// The same for the check that is repeated at the end: longer than a step takes, and than the
/// clocks of machines differ.
const LAST_HORIZON_S: u64 = 120;

/// A restore to make.
pub struct RestoreOrder {
    /// The backup.
    pub chain: Chain,
    /// The keys to restore, as the backup has them. For a backup of API version 1 the keyspace is
    /// the one that takes the rows.
    pub keys: Keys,
    /// Leaves out the cluster's state, but for keyspaces.
    pub data_only: bool,
    /// Restores even if the rows, uncompressed, are larger than the free space of the stores.
    pub skip_space_check: bool,
    /// The backup's number of replicas and its rules replace the cluster's, even if they are
    /// weaker.
    pub replaces_placement: bool,
}

impl RestoreOrder {
    /// A restore of the whole backup.
    pub fn of(chain: Chain) -> Self {
        Self {
            chain,
            keys: Keys::default(),
            data_only: false,
            skip_space_check: false,
            replaces_placement: false,
        }
    }
}

/// A restore whose sums were found right.
#[derive(Clone, Debug, Default)]
pub struct Restored {
    /// The rows that this run has loaded, and the bytes of their keys and values.
    pub rows: (u64, u64),
    /// The steps with files that this run has loaded; for a full backup, the files.
    pub files: usize,
    /// The steps that an earlier run has loaded.
    pub files_before: usize,
    /// For people.
    pub notices: Vec<String>,
}

const OTHER_RESTORE: &str =
    "; another restore is unfinished here, and resumes with its own backup and keys";

/// The plan of a run.
struct Run<'a, C> {
    job: &'a Job<C>,
    chain: &'a Chain,
    /// In the backup's keys.
    scope: Scope,
    /// The keyspace into which rows of API version 1 move.
    moved_to: Option<u32>,
    /// The rows of the keyspaces in the scope.
    keyspaces: Vec<KvPair>,
}

/// The id in the name that a restore gives to a keyspace that its backup does not name.
fn younger_id(name: &str) -> Option<u32> {
    name.strip_prefix("restored-")?.parse().ok().filter(|id| *id <= placement::KEYSPACE_ID_MAX)
}

/// Fails if the order names a keyspace by a guessed id that neither the backup nor its log has.
pub(super) async fn check_keyspace(
    order: &RestoreOrder,
    in_log: &BTreeSet<u32>,
) -> Result<(), BackupError> {
    let Some(name) = order.keys.keyspace.as_deref() else { return Ok(()) };
    let Some(id) = younger_id(name).filter(|id| !in_log.contains(id)) else { return Ok(()) };
    let known = keyspaces_of_rows(&order.chain.keyspace_rows().await?);
    if known.is_empty() || known.iter().any(|it| it.0 == id || it.1 == name) {
        return Ok(());
    }
    let younger = in_log.iter().filter(|id| known.iter().all(|it| it.0 != **id));
    let mut names: Vec<_> = younger.map(|id| format!("restored-{id}")).collect();
    names.extend(known.into_iter().map(|(_, name)| name));
    fail(format!("the backup has no keyspace {name:?}, only {}", names.join(", ")))
}

impl<C: Cluster> Job<C> {
    /// Restores a backup. A run may be dropped at any time; the same order resumes it.
    pub async fn restore(&self, order: &RestoreOrder) -> Result<Restored, BackupError> {
        check_keyspace(order, &BTreeSet::new()).await?;
        self.restore_before(order, &[]).await
    }

    /// The keys that an order is about, as the backup has them.
    pub(super) async fn scope_to_restore(
        &self,
        order: &RestoreOrder,
    ) -> Result<Scope, BackupError> {
        Ok(self.plan_restore(order).await?.scope)
    }

    /// Restores a backup, and sets the marks of a further step before its own mark goes.
    pub(super) async fn restore_before(
        &self,
        order: &RestoreOrder,
        marks: &[String],
    ) -> Result<Restored, BackupError> {
        if order.replaces_placement {
            self.check_placement(&order.chain)?;
        }
        let run = self.plan_restore(order).await?;
        order.chain.head().warning().into_iter().for_each(|text| self.notice(text));
        let steps = run.steps();
        let horizon_s = self.runtime.unix_seconds() + FIRST_HORIZON_S;
        let sums = run.check_files(&steps, horizon_s).await?;
        let steps: Vec<(Step, Tally)> = steps.into_iter().zip(sums).collect();
        let has_rows = |(_, sums): &(Step, Tally)| sums.whole().rows > 0;
        if !steps.iter().any(has_rows) && order.keys.range != KeyRange::all() && marks.is_empty() {
            self.notice("the backup has no rows between these keys");
        }
        let used: BTreeSet<u32> = steps.iter().flat_map(|(_, it)| &it.keyspaces).copied().collect();

        let is_resumed = run.mark(None).await?;
        let has_other = self.description.unfinished_restores > u64::from(is_resumed);
        let hint = if has_other { OTHER_RESTORE } else { "" };
        let untouched = |error| BackupError(format!("{error}: nothing is restored{hint}"));
        self.progress.begin("look", steps.len());
        let survey = |(step, sums)| run.survey(step, sums, horizon_s, is_resumed);
        let missing = for_all(self.workers(), steps.clone(), survey).await.map_err(untouched)?;
        let missing: Vec<(Step, Sum)> = missing.into_iter().flatten().collect();
        self.adopt_keyspaces(&run.keyspaces, &used, true).await.map_err(untouched)?;
        if !order.skip_space_check && !is_resumed {
            let Sum { rows, bytes, .. } = missing.iter().map(|(_, sum)| *sum).sum();
            plan::check_room(&self.description, bytes + rows * ROW_HEAD as u64)?;
        }

        let files = missing.len();
        let files_before = steps.iter().filter(|step| has_rows(step)).count() - files;
        let written = async {
            run.mark(Some(true)).await?;
            self.pass_timestamp(base::TimeStamp(order.chain.head().timestamp)).await?;
            self.adopt_keyspaces(&run.keyspaces, &used, false).await?;
            let loaded = run.load_all(missing).await?;
            // The other steps were found empty. In API V1 a look for raw keys there would read
            // the values of all transactions once more.
            let steps: Vec<_> = steps.into_iter().filter(has_rows).collect();
            self.progress.begin("compare", steps.len());
            for_all(self.workers(), steps, |(step, sums)| run.compare(step, sums, horizon_s))
                .await?;
            run.adopt_state(order).await?;
            for name in marks {
                self.mark_as(name, Some(true)).await?;
            }
            run.mark(Some(false)).await.map(|_| loaded)
        };
        let loaded = Box::pin(written).await.map_err(|error| {
            BackupError(format!("{error}; the restore is incomplete, the same command resumes it"))
        })?;
        let (rows, notices) = ((loaded.rows, loaded.bytes), self.take_notices());
        Ok(Restored { rows, files, files_before, notices })
    }

    async fn plan_restore<'a>(
        &'a self,
        order: &'a RestoreOrder,
    ) -> Result<Run<'a, C>, BackupError> {
        let RestoreOrder { chain, keys: Keys { range, keyspace }, .. } = order;
        let (from, to) = (chain.head().api(), self.api);
        let versions = format!(
            "the backup is of API version {}, the cluster serves {}",
            version_name(from),
            version_name(to)
        );
        if from.number() > to.number() {
            let name = version_name(from);
            return fail(format!(
                "{versions}: restore into a new cluster with --api-version {name}"
            ));
        }
        let mut keyspaces = chain.keyspace_rows().await?;
        let named =
            |name: &str| match keyspaces_of_rows(&keyspaces).into_iter().find(|(_, it)| it == name)
            {
                Some((id, _)) if from == ApiVersion::V2 => Ok(id),
                None if from == ApiVersion::V2 && !keyspaces.is_empty() => {
                    let id = younger_id(name);
                    let hint = "a keyspace that is younger than the backup is called restored-ID";
                    id.ok_or(BackupError(format!("the backup has no keyspace {name:?}: {hint}")))
                }
                _ => self.keyspace_id(name),
            };
        let keyspace = keyspace.as_deref().map(named).transpose()?;
        let moved_to = (from != to && to == ApiVersion::V2).then(|| keyspace.unwrap_or(0));
        let mut scope = chain.last().manifest.scope.intersect(&scope_of(
            from,
            range,
            keyspace.filter(|_| from == to),
        ));
        if scope.0.is_empty() {
            return fail(format!("{} covers none of these keys", chain.place()));
        }
        let is_kept = |span: &Span| Scope::all(to).0.iter().any(|it| it.kind == span.kind);
        if let Some(lost) =
            scope.0.iter().find(|span| !is_kept(span) && !plan::files(chain, span).is_empty())
        {
            return fail(format!(
                "{versions}, which cannot hold the backup's {} rows: restore into a new cluster \
                 with --api-version {}",
                lost.kind.name(),
                version_name(from)
            ));
        }
        let is_whole = scope == Scope::all(from);
        scope.0.retain(is_kept);
        let is_wanted = |id| {
            moved_to.is_none() && (is_whole || from == ApiVersion::V2 && scope.touches_keyspace(id))
        };
        keyspaces.retain(|row| keyspace_of_row(&row.key).is_some_and(is_wanted));
        Ok(Run { job: self, chain, scope, moved_to, keyspaces })
    }
}

impl<C: Cluster> Run<'_, C> {
    fn step(&self, span: &Span) -> Step {
        let prefix = self.moved_to.map(|id| keyspace_prefix(span.kind, id)).unwrap_or_default();
        Step { span: span.behind(&prefix), prefix }
    }

    fn steps(&self) -> Vec<Step> {
        let spans = plan::steps(self.chain, &self.scope, self.job.options.page_bytes);
        spans.iter().map(|span| self.step(span)).collect()
    }

    /// Whether every row of the backup is restored.
    fn is_complete(&self) -> bool {
        let mut spans = self.chain.last().manifest.scope.0.iter();
        spans.all(|span| {
            self.scope.covers(span)
                || !self.scope.0.iter().any(|it| it.kind == span.kind)
                    && plan::files(self.chain, span).is_empty()
        })
    }

    /// Sets, clears or looks at the mark of this backup and these keys.
    async fn mark(&self, set: Option<bool>) -> Result<bool, BackupError> {
        let keys =
            serde_json::to_vec(&(&self.scope, self.moved_to)).expect("keys have a form in JSON");
        let name = format!("{}/{:016x}", self.chain.head().id, xxh3_64(&keys));
        self.job.mark_as(&name, set).await
    }

    /// The sums that the steps will have in the cluster.
    async fn check_files(&self, steps: &[Step], horizon_s: u64) -> Result<Vec<Tally>, BackupError> {
        let job = self.job;
        job.progress.begin("check", steps.len());
        let numbered = steps.iter().cloned().enumerate().collect();
        let check = |(turn, step)| job.check(self.chain, step, turn, horizon_s);
        let sums = all_whole(for_all(job.workers(), numbered, check).await?);
        let sums = sums.map_err(|why| BackupError(format!("nothing is restored, as {why}")))?;
        if self.is_complete() {
            self.chain.check_totals(steps, &sums)?;
        }
        Ok(sums)
    }

    /// The step and the count of its rows, if it has to be loaded. Fails if the cluster has a row
    /// there that no earlier run of this restore can have written.
    async fn survey(
        &self,
        step: Step,
        sums: Tally,
        horizon_s: u64,
        is_resumed: bool,
    ) -> Result<Option<(Step, Sum)>, BackupError> {
        let mut is_in = sums.whole().rows == 0;
        let mut foreign = None;
        if is_resumed {
            let found = self.job.tally(&step.span, horizon_s).await?;
            if found.lasting == sums.lasting && found.fleeting == sums.fleeting {
                is_in = true;
            } else if found.first_key.is_some() {
                foreign = self.first_difference(&step, false).await?;
            }
        } else {
            let mut walk = self.job.walk(&step.span, self.job.timestamp().await?, Wanted::Sums(0));
            while foreign.is_none()
                && let Some((_, page)) = walk.page().await?
            {
                foreign = page.tally.first_key;
            }
        }
        self.job.progress.step();
        match foreign.map(|key| (self.job.options.show_key)(&key)) {
            Some(key) => fail(format!("the cluster has data there, such as the key {key}")),
            None => Ok((!is_in).then(|| (step, sums.whole()))),
        }
    }

    /// The first key whose row in the cluster is not that of the backup. A row that the cluster
    /// lacks counts only with `counts_missing`.
    async fn first_difference(
        &self,
        step: &Step,
        counts_missing: bool,
    ) -> Result<Option<Bytes>, BackupError> {
        let wanted = Wanted::Differences(self.chain, &step.prefix);
        let mut walk = self.job.walk(&step.span, self.job.timestamp().await?, wanted);
        while let Some((_, page)) = walk.page().await? {
            if let Some(row) = page.rows.iter().find(|row| counts_missing || !row.is_deleted()) {
                return Ok(Some(Bytes::copy_from_slice(row.key)));
            }
        }
        Ok(None)
    }

    async fn load_all(&self, steps: Vec<(Step, Sum)>) -> Result<Sum, BackupError> {
        let job = self.job;
        job.progress.begin("restore", steps.len());
        self.cut_regions().await;
        let pace = &RateLimiter::new(job.options.bytes_a_second, &job.runtime);
        let load = |(step, sum): (Step, Sum)| async move {
            pace.spend(sum.bytes).await;
            job.load(self.chain, &step).await.inspect(|_| job.progress.step())
        };
        Ok(for_all(job.workers(), steps, load).await?.into_iter().sum())
    }

    async fn cut_regions(&self) {
        let mut keys = Vec::new();
        for span in &self.scope.0 {
            let prefix = self.step(span).prefix;
            let starts = plan::region_starts(self.chain, span, self.job.options.page_bytes);
            keys.extend(
                starts
                    .iter()
                    .map(|key| span.kind.region_key(self.job.api, &[&prefix[..], key].concat())),
            );
        }
        let has_txn = self
            .scope
            .0
            .iter()
            .any(|span| span.kind == Kind::Txn && !plan::files(self.chain, span).is_empty());
        self.job.split_at(&plan::borders(keys, has_txn)).await;
    }

    /// Fails unless the cluster's rows of the step have the sums of the backup's.
    async fn compare(
        &self,
        step: Step,
        mut sums: Tally,
        mut horizon_s: u64,
    ) -> Result<(), BackupError> {
        let job = self.job;
        let soon_s = job.runtime.unix_seconds() + LAST_HORIZON_S;
        // Fewer rows go unchecked so, and none has expired that is checked.
        if sums.fleeting.rows > 0 || soon_s > horizon_s {
            horizon_s = soon_s;
            sums = job.check(self.chain, step.clone(), 0, horizon_s).await?.map_err(BackupError)?;
        }
        let found = job.tally(&step.span, horizon_s).await?;
        job.progress.step();
        if found.lasting == sums.lasting && found.fleeting.rows <= sums.fleeting.rows {
            return Ok(());
        }
        let key = self.first_difference(&step, true).await?.unwrap_or(step.span.start);
        let key = (job.options.show_key)(&key);
        fail(format!(
            "the cluster's checksum differs from the backup's at the key {key}: has a client \
             written there?"
        ))
    }

    async fn adopt_state(&self, order: &RestoreOrder) -> Result<(), BackupError> {
        let job = self.job;
        if self.chain.has_whole_state() && self.is_complete() && !order.data_only {
            let moves_keys = self.moved_to.is_some();
            return job.adopt_state(self.chain, moves_keys, order.replaces_placement).await;
        }
        let why = match self.chain.head().format {
            ..FORMAT => ", as the backup is of an earlier release",
            _ if !self.chain.has_whole_state() => ", as the backup has none",
            _ => "",
        };
        job.notice(format!("not restored{why}: {OF_WHOLE}"));
        Ok(())
    }
}
