//! One HTTP request a connection. Answers have a length or come in chunks. The client's side, with
//! its connect timeout and the size limit of responses.

use std::io::ErrorKind;
use std::time::Duration;

use httparse::Status::Complete;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{Dialer, Meant};

/// How long opening a connection may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The largest answer: ten thousand regions take a few MiB.
const ANSWER_BYTES_MAX: u64 = 256 << 20;

/// The headers of an answer; hyper has the same limit.
const HEADERS_MAX: usize = 100;

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HttpFailure {
    /// The request was not sent.
    #[error("cannot reach {address}: {cause}")]
    Unreachable {
        /// The server's address.
        address: String,
        /// The underlying error.
        cause: String,
    },
    /// The request was sent, and its outcome is unknown.
    #[error("{address} gave no answer: {cause}")]
    Lost {
        /// The server's address.
        address: String,
        /// The underlying error.
        cause: String,
    },
}

/// An answer as it came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawAnswer {
    /// 200 and the like.
    pub status: u16,
    /// Where a redirect leads to.
    pub location: Option<String>,
    /// The answer has the header of [`Meant`]. Earlier releases never send the header.
    pub is_confirmed: bool,
    /// The body.
    pub body: Vec<u8>,
}

/// Sends a request that is written already, head and body. The head must ask for the connection to
/// be closed, and gets the dialer's credential.
pub async fn exchange(
    dialer: &Dialer,
    address: &str,
    head: &str,
    body: &[u8],
    timeout: Duration,
) -> Result<RawAnswer, HttpFailure> {
    let unreachable =
        |cause: String| HttpFailure::Unreachable { address: address.to_owned(), cause };
    // The time of the name server is no part of a connection's.
    crate::lookup::addresses(address).await.map_err(|error| unreachable(error.to_string()))?;
    let connecting = tokio::time::timeout(CONNECT_TIMEOUT, dialer.stream(address)).await;
    let stream = connecting.map_err(|_| unreachable("no answer in time".to_owned()))?;
    let mut stream = stream.map_err(|error| unreachable(error.to_string()))?;

    let exchange = async {
        // Together: a server that refuses by the head, and closes, resets a body that comes later.
        stream.write_all(&[&signed(dialer, head), body].concat()).await?;
        stream.flush().await?;
        let mut bytes = Vec::new();
        match stream.take(ANSWER_BYTES_MAX).read_to_end(&mut bytes).await {
            // Not every server ends TLS before it closes. The length reveals a truncated answer.
            Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error),
            _ => Ok(bytes),
        }
    };
    let lost = |cause: String| HttpFailure::Lost { address: address.to_owned(), cause };
    let answered = tokio::time::timeout(timeout, exchange).await;
    let bytes = answered.map_err(|_| lost("the time is over".to_owned()))?;
    let bytes = bytes.map_err(|error| match error.kind() {
        // TLS ended before anything was taken, as where the certificate is refused.
        ErrorKind::InvalidData => unreachable(error.to_string()),
        _ => lost(error.to_string()),
    })?;
    read(&bytes).ok_or_else(|| lost(why_unread(&bytes).to_owned()))
}

fn why_unread(bytes: &[u8]) -> &'static str {
    match bytes {
        [] => "the connection was closed, as by a node that stops",
        _ if bytes.starts_with(b"HTTP/") => "the answer is cut off",
        _ => "what came is no HTTP",
    }
}

fn signed(dialer: &Dialer, head: &str) -> Vec<u8> {
    match (dialer.credential().get(), head.split_once("\r\n")) {
        (Some(value), Some((line, rest))) => {
            [line.as_bytes(), b"\r\nauthorization: ", value.as_bytes(), b"\r\n", rest.as_bytes()]
                .concat()
        }
        _ => head.into(),
    }
}

/// Takes an answer apart. `None` if the answer is no HTTP, or is cut off.
fn read(bytes: &[u8]) -> Option<RawAnswer> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Response::new(&mut headers);
    let Complete(end) = head.parse(bytes).ok()? else { return None };
    let header = |name: &str| {
        let found = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        std::str::from_utf8(found?.value).ok()
    };
    let rest = &bytes[end..];
    let body = match (header("transfer-encoding"), header("content-length")) {
        (Some(coding), _) if coding.eq_ignore_ascii_case("chunked") => unchunk(rest)?,
        (_, Some(length)) => rest.get(..length.parse().ok()?)?.to_vec(),
        (_, None) => rest.to_vec(),
    };
    let (location, is_confirmed) =
        (header("location").map(str::to_owned), header(Meant::HEADER).is_some());
    Some(RawAnswer { status: head.code?, location, is_confirmed, body })
}

fn unchunk(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let Complete((start, size)) = httparse::parse_chunk_size(rest).ok()? else { return None };
        if size == 0 {
            return Some(body);
        }
        let (chunk, after) = rest[start..].split_at_checked(size.try_into().ok()?)?;
        body.extend_from_slice(chunk);
        rest = after.strip_prefix(b"\r\n")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_taken_apart() {
        let plain = b"HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":1}";
        let answer = read(plain).expect("it is HTTP");
        assert_eq!((answer.status, &answer.body[..]), (200, &b"{\"a\":1}"[..]));
        let chunked = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n\
                        3\r\n{\"a\r\n4\r\n\":1}\r\n0\r\n\r\n";
        assert_eq!(read(chunked).expect("it is HTTP").body, b"{\"a\":1}");
        let moved = b"HTTP/1.1 307 Temporary Redirect\r\nlocation: http://x:1/pd\r\n\r\n";
        assert_eq!(read(moved).expect("it is HTTP").location.as_deref(), Some("http://x:1/pd"));
    }

    #[test]
    fn a_lost_connection_is_not_taken_for_another_protocol() {
        assert!(why_unread(b"").contains("closed"));
        assert!(why_unread(b"HTTP/1.1 200 OK\r\nContent-Le").contains("cut off"));
        assert!(why_unread(b"SSH-2.0-OpenSSH").contains("no HTTP"));
    }

    #[test]
    fn a_truncated_answer_is_refused() {
        let whole = b"HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":1}";
        assert!((0..whole.len()).all(|cut| read(&whole[..cut]).is_none()));
        let chunked =
            b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\n{\"a\r\n0\r\n\r\n";
        assert!((0..chunked.len() - 2).all(|cut| read(&chunked[..cut]).is_none()));
    }
}
