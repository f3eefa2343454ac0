//! The only addresses and paths that requests name: a folder of the test, and a server of the test
//! that offers this folder as a bucket.
//!
//! A node connects to the addresses in requests and opens their paths. So a text is made up only
//! for a field that is known to be no place, and a bucket always has an endpoint and keys: without
//! these a node would turn to the provider's servers.

use std::path::{Path, PathBuf};

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use proto::backup::storage_backend::Backend;
use proto::backup::{AzureBlobStorage, Local, Noop, S3, StorageBackend};
use tokio::task::JoinHandle;

use crate::requests::values::Dice;

const BUCKET: &str = "shelf";

/// Parts of the names of fields that hold an address or a path.
const PLACES: [&str; 11] = [
    "addr",
    "url",
    "endpoint",
    "host",
    "remote",
    "metric-storage",
    "path",
    "dir",
    "file",
    "folder",
    "profile",
];

/// Messages that name a server or an account. They are left out, except as [`Places::backend`]
/// makes them.
pub const FOREIGN: [&str; 8] = [
    ".backup.S3",
    ".backup.GCS",
    ".backup.AzureBlobStorage",
    ".backup.CloudDynamic",
    ".backup.Bucket",
    ".backup.HDFS",
    ".backup.Local",
    ".encryptionpb.MasterKeyKms",
];

pub fn is_place(field: &str) -> bool {
    let field = field.to_lowercase();
    PLACES.iter().any(|part| field.contains(part))
}

/// The folder and the server, until this is dropped.
pub struct Places {
    folder: tempfile::TempDir,
    address: String,
    server: JoinHandle<()>,
}

impl Places {
    pub async fn open() -> Self {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("it is bound").port();
        let root = folder.path().to_owned();
        let bucket = Router::new()
            .fallback(async move |method: Method, uri: Uri, headers: HeaderMap, _: Bytes| {
                serve(&root, &method, &uri, &headers)
            })
            .layer(DefaultBodyLimit::disable());
        let server =
            tokio::spawn(async { axum::serve(listener, bucket).await.expect("it serves") });
        std::fs::write(folder.path().join("master.key"), "7".repeat(64)).expect("there is room");
        Self { folder, address: format!("127.0.0.1:{port}"), server }
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The value of a text field that is a place, or might be a place.
    pub fn own(&self, field: &str) -> String {
        let field = field.to_lowercase();
        if field.contains("addr") || field.contains("host") {
            self.address.clone()
        } else if ["url", "endpoint", "remote", "storage"].iter().any(|it| field.contains(it)) {
            format!("http://{}", self.address)
        } else {
            self.folder().join("master.key").display().to_string()
        }
    }

    /// Names and sizes of the files in the folder, and of a file that is missing.
    pub fn files(&self) -> Vec<(String, u64)> {
        let mut files = vec![("missing".to_owned(), 100)];
        let mut folders = vec![PathBuf::new()];
        while let Some(folder) = folders.pop() {
            for entry in self.folder().join(&folder).read_dir().into_iter().flatten().flatten() {
                let name = folder.join(entry.file_name());
                match entry.metadata() {
                    Ok(found) if found.is_dir() => folders.push(name),
                    Ok(found) => files.push((name.display().to_string(), found.len())),
                    // The node has renamed the file just now.
                    Err(_) => {}
                }
            }
        }
        files.sort();
        files
    }

    pub fn local(&self) -> StorageBackend {
        let path = self.folder().display().to_string();
        StorageBackend { backend: Some(Backend::Local(Local { path })) }
    }

    pub fn s3(&self) -> S3 {
        S3 {
            endpoint: self.own("endpoint"),
            bucket: BUCKET.to_owned(),
            access_key: "key".to_owned(),
            secret_access_key: "secret".to_owned(),
            force_path_style: true,
            ..<_>::default()
        }
    }

    /// A storage. Only the texts that become headers are made up.
    pub fn backend(&self, dice: &mut Dice<'_>) -> StorageBackend {
        let (endpoint, bucket) = (self.own("endpoint"), BUCKET.to_owned());
        let backend = match dice.prng.below(8) {
            0 => Backend::Noop(Noop {}),
            1 => Backend::AzureBlobStorage(AzureBlobStorage {
                endpoint,
                bucket,
                account_name: "account".to_owned(),
                shared_key: "a2V5".to_owned(),
                storage_class: dice.text(&[""]),
                ..<_>::default()
            }),
            2..5 => Backend::S3(S3 {
                storage_class: dice.text(&["", "STANDARD"]),
                acl: dice.text(&[""]),
                sse: dice.text(&["", "aws:kms"]),
                sse_kms_key_id: dice.text(&[""]),
                session_token: dice.text(&[""]),
                ..self.s3()
            }),
            _ => return self.local(),
        };
        StorageBackend { backend: Some(backend) }
    }
}

impl Drop for Places {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// Reads come from the folder, and writes are forgotten. No answer asks the node to try again.
fn serve(folder: &Path, method: &Method, uri: &Uri, headers: &HeaderMap) -> Response {
    let marks = [("etag", "\"1\""), ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")];
    if method == Method::PUT || method == Method::DELETE {
        return marks.into_response();
    }
    let name = uri.path().split_once(&format!("/{BUCKET}/")).map(|(_, name)| name);
    let name = name.filter(|name| !name.starts_with('/') && !name.contains(".."));
    let Some(bytes) = name.and_then(|name| std::fs::read(folder.join(name)).ok()) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let range = headers.get("range").and_then(|range| {
        let (first, last) = range.to_str().ok()?.strip_prefix("bytes=")?.split_once('-')?;
        Some((first.parse::<usize>().ok()?, last.parse::<usize>().ok()?))
    });
    match range {
        None => (marks, bytes).into_response(),
        Some((first, last)) if first >= bytes.len() || last < first => {
            StatusCode::RANGE_NOT_SATISFIABLE.into_response()
        }
        Some((first, last)) => {
            let last = last.min(bytes.len() - 1);
            let range = [("content-range", format!("bytes {first}-{last}/{}", bytes.len()))];
            let part = bytes[first..=last].to_vec();
            (StatusCode::PARTIAL_CONTENT, marks, range, part).into_response()
        }
    }
}
