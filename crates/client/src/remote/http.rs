//! Requests to the pages of nodes, whose answers are JSON.

use std::time::Duration;

pub use net::http::HttpFailure;
use net::http::{RawAnswer, exchange};
use net::{Dialer, Meant};
use serde_json::Value;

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

impl Answer {
    /// Parses the body as JSON; any other body becomes `null`.
    #[doc(hidden)]
    pub fn of(RawAnswer { status, location, body, .. }: RawAnswer) -> Self {
        Self { status, location, body: serde_json::from_slice(&body).unwrap_or(Value::Null) }
    }
}

/// Why a node does not answer now.
#[doc(hidden)]
pub fn refusal(address: &str, answer: &Answer) -> String {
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
    send(dialer, address, None, (method, path, body), timeout).await.map(Answer::of)
}

/// A method, a path and a body.
#[doc(hidden)]
pub type Asked<'a> = (&'a str, &'a str, Option<&'a Value>);

/// Sends a request to a cluster or a store. A wrong node at the address counts as unreachable.
#[doc(hidden)]
pub async fn request_of(
    dialer: &Dialer,
    (address, meant): (&str, Meant),
    asked: Asked<'_>,
    timeout: Duration,
) -> Result<RawAnswer, HttpFailure> {
    let absent = |cause| HttpFailure::Unreachable { address: address.to_owned(), cause };
    // An earlier release takes any request. A placement driver of TiKV tells no identity.
    let check = async || {
        let status = match request_over(dialer, address, "GET", "/status", None, timeout).await {
            Ok(status) => status.body,
            Err(HttpFailure::Unreachable { cause, .. } | HttpFailure::Lost { cause, .. }) => {
                return Err(absent(cause));
            }
        };
        let ids = status["cluster_id"].as_u64().zip(status["store_id"].as_u64());
        ids.map_or(Ok(()), |(cluster, store)| meant.check(cluster, store)).map_err(absent)
    };
    let only_looks = asked.0 == "GET";
    if !only_looks {
        check().await?;
    }
    let answer = send(dialer, address, Some(meant), asked, timeout).await?;
    if answer.status == Meant::REFUSED {
        return Err(absent(serde_json::from_slice(&answer.body).unwrap_or_default()));
    }
    if only_looks && !answer.is_confirmed && answer.status < 300 {
        check().await?;
    }
    Ok(answer)
}

async fn send(
    dialer: &Dialer,
    address: &str,
    meant: Option<Meant>,
    (method, path, body): Asked<'_>,
    timeout: Duration,
) -> Result<RawAnswer, HttpFailure> {
    let body = body.map(Value::to_string).unwrap_or_default();
    let meant = meant.map(|meant| format!("{}: {meant}\r\n", Meant::HEADER)).unwrap_or_default();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n{meant}\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    exchange(dialer, address, &head, body.as_bytes(), timeout).await
}

/// A user's text as one segment of a path.
#[doc(hidden)]
pub fn segment(text: &str) -> String {
    let escaped = |byte: u8| match byte {
        b'-' | b'_' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(escaped).collect()
}
