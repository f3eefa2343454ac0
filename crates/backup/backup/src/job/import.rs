//! Writes the sorted rows of `pontoon import` into their regions.
//!
//! | the rows of a page in one region | raw | of transactions |
//! | --- | --- | --- |
//! | many | tables | tables, behind a fence |
//! | few, or a replica does not answer | the leader's log | ordinary transactions |
//! | met by a running transaction | | ordinary transactions |
//! | of a user who may not restore | ordinary puts | ordinary transactions |
//!
//! Every way overwrites, so rows may be written again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use client::{ClientError, Db, Pair, TxnOptions};
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::pontoonpb::work_request::Task;
use proto::pontoonpb::{Load, Tables, WorkResponse};
use tokio::sync::mpsc;
use txn::ApiVersion;

use super::calls::{Failure, Located, Tries};
use super::load::{SMALLEST_TABLE, STAGINGS_MAX};
use super::target::Target;
use super::{Cluster, Job, RELAYED_MAX, plan};
use crate::format::{Kind, Rows, Span, Sum};
use crate::{BackupError, for_all};

/// Bytes of rows in one transaction, which then commits in one phase.
const TXN_BYTES: usize = 128 << 10;

/// After so many conflicts in a row a transaction locks its keys first.
const OPTIMISTIC_TRIES: usize = 3;

/// Puts of rows with an expiry time that are under way at once.
const PUTS_MAX: usize = 64;

/// The state of a run that all pages share.
struct Run<'a, C> {
    job: &'a Job<C>,
    target: &'a Target,
    db: Db<Arc<C>>,
}

/// One call that writes raw rows.
enum Put {
    Lasting(Vec<Pair>),
    /// With the expiry time in seconds since 1970.
    Expiring(Pair, u64),
}

impl<C: Cluster> Job<C> {
    /// Writes pages of rows, as [`Row`](crate::format::Row) encodes them. Their keys ascend, and
    /// begin with the target's prefix. Regions are first split at `borders`. Returns notices for
    /// people; the job's progress counts the rows that are known to be written.
    pub async fn import(
        &self,
        target: &Target,
        borders: &[Bytes],
        mut pages: mpsc::Receiver<Bytes>,
    ) -> Result<Vec<String>, BackupError> {
        self.progress.begin("import", 0);
        if self.api == ApiVersion::V1
            && self.has_other_kind(target, &KeyRange::all()).await == Some(true)
        {
            self.notice(
                "the cluster now has raw keys and keys of transactions, which API version 1 does \
                 not keep apart: a transactional range deletion deletes raw keys too",
            );
        }
        let borders = borders.iter().map(|key| target.kind.region_key(self.api, key)).collect();
        if self.permissions.is_none() {
            self.split_at(&plan::borders(borders, self.api != ApiVersion::V1Ttl)).await;
        }
        let db = self.client_of(target.keyspace.is_some());
        let run = Run { job: self, target, db: db.in_keyspace(target.keyspace.unwrap_or(0)) };
        let pages = stream::poll_fn(|context| pages.poll_recv(context)).map(Ok);
        let write = |page| Box::pin(run.write_page(Rows::appended(page)));
        pages.try_for_each_concurrent(RELAYED_MAX, write).await?;
        Ok(self.take_notices())
    }
}

impl<C: Cluster> Run<'_, C> {
    async fn write_page(&self, mut rows: Rows) -> Result<(), BackupError> {
        if self.job.permissions.is_some() {
            return match self.target.kind {
                Kind::Txn => self.commit_all(rows).await,
                _ => self.put_all(rows).await,
            };
        }
        let end = rows.iter().last().map(|row| [row.key, &[0]].concat()).unwrap_or_default();
        let (end, mut tries) = (Bytes::from(end), self.job.tries());
        while let Some(start) = rows.first_key() {
            let span = Span { kind: self.target.kind, start, end: end.clone() };
            match self.try_first_region(&span, &rows, &mut tries).await {
                Ok(written) => (rows, tries) = (rows.after(&written), self.job.tries()),
                Err(failure) => self.job.after(failure, &mut tries).await?,
            }
        }
        Ok(())
    }

    /// Writes and returns those of the rows that lie in the region of the first.
    async fn try_first_region(
        &self,
        whole: &Span,
        rows: &Rows,
        tries: &mut Tries,
    ) -> Result<Rows, Failure> {
        let job = self.job;
        let at = job.locate(whole, tries).await?;
        let end = whole.inside(whole.kind.key_from(job.api, &at.region.end_key));
        let span = whole.until(end.as_ref());
        let rows = if end.is_some() { rows.within(&span.range()) } else { rows.clone() };
        let is_worth_tables = rows.bytes().len() as u64 >= job.options.page_bytes / SMALLEST_TABLE
            && tries.failures < STAGINGS_MAX
            && !at.region.peers.iter().any(|peer| job.is_silent(peer.store_id));
        if is_worth_tables && self.ingest(&at, &span, &rows).await? {
            return Ok(rows);
        }
        if span.kind == Kind::Txn {
            self.commit_all(rows.clone()).await.map_err(Failure::ForGood)?;
        } else {
            let load = Task::Load(Load { rows: rows.bytes().clone(), ..Load::default() });
            self.count(&job.work_at(&at, at.leader, &span, load).await?);
        }
        Ok(rows)
    }

    /// Writes the rows as tables. Returns false, with nothing written, if a transaction is in the
    /// way.
    async fn ingest(&self, at: &Located, span: &Span, rows: &Rows) -> Result<bool, Failure> {
        let job = self.job;
        let ask = |peer, task| job.work_at(at, peer, span, task);
        let mut ts = self.db.timestamp().await?;
        let fence = if span.kind == Kind::Txn { ts } else { TimeStamp(0) };
        if span.kind == Kind::Txn {
            if ask(at.leader, Task::Fence(fence.0)).await?.is_contended {
                return Ok(false);
            }
            // A commit in one phase may have taken the next timestamp before it is given out.
            self.db.timestamp().await?;
            ts = self.db.timestamp().await?;
        }
        let id = [ts.0, job.numbers.fetch_add(1, Ordering::Relaxed)].map(u64::to_be_bytes).concat();
        let load = Load { rows: rows.bytes().clone(), timestamp: ts.0, table_id: id.into() };
        let peers = &at.region.peers;
        let stagings: Vec<_> = peers.iter().map(|it| ask(*it, Task::Load(load.clone()))).collect();
        let staged = job.all_or_none(at, span, peers, join_all(stagings).await).await?;
        let tables = Tables { tables: staged.tables.clone(), fence: fence.0 };
        if ask(at.leader, Task::Ingest(tables.clone())).await?.is_contended {
            for peer in peers {
                // Tables that stay go with the region's next change.
                let _ = ask(*peer, Task::Discard(tables.clone())).await;
            }
            return Ok(false);
        }
        self.count(&staged);
        Ok(true)
    }

    /// Counts the rows as the store has counted them.
    fn count(&self, answer: &WorkResponse) {
        self.job.progress.add(Sum::from_wire(answer.lasting));
    }

    /// Writes raw rows as any client does.
    async fn put_all(&self, mut rows: Rows) -> Result<(), BackupError> {
        while !rows.bytes().is_empty() {
            let some = rows.take_front(TXN_BYTES);
            let (mut lasting, mut puts) = (Vec::new(), Vec::new());
            for row in some.iter() {
                let key = some.bytes().slice_ref(&row.key[self.target.prefix().len()..]);
                let pair = Pair { key, value: some.bytes().slice_ref(row.value) };
                match row.expiry_s {
                    0 => lasting.push(pair),
                    expiry_s => puts.push(Put::Expiring(pair, expiry_s)),
                }
            }
            puts.push(Put::Lasting(lasting));
            for_all(PUTS_MAX, puts, |put| Box::pin(self.put(put))).await?;
            self.job.progress.add(some.tally(0).whole());
        }
        Ok(())
    }

    async fn put(&self, put: Put) -> Result<(), BackupError> {
        let (raw, mut tries) = (self.db.raw(), self.job.tries());
        loop {
            let outcome = match &put {
                Put::Lasting(pairs) => raw.batch_put(pairs).await,
                Put::Expiring(Pair { key, value }, expiry_s) => {
                    let ttl_s = expiry_s.saturating_sub(self.job.runtime.unix_seconds());
                    raw.put(key, value.clone(), ttl_s.max(1)).await
                }
            };
            match outcome {
                Err(error) if error.is_undetermined() => {
                    self.job.after(error.into(), &mut tries).await?;
                }
                outcome => return outcome.map_err(|error| BackupError(error.to_string())),
            }
        }
    }

    /// Writes the rows by transactions, which shrink while they conflict.
    async fn commit_all(&self, mut rows: Rows) -> Result<(), BackupError> {
        let (mut bytes_max, mut tries) = (TXN_BYTES, self.job.tries());
        while !rows.bytes().is_empty() {
            let some = rows.clone().take_front(bytes_max);
            match Box::pin(self.commit(&some, tries.failures >= OPTIMISTIC_TRIES)).await {
                Ok(()) => {
                    self.job.progress.add(some.tally(0).whole());
                    (rows, tries) = (rows.after(&some), self.job.tries());
                    bytes_max = TXN_BYTES.min(2 * bytes_max);
                }
                Err(error) if error.may_be_run_again() || error.is_undetermined() => {
                    bytes_max = bytes_max.div_ceil(8);
                    self.job.after(error.into(), &mut tries).await?;
                }
                Err(error) => return Err(BackupError(error.to_string())),
            }
        }
        Ok(())
    }

    async fn commit(&self, rows: &Rows, pessimistic: bool) -> Result<(), ClientError> {
        let options = TxnOptions { pessimistic, ..TxnOptions::optimistic() };
        let mut txn = self.db.begin(options).await?;
        for row in rows.iter() {
            let key = &row.key[self.target.prefix().len()..];
            txn.put(key, rows.bytes().slice_ref(row.value)).await?;
        }
        txn.commit().await.map(drop)
    }
}
