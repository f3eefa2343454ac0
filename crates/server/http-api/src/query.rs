//! Percent-encoded paths and query parameters. They are bytes, not text, as keys are.

use std::borrow::Cow;

use base::{Readable, TimeStamp};
use bytes::Bytes;

use crate::error::{ApiError, Code};
use crate::json::decimal;

/// Decodes `text`, and refuses a `%` that begins no escape.
pub(crate) fn unescape(text: &str) -> Result<Bytes, ApiError> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        let rule = "in a URL, two hexadecimal digits follow each %: write % itself as %25";
        return Err(Code::Invalid.because(rule));
    }
    Ok(Cow::from(percent_encoding::percent_decode_str(text)).into_owned().into())
}

/// The parameters of a request.
pub(crate) struct Query(Vec<(&'static str, Bytes)>);

impl Query {
    /// Refuses parameters that are not `known`, or are given twice.
    pub(crate) fn parse(text: &str, known: &[&'static str]) -> Result<Self, ApiError> {
        let mut query = Self(Vec::new());
        for parameter in text.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            let Some(name) = known.iter().find(|known| **known == name) else {
                let known = known.join(", ");
                let message = format!("unknown parameter {name:?}: this route takes {known}");
                return Err(Code::Invalid.because(message));
            };
            if query.bytes(name).is_some() {
                return Err(Code::Invalid.because(format!("the parameter {name} is given twice")));
            }
            query.0.push((name, unescape(&value.replace('+', " "))?));
        }
        Ok(query)
    }

    pub(crate) fn bytes(&self, name: &str) -> Option<Bytes> {
        self.0.iter().find(|(given, _)| *given == name).map(|(_, value)| value.clone())
    }

    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, ApiError> {
        self.bytes(name).map(|value| number(name, &value)).transpose()
    }

    pub(crate) fn timestamp(&self, name: &str) -> Result<Option<TimeStamp>, ApiError> {
        Ok(self.number(name)?.map(TimeStamp))
    }

    pub(crate) fn flag(&self, name: &str) -> Result<bool, ApiError> {
        match self.bytes(name).as_deref() {
            None | Some(b"false") => Ok(false),
            Some(b"true" | b"") => Ok(true),
            Some(other) => Err(expected(name, "true or false", other)),
        }
    }
}

/// The number in the parameter or header `name`.
pub(crate) fn number(name: &str, value: &[u8]) -> Result<u64, ApiError> {
    decimal(value).ok_or_else(|| expected(name, "a decimal number of at most 64 bits", value))
}

fn expected(name: &str, what: &str, value: &[u8]) -> ApiError {
    Code::Invalid.because(format!("{name} must be {what}, not \"{}\"", Readable::new(value)))
}
