//! Configuration files, certificates and the machine's other programs, as a node meets them.

use std::fs::{self, File, Permissions};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use net::authority::{Authority, Holder};
use net::{Certificates, Dialer, Use};
use serde_json::Value;

use crate::commands::node::{Node, PONTOON};
use crate::commands::pontoon;
use crate::refusal::refusal;

pub(crate) fn folder() -> tempfile::TempDir {
    tempfile::tempdir().expect("a folder can be made")
}

/// Writes a file, and returns its path.
pub(crate) fn write(folder: &Path, name: &str, text: &str) -> String {
    let path = folder.join(name);
    fs::write(&path, text).expect("it can be written");
    path.to_str().expect("text").to_owned()
}

/// The whole answer to a request. `head` is its first line and its headers.
pub(crate) fn ask(node: &Node, head: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(node.address()).expect("the node listens");
    let rest = format!("Connection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(format!("{head}\r\n{rest}").as_bytes()).expect("the node reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("the node answers");
    answer
}

pub(crate) fn get(node: &Node, path: &str) -> Value {
    let answer = ask(node, &format!("GET {path} HTTP/1.1\r\nHost: node"), "");
    let (_, body) = answer.split_once("\r\n\r\n").expect("it has a body");
    serde_json::from_str(body).unwrap_or_else(|_| panic!("{answer}"))
}

pub(crate) fn start_with_log(folder: &Path, flags: &[&str]) -> (Node, String) {
    let log = folder.join("log");
    let file = File::create(&log).expect("it can be made");
    let node = Node::start_with_log(&folder.join("data"), flags, file.into());
    (node, fs::read_to_string(log).expect("the log is text"))
}

#[test]
fn the_files_of_pd_and_tikv_make_one_cluster() {
    let (first, second) = (folder(), folder());
    let of_pd = |replicas| {
        let text = format!(
            "name = 'pd'\njoin = ''\ninitial-cluster = 'pd=http://127.0.0.1:2380'\n\
             [log]\nformat = 'json'\n[schedule]\nmax-store-down-time = '90m'\n\
             [replication]\nmax-replicas = {replicas}\nlocation-labels = ['zone']\n\
             [keyspace]\npre-alloc = ['shop']\n"
        );
        write(first.path(), "pd.toml", &text)
    };
    drop(start_with_log(first.path(), &["--config", &of_pd(5), "--api-version", "2"]));
    let (pd, log) = start_with_log(first.path(), &["--config", &of_pd(7), "--api-version", "2"]);
    let differs: Vec<_> = log.lines().filter(|line| line.contains("another value")).collect();
    let key = r#""key":"replication.max-replicas""#;
    assert!(matches!(differs[..], [line] if line.contains(key)), "{log}");
    let config = get(&pd, "/pd/api/v1/config");
    assert_eq!(config["replication"]["max-replicas"], 5, "{config}");
    assert_eq!(config["replication"]["location-labels"], "zone");
    assert_eq!(config["schedule"]["max-store-down-time"], "1h30m0s");
    assert_eq!(get(&pd, "/pd/api/v2/keyspaces/shop")["id"], 1);

    let of_tikv = format!(
        "memory-usage-limit = '0.5GiB'\n[storage]\napi-version = 2\nenable-ttl = true\n\
         [pd]\nendpoints = ['http://{}']\n[gc]\nratio-threshold = -1\n[raft]\ntick_ms = 9\n",
        pd.address()
    );
    let file = write(second.path(), "tikv.toml", &of_tikv);
    let (tikv, log) = start_with_log(second.path(), &["--config", &file]);
    assert!(log.contains("did you mean tick-ms in [raft]?"), "{log}");
    assert_eq!(get(&pd, "/pd/api/v1/stores")["count"], 2);
    let config = get(&tikv, "/config");
    assert_eq!(config["memory-limit"], "512MiB");
    assert_eq!(config["gc"]["ratio-threshold"], -1.0);
}

#[test]
fn a_file_is_checked_without_a_start() {
    let folder = folder();
    let data = folder.path().join("data");
    let text = format!(
        "memory-limit = '95%'\n[storage]\ndata-dir = {data:?}\n[server]\naddr = '0.0.0.0:20160'\n"
    );
    let file = write(folder.path(), "tikv.toml", &text);
    let args = ["config", "check", &file, "--advertise", "db-1:20160"];
    let output = pontoon(&args);
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.ends_with("tikv.toml: ok\n"), "{printed}");
    assert!(printed.starts_with("warning: memory-limit = 95% is lowered to "), "{printed}");
    assert!(printed.contains(&format!("\ndata-dir   {}\n", data.display())), "{printed}");
    assert!(printed.contains("\ntls        off") && !data.exists(), "{printed}");
    assert_eq!(pontoon(&[&args[..], &["--strict"]].concat()).status.code(), Some(1));

    let packaged = include_str!("../../../../../ops/package/pontoon.toml");
    let tls = "ca-path = '/no/ca.pem'\ncert-path = '/no/a.pem'\nkey-path = '/no/a.key'\n";
    for (text, named) in [
        (text, "--advertise"),
        (format!("data-dir = {file:?}"), "a file is in the way"),
        ("data-dir = '~/data'".to_owned(), "write the whole path"),
        ("security.cluster-ssl-ca = 'ca.pem'".to_owned(), "security.ca-path"),
        (format!("{packaged}{tls}"), "did you mean ca-path in [security]?"),
        (format!("{packaged}[security]\n{tls}"), "/no/ca.pem: No such file"),
    ] {
        let args = ["config", "check", &write(folder.path(), "bad.toml", &text)];
        let error = refusal(&args, pontoon(&args));
        assert!(error.contains(named), "{error}");
    }
}

#[test]
fn no_error_repeats_a_secret() {
    let folder = folder();
    let key = "-----BEGIN PRIVATE KEY-----\nSECRET\n-----END PRIVATE KEY-----";
    let inline = format!("[security]\nca-path = '''{key}'''\ncert-path = 'a'\nkey-path = 'b'");
    let inline = write(folder.path(), "inline.toml", &inline);
    let mistyped = write(folder.path(), "type.toml", "[raft]\ntick-ms = 'http://a:SECRET@b'");
    let pem = write(folder.path(), "node.key", key);
    let backup = |to| vec!["ctl", "--addr", "127.0.0.1:1", "--timeout", "1", "backup", "--to", to];
    for args in [
        vec!["config", "check", &inline],
        vec!["config", "check", &mistyped],
        vec!["config", "check", &pem],
        vec!["start", "--key", key],
        vec!["start", "--config", "s3://b/c?token=SECRET"],
        vec!["ctl", "--addr", "http://user:SECRET@127.0.0.1:1", "--timeout", "1", "stores"],
        vec!["ctl", "backup", "s3://b/x?secret-access-key=SECRET"],
        backup("s3://id:SECRET/SECRET@b/x?endpoint=http://127.0.0.1:1"),
        backup("s3://b/x?endpoint=http://user:SECRET@127.0.0.1:1"),
    ] {
        let mut command = Command::new(PONTOON);
        command.args(&args).env("AWS_ACCESS_KEY_ID", "id").env("AWS_SECRET_ACCESS_KEY", "SECRET");
        let error = refusal(&args, command.output().expect("the binary was built"));
        assert!(!error.contains("SECRET"), "{error}");
    }
}

#[test]
fn a_page_of_another_site_changes_nothing() {
    let folder = folder();
    let node = Node::start(folder.path(), &[]);
    let post = |path: &str, host: &str, origin: &str, kind: &str| {
        let head = format!("POST {path} HTTP/1.1\r\nHost: {host}\r\nOrigin: http://{origin}");
        ask(&node, &format!("{head}\r\nContent-Type: {kind}"), r#"{"max-replicas":1}"#)
    };
    let (own, config) = (node.address(), "/pd/api/v1/config");
    for answer in [
        post(config, own, "site.example", "text/plain"),
        post(config, "site.example", "site.example", "text/plain"),
        post("/tikvpb.Tikv/RawPut", "site.example", "site.example", "application/grpc"),
    ] {
        assert!(answer.starts_with("HTTP/1.1 403") && answer.contains("Origin"), "{answer}");
    }
    assert_eq!(get(&node, config)["replication"]["max-replicas"], 3);
    assert!(post(config, own, own, "text/plain").starts_with("HTTP/1.1 200"));
    assert_eq!(get(&node, config)["replication"]["max-replicas"], 1);
}

#[test]
fn a_new_data_folder_is_closed_to_other_users() {
    let mode = |path: &Path| fs::metadata(path).expect("it is there").permissions().mode() & 0o777;
    for (before, after) in [(None, 0o700), (Some(0o755), 0o700), (Some(0o750), 0o750)] {
        let folder = folder();
        let data = folder.path().join("data");
        let open_up = |mode| fs::set_permissions(&data, Permissions::from_mode(mode));
        if let Some(before) = before {
            fs::create_dir(&data).and_then(|()| open_up(before)).expect("it can be made");
        }
        drop(Node::start(&data, &[]));
        assert_eq!(mode(&data), after, "{before:?}");
        if before.is_none() {
            open_up(0o755).expect("it is ours");
            let (_node, log) = start_with_log(folder.path(), &[]);
            assert!(log.contains("all users can read") && mode(&data) == 0o755, "{log}");
        }
    }
}

#[tokio::test]
async fn the_expiry_of_certificates_is_a_metric() {
    let folder = folder();
    let authority = Authority::create(folder.path()).expect("the file is written");
    let hosts = ["127.0.0.1".to_owned()];
    let holder = Holder { name: "node", hosts: &hosts, expires: Some((2100, 1, 1)) };
    let files = authority.sign(&holder).expect("the files are written");
    let text = format!(
        "[security]\nca-path = {:?}\ncert-path = {:?}\nkey-path = {:?}",
        files.ca,
        folder.path().join("node.pem"),
        folder.path().join("node.key")
    );
    let flags = ["--config", &write(folder.path(), "tls.toml", &text)];
    let node = Node::start(&folder.path().join("data"), &flags);
    let dialer = Dialer::new(Some(Certificates::open(files, Use::Client).expect("they are good")));
    for failed in [0, 1] {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let mut stream = dialer.stream(node.address()).await.expect("the node serves");
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.expect("the node reads");
        let mut page = String::new();
        stream.read_to_string(&mut page).await.expect("the node answers");
        let expiry = "pontoon_certificate_expiry_timestamp_seconds";
        assert!(page.contains(&format!("{expiry}{{file=\"cert-path\"}} 4102444800")), "{page}");
        assert!(page.contains(&format!("{expiry}{{file=\"ca-path\"}} ")), "{page}");
        assert!(page.contains(&format!("\npontoon_certificate_load_failed {failed}")), "{page}");
        write(folder.path(), "node.key", "damaged");
    }
}

/// The allocator reads the clock while it sets itself up, and this library allocates at that call.
#[test]
fn the_program_starts_under_faketime() {
    for flags in [&["+1 day"][..], &["-m", "+1 day"]] {
        let output = Command::new("faketime").args(flags).args([PONTOON, "version"]).output();
        let output = output.expect("Debian's package faketime is installed");
        assert!(output.status.success() && output.stdout.starts_with(b"pontoon "), "{output:?}");
    }
}

#[test]
fn scripts_find_the_text_of_pd_and_of_etcds_metrics() {
    let folder = folder();
    let node = Node::start(folder.path(), &[]);
    let page = |path: &str| ask(&node, &format!("GET {path} HTTP/1.1\r\nHost: node"), "");
    assert!(page("/pd/api/v1/store/1").contains("\n    \"id\": 1,\n"));
    ask(&node, "POST /v3/kv/put HTTP/1.1\r\nHost: node", r#"{"key": "YQ=="}"#);
    let metrics = page("/metrics");
    assert!(metrics.contains("\netcd_server_has_leader 1\n"), "{metrics}");
    let calls = r#"etcd_server_client_requests_total{client_api_version="unknown",type="unary"} "#;
    assert!(metrics.contains(calls), "{metrics}");
}

#[test]
fn health_names_an_alarm_that_a_client_has_raised() {
    let folder = folder();
    let node = Node::start(folder.path(), &[]);
    let raise = r#"{"action": "ACTIVATE", "alarm": "CORRUPT"}"#;
    ask(&node, "POST /v3/maintenance/alarm HTTP/1.1\r\nHost: node", raise);
    let health = pontoon(&["ctl", "health", "--addr", node.address()]).stdout;
    assert!(String::from_utf8_lossy(&health).contains("etcd's alarm CORRUPT"), "{health:?}");
}

#[tokio::test]
async fn an_idle_watch_hears_of_progress_at_the_interval_of_the_setting() {
    use futures_util::{StreamExt, stream};
    use proto::etcdserverpb::watch_client::WatchClient;
    use proto::etcdserverpb::watch_request::RequestUnion;
    use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};

    let folder = folder();
    let file = write(folder.path(), "a.toml", "[etcd]\nwatch-progress-notify-interval = '200ms'");
    let node = Node::start(&folder.path().join("data"), &["--config", &file]);
    let create = WatchCreateRequest { key: "a".into(), progress_notify: true, ..<_>::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let client = WatchClient::connect(format!("http://{}", node.address())).await;
    let requests = stream::iter([create]).chain(stream::pending());
    let answers = client.expect("it serves").watch(requests).await.expect("a stream").into_inner();
    // The default is ten minutes.
    let patience = std::time::Duration::from_secs(20);
    let told = tokio::time::timeout(patience, answers.take(3).collect::<Vec<_>>()).await;
    let told = told.expect("two notifications").into_iter().map(|it| it.expect("it goes on"));
    assert!(
        told.map(|it| (it.created, it.canceled)).eq([true, false, false].map(|it| (it, false)))
    );
}
