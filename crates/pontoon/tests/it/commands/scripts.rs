//! Scripts of the shell: as editors save them, and what they learn from output and exit codes.

use std::io::{Seek, Write};
use std::process::{Command, Output, Stdio};

use crate::commands::node::{Node, PONTOON};
use crate::commands::{pontoon, shell};

fn run(node: &Node, script: &[u8]) -> Output {
    run_with(node, &[], script)
}

/// The exit code, standard output and standard error.
fn outcome(node: &Node, flags: &[&str], script: &str) -> (i32, String, String) {
    let Output { status, stdout, stderr } = run_with(node, flags, script.as_bytes());
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (status.code().expect("it ends by itself"), text(stdout), text(stderr))
}

fn run_with(node: &Node, flags: &[&str], script: &[u8]) -> Output {
    let mut file = tempfile::tempfile().expect("a file can be made");
    file.write_all(script).and_then(|()| file.rewind()).expect("it can be written");
    Command::new(PONTOON)
        .args(["shell", "--addr", node.address()])
        .args(flags)
        .stdin(Stdio::from(file))
        .output()
        .expect("the binary was built for this test")
}

#[test]
fn a_script_is_read_as_it_was_saved() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    let script = "# Städte\nput ort Köln\nget ort\n";
    let utf16: Vec<u8> =
        format!("\u{feff}{script}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [
        script.as_bytes().to_vec(),
        format!("\u{feff}{script}").into_bytes(),
        utf16,
        script.replace('\n', "\r\n").into_bytes(),
        script.replace('\n', "\r").into_bytes(),
    ] {
        let output = run(&node, &saved);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && errors.is_empty(), "{saved:?}: {errors}");
        assert_eq!(String::from_utf8_lossy(&output.stdout), "ok\n\"Köln\"\n");
    }
    let output = run(&node, b"put a 1\nput ort K\xf6ln\nput a 2\n");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("line 2: neither UTF-8"), "{error}");
    assert_eq!(String::from_utf8_lossy(&run(&node, b"get a").stdout), "\"1\"\n");
}

#[test]
fn marks_of_a_copied_script_are_named() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    for (script, code, mark) in [
        ("```sh\nget a\n", 1, "a fence of Markdown"),
        ("\u{1b}[32mput\u{1b}[0m a 1\n", 1, "colour codes"),
        ("put q “a b”\n", 1, "typographic quotes"),
        ("put q “abc”\n", 0, "typographic quotes"),
    ] {
        let (ended, _, errors) = outcome(&node, &[], script);
        assert!(ended == code && errors.contains(mark) && !errors.contains('\u{1b}'), "{errors}");
    }
    assert_eq!(outcome(&node, &[], "put q '“abc”'\nput e \\x1b\n").2, "");
}

#[test]
fn an_incomplete_result_does_not_look_like_success() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &["--api-version", "2"]);
    let (code, _, errors) = outcome(&node, &[], "begin\nput lost 1\n");
    assert!(code == 1 && errors.contains("has no commit"), "{errors}");
    assert_eq!(outcome(&node, &["-e", "begin", "-e", "delete lost"], "").0, 1);
    assert_eq!(outcome(&node, &[], "put a 1\nbegin\nget lost\n").0, 0, "nothing is lost");

    let (code, printed, errors) = outcome(&node, &[], "\nput b\nput b 2\n");
    assert!(code == 1 && printed == "ok\n" && errors.contains("line 2: too few"), "{errors}");
    assert_eq!(outcome(&node, &["--strict"], "put c\nput c 3\n").1, "");
    assert_eq!(outcome(&node, &[], "begni\nput c 3\nrollback\n").1, "");
    assert_eq!(outcome(&node, &[], "start transaction\nput c 3\nrollback\n").1, "");
    assert_eq!(outcome(&node, &[], "use none\nput c 3\n").1, "");
    assert_eq!(outcome(&node, &["--strict"], "cas a 0 1\nput c 3\n").0, 2);
    assert_eq!(outcome(&node, &["--strict", "-e", "cas a 0 1"], "").0, 2);

    let (_, printed, errors) = outcome(&node, &[], "scan a z 1");
    assert!(printed.lines().count() == 1 && errors.contains("more rows follow"), "{errors}");
    assert_eq!(outcome(&node, &[], "scan a z 2").2, "", "there are two rows");
    for line in ["scan a 5", "count b a", "delete-range b a"] {
        assert!(outcome(&node, &[], line).2.contains("the range is empty"), "{line}");
    }
}

#[test]
fn a_raw_deletion_leaves_the_long_values_of_transactions_alone() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    let long = "v".repeat(300);
    shell(&node, &[], &["put a 1", "begin", &format!("put long {long}"), "commit"]);
    assert_eq!(shell(&node, &[], &["delete-range '' ''", "get a"]), "ok\n(not found)\n");
    assert!(shell(&node, &[], &["begin", "get long", "commit"]).contains(&long));
}

#[test]
fn a_cluster_without_transactions_says_so_at_their_begin() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &["--api-version", "1ttl"]);
    let (code, printed, errors) = outcome(&node, &[], "begin\nput a 1\ncommit\n");
    assert!(code == 1 && printed.is_empty() && errors.contains("--api-version 2"), "{errors}");
}

#[test]
fn a_commit_over_two_regions_leaves_no_locks() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    assert!(pontoon(&["ctl", "--addr", node.address(), "split", "2", "m"]).status.success());
    for _ in 0..8 {
        shell(&node, &[], &["begin", "put a 1", "put z 2", "commit"]);
        assert_eq!(shell(&node, &[], &["locks"]), "no locks\n");
    }
}

#[test]
fn scripts_get_json_prefixes_counts_and_files() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(&folder.path().join("node"), &["--api-version", "2"]);
    let [from, to] = ["from", "to"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&from, b"\0\xff").expect("it can be written");
    let puts = [r#"put j:1 '{"a": 1}'"#, &format!("put-file j:2 '{from}'"), "put k 3"];
    shell(&node, &[], &puts);
    let lines = ["prefix j:", "get none", "count-prefix j", "cas k 0 1"];
    let expected = r#"{"key":"j:1","value":"{\"a\": 1}"}
{"key":"j:2","value":"\\x00ff"}
{"key":"none","value":null}
{"count":2}
{"found":"3","swapped":false}
"#;
    let objects = |text: &str| -> Vec<serde_json::Value> {
        text.lines().map(|line| line.parse().expect(line)).collect()
    };
    assert_eq!(objects(&shell(&node, &["--json"], &lines)), objects(expected));
    let others = ["begin", "lock a", "locks", "mvcc a", "rollback", "regions", "stores", "status"];
    assert!(objects(&shell(&node, &["--json"], &others)).iter().all(|it| it.is_object()));
    assert_eq!(shell(&node, &["--plain"], &["get j:1", "scan k"]), "{\"a\": 1}\nk\t3\n");
    assert_eq!(outcome(&node, &["--plain"], "get none").0, 1);
    shell(&node, &[], &[&format!("get-file j:2 '{to}'")]);
    assert_eq!(std::fs::read(to).expect("it was written"), b"\0\xff");

    let many: String = (0..2_048).map(|number| format!("put {number} v\n")).collect();
    let (_, printed, _) = outcome(&node, &[], &format!("begin\n{many}count\nrollback\ncount k"));
    assert!(printed.ends_with("2048\nrolled back\n1\n"), "{printed}");
}
