//! A bucket of S3, or of a server that speaks as S3 does: the few calls that backups need, each on
//! a connection of its own.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::http::{HttpFailure, RawAnswer, exchange};
use crate::sign::{self, Request};
use crate::{CertificateFiles, Certificates, Dialer, Use, host_and_port};

pub use crate::sign::Keys;

/// Tries of one request, and the first wait between two; each is twice the last.
const TRIES: u32 = 5;
const FIRST_WAIT: Duration = Duration::from_millis(200);

/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Where systems keep the certificates of authorities that everybody trusts.
const AUTHORITIES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Where a bucket is, and how to write to it.
#[derive(Clone)]
pub struct BucketSettings {
    /// The bucket.
    pub name: String,
    /// The prefix of all object names; a slash follows.
    pub prefix: String,
    /// The server's URL. Defaults to Amazon's endpoint for the region.
    pub endpoint: Option<String>,
    /// The region, as named in signatures.
    pub region: String,
    /// Credentials for reads and writes.
    pub keys: Keys,
    /// The bucket's name stands in the path, and not before the server's.
    pub in_path: bool,
    /// Headers of uploads, such as `x-amz-storage-class`; names in small letters.
    pub headers: Vec<(&'static str, String)>,
}

/// The objects of a bucket with a prefix.
pub struct Bucket {
    settings: BucketSettings,
    dialer: Dialer,
    /// With its port, for the connection; as it is signed, for the request.
    address: String,
    host: String,
    /// Before each object's name: a slash, perhaps the bucket's name.
    root: String,
}

/// Why something was not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// There is no such object.
    #[error("it is missing")]
    Missing,
    /// An error of the server or the network.
    #[error("{0}")]
    Failed(String),
}

impl From<HttpFailure> for BucketError {
    fn from(failure: HttpFailure) -> Self {
        Self::Failed(failure.to_string())
    }
}

impl Bucket {
    /// The way to a bucket. Nothing is sent yet.
    pub fn open(settings: BucketSettings) -> Result<Self, BucketError> {
        let BucketSettings { name, endpoint, region, in_path, .. } = &settings;
        let server = endpoint.clone().unwrap_or_else(|| format!("s3.{region}.amazonaws.com"));
        let is_secret = !server.starts_with("http://");
        let dialer = if is_secret { Dialer::new(Some(authorities()?)) } else { Dialer::default() };
        let server = host_and_port(&server);
        let (host, root) = match in_path {
            true => (server.to_owned(), format!("/{name}/")),
            false => (format!("{name}.{server}"), "/".to_owned()),
        };
        let port = if is_secret { 443 } else { 80 };
        let has_port = host.rsplit(':').next().is_some_and(|port| port.parse::<u16>().is_ok());
        let address = if has_port { host.clone() } else { format!("{host}:{port}") };
        Ok(Self { settings, dialer, address, host, root })
    }

    /// Whether there is an object with the prefix.
    pub async fn has_any(&self) -> Result<bool, BucketError> {
        let prefix = self.key("");
        let query = [("list-type", "2"), ("max-keys", "1"), ("prefix", &prefix[..])];
        let answer = self.ask("GET", None, &query, &[], b"").await?;
        Ok(element(&String::from_utf8_lossy(&answer), "Key").is_some())
    }

    /// Writes an object.
    pub async fn write(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        let headers = self.settings.headers.iter().map(|(name, value)| (*name, &value[..]));
        let headers: Vec<_> = headers.collect();
        self.ask("PUT", Some(name), &[], &headers, bytes).await.map(drop)
    }

    /// Removes an object, if that can be done.
    pub async fn remove(&self, name: &str) {
        let _ = self.ask("DELETE", Some(name), &[], &[], b"").await;
    }

    /// A whole object.
    pub async fn read(&self, name: &str) -> Result<Vec<u8>, BucketError> {
        self.ask("GET", Some(name), &[], &[], b"").await
    }

    /// A part of an object; less if that ends before.
    pub async fn read_part(&self, name: &str, part: Range<u64>) -> Result<Vec<u8>, BucketError> {
        assert!(!part.is_empty(), "{name}: a part of nothing");
        let range = format!("bytes={}-{}", part.start, part.end - 1);
        self.ask("GET", Some(name), &[], &[("range", &range)], b"").await
    }

    /// The name of an object in the bucket.
    fn key(&self, name: &str) -> String {
        match &self.settings.prefix[..] {
            "" => name.to_owned(),
            prefix => format!("{prefix}/{name}"),
        }
    }

    /// Sends a request until it is answered by something else than trouble that passes. Returns the
    /// body of a good answer.
    async fn ask(
        &self,
        method: &str,
        object: Option<&str>,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Vec<u8>, BucketError> {
        let path = match object {
            Some(name) => format!("{}{}", self.root, self.key(name)),
            None => self.root.clone(),
        };
        let path = sign::encode(&path, "/");
        let request = Request { method, host: &self.host, path: &path, query, headers, body };
        let mut tries = 1;
        let mut wait = FIRST_WAIT;
        let answer = loop {
            let head = self.head(&request);
            let answer = exchange(&self.dialer, &self.address, &head, body, TIMEOUT).await;
            let passes = !matches!(&answer, Ok(answer) if answer.status < 500);
            if !passes || tries == TRIES {
                break answer?;
            }
            tokio::time::sleep(wait).await;
            (tries, wait) = (tries + 1, wait * 2);
        };
        match answer.status {
            200..300 => Ok(answer.body),
            404 if says(&answer).contains("NoSuchKey") => Err(BucketError::Missing),
            _ => Err(BucketError::Failed(says(&answer))),
        }
    }

    /// The signed head of a request, as of now.
    fn head(&self, request: &Request<'_>) -> String {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let time = i64::try_from(since.as_secs()).unwrap_or(i64::MAX);
        let BucketSettings { keys, region, .. } = &self.settings;
        let headers = sign::headers(request, keys, region, time);
        let lines = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n"));
        let query = match request.query {
            [] => String::new(),
            query => format!("?{}", sign::query(query)),
        };
        format!(
            "{} {}{query} HTTP/1.1\r\n{}connection: close\r\ncontent-length: {}\r\n\r\n",
            request.method,
            request.path,
            lines.collect::<String>(),
            request.body.len()
        )
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.settings.name, self.key(""))
    }
}

/// Loads the certificate authorities trusted by this machine.
fn authorities() -> Result<Certificates, BucketError> {
    let given = std::env::var("SSL_CERT_FILE").ok();
    let known = AUTHORITIES.iter().find(|path| Path::new(path).exists());
    let ca = given.or_else(|| known.map(|path| (*path).to_owned()));
    let failed = |why: String| BucketError::Failed(why);
    let none = "this machine has no list of certificate authorities: SSL_CERT_FILE names one";
    let ca = ca.ok_or_else(|| failed(none.to_owned()))?.into();
    Certificates::open(CertificateFiles { ca, own: None }, Use::Client)
        .map_err(|error| failed(error.to_string()))
}

/// The error message of a failed request.
fn says(answer: &RawAnswer) -> String {
    let text = String::from_utf8_lossy(&answer.body);
    match (element(&text, "Code"), element(&text, "Message")) {
        (Some(code), Some(message)) => format!("{code}: {message}"),
        (Some(code), None) => code.to_owned(),
        _ => format!("the server answers with status {}", answer.status),
    }
}

/// The content of the first XML element with this name.
fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    Some(rest.split_once(&format!("</{name}>"))?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(endpoint: Option<&str>, in_path: bool, prefix: &str) -> Bucket {
        let keys = Keys { id: "id".to_owned(), secret: "secret".to_owned(), token: None };
        let settings = BucketSettings {
            name: "b".to_owned(),
            prefix: prefix.to_owned(),
            endpoint: endpoint.map(str::to_owned),
            region: "r".to_owned(),
            keys,
            in_path,
            headers: Vec::new(),
        };
        Bucket::open(settings).expect("nothing is sent")
    }

    #[test]
    fn the_name_of_a_bucket_stands_in_the_path_or_before_the_server() {
        let own = opened(Some("http://127.0.0.1:9000"), true, "a/b");
        assert_eq!((&own.address[..], &own.host[..]), ("127.0.0.1:9000", "127.0.0.1:9000"));
        assert_eq!((&own.root[..], own.key("x")), ("/b/", "a/b/x".to_owned()));
        let other = opened(Some("http://s3.example"), false, "");
        assert_eq!((&other.address[..], &other.host[..]), ("b.s3.example:80", "b.s3.example"));
        assert_eq!((&other.root[..], other.to_string()), ("/", "s3://b/".to_owned()));
    }
}
