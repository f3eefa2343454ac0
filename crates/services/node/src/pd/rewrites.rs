//! Rewrites: deleted ranges, and rows that come in under old timestamps. No scan of versions finds
//! them, so the placement driver records each under a timestamp, also for listeners that are away.
//!
//! A rewrite is recorded after it has taken effect and before its caller is answered. So it lies
//! above all that was committed before the call, and below all that begins after the answer.

use std::time::Duration;

use base::{KeyRange, codec};
use bytes::Bytes;
use proto::pontoonpb::Rewrite;
use proto::pontoonpb::control_request::Task;
use store::RegionError;

use crate::errors::Refusal;
use crate::pd::link::{LinkError, PlacementLink};

/// Long enough for an election of the placement driver.
const BUDGET: Duration = Duration::from_secs(10);

/// All versions in `range` (region form) were deleted.
pub async fn deleted(link: &PlacementLink, range: KeyRange) -> Result<(), Refusal> {
    record(link, range.start, range.end, true).await
}

/// Records came in from the versioned key `first` to `last`.
pub async fn imported(link: &PlacementLink, first: &[u8], last: &[u8]) -> Result<(), Refusal> {
    let start = Bytes::copy_from_slice(codec::first_encoding(first).unwrap_or(first));
    let end = match codec::decode_bytes(last) {
        Some((key, _)) => codec::encode_bytes(&[&key[..], &[0]].concat()),
        None => [last, &[0]].concat(),
    };
    record(link, start, end.into(), false).await
}

/// After an error the caller repeats its call, and so the record.
async fn record(
    link: &PlacementLink,
    start: Bytes,
    end: Bytes,
    is_deletion: bool,
) -> Result<(), Refusal> {
    let (rewrite, own) = (Rewrite { start, end, timestamp: 0, is_deletion }, link.clone());
    // A caller that goes away does not take the record with it.
    let recording = async move { own.control(Task::Rewrite(rewrite), BUDGET).await };
    let reason = match link.host().runtime().finish(recording).await {
        // A placement driver of an earlier release serves no listener either.
        Some(Ok(_) | Err(LinkError::Refused(_))) => return Ok(()),
        Some(Err(error)) => format!("the change was made, and not recorded for listeners: {error}"),
        None => "the node stops".to_owned(),
    };
    Err(RegionError::ServerIsBusy { reason }.into())
}
