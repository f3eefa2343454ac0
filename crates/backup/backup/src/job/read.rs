//! Reads the cluster's rows page by page: for sums, for files, or against a chain.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::TimeStamp;
use bytes::Bytes;
use client::Snapshot;
use proto::pontoonpb::work_request::Task;
use proto::pontoonpb::{NewFile, Read, WorkRequest};

use super::calls::{Failure, Tries, next_key, page_of, request, with_layers};
use super::lock::Claim;
use super::{Cluster, Job};
use crate::BackupError;
use crate::chain::Chain;
use crate::format::{Archive, Page, Span, Tally};

/// The wait after locks were resolved.
const LOCK_WAIT: Duration = Duration::from_millis(2);

/// Which rows of a page are wanted.
#[derive(Clone, Copy)]
pub(super) enum Wanted<'a> {
    /// Sums alone, with a horizon.
    Sums(u64),
    All,
    /// The changes of transactions since a timestamp, as the records tell them.
    Changes(TimeStamp),
    /// The differences from a chain, whose keys have this prefix in the cluster.
    Differences(&'a Chain, &'a Bytes),
}

/// A walk over the pages of a span.
pub(super) struct Walk<'a, C> {
    job: &'a Job<C>,
    /// `None` at the end.
    rest: Option<Span>,
    snapshot: Snapshot<Arc<C>>,
    wanted: Wanted<'a>,
    /// The rows go into files of this backup.
    output: Option<(&'a Claim, &'a Archive)>,
    bytes_max: u64,
}

impl<C: Cluster> Job<C> {
    pub(super) fn walk<'a>(
        &'a self,
        span: &Span,
        ts: TimeStamp,
        wanted: Wanted<'a>,
    ) -> Walk<'a, C> {
        let snapshot = self.client(Some(span)).snapshot_at(ts).in_all_keyspaces();
        let limit = Some(self.options.bytes_a_second).filter(|limit| *limit > 0);
        let bytes_max = self.options.page_bytes.min(limit.unwrap_or(u64::MAX));
        Walk { job: self, rest: Some(span.clone()), snapshot, wanted, output: None, bytes_max }
    }

    /// The sums of the span's rows as they are now.
    pub(super) async fn tally(&self, span: &Span, horizon_s: u64) -> Result<Tally, BackupError> {
        let mut walk = self.walk(span, self.timestamp().await?, Wanted::Sums(horizon_s));
        let mut tally = Tally::default();
        while let Some((_, page)) = walk.page().await? {
            tally.extend(page.tally);
        }
        Ok(tally)
    }
}

impl<'a, C: Cluster> Walk<'a, C> {
    pub(super) fn into_files(self, claim: &'a Claim, archive: &'a Archive) -> Self {
        Self { output: Some((claim, archive)), ..self }
    }

    /// The next page and its keys; `None` at the end.
    pub(super) async fn page(&mut self) -> Result<Option<(Span, Page)>, BackupError> {
        let Some(span) = self.rest.take() else { return Ok(None) };
        let mut tries = self.job.tries();
        loop {
            match self.try_page(&span, &mut tries).await {
                Ok(Some(page)) => {
                    self.rest = page.next.clone().map(|next| span.rest(next));
                    return Ok(Some((span.until(page.next.as_ref()), page)));
                }
                // A lock in memory may be reported until its command has ended.
                Ok(None) => self.job.runtime.sleep(LOCK_WAIT).await,
                Err(failure) => self.job.after(failure, &mut tries).await?,
            }
        }
    }

    /// `None`: locks were cleared out of the way.
    async fn try_page(&self, whole: &Span, tries: &mut Tries) -> Result<Option<Page>, Failure> {
        let job = self.job;
        let at = job.locate(whole, tries).await?;
        let layers = match self.wanted {
            Wanted::Differences(chain, prefix) => Some(chain.layers(whole, prefix)),
            _ => None,
        };
        let span = layers.as_ref().map_or(whole, |layers| &layers.span).clone();
        let is_relayed =
            !matches!(self.wanted, Wanted::Sums(_)) && job.is_blind(at.leader.store_id);
        let _room = if is_relayed { job.relay.acquire().await.ok() } else { None };
        // Each try has a name of its own: a store that gave no answer may still be writing.
        let output = self.output.map(|(claim, archive)| {
            (
                claim,
                archive,
                claim.file_name(span.kind, job.numbers.fetch_add(1, Ordering::Relaxed)),
            )
        });
        let file = output.as_ref().filter(|_| !is_relayed).map(|(claim, archive, name)| NewFile {
            archive: archive.to_wire(),
            name: name.clone(),
            claim_name: claim.name.clone(),
            claim: claim.content.clone(),
        });
        let mut context = at.context(at.leader);
        context.resolved_locks = self.snapshot.passed_transactions();
        let read = Read { compares: layers.is_some() && !is_relayed, file, ..self.read() };
        let mut request = WorkRequest {
            horizon_s: self.horizon_s(),
            ..request(&span, context, Task::Read(read))
        };
        if let Some(layers) = layers.as_ref().filter(|_| !is_relayed) {
            request = with_layers(request, layers);
        }
        let (mut page, is_relayed) = match job.work(at.leader.store_id, request).await {
            Ok(answer) if answer.locks.is_empty() => (page_of(answer, &span)?, is_relayed),
            Ok(answer) => return Ok(self.snapshot.resolve(answer.locks).await.map(|()| None)?),
            Err(Failure::Older(_)) => {
                (job.read_older(&span, &self.snapshot, &self.read()).await?, true)
            }
            Err(failure) => return Err(failure),
        };
        if let Some(layers) = layers.filter(|_| is_relayed) {
            page = layers.compare(page).await?;
        }
        if let Some((_, archive, name)) = output.filter(|_| is_relayed) {
            page.file = archive.write(name, span.kind, std::mem::take(&mut page.rows)).await?;
        }
        page.next = next_key(whole, &span, &page);
        Ok(Some(page))
    }

    fn read(&self) -> Read {
        Read {
            timestamp: self.snapshot.timestamp().0,
            since: if let Wanted::Changes(since) = self.wanted { since.0 } else { 0 },
            bytes_max: self.bytes_max,
            only_sums: matches!(self.wanted, Wanted::Sums(_)),
            ..Read::default()
        }
    }

    fn horizon_s(&self) -> u64 {
        if let Wanted::Sums(horizon_s) = self.wanted { horizon_s } else { 0 }
    }
}
