//! The command line of `./x sim`, as a developer uses it to find a bug.

use std::collections::BTreeSet;
use std::process::{Command, Output};

use pontoon_sim::cluster::scenarios;

fn call(arguments: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon-sim"));
    command.args(arguments.split_whitespace()).output().expect("it is built")
}

fn printed(arguments: &str) -> String {
    let output = call(arguments);
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// A region's trace is its own: nothing of another region is in it.
#[test]
fn a_trace_of_one_region_shows_that_region() {
    const KINDS: &str = "applied,commit,job,reply,report,send,synced,txn,write";
    let mut unseen: BTreeSet<&str> = KINDS.split(',').collect();
    for seed in 0..50 {
        let arguments = format!("--seed {seed} --seconds 5 --transactions --region 2");
        for line in printed(&format!("{arguments} --kind {KINDS}")).lines() {
            let Some((region, kind)) = region_and_kind(line) else { continue };
            assert_eq!(region, "r2", "{line}");
            assert!(KINDS.split(',').any(|wanted| wanted == kind), "{line}");
            unseen.remove(kind);
        }
        if unseen.is_empty() {
            return;
        }
    }
    panic!("no trace of the region has {unseen:?}");
}

/// The words of a line of a trace that is about a region.
fn region_and_kind(line: &str) -> Option<(&str, &str)> {
    let mut words = line.split_whitespace().skip(1);
    words.next().filter(|node| node.starts_with('n'))?;
    let region = words.next()?;
    // A kind that begins with an `r` is of no region.
    let id = region.strip_prefix('r')?;
    id.starts_with(|c: char| c.is_ascii_digit() || c == 'S').then_some((region, words.next()?))
}

/// The command that a failing scenario names shows one of its seeds, step by step.
#[test]
fn a_seed_of_a_scenario_runs_again_with_a_trace() {
    let all = scenarios::all();
    for name in ["test_basic_2b", "test_one_snapshot_2c"] {
        let scenario = all.iter().find(|scenario| scenario.name == name).expect("it is there");
        let again = scenario.again(1);
        let arguments = again.strip_prefix("./x sim ").expect("a command");
        let text = printed(&format!("{arguments} --kind start"));
        assert!(text.contains(" n0 start "), "{text}");
        assert!(text.contains("seed 1: hash "), "{text}");
    }
}

#[test]
fn a_scenario_has_one_name() {
    let text = |arguments| String::from_utf8(call(arguments).stderr).expect("text");
    let several = text("--scenario test_split --seed 1");
    assert!(several.contains("which one: test_split_recover_3b, "), "{several}");
    assert!(text("--scenario none_such").contains("there is no scenario 'none_such'"));
}

#[test]
fn workloads_that_exclude_each_other_are_refused() {
    let output = call("--serializable --backups");
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("have their own clients"));
}
