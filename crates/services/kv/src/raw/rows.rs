//! `RawCoprocessor`: the plug-in that reads rows for backups; the others are in crate `feed`.
//! Unlike scans it also says when values expire, and its answers have a size instead of a number of
//! rows.

use base::ROWS_PLUGIN;
use bytes::Bytes;
use node::errors::{Refusal, to_response};
use proto::kvrpcpb;
use tonic::Status;

use super::RawService;

/// Bytes of an answer at most, and one row.
const BYTES_MAX: u32 = 8 << 20;

impl RawService {
    /// `RawCoprocessor`.
    pub(crate) async fn plugin(
        &self,
        request: kvrpcpb::RawCoprocessorRequest,
    ) -> Result<kvrpcpb::RawCoprocessorResponse, Status> {
        self.store.metrics().raw_reads(1);
        to_response(self.try_plugin(request).await)
    }

    async fn try_plugin(
        &self,
        request: kvrpcpb::RawCoprocessorRequest,
    ) -> Result<kvrpcpb::RawCoprocessorResponse, Refusal> {
        let refuse = |text: String| Err(Refusal::Text(text));
        if request.copr_name != ROWS_PLUGIN {
            let name = request.copr_name;
            return refuse(format!("coprocessor plugins are disabled: there is no {name:?}"));
        }
        let (Some(range), Ok(bytes)) = (request.ranges.first(), request.data[..].try_into()) else {
            return refuse(format!("{ROWS_PLUGIN} needs a range and a number of bytes"));
        };
        let range = range.clone();
        let bytes_max = u32::from_le_bytes(bytes).min(BYTES_MAX) as usize;
        let target = self.target(request.context.as_ref())?;
        let rows =
            move |view: &txn::raw::View<'_>| view.rows(&range.start_key, &range.end_key, bytes_max);
        let (rows, has_more) = self.read(&target, rows).await?;
        let data = Bytes::from([&[u8::from(has_more)], &rows[..]].concat());
        Ok(kvrpcpb::RawCoprocessorResponse { data, ..Default::default() })
    }
}
