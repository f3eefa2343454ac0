//! The patches of `./x sim mutations` fit the tree, and no rule has lost its switch.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use pontoon_tidy::tree;

fn patches() -> Vec<PathBuf> {
    let folder = fs::read_dir(tree::root().join("crates/testing/sim/mutations")).expect("the patches");
    folder.map(|entry| entry.expect("a patch").path()).collect()
}

/// The words that follow `prefix` in `text`.
fn names_after<'a>(text: &'a str, prefix: &str) -> BTreeSet<&'a str> {
    let name = |rest: &'a str| rest.split(|c: char| !c.is_alphanumeric()).next();
    text.split(prefix).skip(1).filter_map(name).filter(|name| !name.is_empty()).collect()
}

/// The part of `text` from `start` to the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let part = text.split_once(start).and_then(|(_, rest)| rest.split_once(end));
    part.unwrap_or_else(|| panic!("rule.rs has no `{start}`")).0
}

#[test]
fn the_patches_apply() {
    let mut git = Command::new("git");
    git.current_dir(tree::root()).args(["apply", "--check"]).args(patches());
    let output = git.output().expect("git runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}docs/simulation.md says how to change a patch");
}

#[test]
fn each_rule_is_hunted_and_has_its_switches_in_one_place() {
    let files = tree::read();
    let rules = files.iter().find(|file| file.path == "crates/common/base/src/rule.rs");
    let rules = &rules.expect("the list of rules").text;
    let all = names_after(between(rules, "pub enum Rule {", "\n}"), "\n    ");
    let listed = |name| names_after(between(rules, name, "];"), "Self::");
    let hunted = [
        "const OF_STORE",
        "const OF_TXN",
        "const OF_BACKUP",
        "const OF_ETCD",
        "const OF_FEED",
        "const OF_SECURITY",
    ];
    let hunted = hunted.map(listed);
    assert_eq!(hunted.into_iter().flatten().collect::<BTreeSet<_>>(), all);

    let crates = ["storage", "store", "placement", "etcd", "txn", "service"];
    let product = files.iter().filter(|file| file.is_source_of(&crates));
    let product: String = product.map(|file| file.text.as_str()).collect();
    let in_product = names_after(&product, "keep(Rule::");
    assert_eq!(in_product, listed("const IN_PRODUCT"));

    let read = |path| fs::read_to_string(path).expect("a patch is text");
    let patches: String = patches().into_iter().map(read).collect();
    let added: String = patches.lines().filter(|line| line.starts_with('+')).collect();
    assert_eq!(names_after(&added, "Rule::"), &all - &in_product);
}
