//! The tools for an incident: profiles, memory by owner, events, and the debug bundle.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, Instant};

use net::Dialer;
use serde_json::Value;

use crate::commands::node::Node;
use crate::commands::{pontoon, shell};
use crate::refusal::refusal;

const PATIENCE: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(20);

/// The status and the body of a page.
async fn ask(node: &Node, path: &str) -> (u16, String) {
    let head = format!("GET {path} HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n");
    let answer =
        net::http::exchange(&Dialer::default(), node.address(), &head, b"", PATIENCE).await;
    let answer = answer.expect("the node answers");
    (answer.status, String::from_utf8_lossy(&answer.body).into_owned())
}

async fn until_page_has(node: &Node, path: &str, wanted: &str) {
    let deadline = Instant::now() + PATIENCE;
    let mut looks = tokio::time::interval(LOOK);
    loop {
        let (_, page) = ask(node, path).await;
        if page.contains(wanted) {
            return;
        }
        assert!(Instant::now() < deadline, "{wanted} is not in {page}");
        looks.tick().await;
    }
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    let mut looks = tokio::time::interval(LOOK);
    while !holds() {
        assert!(Instant::now() < deadline, "did not come: {what}");
        looks.tick().await;
    }
}

fn is_traced(node: &Node) -> bool {
    let status = std::fs::read_to_string(node.process().join("status")).expect("the node runs");
    !status.contains("TracerPid:\t0\n")
}

#[tokio::test]
async fn a_profile_names_the_functions_at_work_and_ends_with_its_client() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    for wrong in ["seconds=0", "seconds=301", "seconds=x", "frequency=0", "format=png"] {
        assert_eq!(ask(&node, &format!("/debug/pprof/profile?{wrong}")).await.0, 400, "{wrong}");
    }
    let second = async {
        until("the tracing", || is_traced(&node)).await;
        ask(&node, "/debug/pprof/profile").await
    };
    tokio::select! {
        first = ask(&node, "/debug/pprof/profile?seconds=300") => panic!("{first:?}"),
        (status, why) = second => assert!(status == 500 && why.contains("Already in"), "{why}"),
    }
    let children = || {
        let tasks = std::fs::read_dir(node.process().join("task")).expect("the node runs");
        let lists = tasks.flatten().map(|task| std::fs::read(task.path().join("children")));
        lists.flatten().flatten().count()
    };
    until("the end of the sampler", || !is_traced(&node) && children() == 0).await;

    let load = async {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            ask(&node, "/metrics").await;
        }
    };
    let path = "/debug/pprof/profile?seconds=1&frequency=500&format=folded";
    tokio::select! {
        () = load => panic!("no profile with the work of a scrape"),
        () = until_page_has(&node, path, "prometheus_client::") => {}
    }
}

#[tokio::test]
async fn a_node_remembers_its_events_and_notices_that_it_was_killed() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    until("saved events", || folder.path().join("history/events").exists()).await;
    drop(node);
    let node = Node::start(folder.path(), &[]);
    until_page_has(&node, "/history/events", "killed or crashed").await;
    assert_eq!(ask(&node, "/history/events").await.1.matches("the node started").count(), 2);
    assert_eq!(ask(&node, "/history/curves?span=week").await.0, 400);
    assert_eq!(ask(&node, "/history/curves?store=99").await.0, 404);

    let memory: Value = serde_json::from_str(&ask(&node, "/debug/memory").await.1).expect("JSON");
    let owners = memory["owners"].as_array().expect("a list").iter();
    let sum: u64 = owners.filter_map(|owner| owner["bytes"].as_u64()).sum();
    assert!(sum > 1 << 20 && memory["resident_bytes"] == sum, "{memory}");
}

/// Writes a bundle, and returns its files by their paths below the top folder.
fn bundle(node: &Node, path: &Path, flags: &[&str]) -> BTreeMap<String, String> {
    let to = path.to_str().expect("text");
    let args = ["ctl", "--addr", node.address(), "debug-bundle", "--profile", "0", "--to", to];
    let output = pontoon(&[&args, flags].concat());
    assert!(output.status.success(), "{output:?}");
    let again = refusal(&args, pontoon(&args));
    assert!(again.contains("File exists"), "{again}");
    let file = File::open(path).expect("the bundle is there");
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(file));
    let entries = archive.entries().expect("an archive").map(|entry| {
        let (mut entry, mut text) = (entry.expect("an entry"), String::new());
        entry.read_to_string(&mut text).expect("text");
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        (path.split_once('/').expect("in a folder").1.to_owned(), text)
    });
    entries.collect()
}

#[tokio::test]
async fn a_bundle_hides_keys_and_names_what_a_lost_majority_withholds() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let at = |name: &str| folder.path().join(name);
    let first = Node::start(&at("1"), &[]);
    let others = ["2", "3"].map(|name| Node::start(&at(name), &["--join", first.address()]));
    let is_member = |node: &Node| {
        let members = shell(&first, &[], &["members"]);
        members.contains(node.address())
    };
    until("three members", || others.iter().all(is_member)).await;
    until_page_has(&first, "/cluster/health", r#""status":"healthy""#).await;
    let system = format!("/region/{}?store=1", u64::MAX);
    let founder = format!(r#""peer":{{"id":{},"#, u64::MAX);
    until_page_has(&others[0], &system, &founder).await;
    let split = pontoon(&["ctl", "--addr", first.address(), "split", "2", "private"]);
    assert!(split.status.success(), "{split:?}");
    let key = "70726976617465";
    until_page_has(&first, "/pd/api/v1/regions", key).await;

    let whole = bundle(&first, &at("whole"), &["--with-keys"]);
    assert!(whole["README.txt"].ends_with("Missing:\nnothing\n"), "{}", whole["README.txt"]);
    assert_eq!(whole.keys().filter(|name| name.ends_with("/metrics.txt")).count(), 3);
    assert!(whole["cluster/regions.json"].contains(key));
    assert!(whole["store-1/log.txt"].contains("the placement driver runs here"));
    for (name, text) in bundle(&first, &at("plain"), &[]) {
        assert!(!text.contains(key) && !text.contains("private"), "{name}: {text}");
    }

    let lost = others.each_ref().map(|node| node.address().to_owned());
    drop(others);
    until_page_has(&first, "/cluster/health", r#""has_placement_driver":false"#).await;
    let rest = bundle(&first, &at("rest"), &[]);
    let (_, missing) = rest["README.txt"].split_once("Missing:").expect("a list");
    assert!(lost.iter().all(|address| missing.contains(address)), "{missing}");
    assert!(missing.contains("cluster/: no placement driver answers"), "{missing}");
    assert!(rest["store-1/health.json"].contains("no majority"));
    assert!(rest.contains_key("store-1/region-system.json"));
    assert!(rest.values().all(|text| !text.contains(key)));

    let set = pontoon(&["ctl", "--addr", first.address(), "set", "log.level", "warn"]);
    assert_eq!(set.stdout, b"log.level is \"warn\" on store 1\n", "{set:?}");
    assert!(String::from_utf8_lossy(&set.stderr).contains("not set on every node"), "{set:?}");
    let export = pontoon(&["export", "--addr", first.address(), "--timeout", "5"]);
    assert!(String::from_utf8_lossy(&export.stderr).contains("no majority"), "{export:?}");
}
