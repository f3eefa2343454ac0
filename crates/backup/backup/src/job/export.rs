//! Reads the rows of a range for `pontoon export`, in key order.

use std::pin::pin;

use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use tokio::sync::mpsc;

use super::read::Wanted;
use super::target::{Target, left_out};
use super::{Cluster, Job};
use crate::format::Kind;
use crate::{BackupError, fail};

/// The id of an export, which names its hold on GC, is this and hex digits.
pub const EXPORT_ID: &str = "export-";

/// An export that has read all rows.
#[derive(Clone, Debug)]
pub struct Exported {
    /// The timestamp of the snapshot. Raw keys have no versions, so each is as it was when read.
    pub timestamp: Option<TimeStamp>,
    /// The range has no rows of the target's kind, raw or of transactions, and some of the other.
    pub has_other_kind_only: bool,
    /// For people.
    pub notices: Vec<String>,
}

impl<C: Cluster> Job<C> {
    /// Sends the rows between two of the user's keys to `pages`, as [`Row`](crate::format::Row)
    /// encodes them. The snapshot's versions are held however slowly the pages are taken. When
    /// `stop` returns, the run fails.
    pub async fn export(
        &self,
        target: &Target,
        range: &KeyRange,
        pages: mpsc::Sender<Bytes>,
        stop: impl Future<Output = ()>,
    ) -> Result<Exported, BackupError> {
        target.check_readable(range)?;
        let id = format!("{EXPORT_ID}{:016x}", self.cluster.seed());
        let has_versions = target.kind == Kind::Txn;
        let read = async {
            if !has_versions {
                return self.send_pages(target, range, TimeStamp(0), pages).await.map(|()| None);
            }
            let (ts, _) = self.hold_versions(&id, None).await?;
            tokio::select! {
                biased;
                sent = self.send_pages(target, range, ts, pages) => sent.map(|()| Some(ts)),
                never = self.keep_holding(&id, ts) => never,
            }
        };
        let timestamp = tokio::select! {
            biased;
            () = pin!(stop) => fail("interrupted"),
            read = Box::pin(read) => read,
        };
        if has_versions {
            self.release(&id).await;
        }
        let timestamp = timestamp?;
        let has_other_kind = self.has_other_kind(target, range).await;
        let has_other_kind_only = self.progress.rows().0 == 0 && has_other_kind == Some(true);
        let words = match has_versions {
            true => "raw keys: leave --txn out to export those",
            false => "keys of transactions: --txn exports those",
        };
        let mut notices = self.take_notices();
        notices.extend(left_out(has_other_kind, words).filter(|_| !has_other_kind_only));
        notices.extend(self.beyond(target, range).await);
        Ok(Exported { timestamp, has_other_kind_only, notices })
    }

    async fn send_pages(
        &self,
        target: &Target,
        range: &KeyRange,
        ts: TimeStamp,
        pages: mpsc::Sender<Bytes>,
    ) -> Result<(), BackupError> {
        self.progress.begin("export", 0);
        let mut walk = self.walk(&target.span(range.clone()), ts, Wanted::All);
        while let Some((_, page)) = walk.page().await? {
            if pages.send(page.rows.into_bytes()).await.is_err() {
                return fail("the rows cannot be written");
            }
            self.progress.add(page.tally.whole());
        }
        Ok(())
    }
}
