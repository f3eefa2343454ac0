//! `KV.RangeStream`: a range in parts, all of one revision.
//!
//! No keys are held between two parts, so a slow client costs nothing. As in etcd, its stream fails
//! if the revision is compacted meanwhile.

use futures_util::stream;
use placement::etcd::EtcdKeys;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse};
use tonic::Status;
use tonic::codegen::BoxStream;

use crate::Etcd;
use crate::status::refused;

/// A part has at most so many keys, and about so many bytes.
const PART_KEYS: usize = 1_000;
const PART_BYTES: usize = 1 << 20;

/// Refuses what etcd refuses, in etcd's words.
pub(crate) fn check(request: &RangeRequest) -> Result<(), Status> {
    let RangeRequest { min_mod_revision: a, max_mod_revision: b, .. } = *request;
    let RangeRequest { min_create_revision: c, max_create_revision: d, .. } = *request;
    let is_by_key = request.sort_target() == SortTarget::Key;
    match request.sort_order() {
        SortOrder::Descend => {}
        SortOrder::Ascend if !is_by_key => {}
        _ if [a, b, c, d] == [0; 4] => return Ok(()),
        _ => return Err(Status::unimplemented("RangeStream does not support revision filters")),
    }
    Err(Status::unimplemented("RangeStream does not support custom sort orders"))
}

/// The rest of a range.
struct Rest {
    etcd: Etcd,
    request: RangeRequest,
    /// The header and the count of the first part, which hold for the whole range.
    summary: Option<RangeResponse>,
}

impl Etcd {
    /// The parts of a range, of which the first is read from `keys`.
    pub(crate) async fn range_in_parts(
        &self,
        keys: EtcdKeys,
        mut request: RangeRequest,
    ) -> Result<BoxStream<RangeStreamResponse>, Status> {
        if request.revision <= 0 {
            request.revision = keys.revision();
        }
        if request.limit <= 0 {
            request.limit = i64::MAX;
        }
        if request.sort_order() == SortOrder::None {
            request.set_sort_target(SortTarget::Key);
        }
        let (first, rest) = Rest { etcd: self.clone(), request, summary: None }.part(keys).await?;
        let later = stream::try_unfold(rest, |rest| async move {
            let Some(rest) = rest else { return Ok(None) };
            let keys = rest.etcd.local_keys().await?;
            rest.part(keys).await.map(Some)
        });
        Ok(Box::pin(stream::StreamExt::chain(stream::iter([Ok(first)]), later)))
    }
}

impl Rest {
    async fn part(mut self, keys: EtcdKeys) -> Result<(RangeStreamResponse, Option<Self>), Status> {
        let fitting = keys.keys_within(&self.request, PART_BYTES, PART_KEYS) as i64;
        let request =
            RangeRequest { limit: self.request.limit.min(fitting), ..self.request.clone() };
        let mut read = self.etcd.read_range(keys, request).await.map_err(refused)?;
        let (kvs, more) = (std::mem::take(&mut read.kvs), read.more);
        let summary = self.summary.get_or_insert(read);
        self.request.limit -= kvs.len() as i64;
        let (part, rest) = match kvs.last().filter(|_| more && self.request.limit > 0) {
            Some(last) => {
                self.request.key = [&last.key[..], &[0]].concat().into();
                (RangeResponse { kvs, ..RangeResponse::default() }, Some(self))
            }
            None => {
                self.etcd.complete(&mut summary.header);
                (RangeResponse { kvs, more, ..std::mem::take(summary) }, None)
            }
        };
        Ok((RangeStreamResponse { range_response: Some(part) }, rest))
    }
}
