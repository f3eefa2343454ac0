//! The routes, with their names and parameters.

use axum::http::header::{ALLOW, CONTENT_ENCODING, CONTENT_RANGE, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;

use crate::error::{ApiError, Code};
use crate::query::unescape;

pub(crate) const ROOT: &str = "/api/v1/";

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Get(Bytes),
    Put(Bytes),
    Delete(Bytes),
    Scan,
    Versions,
    Read,
    Commit,
    Outcome,
    Watch,
    OpenApi,
}

/// Why a request has no route.
pub(crate) enum Unknown {
    Path,
    Method { allowed: &'static str },
    Key(ApiError),
}

impl Route {
    pub(crate) fn of(method: &Method, path: &str) -> Result<Self, Unknown> {
        let path = path.strip_prefix(ROOT).ok_or(Unknown::Path)?;
        if let Some(key) = path.strip_prefix("kv/") {
            let key = unescape(key).map_err(Unknown::Key)?;
            return match *method {
                Method::GET | Method::HEAD => Ok(Self::Get(key)),
                Method::PUT => Ok(Self::Put(key)),
                Method::DELETE => Ok(Self::Delete(key)),
                _ => Err(Unknown::Method { allowed: "GET, HEAD, PUT, DELETE" }),
            };
        }
        let (allowed, route) = match path {
            "kv" => ("GET", Self::Scan),
            "versions" => ("GET", Self::Versions),
            "read" => ("POST", Self::Read),
            "commit" => ("POST", Self::Commit),
            "outcome" => ("POST", Self::Outcome),
            "watch" => ("GET", Self::Watch),
            "openapi.json" => ("GET", Self::OpenApi),
            _ => return Err(Unknown::Path),
        };
        if method == allowed { Ok(route) } else { Err(Unknown::Method { allowed }) }
    }

    pub(crate) fn parameters(&self) -> &'static [&'static str] {
        match self {
            Self::Get(_) => &["at", "keyspace"],
            Self::Scan => &[
                "prefix",
                "start",
                "end",
                "limit",
                "reverse",
                "keys_only",
                "at",
                "cursor",
                "keyspace",
            ],
            Self::Versions => &["key", "keyspace"],
            Self::Watch => &["prefix", "from", "keyspace"],
            _ => &["keyspace"],
        }
    }

    /// Refuses headers that would change the meaning of a write, and that the route would ignore.
    pub(crate) fn check_headers(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        let unsupported = match self {
            Self::Put(_) => &[CONTENT_ENCODING, CONTENT_RANGE][..],
            Self::Commit => &[CONTENT_ENCODING, CONTENT_RANGE, IF_MATCH, IF_NONE_MATCH],
            _ => &[],
        };
        match unsupported.iter().find(|name| headers.contains_key(*name)) {
            Some(name) => Err(Code::Invalid.because(format!("this route takes no header {name}"))),
            None => Ok(()),
        }
    }

    /// The key in the path; empty if there is none.
    pub(crate) fn key(&self) -> &[u8] {
        match self {
            Self::Get(key) | Self::Put(key) | Self::Delete(key) => key,
            _ => &[],
        }
    }

    /// For the audit log, which holds no keys.
    pub(crate) fn name(&self) -> &'static str {
        self.names().0
    }

    /// For metrics and the slow log.
    pub(crate) fn label(&self) -> &'static str {
        self.names().1
    }

    fn names(&self) -> (&'static str, &'static str) {
        match self {
            Self::Get(_) => ("GET /api/v1/kv/", "get"),
            Self::Put(_) => ("PUT /api/v1/kv/", "put"),
            Self::Delete(_) => ("DELETE /api/v1/kv/", "delete"),
            Self::Scan => ("GET /api/v1/kv", "scan"),
            Self::Versions => ("GET /api/v1/versions", "versions"),
            Self::Read => ("POST /api/v1/read", "read"),
            Self::Commit => ("POST /api/v1/commit", "commit"),
            Self::Outcome => ("POST /api/v1/outcome", "outcome"),
            Self::Watch => ("GET /api/v1/watch", "watch"),
            Self::OpenApi => ("GET /api/v1/openapi.json", "other"),
        }
    }
}

impl Unknown {
    pub(crate) fn response(&self) -> Response {
        match self {
            Self::Path => Code::NoRoute
                .because("no such path: /api/v1/openapi.json lists all")
                .into_response(),
            Self::Method { allowed } => {
                let error = Code::NoRoute.because(format!("this path takes only {allowed}"));
                (StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, *allowed)], error).into_response()
            }
            Self::Key(error) => error.clone().into_response(),
        }
    }
}
