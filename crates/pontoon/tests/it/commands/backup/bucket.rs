//! Backups in a bucket whose server is awkward. `interop/s3` has real servers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;

use axum::extract::{DefaultBodyLimit, Query, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;

use super::*;

/// The server's endpoint has this path.
const ROOT: &str = "/storage/v1/s3/";

const ROLE: &str = r#"{"AccessKeyId": "id", "SecretAccessKey": "secret", "Token": "token",
    "Expiration": "2999-01-01T00:00:00Z"}"#;

#[derive(Default)]
struct Server {
    /// By bucket and name.
    objects: BTreeMap<String, Bytes>,
    /// The status and code of the next answers to writes of rows.
    failures: VecDeque<(u16, &'static str)>,
    /// The same for every request.
    outage: Option<(u16, &'static str)>,
    /// The same for every read of an object.
    unreadable: Option<(u16, &'static str)>,
    /// Writes of rows are read, and never answered.
    swallows_rows: bool,
    writes_without_checksum: usize,
}

type Shared = Arc<Mutex<Server>>;

fn error(status: u16, code: &str) -> Response {
    let status = StatusCode::from_u16(status).expect("a status");
    (status, format!("<Error><Code>{code}</Code></Error>")).into_response()
}

/// A listing whose first page is empty.
fn list(server: &Server, bucket: &str, query: &BTreeMap<String, String>) -> Response {
    let prefix = format!("{bucket}/{}", query.get("prefix").map_or("", |it| it));
    let entry = |(name, bytes): (&String, &Bytes)| {
        let (key, size) = (&name[bucket.len() + 1..], bytes.len());
        format!(
            "<Contents><Key>{key}</Key><Size>{size}</Size>\
             <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let page = match query.contains_key("continuation-token") {
        true => {
            server.objects.iter().filter(|(name, _)| name.starts_with(&prefix)).map(entry).collect()
        }
        false => "<NextContinuationToken>1</NextContinuationToken>".to_owned(),
    };
    format!("<ListBucketResult>{page}</ListBucketResult>").into_response()
}

async fn answer(
    State(server): State<Shared>,
    Query(query): Query<BTreeMap<String, String>>,
    (method, uri, headers): (Method, Uri, HeaderMap),
    body: Bytes,
) -> Response {
    let is_swallowed = method == Method::PUT && uri.path().ends_with(".rows");
    if is_swallowed && server.lock().expect("no holder panics").swallows_rows {
        return std::future::pending().await;
    }
    let mut server = server.lock().expect("no holder panics");
    if uri.path() == "/role" {
        return ROLE.into_response();
    }
    let Some(name) = uri.path().strip_prefix(ROOT) else {
        return "<html>Welcome</html>".into_response();
    };
    let fails = method == Method::PUT && name.ends_with(".rows");
    if let Some((status, code)) =
        server.outage.or_else(|| fails.then(|| server.failures.pop_front())?)
    {
        return error(status, code);
    }
    let tag = ("etag", "\"1\"".to_owned());
    match (method, server.objects.get(name).cloned()) {
        (Method::GET, _) if query.contains_key("list-type") => list(&server, name, &query),
        (Method::PUT, Some(_)) if headers.contains_key("if-none-match") => {
            error(412, "PreconditionFailed")
        }
        (Method::PUT, _) => {
            server.writes_without_checksum +=
                usize::from(!headers.contains_key("x-amz-checksum-sha256"));
            server.objects.insert(name.to_owned(), body);
            [tag].into_response()
        }
        (Method::DELETE, _) => {
            server.objects.remove(name);
            StatusCode::NO_CONTENT.into_response()
        }
        (_, None) => error(404, "NoSuchKey"),
        (_, Some(_)) if let Some((status, code)) = server.unreadable => error(status, code),
        // Callers read from the start, and at least the whole of a small object.
        (_, Some(bytes)) => {
            let range = ("content-range", format!("bytes 0-{}/{}", bytes.len() - 1, bytes.len()));
            (StatusCode::PARTIAL_CONTENT, [tag, range], bytes).into_response()
        }
    }
}

struct Bucket {
    server: Shared,
    address: std::net::SocketAddr,
}

impl Bucket {
    async fn start() -> Self {
        let server = Shared::default();
        let router = axum::Router::new().fallback(answer).layer(DefaultBodyLimit::disable());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("it is bound");
        tokio::spawn(axum::serve(listener, router.with_state(server.clone())).into_future());
        Self { server, address }
    }

    fn server(&self) -> std::sync::MutexGuard<'_, Server> {
        self.server.lock().expect("no holder panics")
    }

    fn url(&self, place: &str) -> String {
        format!("s3://{place}?endpoint=http://{}{ROOT}", self.address)
    }
}

impl Cluster {
    fn with_keys(&self, args: &[&str]) -> Output {
        let mut command = Command::new(PONTOON);
        command.envs([("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")]);
        command.args(["ctl", "--addr", self.node.address()]).args(args).output().expect("it runs")
    }

    fn must_with_keys(&self, args: &[&str]) -> String {
        let output = self.with_keys(args);
        let errors = String::from_utf8(output.stderr).expect("it prints text");
        assert!(output.status.success(), "{args:?}: {errors}");
        errors
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chain_outlasts_passing_failures_and_can_be_copied_to_another_bucket() {
    let (bucket, old) = (Bucket::start().await, Cluster::start(ApiVersion::V1).await);
    old.put_raw(kilobytes("k", 100)).await;
    // A console has made the folder.
    bucket.server().objects.insert("my.backups/monday/".to_owned(), Bytes::new());
    let (monday, tuesday) = (bucket.url("my.backups/monday"), bucket.url("my.backups/tuesday"));
    assert!(!old.must_with_keys(&["backup", "--to", &monday]).contains("through the command"));
    old.put_raw(kilobytes("l", 100)).await;
    let failures = [(503, "SlowDown"), (400, "RequestTimeout"), (408, "x"), (429, "x"), (500, "x")];
    bucket.server().failures.extend(failures);
    let notices = old.must_with_keys(&["backup", "--to", &tuesday, "--since", &monday]);
    assert!(!notices.contains("through the command"), "the store tries again: {notices}");
    assert!(bucket.server().failures.is_empty());
    assert_eq!(bucket.server().writes_without_checksum, 0);
    let error = refusal(&[], old.with_keys(&["backup", "--to", &monday]));
    assert!(error.contains("holds a backup already"), "{error}");

    let (copy, new) = (Bucket::start().await, Cluster::start(ApiVersion::V1).await);
    let objects = std::mem::take(&mut bucket.server().objects);
    copy.server()
        .objects
        .extend(objects.into_iter().map(|(name, it)| (name.replace("my.backups", "b/2026"), it)));
    new.must_with_keys(&["restore", "--from", &copy.url("b/2026/tuesday")]);
    assert!(new.raw_rows("", "").await == old.raw_rows("", "").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_stores_nothing_fails_the_backup_in_one_line() {
    let (bucket, cluster) = (Bucket::start().await, Cluster::start(ApiVersion::V1).await);
    cluster.put_raw(kilobytes("k", 10)).await;
    let refused = |url: &str, more: &[&str]| {
        refusal(&[], cluster.with_keys(&[&["backup", "--to", url], more].concat()))
    };
    let error = refused(&format!("s3://b/x?endpoint=http://{}", bucket.address), &[]);
    assert!(error.contains("does not answer as an object store"), "{error}");

    bucket.server().failures.extend([(403, "AccessDenied"); 2]);
    assert!(refused(&bucket.url("b/x"), &[]).contains("AccessDenied"));
    assert_eq!(bucket.server().objects, BTreeMap::new(), "the run has cleaned up");

    bucket.server().swallows_rows = true;
    let error = refused(&bucket.url("b/x"), &["--timeout", "2"]);
    assert!(error.contains("gives no answer (tried for 2 s)"), "{error}");

    bucket.server().unreadable = Some((403, "InvalidObjectState"));
    assert!(refused(&bucket.url("b/x"), &[]).contains("InvalidObjectState"));
    assert_eq!(bucket.server().objects, BTreeMap::new(), "the claim is gone, though unread");

    bucket.server().outage = Some((503, "ServiceUnavailable"));
    let began = Instant::now();
    assert!(
        refused(&bucket.url("b/x"), &["--timeout", "2"])
            .contains("ServiceUnavailable (tried for 2 s)")
    );
    assert!(began.elapsed() < Duration::from_secs(20));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_keys_the_role_is_looked_for_where_the_environment_says() {
    let bucket = Bucket::start().await;
    let (nobody, own) = ("http://127.0.0.1:1", bucket.url("b/x"));
    let list = |url: &str, variables: &[(&str, &str)]| {
        let mut command = Command::new(PONTOON);
        command.env_clear().envs(variables.iter().copied());
        // No case may reach the machine's own metadata service.
        command.envs(
            ["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"].map(|it| (it, nobody)),
        );
        command.args(["ctl", "--addr", "127.0.0.1:1", "--timeout", "20", "backup", "list", url]);
        refusal(&[url], command.output().expect("it runs"))
    };
    let error = list("s3://b/x", &[]);
    assert!(error.contains("AWS_ACCESS_KEY_ID is not set") && !error.contains("tried"), "{error}");

    let url = format!("http://{}/role", bucket.address);
    let pod = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url[..]);
    let error = list(&own, &[pod]);
    assert!(error.contains("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE is not set"), "{error}");

    let token = tempfile::NamedTempFile::new().expect("a file can be made");
    let token = ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", text(token.path()));
    let error = list(&own, &[pod, token, ("AWS_ENDPOINT_URL_S3", nobody)]);
    assert!(error.contains("holds no backup"), "the URL's endpoint counts: {error}");
}
