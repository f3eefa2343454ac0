//! A request that is not answered with what it asked for: a status, and a JSON string that says
//! why.

use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use node::pd::host::{HostError, NotPlacementLeader};
use placement::PlacementError;
use proto::pdpb::ErrorType;

const NOT_BOOTSTRAPPED: &str = "[PD:cluster:ErrNotBootstrapped]TiKV cluster not bootstrapped, \
                                please start TiKV first";

/// The answer.
#[derive(Debug)]
pub(super) struct HttpError {
    status: StatusCode,
    text: String,
}

impl HttpError {
    /// The request makes no sense.
    pub(super) fn bad_request(text: impl Into<String>) -> Self {
        Self { status: StatusCode::BAD_REQUEST, text: text.into() }
    }

    /// There is no such thing.
    pub(super) fn not_found(text: impl Into<String>) -> Self {
        Self { status: StatusCode::NOT_FOUND, text: text.into() }
    }

    /// The request makes sense, and is refused as things are.
    pub(super) fn forbidden(text: impl Into<String>) -> Self {
        Self { status: StatusCode::FORBIDDEN, text: text.into() }
    }

    /// The thing is there, but cannot be used like this.
    pub(super) fn method(text: impl Into<String>) -> Self {
        Self { status: StatusCode::METHOD_NOT_ALLOWED, text: text.into() }
    }

    /// The request is for another node.
    pub(super) fn misdirected(text: String) -> Self {
        Self { status: StatusCode::MISDIRECTED_REQUEST, text }
    }

    /// Not now.
    pub(super) fn unavailable(text: impl Into<String>) -> Self {
        Self { status: StatusCode::SERVICE_UNAVAILABLE, text: text.into() }
    }

    /// The request was forwarded, and its outcome is unknown.
    pub(super) fn bad_gateway(text: impl Into<String>) -> Self {
        Self { status: StatusCode::BAD_GATEWAY, text: text.into() }
    }

    /// It should work, and does not.
    pub(super) fn internal(text: impl Into<String>) -> Self {
        Self { status: StatusCode::INTERNAL_SERVER_ERROR, text: text.into() }
    }
}

impl IntoResponse for HttpError {
    /// Ends in a newline, as PD's pages do: a tool looks at the end of the text.
    fn into_response(self) -> Response {
        let text = serde_json::Value::String(self.text).to_string() + "\n";
        (self.status, [(CONTENT_TYPE, "application/json")], text).into_response()
    }
}

impl From<NotPlacementLeader> for HttpError {
    fn from(_: NotPlacementLeader) -> Self {
        // Clients look for the last two words.
        Self::unavailable("[PD:apiutil:ErrRedirectNoLeader]there is no leader")
    }
}

impl From<PlacementError> for HttpError {
    fn from(error: PlacementError) -> Self {
        let text = error.to_string();
        match error {
            // TiDB Operator waits if the text ends like this. PD uses status 500 here; with 503,
            // PD's clients and `pontoon ctl` retry.
            PlacementError::NotBootstrapped => Self::unavailable(NOT_BOOTSTRAPPED),
            PlacementError::Refused { kind: ErrorType::EntryNotFound, .. } => Self::not_found(text),
            PlacementError::Refused { kind: ErrorType::StoreTombstone, .. } => {
                Self { status: StatusCode::GONE, text }
            }
            PlacementError::Refused { kind: ErrorType::DuplicatedEntry, .. } => {
                Self { status: StatusCode::CONFLICT, text }
            }
            PlacementError::Refused { .. } | PlacementError::Invalid { .. } => {
                Self::bad_request(text)
            }
            PlacementError::ClusterMismatch { .. } | PlacementError::BadRow { .. } => {
                Self::internal(text)
            }
        }
    }
}

impl From<HostError> for HttpError {
    fn from(error: HostError) -> Self {
        match error {
            HostError::NotLeader(error) => error.into(),
            HostError::Placement(error) => error.into(),
            HostError::Region(_) => Self::unavailable(error.to_string()),
            HostError::Engine(_) | HostError::Index(_) => Self::internal(error.to_string()),
        }
    }
}
