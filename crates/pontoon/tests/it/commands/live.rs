//! A running node: its settings change, and TiDB looks at its log and its machine.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use proto::diagnosticspb::diagnostics_client::DiagnosticsClient;
use proto::diagnosticspb::search_log_request::Target;
use proto::diagnosticspb::{LogLevel, SearchLogRequest, ServerInfoRequest};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::commands::node::Node;
use crate::commands::settings::{ask, folder, get, start_with_log, write};
use crate::commands::{pontoon, shell};
use crate::refusal::refusal;

/// The status and the body of the answer.
fn post(node: &Node, path: &str, body: &Value) -> (u16, String) {
    let answer = ask(node, &format!("POST {path} HTTP/1.1\r\nHost: node"), &body.to_string());
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
    let (_, body) = answer.split_once("\r\n\r\n").expect("it has a body");
    (status.expect("it has a status"), body.to_owned())
}

fn log(folder: &Path) -> String {
    fs::read_to_string(folder.join("log")).expect("the log is text")
}

/// Sends SIGHUP, and returns the log from then on up to the line with `last`.
pub(crate) fn hang_up(node: &Node, folder: &Path, last: &str) -> String {
    let before = log(folder).len();
    let id = node.process().file_name().and_then(|id| id.to_str()?.parse().ok());
    kill_process(id.and_then(Pid::from_raw).expect("it runs"), Signal::HUP).expect("our child");
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        get(node, "/status");
        let since = log(folder).split_off(before);
        if since.contains(last) && since.ends_with('\n') {
            return since;
        }
        assert!(Instant::now() < deadline, "{since}");
    }
}

#[test]
fn a_request_changes_all_of_its_settings_or_none() {
    let folder = folder();
    let (node, _) = start_with_log(folder.path(), &[]);
    let before = get(&node, "/config");
    assert_eq!(before["log"], json!({ "level": "info", "format": "text" }));
    for (name, value) in [
        ("raft.tick-ms", json!(20)),
        ("no.such", json!(true)),
        ("gc.life-time", json!("0s")),
        ("log.level", json!("debgu")),
        ("log", json!({ "level": "debug" })),
    ] {
        let (status, text) =
            post(&node, "/config", &json!({ "slow-log-threshold": "5s", name: value }));
        assert!(status == 400 && text.contains(name), "{name}: {status} {text}");
        assert_eq!(get(&node, "/config"), before);
    }
    let all = json!({
        "log.level": "warn", "gc.life-time": "36h", "slow-log-threshold": "1ms",
        "storage.block-cache.capacity": "48MiB", "security.redact-info-log": true,
    });
    assert_eq!(post(&node, "/config", &all), (200, String::new()));
    let now = get(&node, "/config");
    assert_eq!([&now["log"]["level"], &now["slow-log-threshold"]], ["warn", "1ms"]);
    assert_eq!(now["storage"]["block-cache-mib"], 48);
    assert_eq!(get(&node, "/pd/api/v1/config")["gc"]["gc-life-time"], "36h");
    let from = log(folder.path()).len();
    let is_slow = |_| {
        shell(&node, &[], &[&format!("put k {}", "v".repeat(100_000))]);
        log(folder.path())[from..].contains("slow request")
    };
    assert!((0..200).any(is_slow), "some put takes a millisecond");
    let since = log(folder.path()).split_off(from);
    assert!(since.contains("key=?") && !since.contains(" INFO "), "{since}");

    drop(node);
    let (node, _) = start_with_log(folder.path(), &[]);
    assert_eq!(get(&node, "/config")["slow-log-threshold"], "1s");
    assert_eq!(get(&node, "/pd/api/v1/config")["gc"]["gc-life-time"], "36h");
}

#[test]
fn ctl_and_pds_path_reach_the_nodes_that_are_meant() {
    let folders = [folder(), folder()];
    let (first, _) = start_with_log(folders[0].path(), &[]);
    let (second, _) = start_with_log(folders[1].path(), &["--join", first.address()]);
    let levels = || [&first, &second].map(|node| get(node, "/config")["log"]["level"].clone());
    let set = |args: &[&str]| pontoon(&[&["ctl", "--addr", first.address(), "set"], args].concat());

    assert_eq!(post(&second, "/pd/api/v1/config", &json!({ "log.level": "warn" })).0, 200);
    let mixed = json!({ "log.level": "error", "max-replicas": 1 });
    assert_eq!(post(&second, "/pd/api/v1/config", &mixed).0, 400);
    assert_eq!(levels(), ["info", "warn"]);
    assert!(set(&["log.level", "error"]).status.success());
    let store = get(&second, "/status")["store_id"].to_string();
    assert!(set(&["--store", &store, "log.level", "off"]).status.success());
    assert_eq!(levels(), ["error", "off"]);
    for (args, cause) in [
        (&["memory-limit", "1GiB"][..], "memory-limit cannot change while the node runs"),
        (&["--store", "999", "log.level", "info"], "no store 999"),
    ] {
        let error = refusal(args, set(args));
        assert!(error.contains(cause), "{error}");
    }

    drop(second);
    let output = set(&["slow-log-threshold", "3s"]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains(&format!("store {store}: ")), "{error}");
    assert_eq!(get(&first, "/config")["slow-log-threshold"], "3s");
}

#[test]
fn sighup_reads_the_file_again_and_never_ends_the_node() {
    let folder = folder();
    let folder = folder.path();
    let file = write(folder, "node.toml", "[log]\nlevel = 'error'");
    let (node, _) = start_with_log(folder, &["--config", &file, "--log-level", "info"]);
    let cache_mib = get(&node, "/config")["storage"]["block-cache-mib"].clone();
    let restore = json!({ "gc.ratio-threshold": -1, "storage.block-cache-mib": 20 });
    assert_eq!(post(&node, "/config", &restore).0, 200);
    let text = "slow-log-threshold = '2s'\n[log]\nlevel = 'off'\n[raft]\ntick-ms = 70\n\
                [gc]\nlife-time = '5h'\nratio-threshold = 1.5";
    write(folder, "node.toml", text);
    let told = hang_up(&node, folder, "read again changed=3 need_restart=1");
    assert!(told.contains(r#"key="slow-log-threshold" from="1s" to="2s""#), "{told}");
    assert!(told.contains(r#"needs a restart key="raft.tick-ms""#), "{told}");
    let config = get(&node, "/config");
    assert_eq!([&config["slow-log-threshold"], &config["log"]["level"]], ["2s", "info"]);
    assert_eq!(config["storage"]["block-cache-mib"], cache_mib);
    assert_eq!(config["raft"]["tick-ms"], 50);
    assert_eq!(config["gc"]["ratio-threshold"], -1.0, "a restore may be running");
    assert_eq!(get(&node, "/pd/api/v1/config")["gc"]["gc-life-time"], "5h");

    for bad in ["slow-log-threshold = '3s'\n[raft]\ntick-ms = 1", "slow-log-threshold ="] {
        write(folder, "node.toml", bad);
        hang_up(&node, folder, "all settings stay");
    }
    fs::remove_file(&file).expect("it is there");
    assert!(hang_up(&node, folder, "all settings stay").contains("node.toml"));
    assert_eq!(get(&node, "/config"), config);
}

#[tokio::test]
async fn tidb_searches_the_log_and_learns_of_the_machine() {
    let folder = folder();
    let (node, _) = start_with_log(folder.path(), &["--log-format", "json"]);
    hang_up(&node, folder.path(), "without --config");
    assert_eq!(post(&node, "/config", &json!({ "slow-log-threshold": "1ms" })).0, 200);
    let is_slow = |_| {
        shell(&node, &[], &[&format!("put k {}", "v".repeat(100_000))]);
        log(folder.path()).contains("slow request")
    };
    assert!((0..200).any(is_slow), "some put takes a millisecond");
    let tidb = DiagnosticsClient::connect(format!("http://{}", node.address())).await;
    let mut tidb = tidb.expect("the node listens");
    let mut search = async |pattern: &str, target: Target| {
        let (patterns, target) = (vec![pattern.to_owned()], target.into());
        let request = SearchLogRequest { patterns, target, ..Default::default() };
        let mut pages = tidb.search_log(request).await.expect("it is served").into_inner();
        let mut found = Vec::new();
        while let Some(page) = pages.message().await.expect("it is served") {
            found.extend(page.messages);
        }
        found
    };
    let found = search("(?i)sighup.*--config", Target::Normal).await;
    assert!(matches!(&found[..], [line] if line.level() == LogLevel::Warn), "{found:?}");
    let slow = search("", Target::Slow).await;
    assert!(!slow.is_empty() && slow.iter().all(|line| line.message.contains("slow request")));

    let info = tidb.server_info(ServerInfoRequest::default()).await.expect("it is served");
    let items = info.into_inner().items;
    let has_number = |tp: &str, key: &str| {
        let mut pairs = items.iter().filter(|item| item.tp == tp).flat_map(|item| &item.pairs);
        pairs.any(|pair| pair.key == key && pair.value.parse().is_ok_and(f64::is_finite))
    };
    for (tp, keys) in [
        ("cpu", &["cpu-logical-cores", "cpu-physical-cores", "idle", "system", "load1"][..]),
        ("memory", &["capacity", "total", "used"]),
        ("disk", &["total", "free"]),
        ("net", &["rx-bytes/s"]),
        ("system", &["kernel.pid_max"]),
    ] {
        assert!(keys.iter().all(|key| has_number(tp, key)), "{tp}: {keys:?}");
    }
}
