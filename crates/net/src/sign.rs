//! Signatures of requests to S3, version 4: pure.
//!
//! A request is signed by its method, path, query, a few headers and its body's digest. All headers
//! that are sent are signed.

use jiff::Timestamp;
use sha2::{Digest, Sha256};

/// Bytes that the hash function works on at once.
const BLOCK: usize = 64;

/// The keys of an account.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    /// The access key id, sent with each request.
    pub id: String,
    /// The secret key, used for signing.
    pub secret: String,
    /// The session token of temporary keys.
    pub token: Option<String>,
}

impl Keys {
    /// Those in the environment. An error is the name of one that is missing.
    pub fn from_environment() -> Result<Self, &'static str> {
        let of = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        Ok(Self {
            id: of("AWS_ACCESS_KEY_ID").ok_or("AWS_ACCESS_KEY_ID")?,
            secret: of("AWS_SECRET_ACCESS_KEY").ok_or("AWS_SECRET_ACCESS_KEY")?,
            token: of("AWS_SESSION_TOKEN"),
        })
    }
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The signed parts of a request.
pub(crate) struct Request<'a> {
    pub(crate) method: &'a str,
    pub(crate) host: &'a str,
    /// Encoded.
    pub(crate) path: &'a str,
    /// Names and values as they are, in the order of names.
    pub(crate) query: &'a [(&'a str, &'a str)],
    /// Further headers, in the order of their names, which are in small letters.
    pub(crate) headers: &'a [(&'a str, &'a str)],
    pub(crate) body: &'a [u8],
}

/// The headers of a request, its signature among them. `time` is seconds since 1970.
pub(crate) fn headers(
    request: &Request<'_>,
    keys: &Keys,
    region: &str,
    time: i64,
) -> Vec<(String, String)> {
    let time =
        Timestamp::from_second(time).unwrap_or_default().strftime("%Y%m%dT%H%M%SZ").to_string();
    let date = &time[..8];
    let digest = to_hex(&Sha256::digest(request.body)[..]);
    let mut headers: Vec<(String, String)> = [("host", request.host)]
        .iter()
        .chain(request.headers)
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    headers.push(("x-amz-content-sha256".to_owned(), digest.clone()));
    headers.push(("x-amz-date".to_owned(), time.clone()));
    headers.extend(keys.token.clone().map(|token| ("x-amz-security-token".to_owned(), token)));
    headers.sort();

    let names: Vec<&str> = headers.iter().map(|(name, _)| &name[..]).collect();
    let names = names.join(";");
    let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
    let query = query(request.query);
    let whole = [request.method, request.path, &query, &lines, &names, &digest].join("\n");
    let scope = format!("{date}/{region}/s3/aws4_request");
    let digest = to_hex(&Sha256::digest(whole.as_bytes())[..]);
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{digest}");
    let mut key = mac(format!("AWS4{}", keys.secret).as_bytes(), date.as_bytes());
    for part in [region, "s3", "aws4_request"] {
        key = mac(&key, part.as_bytes());
    }
    let signature = to_hex(&mac(&key, text.as_bytes()));
    let credential = format!("Credential={}/{scope}", keys.id);
    let value =
        format!("AWS4-HMAC-SHA256 {credential},SignedHeaders={names},Signature={signature}");
    headers.push(("authorization".to_owned(), value));
    headers
}

/// A query as it is sent and signed.
pub(crate) fn query(query: &[(&str, &str)]) -> String {
    let pair = |(name, value): &(&str, &str)| format!("{}={}", encode(name, ""), encode(value, ""));
    query.iter().map(pair).collect::<Vec<_>>().join("&")
}

/// Everything but letters, digits, a few signs and `kept` as `%XX`.
pub(crate) fn encode(text: &str, kept: &str) -> String {
    let is_kept = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    let encoded = text.bytes().map(|byte| match is_kept(byte) || kept.as_bytes().contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    });
    encoded.collect()
}

/// HMAC-SHA256.
fn mac(key: &[u8], message: &[u8]) -> Vec<u8> {
    let mut block = [0; BLOCK];
    match key.len() > BLOCK {
        true => block[..32].copy_from_slice(&Sha256::digest(key)[..]),
        false => block[..key.len()].copy_from_slice(key),
    }
    let padded = |pad: u8| block.map(|byte| byte ^ pad);
    let inner = Sha256::new().chain_update(padded(0x36)).chain_update(message).finalize();
    Sha256::new().chain_update(padded(0x5c)).chain_update(inner).finalize().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in Amazon's description of signatures.
    #[test]
    fn a_known_request_has_the_known_signature() {
        let keys = Keys {
            id: "AKIAIOSFODNN7EXAMPLE".to_owned(),
            secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".to_owned(),
            token: None,
        };
        let request = Request {
            method: "GET",
            host: "examplebucket.s3.amazonaws.com",
            path: "/test.txt",
            query: &[],
            headers: &[("range", "bytes=0-9")],
            body: b"",
        };
        let headers = headers(&request, &keys, "us-east-1", 1_369_353_600);
        let (_, value) = headers.last().expect("it is signed");
        let signature = "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41";
        assert!(value.ends_with(&format!("Signature={signature}")), "{value}");
    }

    #[test]
    fn queries_and_paths_are_encoded() {
        assert_eq!(
            query(&[("list-type", "2"), ("prefix", "a b/ü")]),
            "list-type=2&prefix=a%20b%2F%C3%BC"
        );
        assert_eq!(encode("a/b c", "/"), "a/b%20c");
    }
}
