//! Requests to the pages of nodes, whose answers are JSON.

use std::time::Duration;

use net::Dialer;
use net::http::{RawAnswer, exchange};
use serde_json::Value;

pub use net::http::HttpFailure;

/// An answer.
#[derive(Clone, Debug)]
pub struct Answer {
    /// 200 and the like.
    pub status: u16,
    /// Where a redirect leads to.
    pub location: Option<String>,
    /// The body; null if it is no JSON.
    pub body: Value,
}

/// Why a node does not answer now.
pub(crate) fn refusal(address: &str, answer: &Answer) -> String {
    let why = answer.body.as_str().unwrap_or("it does not say why");
    format!("{address}: {why}")
}

/// Sends one request to `host:port` and waits for the answer for at most `timeout`.
pub async fn request(
    address: &str,
    method: &str,
    path: &str,
    body: Option<&Value>,
    timeout: Duration,
) -> Result<Answer, HttpFailure> {
    request_over(&Dialer::default(), address, method, path, body, timeout).await
}

/// The same to a node that may speak TLS.
pub async fn request_over(
    dialer: &Dialer,
    address: &str,
    method: &str,
    path: &str,
    body: Option<&Value>,
    timeout: Duration,
) -> Result<Answer, HttpFailure> {
    let body = body.map(Value::to_string).unwrap_or_default();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    let answer = exchange(dialer, address, &head, body.as_bytes(), timeout).await?;
    let RawAnswer { status, location, body } = answer;
    Ok(Answer { status, location, body: serde_json::from_slice(&body).unwrap_or(Value::Null) })
}

/// A user's text as one segment of a path.
pub(crate) fn segment(text: &str) -> String {
    let escaped = |byte: u8| match byte {
        b'-' | b'_' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(escaped).collect()
}
