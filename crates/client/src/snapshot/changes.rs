//! The changes since an earlier timestamp, for backups.

use base::{CHANGES_PLUGIN, RawRow, TimeStamp};
use bytes::Bytes;
use prost::Message;
use proto::kvrpcpb::{self, KeyError};

use super::Snapshot;
use crate::calls::{StoreReply, StoreRequest};
use crate::core::other_kind;
use crate::error::ClientError;
use crate::link::Link;
use crate::pages::Pages;
use crate::region_cache::CachedRegion;

/// Bytes of rows asked for at once.
const PAGE_BYTES: u32 = 1 << 20;

const CALL: &str = "RawCoprocessor";

impl<L: Link> Snapshot<L> {
    /// The first keys of `[start, end)` that changed after `since`, about a mebibyte with their
    /// values, and where the next ones begin, unless these are the last. Deleted keys are rows that
    /// have expired. If `since` is 0 it is all keys with a value. Only stores of ours answer.
    pub async fn changes(
        &self,
        start: &[u8],
        end: &[u8],
        since: TimeStamp,
    ) -> Result<(Vec<RawRow>, Option<Bytes>), ClientError> {
        let mut pages = Pages::new(self.keys, self.keys.data_range(start, end), false);
        if pages.is_done() {
            return Ok((Vec::new(), None));
        }
        let numbers =
            [&PAGE_BYTES.to_le_bytes()[..], &self.ts.0.to_le_bytes(), &since.0.to_le_bytes()];
        let data = Bytes::from(numbers.concat());
        let mut backoff = self.core.backoff();
        loop {
            let build = |region: &CachedRegion| {
                let (start_key, end_key) = pages.bounds(&region.range);
                let mut request = StoreRequest::RawCoprocessor(kvrpcpb::RawCoprocessorRequest {
                    copr_name: CHANGES_PLUGIN.to_owned(),
                    copr_version_req: "*".to_owned(),
                    ranges: vec![kvrpcpb::KeyRange { start_key, end_key }],
                    data: data.clone(),
                    ..Default::default()
                });
                self.pass_by(&mut request);
                request
            };
            let (key, side) = pages.next();
            let (reply, region) = self.core.run(self.keys, key, side, build).await?;
            let StoreReply::RawCoprocessor(mut reply) = reply else { return Err(other_kind(CALL)) };
            let broken = ClientError::Malformed { call: CALL, what: "whole rows" };
            if reply.data.is_empty() {
                return Err(broken);
            }
            let kind = reply.data.split_to(1)[0];
            if kind > 1 {
                let error = KeyError::decode(reply.data).map_err(|_| broken)?;
                self.clear_way(CALL, vec![error], &mut backoff).await?;
                continue;
            }
            let mut rows = RawRow::decode_all(reply.data).ok_or(broken)?;
            pages.advance(&region.range, rows.last().map(|row| &row.key).filter(|_| kind == 1));
            rows.iter_mut().for_each(|row| row.key = self.keys.user_key(&row.key));
            let next = (!pages.is_done()).then(|| self.keys.user_key(pages.next().0));
            return Ok((rows, next));
        }
    }
}
