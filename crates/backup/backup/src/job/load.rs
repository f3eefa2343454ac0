//! Puts the rows of a step into their regions.
//!
//! Each store of a region builds tables from the files, and one entry of the log takes the tables
//! in. That needs every replica. Where a replica does not answer, and for few rows, the leader
//! proposes the rows instead. Rows that are in already may be loaded again.

use std::sync::atomic::Ordering;

use base::TimeStamp;
use bytes::Bytes;
use futures_util::future::join_all;
use proto::metapb::Peer;
use proto::pontoonpb::work_request::Task;
use proto::pontoonpb::{Load, Split, Tables, WorkRequest, WorkResponse, control_request};

use super::calls::{Failure, Located, Tries, next_key, page_of, request, with_layers};
use super::check::Step;
use super::{Cluster, Job};
use crate::BackupError;
use crate::chain::Chain;
use crate::format::{Kind, Layers, Page, Span, Sum};

/// Files below this share of a page are not worth a table.
pub(super) const SMALLEST_TABLE: u64 = 64;

/// After so many failures of a page the log is used.
pub(super) const STAGINGS_MAX: usize = 3;

/// Borders in one call.
const BORDERS_A_CALL: usize = 250;

impl<C: Cluster> Job<C> {
    /// Makes regions for much data, so that many stores and threads take it in. Without them
    /// regions are cut later, as they grow.
    pub(super) async fn split_at(&self, borders: &[Bytes]) {
        for borders in borders.chunks(BORDERS_A_CALL) {
            let split = control_request::Task::Split(Split { borders: borders.to_vec() });
            if let Err(error) = self.control(split).await {
                return self.notice(format!("regions were not split beforehand: {error}"));
            }
        }
    }

    /// Returns the count of the rows that were loaded.
    pub(super) async fn load(&self, chain: &Chain, step: &Step) -> Result<Sum, BackupError> {
        let ts = self.timestamp().await?;
        let mut loaded = Sum::default();
        let mut rest = Some(step.span.clone());
        let mut tries = self.tries();
        while let Some(span) = rest.clone() {
            match self.try_load(chain, &span, &step.prefix, ts, &mut tries).await {
                Ok(page) => {
                    loaded += page.tally.lasting;
                    self.progress.add(page.tally.lasting);
                    rest = page.next.map(|next| span.rest(next));
                    tries = self.tries();
                }
                Err(failure) => self.after(failure, &mut tries).await?,
            }
        }
        Ok(loaded)
    }

    async fn try_load(
        &self,
        chain: &Chain,
        whole: &Span,
        prefix: &Bytes,
        ts: TimeStamp,
        tries: &mut Tries,
    ) -> Result<Page, Failure> {
        let at = self.locate(whole, tries).await?;
        let end = whole.inside(whole.kind.key_from(self.api, &at.region.end_key));
        let layers = chain.layers(&whole.until(end.as_ref()), prefix);
        let mut page = Page::default();
        if !layers.layers.is_empty() {
            let is_staged = matches!(whole.kind, Kind::Raw | Kind::Txn)
                && layers.bytes() >= self.options.page_bytes / SMALLEST_TABLE
                && tries.failures < STAGINGS_MAX
                && !at.region.peers.iter().any(|peer| self.is_silent(peer.store_id));
            page = self.load_page(&at, &layers, ts, is_staged).await?;
        }
        page.next = next_key(whole, &layers.span, &page);
        Ok(page)
    }

    async fn load_page(
        &self,
        at: &Located,
        layers: &Layers,
        ts: TimeStamp,
        is_staged: bool,
    ) -> Result<Page, Failure> {
        let peers = if is_staged { at.region.peers.clone() } else { vec![at.leader] };
        let blind: Vec<bool> = peers.iter().map(|peer| self.is_blind(peer.store_id)).collect();
        let (_room, relayed) = match blind.contains(&true) {
            true => (self.relay.acquire().await.ok(), layers.page().await?),
            false => (None, Page::default()),
        };
        let span = layers.span.until(relayed.next.as_ref());
        let id =
            [ts.0, self.numbers.fetch_add(1, Ordering::Relaxed)].map(u64::to_be_bytes).concat();
        let table_id = if is_staged { id.into() } else { Bytes::new() };
        // All stores leave out the same expired rows.
        let horizon_s = self.runtime.unix_seconds();
        let ask = |(peer, is_blind): (&Peer, bool)| {
            let rows = if is_blind { relayed.rows.bytes().clone() } else { Bytes::new() };
            let load = Load { rows, timestamp: ts.0, table_id: table_id.clone() };
            let request =
                WorkRequest { horizon_s, ..request(&span, at.context(*peer), Task::Load(load)) };
            self.work(peer.store_id, if is_blind { request } else { with_layers(request, layers) })
        };
        let asked: Vec<_> = peers.iter().zip(blind).map(ask).collect();
        let answer = self.all_or_none(at, &span, &peers, join_all(asked).await).await?;
        if !answer.tables.is_empty() {
            let tables = Task::Ingest(Tables { tables: answer.tables.clone(), fence: 0 });
            self.work_at(at, at.leader, &span, tables).await?;
        }
        let page = page_of(answer, &span)?;
        Ok(Page { next: page.next.or(relayed.next), ..page })
    }

    /// An answer, if all replicas have given one. Else the tables that were staged are removed.
    pub(super) async fn all_or_none(
        &self,
        at: &Located,
        span: &Span,
        peers: &[Peer],
        mut answers: Vec<Result<WorkResponse, Failure>>,
    ) -> Result<WorkResponse, Failure> {
        let is_for_good = |it: &Result<_, _>| matches!(it, Err(Failure::ForGood(_)));
        let failed =
            answers.iter().position(is_for_good).or(answers.iter().position(Result::is_err));
        let Some(failed) = failed else { return answers.swap_remove(0) };
        for (peer, answer) in peers.iter().zip(&answers) {
            if let Ok(WorkResponse { tables, .. }) = answer {
                let discard = Task::Discard(Tables { tables: tables.clone(), fence: 0 });
                // Tables that stay go with the region's next change.
                let _ = self.work_at(at, *peer, span, discard).await;
            }
        }
        answers.swap_remove(failed)
    }
}
