//! Plans of a database, which stores compute next to its rows.

use bytes::Bytes;
use proto::coprocessor as wire;
use proto::kvrpcpb::KeyError;

use super::Snapshot;
use crate::calls::{StoreReply, StoreRequest};
use crate::core::other_kind;
use crate::error::ClientError;
use crate::link::Link;
use crate::pages::Pages;
use crate::region_cache::CachedRegion;

/// The type of a request for rows.
const ROWS: i64 = 103;

impl<L: Link> Snapshot<L> {
    /// Runs an encoded `tipb.DAGRequest`, which scans from low to high keys, on the stores over
    /// `[start, end)` of a table. Returns an encoded `tipb.SelectResponse` for each page, in key
    /// order. A page is a region, or at most `keys` keys of a region; 0: no limit.
    pub async fn compute(
        &self,
        plan: &Bytes,
        start: &[u8],
        end: &[u8],
        keys: u64,
    ) -> Result<Vec<Bytes>, ClientError> {
        let mut pages = Pages::new(self.keys, self.keys.data_range(start, end), false);
        let mut answers = Vec::new();
        let mut backoff = self.core.backoff();
        while !pages.is_done() {
            let build = |region: &CachedRegion| {
                let (start, end) = pages.bounds(&region.range);
                let mut request = StoreRequest::Coprocessor(wire::Request {
                    tp: ROWS,
                    data: plan.clone(),
                    ranges: vec![wire::KeyRange { start, end }],
                    start_ts: self.ts.0,
                    max_keys_read: keys,
                    ..Default::default()
                });
                self.pass_by(&mut request);
                request
            };
            let (key, side) = pages.next();
            let (reply, region) = self.core.run(self.keys, key, side, build).await?;
            let StoreReply::Coprocessor(reply) = reply else {
                return Err(other_kind("Coprocessor"));
            };
            if reply.locked.is_some() {
                let error = KeyError { locked: reply.locked, ..Default::default() };
                self.clear_way("Coprocessor", vec![error], &mut backoff).await?;
                continue;
            }
            if !reply.other_error.is_empty() {
                let call = "Coprocessor";
                let message = reply.other_error;
                return Err(ClientError::Refused { call, message });
            }
            // The covered range ends right after the last key.
            let covered = reply.range.map(|range| range.end);
            let last = covered.and_then(|end| Some(end.slice_ref(end.strip_suffix(&[0])?)));
            pages.advance(&region.range, last.as_ref());
            answers.push(reply.data);
            backoff = self.core.backoff();
        }
        Ok(answers)
    }
}
