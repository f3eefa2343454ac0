//! Reads at stores of an earlier release, which send rows by plug-ins of `RawCoprocessor`.

use std::sync::Arc;

use base::{RawRow, TimeStamp, codec};
use client::{ClientError, Snapshot};
use proto::pontoonpb::Read;
use txn::ApiVersion;

use super::{Cluster, Job, locked};
use crate::format::{Kind, Page, Row, Rows, Span, Sum};

const LEFT_OUT: &str =
    "not in the backup, where stores run an earlier release: raw keys of families lock and write";

impl<C: Cluster> Job<C> {
    /// The page that a store of this release would answer with, before any comparison.
    pub(super) async fn read_older(
        &self,
        span: &Span,
        snapshot: &Snapshot<Arc<C>>,
        read: &Read,
    ) -> Result<Page, ClientError> {
        // Such a store cannot tell the state before its changes, so no earlier sum is borne out.
        if read.since > 0 {
            return Ok(Page { before: Sum::counted(u64::MAX, 0), ..Page::default() });
        }
        if !matches!(span.kind, Kind::Raw | Kind::Txn) {
            let mut notices = locked(&self.notices);
            notices.retain(|notice| notice != LEFT_OUT);
            notices.push(LEFT_OUT.to_owned());
            return Ok(Page::default());
        }
        let raw = self.client_of(self.api == ApiVersion::V2).raw().in_all_keyspaces();
        let is_shared = span.kind == Kind::Raw && self.api == ApiVersion::V1;
        let (mut bytes, mut next) = (Vec::new(), Some(span.start.clone()));
        while let Some(start) = next.clone().filter(|_| (bytes.len() as u64) < read.bytes_max) {
            let rows;
            (rows, next) = match span.kind {
                Kind::Txn => snapshot.changes(&start, &span.end, TimeStamp(0)).await?,
                _ => raw.rows(&start, &span.end).await?,
            };
            for RawRow { key, value, expiry_s } in
                rows.iter().filter(|row| !is_shared || !is_version(&row.key))
            {
                Row { key, value, expiry_s: *expiry_s }.append_to(&mut bytes);
            }
        }
        let rows = Rows::appended(bytes);
        let next = next.and_then(|next| span.inside(next));
        Ok(Page {
            tally: rows.tally(0),
            rows: if read.only_sums { Rows::default() } else { rows },
            next,
            ..Page::default()
        })
    }
}

/// Whether a raw key has the form under which a transaction's long value lies: an encoded key, then
/// the inverse of a timestamp that a clock of our time gave.
fn is_version(key: &[u8]) -> bool {
    /// 2010 and 2200, in milliseconds since 1970.
    const TIME: std::ops::Range<u64> = 1_262_304_000_000..7_258_118_400_000;
    let Some((encoded, ts)) = key.split_last_chunk::<8>() else { return false };
    let ts = TimeStamp(!u64::from_be_bytes(*ts));
    TIME.contains(&ts.physical_ms()) && codec::first_encoding(encoded) == Some(encoded)
}
