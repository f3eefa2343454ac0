//! The last touches to the status of a refused call. Truncates long error messages, and sets the
//! status code for an etcd request that is too large.

use hyper::Uri;
use hyper::header::{HeaderMap, HeaderValue};
use proto::is_of_etcd;
use tonic::Status;

/// The gRPC status of a call that is not served.
const UNIMPLEMENTED: &str = "12";

/// So much of its name goes into the answer. Real ones are shorter.
const CALL_NAME_MAX: usize = 256;

/// The longest text of a refusal, escaped. It travels in the head of the answer, and clients end
/// the call, or the whole connection, when a head is longer than 8 to 64 KiB.
const REFUSAL_BYTES_MAX: usize = 4 << 10;

/// Ends a text that was cut.
const ELLIPSIS: &[u8] = b"...";

/// tonic refuses a message that is too large as OUT_OF_RANGE, in these words, and Go's gRPC as
/// RESOURCE_EXHAUSTED.
const TOO_LARGE: &str = "decoded%20message%20length%20too%20large";
const RESOURCE_EXHAUSTED: HeaderValue = HeaderValue::from_static("8");

/// Mends the head of the answer to `call`.
pub fn complete(call: &Uri, headers: &mut HeaderMap) {
    let Some(code) = headers.get(Status::GRPC_STATUS) else { return };
    let reason = headers.get(Status::GRPC_MESSAGE).and_then(|it| it.to_str().ok()).unwrap_or("");
    if code == UNIMPLEMENTED && reason.is_empty() {
        headers.insert(Status::GRPC_MESSAGE, unserved(call));
    } else if is_of_etcd(call.path()) && reason.contains(TOO_LARGE) {
        headers.insert(Status::GRPC_STATUS, RESOURCE_EXHAUSTED);
    }
    if let Some(text) = headers.get_mut(Status::GRPC_MESSAGE) {
        shorten(text);
    }
}

/// The error message for an unimplemented call. Names the call, for the client's log, and is
/// escaped as gRPC requires.
fn unserved(call: &Uri) -> HeaderValue {
    let mut text = String::from("unimplemented: ");
    for byte in call.path().bytes().take(CALL_NAME_MAX) {
        match byte {
            b' '..=b'~' if byte != b'%' => text.push(char::from(byte)),
            _ => text.push_str(&format!("%{byte:02X}")),
        }
    }
    HeaderValue::try_from(text).expect("all of it is printable")
}

/// Cuts the end off a text that is too long, between two characters: not within an escaped byte
/// (`%0A`), and not before a byte that continues a character of UTF-8 (`%80` to `%BF`).
fn shorten(text: &mut HeaderValue) {
    let bytes = text.as_bytes();
    if bytes.len() <= REFUSAL_BYTES_MAX {
        return;
    }
    let kept = &bytes[..REFUSAL_BYTES_MAX - ELLIPSIS.len()];
    let mut end = kept.len()
        - kept.iter().rev().take(2).position(|byte| *byte == b'%').map_or(0, |at| at + 1);
    while end >= 3 && matches!(bytes[end..], [b'%', b'8' | b'9' | b'A' | b'B', ..]) {
        end -= 3;
    }
    let short = [&kept[..end], ELLIPSIS].concat();
    *text = HeaderValue::from_bytes(&short).expect("a part of a value and three dots are one");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_stays_and_a_large_message_of_etcd_gets_the_code_of_go() {
        let too_large = "Error, decoded message length too large: found 9 bytes";
        let complete = |path: &str, status: Status| {
            let mut headers = HeaderMap::new();
            status.add_header(&mut headers).unwrap();
            complete(&path.parse().unwrap(), &mut headers);
            let status = Status::from_header_map(&headers).unwrap();
            format!("{:?} {}", status.code(), status.message())
        };
        assert_eq!(
            complete("/a/B", Status::unimplemented("")),
            "Unimplemented unimplemented: /a/B"
        );
        assert_eq!(complete("/a/B", Status::unimplemented("why")), "Unimplemented why");
        for (path, code) in [("/etcdserverpb.KV/Put", "ResourceExhausted"), ("/a/B", "OutOfRange")]
        {
            assert!(complete(path, Status::out_of_range(too_large)).starts_with(code));
        }
    }

    #[test]
    fn the_name_of_an_unserved_call_is_escaped_and_bounded() {
        let text = |path: &str| unserved(&path.parse().unwrap()).to_str().unwrap().to_owned();
        assert_eq!(text("/pdpb.PD/SyncRegions"), "unimplemented: /pdpb.PD/SyncRegions");
        assert_eq!(text("/a%0a/b?c"), "unimplemented: /a%250a/b");
        assert_eq!(text(&"/a".repeat(1_000)).len(), "unimplemented: ".len() + CALL_NAME_MAX);
    }

    #[test]
    fn a_long_refusal_is_cut_between_bytes() {
        let short = |text: String| {
            let mut value = HeaderValue::try_from(text).unwrap();
            shorten(&mut value);
            value.to_str().unwrap().to_owned()
        };
        let longest = "a".repeat(REFUSAL_BYTES_MAX);
        assert_eq!(short(longest.clone()), longest);
        for before in 0..3 {
            let text = short("a".repeat(before) + &"%0A".repeat(REFUSAL_BYTES_MAX));
            let bytes = text.strip_suffix("...").expect("it shows that it was cut").len() - before;
            assert!(bytes % 3 == 0 && text.len() > REFUSAL_BYTES_MAX - 3, "{before}: {bytes}");
            assert!(text.len() <= REFUSAL_BYTES_MAX);
        }
    }
}
