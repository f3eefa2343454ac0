//! `/debug/pprof/profile?seconds=10&frequency=99&format=svg|pprof|folded`. The defaults are here,
//! the limits in crate `profile`.
//!
//! Without a format the answer is a flame graph, as at TiKV, unless the caller is a tool: TiDB's
//! dashboard names protobuf as the content type, and `go tool pprof` is known by its user agent.

use std::ops::RangeInclusive;

use axum::http::HeaderMap;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, USER_AGENT};
use axum::response::{IntoResponse, Response};
use profile::{Format, ProfileError, Request};
use tokio::sync::oneshot;

use crate::error::HttpError;
use crate::query::Query;

/// TiKV's defaults.
const SECONDS: u32 = 10;
const FREQUENCY: u32 = 99;

pub(super) async fn take(headers: HeaderMap, query: Query) -> Result<Response, HttpError> {
    let request = Request {
        seconds: within(&query, "seconds", profile::SECONDS)?.unwrap_or(SECONDS),
        frequency: within(&query, "frequency", profile::FREQUENCIES)?.unwrap_or(FREQUENCY),
        format: format(&headers, query.text("format")?)?,
    };
    // The receiver goes with a client that leaves, or with the node.
    let (send, receive) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let taken = profile::take(request, &|| !send.is_closed());
        drop(send.send(taken));
    });
    let taken = receive.await.map_err(|_| HttpError::unavailable("the node is stopping"))?;
    let body = taken.map_err(|error| match error {
        ProfileError::Unsupported => HttpError::not_found(error.to_string()),
        ProfileError::Busy | ProfileError::Failed(_) => HttpError::internal(error.to_string()),
    })?;
    let heads = [
        (CONTENT_TYPE, request.format.content_type()),
        (CONTENT_SECURITY_POLICY, "default-src 'none'; style-src 'unsafe-inline'"),
        (CACHE_CONTROL, "no-store"),
    ];
    Ok((heads, body).into_response())
}

fn within(query: &Query, name: &str, range: RangeInclusive<u32>) -> Result<Option<u32>, HttpError> {
    match query.number(name)? {
        Some(number) if !range.contains(&number) => {
            let (least, most) = range.into_inner();
            Err(HttpError::bad_request(format!("{name}: {number} is not from {least} to {most}")))
        }
        number => Ok(number),
    }
}

fn format(headers: &HeaderMap, named: &str) -> Result<Format, HttpError> {
    let begins = |name, text: &str| {
        headers.get(name).is_some_and(|value| value.as_bytes().starts_with(text.as_bytes()))
    };
    let unknown =
        || HttpError::bad_request(format!("format: {named:?} is not svg, pprof or folded"));
    match named {
        "" if begins(CONTENT_TYPE, "application/protobuf") => Ok(Format::Pprof),
        "" if begins(USER_AGENT, "Go-http-client") => Ok(Format::Pprof),
        "" => Ok(Format::FlameGraph),
        _ => Format::named(named).ok_or_else(unknown),
    }
}
