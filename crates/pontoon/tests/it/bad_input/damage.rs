//! A single node with a damaged file.

use std::fs::{File, read_dir};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::commands::node::Node;
use crate::commands::pontoon;

/// The exit code and all output.
fn run(node: &Node, command: &str, args: &str) -> (Option<i32>, String) {
    let words = command.split(' ').chain(["--addr", node.address()]).chain(args.split(';'));
    let output = pontoon(&words.collect::<Vec<_>>());
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

/// A file of this kind that is large enough to hold the loaded values.
fn data_file(folder: &Path, extension: &str) -> Option<PathBuf> {
    let mut paths = read_dir(folder.join("engine")).ok()?.flatten().map(|entry| entry.path());
    let is_large = |path: &Path| path.metadata().is_ok_and(|file| file.len() > 1 << 20);
    paths.find(|path| path.extension() == Some(extension.as_ref()) && is_large(path))
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_so() {
        assert!(Instant::now() < deadline, "{what}");
    }
}

fn is_healthy(node: &Node) -> bool {
    run(node, "ctl", "health").0 == Some(0)
}

/// The key of this number, as `pontoon bench` writes it.
fn key(number: u64) -> String {
    format!("kvbench:{number:012}")
}

/// Loads 6 MiB in so many keys, and damages the middle of their file. A check and the health name
/// the file, and the node runs on.
fn damaged_node(folder: &Path, extension: &str, keys: u64, damage: fn(&File, u64)) -> Node {
    let mut node = Node::start(folder, &[]);
    let (size, batch) = ((6 << 20) / keys, keys / 100);
    let flags = format!("--keys;{keys};--value-size;{size};--batch;{batch}");
    let load = run(&node, "bench raw load", &flags);
    assert_eq!(load.0, Some(0), "{load:?}");
    until("an idle node flushes", || is_healthy(&node) && data_file(folder, extension).is_some());
    assert_eq!(run(&node, "ctl", "damage").0, Some(0));
    assert!(node.stop());
    let path = data_file(folder, extension).expect("the node has flushed");
    let file = File::options().write(true).open(&path).expect("the file is there");
    damage(&file, file.metadata().expect("the file is open").len() / 2);

    let node = Node::start(folder, &[]);
    let commands =
        [("check", "a copy is damaged"), ("health", "degraded"), ("damage", "has damage")];
    for (command, words) in commands {
        let (code, printed) = run(&node, "ctl", command);
        let is_named = printed.contains(words) && printed.contains(&*path.to_string_lossy());
        assert!(code == Some(1) && is_named, "{command}: {printed}");
    }
    until("the health says why", || run(&node, "ctl", "health").1.contains("it is the only copy"));
    node
}

/// The ranges of `ctl damage`, all of which must be lost.
fn lost_ranges(node: &Node) -> Vec<Value> {
    let output = pontoon(&["ctl", "--addr", node.address(), "--json", "damage"]);
    assert_eq!(output.status.code(), Some(1));
    let page: Value = serde_json::from_slice(&output.stdout).expect("it prints JSON");
    let ranges = page["stores"][0]["damage"]["files"][0]["unreadable"].as_array().cloned();
    let ranges = ranges.unwrap_or_default();
    assert!(!ranges.is_empty() && ranges.iter().all(|range| range["keys"] == "lost"), "{page}");
    ranges
}

/// A few keys are listed, a read among them fails, and all keys before and behind can be read.
fn assert_lists_the_damaged_keys(node: &Node, keys: u64) {
    let ranges = lost_ranges(node);
    let is_listed = |number: &u64| {
        let hex: String = key(*number).bytes().map(|byte| format!("{byte:02X}")).collect();
        let hex = Some(hex.as_str());
        ranges.iter().any(|it| it["start_key"].as_str() <= hex && hex < it["end_key"].as_str())
    };
    let listed: Vec<u64> = (0..keys).filter(is_listed).collect();
    assert!((1..=keys / 10).contains(&(listed.len() as u64)), "{ranges:?}");
    let gets = |numbers: &[u64]| {
        let gets: Vec<String> = numbers.iter().map(|it| format!("-e;get {}", key(*it))).collect();
        run(node, "shell", &gets.join(";")).0
    };
    assert_ne!(gets(&listed), Some(0));
    let beside = [0, listed[0].saturating_sub(1), listed[listed.len() - 1] + 1, keys - 1];
    assert_eq!(gets(&beside.into_iter().filter(|it| !is_listed(it)).collect::<Vec<_>>()), Some(0));

    assert_eq!(run(node, "ctl", "set;security.redact-info-log;true").0, Some(0));
    assert!(lost_ranges(node).iter().all(|it| it["start_key"] == "?" && it["end_key"] == "?"));
}

/// The advice of the health works.
fn assert_heals_without_its_keys(mut node: Node, folder: &Path) {
    assert_eq!(run(&node, "shell", "-e;delete-range a z;-e;put a b").0, Some(0));
    assert_eq!(run(&node, "ctl", "check").0, Some(0));
    assert!(node.stop());
    let node = Node::start(folder, &[]);
    until("the node is healthy again", || is_healthy(&node));
    assert_eq!(run(&node, "ctl", "damage").0, Some(0));
}

fn change_bytes(file: &File, middle: u64) {
    file.write_all_at(&[0xa5; 8], middle).expect("the file can be written");
}

#[test]
fn a_node_lives_through_changed_bytes_in_a_blob_file() {
    let folder = tempfile::tempdir().unwrap();
    let node = damaged_node(folder.path(), "blob", 100, change_bytes);
    assert_lists_the_damaged_keys(&node, 100);
    assert_heals_without_its_keys(node, folder.path());
}

#[test]
fn a_node_lives_through_a_blob_file_that_is_cut_short() {
    let folder = tempfile::tempdir().unwrap();
    let node =
        damaged_node(folder.path(), "blob", 100, |file, middle| file.set_len(middle).unwrap());
    assert_heals_without_its_keys(node, folder.path());
}

#[test]
fn a_node_lives_through_changed_bytes_in_an_sst_file() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = damaged_node(folder.path(), "sst", 20_000, change_bytes);
    assert_lists_the_damaged_keys(&node, 20_000);
    assert_eq!(run(&node, "shell", "-e;put a b").0, Some(0));
    assert!(node.stop());
}
