//! A node with a damaged value.

use std::fs::{File, read_dir};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::commands::node::Node;
use crate::commands::pontoon;

/// The exit code and all output.
fn run(node: &Node, command: &str, args: &str) -> (Option<i32>, String) {
    let words = command.split(' ').chain(["--addr", node.address()]).chain(args.split(';'));
    let output = pontoon(&words.collect::<Vec<_>>());
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

fn blob_file(folder: &Path) -> Option<PathBuf> {
    let mut paths = read_dir(folder.join("engine")).ok()?.flatten().map(|entry| entry.path());
    paths.find(|path| path.extension() == Some("blob".as_ref()))
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_so() {
        assert!(Instant::now() < deadline, "{what}");
    }
}

/// A check and the health name the file, the node runs on, and the advice of the health works.
fn live_through(damage: fn(&File, u64)) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let mut node = Node::start(folder.path(), &[]);
    let is_healthy = |node: &Node| run(node, "ctl", "health").0 == Some(0);
    let load = run(&node, "bench raw load", "--keys;100;--value-size;65536;--batch;1");
    assert_eq!(load.0, Some(0), "{load:?}");
    until("an idle node flushes", || is_healthy(&node) && blob_file(folder.path()).is_some());
    assert!(node.stop());
    let path = blob_file(folder.path()).expect("the node has flushed");
    let file = File::options().write(true).open(&path).expect("the file is there");
    damage(&file, file.metadata().expect("the file is open").len() / 2);

    let mut node = Node::start(folder.path(), &[]);
    for (command, words) in [("check", "a copy is damaged"), ("health", "degraded")] {
        let (code, printed) = run(&node, "ctl", command);
        let is_named = printed.contains(words) && printed.contains(&*path.to_string_lossy());
        assert!(code == Some(1) && is_named, "{command}: {printed}");
    }
    assert_eq!(run(&node, "shell", "-e;delete-range a z;-e;put a b").0, Some(0));
    assert_eq!(run(&node, "ctl", "check").0, Some(0));
    assert!(node.stop());
    let node = Node::start(folder.path(), &[]);
    until("the node is healthy again", || is_healthy(&node));
}

#[test]
fn a_node_lives_through_changed_bytes_in_a_blob_file() {
    live_through(|file, middle| file.write_all_at(&[0xa5; 8], middle).unwrap());
}

#[test]
fn a_node_lives_through_a_blob_file_that_is_cut_short() {
    live_through(|file, middle| file.set_len(middle).unwrap());
}
