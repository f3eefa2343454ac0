//! All refusals, in the words of the protocol.
//!
//! In the lower layers a refusal is a typed error that says which party must act. On the wire a
//! refusal takes one of four forms, and the form decides the client's next step:
//!
//! | here | on the wire | the client |
//! | --- | --- | --- |
//! | [`Refusal::Region`] | `region_error`, an `errorpb.Error` | refreshes its map, sends again |
//! | [`Refusal::Key`] | `error` or `errors`, a `kvrpcpb.KeyError` | resolves, retries or gives up |
//! | [`Refusal::Text`] | `error`, a text | returns the text to the application |
//! | [`Refusal::Call`] | a gRPC status | drops the connection |
//!
//! Some clients never read the `error` of some replies, and would take the reply for a success.
//! Such a reply has the text in a region error too: see [`proto::calls::final_error`].
//!
//! Every `errorpb.Error` has a message, because old clients print that, and at most one detail.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, Region, RegionId};
use proto::calls::ReplyFields;
use proto::{errorpb, kvrpcpb};
use storage::engine::EngineError;
use store::RegionError;
pub use store::region_error_to_proto as region_error;
use tonic::Status;
use txn::concurrency::{Fenced, ReadRefused, TsTooLarge};
use txn::raw::RawError;
use txn::scheduler::SubmitRefused;
use txn::wire::requests::BadRequest;
use txn::{KeyError, NoRoom, RequestError, TxnError, wire};

use crate::metrics::slow::LoggedKey;

/// Why a request does not get an ordinary answer.
#[derive(Debug)]
pub enum Refusal {
    /// The whole call fails, in a stream the whole stream.
    Call(Status),
    /// The client shall route anew or try again.
    Region(Box<errorpb::Error>),
    /// A transaction met something at a key.
    Key(Box<kvrpcpb::KeyError>),
    /// The user shall know.
    Text(String),
}

impl From<RegionError> for Refusal {
    fn from(error: RegionError) -> Self {
        Self::Region(Box::new(region_error(&error)))
    }
}

impl From<RequestError> for Refusal {
    fn from(error: RequestError) -> Self {
        Self::Text(error.to_string())
    }
}

impl From<NoRoom> for Refusal {
    fn from(error: NoRoom) -> Self {
        match error {
            NoRoom::Busy => RegionError::ServerIsBusy { reason: error.to_string() }.into(),
            NoRoom::TooLarge { .. } | NoRoom::PlanTooLarge { .. } => Self::Text(error.to_string()),
        }
    }
}

impl From<BadRequest> for Refusal {
    fn from(error: BadRequest) -> Self {
        match error {
            BadRequest::Request(error) => Self::Text(error.for_transactions()),
            BadRequest::Abort(abort) => KeyError::from(abort).into(),
        }
    }
}

impl From<EngineError> for Refusal {
    fn from(error: EngineError) -> Self {
        tracing::error!(%error, "a request failed");
        Self::Text(error.to_string())
    }
}

/// The refusal of a raw read in `region`.
pub fn raw_refusal(error: RawError, region: &Arc<Region>) -> Refusal {
    match error {
        RawError::Request(error) => error.into(),
        RawError::KeyNotInRegion { key } => {
            RegionError::KeyNotInRegion { key, region: region.clone() }.into()
        }
        RawError::Damaged { ref key } => {
            tracing::error!(region = %region.id, key = %LoggedKey(key), "{error}");
            Refusal::Text(error.to_string())
        }
        RawError::NoRoom(error) => error.into(),
        RawError::Interrupted => Refusal::Region(Box::new(deadline_exceeded())),
        RawError::Engine(error) => error.into(),
    }
}

/// The refusal of a transactional command in `region`.
pub fn txn_refusal(error: TxnError, region: &Arc<Region>) -> Refusal {
    match error {
        TxnError::Key(error) => (*error).into(),
        TxnError::Request(error) => Refusal::Text(error.for_transactions()),
        TxnError::KeyNotInRegion { key } => {
            RegionError::KeyNotInRegion { key, region: region.clone() }.into()
        }
        TxnError::NoRoom(error) => error.into(),
        TxnError::Interrupted => Refusal::Region(Box::new(deadline_exceeded())),
        TxnError::Engine(error) => error.into(),
        TxnError::Damaged { ref key, .. } | TxnError::ValueMissing { ref key, .. } => {
            tracing::error!(region = %region.id, key = %LoggedKey(key), "{error}");
            Refusal::Text(format!("{error}, at the stored key {}", LoggedKey(key)))
        }
    }
}

impl From<KeyError> for Refusal {
    fn from(error: KeyError) -> Self {
        Self::Key(Box::new(wire::key_error(&error)))
    }
}

impl From<TsTooLarge> for Refusal {
    fn from(error: TsTooLarge) -> Self {
        // Clients look for the words, in an error that has nothing else.
        let message = error.to_string();
        Self::Region(Box::new(errorpb::Error { message, ..Default::default() }))
    }
}

/// Clients send a stale command again soon, and would wait for seconds after `ServerIsBusy`.
impl From<Fenced> for Refusal {
    fn from(Fenced(region): Fenced) -> Self {
        RegionError::StaleCommand(region).into()
    }
}

impl From<ReadRefused> for Refusal {
    fn from(error: ReadRefused) -> Self {
        match error {
            ReadRefused::Ts(error) => error.into(),
            ReadRefused::Key(error) => (*error).into(),
            ReadRefused::Fenced(error) => error.into(),
        }
    }
}

impl From<SubmitRefused> for Refusal {
    fn from(error: SubmitRefused) -> Self {
        match error {
            SubmitRefused::Ts(error) => error.into(),
            SubmitRefused::Fenced(error) => error.into(),
            SubmitRefused::Busy => RegionError::ServerIsBusy { reason: error.to_string() }.into(),
        }
    }
}

/// Async commits must wait until the region's leader knows what was read under former ones.
pub fn max_ts_not_synced(region: RegionId) -> errorpb::Error {
    errorpb::Error {
        message: format!("region {region}: max timestamp is not synced"),
        max_timestamp_not_synced: Some(errorpb::MaxTimestampNotSynced {}),
        ..Default::default()
    }
}

/// Refuses a call that names another cluster.
pub fn check_cluster(context: &kvrpcpb::Context, cluster: ClusterId) -> Result<(), Refusal> {
    let requested = context.cluster_id;
    let actual = cluster.0;
    if requested == 0 || requested == actual {
        return Ok(());
    }
    let text = format!("cluster id mismatch: the request has {requested}, this is {actual}");
    Err(Refusal::Call(Status::invalid_argument(text)))
}

/// The time that the client gave the command has passed. Clients look for the words.
pub fn deadline_exceeded() -> errorpb::Error {
    const REASON: &str = "deadline is exceeded";
    let busy = errorpb::ServerIsBusy { reason: REASON.to_owned(), ..Default::default() };
    errorpb::Error {
        message: "Deadline is exceeded".to_owned(),
        server_is_busy: Some(busy),
        ..Default::default()
    }
}

/// The error for reads that wait longer here than the client accepts. The client compares the
/// estimate with its threshold, and asks another replica.
pub fn reads_wait(wait: Duration) -> errorpb::Error {
    let wait_ms = wait.as_micros().div_ceil(1_000);
    let estimated_wait_ms = u32::try_from(wait_ms).unwrap_or(u32::MAX);
    let reason = format!("reads wait for {estimated_wait_ms} ms");
    let message = reason.clone();
    let busy = errorpb::ServerIsBusy { reason, estimated_wait_ms, ..Default::default() };
    errorpb::Error { message, server_is_busy: Some(busy), ..Default::default() }
}

/// Somebody has asked for a pause of imports.
pub fn imports_wait(rest: Duration) -> errorpb::Error {
    let backoff_ms = u64::try_from(rest.as_millis()).unwrap_or(u64::MAX);
    let reason = format!("imports stand still for {backoff_ms} ms");
    let message = reason.clone();
    let busy = errorpb::ServerIsBusy { reason, backoff_ms, ..Default::default() };
    errorpb::Error { message, server_is_busy: Some(busy), ..Default::default() }
}

/// The response that says `refusal`; the status if it is not for a response.
pub fn refuse<R: ReplyFields + Default>(refusal: Refusal) -> Result<R, Status> {
    let mut response = R::default();
    match refusal {
        Refusal::Call(status) => return Err(status),
        Refusal::Region(error) => *response.region_error() = Some(*error),
        Refusal::Key(error) => response.set_key_error(*error),
        Refusal::Text(error) => response.set_error_text(error),
    }
    Ok(response)
}

/// The response to an outcome.
pub fn to_response<R: ReplyFields + Default>(outcome: Result<R, Refusal>) -> Result<R, Status> {
    outcome.or_else(refuse)
}
