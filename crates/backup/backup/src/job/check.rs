//! Reads all files of a chain, and sums their rows: before a restore, or for `backup verify`.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::Context;
use proto::pontoonpb::work_request::Task;
use proto::pontoonpb::{Check, WorkRequest};
use txn::ApiVersion;

use super::calls::{next_key, page_of, request, with_layers};
use super::progress::Progress;
use super::{Cluster, Job, JobOptions, RELAYED_MAX, plan};
use crate::chain::Chain;
use crate::format::{Kind, Layers, Page, Span, Sum, Tally, Unread};
use crate::{BackupError, fail, for_all};

/// Files that are named when many are damaged.
const NAMED_MAX: usize = 5;

/// A step of a restore.
#[derive(Clone)]
pub(super) struct Step {
    /// In the cluster's keys.
    pub(super) span: Span,
    /// Stands in the cluster before each key of the files.
    pub(super) prefix: Bytes,
}

/// The sums of a step, or why its files are damaged.
pub(super) type Checked = Result<Tally, String>;

/// A chain whose files are whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// The backups of the chain.
    pub backups: usize,
    /// Their files with rows of clients.
    pub files: usize,
    /// The rows that a restore brings, and the bytes of their keys and values.
    pub rows: (u64, u64),
}

impl Chain {
    /// Reads every file of the chain, and compares the rows with the manifest's sums.
    pub async fn verify(&self, progress: &Progress) -> Result<Verified, BackupError> {
        let manifest = &self.last().manifest;
        let spans = plan::steps(self, &manifest.scope, JobOptions::default().page_bytes);
        let steps: Vec<_> =
            spans.into_iter().map(|span| Step { span, prefix: Bytes::new() }).collect();
        progress.begin("verify", steps.len());
        let check = |step| {
            self.check_step(step, progress, |layers| async move { layers.check(0, false).await })
        };
        let mut checked = for_all(RELAYED_MAX, steps.clone(), check).await?;
        for link in &self.links {
            for file in link.manifest.files.iter().filter(|file| file.about.kind == Kind::Cluster) {
                checked.extend(damage(link.archive.read(file).await)?.err().map(Err));
            }
        }
        let tallies = all_whole(checked).map_err(|why| self.last().place.failed(why))?;
        self.check_totals(&steps, &tallies)?;
        let Sum { rows, bytes, .. } = tallies.iter().map(Tally::whole).sum();
        let files = self.links.iter().map(|link| link.manifest.data_files().count()).sum();
        Ok(Verified { backups: self.links.len(), files, rows: (rows, bytes) })
    }

    /// Sums a step page by page.
    async fn check_step<F: Future<Output = Result<Page, Unread>>>(
        &self,
        step: Step,
        progress: &Progress,
        check: impl Fn(Layers) -> F,
    ) -> Result<Checked, BackupError> {
        let mut tally = Tally::default();
        let mut rest = Some(step.span);
        while let Some(span) = rest {
            let layers = self.layers(&span, &step.prefix);
            let part = layers.span.clone();
            let page = match damage(check(layers).await)? {
                Ok(page) => page,
                Err(why) => return Ok(Err(why)),
            };
            rest = next_key(&span, &part, &page).map(|next| span.rest(next));
            progress.add(page.tally.whole());
            tally.extend(page.tally);
        }
        progress.step();
        Ok(Ok(tally))
    }

    /// Whether the rows of the whole chain are those that the cluster had at the newest backup.
    pub(super) fn check_totals(
        &self,
        steps: &[Step],
        tallies: &[Tally],
    ) -> Result<(), BackupError> {
        let pieces = &self.last().manifest.pieces;
        let mut totals = BTreeMap::<Kind, [Sum; 2]>::new();
        for piece in pieces {
            totals.entry(piece.span.kind).or_default()[0] += piece.sum;
        }
        for (step, tally) in steps.iter().zip(tallies).filter(|_| !pieces.is_empty()) {
            totals.entry(step.span.kind).or_default()[1] += tally.whole();
        }
        // A prefix changes the hashes.
        let has_prefix = steps.iter().any(|step| !step.prefix.is_empty());
        let differs = |[a, b]: &[Sum; 2]| if has_prefix { a.rows != b.rows } else { a != b };
        let Some((kind, [noted, found])) = totals.into_iter().find(|(_, sums)| differs(sums))
        else {
            return Ok(());
        };
        fail(format!(
            "{}: the {} rows in the files ({}) do not have the checksum in the manifest ({} rows)",
            self.place(),
            kind.name(),
            found.rows,
            noted.rows
        ))
    }
}

/// Damage is gathered for all files; a storage that fails ends the check.
fn damage<T>(read: Result<T, Unread>) -> Result<Result<T, String>, BackupError> {
    match read {
        Ok(read) => Ok(Ok(read)),
        Err(Unread::Damaged(why)) => Ok(Err(why)),
        Err(Unread::Failed(why)) => fail(why),
    }
}

/// The sums of all steps, or a text that names the damaged files.
pub(super) fn all_whole(checked: Vec<Checked>) -> Result<Vec<Tally>, String> {
    let mut bad: Vec<String> = checked.iter().filter_map(|it| it.clone().err()).collect();
    if bad.is_empty() {
        return Ok(checked.into_iter().flatten().collect());
    }
    bad.sort();
    bad.dedup();
    let more = match bad.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        more => format!("; and {more} more"),
    };
    bad.truncate(NAMED_MAX);
    Err(format!("files are damaged: {}{more}", bad.join("; ")))
}

impl<C: Cluster> Job<C> {
    /// Sums the files of a step at a store; `turn` spreads the steps over the stores.
    pub(super) async fn check(
        &self,
        chain: &Chain,
        step: Step,
        turn: usize,
        horizon_s: u64,
    ) -> Result<Checked, BackupError> {
        let has_keyspaces = chain.head().api() == ApiVersion::V2;
        let check = |layers| self.check_page(layers, turn, horizon_s, has_keyspaces);
        chain.check_step(step, &self.progress, check).await
    }

    /// Only the command's own reading says that a file is damaged.
    async fn check_page(
        &self,
        layers: Layers,
        turn: usize,
        horizon_s: u64,
        has_keyspaces: bool,
    ) -> Result<Page, Unread> {
        let stores = self.description.stores.iter().map(|store| store.id);
        let able: Vec<u64> =
            stores.filter(|id| !self.is_blind(*id) && !self.is_silent(*id)).collect();
        if !able.is_empty() && !layers.layers.is_empty() {
            let request =
                request(&layers.span, Context::default(), Task::Check(Check { has_keyspaces }));
            let request = with_layers(WorkRequest { horizon_s, ..request }, &layers);
            let answer = self.work(able[turn % able.len()], request).await;
            if let Ok(page) = answer.and_then(|answer| page_of(answer, &layers.span)) {
                return Ok(page);
            }
        }
        let _room = self.relay.acquire().await;
        layers.check(horizon_s, has_keyspaces).await
    }
}
