//! Takes a backup: stores write the pages of their regions, and the command lists the files.

use std::pin::{Pin, pin};

use base::TimeStamp;
use base::rule::{Rule, keep};
use bytes::Bytes;
use client::{PlacementReply, PlacementRequest};
use futures_util::future::{Either, select};
use proto::pdpb;

use super::calls::Failure;
use super::lock::Claim;
use super::read::Wanted;
use super::{Cluster, Job, Keys, plan, scope_of};
use crate::chain::Chain;
use crate::destination::Destination;
use crate::format::{
    Archive, FORMAT, Head, Kind, Listed, Manifest, MasterKey, Piece, Scope, Since, Span, Sum,
    version_name,
};
use crate::rate_limit::RateLimiter;
use crate::{BackupError, fail, for_all};

/// Regions asked for at once.
const REGIONS_A_PAGE: i32 = 1_024;

/// A backup to take.
pub struct TakeOrder {
    /// Where to.
    pub place: Destination,
    /// Only the changes since this chain's newest backup are written.
    pub since: Option<Chain>,
    /// The keys to back up.
    pub keys: Keys,
    /// Encrypts the backup.
    pub key: Option<MasterKey>,
}

/// A backup that is whole.
#[derive(Clone, Debug)]
pub struct Taken {
    /// The first line of its manifest.
    pub head: Head,
    /// The rows that were read, and the bytes of their keys and values.
    pub read: (u64, u64),
    /// The rows in its files, deleted keys included.
    pub rows: u64,
    /// Its files with rows of clients.
    pub files: usize,
    /// For people.
    pub notices: Vec<String>,
}

/// The state of a run that all tasks share.
struct Run<'a, C> {
    job: &'a Job<C>,
    claim: &'a Claim,
    archive: Archive,
    ts: TimeStamp,
    earlier: Option<&'a Chain>,
    /// The timestamp of the earlier backup, if the versions since then are still there.
    since: Option<TimeStamp>,
    pace: RateLimiter,
}

/// The outcome of a walk over a span.
#[derive(Default)]
struct Walked {
    pieces: Vec<Piece>,
    files: Vec<Listed>,
    before: Sum,
    /// The rows that count as read.
    read: Sum,
}

impl Walked {
    fn sum(&self) -> Sum {
        self.pieces.iter().map(|piece| piece.sum).sum()
    }
}

impl<C: Cluster> Job<C> {
    /// Takes a backup. When `stop` returns, the run removes its files and fails.
    pub async fn take(
        &self,
        order: &TakeOrder,
        stop: impl Future<Output = ()>,
    ) -> Result<Taken, BackupError> {
        let mut stop = pin!(stop);
        let id = format!("{:016x}", self.cluster.seed());
        let claim = unless(stop.as_mut(), self.plan_claim(&order.place, &id)).await?;
        let outcome = self.take_claimed(order, &claim, &id, stop).await;
        self.release(&id).await;
        outcome
    }

    async fn take_claimed(
        &self,
        order: &TakeOrder,
        claim: &Claim,
        id: &str,
        mut stop: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<Taken, BackupError> {
        let scope = self.scope_to_take(order)?;
        let earlier = order.since.as_ref();
        if let Some(chain) = earlier {
            unless(stop.as_mut(), chain.check_lengths()).await?;
        }
        let (ts, since) = unless(stop.as_mut(), self.hold_versions(id, earlier)).await?;
        let cipher = order.key.as_ref().map(|key| key.for_backup(id, ts.0));
        let head = Head {
            format: FORMAT,
            program: concat!("pontoon ", env!("CARGO_PKG_VERSION")).to_owned(),
            id: id.to_owned(),
            cluster_id: self.cluster.cluster_id(),
            api_version: version_name(self.api).to_owned(),
            timestamp: ts.0,
            since: earlier.map(|chain| Since {
                id: chain.head().id.clone(),
                place: chain.last().place.seen_from(&order.place),
            }),
            key_check: cipher.as_ref().map(|cipher| cipher.check()),
            half_restored: self.description.unfinished_restores > 0,
        };
        let pace = RateLimiter::new(self.options.bytes_a_second, &self.runtime);
        let run = Run {
            job: self,
            claim,
            archive: order.place.archive(cipher),
            ts,
            earlier,
            since,
            pace,
        };
        let holding = self.keep_holding(id, since.unwrap_or(ts));
        tokio::select! {
            biased;
            outcome = Box::pin(run.complete(head, scope, stop)) => outcome,
            never = holding => never,
        }
    }

    /// The keys to back up. An incremental backup has those of its chain.
    fn scope_to_take(&self, order: &TakeOrder) -> Result<Scope, BackupError> {
        let Keys { range, keyspace } = &order.keys;
        let keyspace = keyspace.as_deref().map(|name| self.keyspace_id(name)).transpose()?;
        let scope = scope_of(self.api, range, keyspace);
        if scope.0.is_empty() {
            return fail(
                "no key of API version 2 lies in that range: a key begins with its mode and \
                 keyspace, unless --keyspace is given",
            );
        }
        let Some(earlier) = &order.since else { return Ok(scope) };
        let (head, known) = (earlier.head(), &earlier.last().manifest.scope);
        let (cluster, version) = (self.cluster.cluster_id(), version_name(self.api));
        let why = if head.cluster_id != cluster {
            format!("is of cluster {}, and this is cluster {cluster}", head.cluster_id)
        } else if head.api_version != version {
            format!("is of API version {}, and the cluster serves {version}", head.api_version)
        } else if scope != *known && scope != Scope::all(self.api) {
            "is of other keys".to_owned()
        } else {
            return Ok(known.clone());
        };
        fail(format!("{} {why}: take a whole backup, without --since", earlier.place()))
    }

    /// The backup's timestamp, and that of the earlier backup if its versions are held too.
    pub(super) async fn hold_versions(
        &self,
        id: &str,
        earlier: Option<&Chain>,
    ) -> Result<(TimeStamp, Option<TimeStamp>), BackupError> {
        let ts = self.timestamp().await?;
        if let Some(earlier) = earlier {
            let since = TimeStamp(earlier.head().timestamp);
            if since >= ts {
                return fail(format!(
                    "{} is ahead of the cluster's clock: take a whole backup, without --since",
                    earlier.place()
                ));
            }
            if self.hold(id, since).await? {
                return Ok((ts, Some(since)));
            }
            let text =
                "old versions since then are collected already, so all rows are read and compared";
            self.notice(format!("{}: {text}", earlier.taken()));
        }
        match self.hold(id, ts).await? {
            true => Ok((ts, None)),
            false => fail("old versions are being collected up to now: gc.life-time is too short"),
        }
    }

    /// The first keys of the regions, in order. A border that is missing or outdated does no harm.
    async fn borders(&self) -> Result<Vec<Bytes>, BackupError> {
        let (mut borders, mut tries) = (Vec::<Bytes>::new(), self.tries());
        loop {
            let start_key = borders.last().cloned().unwrap_or_default();
            let request = pdpb::ScanRegionsRequest {
                header: self.header(),
                start_key,
                limit: REGIONS_A_PAGE,
                ..<_>::default()
            };
            match self.cluster.placement(PlacementRequest::ScanRegions(request)).await {
                Ok(PlacementReply::ScanRegions(page)) => {
                    let ends = page.regions.into_iter().filter_map(|it| Some(it.region?.end_key));
                    let known = borders.len();
                    borders.extend(ends.filter(|end| !end.is_empty()));
                    if borders.len() < known + REGIONS_A_PAGE as usize {
                        return Ok(borders);
                    }
                }
                Ok(_) => return Ok(borders),
                Err(error) => self.after(Failure::Passing(error.to_string()), &mut tries).await?,
            }
        }
    }
}

/// The outcome of `work`, unless `stop` returns first.
async fn unless<T>(
    stop: impl Future<Output = ()> + Unpin,
    work: impl Future<Output = Result<T, BackupError>>,
) -> Result<T, BackupError> {
    match select(stop, Box::pin(work)).await {
        Either::Left(_) => fail("interrupted; the same command begins the backup anew"),
        Either::Right((outcome, _)) => outcome,
    }
}

impl<C: Cluster> Run<'_, C> {
    /// Writes the files and the manifest, or cleans up.
    async fn complete(
        &self,
        head: Head,
        scope: Scope,
        mut stop: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<Taken, BackupError> {
        let written = unless(stop.as_mut(), self.write_all(head, scope)).await;
        if written.is_err() {
            self.claim.give_up().await;
        }
        let (manifest, read) = written?;
        let text = manifest.encode(self.archive.cipher.as_ref());
        unless(stop, self.claim.finish(&manifest, &text)).await?;
        Ok(Taken {
            read: (read.rows, read.bytes),
            rows: manifest.data_files().map(|file| file.about.rows).sum(),
            files: manifest.data_files().count(),
            head: manifest.head,
            notices: self.job.take_notices(),
        })
    }

    /// Writes the files. Returns their manifest and the rows that were read.
    async fn write_all(&self, head: Head, scope: Scope) -> Result<(Manifest, Sum), BackupError> {
        let job = self.job;
        self.claim.make().await?;
        for dead in self.claim.dead_runs() {
            job.release(dead).await;
        }
        head.warning().into_iter().for_each(|text| job.notice(text));
        let mut files = job.export_state(&scope, self.claim, &self.archive).await?;
        let known = self.earlier.map_or(&[][..], |chain| &chain.last().manifest.pieces);
        let mut tasks: Vec<_> = known.iter().map(|it| (it.span.clone(), Some(it.sum))).collect();
        if tasks.is_empty() {
            let spans = plan::by_regions(&scope, job.api, &job.borders().await?);
            tasks.extend(spans.into_iter().map(|span| (span, None)));
        }
        job.progress.begin("backup", tasks.len());
        let walks = for_all(job.workers(), tasks, |(span, sum)| self.write_span(span, sum)).await?;
        let read = walks.iter().map(|walked| walked.read).sum();
        let mut pieces = Vec::new();
        for walked in walks {
            files.extend(walked.files);
            pieces.extend(walked.pieces);
        }
        files.sort_by(|a, b| (a.about.kind, &a.about.first).cmp(&(b.about.kind, &b.about.first)));
        let pieces = plan::join_small(pieces, job.options.page_bytes / 4);
        let manifest = Manifest { head, scope, files, pieces };
        if !manifest.is_in_order() {
            return fail("the stores' answers overlap or leave a gap");
        }
        self.claim.check(&manifest).await?;
        Ok((manifest, read))
    }

    /// Writes the rows of a span, or their changes. `known` is the span's sum in the earlier
    /// backup.
    ///
    /// A deleted range leaves no record, and an import may leave old records. So the records of
    /// changes are trusted only if the state before them has the sum that the earlier backup noted.
    async fn write_span(&self, span: Span, known: Option<Sum>) -> Result<Walked, BackupError> {
        let mut walked = None;
        if let Some(known) = known {
            let since = self.since.filter(|_| span.kind == Kind::Txn);
            let quick = self.walk(&span, since.map_or(Wanted::Sums(0), Wanted::Changes)).await?;
            let before = if since.is_some() { quick.before } else { quick.sum() };
            walked =
                (before == known || since.is_some() && !keep(Rule::CheckChanges)).then_some(quick);
        }
        let no_prefix = Bytes::new();
        let wanted =
            self.earlier.map_or(Wanted::All, |chain| Wanted::Differences(chain, &no_prefix));
        let walked = match walked {
            Some(walked) => walked,
            None => self.walk(&span, wanted).await?,
        };
        self.job.progress.step();
        Ok(walked)
    }

    async fn walk(&self, span: &Span, wanted: Wanted<'_>) -> Result<Walked, BackupError> {
        let mut walk = self.job.walk(span, self.ts, wanted);
        if !matches!(wanted, Wanted::Sums(_)) {
            walk = walk.into_files(self.claim, &self.archive);
        }
        let mut walked = Walked::default();
        while let Some((span, page)) = walk.page().await? {
            let sum = page.tally.whole();
            let read = match wanted {
                Wanted::Changes(_) => page.file.as_ref().map(Listed::count).unwrap_or_default(),
                _ => sum,
            };
            walked.read += read;
            walked.before += page.before;
            walked.files.extend(page.file);
            walked.pieces.push(Piece { span, sum });
            self.job.progress.add(read);
            self.pace.spend(sum.bytes).await;
        }
        Ok(walked)
    }
}
