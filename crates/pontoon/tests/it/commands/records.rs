//! `ctl` on rules, labels, keyspaces and keys, and the API version that a folder records.

use std::fs;

use crate::commands::node::Node;
use crate::commands::{pontoon, shell};
use crate::refusal::refusal;

fn words<'a>(node: &'a Node, line: &'a str) -> Vec<&'a str> {
    ["ctl", "--addr", node.address()].into_iter().chain(line.split(' ')).collect()
}

/// The output, with single blanks.
fn ctl(node: &Node, line: &str) -> String {
    let output = pontoon(&words(node, line));
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ")
}

fn refused(node: &Node, line: &str) -> String {
    refusal(&[line], pontoon(&words(node, line)))
}

#[test]
fn rules_and_labels_are_set_from_files_and_removed() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(&folder.path().join("node"), &[]);
    let file = folder.path().join("rule.json").display().to_string();
    let save = |text: &str| {
        let utf16 = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write::<_, Vec<u8>>(&file, utf16).expect("it can be written");
    };
    assert!(ctl(&node, "labels set 1 zone=b disk=ssd").contains("zone=b"));
    assert!(!ctl(&node, "labels remove 1 disk").contains("disk"));
    assert!(refused(&node, "labels remove 1 disk").contains("no label"));

    let rule = r#"{"group_id": "app", "id": "a/b?", "role": "learner", "count": 1,
                   "label_constraints": [{"key": "zone", "op": "in", "values": ["b"]}]}"#;
    save(&rule.replace("label_", "label-"));
    let error = refused(&node, &format!("rules set {file}"));
    assert!(error.contains("did you mean \"label_constraints\""), "{error}");
    save(&rule.replace("label_constraints", "where"));
    assert!(refused(&node, &format!("rules set {file}")).contains("no field \"where\""));
    save(rule);
    let rules = ctl(&node, &format!("rules set {file}"));
    assert!(rules.contains("app a/b? [\"\", end) learner 1 zone in b"), "{rules}");
    save(&ctl(&node, "rules --json"));
    assert_eq!(ctl(&node, &format!("rules set {file}")), rules);
    assert!(!ctl(&node, "rules remove app a/b?").contains("app"));
    assert!(refused(&node, "rules remove app a/b?").contains("not found"));

    save(r#"{"id": "a/b", "labels": [{"key": "schedule", "value": "deny"}], "data": [{}]}"#);
    assert!(ctl(&node, &format!("labels set-rule {file}")).contains("a/b schedule=deny"));
    assert!(!ctl(&node, "labels remove-rule a/b").contains("deny"));
    assert!(refused(&node, "keyspaces").contains("--api-version 2"));
    assert!(refused(&node, "safe-points remove none").contains("no service"));
}

#[test]
fn keyspaces_keep_their_keys_apart_and_a_folder_its_version() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &["--api-version", "2"]);
    assert!(ctl(&node, "keyspaces create shop").contains("1 shop ENABLED"));
    shell(&node, &["--keyspace", "shop"], &["put a 1 ttl 1000", "begin", "put b 2", "commit"]);
    drop(node);

    let node = Node::start(folder.path(), &[]);
    assert_eq!(shell(&node, &[], &["count", "use shop", "scan \"\""]), "0\nok\n\"a\"  \"1\"\n");
    let region = |line| ctl(&node, line).split_once('[').expect("a range").1.to_owned();
    assert!(region("locate a --keyspace shop").starts_with(r#""" in raw keyspace 1,"#));
    assert!(region("locate b --keyspace shop --txn").starts_with(r#""" in keyspace 1,"#));
    assert!(ctl(&node, "keyspaces disable shop").contains("shop DISABLED"));
    let args = ["shell", "--addr", node.address(), "--keyspace", "shop", "-e", "get a"];
    assert!(refusal(&args, pontoon(&args)).contains("is DISABLED"));
}
