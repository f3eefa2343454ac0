//! Errors as clients see them: a status, a stable code, a sentence, and whether to retry.

use auth::HttpRefusal;
use axum::Json;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use client::{Attempt, ClientError};
use serde::Serialize;
use serde_json::{Value, json};

/// A message may quote the request, which may be large.
const MESSAGE_BYTES_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Code {
    Invalid,
    Unauthenticated,
    Denied,
    NotFound,
    NoRoute,
    Conflict,
    TooOld,
    PreconditionFailed,
    TooLarge,
    Failed,
    Unavailable,
    UnknownOutcome,
}

impl Code {
    pub(crate) fn because(self, message: impl Into<String>) -> ApiError {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        ApiError { code: self, message }
    }

    fn status(self) -> StatusCode {
        match self {
            Self::Invalid => StatusCode::BAD_REQUEST,
            Self::Unauthenticated => StatusCode::UNAUTHORIZED,
            Self::Denied => StatusCode::FORBIDDEN,
            Self::NotFound | Self::NoRoute => StatusCode::NOT_FOUND,
            Self::Conflict => StatusCode::CONFLICT,
            Self::TooOld => StatusCode::GONE,
            Self::PreconditionFailed => StatusCode::PRECONDITION_FAILED,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Failed => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Self::UnknownOutcome => StatusCode::GATEWAY_TIMEOUT,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) code: Code,
    pub(crate) message: String,
}

impl ApiError {
    pub(crate) fn too_old() -> Self {
        Code::TooOld.because("the timestamp is below the GC safe point: its versions are collected")
    }

    pub(crate) fn unavailable(cause: &str) -> Self {
        let state = "the cluster has no majority or is overloaded (see /cluster/health)";
        Code::Unavailable.because(format!("{state}: {cause}"))
    }

    pub(crate) fn json(&self) -> Value {
        let retryable = matches!(self.code, Code::Conflict | Code::TooOld | Code::Unavailable);
        json!({ "error": { "code": self.code, "message": self.message, "retryable": retryable } })
    }
}

/// Refuses a `count` above `limit`. `what` is a plural, such as "bytes in a key".
pub(crate) fn check_limit(count: usize, limit: usize, what: &str) -> Result<(), ApiError> {
    match count <= limit {
        true => Ok(()),
        false => Err(Code::TooLarge.because(format!("too many {what}: the limit is {limit}"))),
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = (self.code.status(), Json(self.json())).into_response();
        if self.code == Code::Unauthenticated {
            let challenge = HeaderValue::from_static(auth::CHALLENGE);
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

impl From<HttpRefusal> for ApiError {
    fn from(refusal: HttpRefusal) -> Self {
        let code = if refusal.may_log_in { Code::Unauthenticated } else { Code::Denied };
        code.because(refusal.message)
    }
}

/// TiKV's protocol carries some causes only as text.
impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> Self {
        use ClientError::{Aborted, GaveUp, Refused, Undetermined, Unreachable};
        let code = match &error {
            Undetermined { .. } => Code::UnknownOutcome,
            Aborted { message } | Refused { message, .. }
                if message.contains("GC life time") || message.contains("GC safe point") =>
            {
                return Self::too_old();
            }
            Refused { call: Attempt::BAD_ID, .. } => Code::Invalid,
            Refused { message, .. } if message.contains("ask for fewer keys") => Code::TooLarge,
            GaveUp { .. } | Unreachable { .. } => return Self::unavailable(&error.to_string()),
            _ if error.may_be_run_again() => Code::Conflict,
            _ => Code::Failed,
        };
        code.because(error.to_string())
    }
}
