//! The metrics and the slow log of a running node.

use std::fs::{self, File};
use std::time::{Duration, Instant};

use client::ApiVersion;
use net::Dialer;
use tools::remote;

use crate::commands::node::Node;

const PATIENCE: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(20);

/// The series that the overview dashboards of TiKV and PD query, one name a line.
const DASHBOARD_SERIES: &str = include_str!("dashboard_series.txt");

async fn page(node: &Node, path: &str) -> String {
    let head = format!("GET {path} HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n");
    let dialer = Dialer::default();
    let answer = net::http::exchange(&dialer, node.address(), &head, b"", PATIENCE).await;
    String::from_utf8(answer.expect("the node answers").body).expect("the page is text")
}

#[tokio::test]
async fn the_series_of_dashboards_have_samples_before_the_first_request() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    let page = page(&node, "/metrics").await;
    let sampled: Vec<&str> =
        page.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();
    let missing: Vec<&str> =
        DASHBOARD_SERIES.lines().filter(|name| !sampled.contains(name)).collect();
    assert_eq!(DASHBOARD_SERIES.lines().count(), 60);
    assert!(missing.is_empty(), "{missing:?}");
    assert!(page.contains("tikv_storage_command_total{type=\"scan\"} 0"), "{page}");
}

/// Writes the key `secret` until the node logs the put as slow. Returns the log and the web page's
/// list of slow requests.
async fn slow_put(redact: &str) -> (String, String) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let config = folder.path().join("config.toml");
    let settings =
        format!("slow-log-threshold = \"1ms\"\n[security]\nredact-info-log = {redact}\n");
    fs::write(&config, settings).expect("the file can be written");
    let log = folder.path().join("log");
    let file = File::create(&log).expect("the file can be made");
    let flags = ["--config", config.to_str().expect("text")];
    let node = Node::start_with_log(&folder.path().join("data"), &flags, file.into());
    let db = remote::connect(node.address(), ApiVersion::V1, 1).await.expect("the node serves");
    let began = Instant::now();
    let mut looks = tokio::time::interval(LOOK);
    loop {
        // Writing and syncing so large a value takes milliseconds on any machine.
        db.raw().put(b"secret", vec![b'v'; 6 << 20], 0).await.expect("the put succeeds");
        let log = fs::read_to_string(&log).expect("the log is text");
        let cluster = page(&node, "/page/cluster").await;
        if log.contains("call=\"raw_put\"") && log.ends_with('\n') && cluster.contains("raw_put") {
            return (log, cluster);
        }
        assert!(began.elapsed() < PATIENCE, "no put is slow: {log}{cluster}");
        looks.tick().await;
    }
}

/// The value of a field in the first slow put of `log`.
fn field<'a>(log: &'a str, name: &str) -> &'a str {
    let is_put = |line: &&str| line.contains("slow request") && line.contains("raw_put");
    let line = log.lines().find(is_put).unwrap_or_else(|| panic!("no slow put in {log}"));
    let value = line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    value.unwrap_or_else(|| panic!("no {name} in {line}"))
}

/// `secret` as the log prints keys.
const SECRET_HEX: &str = "736563726574";

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_request_is_one_line_with_its_key_region_and_times() {
    let (log, cluster) = slow_put("false").await;
    assert_eq!(field(&log, "key"), SECRET_HEX);
    assert!(cluster.contains(SECRET_HEX), "{cluster}");
    assert!(field(&log, "region").parse::<u64>().expect("a number") > 0, "{log}");
    let ms = |name| field(&log, name).parse::<f64>().expect("a number");
    let parts = ["queue_ms", "latch_ms", "lock_ms", "engine_ms", "raft_ms", "apply_ms"];
    let sum: f64 = parts.map(ms).iter().sum();
    assert!(ms("took_ms") >= 1.0 && sum <= ms("took_ms"), "{log}");
    assert!(ms("disk_ms") <= ms("raft_ms"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn redaction_hides_or_marks_keys() {
    let (log, cluster) = slow_put("true").await;
    assert_eq!(field(&log, "key"), "?");
    for text in [log, cluster] {
        assert!(!text.contains(SECRET_HEX) && !text.contains("secret"), "{text}");
    }
    let (log, _) = slow_put("\"marker\"").await;
    assert_eq!(field(&log, "key"), format!("\u{2039}{SECRET_HEX}\u{203a}"));
}
