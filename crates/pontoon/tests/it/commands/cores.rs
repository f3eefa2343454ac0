//! Nodes that are sized for many cores.

use std::fs::{File, read_dir, read_to_string};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::commands::node::Node;
use crate::commands::{pontoon, shell};

const REGIONS: usize = 12;

fn ctl(node: &Node, args: &[&str]) -> String {
    let output = pontoon(&[&["ctl", "--addr", node.address()], args].concat());
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("ctl prints text")
}

/// The ids of the regions in the order of their keys, once there are so many.
fn regions(node: &Node, count: usize) -> Vec<String> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let page: serde_json::Value =
            serde_json::from_str(&ctl(node, &["--json", "regions"])).expect("JSON");
        let mut regions = page["regions"].as_array().cloned().unwrap_or_default();
        regions.sort_by_key(|region| region["start_key"].to_string());
        if regions.len() == count {
            return regions.iter().map(|region| region["id"].to_string()).collect();
        }
        assert!(Instant::now() < deadline, "{} regions, not {count}", regions.len());
    }
}

fn threads_named(node: &Node, name: &str) -> usize {
    let tasks = read_dir(node.process().join("task")).expect("the node runs").flatten();
    let names = tasks.filter_map(|task| read_to_string(task.path().join("comm")).ok());
    names.filter(|it| it.starts_with(name)).count()
}

/// Puts a value under a key of each region, and checks the value before.
fn rewrite(node: &Node, before: Option<&str>, value: &str) {
    for at in 0..REGIONS {
        let printed =
            shell(node, &[], &[&format!("get k{at:02}"), &format!("put k{at:02} {value}")]);
        assert!(before.is_none_or(|before| printed.contains(before)), "key {at}: {printed}");
    }
}

#[test]
fn regions_split_and_merge_across_shards_and_a_folder_starts_with_any_cores() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let start = |cores| Node::start(folder.path(), &["--cores", cores, "--log-level", "error"]);
    let node = start("16");
    rewrite(&node, None, "first");
    assert_eq!((threads_named(&node, "store"), threads_named(&node, "apply")), (8, 8));
    for at in 1..REGIONS {
        let last = regions(&node, at).pop().expect("there is a region");
        ctl(&node, &["split", &last, &format!("k{at:02}")]);
    }
    rewrite(&node, Some("first"), "second");
    drop(node);

    let node = start("1");
    assert_eq!(threads_named(&node, "store"), 1);
    rewrite(&node, Some("second"), "third");
    drop(node);

    let node = start("6");
    let ids = regions(&node, REGIONS);
    std::thread::scope(|scope| {
        // From the last region to the first, so that a check finds listed regions gone.
        let merge = |pair: &[String]| drop(ctl(&node, &["merge", &pair[1], &pair[0]]));
        let merges = scope.spawn(move || ids.windows(2).rev().for_each(merge));
        for _ in (0..5).take_while(|_| !merges.is_finished()) {
            ctl(&node, &["check"]);
        }
    });
    regions(&node, 1);
    rewrite(&node, Some("third"), "fourth");
}

#[test]
fn the_threads_of_many_cores_cost_an_idle_node_little_memory() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &["--cores", "64", "--log-level", "error"]);
    rewrite(&node, None, "value");
    let status = read_to_string(node.process().join("status")).expect("the node runs");
    // The program's own pages are left out: a build for tests has more of them.
    let own = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"));
    let kib: u64 = own.expect("Linux tells it").trim().parse().expect("a number");
    assert!(kib < 32 << 10, "{kib} KiB");
}

fn until(what: &str, is_reached: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_reached() {
        assert!(Instant::now() < deadline, "never: {what}");
        std::thread::park_timeout(Duration::from_millis(50));
    }
}

fn signal(node: &Node, name: &str) {
    let process = node.process();
    let id = process.file_name().expect("the folder is named by the id");
    let sent = Command::new("sh").args(["-c", "kill -s $0 $1", name]).arg(id).status();
    assert!(sent.expect("there is a shell").success());
}

#[test]
fn the_logs_tell_once_of_a_frozen_node_whatever_the_number_of_lanes() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let start = |name: &str, join: &[&str]| {
        let log = File::create(folder.path().join(format!("{name}.log"))).expect("it can be made");
        let flags = [&["--cores", "8"], join].concat();
        Node::start_with_log(&folder.path().join(name), &flags, log.into())
    };
    let lines = |name: &str, words: &str| {
        let log = read_to_string(folder.path().join(format!("{name}.log"))).expect("it is text");
        log.matches(words).count()
    };
    let first = start("first", &[]);
    let [_second, frozen] = ["second", "frozen"].map(|it| start(it, &["--join", first.address()]));
    let is_healthy = || pontoon(&["ctl", "--addr", first.address(), "health"]).status.success();
    until("all replicas are there", is_healthy);

    signal(&frozen, "STOP");
    until("the silence is noticed", || lines("first", "store is unreachable") > 0);
    signal(&frozen, "CONT");
    until("the return is noticed", || lines("first", "store is reachable again") > 0);
    until("the pause is noticed", || lines("frozen", "this node stood still") > 0);
    assert_eq!(lines("first", "store is unreachable"), 1);
    assert_eq!(lines("frozen", "store is unreachable"), 0);
}
