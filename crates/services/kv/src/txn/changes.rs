//! The changes that transactions made to a region's keys, for backups: as rows, one page of limited
//! size per call.

use base::{CHANGES_PLUGIN, DELETED_S, RawRow, TimeStamp};
use bytes::{Buf, Bytes};
use node::errors::{Refusal, to_response};
use prost::Message;
use proto::kvrpcpb;
use tonic::Status;
use txn::TxnError;
use txn::mvcc::Change;

use super::TxnService;

/// Bytes of an answer at most, and one row.
const BYTES_MAX: usize = 8 << 20;

/// A page of rows.
struct Page {
    /// As the answer has them, behind its first byte.
    data: Vec<u8>,
    bytes_max: usize,
}

impl Page {
    /// Adds what was done to a key; fails if the page is full.
    fn add(&mut self, change: &Change) -> Result<(), TxnError> {
        if self.data.len() > self.bytes_max {
            return Err(TxnError::Interrupted);
        }
        let expiry_s = if change.value.is_some() { 0 } else { DELETED_S };
        let value = change.value.as_deref().unwrap_or_default();
        RawRow::encode(change.key.user(), value, expiry_s, &mut self.data);
        Ok(())
    }
}

impl TxnService {
    /// `RawCoprocessor` with the plug-in [`CHANGES_PLUGIN`].
    pub(crate) async fn changes(
        &self,
        request: kvrpcpb::RawCoprocessorRequest,
    ) -> Result<kvrpcpb::RawCoprocessorResponse, Status> {
        self.store().metrics().txn_reads(1);
        let data = match self.try_changes(request).await {
            Ok(data) => data,
            Err(Refusal::Key(error)) => [&[2], &error.encode_to_vec()[..]].concat(),
            Err(other) => return to_response(Err(other)),
        };
        Ok(kvrpcpb::RawCoprocessorResponse { data: data.into(), ..Default::default() })
    }

    async fn try_changes(
        &self,
        request: kvrpcpb::RawCoprocessorRequest,
    ) -> Result<Vec<u8>, Refusal> {
        let context = request.context.unwrap_or_default();
        let (Some(range), Some((bytes_max, ts, since))) =
            (request.ranges.first(), numbers(request.data))
        else {
            return Err(Refusal::Text(format!("{CHANGES_PLUGIN} needs a range and three numbers")));
        };
        let range = self.requests().range(&context, &range.start_key, &range.end_key)?;
        let page = Page { data: vec![0], bytes_max: bytes_max.min(BYTES_MAX) };
        let bounds = range.clone();
        let read = self.read_range(&context, &range, ts, move |reader, options| {
            let mut page = page;
            let mut is_full = false;
            let read = reader.for_each_change(&bounds, since, options, |change| {
                page.add(&change).inspect_err(|_| is_full = true)
            });
            if is_full {
                page.data[0] = 1;
                return Ok(page.data);
            }
            read.map(|()| page.data)
        });
        let data = read.await?;
        if since.0 > 0 {
            // Deletions up to the safe point leave nothing behind.
            self.store().gc().check_range(&range.start, since)?;
        }
        Ok(data)
    }
}

/// The numbers of a request.
fn numbers(mut data: Bytes) -> Option<(usize, TimeStamp, TimeStamp)> {
    let numbers = (data.try_get_u32_le().ok()?, data.try_get_u64_le().ok()?, data.try_get_u64_le());
    Some((numbers.0 as usize, TimeStamp(numbers.1), TimeStamp(numbers.2.ok()?)))
}
