//! `If-Match` and `If-None-Match`, by RFC 9110, section 13. An entity tag is a commit timestamp.

use axum::http::header::{IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use base::TimeStamp;

use crate::error::{ApiError, Code};
use crate::json::decimal;

pub(crate) fn etag(version: TimeStamp) -> HeaderValue {
    format!("\"{}\"", version.0).try_into().expect("digits are printable")
}

pub(crate) struct Preconditions {
    if_match: Vec<Tag>,
    if_none_match: Vec<Tag>,
}

#[derive(PartialEq, Eq)]
enum Tag {
    Any,
    Version(TimeStamp),
}

impl Preconditions {
    pub(crate) fn of(headers: &HeaderMap) -> Result<Self, ApiError> {
        Ok(Self {
            if_match: tags(headers, IF_MATCH)?,
            if_none_match: tags(headers, IF_NONE_MATCH)?,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.if_match.is_empty() && self.if_none_match.is_empty()
    }

    /// Whether the client has this version already.
    pub(crate) fn is_cached(&self, version: TimeStamp) -> bool {
        matches(&self.if_none_match, version)
    }

    /// `version` is `None` if the key has no value.
    pub(crate) fn check_read(&self, version: Option<TimeStamp>) -> Result<(), ApiError> {
        let holds =
            self.if_match.is_empty() || version.is_some_and(|it| matches(&self.if_match, it));
        if holds { Ok(()) } else { Err(failed("If-Match", version)) }
    }

    pub(crate) fn check_write(&self, version: Option<TimeStamp>) -> Result<(), ApiError> {
        self.check_read(version)?;
        let holds = version.is_none_or(|it| !matches(&self.if_none_match, it));
        if holds { Ok(()) } else { Err(failed("If-None-Match", version)) }
    }
}

fn matches(tags: &[Tag], version: TimeStamp) -> bool {
    tags.contains(&Tag::Any) || tags.contains(&Tag::Version(version))
}

fn failed(header: &str, version: Option<TimeStamp>) -> ApiError {
    let state = version.map_or("no value".to_owned(), |it| format!("the ETag \"{}\"", it.0));
    Code::PreconditionFailed.because(format!("{header} does not hold: the key has {state}"))
}

/// More lenient than the RFC: shells drop the quotes, and a proxy that compresses makes a tag weak.
fn tags(headers: &HeaderMap, name: HeaderName) -> Result<Vec<Tag>, ApiError> {
    let tag = |text: &str| match text.trim() {
        "*" => Some(Tag::Any),
        text => {
            let digits = text.trim_start_matches("W/").trim_matches('"');
            decimal(digits.as_bytes()).map(|ts| Tag::Version(TimeStamp(ts)))
        }
    };
    let lines = headers.get_all(&name).into_iter().map(|line| line.to_str().unwrap_or_default());
    let tags: Option<_> = lines.flat_map(|line| line.split(',')).map(tag).collect();
    tags.ok_or_else(|| Code::Invalid.because(format!("{name} must be *, or ETags of this API")))
}
